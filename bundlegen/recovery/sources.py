"""The choice of the data to restore: the most complete WAL, or else a database file, or else a snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from enum import Enum, auto
from typing import Final, NamedTuple

from bundlegen.recovery.evidence import has_wrong_clock
from bundlegen.recovery.report import HiddenData, MemberData, Report, Snapshot
from bundlegen.recovery.survey import Survey

_CLOCK_SKEW_SECONDS: Final = 60
_RESTORE_REVISION_JUMP: Final = 1_000_000_000


class SourceKind(Enum):
    """The origin of the data to restore."""

    WAL = auto()
    OTHER_DATA = auto()
    """A WAL and its database outside the data directory."""
    DATABASE = auto()
    """The file member/snap/db alone."""
    HOST_SNAPSHOT = auto()
    OFFERED_SNAPSHOT = auto()


class Source(NamedTuple):
    """The data to restore, and the machine that has it unless the operator has offered it.

    Attributes:
        later_wal: The machine whose WAL goes further but has no usable database, so that it is applied to this data.
    """

    kind: SourceKind
    report: Report | None = None
    snapshot: Snapshot | None = None
    other_data: MemberData | None = None
    later_wal: Report | None = None


def choose_source(survey: Survey) -> Source | None:
    """Return the most complete data that is left and that no earlier attempt has failed to save, if there is any."""
    if survey.site.snapshot is not None:
        return Source(SourceKind.OFFERED_SNAPSHOT)
    on_disk = choose_disk(survey)
    snapshot = find_newest_snapshot(survey, is_last_resort=on_disk is None)
    source = snapshot if on_disk is None or (snapshot is not None and _is_newer(survey, snapshot, on_disk)) else on_disk
    return source and source._replace(later_wal=_find_later_wal(survey, source))


def choose_alternative(survey: Survey) -> Source | None:
    """Return the data that would be restored if the operator gave up that of the members that can start."""
    startable = {member.name for member in survey.members if member.is_startable}
    return choose_source(replace(survey, lost=startable.union(survey.lost)))


def _find_later_wal(survey: Survey, source: Source) -> Report | None:
    """Return the report of the member with the newest intact WAL beyond ``source`` and no usable database."""
    base = source.report
    if base is None or source.kind is SourceKind.OTHER_DATA or has_every_write(survey):
        return None
    if source.snapshot is None and not (_get_cluster_id(base) == survey.cluster_id and _has_usable_database(base)):
        return None
    candidates = [
        (wal, member.report)
        for member in survey.members
        if member.report and member.name not in survey.lost
        if not member.report.list_failed_runs("snapshot-onto") and (wal := _get_wal_without_database(member.report))
        if wal.cluster_id == survey.cluster_id and wal.position > (0, 0)
    ]
    if source.kind is SourceKind.WAL:
        candidates = [(wal, report) for wal, report in candidates if wal.position > base.position]
    elif source.kind is SourceKind.DATABASE and base.database is not None:
        candidates = [(wal, report) for wal, report in candidates if wal.index > base.database.applied_index]
    return max(candidates, key=lambda item: item[0].position, default=(None, None))[1]


def _get_wal_without_database(report: Report) -> MemberData | None:
    """Return a machine's WAL if it appears intact but its database is damaged or missing."""
    wal = report.lone_wal or report.data
    if wal is None or wal.is_wal_damaged or wal.is_set_aside or report.etcd.error_class == "wal":
        return None
    # A member that was removed refuses to start, although its database is intact.
    is_removed = report.etcd.error_class == "removed"
    return None if has_usable_wal(report) or report.has_outdated_wal or is_removed else wal


def choose_disk(survey: Survey) -> Source | None:
    """Return the most complete data on any disk, apart from snapshots."""
    usable = [report for report in survey.reports if _may_use(survey, report)]
    in_place = _choose_data_dir(survey, usable)
    elsewhere = [
        (data, report)
        for report in survey.reports
        for data in report.other_data
        if _may_use(survey, report) or _is_beyond_data_dir(report, data)
        if not data.is_wal_damaged and not report.has_tried("snapshot-elsewhere") and _is_ahead(survey, data, in_place)
    ]
    if not elsewhere:
        return in_place
    data, report = max(elsewhere, key=lambda item: (_get_generation(survey, item[0].cluster_id), item[0].position))
    return Source(SourceKind.OTHER_DATA, report, other_data=data)


def _is_beyond_data_dir(report: Report, data: MemberData) -> bool:
    """Return whether data goes further than that in the machine's data directory, and so is not a copy of it."""
    return report.data is not None and report.data.cluster_id == data.cluster_id and 0 < report.data.index < data.index


def find_hidden_data(survey: Survey, report: Report) -> HiddenData | None:
    """Return the member's data beneath a mount, if it goes further than the data that is visible there."""
    hidden, record = report.hidden_data, report.recorded_data
    if hidden is None or hidden.cluster_id != survey.cluster_id or (record and record.member_id != hidden.member_id):
        return None
    if report.data is not None and report.data.member_id != hidden.member_id:
        return hidden
    database = report.database if report.database and not report.database.is_set_aside else None
    visible = report.data or report.lone_wal
    visible_index = max(visible.index if visible else 0, database.applied_index if database else 0)
    is_further = hidden.index > visible_index or (hidden.index == visible_index and report.data is None)
    return hidden if is_further else None


def _is_ahead(survey: Survey, data: MemberData, in_place: Source | None) -> bool:
    """Return whether data outside a data directory is this cluster's, and goes further than the data in place."""
    if data.cluster_id != survey.cluster_id and data.cluster_id not in survey.site.cluster_generations:
        return False
    if in_place is None or in_place.report is None:
        return True
    report = in_place.report
    if _get_cluster_id(report) not in (data.cluster_id, ""):
        return _get_generation(survey, data.cluster_id) > _get_generation(survey, _get_cluster_id(report))
    if in_place.kind is SourceKind.DATABASE or report.position == (0, 0):
        if report.database is not None and report.database.applied_index and data.index:
            return data.index > report.database.applied_index
        return report.database is not None and data.modified_at > report.database.modified_at
    # A later term proves nothing, because any start raises it, even that of an older copy. A committed entry does.
    # The log of a former leader can be the longest, and still end with entries that were never committed.
    if report.data is not None and data.term > report.data.term and 0 < report.data.commit < data.commit:
        return True
    return (data.index if data.term >= report.position[0] else data.commit) > report.position[1]


def _choose_data_dir(survey: Survey, usable: Sequence[Report]) -> Source | None:
    """Return the most complete data in a data directory. That of an earlier cluster is the last choice."""
    own = [report for report in usable if _get_cluster_id(report) in (survey.cluster_id, "")]
    earlier = [report for report in usable if _get_cluster_id(report) in survey.site.cluster_generations]
    for reports in (own, earlier):
        with_wal = (report for report in reports if has_usable_wal(report))
        best = max(with_wal, key=lambda report: _rank(survey, report), default=None)
        with_database = [report for report in reports if _has_usable_database(report)]
        if best is not None:
            with_database = [report for report in with_database if _is_database_ahead(report, best)]
            if not with_database:
                return Source(SourceKind.WAL, best)
        if with_database:
            return Source(SourceKind.DATABASE, max(with_database, key=lambda report: _rank(survey, report)))
    return None


def _is_database_ahead(report: Report, best: Report) -> bool:
    """Return whether a database that has lost its WAL holds entries beyond the end of the ``best`` usable WAL."""
    database = report.database
    if database is None or best.database is None or database.is_set_aside or best.position == (0, 0):
        return False
    has_lost_wal = report.data is None or has_damaged_wal(report) or report.has_outdated_wal
    # A database from before a restore may have a higher index, but not a higher revision.
    is_ahead = database.applied_index > best.position[1] and database.revision > best.database.revision
    return has_lost_wal and is_ahead and _get_cluster_id(report) == _get_cluster_id(best)


def has_damaged_wal(report: Report) -> bool:
    """Return whether it is the WAL, and not the database, that keeps a member's data from being used."""
    is_named = report.etcd.error_class == "wal" or bool(report.list_failed_runs("snapshot"))
    return is_named or (report.data is not None and report.data.is_wal_damaged)


def has_usable_wal(report: Report) -> bool:
    """Return whether nothing shows that etcd cannot replay the machine's WAL."""
    is_damaged = report.etcd.is_data_damaged and not report.disagrees_with_peer
    if report.data is None or report.data.is_wal_damaged or is_damaged or report.has_outdated_wal:
        return False
    # A snapshot can also fail for other reasons, such as a full disk. Only a WAL error suggests --without-wal.
    return not any(run.code == "unreadable-data" for run in report.list_failed_runs("snapshot"))


def find_newest_snapshot(survey: Survey, *, is_last_resort: bool = True) -> Source | None:
    """Return the newest snapshot on any machine, apart from those that their host has found damaged.

    Args:
        survey: The state of the cluster.
        is_last_resort: Whether to include the snapshots that may be copies of data that has been rejected.
    """
    found = [
        (snapshot, report)
        for report in survey.reports
        for snapshot in report.snapshots
        if snapshot.is_intact is not False and (is_last_resort or not _may_copy_rejected_data(survey, report, snapshot))
    ]
    # A host checks its snapshots only until it finds an intact one, so an unchecked one is older than that.
    found = [item for item in found if item[0].is_intact or not any(other.is_intact for other in item[1].snapshots)]
    if not found:
        return None
    # A restore raises the revision, so revisions order the snapshots of all clusters, whatever the clocks say.
    has_revisions = all(snapshot.revision for snapshot, _ in found)
    snapshot, report = max(found, key=lambda item: (item[0].revision * has_revisions, item[0].taken_at))
    return Source(SourceKind.HOST_SNAPSHOT, report, snapshot)


def _may_copy_rejected_data(survey: Survey, report: Report, snapshot: Snapshot) -> bool:
    """Return whether a snapshot may hold readable data that has diverged, or that the operator has given up."""
    if _may_use(survey, report) or not has_usable_wal(report):
        return False
    return not has_later_revision(Source(SourceKind.HOST_SNAPSHOT, report, snapshot), report)


def has_later_revision(source: Source, report: Report) -> bool:
    """Return whether ``source`` has a revision that the WAL in ``report`` cannot have reached."""
    revision = source.snapshot.revision if source.snapshot else next(iter(_estimate_revisions(source)), 0)
    possible = _estimate_revisions(Source(SourceKind.WAL, report))
    return bool(possible) and 0 < revision - possible[-1] < _RESTORE_REVISION_JUMP // 2


def get_snapshot_time(snapshot: Snapshot) -> datetime:
    """Return when a snapshot was written, by the clock of its host."""
    return datetime.fromtimestamp(snapshot.taken_at, UTC)


def list_compared_members(survey: Survey) -> list[str]:
    """Return the voters whose WAL is usable and has a known position."""
    return [
        member.name
        for member in survey.members
        if member.address in survey.voters and member.has_intact_data and member.report is not None
        if has_usable_wal(member.report) and member.report.position > (0, 0)
    ]


def has_every_write(survey: Survey) -> bool:
    """Return whether the compared members overlap with every majority, and so hold every acknowledged write."""
    return len(list_compared_members(survey)) * 2 >= len(survey.voters) and not survey.is_earlier_cluster


def list_diverged_reports(survey: Survey) -> list[Report]:
    """Return the reports that show readable but diverged data, except those of hosts named with --lost.

    A damaged database looks the same as a forked history, in which each side has acknowledged writes of its own.
    """
    agreeing = survey.data_groups[0] if survey.data_groups and len(survey.data_groups[0]) >= survey.quorum else ()
    return [
        report
        for report in survey.reports
        if survey.has_own_data(report) and has_usable_wal(report)
        if (target := survey.find_target(report)).name not in survey.lost and target.address not in agreeing
        if _has_wrong_data(survey, report) or report.disagrees_with_peer or survey.lacks_applied_writes(target.address)
    ]


def _may_use(survey: Survey, report: Report) -> bool:
    return survey.find_target(report).name not in survey.lost and not _has_wrong_data(survey, report)


def _has_wrong_data(survey: Survey, report: Report) -> bool:
    has_diverged = report.data is not None and survey.has_diverged(survey.find_target(report).address, report.data)
    return has_diverged or bool(survey.list_fuller_databases(report))


def _get_cluster_id(report: Report) -> str:
    data = report.data or report.recorded_data
    return "" if data is None else data.cluster_id


def _get_generation(survey: Survey, cluster_id: str) -> int:
    return survey.site.cluster_generations.get(cluster_id, 0)


def _has_usable_database(report: Report) -> bool:
    # An etcd that starts without its data creates a database without any key. The reports of 0.5 describe no database.
    has_keys = report.data is not None if report.database is None else report.database.revision > 0
    has_keys |= is_database_unread(report)
    return has_keys and not report.has_tried("snapshot-without-wal")


def is_database_unread(report: Report) -> bool:
    """Return whether a database is all that a machine has, and was not read because a crashing etcd wrote to it."""
    return report.database is not None and report.database.was_changing and not has_usable_wal(report)


def _rank(survey: Survey, report: Report) -> tuple[object, ...]:
    """Prefer the later cluster, data that was in use, the longer log, a member to a copy, and the later write."""
    database = report.database
    is_in_use = report.data is not None or (database is not None and not database.is_set_aside)
    is_member = any(member.report is report and member.has_intact_data for member in survey.members)
    generation = _get_generation(survey, _get_cluster_id(report))
    if database is None:
        return generation, is_in_use, 0, report.position, is_member, 0
    applied_index = 0 if has_usable_wal(report) else database.applied_index
    return generation, is_in_use, applied_index, report.position, is_member, database.modified_at


def _estimate_revisions(source: Source) -> range:
    """Return the revisions that the data of a data directory may have reached. Empty if its report does not tell."""
    report = source.report
    if report is None or report.database is None or source.other_data is not None:
        return range(0)
    revision = report.database.revision
    if not revision:
        # No key was found. A cluster starts at revision 1, and each Raft entry raises that by at most one.
        return range(1, report.position[1] + 2) if report.database.applied_index and report.position[1] else range(0)
    if source.kind is SourceKind.DATABASE:
        return range(revision, revision + 1)
    if report.position == (0, 0) or not report.database.applied_index:
        return range(0)
    # Each entry that is only in the WAL raises the revision by at most one.
    return range(revision, revision + max(0, report.position[1] - report.database.applied_index) + 1)


def _is_newer(survey: Survey, snapshot: Source, on_disk: Source) -> bool:
    """Return whether a snapshot has writes that the data on a disk lacks, as on a member that was down for long."""
    if not (snapshot.snapshot and snapshot.report and on_disk.report):
        return False
    revision, possible = snapshot.snapshot.revision, _estimate_revisions(on_disk)
    # The snapshot of a restore that was rolled back has a far higher revision, however old it is.
    is_comparable = bool(revision and possible) and revision - possible[0] < _RESTORE_REVISION_JUMP // 2
    if is_comparable and not possible[0] < revision <= possible[-1]:
        return revision > possible[-1]
    if has_every_write(survey):
        return False
    stored = on_disk.other_data or on_disk.report.database
    if stored is None or any(has_wrong_clock(item, survey.site.now) for item in (snapshot.report, on_disk.report)):
        return False
    # A member's own snapshot cannot be newer than its data, unless that data was reverted.
    is_own_copy = snapshot.report is on_disk.report and not stored.is_set_aside and on_disk.kind is SourceKind.WAL
    is_own_copy &= is_comparable or (survey.has_own_data(on_disk.report) and not on_disk.report.is_behind_record)
    return snapshot.snapshot.taken_at > stored.modified_at + _CLOCK_SKEW_SECONDS and not is_own_copy
