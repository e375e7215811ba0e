"""The passphrases of encrypted CA keys and of backups, which come from a file or from the terminal.

A command that may need that of a CA key runs inside :func:`use_passphrases`. No other prompts for it.
"""

from __future__ import annotations

import getpass
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, TypeVar

from bundlegen.errors import StoreError, UsageError
from bundlegen.store import passphrase_file
from bundlegen.store.passphrase_file import CA_PASSPHRASE, PassphraseKind
from bundlegen.system.activity import pause_activity

MIN_LENGTH: Final = 8
_MAX_PROMPTS: Final = 3
_CHANGE_HINT: Final = (
    "To change the passphrase of a key in the store, write a new one on the first line of the passphrase file, keep "
    "only the current one below it, and run bundlegen encrypt-ca-key"
)
_Secret = TypeVar("_Secret")


class MissingPassphraseError(StoreError):
    """A file is encrypted, and there is neither a passphrase file nor a terminal to prompt on."""


class Passphrases:
    """The passphrases of one command, and the keys that they have decrypted. Both exist only in memory.

    Attributes:
        file: The passphrase file, if one was given.
        is_optional: Whether the command issues nothing, and therefore does without a passphrase instead of prompting.
        encrypts_new_key: Whether the user asked to encrypt the key of a new CA.
    """

    def __init__(
        self,
        file: Path | None = None,
        *,
        kind: PassphraseKind = CA_PASSPHRASE,
        is_optional: bool = False,
        may_prompt: bool = True,
        encrypts_new_key: bool = False,
        before_prompt: Callable[[], None] = lambda: None,
    ) -> None:
        """Read the passphrase file, if there is one. It is read only once, so it can be a pipe.

        Raises:
            UsageError: The file is unreadable or empty.
            StoreError: Other users can read the file.
        """
        self.file = file
        self._kind = kind
        self.is_optional = is_optional
        self.encrypts_new_key = encrypts_new_key
        self._may_prompt = may_prompt and not is_optional and file is None
        self._before_prompt = before_prompt
        self._lines = [] if file is None else passphrase_file.read_passphrase_file(file, kind)
        self._known = [reading for line in self._lines for reading in line.readings]
        self._warnings: list[str] = []
        self._new_passphrase = b""
        self._decrypted: dict[bytes, tuple[Any, bytes]] = {}

    def decrypt(
        self, path: Path, content: bytes, attempt: Callable[[bytes, bytes], _Secret | None], *, may_prompt: bool = True
    ) -> tuple[_Secret, bytes]:
        """Decrypt a file with the known passphrases, or else prompt for one.

        Args:
            path: The file's path, for messages.
            content: The file's content.
            attempt: Takes the content and a passphrase, and returns the result or None if the passphrase is wrong.
            may_prompt: False to try only the known passphrases.

        Returns:
            The result of ``attempt``, and the passphrase that worked.

        Raises:
            MissingPassphraseError: No passphrase is available.
            StoreError: The passphrase is wrong.
        """
        if content in self._decrypted:
            return self._decrypted[content]
        can_prompt = may_prompt and self._can_prompt()
        if self.file is None and not can_prompt and not self._known:
            raise MissingPassphraseError(f"{path} is encrypted, and no passphrase was given", hint=self._kind.file_hint)
        for passphrase in self._list_candidates(path, _MAX_PROMPTS if can_prompt else 0):
            if (secret := attempt(content, passphrase)) is not None:
                self._known = [*dict.fromkeys((*self._known, passphrase))]
                self._decrypted[content] = secret, passphrase
                if name := passphrase_file.describe_non_secret(passphrase):
                    self.add_warning(
                        f"the passphrase of {path} looks like {name}, so it may be easy to guess. {_CHANGE_HINT}"
                    )
                return secret, passphrase
        hint = "run the command again with the correct one"
        if self.file is not None:
            hint = f"correct {self.file}; if the command needs several passphrases, put each on its own line"
        cause = "is damaged or uses an unsupported cipher" if self._kind is CA_PASSPHRASE else "was altered"
        hint += f"; if the passphrase is correct, the file {cause}"
        raise StoreError(f"wrong passphrase for {path}; nothing was changed", hint=hint)

    def add_warning(self, message: str) -> None:
        """Keep a warning for the result of the build."""
        self._warnings.append(message)

    def pop_warnings(self) -> tuple[str, ...]:
        """Return the warnings that have arisen since the last call."""
        warnings, self._warnings = tuple(self._warnings), []
        return warnings

    def choose_new(self, opens_existing_key: Callable[[bytes], bool] = lambda _passphrase: False) -> bytes:
        """Return the passphrase to encrypt a key with: the first line of the file, or one that the user types twice.

        Args:
            opens_existing_key: Returns whether a passphrase belongs to one of the cluster's keys. That is the only
                reason for the file to have another line.

        Raises:
            UsageError: No passphrase is available, or it is ambiguous, too short or was mistyped.
        """
        if self._new_passphrase:
            return self._new_passphrase
        if self.file is not None:
            passphrase = self._require_unambiguous_first_line(opens_existing_key)
            if _is_too_short(passphrase):
                raise UsageError(
                    "the new passphrase is too short; nothing was changed", hint=f"use at least {MIN_LENGTH} characters"
                )
        elif self._can_prompt():
            passphrase = self._prompt_for_new()
        else:
            raise UsageError(
                f"cannot prompt for a passphrase to encrypt {self._kind.subject} with", hint=self._kind.file_hint
            )
        self._new_passphrase = passphrase
        self._known = [*dict.fromkeys((*self._known, passphrase))]
        return passphrase

    @property
    def first_line_has_opened_key(self) -> bool:
        """Whether the first line of the file is a passphrase that is already in use."""
        return any(passphrase == line.content for line in self._lines[:1] for _, passphrase in self._decrypted.values())

    def _require_unambiguous_first_line(self, opens_existing_key: Callable[[bytes], bool]) -> bytes:
        first, *others = [line for line in self._lines if line.content.strip()] or self._lines
        others = [line for line in others if line.content != first.content]
        hint = "save the file as plain text in UTF-8, with nothing but the new passphrase on its first line"
        if problem := next(passphrase_file.list_ambiguities(first.content, has_more_lines=bool(others)), ""):
            raise UsageError(f"the first line of {self.file} {problem}; nothing was changed", hint=hint)
        if others and self._kind is not CA_PASSPHRASE:
            raise UsageError(f"{self.file} has more than one line; nothing was changed", hint=hint)
        used = {passphrase for _, passphrase in self._decrypted.values()}
        for line in others:
            if used.isdisjoint(line.readings) and not any(map(opens_existing_key, line.readings)):
                raise UsageError(
                    f"{self.file} has more than one line, and line {line.number} opens no key of this cluster, so it "
                    "is unclear which line is the new passphrase; nothing was changed",
                    hint=f"{hint}; keep another line only if it is the passphrase of an existing key",
                )
        return first.content

    def _list_candidates(self, path: Path, prompt_count: int) -> Iterator[bytes]:
        yield from self._known
        for index in range(prompt_count):
            prefix = "Wrong passphrase. " if index else ""
            yield self._prompt(f"{prefix}Passphrase for {path}: ")

    def _prompt_for_new(self) -> bytes:
        problem = ""
        for _ in range(_MAX_PROMPTS):
            prefix = f"{problem.capitalize()}.\n" if problem else ""
            passphrase = self._prompt(f"{prefix}New passphrase for {self._kind.subject}: ")
            if _is_too_short(passphrase):
                problem = f"the passphrase is too short: it needs {MIN_LENGTH} characters"
            elif self._prompt("Repeat the new passphrase: ") != passphrase:
                problem = "the passphrases do not match"
            else:
                return passphrase
        raise UsageError(f"{problem}; nothing was changed", hint="run the command again")

    def _can_prompt(self) -> bool:
        return self._may_prompt and sys.stdin is not None and sys.stdin.isatty()

    def _prompt(self, text: str) -> bytes:
        """Read a passphrase from the terminal without echoing it."""
        self._before_prompt()
        try:
            with pause_activity():
                return os.fsencode(getpass.getpass(text))
        except (EOFError, UnicodeDecodeError):
            raise UsageError("could not read a passphrase from the terminal", hint=self._kind.file_hint) from None


def _is_too_short(passphrase: bytes) -> bool:
    return len(passphrase.decode(errors="replace")) < MIN_LENGTH


_CURRENT: Final[ContextVar[Passphrases | None]] = ContextVar("passphrases", default=None)


def get_passphrases() -> Passphrases:
    """Return the passphrases of the running command."""
    return _CURRENT.get() or Passphrases(is_optional=True)


@contextmanager
def use_passphrases(file: Path | None, **options: Any) -> Iterator[None]:
    """Provide passphrases for the block. The arguments are those of :class:`Passphrases`.

    An enclosing block takes precedence, so that a command for several specifications reads the file only once.
    """
    token = _CURRENT.set(_CURRENT.get() or Passphrases(file, **options))
    try:
        yield
    finally:
        _CURRENT.reset(token)


def require_secret_passphrase(path: Path, passphrase: bytes) -> bytes:
    """Return the passphrase of the key in ``path`` for use with a new key, or raise UsageError if it is no secret."""
    if name := passphrase_file.describe_non_secret(passphrase):
        raise UsageError(
            f"the new CA key would get the passphrase of {path}, which looks like {name}; nothing was changed",
            hint="write a new passphrase on the first line of the passphrase file, keep only the current one below it, "
            "and add --encrypt-ca-key",
        )
    return passphrase
