"""The bundlegen commands that messages suggest, completed from the command line that the user typed.

A message contains a :class:`Command` instead of literal text::

    hint = f"run: {Command('renew', SPEC, host.name)}"

It prints with the user's specification, and with each of the user's ``CONTEXT_OPTIONS`` that the command accepts.
Format a command when the message is needed, never at import time, because the invocation is not yet known then.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bundlegen.system.prose import mark_command

SPEC: Final = "SPEC"
"""The operand that stands for the user's specification. It prints as it is if the command line names none."""
DEFAULT_OUTPUT: Final = Path("out")
DEFAULT_PKI: Final = Path("pki")
CONTEXT_OPTIONS: Final = (
    "--output",
    "--pki",
    "--arch",
    "--sign-key",
    "--allow-unsigned",
    "--ca-passphrase-file",
    "--source-date",
)
"""The options that describe the user's workstation instead of one change, so that a suggested command keeps them."""


@dataclass(frozen=True)
class Invocation:
    """The parts of the user's command line that carry over to a suggested command.

    Attributes:
        spec: The path of the specification, or None if the command line names none.
        cluster_specs: The specifications that the command line gives in place of clusters' names.
        output: The output directory.
        pki: The directory of the PKI stores.
        options: The value of each context option that differs from its default. A flag has the value None.
        accepted_options: The options that each command accepts.
        snapshot: The value of ``--snapshot``, as the user has typed it.
    """

    spec: Path | None = None
    cluster_specs: tuple[Path, ...] = ()
    output: Path = DEFAULT_OUTPUT
    pki: Path = DEFAULT_PKI
    options: Mapping[str, str | Path | None] = field(default_factory=dict)
    accepted_options: Mapping[str, Collection[str]] = field(default_factory=dict)
    snapshot: str | None = None


_invocations: Final = [Invocation()]


@contextmanager
def use_invocation(invocation: Invocation) -> Iterator[None]:
    """Complete every command that is formatted inside the ``with`` block from ``invocation``."""
    _invocations.append(invocation)
    try:
        yield
    finally:
        _invocations.pop()


def get_invocation() -> Invocation:
    """Return the invocation of the running command. Outside a command, it has only default values."""
    return _invocations[-1]


@dataclass(frozen=True, init=False)
class Command:
    """A bundlegen command to suggest.

    ``str()`` gives the complete command, quoted for the shell. An f-string also marks it as a command in a message.

    Attributes:
        name: The name of the command, such as ``renew``.
        words: Its own operands and options, unquoted. An option among them overrides the user's.
        without: Context options to leave out because the command would refuse them in this situation.
    """

    name: str
    words: tuple[str | Path, ...]
    without: tuple[str, ...]

    def __init__(self, name: str, *words: str | Path, without: tuple[str, ...] = ()) -> None:
        object.__setattr__(self, "name", name)
        object.__setattr__(self, "words", words)
        object.__setattr__(self, "without", without)

    @property
    def arguments(self) -> list[str]:
        """The complete arguments after ``bundlegen``, unquoted."""
        invocation = get_invocation()
        words = [self.name, *((invocation.spec or SPEC) if word == SPEC else word for word in self.words)]
        accepted = invocation.accepted_options.get(self.name, ())
        for option, value in invocation.options.items():
            if option in accepted and option not in (*self.words, *self.without):
                words += [option] if value is None else [option, value]
        return [_disambiguate_path(word) if isinstance(word, Path) else word for word in words]

    def __str__(self) -> str:
        return shlex.join(["bundlegen", *self.arguments])

    def __format__(self, _format_spec: str) -> str:
        return mark_command(str(self))


def format_backup_command(cluster: str, change: str = "") -> str:
    """Return the command that backs up a store outside the working directory, which may be a Git repository.

    With ``change``, the file is named after it, so that it can coexist with the backup of an earlier store.
    """
    name = f"{cluster}-{change}" if change else cluster
    # Command would quote the tilde, which the shell has to expand.
    _, spec, *options = map(shlex.quote, Command("backup", SPEC).arguments)
    return " ".join(["bundlegen backup", spec, f"~/{name}.backup", *options])


def quote_path(path: Path | str) -> str:
    """Quote a path for use as an argument in bash and zsh."""
    return shlex.quote(_disambiguate_path(path))


def _disambiguate_path(path: Path | str) -> str:
    """Prefix a path with ``./`` if it looks like an option (``-x``), a zsh expansion (``=x``) or a remote (``x:y``)."""
    text = str(path)
    return f"./{text}" if text.startswith(("-", "=")) or ":" in text.partition("/")[0] else text
