"""The search for secrets in the files that are not bundles. A file that cannot be examined is reported too."""

from __future__ import annotations

import codecs
import json
import re
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.pki import sealing
from bundlegen.reader.change_files import is_split_part, load_change_files
from bundlegen.system.files import file_sha256, open_regular_file
from bundlegen.verify import payload_file

_BLOCK_SIZE: Final = 1 << 20
_OVERLAP: Final = 100
_HAS_KEY: Final = "contains a private key"
_IS_SNAPSHOT: Final = "is a readable etcd snapshot"
_PRIVATE_KEY: Final = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")
_UNLOCK_CODE: Final = re.compile(
    rb"(?<![0-9A-Za-z])(?:[0-9A-Za-z]{3}(?:-[0-9A-Za-z]{3}){8}|[0-9A-Z]{3}(?: ?[0-9A-Z]{3}){8})(?![0-9A-Za-z])"
)
_DATABASE_MAGIC: Final = (16, (0xED0CDAED).to_bytes(4, "little"))
"""The position and the value of the magic number in etcd's database file (bbolt, internal/common/types.go)."""


def find_secret(path: Path) -> str:
    """Return why a file must not be attached to a ticket, worded to follow its name, or an empty string."""
    try:
        if path.is_symlink():
            return "is a symbolic link"
        with open_regular_file(path) as stream:
            position, magic = _DATABASE_MAGIC
            if stream.read(position + len(magic))[position:] == magic:
                return _IS_SNAPSHOT
            stream.seek(0)
            return "" if _is_known_binary(path) else _scan_text(stream)
    except OSError as error:
        return f"cannot be read: {error.strerror or error}"


def is_secret_of_change(path: Path, problem: str) -> bool:
    """Return whether ``find_secret`` has found a key or a snapshot that a build has written next to its bundles."""
    if (problem, path.suffix) == (_HAS_KEY, ".key") or (problem, path.name) == (
        _IS_SNAPSHOT,
        layout.TESTED_SNAPSHOT_FILE,
    ):
        for directory in path.absolute().parents[:2]:
            with suppress(OSError, VerificationError):
                files, name = load_change_files(directory), path.absolute().relative_to(directory).as_posix()
                return files.has_valid_checksum(name)
    return False


def _is_known_binary(path: Path) -> bool:
    """Return whether a file is the sealed snapshot or the images of its change, or a part of a file next to it."""
    if path.name == layout.PAYLOAD_FILE:
        return not any(payload_file.check_payload_file(path.parent, []))
    with suppress(VerificationError, ValueError, LookupError, TypeError, RecursionError):
        files = load_change_files(path.parent)
        if path.name == layout.SEALED_SNAPSHOT_FILE:
            return bool(json.loads(files.read(layout.RECORD_JSON))["sealedSnapshot"]["sha256"] == file_sha256(path))
        # The bundle that a part belongs to is audited by itself.
        wholes = (name for name in files.checksums if name.endswith((layout.BUNDLE_SUFFIX, layout.SHARED_IMAGES_FILE)))
        is_part = any(is_split_part(path.name, name) and (path.parent / name).is_file() for name in wholes)
        return is_part and files.has_valid_checksum(path.name)
    return False


def _scan_text(stream: IO[bytes]) -> str:
    block, previous = stream.read(_BLOCK_SIZE), b""
    is_wide = block.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    while block:
        text = previous + block.replace(b"\0", b"")
        if _PRIVATE_KEY.search(text):
            return _HAS_KEY
        if any(map(_is_unlock_code, _UNLOCK_CODE.findall(text))):
            return "contains an unlock code"
        if not is_wide and re.search(rb"[\x00-\x06]", block):
            return "is not text, so it could not be searched for secrets"
        block, previous = stream.read(_BLOCK_SIZE), text[-_OVERLAP:]
    return ""


def _is_unlock_code(text: bytes) -> bool:
    with suppress(ValueError):
        return bool(sealing.parse_unlock_code(text.decode()))
    return False
