"""The steps that return a member's data to its place, before a recovery re-creates it or settles for older data."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Member
from bundlegen.recovery.inputs.copies import DataCopy, Form, Order, compare
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.values import quote_host_word
from bundlegen.recovery.steps import data_steps
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Target


class _Return(NamedTuple):
    description: str
    command: str


def offer_own_data(runbook: Runbook) -> list[Target]:
    """Add the steps for each member whose own data directory is elsewhere on its machine, and return their machines.

    There are none unless a quorum could then start, because a restore can read such data where it is.
    """
    survey = runbook.survey
    holders = [(member, copy) for member in survey.members if (copy := _find_own_data(survey, member))]
    startable = [member for member in survey.members if member.is_startable]
    if not survey.has_quorum(startable):
        # Before a restore, return_misplaced_data uncovers hidden data.
        holders = [(member, copy) for member, copy in holders if copy.form is Form.OTHER_DATA]
    # A copy that lacks committed entries may be a backup, so the quorum must not depend on it.
    commit = max((copy.commit for copy in survey.list_data_dirs(startable)), default=0)
    current = [member for member, copy in holders if copy.index >= commit]
    if survey.site.snapshot or not survey.has_quorum([*startable, *current]):
        return []
    for member, copy in holders:
        machine, data_dir = runbook.get_member_machine(member), survey.site.cluster.etcd.data_dir
        data_steps.stop_member(runbook, machine, "Keep etcd from starting while its files change.")
        place = f"in {copy.path}" if copy.form is Form.OTHER_DATA else "hidden beneath a mount"
        description = (
            f"Put this member's own data back. It is {place}, up to Raft index {copy.index:,}, so the wrong "
            f"disk may be mounted at {data_dir}. If so, correct the mounts, and name the disks by UUID in /etc/fstab "
            "or in their mount units. If the directory was moved, move it back. Never put back a copy that the member "
            "has run past, such as a backup, because the cluster could lose writes. To give up that data instead, add "
            f"--lost {member.name} to diagnose."
        )
        runbook.add_manual_step(machine, description, f"The data is in {data_dir}/member.")
    return [member.target for member, _ in holders]


def _find_own_data(survey: Survey, member: Member) -> DataCopy | None:
    """Return a data directory that has the IDs in the member's record, and is not known to be an older copy."""
    report = member.report
    if report is None or report.etcd.has_leader or member.is_startable or member.name in survey.lost:
        return None
    record, listed = report.recorded_data, survey.listed.get(member.address)
    if record is None or record.cluster_id != survey.cluster_id or report.is_rejoining:
        return None
    if survey.listed and (listed is None or listed.id != record.member_id):
        return None
    # Any part of the member's data that is still in place makes the other directory a copy.
    if report.lone_wal or (report.data and report.data.member_id == record.member_id):
        return None
    lowest_index = max(record.index, report.database.applied_index if report.database and not report.data else 0, 1)
    copies = [
        copy
        for copy in survey.list_copies(Form.OTHER_DATA, Form.HIDDEN_DATA, on=[report])
        if (copy.cluster_id, copy.member_id) == (record.cluster_id, record.member_id)
        if copy.is_usable and copy.index >= lowest_index
    ]
    return max(copies, key=lambda copy: copy.position, default=None)


def return_misplaced_data(runbook: Runbook) -> list[Target]:
    """Add the steps for each member whose report has found more of its data elsewhere, and return their machines."""
    survey, targets = runbook.survey, []
    for member in survey.members:
        report = member.report
        # Stopping a member that has a leader could end the quorum, or lose data that it has only in memory.
        if report is None or report.etcd.has_leader or member.is_startable or member.name in survey.lost:
            continue
        if step := next(_list_returns(survey, report), None):
            machine = runbook.get_member_machine(member)
            data_steps.stop_member(runbook, machine, "Keep etcd from starting while its files change.")
            description = f"{step.description} To give up that data instead, add --lost {member.name} to diagnose."
            runbook.add_host_step(machine, description, step.command, "No output.")
            targets.append(member.target)
    return targets


def _list_returns(survey: Survey, report: Report) -> Iterator[_Return]:
    """Yield the ways to give a member more of its data, the most complete first. None of them overwrites a file."""
    etcd = survey.site.cluster.etcd
    copies = survey.list_copies(Form.HIDDEN_DATA, Form.MISPLACED_WAL, Form.MISPLACED_DATABASE, on=[report])
    useful = {copy.form: copy for copy in copies if _adds_data(survey, copy)}
    if Form.HIDDEN_DATA in useful and (hidden := report.hidden_data):
        yield _Return(
            f"Unmount {hidden.mount_point}, which hides this member's data up to Raft index {hidden.index:,}. If the "
            "next boot would mount it again, for example from /etc/fstab, disable that too.",
            f"umount {quote_host_word(hidden.mount_point)}",
        )
    if wal := useful.get(Form.MISPLACED_WAL):
        wal_dir = etcd.flags.get("wal-dir") or f"{etcd.data_dir}/member/wal"
        source, destination = quote_host_word(wal.path), quote_host_word(wal_dir)
        # The directory that holds the segments may have other files, as /tmp does.
        yield _Return(
            f"Copy this member's WAL back to its data. It has the entries up to Raft index {wal.index:,}.",
            f"mkdir -p -m 700 {destination} && cp -p -n {source}/*.wal {destination}/",
        )
    if found := useful.get(Form.MISPLACED_DATABASE):
        source, destination = quote_host_word(found.path), quote_host_word(f"{etcd.data_dir}/member/snap")
        yield _Return(
            f"Copy the database {found.path} into place. It lists this member, and has the entries up to Raft index "
            f"{found.index:,}. If a file is in its place, that is kept as db.~NUMBER~.",
            f"(umask 077 && mkdir -p {destination}) && cp -p -T {source} {destination}/db.tmp.copy && "
            f"mv -T --backup=numbered {destination}/db.tmp.copy {destination}/db",
        )


def _adds_data(survey: Survey, copy: DataCopy) -> bool:
    """Return whether a misplaced copy goes further than what it would replace, or completes that."""
    report, forms = copy.report, [Form.DATABASE]
    if copy.form is Form.HIDDEN_DATA:
        if copy.cluster_id != survey.cluster_id or copy.member_id != (report.recorded_data or copy).member_id:
            return False
        if report.data and report.data.member_id != copy.member_id:
            return True
        forms += [Form.DATA_DIR, Form.LONE_WAL]
    visible = (other for other in survey.list_copies(*forms, on=[report]) if other.index and not other.is_set_aside)
    orders = {compare(copy, other) for other in visible}
    is_completion = report.data is None and copy.form is not Form.MISPLACED_DATABASE
    is_further = orders <= ({Order.AHEAD, Order.EQUAL} if is_completion else {Order.AHEAD})
    return is_further and (bool(orders) or copy.form is not Form.MISPLACED_WAL)
