"""Exit codes and the exceptions that are reported to the user.

Each exception class has its own exit code. Code that detects a problem raises one of these exceptions, and
:mod:`bundlegen.commands.dispatch` prints it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, NamedTuple

EXIT_OK = 0
EXIT_BUG = 1
EXIT_CHANGES = 8
"""``plan --exit-code`` found changes. Other tools use 1 or 2 for this, but here those mean a bug and a usage error."""
EXIT_INTERRUPTED = 130


class Problem(NamedTuple):
    """One error or warning.

    Attributes:
        location: The position in a specification, as ``file`` or ``file:line``. May be empty.
        field: The path of the affected field, such as ``hosts[1].address``. May be empty.
        message: What is wrong.
        hint: How to fix it. May be empty.
    """

    location: str
    field: str
    message: str
    hint: str = ""

    def __str__(self) -> str:
        parts = [part for part in (self.location, self.field) if part]
        text = ": ".join([*parts, self.message])
        return f"{text} ({self.hint})" if self.hint else text

    def to_dict(self, code: int) -> dict[str, str | int | None]:
        """Return the problem as an item of ``errors`` in ``--json`` output, with ``code`` as its exit code."""
        file, _, line = self.location.rpartition(":")
        if not line.isdecimal():
            file, line = self.location, ""
        return {
            "code": code,
            "file": file or None,
            "line": int(line) if line else None,
            "field": self.field or None,
            "message": self.message,
            "hint": self.hint or None,
        }


class BundlegenError(Exception):
    """Base class for errors that are caused by the input or the environment.

    Attributes:
        exit_code: The status that bundlegen exits with.
        message: What is wrong and where, in lowercase and without a final period.
        hint: How to fix it. A suggested command is a :class:`bundlegen.system.invocation.Command`.
        problems: The problems to print, one per line. By default, one problem made of ``message`` and ``hint``.
    """

    exit_code: ClassVar[int] = EXIT_BUG

    def __init__(self, message: str, *, hint: str = "", problems: Iterable[Problem] = ()) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
        self.problems = tuple(problems) or (Problem("", "", message, hint),)

    def lines(self) -> tuple[str, ...]:
        """Return one line of text per problem, without the ``bundlegen: error:`` prefix."""
        return tuple(map(str, self.problems))


class UsageError(BundlegenError):
    """The command line is invalid."""

    exit_code = 2


class SpecError(BundlegenError):
    """The specification is invalid. ``problems`` lists every problem, in file order."""

    exit_code = 3

    def __init__(self, problems: Iterable[Problem]) -> None:
        problems = tuple(problems)
        noun = "problem" if len(problems) == 1 else "problems"
        super().__init__(f"{len(problems)} {noun} in the specification", problems=problems)


class ConflictError(BundlegenError):
    """The request conflicts with an existing file, directory or change."""

    exit_code = 4


class StoreError(ConflictError):
    """The PKI store or its history is damaged, inaccessible, locked by another run, or conflicts with the request."""


class MissingFilesError(StoreError):
    """The history has a change, but the store lacks the files that it added."""


class NewerStoreError(StoreError):
    """A part of the store can be read only by a newer bundlegen."""

    def __init__(self, subject: str, evidence: str = "") -> None:
        details = f": {evidence}" if evidence else ""
        super().__init__(f"{subject} was written by a newer bundlegen{details}", hint="upgrade bundlegen")


class ToolError(BundlegenError):
    """An external tool is missing, failed, or was killed."""

    exit_code = 5


class VerificationError(BundlegenError):
    """A bundle or a change directory failed verification."""

    exit_code = 6


class OutputError(BundlegenError):
    """Output could not be written, for example because the disk is full or permission was denied."""

    exit_code = 7
