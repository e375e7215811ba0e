"""File type detection by magic number, and the decoding of text as other systems save it."""

from __future__ import annotations

import codecs
import re
from typing import Final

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
_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)
_SAMPLE_BYTES: Final = 200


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


def diagnose_non_text(content: bytes) -> tuple[str, str] | None:
    """Explain why ``content`` is not UTF-8 text, if it is a document, an archive, UTF-16 or UTF-32.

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
    if encoding := _detect_wide_encoding(content):
        return f"is {encoding}, not UTF-8", f"save it as UTF-8, or convert it with iconv -f {encoding} -t UTF-8"
    return None


def decode_text(content: bytes) -> str:
    """Decode UTF-8, UTF-16 or UTF-32, without a byte order mark or padding, and with LF as the line ending.

    Invalid bytes become U+FFFD, so the caller's own validation decides whether the text is usable.
    """
    encoding = "UTF-8"
    # NUL bytes at the end are padding, which must not make the text look like UTF-16.
    if wide_encoding := _detect_wide_encoding(content.rstrip(b"\0")):
        is_big_endian = content.startswith((b"\0", codecs.BOM_UTF16_BE))
        encoding = f"{wide_encoding}-{'BE' if is_big_endian else 'LE'}"
    text = content.decode(encoding, "replace").lstrip("\ufeff").rstrip("\0\x1a")
    return re.sub(r"\r\r?\n|\r", "\n", text)


def _detect_wide_encoding(content: bytes) -> str | None:
    """Return "UTF-16" or "UTF-32" if the byte order mark or the share of NUL bytes indicates one of them."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if content.startswith(mark):
            return encoding
    # In ASCII text, half of the bytes are NUL in UTF-16, and three quarters in UTF-32.
    sample = content[:_SAMPLE_BYTES]
    nul_count = sample.count(0)
    if nul_count * 3 <= len(sample):
        return None
    return "UTF-16" if nul_count * 5 < len(sample) * 3 else "UTF-32"
