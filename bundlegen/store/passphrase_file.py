"""The passphrase file: one passphrase per line, as an editor, a shell or a password manager saved it.

Any line may open a key, because trying one does no harm. Only an unambiguous line may encrypt a key.
"""

from __future__ import annotations

import codecs
import os
import re
import shlex
import stat
import unicodedata
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.errors import UsageError
from bundlegen.store.private_files import require_private_secret
from bundlegen.system.file_types import NO_BREAK_SPACE, decode_text, diagnose_non_text
from bundlegen.system.files import get_path_variable

OPTION: Final = "--ca-passphrase-file"
VARIABLE: Final = "BUNDLEGEN_CA_PASSPHRASE_FILE"
_MAX_FILE_SIZE: Final = 1 << 16
_QUOTES: Final = "\"'`\u2018\u2019\u201c\u201d"
_NON_SECRETS: Final = (
    (r"(#+|//|;+|--|rem)\s.*|#!/.*", "a comment"),
    (r"\{\\rtf.*", "the start of an RTF document"),
    (r"%PDF-.*", "the start of a PDF"),
    (r"<(!doctype|html|\?xml|objs)\b.*", "the start of an HTML or XML document"),
    (r"-----BEGIN .*|\$ANSIBLE_VAULT;.*|age-encryption\.org/.*", "the header of a key or an encrypted file"),
    (r"version https://git-lfs\..*", "a Git LFS pointer"),
    (r"System\.Security\.SecureString", "the name of a PowerShell type"),
    (r"[\w -]*pass(phrase|word)( (for|of) [\w -]+)?:", "a heading"),
)
"""Patterns of lines that tools or conventions produce, and that anyone could therefore guess."""
_LABEL: Final = re.compile(r"[\w -]*pass(phrase|word)\w*\s*(=|:\s)\s*(?=\S)", re.IGNORECASE)
_TITLE: Final = re.compile(r"^(#|//|;)|\bpass(phrase|word) (for|of)\b|:$", re.IGNORECASE)


class PassphraseKind(NamedTuple):
    """What a passphrase protects, and the option and the environment variable that name its file."""

    subject: str
    option: str
    variable: str

    @property
    def file_hint(self) -> str:
        """The remedy if there is no passphrase."""
        return f"put the passphrase in a file with mode 0600 and add {self.option} FILE"


CA_PASSPHRASE: Final = PassphraseKind("the CA key", OPTION, VARIABLE)
BACKUP_PASSPHRASE: Final = PassphraseKind("the backup", "--passphrase-file", "BUNDLEGEN_BACKUP_PASSPHRASE_FILE")


class PassphraseLine(NamedTuple):
    """A nonempty line of the file, without its line ending, and its number."""

    number: int
    content: bytes

    @property
    def readings(self) -> tuple[bytes, ...]:
        """The passphrases that the line may stand for: itself, and itself without what an editor or a shell added.

        A new CA inherits the reading that has opened the previous one, so a stored key can depend on any of them.
        """
        try:
            text = self.content.decode()
        except UnicodeDecodeError:
            text = self.content.decode("cp1252", "replace")
        trimmed = "".join(char for char in text if unicodedata.category(char) not in ("Cc", "Cf")).strip()
        if len(trimmed) > 2 and trimmed[0] in _QUOTES and trimmed[-1] in _QUOTES:
            trimmed = trimmed[1:-1]
        forms = (trimmed, unicodedata.normalize("NFC", trimmed), re.sub(NO_BREAK_SPACE, " ", trimmed))
        return tuple(filter(None, dict.fromkeys((self.content, *map(str.encode, forms)))))


def is_from_environment(path: Path, kind: PassphraseKind = CA_PASSPHRASE) -> bool:
    """Return whether the environment names this passphrase file."""
    return path == Path(get_path_variable(kind.variable))


def read_passphrase_file(path: Path, kind: PassphraseKind = CA_PASSPHRASE) -> list[PassphraseLine]:
    """Return the nonempty lines of a passphrase file.

    Raises:
        UsageError: The file is unreadable, empty or not text.
        StoreError: Other users can read the file.
    """
    source = kind.variable if is_from_environment(path, kind) else kind.option
    try:
        with path.open("rb") as stream:
            status = os.fstat(stream.fileno())
            content = stream.read(_MAX_FILE_SIZE + 1)
    except OSError as error:
        # The value is not repeated, in case the user passed the passphrase itself.
        raise UsageError(
            f"{source}: cannot read the file: {str(error.strerror).lower()}", hint=kind.file_hint
        ) from None
    if stat.S_ISREG(status.st_mode):
        alternative = f"pass it through a pipe in Bash: {kind.option} <(cat {shlex.quote(str(path))})"
        require_private_secret(path, status, stat.S_IROTH, alternative)
    is_too_long = len(content) > _MAX_FILE_SIZE
    # Windows PowerShell writes UTF-16. Random bytes can start with the same mark, but have no NUL if they ever worked.
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) and b"\0" in content:
        content = decode_text(content).lstrip("\ufeff").rstrip("\0\x1a").encode()
    if is_too_long or b"\0" in content:
        problem, hint = diagnose_non_text(content) or ("is not a short text file", "save the passphrase as UTF-8 text")
        raise UsageError(f"{source}: {path} {problem}", hint=hint)
    lines = enumerate(content.removeprefix(codecs.BOM_UTF8).splitlines(), start=1)
    passphrases = [PassphraseLine(number, line) for number, line in lines if line]
    if not passphrases:
        raise UsageError(f"{source}: {path} is empty", hint="write the passphrase on its first line")
    return passphrases


def describe_non_secret(passphrase: bytes) -> str:
    """Return what a line is if it is evidently not a secret, such as "a comment", or else an empty string."""
    text = passphrase.decode(errors="replace").strip()
    return next((name for pattern, name in _NON_SECRETS if re.fullmatch(pattern, text, re.IGNORECASE)), "")


def list_ambiguities(line: bytes, *, has_more_lines: bool) -> Iterator[str]:
    """Yield the reasons why the first line may not be the passphrase that the user means. They never quote it."""
    if name := describe_non_secret(line):
        yield f"looks like {name}"
    try:
        text = line.decode()
    except UnicodeDecodeError:
        yield "is not UTF-8 text"
        return
    if has_more_lines and _TITLE.search(text):
        yield "looks like a comment or a heading"
    if text != text.strip():
        yield "starts or ends with white space"
    if not text.isprintable() or "\ufffd" in text:
        yield "contains a tab, a nonbreaking space or an invisible character"
    if text[0] in _QUOTES and text[-1] in _QUOTES:
        yield "is enclosed in quotation marks"
    if _LABEL.match(text):
        yield "starts with a label or a variable name"
