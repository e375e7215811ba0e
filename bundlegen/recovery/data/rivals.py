"""Copies of etcd's data that may hold acknowledged writes which a recovery would lose.

A *copy* is any data that a report has found, such as a data directory or a snapshot (``inputs.copies``). The *kept*
copies are those with which the cluster continues after the steps, and the *baseline* is those with which it would
continue without any step.

etcd acknowledges a write once it is in the WAL of a majority. Any other majority therefore includes a member that has
it, unless a disk was reverted. A report cannot rule that out, but it can prove it: if it shows an entry as committed
that a majority lacks. Reports that were set aside count too, because a committed entry stays committed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.report_selection import find_view, is_from_earlier_round
from bundlegen.recovery.data import sources
from bundlegen.recovery.inputs.copies import DataCopy, Form, Order, compare, list_copies, span_revisions

_STATUS_SKEW_ENTRIES: Final = 1000
"""etcd keeps applying entries while it collects the fields of a status response."""


def list_newer_copies(survey: Survey, kept: Sequence[DataCopy]) -> list[DataCopy]:
    """Return the copies that have committed writes beyond the most advanced ``kept`` one, the newest first."""
    # Members that serve without their files have a position that no report shows, and the others catch up with it.
    if not kept or (survey.members_serving_from_memory and not any(copy.report.etcd.has_leader for copy in kept)):
        return []
    best = max(kept, key=lambda copy: copy.position)
    in_outdated_reports = (copy for item in survey.set_aside for copy in list_copies(item.report))
    candidates = (*survey.copies, *(copy for copy in in_outdated_reports if copy.cluster_id == best.cluster_id != ""))
    newer = [
        copy
        for copy in candidates
        if copy not in kept and not _is_part_of_data_dir(copy) and compare(copy.committed, best) is Order.AHEAD
        # The end of a misplaced WAL may never have been committed.
        if copy.form is not Form.MISPLACED_WAL and not any(_may_have_caught_up(survey, item, copy) for item in kept)
    ]
    return sorted(newer, key=lambda copy: (-copy.index, -copy.revisions.start))


def _is_part_of_data_dir(copy: DataCopy) -> bool:
    """Return whether a WAL or a database is already counted with the data directory on its machine."""
    if copy.form is Form.LONE_WAL:
        return copy.report.data is not None
    return copy.form is Form.DATABASE and copy.report.has_usable_wal


def _may_have_caught_up(survey: Survey, kept: DataCopy, copy: DataCopy) -> bool:
    """Return whether ``kept`` only looks behind ``copy``, because its member wrote its report first and kept serving.

    The reports are written one after the other, so in a running cluster, the later one usually shows more writes.
    """
    kept_report, copy_report, now = kept.report, copy.report, survey.site.now
    may_be_serving = kept_report.etcd.has_leader or kept_report.etcd.is_silent
    if not may_be_serving or is_from_earlier_round(copy_report, kept_report, now):
        return False
    # No committed entry can follow one of a later term, however much time has passed.
    if (copy.commit and 0 < copy.term < kept.term) or _was_seen_behind(kept, copy):
        return False
    # A view is what one host has seen of another member while it wrote its report.
    view = find_view(kept_report, copy_report)
    was_in_contact = copy_report.etcd.has_leader or (view is not None and view.is_healthy) or not copy.index
    return was_in_contact or (kept_report.etcd.has_leader and is_from_earlier_round(kept_report, copy_report, now))


def _was_seen_behind(kept: DataCopy, copy: DataCopy) -> bool:
    """Return whether the host of ``copy`` found the member of ``kept`` behind it, which rules out a mere delay.

    A host asks the other members for their positions after it has read its own data.
    """
    copy_report = copy.report
    view = next((peer for peer in copy_report.peers if peer.address in kept.report.machine.addresses), None)
    may_be_newer_than_view = not copy.index and copy.written_at >= copy_report.created_at.timestamp()
    if view is None or not view.applied_index or may_be_newer_than_view:
        return False
    # A busy member can lag behind another one that serves.
    is_current = copy_report.follows_leader and copy.form in (Form.DATA_DIR, Form.DATABASE, Form.RECORD)
    lag = _STATUS_SKEW_ENTRIES if is_current else 0
    seen = replace(kept, index=view.applied_index + lag, revisions=span_revisions(view.revision, lag))
    return compare(copy.committed, seen) is Order.AHEAD


def list_oldest_majority(survey: Survey) -> list[DataCopy]:
    """Return the data of the majority that is furthest behind. Raft guarantees that even it has every write."""
    voters = (member for member in survey.members if member.has_intact_data and member.address in survey.voters)
    copies = [copy for copy in survey.list_data_dirs(voters) if copy.index]
    return sorted(copies, key=lambda copy: copy.index)[: survey.quorum] if len(copies) >= survey.quorum else []


def list_other_clusters(survey: Survey) -> list[DataCopy]:
    """Return the data directories of other clusters. No report shows what clients have written to those."""
    copies = survey.list_copies(Form.DATA_DIR, on=[*(member.report for member in survey.members), *survey.strays])
    others = (copy for copy in copies if copy.cluster_id != survey.cluster_id)
    return [copy for copy in others if copy.cluster_id in survey.site.cluster_generations or not copy.is_set_aside]


def list_baseline(survey: Survey) -> list[DataCopy]:
    """Return the data with which the cluster would go on if nobody intervened."""
    answering = (member for member in survey.members_with_leader if member.report and member.report.is_healthy)
    startable = (member for member in survey.members if member.is_startable)
    return survey.list_data_dirs(answering) or list_oldest_majority(survey) or survey.list_data_dirs(startable)


def list_endangered_copies(survey: Survey) -> list[DataCopy]:
    """Return the copies that are ahead of the cluster's data, have diverged from it, or belong to another cluster."""
    diverged = survey.list_copies(Form.DATA_DIR, on=sources.list_diverged_reports(survey))
    return [*list_newer_copies(survey, list_baseline(survey)), *diverged, *list_other_clusters(survey)]


def list_notable_copies(survey: Survey) -> list[DataCopy]:
    """Return the data directories, and every other copy that is not known to add nothing to the cluster's data."""
    baseline = list_baseline(survey)
    newer, is_complete = list_newer_copies(survey, baseline), sources.has_every_write(survey)

    def is_notable(copy: DataCopy) -> bool:
        is_remnant = copy.form in (Form.DATABASE, Form.LONE_WAL) and not (copy.report.data or copy.is_set_aside)
        if copy.form is Form.DATA_DIR or is_remnant or copy in newer:
            return True
        is_covered = any(compare(copy, other) in (Order.BEHIND, Order.EQUAL) for other in baseline)
        return not (is_covered or _is_part_of_data_dir(copy) or (is_complete and not copy.cluster_id))

    return [copy for copy in survey.copies if copy.form is not Form.RECORD and is_notable(copy)]


def describe_lead(survey: Survey, copy: DataCopy, kept: Sequence[DataCopy]) -> str:
    """Return the sentences that say by how much a copy is ahead of the ``kept`` data, and which report shows it."""
    holder, end = survey.name_machine(copy.report), max(item.position for item in kept)[1]
    if copy.path and copy.form is not Form.DATA_DIR:
        holder = f"the {copy.form.value} {copy.path} on {holder}"
    if not copy.index > end > 0:
        return (
            f"{copy.report.file} shows that {holder} is ahead of the other data, at revision {copy.revisions.start:,}."
        )
    # A member learns that an entry is committed only after the client has, so all of its entries count.
    return (
        f"{copy.report.file} shows that {holder} had reached Raft index {copy.index:,}, ahead of the other data at "
        f"{end:,}. That data lacks the writes in these {copy.index - end:,} entries, and any later ones that no "
        "report shows."
    )
