"""The condition of each member, judged from all current reports together."""

from __future__ import annotations

from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.data_comparison import DataComparison
from bundlegen.recovery.assessment.evidence import Evidence
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.report_selection import Doubt
from bundlegen.recovery.inputs.disk_facts import MemberData
from bundlegen.recovery.inputs.etcd_facts import ListedMember
from bundlegen.recovery.inputs.report import Report
from bundlegen.steps import Target


def assess_member(evidence: Evidence, comparison: DataComparison, name: str) -> Member:
    """Return a member of the current change, with its machine and its condition."""
    address, report = evidence.timeline.current.members[name], evidence.assignment.by_host.get(name)
    target = Target(name, _find_machine_address(evidence, name, address, report))
    return Member(name, address, target, report, *_judge(evidence, comparison, name, address, report))


def has_failed_to_start(evidence: Evidence, member: Member) -> bool:
    """Return whether etcd has crashed during a run of the member's bundle, and no obstacle explains that."""
    change, report = evidence.timeline.find_newest_change(member.name), member.report
    if member.condition not in (Condition.DOWN, Condition.STOPPED) or report is None or change is None:
        return False
    runs = report.list_failed_runs("install", "" if evidence.timeline.needs_adoption else change.operation)
    # The steps build a renewal if that bundle is unusable.
    runs += report.list_failed_runs("install", "renew")
    return any(run.code == "etcd-crashed" for run in runs) and not problems.list_obstacles(report, evidence.site.now)


def crashes_without_cause(evidence: Evidence, member: Member) -> bool:
    """Return whether etcd keeps crashing although the member's files are intact, and its host finds no cause."""
    report = member.report
    if member.condition is not Condition.DOWN or report is None or not report.etcd.error_class:
        return False
    if not report.has_failed("diagnosis"):
        # etcd has crashed after the checks ran, so the host has not looked for the cause.
        return False
    return evidence.has_current_installation(member) and not problems.list_obstacles(report, evidence.site.now)


def _find_machine_address(evidence: Evidence, name: str, address: str, report: Report | None) -> str:
    specified = next((host.address for host in evidence.site.cluster.hosts if host.name == name), address)
    if report is None:
        return specified if name in evidence.lost else address
    for known in (address, specified):
        if known in report.machine.addresses:
            return known
    same_family = [other for other in report.machine.addresses if (":" in other) == (":" in address)]
    return same_family[0] if len(same_family) == 1 else ""


def _judge(
    evidence: Evidence, comparison: DataComparison, name: str, address: str, report: Report | None
) -> tuple[Condition, str]:
    """Return a member's condition and the reason for it."""
    if report is None:
        return (
            (Condition.NO_DATA, "is lost")
            if name in evidence.lost
            else _judge_unreported(evidence, comparison, address)
        )
    if (tools := problems.find_broken_tools(report)) and name not in evidence.lost:
        return Condition.UNKNOWN, f'has written an unreliable report: "{tools.text}"'
    if problems.has_outdated_diagnosis(report) and name not in evidence.lost:
        return Condition.UNKNOWN, "was down when its report began, but answered before it ended"
    if report.is_rejoining and not report.unmounted and evidence.serving_reports:
        return Condition.BAD_DATA, "has not finished its rejoin"
    if first_start := _judge_first_start(evidence, name, address, report):
        return first_start
    if report.data is None and report.unmounted and name not in evidence.lost:
        return Condition.DOWN, "cannot reach its data"
    if report.has_data_only_in_process:
        state = "is serving" if report.etcd.has_leader else "runs"
        return Condition.NO_DATA, f"{state}, but the report did not find its current data in the data directory"
    if report.data is None:
        if report.find_problem("data-mount"):
            return Condition.NO_DATA, "shows no data in the directory that its edited Pod manifest names"
        if report.database is None or report.database.is_set_aside:
            record = "" if report.installed else ", and no record of a bundle"
            return Condition.NO_DATA, f"has a missing or empty member/snap/db in its data directory{record}"
        database = "a database" if report.database.revision else "an empty or unreadable database"
        return Condition.NO_DATA, f"has {database}, and no readable WAL, in its data directory"
    if problem := _judge_data(evidence, comparison, name, address, report, report.data):
        return problem
    if address not in report.machine.addresses:
        return Condition.MOVED, f"no longer has the address {address}"
    # Nothing but the edits explains why this member fails although it has a leader.
    is_locked_out = report.has_failed("member") and not (report.etcd.alarms or report.has_failed("network"))
    if report.etcd.has_leader and report.edited_files and (is_locked_out or evidence.has_lowered_quota(report)):
        return Condition.WAITING, "has a leader, but its files were edited, and its own host's requests fail"
    if evidence.is_stalled(report):
        return Condition.STALLED, "runs and claims a leader, but has not answered a read"
    return _judge_process(report, report.data)


def _judge_unreported(evidence: Evidence, comparison: DataComparison, address: str) -> tuple[Condition, str]:
    doubts = (item.doubt for item in evidence.set_aside if address in item.report.machine.addresses)
    if any(doubt in (Doubt.CONTRADICTED, Doubt.FOREIGN) for doubt in doubts):
        return Condition.UNKNOWN, "has no report that can be used"
    views = [peer for report in evidence.observers for peer in report.peers if peer.address == address]
    is_healthy = any(view.is_healthy for view in views) and all(view.is_reachable for view in views)
    is_healthy &= not comparison.lacks_applied_writes(address)
    if is_healthy and not any(address in group for group in comparison.data_groups[1:]):
        return Condition.UNREPORTED, ""
    return Condition.UNKNOWN, "has not reported"


def _judge_first_start(evidence: Evidence, name: str, address: str, report: Report) -> tuple[Condition, str] | None:
    """Return the condition of a member whose first bundle can still run, or None for any other member."""
    change = evidence.timeline.find_newest_change(name)
    if change is None or name not in change.joining or not evidence.has_usable_bundle(change, name, report):
        return None
    if report.installed and report.installed.change == change.name and not report.interrupted_change:
        return None
    entry, is_blank = evidence.listed.get(address), report.data is None and address in report.machine.addresses
    is_blank &= report.database is None or report.installed is not None
    reason = f"has no complete installation of {change.name}"
    if change.operation == "create":
        return (Condition.NEW, reason) if is_blank and entry is not None and not entry.has_started else None
    is_waiting = change.operation == "replace" or (bool(evidence.listed) and (entry is None or not entry.has_started))
    is_unfinished = report.interrupted_change == change.name or (entry is not None and entry.is_learner)
    return (Condition.JOINING, reason) if is_unfinished or (is_blank and is_waiting) else None


def _judge_data(
    evidence: Evidence, comparison: DataComparison, name: str, address: str, report: Report, data: MemberData
) -> tuple[Condition, str] | None:
    """Return why a member's data must not be used, or None if it can be."""
    entry = evidence.listed.get(address)
    if name in evidence.lost:
        return Condition.BAD_DATA, "has data that you have given up with --lost"
    if data.cluster_id != evidence.cluster_id:
        return (
            Condition.FOREIGN_DATA,
            f"has a WAL with the cluster ID {data.cluster_id} instead of {evidence.cluster_id}",
        )
    if report.installed is not None and report.installed.host != name:
        return (
            Condition.FOREIGN_DATA,
            f"is installed as {report.installed.host}, as after cloning or an exchange of addresses",
        )
    if not report.etcd.has_leader and (mismatch := _describe_wrong_member_id(evidence, name, entry, report, data)):
        return Condition.FOREIGN_DATA, mismatch
    if _cannot_get_vote(evidence, report):
        return Condition.BAD_DATA, "was installed without its data, and has no vote"
    if report.was_stopped_as_diverged:
        return Condition.BAD_DATA, "was stopped by its bundle, because its data differs from another member's"
    if report.etcd.is_data_damaged:
        whose = "its data or another member's" if report.disagrees_with_peer else "its data"
        return Condition.BAD_DATA, f'has exited with an error that points to {whose}: "{report.etcd.fatal_error}"'
    if report.has_outdated_database:
        return Condition.BAD_DATA, "has a database that is older than its Raft snapshot, so etcd cannot start"
    if data.is_wal_damaged and not report.etcd.is_running:
        return Condition.BAD_DATA, "has a damaged WAL"
    if report.has_outdated_wal:
        return Condition.BAD_DATA, "has a WAL that ends before the entries in its database"
    if report.is_behind_record:
        return Condition.BAD_DATA, "has less data than it has had before, as with an older copy"
    is_outvoted = len(comparison.list_fuller_databases(report)) * 2 > len(evidence.timeline.current.members)
    if is_outvoted or comparison.lacks_applied_writes(address):
        return Condition.BAD_DATA, "has a database whose revision is too low for its Raft index, unlike another's"
    if comparison.has_diverged(address, data):
        has_other_hash = len(comparison.data_groups) > 1
        reason = "holds different data than the other members" if has_other_hash else "has the alarm CORRUPT"
        return Condition.BAD_DATA, reason
    if entry is not None and entry.is_learner:
        return Condition.BAD_DATA, "is only a learner"
    return None


def _cannot_get_vote(evidence: Evidence, report: Report) -> bool:
    """Return whether a member waits for a vote that was forbidden, or that only a lost quorum could allow."""
    check = report.find_problem("vote")
    if check is None:
        return False
    has_served = any(entry.has_started for other in evidence.reports for entry in other.etcd.members)
    return check.code == "must-not-vote" or (has_served and bool(evidence.lost) and not evidence.serving_reports)


def _describe_wrong_member_id(
    evidence: Evidence, name: str, entry: ListedMember | None, report: Report, data: MemberData
) -> str:
    """Return how the member ID in a WAL differs from the host's record or from etcd's list, if it does."""
    owner, record = evidence.find_owner(data), report.recorded_data
    wal = f"has the WAL of member {data.member_id}"
    if owner not in ("", name):
        wal = f"has a WAL that belongs to {owner} (as after swapped or copied disks)"
    if record is not None and record.cluster_id == data.cluster_id and record.member_id != data.member_id:
        return f"{wal}, but its host has recorded member {record.member_id}"
    if not (evidence.serving_reports and evidence.listed):
        return ""
    if entry is None:
        return "is no longer in etcd's member list"
    return "" if entry.id == data.member_id else f"{wal}, but etcd lists member {entry.id} at its address"


def _judge_process(report: Report, data: MemberData) -> tuple[Condition, str]:
    """Return the condition of a member that has intact data and its own address."""
    if report.installed is None:
        state = "" if report.etcd.is_running else "is down, and "
        return Condition.DOWN, "was uninstalled" if data.is_set_aside else f"{state}has data, but no record of a bundle"
    if report.etcd.has_leader:
        return Condition.SERVING, ""
    if report.etcd.is_running and not report.etcd.error_class:
        problem = "has no leader" if report.etcd.members else "a request from its own host has failed"
        return Condition.WAITING, f"runs, but {problem}"
    is_complete = not problems.needs_bundle(report) and not report.interrupted_change
    has_crashed = bool(report.etcd.error_class) or report.has_failed("diagnosis")
    is_port_open = any(peer.is_reachable and peer.address in report.machine.addresses for peer in report.peers)
    occupied = "has no etcd on its data directory, but another process has its peer port" if is_port_open else ""
    if is_complete and not report.is_kubelet_active and not has_crashed:
        return Condition.STOPPED, occupied or "is down, and its kubelet is not active"
    error = report.etcd.fatal_error
    if report.etcd.is_running:
        return Condition.DOWN, f'runs, but does not serve; at its last exit, etcd logged: "{error}"'
    return Condition.DOWN, f'is down; etcd exited with: "{error}"' if error else occupied or "is down"
