"""The facts in a report about the etcd data and the snapshots on a disk."""

from __future__ import annotations

from bundlegen.recovery.inputs.values import (
    AnyPath,
    Count,
    FoundPath,
    Hex,
    Seconds,
    Text,
)
from bundlegen.system.json_model import JsonModel


class MemberData(JsonModel):
    """The etcd data on disk.

    Attributes:
        term: The Raft term of the last entry in the WAL, or 0 if it could not be read.
        index: The Raft index of that entry, or 0.
        commit: The highest index that the member knew to be on a majority, or 0 if it is unknown.
        path: The ``member`` directory.
        is_database_outdated: Whether the database is older than the last Raft snapshot, so that etcd cannot start.
        is_set_aside: Whether the data is not in the data directory, because an uninstall has moved it aside.
        modified_at: When its database was last written, in seconds since the epoch, or 0 if that is unknown.
    """

    member_id: Hex
    cluster_id: Hex
    term: Count = 0
    index: Count = 0
    commit: Count = 0
    path: AnyPath = ""
    is_wal_damaged: bool = False
    is_database_outdated: bool = False
    is_set_aside: bool = False
    database_bytes: Count = 0
    quota_bytes: Count = 0
    modified_at: Seconds = 0

    @property
    def position(self) -> tuple[int, int]:
        """The key by which Raft decides which of two logs is more complete (Raft paper, section 5.4.1)."""
        return self.term, self.index


class DatabaseFile(JsonModel):
    """The file ``member/snap/db``, which may outlast the WAL.

    Attributes:
        applied_index: The Raft index of the last entry that it holds, or 0 if that is unknown.
        modified_at: When it was last written, in seconds since the epoch.
        was_changing: Whether etcd wrote to it during the report, so that its index and revision are unknown.
    """

    path: Text
    revision: Count = 0
    applied_index: Count = 0
    bytes: Count = 0
    modified_at: Seconds = 0
    is_set_aside: bool = False
    was_changing: bool = False


class HiddenData(MemberData):
    """The data that the data directory would hold if nothing were mounted at ``mount_point``."""

    mount_point: FoundPath


class MisplacedPart(JsonModel):
    """A WAL or a database file outside its place, and the Raft index of its last entry."""

    path: FoundPath
    index: Count = 0


class UnreadFile(JsonModel):
    """A packed, encrypted or renamed file that may hold etcd data, which a report cannot read."""

    path: FoundPath
    modified_at: Seconds


class Snapshot(JsonModel):
    """A snapshot on the machine.

    Attributes:
        taken_at: When it was written, in seconds since the epoch.
        is_intact: Whether its checksum is correct, or None if the host has not checked it.
        revision: The revision that it holds, or 0 if that is unknown.
    """

    path: FoundPath
    taken_at: Seconds
    is_intact: bool | None = None
    revision: Count = 0
