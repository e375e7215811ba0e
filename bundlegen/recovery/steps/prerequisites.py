"""The prerequisites of a plan: current reports, disks that are in their place, and decisions of the operator."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from itertools import permutations
from typing import NamedTuple

from bundlegen import layout
from bundlegen.recovery.assessment import problems, report_selection
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.report_selection import Doubt
from bundlegen.recovery.data import rivals
from bundlegen.recovery.inputs.copies import Form
from bundlegen.recovery.result import HOST_DIR, Finding
from bundlegen.recovery.steps import data_steps, file_runs
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Target
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list


class Inquiry(NamedTuple):
    """The hosts that must report before the diagnosis can continue, and what only the operator can decide."""

    targets: Sequence[Target] = ()
    question: Finding | None = None


def inquire(runbook: Runbook, *, has_problems: bool) -> Inquiry | None:
    """Add the steps that lead to the next diagnosis, if this one cannot see enough or must not decide."""
    survey = runbook.survey
    _repair_tools(runbook)
    targets = [*_mount_disks(runbook), *_correct_identities(runbook)]
    if targets := [*targets, *_list_missing_reports(survey, has_problems=has_problems)]:
        return request_reports(runbook, targets)
    if has_problems and (question := _ask_about_relocated_data(survey)):
        return Inquiry(question=question)
    question = next(_list_questions(survey), None)
    return None if question is None else Inquiry(question=question)


def settle_data(runbook: Runbook) -> Inquiry | None:
    """Add the steps after which the members' data can be compared for a restore, if it cannot be yet."""
    survey = runbook.survey
    # The data of a member that has a leader keeps changing, so its report cannot show who has the most.
    writers = [member for member in survey.members if member.report and member.report.etcd.has_leader]
    writers += [member for member in survey.members if member.condition is Condition.UNREPORTED]
    writers += [member for member in survey.members_running_from_memory if member not in writers]
    unread = (member for member in survey.members if member.report and member.report.is_database_unread)
    writers += [member for member in unread if member not in writers]
    for member in survey.members_serving_from_memory:
        data_steps.save_running_member(runbook, runbook.get_member_machine(member))
    # Members with trusted data stop last, so that they receive every write that the others still acknowledge.
    for member in sorted(writers, key=lambda member: member.is_startable):
        description = "Stop the member, so that the data no longer changes. A serving cluster goes down here."
        if member in survey.members_running_from_memory:
            description += " Use only this command, because it saves the database that etcd still has open."
        data_steps.stop_member(runbook, runbook.get_member_machine(member), description, accepts_downtime=True)
    holders = [member for member in survey.members if member.report and member.report.data]
    if writers:
        return request_reports(runbook, [member.target for member in (*writers, *holders)])
    return None


def request_reports(runbook: Runbook, targets: Sequence[Target]) -> Inquiry:
    """Add the steps that bring new reports of these hosts to the workstation."""
    survey, site = runbook.survey, runbook.site
    # Reports of different rounds that contradict each other would take turns in being set aside.
    has_conflict = any(item.doubt is Doubt.CONTRADICTED for item in survey.set_aside)
    again = [member for member in survey.members if member.report and (has_conflict or member.name in survey.lost)]
    again += [member for member in survey.members if member.condition is Condition.MOVED]
    targets = list(dict.fromkeys((*targets, *(member.target for member in again if member.target.address))))
    directory = site.output / layout.REPORT_DIR
    suffixes = [layout.REPORT_SUFFIX, *([layout.ENROLLMENT_SUFFIX] if site.cluster.pki.has_host_keys else [])]
    for target in targets:
        description = (
            "Write a report. If the machine has a new address, use that. If it is gone, skip this step, and add "
            f"--lost {target.name} to the last command."
        )
        expected = f"Wrote {HOST_DIR}/{target.name}{layout.REPORT_SUFFIX}."
        machine = runbook.get_machine(target, survey.find_report(target.address))
        file_runs.run_report_script(runbook, machine, description, expected, suffixes)
    words = [word for name in sorted(survey.lost) for word in ("--lost", name)]
    words += ["--lost-passphrase"] if site.is_passphrase_lost else []
    words += ["--accept-loss"] if site.accepts_loss else []
    words += [] if site.snapshot is None else ["--snapshot", str(site.snapshot)]
    command = Command("diagnose", SPEC, *dict.fromkeys((*site.report_paths, directory)), *words)
    runbook.add_workstation_step("Diagnose again.", command, "The next steps, if any.", exit_codes=(0, 6))
    return Inquiry(targets)


def request_comparable_reports(runbook: Runbook) -> Inquiry | None:
    """Ask all members to report again if their reports are from different rounds, which can look like lost data."""
    survey = runbook.survey
    reported = [(member.target, member.report) for member in survey.members if member.report and member.target.address]
    is_mixed = any(
        report.requested_at != other.requested_at
        and report_selection.is_from_earlier_round(report, other, survey.site.now)
        for _, report in reported
        for _, other in reported
    )
    return request_reports(runbook, [target for target, _ in reported]) if is_mixed else None


def _repair_tools(runbook: Runbook) -> None:
    """Add a step for each member whose report cannot be trusted, because a tool that writes it does not work."""
    for member in runbook.survey.members:
        check = member.report and problems.find_broken_tools(member.report)
        if check and member.condition is Condition.UNKNOWN:
            description = f"Fix what the check tools reports: {check.quotation}"
            runbook.add_manual_step(runbook.get_member_machine(member), description, "The check tools passes.")


def _mount_disks(runbook: Runbook) -> Iterator[Target]:
    """Add the steps that mount what a host lacks. Its report shows nothing of what is on these disks."""
    for machine in runbook.machines:
        name, report = machine.target.name, machine.report
        if report is None or not problems.needs_mount(report) or name in runbook.survey.lost:
            continue
        runbook.add_host_step(
            machine,
            f"Mount what /etc/fstab lists. If the disk is lost, run diagnose again with --lost {name}.",
            " && ".join(f"mount {shlex.quote(path)}" for path in report.unmounted),
            "No output.",
        )
        command = "systemctl daemon-reload; systemctl try-restart containerd; systemctl restart kubelet"
        description = "Start what depends on these disks. If that fails, the next report shows why."
        runbook.add_host_step(machine, description, command, "Any result.", exit_codes=(0, 1, 5))
        yield machine.target


def _correct_identities(runbook: Runbook) -> list[Target]:
    """Add a step for each machine that has the address or the disk of another member, and then start those."""
    members = [member for member in runbook.survey.members if member.name not in runbook.survey.lost]
    pairs = []
    for holder, owner in permutations(members, 2):
        if correction := _describe_mix_up(runbook.survey, holder, owner):
            description = f"{correction} If you cannot, run diagnose again with --lost {owner.name}."
            expected = f"Only {owner.name} has its data and the address {owner.address}."
            runbook.add_manual_step(runbook.get_member_machine(holder), description, expected)
            pairs.append((holder, owner))
    for machine in (runbook.get_member_machine(owner) for _, owner in pairs):
        description = "Start the member. If that fails, the next report shows why."
        runbook.add_host_step(machine, description, "systemctl restart kubelet", "Any result.", exit_codes=(0, 1))
    return [member.target for pair in pairs for member in pair]


def _describe_mix_up(survey: Survey, holder: Member, owner: Member) -> str:
    """Return how to give ``owner`` what the machine of ``holder`` has. A clone has nothing that its original lacks."""
    report, own = holder.report, owner.report
    if report is None or own is None:
        return ""
    if owner.address in report.machine.addresses and owner.address in own.machine.addresses:
        return f"Remove {owner.address} from this machine (ip address), because {owner.name} has that address."
    is_idle = own.installed is not None and owner.condition in (Condition.FOREIGN_DATA, Condition.NO_DATA)
    if report.installed and own.installed and report.installed.host == owner.name != own.installed.host:
        return f"This machine is installed as {owner.name}. Give it the address {owner.address} again."
    is_foreign = holder.condition is Condition.FOREIGN_DATA and survey.has_own_data(report)
    if is_idle and is_foreign and report.data and survey.find_owner(report.data) == owner.name:
        return f"Stop kubelet, and move the data disk of this machine back to {owner.name}, to which it belongs."
    return ""


def _list_missing_reports(survey: Survey, *, has_problems: bool) -> list[Target]:
    """Return the hosts whose state the steps depend on, and that have neither reported nor been declared lost."""
    timeline = survey.timeline
    installed = {
        (member.name, member.report.installed.change)
        for member in survey.members
        if member.report and member.report.installed
    }
    # While a change is under way, a healthy member may or may not have run it.
    is_changing = bool(timeline.unstarted and has_problems) or timeline.needs_adoption
    is_changing |= any((change := timeline.find_newest_change(name)) and change.name != ran for name, ran in installed)
    needed = (Condition.UNKNOWN, Condition.UNREPORTED) if is_changing else (Condition.UNKNOWN,)
    missing = [member.target for member in survey.members if member.condition in needed]
    missing += _list_unconfirmed_members(survey)
    others = list(survey.former_members)
    if has_problems and not survey.listed:
        # Without a member list, only the new host itself can show that it has joined.
        additions = (change for change in timeline.unstarted if change.operation == "add")
        others += [Target(name, change.members[name]) for change in additions for name in sorted(change.joining)]
    return missing + [
        other for other in others if other.name not in survey.lost and not survey.find_report(other.address)
    ]


def _list_unconfirmed_members(survey: Survey) -> list[Target]:
    """Return the members that must report again because no newer report can confirm their state.

    A member at a new address cannot confirm it, because that member may be on another network.
    """
    reported = [(member, member.report) for member in survey.members if member.report]
    earlier = [
        member
        for member, report in reported
        if any(report_selection.is_from_earlier_round(report, other, survey.site.now) for _, other in reported)
    ]
    has_only_moved = all(member.condition is Condition.MOVED for member, _ in reported if member not in earlier)
    return [member.target for member in earlier if member.is_startable] if has_only_moved else []


def _ask_about_relocated_data(survey: Survey) -> Finding | None:
    """Return the choice between two data directories. Every step assumes that etcd uses the specified one."""
    reported = ((member.name, member.report) for member in survey.members if member.report)
    checks = {name: check for name, report in reported if (check := report.find_problem("data-mount"))}
    if not checks:
        return None
    data_dir = survey.site.cluster.etcd.data_dir
    message = (
        f"The Pod manifest on {', '.join(truncate_list(list(checks)))} points etcd to another directory, as after a "
        f'restore by hand: "{next(iter(checks.values())).text}". Each directory may have writes that the other lacks, '
        f"so delete neither. To return to the data in {data_dir}, undo that edit on each of these hosts. To keep the "
        "other data, run bundlegen-health there, and follow the remedy of its check data-mount. Either way, etcd "
        "restarts. Wait for it with bundlegen-health --wait 120, and write new reports whatever the result is."
    )
    return Finding("", "disputed-data", message)


def _list_questions(survey: Survey) -> Iterator[Finding]:
    """Yield the decisions that only the operator can make."""
    choice = (
        "Find out which data is correct: look for disk errors (journalctl -k), or save each copy with "
        f"{survey.site.snapshot_command} and compare them. "
        "Then run diagnose again with --lost HOST for each other member. Their "
        "data is kept on disk."
    )
    if len(survey.cluster_ids) > 1:
        holders = (
            [survey.name_machine(report) for report in survey.reports if report.data and report.data.cluster_id == key]
            for key in survey.cluster_ids
        )
        groups = "; ".join(", ".join(sorted(names)) for names in holders if names)
        yield Finding("", "disputed-data", f"These hold the data of different clusters: {groups}. {choice}")
    if survey.is_data_disputed:
        names = {member.address: member.name for member in survey.members}
        groups = "; ".join(
            ", ".join(sorted(names.get(item, item) for item in group)) for group in survey.comparison.data_groups
        )
        message = f"These groups of members hold different data, and none is a majority: {groups}. {choice}"
        yield Finding("", "disputed-data", message)
    if disagreement := _describe_undecided_disagreement(survey):
        yield Finding("", "disputed-data", f"{disagreement} {choice}")
    yield from _ask_about_reverted_majority(survey)
    yield from _ask_about_revisions(survey)
    for member in survey.members:
        if not member.target.address and member.report is not None:
            addresses = ", ".join(truncate_list(member.report.machine.addresses)) or "none"
            yield Finding(
                member.name,
                "ambiguous-address",
                f"Give {member.name} the address {member.address} again, run systemctl restart kubelet there, and "
                f"write new reports. If its address has changed for good, set the new one in {survey.site.spec} "
                f"instead, and run diagnose again. Its machine has these addresses: {addresses}.",
            )


def _describe_undecided_disagreement(survey: Survey) -> str:
    """Describe the members that failed etcd's corruption check, unless a majority is left to outvote them."""
    holders = [(member, member.report) for member in survey.members if member.report and member.name not in survey.lost]
    exited = [member.name for member, report in holders if report.data and report.disagrees_with_peer]
    others = [member for member in survey.members if member.has_intact_data or member.is_startable]
    if not exited or len(exited) + len(others) < 2 or survey.has_quorum(others):
        return ""
    return (
        f"etcd on {', '.join(exited)} has found that the members hold different data. The member that starts last is "
        "the one that exits, even if its data is correct, and no majority is left to decide."
    )


def _ask_about_revisions(survey: Survey) -> Iterator[Finding]:
    """Yield the choice between members that could form a quorum, but whose databases contradict each other."""
    startable = [member for member in survey.members if member.is_startable]
    proofs = {
        member.name: survey.comparison.list_fuller_databases(member.report) for member in startable if member.report
    }
    ahead = [member.name for member in startable if any(member.report in reports for reports in proofs.values())]
    behind = [name for name, reports in proofs.items() if reports and name not in ahead]
    if ahead and survey.has_quorum(startable):
        yield Finding(
            "",
            "disputed-data",
            f"The database on {', '.join(behind)} has a lower revision than that on {', '.join(ahead)}, by more than "
            "their Raft logs differ. It may have been deleted or replaced, and etcd would not notice. To keep the "
            f"higher revision, run diagnose again with {_format_lost(behind)}. Otherwise, add {_format_lost(ahead)}. "
            "The other data is kept on disk.",
        )


def _format_lost(names: Sequence[str]) -> str:
    return " ".join(f"--lost {name}" for name in names)


def _ask_about_reverted_majority(survey: Survey) -> Iterator[Finding]:
    """Yield the choice between the data of the majority and that of all members that are ahead of it.

    If no such data is available, there is nothing to choose, and the claim about the loss names the gap.
    """
    kept = rivals.list_oldest_majority(survey)
    available = {
        name: copy
        for copy in rivals.list_newer_copies(survey, kept)
        # Entries that were never committed, such as the last ones of a former leader, prove nothing.
        if copy.commit and copy in survey.list_copies(Form.DATA_DIR)
        if (name := survey.find_target(copy.report).name) not in (*survey.lost, "")
    }
    if not available:
        return
    ahead, behind = sorted(available), sorted(survey.name_machine(copy.report) for copy in kept)
    lead = rivals.describe_lead(survey, next(iter(available.values())), kept)
    give_up_ahead, give_up_behind = _format_lost(ahead), _format_lost(behind)
    yield Finding(
        "",
        "disputed-data",
        f"A majority of the voters ({', '.join(behind)}) lacks writes that the cluster has acknowledged, as after a "
        f"reverted disk or --force-new-cluster. {lead} That majority may have "
        f"accepted other writes since. To keep its data, run diagnose again with {give_up_ahead}. To keep that of "
        f"{', '.join(ahead)}, add {give_up_behind} instead. The other data is kept on disk.",
    )
