"""The copies of etcd data that a report shows, in any form and place, and their comparison."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final

from bundlegen.recovery.inputs.disk_facts import MemberData
from bundlegen.recovery.inputs.report import Report

_RESTORE_REVISION_JUMP: Final = 1_000_000_000


class Form(Enum):
    """The form of a copy. The values are its name in messages."""

    DATA_DIR = "data"
    OTHER_DATA = "data directory"
    HIDDEN_DATA = "data beneath a mount"
    LONE_WAL = "WAL without a usable database"
    MISPLACED_WAL = "WAL"
    DATABASE = "database"
    MISPLACED_DATABASE = "database file"
    SNAPSHOT = "snapshot"
    OTHER_SNAPSHOT = "snapshot of an unknown cluster"
    ARCHIVE = "unreadable file"
    RECORD = "member record"
    """It holds no data, but shows how far the member had come."""


class Order(Enum):
    """The order of two copies. A copy is ahead if it has writes that the other lacks."""

    AHEAD = auto()
    BEHIND = auto()
    EQUAL = auto()
    UNKNOWN = auto()


@dataclass(frozen=True, eq=False)
class DataCopy:
    """A copy of the data. Whatever its report does not show is empty or 0.

    Attributes:
        term: The Raft term of its last entry.
        index: The Raft index of that entry.
        commit: The highest index that it knows to be on a majority.
        revisions: The revisions that it may have reached.
        written_at: When it was last written, in seconds since the epoch.
        is_usable: Whether nothing shows that it is damaged, and no attempt to save it has failed.
    """

    report: Report
    form: Form
    path: str = ""
    cluster_id: str = ""
    member_id: str = ""
    term: int = 0
    index: int = 0
    commit: int = 0
    revisions: range = range(0)
    written_at: int = 0
    is_usable: bool = True
    is_set_aside: bool = False

    @property
    def position(self) -> tuple[int, int]:
        """The key by which Raft elects one of several logs (Raft paper, section 5.4.1)."""
        return self.term, self.index

    @property
    def committed(self) -> DataCopy:
        """The part that is known to be committed. Without a commit index, any entry may have been acknowledged."""
        return replace(self, term=0, index=self.commit or self.index)


def compare(copy: DataCopy, other: DataCopy) -> Order:
    """Compare two copies by revision if one has no WAL, and otherwise by their Raft logs. No clock is trusted."""
    if copy.cluster_id and other.cluster_id and copy.cluster_id != other.cluster_id:
        return Order.UNKNOWN
    if copy.revisions and other.revisions and {copy.form, other.form} != {Form.DATA_DIR}:
        # The data of a restore that was rolled back has a far higher revision, however old it is.
        if 0 < copy.revisions[0] - other.revisions[-1] < _RESTORE_REVISION_JUMP // 2:
            return Order.AHEAD
        if copy.revisions[-1] <= other.revisions[0]:
            return Order.EQUAL if copy.revisions == other.revisions else Order.BEHIND
    # A database does not name its cluster, so one that was set aside may have the indexes of any.
    if not (copy.index and other.index and copy.cluster_id) or (copy.form is Form.DATABASE and copy.is_set_aside):
        return Order.UNKNOWN
    # A later term proves nothing, because any start raises it, even that of an older copy. A committed entry does.
    if copy.term > other.term > 0 and copy.commit > other.commit > 0:
        return Order.AHEAD
    if copy.term > other.term > 0 and copy.index <= other.commit:
        # The two logs have forked.
        return Order.UNKNOWN
    # The log of a former leader can be the longest, and still end with entries that were never committed.
    index = copy.commit if 0 < copy.term < other.term else copy.index
    if index == other.index:
        return Order.EQUAL
    return Order.AHEAD if index > other.index else Order.BEHIND


def list_copies(report: Report) -> Iterator[DataCopy]:
    """Yield every copy that a report shows."""
    identity = report.data or report.recorded_data
    cluster_id = identity.cluster_id if identity else ""
    yield from _list_copies_in_place(report, cluster_id)
    for data in report.other_data:
        yield _convert(report, Form.OTHER_DATA, data, has_failed=report.has_tried("snapshot-elsewhere"))
    if report.hidden_data:
        yield _convert(report, Form.HIDDEN_DATA, report.hidden_data)
    if report.recorded_data:
        yield replace(_convert(report, Form.RECORD, report.recorded_data), is_usable=False)
    for form, part in (
        (Form.MISPLACED_WAL, report.misplaced_wal),
        (Form.MISPLACED_DATABASE, report.misplaced_database),
    ):
        if part and report.recorded_data:
            yield DataCopy(report, form, part.path, report.recorded_data.cluster_id, index=part.index)
    # A host checks its snapshots only until it finds an intact one, so an unchecked one is older than that.
    intact = [item for item in report.snapshots if item.is_intact]
    for item in intact or [item for item in report.snapshots if item.is_intact is None]:
        yield DataCopy(
            report, Form.SNAPSHOT, item.path, revisions=span_revisions(item.revision), written_at=item.taken_at
        )
    if snapshot := report.other_snapshot:
        yield DataCopy(report, Form.OTHER_SNAPSHOT, snapshot.path, written_at=snapshot.taken_at)
    yield from (DataCopy(report, Form.ARCHIVE, item.path, written_at=item.modified_at) for item in report.archives)


def span_revisions(revision: int, entries: int = 0) -> range:
    """Return the revisions that are possible after further Raft entries, each of which adds at most one."""
    return range(revision, revision + max(0, entries) + 1) if revision else range(0)


def _list_copies_in_place(report: Report, cluster_id: str) -> Iterator[DataCopy]:
    """Yield the data directory, and also its two parts, because either may outlast the other."""
    data, database = report.data, report.database
    if data is not None:
        copy = _convert(report, Form.DATA_DIR, data, has_failed=not report.has_usable_wal)
        if database and database.applied_index and data.index:
            # A cluster without any key is at revision 1.
            entries = data.index - database.applied_index if database.revision else data.index
            copy = replace(copy, revisions=span_revisions(database.revision or 1, entries))
        yield replace(copy, written_at=database.modified_at) if database else copy
    wal = report.lone_wal or data
    # A member that was removed refuses to start, although its database is intact.
    if wal and not (report.has_usable_wal or report.has_outdated_wal or report.etcd.error_class in ("wal", "removed")):
        yield _convert(report, Form.LONE_WAL, wal, has_failed=bool(report.list_failed_runs("snapshot-onto")))
    is_untried = not report.has_tried("snapshot-without-wal")
    if database is not None:
        yield DataCopy(
            report,
            Form.DATABASE,
            database.path,
            cluster_id,
            index=database.applied_index,
            revisions=span_revisions(database.revision),
            written_at=database.modified_at,
            # An etcd that starts without its data creates a database without any key.
            is_usable=is_untried and (database.revision > 0 or report.is_database_unread),
            is_set_aside=database.is_set_aside,
        )
    elif data is not None:
        # The host could not examine the database.
        yield DataCopy(report, Form.DATABASE, cluster_id=cluster_id, is_usable=is_untried)


def _convert(report: Report, form: Form, data: MemberData, *, has_failed: bool = False) -> DataCopy:
    facts = data.model_dump(include={"path", "cluster_id", "member_id", "term", "index", "commit", "is_set_aside"})
    return DataCopy(
        report, form, written_at=data.modified_at, is_usable=not (data.is_wal_damaged or has_failed), **facts
    )
