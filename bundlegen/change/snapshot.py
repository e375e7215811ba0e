"""Validation of the etcd snapshot that a cluster is restored from."""

from __future__ import annotations

import os
import re
import shlex
from hashlib import sha256
from pathlib import Path
from typing import Final

from bundlegen.errors import UsageError
from bundlegen.system import file_types

DIGEST_PREFIX: Final = "sha256:"

_CHECKSUM_SIZE: Final = 32
_SECTOR_SIZE: Final = 512
_BLOCK_SIZE: Final = 1 << 20
_DIGEST_PATTERN: Final = re.compile("[0-9a-f]{64}")


def resolve_snapshot_digest(argument: str) -> str:
    """Return the hexadecimal SHA-256 of the snapshot that ``--snapshot`` names.

    ``argument`` is either a local file, or ``sha256:`` followed by the checksum of a snapshot that is on the hosts.

    Raises:
        UsageError: The checksum is malformed, or the file is not an intact snapshot.
    """
    if not argument.startswith(DIGEST_PREFIX):
        return compute_snapshot_digest(Path(argument))
    digest = argument.removeprefix(DIGEST_PREFIX).lower()
    if not _DIGEST_PATTERN.fullmatch(digest):
        raise UsageError(
            f"--snapshot {argument}: a SHA-256 checksum has 64 hexadecimal digits",
            hint="copy the checksum that bundlegen-snapshot or sha256sum prints on the host",
        )
    return digest


def compute_snapshot_digest(path: Path) -> str:
    """Check that ``path`` is an intact snapshot, and return the hexadecimal SHA-256 of the file.

    A snapshot consists of etcd's database pages, followed by their SHA-256 (etcd, etcdutl/snapshot/v3_snapshot.go).

    Raises:
        UsageError: The file is unreadable, compressed, incomplete, or not a snapshot.
    """
    try:
        with path.open("rb") as stream:
            size = stream.seek(0, os.SEEK_END)
            stream.seek(0)
            compression = file_types.detect_compression(stream.read(_SECTOR_SIZE))
            stream.seek(0)
            digest, remaining = sha256(), max(0, size - _CHECKSUM_SIZE)
            while remaining and (block := stream.read(min(_BLOCK_SIZE, remaining))):
                digest.update(block)
                remaining -= len(block)
            trailer = stream.read(_CHECKSUM_SIZE + 1)
    except OSError as error:
        raise UsageError(f"--snapshot {path}: {error.strerror}", hint="specify a readable file") from error
    if compression is not None:
        description, command = compression
        raise UsageError(
            f"--snapshot {path}: the file is {description}",
            hint=f"decompress it first: {command} {shlex.quote(str(path))}",
        )
    has_valid_size = size > _CHECKSUM_SIZE and size % _SECTOR_SIZE == _CHECKSUM_SIZE
    if not has_valid_size or remaining or trailer != digest.digest():
        raise UsageError(
            f"--snapshot {path}: not an intact snapshot; the checksum at the end of the file is missing or incorrect",
            hint="a copy of etcd's data files is not a snapshot; take a snapshot with `sh HOST.run -- snapshot` or "
            "`etcdctl snapshot save FILE`",
        )
    digest.update(trailer)
    return digest.hexdigest()
