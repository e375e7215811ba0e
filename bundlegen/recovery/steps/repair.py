"""The recovery of a cluster in which a majority of the members can be started on their own data."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.record import procedure
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.data import rivals
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.result import NoPlanError
from bundlegen.recovery.steps import (
    builds,
    bundle_runs,
    certificates,
    completion,
    confirmations,
    data_steps,
    file_runs,
    host_steps,
    quota,
)
from bundlegen.recovery.steps.change_steps import Follower
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Target
from bundlegen.store.entries import Request
from bundlegen.system.prose import mark_command

_HEALTHY: Final = (Condition.SERVING, Condition.UNREPORTED, Condition.STALLED)
"""The conditions in which a member needs no start. A stalled one serves again after the first step on its host."""


def repair_cluster(runbook: Runbook, fragile: Sequence[Member]) -> None:
    """Restore the quorum, re-create the members that cannot be started, and then complete unfinished changes.

    A change that restarts etcd comes last, because it needs every other member to be healthy. The
    ``fragile`` members keep serving without their files until all others are back.
    """
    survey = runbook.survey
    startable = [member for member in survey.members if member.is_startable]
    broken = list_members_to_recreate([member for member in survey.members if member not in fragile])
    for member in fragile[:1]:
        data_steps.save_running_member(runbook, runbook.get_member_machine(member))
    can_rejoin = _can_rejoin(survey, broken)
    for member in startable:
        _hold_back_outdated_member(runbook, member)
        _hold_back_damaged_member(runbook, member)
    attended = [member for member in survey.members if host_steps.remove_obstacles(runbook, member)]
    certificates.provide_certificates(
        runbook, _list_hosts_without_bundle(runbook, startable), issues_later=bool(broken) and not can_rejoin
    )
    host_steps.clear_strays(runbook)
    # No bundle succeeds while the alarm is active, so it is cleared as soon as there is a quorum.
    serving = next((member for member in startable if member.condition is Condition.SERVING), None)
    if survey.comparison.has_refuted_alarm and serving is not None:
        _clear_refuted_alarm(runbook, runbook.get_member_machine(serving))

    if fragile and any(plan.ca_round for plan in runbook.plans.values()):
        names = ", ".join(member.name for member in fragile)
        raise NoPlanError(f"The steps need a new CA, which restarts every member. First rejoin {names}, one at a time.")

    step_count = len(runbook.steps)
    # A member that only needs new certificates gets them first, so that a restarted member can connect to it.
    # The other running members come next, because the quorum may depend on them once the stopped members have started.
    # Serving members restart last in each group, because the quorum may depend on every one of them.
    ordered = sorted(
        startable,
        key=lambda item: (not _can_install_in_place(runbook, item), not item.is_running, item.condition in _HEALTHY),
    )
    with host_steps.wait_for_members(runbook, _list_stalled_members_before_new_ca(runbook)):
        for member in ordered:
            _start_member(runbook, member, has_remedy=member in attended)
    host_steps.reconnect_members(runbook, startable, has_other_steps=len(runbook.steps) > step_count or bool(attended))
    with host_steps.wait_for_members(runbook, survey.stalled_members):
        follower = _repair_with_quorum(runbook, broken, fragile, can_rejoin=can_rejoin)
    follower.follow_remaining_steps()


def _list_stalled_members_before_new_ca(runbook: Runbook) -> list[Member]:
    """Return the stalled members that can answer before the serving ones get a CA that replaces theirs at once.

    No other valid installation is touched before the quorum is back. A member that has the new CA must wait for it.
    """

    def lacks_new_ca(member: Member) -> bool:
        machine = runbook.get_member_machine(member)
        has_missed_it = any(change.ca_round == "now" for change in runbook.list_missed_changes(machine))
        return has_missed_it and not certificates.has_expired(runbook, machine)

    survey = runbook.survey
    if not survey.has_quorum([*filter(lacks_new_ca, survey.serving_members)]):
        return []
    return [member for member in survey.members if member.condition is Condition.STALLED and lacks_new_ca(member)]


def _repair_with_quorum(
    runbook: Runbook, broken: Sequence[Member], fragile: Sequence[Member], *, can_rejoin: bool
) -> Follower:
    """Add the members' steps that need a quorum. Return the follower that has the remaining steps."""
    survey = runbook.survey
    startable = [member for member in survey.members if member.is_startable]
    first = runbook.get_member_machine([*startable, *fragile][0])
    has_wrong_list = bool(survey.former_members or survey.phantom_members or survey.wrong_peer_urls)
    needs_quorum = len(startable) < len(survey.members) or has_wrong_list or survey.is_database_full
    if needs_quorum and any(member.condition is not Condition.SERVING for member in startable if member.report):
        host_steps.wait_for_quorum(runbook, first)
    with host_steps.suspend_authentication(runbook):
        if survey.comparison.has_refuted_alarm and not any(
            member.condition is Condition.SERVING for member in startable
        ):
            _clear_refuted_alarm(runbook, first)
        _correct_member_list(runbook, first)
        running = [*map(runbook.get_member_machine, [*startable, *fragile])]
        # A fragile member would lose its data in a restart.
        larger_quota = quota.choose_larger_quota(runbook, running) if survey.is_database_full and not fragile else None
        is_behind = survey.is_database_full and any(map(runbook.list_missed_changes, running))
        if larger_quota:
            quota.raise_quota(runbook, running, larger_quota)
        elif survey.is_database_full:
            host_steps.reclaim_space(runbook, running, is_complete=not broken)
        # New certificates from another CA reach a member only with a bundle.
        if can_rejoin and not any(change.ca_round for change in runbook.changes if change.name in runbook.plans):
            _rejoin_members(runbook, broken)
            newcomers: Sequence[Member] = ()
        else:
            _repair_membership(runbook, broken, first)
            newcomers = broken
        follower = Follower(runbook)

        def run_bundle(machine: Machine, step: procedure.Step) -> None:
            _rejoin_in_turn(runbook, [member for member in fragile if member.target == machine.target])
            _run_member_bundle(runbook, machine, step, newcomers)

        follower.follow_member_steps(run_bundle)
        _rejoin_in_turn(runbook, fragile)
        for member in survey.members:
            _catch_up(runbook, member)
        if is_behind or (larger_quota and broken and not newcomers):
            # A member that has run or rejoined with a previous, smaller quota has raised the alarm again.
            quota.clear_alarm(runbook, first)
    return follower


def list_fragile_members(survey: Survey) -> list[Member]:
    """Return the members that serve without their data files, if the quorum needs them and they can rejoin in turn."""
    running = [member for member in survey.members if member.is_running]
    fragile = [
        member
        for member in survey.members_serving_from_memory
        if (report := member.report) and report.installed and report.has_payload and not report.interrupted_change
        if member.name not in survey.lost and member in survey.members_with_leader and not report.has_failed("past")
    ]
    is_needed = not survey.has_quorum(running) and survey.has_quorum(running + fragile)
    return fragile if is_needed and len(survey.members) >= 3 else []


def _rejoin_in_turn(runbook: Runbook, fragile: Sequence[Member]) -> None:
    for machine in map(runbook.get_member_machine, fragile):
        if machine not in runbook.given_up:
            host_steps.wait_for_all_members(runbook, machine)
            data_steps.rejoin_members(runbook, [machine])


def _clear_refuted_alarm(runbook: Runbook, machine: Machine) -> None:
    description = "Clear the alarm CORRUPT if the hashes still agree. If it returns, write new reports."
    health_test = """--full-hash --json | grep -o '"name": "hash", "verdict": "ok"'"""
    file_runs.add_guarded_step(runbook, machine, description, health_test, f"{layout.ETCDCTL_COMMAND} alarm disarm")
    runbook.mark_changed(machine)


def _correct_member_list(runbook: Runbook, machine: Machine) -> None:
    """Undo the changes to etcd's member list that were made by hand, and that would keep a member from joining."""
    survey = runbook.survey
    for entry in survey.phantom_members:
        description = f"Remove the member at {entry.address}, unless someone is about to start it."
        guard = f"{layout.ETCDCTL_COMMAND} member list | grep '^{entry.id}, unstarted,'"
        command = f"{guard} && {layout.ETCDCTL_COMMAND} member remove {entry.id}"
        runbook.add_host_step(machine, description, command, "It is removed.")
        runbook.mark_changed(machine)
    for member, entry in survey.wrong_peer_urls:
        url = shlex.quote(survey.format_peer_url(member))
        command = f"{layout.ETCDCTL_COMMAND} member update {entry.id} --peer-urls={url}"
        runbook.add_host_step(machine, f"Correct the peer URL of {member.name}.", command, "It is updated.")
        runbook.mark_changed(machine)


def _hold_back_outdated_member(runbook: Runbook, member: Member) -> None:
    """Stop a member that has missed a change, so that its host's remedy does not start it before its bundle runs.

    A bundle always starts a stopped member, but refuses to restart a serving member while another member is missing.
    """
    machine, report = runbook.get_member_machine(member), member.report
    if member.condition is not Condition.DOWN or report is None or not report.is_kubelet_active:
        return
    if runbook.list_missed_changes(machine) and problems.list_obstacles(report, runbook.site.now):
        data_steps.stop_member(runbook, machine, "Stop the member, so that it does not start before its bundle runs.")


def _hold_back_damaged_member(runbook: Runbook, member: Member) -> None:
    """Stop a member that needs its bundle during an outage. After another one's repair, the quorum may need it."""
    machine, report = runbook.get_member_machine(member), member.report
    if _shuts_out_intact_member(runbook.survey, member):
        description = (
            "Stop the member, because an intact member rejects its certificates. This takes the cluster down until a "
            "majority has those of the bundles again."
        )
        data_steps.stop_member(runbook, machine, description, accepts_downtime=True)
    # A stalled member may restore the quorum as soon as it answers again.
    has_stalled_member = any(other.condition is Condition.STALLED for other in runbook.survey.members)
    is_outage = not (runbook.survey.serving_reports or has_stalled_member)
    if member.condition is not Condition.WAITING or not is_outage or machine.open_change:
        return
    if report and _needs_repair(runbook, member):
        purpose = "undo the edits" if report.edited_files else "repair its files"
        data_steps.stop_member(runbook, machine, f"Stop the member, so that its bundle can {purpose}.")


def _shuts_out_intact_member(survey: Survey, member: Member) -> bool:
    """Return whether a member serves with foreign certificates, while one with the right ones has no leader."""
    report = member.report
    if member.condition is not Condition.SERVING or report is None or not problems.has_foreign_certificates(report):
        return False
    intact = [other for other in survey.members if survey.has_current_installation(other)]
    is_left_out = bool(intact) and all(other.condition is Condition.WAITING for other in intact)
    return is_left_out and report.has_code("tls-error")


def require_no_withdrawn_change(survey: Survey, member: Member) -> None:
    """Raise NoPlanError if a member waits for a leader with the CA or the settings of a withdrawn change."""
    report = member.report
    if report is None or report.installed is None or report.interrupted_change:
        return
    change = report.installed.change
    is_withdrawn = change in survey.site.withdrawn and change.endswith(("-rotate-ca", "-configure"))
    if is_withdrawn and member.condition is Condition.WAITING:
        command = format_installed_command(
            survey.site.cluster.name, "rollback", has_verifier=report.installed.has_verifier
        )
        raise NoPlanError(
            f"{member.name} has the withdrawn {change}. To undo it, run there: " + mark_command(f"sudo {command}")
        )


def list_members_to_recreate(members: Sequence[Member]) -> list[Member]:
    """Return the members that need new data. A bundle adds none while another member is missing."""
    absent = [member for member in members if not member.is_startable]
    return [] if all(member.condition is Condition.JOINING for member in absent) else absent


def _can_rejoin(survey: Survey, broken: Sequence[Member]) -> bool:
    """Return whether only the data of the broken members is wrong, so that none of them needs a bundle."""

    def is_eligible(member: Member) -> bool:
        # After a failed attempt, --lost asks for the next rung.
        is_given_up = member.name in survey.lost and bool(member.report and member.report.list_failed_runs("rejoin"))
        return survey.has_current_installation(member) and not is_given_up

    return bool(broken) and not survey.former_members and all(map(is_eligible, broken))


def _rejoin_members(runbook: Runbook, broken: Sequence[Member]) -> None:
    survey = runbook.survey
    kept = survey.list_data_dirs(member for member in survey.members if member.is_startable)
    has_newer_data = any(copy.index for copy in rivals.list_newer_copies(survey, kept))
    machines = [*map(runbook.get_member_machine, broken)]
    for machine in machines:
        if len(machines) > 1 and machine.report is not None and machine.report.etcd.is_running:
            data_steps.stop_member(runbook, machine, "Stop the member, so that no other member copies its data.")
    data_steps.rejoin_members(runbook, machines, has_newer_data=has_newer_data)


def _list_hosts_without_bundle(runbook: Runbook, startable: Sequence[Member]) -> list[Machine]:
    """Return the machines that have to run a bundle, but have none that works."""
    machines = []
    for member in startable:
        machine = runbook.get_member_machine(member)
        missed = runbook.list_missed_changes(machine)
        has_leader = member.condition in (Condition.SERVING, Condition.STALLED)
        if member.condition is Condition.NEW or (has_leader and _can_run(runbook, member, missed) and missed):
            continue
        needs_bundle = missed or _needs_repair(runbook, member) or certificates.has_expired(runbook, machine)
        if needs_bundle and certificates.needs_new_bundle(runbook, machine):
            machines.append(machine)
    return machines + host_steps.list_control_planes_without_bundle(runbook)


def _needs_repair(runbook: Runbook, member: Member) -> bool:
    """Return whether a member needs its bundle although it may have completed every change."""
    report = member.report
    if report is None or member.condition is Condition.STOPPED:
        return False
    if runbook.survey.has_current_installation(member) and problems.list_obstacles(report, runbook.site.now):
        return False
    if member.condition is Condition.WAITING and report.edited_files:
        # An edit may be intended, so it stays if the absence of other members explains all that the report shows.
        running = [other for other in runbook.survey.members if other.is_running]
        down = (other.report for other in runbook.survey.members if other.condition is Condition.DOWN)
        is_shared = any(other and set(other.edited_files) & set(report.edited_files) for other in down)
        if runbook.survey.has_quorum(running) or not report.etcd.members or is_shared:
            return True
    return member.condition in (Condition.DOWN, Condition.NEW) or problems.needs_bundle(report)


def _can_run(runbook: Runbook, member: Member, changes: Sequence[Change]) -> bool:
    """Return whether a running member can complete ``changes`` one by one."""
    machine = runbook.get_member_machine(member)
    if _needs_repair(runbook, member) or (machine.has_foreign_history and _has_missed_restart(runbook, member.report)):
        return False
    # A member without a report is known to work, so it has its keys.
    return member.report is None or all(
        runbook.survey.has_usable_bundle(change, member.name, member.report) for change in changes
    )


def _has_missed_restart(runbook: Runbook, report: Report | None) -> bool:
    """Return whether another member has a newer change that restarts etcd. Without a store, only its name tells."""
    if report is None or report.installed is None:
        return False
    own_number = layout.parse_change_number(report.installed.change) or 0
    names = (
        member.report.installed.change for member in runbook.survey.members if member.report and member.report.installed
    )
    return bool(report.interrupted_change) or any(
        name.endswith(("-configure", "-upgrade")) and (layout.parse_change_number(name) or 0) > own_number
        for name in names
    )


def _can_install_in_place(runbook: Runbook, member: Member) -> bool:
    """Return whether a running member's missed changes work without a quorum."""
    missed = runbook.list_missed_changes(runbook.get_member_machine(member))
    is_independent = all(change.operation == "renew" or change.ca_round in ("1", "now") for change in missed)
    return member.is_running and is_independent and _can_run(runbook, member, missed)


def _start_member(runbook: Runbook, member: Member, *, has_remedy: bool) -> None:
    """Add the steps after which a member can take part in the quorum, if it cannot yet."""
    machine = runbook.get_member_machine(member)
    missed = runbook.list_missed_changes(machine)
    is_rejected = certificates.has_expired(runbook, machine) or any(change.ca_round == "now" for change in missed)
    is_rejected |= _shuts_out_intact_member(runbook.survey, member)
    can_start = machine.report is not None and machine.report.has_payload and not machine.foreign_certificates
    is_outdated = is_rejected or bool(missed)
    can_catch_up_later = not is_rejected and all(change.operation == "renew" for change in missed)
    if member.condition is Condition.STOPPED and not is_outdated:
        host_steps.start_kubelet(runbook, machine, has_remedy=has_remedy)
    elif member.condition is Condition.DOWN and has_remedy and not is_outdated and not _needs_repair(runbook, member):
        host_steps.start_kubelet(runbook, machine, has_remedy=True)
    elif not member.is_running and machine.open_change in ("", runbook.get_newest_change(machine).name):
        description = "Bring the member back with its own data."
        if member.report and member.report.etcd.error_class and runbook.survey.has_current_installation(member):
            description += " Its files are intact, so first fix any cause on this host that etcd's error names."
        _install_newest_bundle(runbook, machine, description)
    elif machine.open_change and can_start and can_catch_up_later:
        # The quorum may depend on a running member, so its rollback waits until all members serve. That wait would
        # never end if the interrupted run is what keeps this member from serving.
        is_left_out = member.condition is Condition.WAITING and bool(runbook.survey.serving_reports)
        if not member.is_running or is_left_out:
            bundle_runs.roll_back_other_run(runbook, machine, runbook.get_newest_change(machine))
            if member.report and not member.report.is_kubelet_active:
                host_steps.start_kubelet(runbook, machine)
    elif is_rejected or (member.condition not in _HEALTHY and (missed or _needs_repair(runbook, member))):
        if missed and _can_install_in_place(runbook, member):
            _install_missed_changes(runbook, machine)
        else:
            _reinstall(runbook, machine)


def _run_member_bundle(runbook: Runbook, machine: Machine, step: procedure.Step, newcomers: Sequence[Member]) -> None:
    """Add the steps after which a member has the last change that the recovery builds."""
    member = next((member for member in runbook.survey.members if member.target == machine.target), None)
    if member in newcomers and member is not None:
        bundle_runs.install(
            runbook, machine, runbook.changes[-1], step.description, *step.bundle_options, *machine.guard
        )
        if member.condition is not Condition.MOVED or len(newcomers) > 1:
            runbook.give_up_data(machine)
    elif member is not None:
        _catch_up(runbook, member)


def _catch_up(runbook: Runbook, member: Member) -> None:
    """Add the steps that complete a serving member's missed changes and repair its files."""
    machine = runbook.get_member_machine(member)
    missed = runbook.list_missed_changes(machine)
    if member.is_startable and machine.lacks_settings and missed:
        host_steps.wait_for_all_members(runbook, machine)
        runbook.mark_attended(machine)
        _reinstall(runbook, machine)
    elif member.is_startable and machine.open_change and not missed and not _needs_repair(runbook, member):
        # A rollback may restart etcd.
        host_steps.wait_for_all_members(runbook, machine)
        bundle_runs.roll_back_other_run(runbook, machine, runbook.get_newest_change(machine))
    elif not member.is_startable or machine.has_new_install or _can_run(runbook, member, missed):
        _install_missed_changes(runbook, machine)
    elif missed or _needs_repair(runbook, member):
        host_steps.wait_for_all_members(runbook, machine)
        _reinstall(runbook, machine)


def _install_missed_changes(runbook: Runbook, machine: Machine) -> None:
    for change in runbook.list_missed_changes(machine):
        _install_change(runbook, machine, change, f"Install {change.name}.")


def _reinstall(runbook: Runbook, machine: Machine) -> None:
    confirmations.confirm_control_planes(runbook, machine, runbook.get_newest_change(machine))
    # A rollback starts etcd again, so it has to come before the stop.
    bundle_runs.roll_back_other_run(runbook, machine, runbook.get_newest_change(machine))
    has_new_ca = any(
        confirmations.needs_downtime(runbook, machine, change) for change in runbook.list_missed_changes(machine)
    )
    is_indispensable = len(runbook.survey.voters) < 3 or has_new_ca or certificates.has_expired(runbook, machine)
    description = "Stop the member, so that its newest bundle installs everything."
    report = machine.report
    is_locked_out = report and report.etcd.has_leader and report.edited_files and not report.etcd.alarms
    if report and is_locked_out and report.has_failed("member") and not any(peer.is_healthy for peer in report.peers):
        is_indispensable = True
        description += " The option --accept-downtime is needed because no member answers this host."
    elif is_indispensable:
        description += " The cluster may be down until this member is back."
    # An earlier step may have started the member, so only the identity of its data is still known.
    machine.expected_data = ":".join(machine.expected_data.split(":")[:2])
    if not machine.was_stopped or machine.has_new_install:
        data_steps.stop_member(runbook, machine, description, accepts_downtime=is_indispensable)
    _install_newest_bundle(runbook, machine, "Install everything that the member lacks, and start it.")


def _install_newest_bundle(runbook: Runbook, machine: Machine, description: str) -> None:
    _install_change(runbook, machine, runbook.get_newest_change(machine), description)
    machine.lacks_settings = False


def _install_change(runbook: Runbook, machine: Machine, change: Change, description: str) -> None:
    confirmations.confirm_control_planes(runbook, machine, change)
    options = confirmations.list_rotation_options(runbook, machine, change)
    downtime = " The cluster may be down until a majority has it." if "--accept-downtime" in options else ""
    bundle_runs.install(runbook, machine, change, description + downtime, *options)


def _repair_membership(runbook: Runbook, broken: Sequence[Member], healthy: Machine) -> None:
    """Add the steps that lead up to the change that re-creates the broken members."""
    survey = runbook.survey
    former = [runbook.get_machine(target, survey.find_report(target.address)) for target in survey.former_members]
    if not broken:
        for member in survey.members:
            if member.condition is Condition.JOINING:
                _let_join(runbook, member)
    machines = [*map(runbook.get_member_machine, broken)]
    for member in broken:
        host_steps.prepare_for_new_member(runbook, member, can_move=len(broken) == 1 and not former)
    for machine in former:
        if machine.report is not None and machine.report.data is not None:
            data_steps.clear_machine(runbook, machine, "Uninstall the member, which is no longer part of the cluster.")
    if len(broken) == 1 and not former:
        name = broken[0].name
        builds.prepare_spec(runbook, {**runbook.changes[-1].members, name: broken[0].target.address}, machines)
        builds.enroll(runbook, machines)
        builds.build_change(runbook, f"Build the replacement of {name}.", Request(operation="replace", hosts=(name,)))
    elif broken or former:
        _remove_and_add(runbook, machines, healthy)


def _let_join(runbook: Runbook, member: Member) -> None:
    machine = runbook.get_member_machine(member)
    is_resumed = bool(machine.open_change) or machine.change_number == runbook.get_newest_change(machine).number
    _install_newest_bundle(runbook, machine, "Let the member join.")
    if not is_resumed:
        runbook.give_up_data(machine)


def _remove_and_add(runbook: Runbook, machines: Sequence[Machine], healthy: Machine) -> None:
    """Remove all missing members at once, and build the change that adds those that belong to the cluster again."""
    targets: list[Target] = [machine.target for machine in machines]
    abandoned = runbook.survey.abandoned_members
    before = {name: address for name, address in runbook.changes[-1].members.items() if name not in abandoned}
    remaining = {name: address for name, address in before.items() if name not in dict(targets)}
    # The bundle that removes them cannot include an earlier change that restarts etcd, unless the member is stopped.
    missed = runbook.list_missed_changes(healthy)
    healthy.lacks_settings |= any(change.operation in ("configure", "upgrade") for change in missed)
    builds.prepare_spec(runbook, remaining)
    removal = builds.build_change(
        runbook,
        "Build the removal of the members that cannot run. A bundle adds no member while another one is missing.",
        Request(by=healthy.target.name),
    )
    description, options = "Remove these members from the cluster.", []
    if runbook.list_missed_changes(healthy) != [removal]:
        options = ["--ignore", "history", "--ignore", "configuration"]
        description += " The options --ignore are needed because the changes that this host has missed come later."
    confirmations.confirm_control_planes(runbook, healthy, removal)
    bundle_runs.install(runbook, healthy, removal, description, *options)
    if not machines:
        return
    completion.confirm_change(runbook, healthy, removal)
    members = {name: dict(targets).get(name, address) for name, address in before.items()}
    builds.prepare_spec(runbook, members, machines)
    builds.enroll(runbook, machines)
    builds.build_change(runbook, "Build the change that adds them again.", Request())
