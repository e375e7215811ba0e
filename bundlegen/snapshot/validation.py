"""Validation of the etcd snapshot that a cluster is restored from."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from bundlegen.errors import UsageError
from bundlegen.kubernetes import parse_etcd_version
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.record.bundle_commands import format_bundle_command
from bundlegen.snapshot import etcd_database
from bundlegen.snapshot.contents import SECTOR_SIZE, hash_if_intact
from bundlegen.snapshot.packing import UNKNOWN_FORMAT_HINT, detect_packing
from bundlegen.snapshot.sealed_file import open_unsealed
from bundlegen.spec.load import LoadedSpec
from bundlegen.spec.model import Cluster

_DIGEST_PATTERN: Final = re.compile("[0-9a-f]{64}")


def resolve_snapshot_digest(argument: str, spec: LoadedSpec, store: Path) -> str:
    """Return the hexadecimal SHA-256 of the snapshot that ``--snapshot`` names.

    ``argument`` is either a local file, or ``sha256:`` followed by the checksum of a snapshot that is on the hosts.

    Raises:
        UsageError: The checksum is malformed, or the file is not an intact snapshot that the etcd of ``spec`` can read.
    """
    if not argument.startswith(DIGEST_PREFIX):
        return check_snapshot_file(Path(argument), spec.path, spec.cluster, store)
    digest = argument.removeprefix(DIGEST_PREFIX).lower()
    if not _DIGEST_PATTERN.fullmatch(digest):
        raise UsageError(
            f"--snapshot {argument}: a SHA-256 checksum has 64 hexadecimal digits",
            hint="copy the checksum that bundlegen-snapshot or sha256sum prints on the host",
        )
    return digest


def check_snapshot_file(path: Path, spec: Path, cluster: Cluster, store: Path | None = None) -> str:
    """Check that ``cluster`` can use the snapshot ``path``, and return its hexadecimal SHA-256.

    If ``store`` has sealed the file, that is the checksum of the plain snapshot.

    Raises:
        UsageError: The file is unreadable, packed, incomplete, not a snapshot, or from a newer etcd.
    """
    if path.is_fifo():
        raise UsageError(
            f"--snapshot {path}: this is a pipe, but a snapshot is read several times",
            hint="save it to a file, such as one in /dev/shm to keep it off the disk",
        )
    try:
        with open_unsealed(path, store) as stream:
            size = stream.seek(0, os.SEEK_END)
            packing = detect_packing(path, stream)
            digest = hash_if_intact(stream)
            is_database, version = etcd_database.is_database(stream), etcd_database.read_cluster_version(stream)
    except OSError as error:
        raise UsageError(f"--snapshot {path}: {error.strerror}", hint="specify a readable file") from error
    if packing is not None:
        raise UsageError(f"--snapshot {path}: the file is {packing.description}", hint=packing.hint)
    if is_database and size % SECTOR_SIZE == 0:
        raise UsageError(
            f"--snapshot {path}: this is etcd's database file (member/snap/db) or an incomplete copy of a snapshot; it "
            "has no checksum, and a database file lacks the writes that are only in the WAL",
            hint=f"{_format_take_snapshot_hint(cluster)}; for data in another location, add --data-dir DIR",
        )
    if digest is None and not is_database:
        raise UsageError(
            f"--snapshot {path}: not an intact snapshot; the file does not contain an etcd database",
            hint=f"{UNKNOWN_FORMAT_HINT}; otherwise, specify another file, or {_format_take_snapshot_hint(cluster)}",
        )
    if digest is None:
        raise UsageError(
            f"--snapshot {path}: not an intact snapshot; the checksum at the end of the file is missing or incorrect",
            hint=f"copy the file again, or {_format_take_snapshot_hint(cluster)}",
        )
    if version is not None:
        _require_readable_version(path, version, spec, cluster.etcd_tag)
    return digest


def _format_take_snapshot_hint(cluster: Cluster) -> str:
    command = format_bundle_command("HOST.run", "snapshot", has_verifier=cluster.trust is not None)
    return f"take a snapshot on a host that has the data, even if etcd is stopped: sudo {command}"


def _require_readable_version(path: Path, version: tuple[int, int], spec: Path, tag: str) -> None:
    """Raise UsageError if the etcd of ``spec`` is older than the ``version`` that wrote the snapshot."""
    target = parse_etcd_version(tag)
    if target is not None and target[:2] < version:
        minor = ".".join(map(str, version))
        raise UsageError(
            f"--snapshot {path}: the snapshot is from etcd {minor}, but {spec} has etcd {tag}, which cannot run on the "
            "data of a newer version",
            hint="use a snapshot from before the upgrade, or set kubernetesVersion and etcd.imageTag to the values "
            f"with which the cluster ran etcd {minor}",
        )
