"""What a file is that is no text, or not the data it should be, by how it begins. Pure."""

from __future__ import annotations

import codecs
from typing import Final

_PACKED: Final = (
    (b"\x1f\x8b", "compressed with gzip", "gunzip"),
    (b"(\xb5/\xfd", "compressed with zstd", "unzstd"),
    (b"\xfd7zXZ\0", "compressed with xz", "unxz"),
    (b"BZh", "compressed with bzip2", "bunzip2"),
    (b'\x04"M\x18', "compressed with lz4", "unlz4"),
    (b"PK\x03\x04", "a ZIP archive", "unzip"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", "7z x"),
)
_TAR: Final = slice(257, 262)
_DOCUMENTS: Final = (
    (b"PK\x03\x04", "a ZIP archive or an office document"),
    (b"{\\rtf", "an RTF document"),
    (b"%PDF", "a PDF"),
)
_WIDE: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)


def detect_compression(head: bytes) -> tuple[str, str] | None:
    """How a file is packed that begins with ``head``, and the program that unpacks it; None if it is not."""
    if head[_TAR] == b"ustar":
        return "a tar archive", "tar xf"
    return next(((how, unpack) for start, how, unpack in _PACKED if head.startswith(start)), None)


def diagnose_non_text(content: bytes) -> tuple[str, str] | None:
    """What ``content`` is in place of text in UTF-8, and what to do; None if it may be that, or nobody knows."""
    for start, what in _DOCUMENTS:
        if content.startswith(start):
            return f"is {what}, not plain text", "save it as plain text, in UTF-8"
    if found := detect_compression(content):
        return f"is {found[0]}", f"unpack it first: {found[1]}"
    wide = next((name for start, name in _WIDE if content.startswith(start)), "")
    if not wide and content[:200].count(0) * 3 > len(content[:200]):
        wide = "UTF-16" if content[:200].count(0) * 5 < len(content[:200]) * 3 else "UTF-32"
    return (f"is {wide}, not UTF-8", f"save it as UTF-8, or convert it: iconv -f {wide} -t UTF-8") if wide else None
