"""The passphrases of encrypted CA keys, which come from ``--ca-passphrase-file`` or from the terminal.

A command that may need one runs inside :func:`use_passphrases`. Any other command never prompts.
"""

from __future__ import annotations

import codecs
import os
import shlex
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, TypeVar

from bundlegen.errors import StoreError, UsageError
from bundlegen.store.private_files import insecure_mode_error

MIN_LENGTH: Final = 8
_OPTION: Final = "--ca-passphrase-file"
_MAX_FILE_SIZE: Final = 1 << 16
_MAX_PROMPTS: Final = 3
_FILE_HINT: Final = f"put the passphrase in a file with mode 0600 and add {_OPTION} FILE"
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
        self.is_optional = is_optional
        self.encrypts_new_key = encrypts_new_key
        self._may_prompt = may_prompt and not is_optional and file is None
        self._before_prompt = before_prompt
        self._known = [] if file is None else _read_passphrase_file(file)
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
            raise MissingPassphraseError(f"{path} is encrypted, and no passphrase was given", hint=_FILE_HINT)
        for passphrase in self._list_candidates(path, _MAX_PROMPTS if can_prompt else 0):
            if (secret := attempt(content, passphrase)) is not None:
                self._known = [*dict.fromkeys((*self._known, passphrase))]
                self._decrypted[content] = secret, passphrase
                return secret, passphrase
        hint = "run the command again with the correct one"
        if self.file is not None:
            hint = f"correct {self.file}; if the command needs several passphrases, put each on its own line"
        hint += "; if the passphrase is correct, the file is damaged or uses an unsupported cipher"
        raise StoreError(f"wrong passphrase for {path}; nothing was changed", hint=hint)

    def choose_new(self) -> bytes:
        """Return the passphrase to encrypt a key with: the first line of the file, or one that the user types twice.

        Raises:
            UsageError: No passphrase is available, or it is too short or was mistyped.
        """
        if self._new_passphrase:
            return self._new_passphrase
        if self.file is not None:
            passphrase = self._known[0]
        elif self._can_prompt():
            passphrase = self._prompt("New passphrase for the CA key: ")
        else:
            raise UsageError("cannot prompt for a passphrase to encrypt the CA key with", hint=_FILE_HINT)
        if len(passphrase.decode(errors="replace")) < MIN_LENGTH:
            raise UsageError(
                "the new passphrase is too short; nothing was changed", hint=f"use at least {MIN_LENGTH} characters"
            )
        if self.file is None and self._prompt("Repeat the new passphrase: ") != passphrase:
            raise UsageError("the passphrases do not match; nothing was changed", hint="run the command again")
        self._new_passphrase = passphrase
        self._known = [*dict.fromkeys((*self._known, passphrase))]
        return passphrase

    def _list_candidates(self, path: Path, prompt_count: int) -> Iterator[bytes]:
        yield from self._known
        for index in range(prompt_count):
            prefix = "Wrong passphrase. " if index else ""
            yield self._prompt(f"{prefix}Passphrase for {path}: ")

    def _can_prompt(self) -> bool:
        return self._may_prompt and sys.stdin is not None and sys.stdin.isatty()

    def _prompt(self, text: str) -> bytes:
        """Read a passphrase from the terminal without echoing it."""
        import getpass

        self._before_prompt()
        try:
            return os.fsencode(getpass.getpass(text))
        except (EOFError, UnicodeDecodeError):
            raise UsageError("could not read a passphrase from the terminal", hint=_FILE_HINT) from None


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


def _read_passphrase_file(path: Path) -> list[bytes]:
    """Return the nonempty lines of a passphrase file, without their line endings."""
    try:
        with path.open("rb") as stream:
            mode = os.fstat(stream.fileno()).st_mode
            content = stream.read(_MAX_FILE_SIZE + 1)
    except OSError as error:
        # The value is not repeated, in case the user passed the passphrase itself.
        raise UsageError(f"{_OPTION}: cannot read the file: {str(error.strerror).lower()}", hint=_FILE_HINT) from None
    if stat.S_ISREG(mode) and mode & stat.S_IROTH:
        raise insecure_mode_error(path, stat.S_IMODE(mode), f"chmod 0600 {shlex.quote(str(path))}")
    if len(content) > _MAX_FILE_SIZE or b"\0" in content:
        raise UsageError(f"{_OPTION}: {path} is not a short text file", hint="save the passphrase as UTF-8 text")
    passphrases = [line for line in content.removeprefix(codecs.BOM_UTF8).splitlines() if line]
    if not passphrases:
        raise UsageError(f"{_OPTION}: {path} is empty", hint="write the passphrase on its first line")
    return passphrases
