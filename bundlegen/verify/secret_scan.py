"""The search for secrets in the files that are not bundles. A file that cannot be examined is reported too."""

from __future__ import annotations

import codecs
import gzip
import re
import string
import zlib
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from bundlegen.pki import sealed_keys
from bundlegen.reader.system_files import is_drive_index, is_system_file
from bundlegen.system.file_types import detect_compression
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import format_size

HAS_KEY: Final = "contains a private key"
IS_SNAPSHOT: Final = "is a readable etcd snapshot"
_BLOCK_SIZE: Final = 1 << 20
_OVERLAP: Final = 100
_MAX_BYTES: Final = 1 << 30
_PEM_KEY: Final = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")
_TEXT_KEYS: Final = (
    _PEM_KEY,
    # Without its PEM lines, a key still starts in a known way: PKCS #1 or #8 with RSA, an EC key, or OpenSSH's format.
    re.compile(rb"M(?:II...IBA(?:AKC|DANBgkq)|HcCAQEE|IGkAgEBBD|I[GH].AgEAMB|C4CAQAwBQYDK2)"),
    re.compile(rb"b3BlbnNzaC1rZXktdjE"),
    # A kubeconfig or a Secret has the whole PEM file in Base64.
    re.compile(rb"LS0tLS1CRUdJTi(?:BQUklWQVRF|BSU0EgUFJJVkFU|BFQyBQUklWQVRF|BPUEVOU1NI)"),
)
_DER_KEY: Final = re.compile(rb"\x02\x01(?:\0\x02\x82|\x01\x04[\x20\x30\x42]|\0\x30[\x05-\x13]\x06)")
_UNLOCK_CODE: Final = re.compile(
    rb"(?<![0-9A-Za-z])(?:[0-9A-Za-z]{3}(?:-[0-9A-Za-z]{3}){8}|[0-9A-Z]{3}(?: ?[0-9A-Z]{3}){8})(?![0-9A-Za-z])"
)
_CODE_SHAPES: Final = (
    (bytes.maketrans((string.ascii_letters + string.digits).encode(), b"a" * 62), b"aaa-" * 8),
    (bytes.maketrans((string.ascii_uppercase + string.digits).encode(), b"A" * 36), b"A" * 27),
)
"""A translation, and what a text with an unlock code then contains. That is much quicker to find than the pattern."""
_GZIP_HEADER: Final = re.compile(rb"\x1f\x8b\x08[\0\x08]....[\0\x02\x04][\0\x03\x13\xff]", re.DOTALL)
_CONTROL_BYTES: Final = bytes(range(7))
_DATABASE_MAGIC: Final = (16, (0xED0CDAED).to_bytes(4, "little"))
"""The position and the value of the magic number in etcd's database file (bbolt, internal/common/types.go)."""


def find_secret(path: Path, name: str) -> str:
    """Return why a file must not be attached to a ticket, worded to follow its relative ``name``, or ""."""
    try:
        if path.is_symlink():
            return "is a symbolic link"
        with open_regular_file(path) as stream:
            position, magic = _DATABASE_MAGIC
            head = stream.read(512)
            if head.startswith(magic, position):
                return IS_SNAPSHOT
            if path.stat().st_size > _MAX_BYTES:
                return f"is larger than {format_size(_MAX_BYTES)}, so it was not searched for secrets"
            stream.seek(0)
            if is_drive_index(name) and head.startswith(b"\x1f\x8b"):
                # The event log of macOS is compressed.
                with gzip.open(stream) as unpacked:
                    return _scan(unpacked, may_be_binary=True)
            is_index = is_drive_index(name) and not detect_compression(head)
            return _scan(stream, may_be_binary=is_index or is_system_file(path))
    except (OSError, EOFError, zlib.error) as error:
        return f"cannot be read: {getattr(error, 'strerror', None) or error}"


def has_pem_key(path: Path) -> bool:
    """Return whether a large binary file has a readable private key. Shorter patterns would match by chance."""
    with open_regular_file(path) as stream:
        previous = b""
        while block := stream.read(_BLOCK_SIZE):
            if _PEM_KEY.search(previous + block):
                return True
            previous = block[-_OVERLAP:]
    return False


def find_secret_in_text(text: bytes) -> str:
    """Return what secret ``text`` has, worded as by ``find_secret``, or an empty string."""
    if any(pattern.search(text) for pattern in _TEXT_KEYS):
        return HAS_KEY
    may_have_code = any(shape in text.translate(table, b" ") for table, shape in _CODE_SHAPES)
    if may_have_code and any(map(_is_unlock_code, _UNLOCK_CODE.findall(text))):
        return "contains an unlock code"
    return ""


def _scan(stream: IO[bytes] | gzip.GzipFile, *, may_be_binary: bool) -> str:
    """Search a file. A binary one of an unknown kind may be compressed, so finding nothing in it proves nothing."""
    block, previous = stream.read(_BLOCK_SIZE), b""
    may_be_binary |= block.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    while block and stream.tell() <= _MAX_BYTES:
        text = (previous + block).translate(None, _CONTROL_BYTES)
        is_binary = len(text) < len(previous) + len(block)
        if problem := find_secret_in_text(text) or (is_binary and _DER_KEY.search(previous + block) and HAS_KEY):
            return problem
        if is_binary and (not may_be_binary or _GZIP_HEADER.search(block)):
            break
        block, previous = stream.read(_BLOCK_SIZE), block[-2 * _OVERLAP :]
    return "is not text, so it could not be searched for secrets" if block else ""


def _is_unlock_code(text: bytes) -> bool:
    with suppress(ValueError):
        return bool(sealed_keys.parse_unlock_code(text.decode()))
    return False
