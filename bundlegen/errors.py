"""Every error a user can meet: what happened, what to do, and the exit code.

Only :func:`bundlegen.cli.main` prints them and exits. Each code stands for one kind of problem.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, NamedTuple

EXIT_OK = 0
EXIT_BUG = 1
EXIT_CHANGES = 8
"""Of `plan --exit-code`; 1 and 2, which other programs use for it, mean a bug and a wrong command line here."""
EXIT_INTERRUPTED = 130


class Problem(NamedTuple):
    """One problem: ``where`` is ``file:line`` of a specification, ``field`` a path such as ``hosts[1].address``."""

    location: str
    field: str
    message: str
    hint: str = ""

    def __str__(self) -> str:
        parts = [part for part in (self.location, self.field) if part]
        text = ": ".join([*parts, self.message])
        return f"{text} ({self.hint})" if self.hint else text

    def to_dict(self, code: int) -> dict[str, str | int | None]:
        """For programs, as an error with this exit code."""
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
    """A problem with an input or the surroundings, with its exit code.

    ``message`` says what and where, in lower case without a full stop; ``hint`` says what to do. ``problems``: one line
    each.
    """

    exit_code: ClassVar[int] = EXIT_BUG

    def __init__(self, message: str, *, hint: str = "", problems: Iterable[Problem] = ()) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
        self.problems = tuple(problems) or (Problem("", "", message, hint),)

    def lines(self) -> tuple[str, ...]:
        """The lines to show the user, without the ``bundlegen: error:`` prefix."""
        return tuple(map(str, self.problems))


class UsageError(BundlegenError):
    """The command line is wrong."""

    exit_code = 2


class SpecError(BundlegenError):
    """The specification is wrong; carries every problem found, in file order."""

    exit_code = 3

    def __init__(self, problems: Iterable[Problem]) -> None:
        found = tuple(problems)
        super().__init__(f"{len(found)} problem{'s' if len(found) != 1 else ''} in the specification", problems=found)


class ConflictError(BundlegenError):
    """Something is there already: it would come out different, or is in the way."""

    exit_code = 4


class StoreError(ConflictError):
    """The PKI store or its history: a conflict, damage, permissions, or another run's lock."""


class ToolError(BundlegenError):
    """A program bundlegen needs is missing, failed, or was killed."""

    exit_code = 5


class VerificationError(BundlegenError):
    """A bundle or change folder is not what it should be."""

    exit_code = 6


class OutputError(BundlegenError):
    """Something could not be written: no space, or no permission."""

    exit_code = 7
