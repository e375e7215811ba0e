"""File type detection by magic number, and the decoding of text as other systems save it."""

from __future__ import annotations

import json
import re
from typing import Final

NO_BREAK_SPACE: Final = r"[\xa0\u2007\u202f]"
"""A pattern for the spaces that web pages, wikis and word processors put in place of a regular one."""

_COMPRESSED_FORMATS: Final = (
    (b"\x1f\x8b", "compressed with gzip", "gunzip"),
    (b"(\xb5/\xfd", "compressed with zstd", "unzstd"),
    (b"\xfd7zXZ\0", "compressed with xz", "unxz"),
    (b"BZh", "compressed with bzip2", "bunzip2"),
    (b'\x04"M\x18', "compressed with lz4", "unlz4"),
    (b"PK\x03\x04", "a ZIP archive", "unzip"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", "7z x"),
)
_TAR_MAGIC_POSITION: Final = slice(257, 262)
_DOCUMENT_FORMATS: Final = (
    (b"PK\x03\x04", "a ZIP archive or an office document"),
    (b"{\\rtf", "an RTF document"),
    (b"%PDF", "a PDF"),
)
_ENCRYPTED_FORMATS: Final = (
    (rb"\0GITCRYPT\0", "git-crypt"),
    (rb"Salted__|U2FsdGVk", "OpenSSL"),
    (rb"\$ANSIBLE_VAULT;", "Ansible Vault"),
    (rb"age-encryption\.org/|\s*-----BEGIN AGE ENCRYPTED", "age"),
    # A binary message starts with a session key packet, in the old or the new format (RFC 9580 sections 4.2 and 5).
    (rb"\s*-----BEGIN PGP MESSAGE|[\x84\xc1].[\x03\x06]|[\x85\xc1]..[\x03\x06]|[\x8c\xc3].[\x04-\x06]", "GnuPG"),
    (rb'\{\s*"\w+":\s*"ENC\[AES256_GCM,', "SOPS"),
)


def detect_compression(head: bytes) -> tuple[str, str] | None:
    """Identify a compressed file or an archive by its first bytes.

    Returns:
        A description and the command that unpacks the file, such as ``("a tar archive", "tar xf")``, or None if the
        format is not recognized.
    """
    if head[_TAR_MAGIC_POSITION] == b"ustar":
        return "a tar archive", "tar xf"
    for magic, description, command in _COMPRESSED_FORMATS:
        if head.startswith(magic):
            return description, command
    return None


def detect_encryption(head: bytes) -> str:
    """Return the tool that has encrypted a file, judging by its first bytes, or an empty string."""
    return next((tool for pattern, tool in _ENCRYPTED_FORMATS if re.match(pattern, head, re.DOTALL)), "")


def diagnose_non_text(content: bytes) -> tuple[str, str] | None:
    """Explain why ``content`` is not text, if it is a document or an archive.

    Returns:
        A message that continues the file name ("is a PDF, not plain text") and a hint, or None if ``content`` is in
        none of these formats.
    """
    for magic, description in _DOCUMENT_FORMATS:
        if content.startswith(magic):
            return f"is {description}, not plain text", "save it as plain text in UTF-8"
    if compression := detect_compression(content):
        description, command = compression
        return f"is {description}", f"unpack it first with {command}"
    return None


def decode_text(content: bytes, errors: str = "replace") -> str:
    """Decode UTF-8, UTF-16 or UTF-32 as ``json.loads`` does, with LF as the line ending.

    By default, invalid bytes become U+FFFD, so the caller's own validation decides whether the text is usable.
    """
    # A terminal adds a CR to each line, even if it has one.
    return re.sub(r"\r\r\n|\r\n?", "\n", content.decode(json.detect_encoding(content), errors))
