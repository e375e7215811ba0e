"""The recovery of a cluster in which a majority of the members can be started on their own data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.recovery import certificates, hosts
from bundlegen.recovery.report import Report
from bundlegen.recovery.result import Target
from bundlegen.recovery.runbook import Machine, Runbook
from bundlegen.recovery.site import Change
from bundlegen.recovery.survey import REPAIRABLE_CHECKS, Condition, Member

_CONFIRMATIONS: Final = {"2": "--control-planes-ready", "now": "--accept-downtime", "renewal": "--accept-downtime"}
_HEALTHY: Final = (Condition.SERVING, Condition.UNREPORTED)
_RUNNING: Final = (*_HEALTHY, Condition.WAITING)


def repair_cluster(runbook: Runbook) -> None:
    """Restore the quorum, re-create the members that cannot be started, and then complete unfinished changes.

    A change that restarts etcd comes last, because it needs every other member to be healthy.
    """
    survey = runbook.survey
    startable = [member for member in survey.members if member.is_startable]
    broken = list_members_to_recreate(survey.members)
    for member in startable:
        hosts.fix_local_problems(runbook, member)
    certificates.provide_certificates(
        runbook, _list_hosts_without_bundle(runbook, startable, broken), issues_later=bool(broken)
    )
    hosts.clear_strays(runbook)

    step_count = len(runbook.steps)
    # A member that only needs new certificates gets them first, so that a restarted member can connect to it.
    for member in sorted(startable, key=lambda member: not _can_install_in_place(runbook, member)):
        _start_member(runbook, member)
    if len(runbook.steps) == step_count:
        hosts.fix_network(runbook, startable)

    first = runbook.get_member_machine(startable[0])
    needs_quorum = len(startable) < len(survey.members) or survey.former_members or survey.is_database_full
    if needs_quorum and any(member.condition is not Condition.SERVING for member in startable if member.report):
        hosts.wait_for_quorum(runbook, first)
    if survey.is_database_full:
        hosts.reclaim_space(runbook, [*map(runbook.get_member_machine, startable)], is_complete=not broken)
    _repair_membership(runbook, broken, first)
    for member in survey.members:
        _catch_up(runbook, member, is_recreated=not member.is_startable)


def list_members_to_recreate(members: Sequence[Member]) -> list[Member]:
    """Return the members that need a new bundle to join. etcd admits none while any other member is missing."""
    absent = [member for member in members if not member.is_startable]
    return [] if all(member.condition is Condition.JOINING for member in absent) else absent


def _list_hosts_without_bundle(
    runbook: Runbook, startable: Sequence[Member], broken: Sequence[Member]
) -> list[Machine]:
    """Return the machines that have to run a bundle, but have none that works."""
    machines = []
    for member in startable:
        machine = runbook.get_member_machine(member)
        missed = runbook.list_missed_changes(machine)
        if member.condition is Condition.NEW or (
            member.condition is Condition.SERVING and _can_run(runbook, member, missed) and missed
        ):
            continue
        needs_bundle = missed or _needs_repair(member) or certificates.has_expired(runbook, machine)
        if needs_bundle and certificates.needs_new_bundle(runbook, machine):
            machines.append(machine)
    needs_clearing = runbook.survey.strays or runbook.survey.former_members or any(map(hosts.needs_clearing, broken))
    if needs_clearing and not machines and not any(runbook.find_recovery_bundle(member.name) for member in startable):
        machines.append(runbook.get_member_machine(startable[0]))
    return machines + hosts.list_control_planes_without_bundle(runbook)


def _needs_repair(member: Member) -> bool:
    """Return whether a member needs its bundle although it may have completed every change."""
    report = member.report
    if report is None or member.condition is Condition.STOPPED:
        return False
    is_damaged = not report.has_payload or report.has_failed(*REPAIRABLE_CHECKS)
    return member.condition in (Condition.DOWN, Condition.NEW) or is_damaged


def _can_run(runbook: Runbook, member: Member, changes: Sequence[Change]) -> bool:
    """Return whether a running member can complete ``changes`` one by one."""
    machine = runbook.get_member_machine(member)
    if _needs_repair(member) or (machine.has_foreign_history and _has_missed_restart(runbook, member.report)):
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
    return member.condition in _RUNNING and is_independent and _can_run(runbook, member, missed)


def _start_member(runbook: Runbook, member: Member) -> None:
    """Add the steps after which a member can take part in the quorum, if it cannot yet."""
    machine = runbook.get_member_machine(member)
    missed = runbook.list_missed_changes(machine)
    is_rejected = certificates.has_expired(runbook, machine) or any(change.ca_round == "now" for change in missed)
    if member.condition is Condition.STOPPED and not missed:
        runbook.add_host_step(machine, "Start the member.", "systemctl start kubelet", "No output.")
    elif member.condition not in _RUNNING and machine.open_change in ("", runbook.get_newest_change(machine).name):
        _install_newest_bundle(runbook, machine, "Bring the member back with its own data.")
    elif is_rejected or (member.condition not in _HEALTHY and (missed or _needs_repair(member))):
        if _can_install_in_place(runbook, member):
            _install_missed_changes(runbook, machine)
        else:
            _reinstall(runbook, machine)


def _catch_up(runbook: Runbook, member: Member, *, is_recreated: bool) -> None:
    """Add the steps that complete a serving member's missed changes and repair its files."""
    machine = runbook.get_member_machine(member)
    missed = runbook.list_missed_changes(machine)
    if is_recreated or machine.has_new_install or _can_run(runbook, member, missed):
        _install_missed_changes(runbook, machine)
    elif missed or _needs_repair(member):
        hosts.wait_for_all_members(runbook, machine)
        _reinstall(runbook, machine)


def _install_missed_changes(runbook: Runbook, machine: Machine) -> None:
    for change in runbook.list_missed_changes(machine):
        options = [_CONFIRMATIONS[change.ca_round]] if change.ca_round in _CONFIRMATIONS else []
        runbook.install(machine, change, f"Install {change.name}.", *options)


def _reinstall(runbook: Runbook, machine: Machine) -> None:
    # A rollback starts etcd again, so it has to come before the stop.
    runbook.roll_back_other_run(machine, runbook.get_newest_change(machine))
    runbook.stop_etcd(machine, "Stop the member, so that its newest bundle installs everything.")
    _install_newest_bundle(runbook, machine, "Install everything that the member lacks, and start it.")


def _install_newest_bundle(runbook: Runbook, machine: Machine, description: str) -> None:
    change = runbook.get_newest_change(machine)
    options = [_CONFIRMATIONS[change.ca_round]] if change.ca_round in _CONFIRMATIONS else []
    if machine.has_edited_files:
        options += ["--ignore", "edits"]
        description += " A file that was edited by hand is saved and replaced."
    runbook.install(machine, change, description, *options)


def _repair_membership(runbook: Runbook, broken: Sequence[Member], healthy: Machine) -> None:
    """Add the steps after which etcd lists exactly the members of the current change, and all of them run."""
    survey = runbook.survey
    former = [runbook.get_machine(target, survey.find_report(target.address)) for target in survey.former_members]
    if not broken:
        for member in survey.members:
            if member.condition is Condition.JOINING:
                _install_newest_bundle(runbook, runbook.get_member_machine(member), "Let the member join.")
    machines = [*map(runbook.get_member_machine, broken)]
    for member in broken:
        hosts.prepare_for_new_member(runbook, member, can_move=len(broken) == 1 and not former)
    for machine in former:
        if machine.report is not None and machine.report.data is not None:
            runbook.clear(machine, "Uninstall the member, which is no longer part of the cluster.")
    if len(broken) == 1 and not former:
        _replace_member(runbook, machines[0])
    elif broken or former:
        _remove_and_add(runbook, machines, healthy)


def _replace_member(runbook: Runbook, machine: Machine) -> None:
    name, before = machine.target.name, runbook.changes[-1].members
    members = {**before, name: machine.target.address}
    runbook.prepare_spec(members, [machine])
    runbook.enroll([machine])
    # Every host has the list of the members' addresses.
    others = [] if members == before else [other.target.name for other in runbook.machines]
    change = runbook.build_change(
        f"Build the replacement of {name}.",
        ["replace", name],
        operation="replace",
        hosts=[name, *others],
        members=members,
    )
    runbook.install(machine, change, "Replace the member. It copies any data that it lacks from the others.")


def _remove_and_add(runbook: Runbook, machines: Sequence[Machine], healthy: Machine) -> None:
    """Remove all missing members at once, and then add those that belong to the cluster again."""
    targets: list[Target] = [machine.target for machine in machines]
    before = runbook.changes[-1].members
    remaining = {name: address for name, address in before.items() if name not in dict(targets)}
    control_planes = [machine.target.name for machine in runbook.control_planes]
    # The bundle that removes them cannot include an earlier change that restarts etcd, unless the member is stopped.
    has_missed_changes = bool(runbook.list_missed_changes(healthy))
    runbook.prepare_spec(remaining)
    removal = runbook.build_change(
        "Build the removal of the members that cannot run. etcd admits no new member while another one is missing.",
        ["build", "--by", healthy.target.name],
        operation="remove",
        hosts=[healthy.target.name] if not machines else [*remaining, *control_planes],
        members=remaining,
    )
    options = ["--ignore", "history", "--ignore", "configuration"] if has_missed_changes else []
    runbook.install(healthy, removal, "Remove these members from the cluster.", *options)
    if not machines:
        return
    runbook.import_receipt(healthy, removal)
    members = {name: dict(targets).get(name, address) for name, address in before.items()}
    runbook.prepare_spec(members, machines)
    runbook.enroll(machines)
    addition = runbook.build_change(
        "Build the change that adds them again.",
        ["build"],
        operation="add",
        hosts=[*members, *control_planes],
        members=members,
    )
    for machine in machines:
        runbook.install(machine, addition, "Add the member. It copies the data from the others.")
