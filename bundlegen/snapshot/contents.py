"""The opening of a snapshot, and the summary of what it contains."""

from __future__ import annotations

import json
import os
import shlex
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import IO, Final
from urllib.parse import urlsplit

from bundlegen.errors import VerificationError
from bundlegen.snapshot import kubernetes_keys, leases
from bundlegen.snapshot.etcd_database import Database, DatabaseError, is_database
from bundlegen.snapshot.keyspace import Keyspace
from bundlegen.store.entries import SnapshotMember, SnapshotSummary
from bundlegen.system import file_types
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import sanitize_line, truncate_line

# A snapshot consists of etcd's database pages, followed by their SHA-256 (etcd, etcdutl/snapshot/v3_snapshot.go).
_CHECKSUM_SIZE: Final = 32
SECTOR_SIZE: Final = 512
_BLOCK_SIZE: Final = 1 << 20
_MAX_MEMBERS: Final = 1000
_MAX_MEMBER_SIZE: Final = 1 << 14
_MAX_NAME_LENGTH: Final = 253
_MAX_KINDS: Final = 5000
_MAX_REVISION: Final = 2**63 - 1


class SnapshotFile:
    """The keys of a snapshot, and their summary. Values can be read only while the file is open.

    Attributes:
        prefixes: The prefixes below which its keys are Kubernetes objects.
    """

    def __init__(self, path: Path, stream: IO[bytes]) -> None:
        """Read the keys and the members, or raise VerificationError."""
        self.path = path
        with translate_read_errors(path):
            size = os.fstat(stream.fileno()).st_size
            database = Database(partial(os.pread, stream.fileno()), size)
            if size % SECTOR_SIZE not in (0, _CHECKSUM_SIZE):
                raise DatabaseError("the file is incomplete")
            self.keyspace = Keyspace(database)
            if self.keyspace.revision > _MAX_REVISION:
                raise DatabaseError("the revision is out of range")
            self.prefixes = kubernetes_keys.find_prefixes(self.keyspace.keys)
            self._groups = kubernetes_keys.count_objects(self.keyspace.keys, self.prefixes)
            self.summary = self._summarize(database)

    @property
    def used_prefixes(self) -> set[str]:
        """The prefixes that have objects."""
        return {group.prefix for group in self._groups}

    def has_node(self, name: str) -> bool:
        """Return whether the snapshot has a Node with this name."""
        return any(b"%b/minions/%b" % (prefix, name.encode()) in self.keyspace.keys for prefix in self.prefixes)

    def _summarize(self, database: Database) -> SnapshotSummary:
        kinds: Counter[str] = Counter()
        with_prefix = len(self.used_prefixes) > 1
        for group, count in self._groups.items():
            kinds[_clean_name(kubernetes_keys.format_kind(group, with_prefix=with_prefix))] += count
        version = database.read_cluster_version()
        return SnapshotSummary(
            members=tuple(sorted(_read_members(database), key=lambda member: (member.name, member.address))),
            etcd_version=None if version is None else f"{version[0]}.{version[1]}",
            revision=self.keyspace.revision,
            size=database.size,
            taken_at=leases.read_last_renewal(self.keyspace, self.prefixes),
            object_count=kinds.total(),
            objects=dict(sorted(kinds.most_common(_MAX_KINDS))),
            other_key_count=len(self.keyspace.keys) - kinds.total(),
        )


def hash_if_intact(stream: IO[bytes]) -> str | None:
    """Return the hexadecimal SHA-256 of a snapshot, or None if the checksum at its end is missing or incorrect."""
    size = stream.seek(0, os.SEEK_END)
    if size <= _CHECKSUM_SIZE or size % SECTOR_SIZE != _CHECKSUM_SIZE:
        return None
    stream.seek(0)
    digest, remaining = sha256(), size - _CHECKSUM_SIZE
    while remaining and (block := stream.read(min(_BLOCK_SIZE, remaining))):
        digest.update(block)
        remaining -= len(block)
    trailer = stream.read(_CHECKSUM_SIZE + 1)
    if trailer != digest.digest():
        return None
    digest.update(trailer)
    return digest.hexdigest()


def is_snapshot(path: Path) -> bool:
    """Return whether ``path`` is a readable file that starts like an etcd database, or is named like one.

    The name lets a compressed or damaged snapshot get an error about snapshots instead of one about bundles.
    """
    with suppress(OSError), open_regular_file(path) as stream:
        is_script = stream.read(2) == b"#!"
        return is_database(stream) or (".db" in path.suffixes and not is_script)
    return False


@contextmanager
def open_snapshot(path: Path, *, verify: bool = False) -> Iterator[SnapshotFile]:
    """Open a snapshot, or etcd's database file.

    Args:
        path: The file.
        verify: Whether to verify its checksum, if it has one. That takes longer than everything else.

    Raises:
        VerificationError: The file is unreadable, compressed, damaged or of another kind.
    """
    with translate_read_errors(path), open_regular_file(path) as stream:
        if compression := file_types.detect_compression(stream.read(SECTOR_SIZE)):
            description, command = compression
            hint = f"decompress it first: {command} {shlex.quote(str(path))}"
            raise VerificationError(f"{path} is {description}", hint=hint)
        snapshot = SnapshotFile(path, stream)
        if verify and snapshot.summary.size % SECTOR_SIZE and hash_if_intact(stream) is None:
            raise DatabaseError("the checksum at the end of the file is incorrect")
        yield snapshot


@contextmanager
def translate_read_errors(path: Path) -> Iterator[None]:
    """Convert the errors of reading the snapshot at ``path`` into VerificationError."""
    try:
        yield
    except OSError as error:
        raise VerificationError(f"cannot read {path}: {error.strerror}", hint="specify a readable file") from error
    except DatabaseError as error:
        hint = "copy the file again, or use another snapshot"
        raise VerificationError(f"{path} is not an intact snapshot: {error}", hint=hint) from error


def _read_members(database: Database) -> Iterator[SnapshotMember]:
    """Yield the members that can be read. A restore discards this list, so it may be damaged in a usable snapshot."""
    with suppress(DatabaseError):
        for _, value, _, _ in islice(database.list_bucket(b"members", _MAX_MEMBER_SIZE), _MAX_MEMBERS):
            with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
                member = json.loads(value)
                name, address = member.get("name", ""), urlsplit(member["peerURLs"][0]).hostname or ""
                yield SnapshotMember(name=_clean_name(name), address=_clean_name(address))


def _clean_name(name: str) -> str:
    return sanitize_line(truncate_line(name, _MAX_NAME_LENGTH))
