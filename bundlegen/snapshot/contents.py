"""The opening of a snapshot, and the summary of what it contains."""

from __future__ import annotations

import json
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import IO, Final
from urllib.parse import urlsplit

from bundlegen.errors import VerificationError
from bundlegen.snapshot import kubernetes_keys, leases
from bundlegen.snapshot.etcd_database import Database, DatabaseError, Entry, is_database
from bundlegen.snapshot.keyspace import Keyspace
from bundlegen.snapshot.packing import UNKNOWN_FORMAT_HINT, detect_packing
from bundlegen.snapshot.sealed_file import UnsealedSnapshot, open_unsealed
from bundlegen.store.snapshots import SnapshotMember, SnapshotSummary
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import sanitize_line, truncate_line

# A snapshot consists of etcd's database pages, followed by their SHA-256 (etcd, etcdutl/snapshot/v3_snapshot.go).
_MAX_UNRECOGNIZED_BYTES: Final = 256 << 20
"""A larger file that does not start like a database is refused without being read."""
_CHECKSUM_SIZE: Final = 32
SECTOR_SIZE: Final = 512
_BLOCK_SIZE: Final = 1 << 20
_MAX_MEMBERS: Final = 1000
_MAX_REMOVED_MEMBERS: Final = 5000
_MEMBER_ID: Final = re.compile("[0-9a-f]{1,16}")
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
            size = stream.seek(0, os.SEEK_END)
            read_at = stream.read_at if isinstance(stream, UnsealedSnapshot) else partial(os.pread, stream.fileno())
            database = Database(read_at, size)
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
        members = [*_read_members(database)]
        return SnapshotSummary(
            members=tuple(sorted((member for member, _ in members), key=lambda member: (member.name, member.address))),
            member_ids=_collect_member_ids(database, members),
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
    if size > _MAX_UNRECOGNIZED_BYTES and not is_database(stream):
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

    The name only lets a file of unknown content get an error about snapshots instead of one about bundles.
    """
    with suppress(OSError), open_regular_file(path) as stream:
        is_script = stream.read(2) == b"#!"
        return is_database(stream) or (".db" in path.suffixes and not is_script)
    return False


def require_unpacked(path: Path, store: Path | None = None) -> None:
    """Raise VerificationError if ``path`` is a compressed, archived or encrypted file, whatever it contains."""
    with suppress(OSError), open_unsealed(path, store) as stream:
        if packing := detect_packing(path, stream):
            raise VerificationError(f"{path} is {packing.description}", hint=packing.hint)


@contextmanager
def open_snapshot(path: Path, *, verify: bool = False, store: Path | None = None) -> Iterator[SnapshotFile]:
    """Open a snapshot, or etcd's database file.

    Args:
        path: The file.
        verify: Whether to verify its checksum, if it has one. That takes longer than everything else.
        store: The store whose unlock codes may open the file, if it is sealed.

    Raises:
        VerificationError: The file is unreadable, packed, damaged or of another kind.
    """
    require_unpacked(path, store)
    with translate_read_errors(path), open_unsealed(path, store) as stream:
        if not is_database(stream):
            raise VerificationError(
                f"{path} is not an intact snapshot: the file does not start like an etcd database",
                hint=f"{UNKNOWN_FORMAT_HINT}; otherwise, copy the file again, or use another snapshot",
            )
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
    except MemoryError as error:
        raise VerificationError(f"cannot read {path}: out of memory", hint="use a machine with more memory") from error
    except DatabaseError as error:
        hint = "copy the file again, or use another snapshot"
        raise VerificationError(f"{path} is not an intact snapshot: {error}", hint=hint) from error


def _read_members(database: Database) -> Iterator[tuple[SnapshotMember, str]]:
    """Yield the members that can be read, each with its ID in hexadecimal or an empty string.

    A restore discards this list, so it may be damaged in a usable snapshot.
    """
    with suppress(DatabaseError):
        for _, value, _, _ in islice(database.list_bucket(b"members", _MAX_MEMBER_SIZE), _MAX_MEMBERS):
            with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
                member = json.loads(value)
                name, address = member.get("name", ""), urlsplit(member["peerURLs"][0]).hostname or ""
                member_id = f"{member['id']:x}" if isinstance(member.get("id"), int) else ""
                yield SnapshotMember(name=_clean_name(name), address=_clean_name(address)), member_id


def _collect_member_ids(database: Database, members: Sequence[tuple[SnapshotMember, str]]) -> tuple[str, ...]:
    """Return the IDs of all members since the cluster was created or restored, or none if some may be missing.

    A snapshot has no cluster ID. But etcd keeps the ID of each removed member, so the IDs of the first members are in
    every snapshot of their cluster (etcd, server/etcdserver/api/membership/cluster.go, RemoveMember).
    """
    if not members or any(member.replaces_members for member, _ in members):
        return ()
    entries: Iterable[Entry] = ()
    with suppress(DatabaseError):  # Without the bucket, no member was removed.
        entries = database.list_bucket(b"members_removed", 0)
    try:
        removed = [*islice(entries, _MAX_REMOVED_MEMBERS + 1)]
    except DatabaseError:
        return ()
    ids = {member_id for _, member_id in members} | {key.decode("ascii", "replace") for key, *_ in removed}
    is_complete = len(removed) <= _MAX_REMOVED_MEMBERS and all(map(_MEMBER_ID.fullmatch, ids))
    return tuple(sorted(ids)) if is_complete else ()


def _clean_name(name: str) -> str:
    return sanitize_line(truncate_line(name, _MAX_NAME_LENGTH))
