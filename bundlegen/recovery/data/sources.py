"""The choice of the data to restore: the most complete WAL, or else a database file, or else a snapshot."""

from __future__ import annotations

from typing import Final, NamedTuple

from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.report_selection import has_wrong_clock
from bundlegen.recovery.inputs.copies import DataCopy, Form, Order, compare
from bundlegen.recovery.inputs.report import Report

_CLOCK_SKEW_SECONDS: Final = 60


class Source(NamedTuple):
    """The copy to restore, or None for the operator's snapshot, and a WAL that goes further and is applied to it."""

    copy: DataCopy | None = None
    later_wal: DataCopy | None = None


def choose_source(survey: Survey) -> Source | None:
    """Return the most complete data that is left and that no earlier attempt has failed to save, if there is any."""
    if survey.site.snapshot is not None:
        return Source()
    best = choose_disk(survey)
    snapshot = find_newest_snapshot(survey, is_last_resort=best is None)
    if best is None or (snapshot is not None and _is_preferred(survey, snapshot, best)):
        best = snapshot
    return None if best is None else Source(best, _find_later_wal(survey, best))


def choose_disk(survey: Survey) -> DataCopy | None:
    """Return the most complete data on any disk, apart from snapshots. An earlier cluster's is the last choice."""
    known = (survey.cluster_id, "", *survey.site.cluster_generations)
    usable = [copy for copy in survey.copies if copy.cluster_id in known and is_available(survey, copy)]
    in_place = [copy for copy in usable if copy.form in (Form.DATA_DIR, Form.DATABASE)]
    in_place = [copy for copy in in_place if copy.cluster_id in (survey.cluster_id, "")] or in_place
    best = None
    for form, copies in ((Form.DATA_DIR, in_place), (Form.DATABASE, in_place), (Form.OTHER_DATA, usable)):
        better = [copy for copy in copies if copy.form is form and (best is None or _is_preferred(survey, copy, best))]
        best = max(better, key=lambda copy: _rank(survey, copy), default=best)
    return best


def find_newest_snapshot(survey: Survey, *, is_last_resort: bool = True) -> DataCopy | None:
    """Return the newest snapshot. As a last resort, that may be a copy of data that has been rejected."""
    copies = [copy for copy in survey.list_copies(Form.SNAPSHOT) if is_last_resort or is_available(survey, copy)]
    # A restore raises the revision, so revisions order the snapshots of all clusters, whatever the clocks say.
    has_revisions = all(copy.revisions for copy in copies)
    return max(copies, key=lambda copy: (copy.revisions.start * has_revisions, copy.written_at), default=None)


def is_available(survey: Survey, copy: DataCopy) -> bool:
    """Return whether a copy is usable, and not merely one of data that has diverged or that was given up."""
    report = copy.report
    if not copy.is_usable or not (survey.is_given_up(report) or _has_wrong_data(survey, report)):
        return copy.is_usable
    if copy.form is Form.SNAPSHOT and not report.has_usable_wal:
        return True
    return copy.form in (Form.OTHER_DATA, Form.SNAPSHOT) and is_ahead_of_host(survey, copy)


def is_ahead_of_host(survey: Survey, copy: DataCopy) -> bool:
    """Return whether a copy goes further than the data directory of its machine."""
    return any(compare(copy, own) is Order.AHEAD for own in survey.list_copies(Form.DATA_DIR, on=[copy.report]))


def _is_preferred(survey: Survey, copy: DataCopy, best: DataCopy) -> bool:
    """Return whether a copy in a less convenient form is newer than ``best``. The clocks are the last resort."""
    order = compare(copy, best)
    if copy.form is Form.DATABASE:
        is_in_use = copy.cluster_id == best.cluster_id and not copy.is_set_aside
        return order is Order.AHEAD and is_in_use and copy.report.has_lost_wal
    if order is not Order.UNKNOWN:
        return order is Order.AHEAD
    if copy.form is Form.OTHER_DATA:
        if best.cluster_id not in ("", copy.cluster_id):
            return _get_generation(survey, copy) > _get_generation(survey, best)
        return copy.written_at > best.written_at > 0 and not best.term
    if has_every_write(survey) or any(has_wrong_clock(item.report, survey.site.now) for item in (copy, best)):
        return False
    # A member's own snapshot cannot be newer than its data, unless that data was reverted.
    is_own_copy = copy.report is best.report and best.form is Form.DATA_DIR and not best.is_set_aside
    is_own_copy &= survey.has_own_data(best.report) and not best.report.is_behind_record
    return 0 < best.written_at < copy.written_at - _CLOCK_SKEW_SECONDS and not is_own_copy


def _rank(survey: Survey, copy: DataCopy) -> tuple[object, ...]:
    """Order copies of one form: the later cluster, data in use, the log that Raft would elect, and then a member's."""
    is_in_use = copy.report.data is not None or not copy.is_set_aside
    rank = _get_generation(survey, copy), is_in_use, copy.position
    is_member = any(member.report is copy.report and member.has_intact_data for member in survey.members)
    return rank if copy.form is Form.OTHER_DATA else (*rank, copy.report.position, is_member, copy.written_at)


def _get_generation(survey: Survey, copy: DataCopy) -> int:
    return survey.site.cluster_generations.get(copy.cluster_id, 0)


def _find_later_wal(survey: Survey, base: DataCopy) -> DataCopy | None:
    """Return the newest WAL of a member without a usable database, if it may go further than ``base``."""
    databases = survey.list_copies(Form.DATABASE, on=[base.report])
    can_apply = base.form is Form.SNAPSHOT or any(
        copy.is_usable and copy.cluster_id == survey.cluster_id for copy in databases
    )
    if not can_apply or base.form is Form.OTHER_DATA or has_every_write(survey):
        return None
    candidates = (
        wal
        for wal in survey.list_copies(Form.LONE_WAL, on=[member.report for member in survey.members])
        if wal.is_usable and wal.index and not wal.is_set_aside and not survey.is_given_up(wal.report)
        if wal.cluster_id == survey.cluster_id and compare(wal, base) in (Order.AHEAD, Order.UNKNOWN)
    )
    return max(candidates, key=lambda wal: wal.position, default=None)


def list_compared_members(survey: Survey) -> list[str]:
    """Return the voters whose WAL is usable and has a known position."""
    return [
        member.name
        for member in survey.members
        if member.address in survey.voters and member.has_intact_data and member.report is not None
        if member.report.has_usable_wal and member.report.position > (0, 0)
    ]


def has_every_write(survey: Survey) -> bool:
    """Return whether the compared members overlap with every majority, and so hold every acknowledged write."""
    return len(list_compared_members(survey)) * 2 >= len(survey.voters) and not survey.is_earlier_cluster


def list_diverged_reports(survey: Survey) -> list[Report]:
    """Return the reports that show readable but diverged data, except those of hosts named with --lost.

    A damaged database looks the same as a forked history, in which each side has acknowledged writes of its own.
    """
    agreeing = (
        survey.comparison.data_groups[0]
        if survey.comparison.data_groups and len(survey.comparison.data_groups[0]) >= survey.quorum
        else ()
    )
    return [
        report
        for report in survey.reports
        if survey.has_own_data(report) and report.has_usable_wal
        if (target := survey.find_target(report)).name not in survey.lost and target.address not in agreeing
        if _has_wrong_data(survey, report)
        or report.disagrees_with_peer
        or survey.comparison.lacks_applied_writes(target.address)
    ]


def _has_wrong_data(survey: Survey, report: Report) -> bool:
    has_diverged = report.data is not None and survey.comparison.has_diverged(
        survey.find_target(report).address, report.data
    )
    return has_diverged or bool(survey.comparison.list_fuller_databases(report))
