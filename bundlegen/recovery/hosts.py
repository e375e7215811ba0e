"""The steps on single machines that both a repair and a restore need."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.layout import ROLE_CONTROL_PLANE, ROLE_MEMBER, Role
from bundlegen.recovery import certificates
from bundlegen.recovery.report import Check, Report
from bundlegen.recovery.result import Target
from bundlegen.recovery.runbook import EXIT_UNHEALTHY, Machine, Runbook
from bundlegen.recovery.survey import REPAIRABLE_CHECKS, Condition, Member
from bundlegen.system.text import truncate_list

_WAIT_SECONDS: Final = 180
_BLOCKING_WARNINGS: Final = frozenset(
    {
        "cgroup-driver",
        "cgroup-version",
        "clock",
        "drop-ins",
        "kubelet-files",
        "kubelet-host",
        "leftovers",
        "ports",
        "swap",
    }
)
"""The checks that bundlegen-health reports as warnings because they matter only when etcd has to start."""
_LOCAL_FAILURES: Final = frozenset({"data-dir", "disk"})


def list_local_problems(report: Report) -> list[Check]:
    """Return the problems that no bundle repairs, and for which the host itself knows the remedy."""
    return [
        check
        for check in report.checks
        if (check.verdict == "failed" and check.name in _LOCAL_FAILURES)
        or (check.verdict != "ok" and check.name in _BLOCKING_WARNINGS and not report.etcd.has_leader)
    ]


def fix_local_problems(runbook: Runbook, member: Member) -> None:
    """Add the steps that remove what keeps a machine from running etcd, such as a full or unmounted disk."""
    report, machine = member.report, runbook.get_member_machine(member)
    if report is None:
        return
    if report.missing_mount and report.data is None:
        runbook.add_host_step(
            machine,
            f"Mount the data disk. If that fails, the disk is lost: run diagnose again with --lost {member.name}.",
            f"mount {shlex.quote(report.missing_mount)}",
            "No output.",
        )
    for check in list_local_problems(report):
        description = f"Fix what the check {check.name} reports: {check.quotation}"
        runbook.add_host_step(machine, description, None, f"bundlegen-health no longer reports {check.name}.")


def fix_network(runbook: Runbook, members: Sequence[Member]) -> None:
    """Add a step for each member that has no leader although nothing is wrong with it or with the majority."""
    ports = runbook.site.cluster.ports
    for member in members:
        if member.condition is Condition.WAITING and member.report is not None:
            others = {other.address for other in members if other is not member}
            blocked = [peer.address for peer in member.report.peers if peer.address in others and not peer.is_reachable]
            problem = f"It cannot connect to {', '.join(truncate_list(blocked))}." if blocked else "Check the MTU too."
            runbook.add_host_step(
                runbook.get_member_machine(member),
                f"Allow TCP ports {ports.client} and {ports.peer} between this host and the other members, in both "
                f"directions. {problem}",
                None,
                "The member finds the leader within a few seconds.",
            )


def clear_strays(runbook: Runbook) -> None:
    """Uninstall the machines that have a copy of a member's data, so that they never start with it."""
    for report in runbook.survey.strays:
        machine = runbook.get_machine(Target("", next(iter(report.machine.addresses), "")), report)
        runbook.clear(machine, "Uninstall this copy of a member. The cluster is not affected.")


def needs_clearing(member: Member) -> bool:
    """Return whether a machine has data or an unfinished run that the bundle of a new member would refuse."""
    report = member.report
    if report is None:
        return False
    is_unmanaged = report.data is not None and (report.installed is None or report.data.is_set_aside)
    is_foreign = report.installed is not None and report.installed.host != member.name
    return member.condition is Condition.FOREIGN_DATA or is_unmanaged or is_foreign or bool(report.interrupted_change)


def provide_machine(runbook: Runbook, machine: Machine) -> None:
    """Add the step that provides a machine for a lost host, unless one has reported or that step exists."""
    if machine.report is None and not any(step.target == machine.target for step in runbook.steps):
        cluster = runbook.site.cluster
        is_control_plane = any(host.name == machine.target.name for host in cluster.control_planes)
        role: Role = ROLE_CONTROL_PLANE if is_control_plane else ROLE_MEMBER
        packages = "" if cluster.has_binaries(role) else " Install kubelet, kubeadm and the container runtime."
        runbook.add_host_step(
            machine,
            f"Provide a new machine with the address {machine.target.address}.{packages} Make sure that the lost "
            "machine never comes back with its old data.",
            None,
            "You can log in as root.",
        )


def prepare_for_new_member(runbook: Runbook, member: Member, *, can_move: bool) -> None:
    """Add the steps after which a machine accepts the bundle that re-creates its member.

    Args:
        runbook: The steps so far.
        member: The member to re-create.
        can_move: Whether the bundle is a replacement, which deals with the member's own installation by itself.
    """
    machine, report = runbook.get_member_machine(member), member.report
    if report is None:
        return
    if needs_clearing(member) or (not can_move and (report.installed or report.data)):
        runbook.clear(machine, "Uninstall what is on this machine, so that it can become a new member.")
    elif member.condition is Condition.BAD_DATA:
        runbook.stop_etcd(machine, "Stop the member. Its bundle will move its data aside.")


def wait_for_quorum(runbook: Runbook, machine: Machine) -> None:
    """Add the step that waits until a member has a leader, whatever else is still wrong."""
    # Unlike the health check, a linearizable read succeeds while an alarm is active or a file is missing.
    read = f"{layout.ETCDCTL_COMMAND} get health > /dev/null"
    command = f"timeout {_WAIT_SECONDS} sh -c 'until {read}; do sleep 2; done'"
    runbook.add_host_step(machine, "Wait until the cluster has a quorum again.", command, "Exit status 0.")


def wait_for_all_members(runbook: Runbook, machine: Machine) -> None:
    """Add the step that waits until every member serves, so that the cluster can do without one of them."""
    check = f"{layout.ETCDCTL_COMMAND} endpoint health --cluster"
    command = f"timeout {_WAIT_SECONDS} sh -c 'until {check}; do sleep 2; done'"
    description = "Wait until every member serves. Do not continue otherwise, because the next step stops this one."
    runbook.add_host_step(machine, description, command, "Exit status 0.")


def wait_for_health(runbook: Runbook, machine: Machine, description: str) -> None:
    """Add the step that waits until the whole cluster is healthy."""
    runbook.add_host_step(
        machine,
        description,
        f"{layout.HEALTH_COMMAND} --cluster --wait {_WAIT_SECONDS}",
        f"The cluster {runbook.site.cluster.name} is healthy: all members answer.",
    )


def reclaim_space(runbook: Runbook, machines: Sequence[Machine], *, is_complete: bool) -> None:
    """Add the steps that shrink a full database.

    Args:
        runbook: The steps so far.
        machines: The running members.
        is_complete: Whether these are all members. Otherwise, maintenance leaves the alarm active.
    """
    for machine in machines:
        runbook.add_host_step(
            machine,
            "Compact and defragment the database.",
            layout.MAINTAIN_COMMAND if is_complete else f"{layout.MAINTAIN_COMMAND} --accept-downtime",
            "The database shrinks. Exit status 14 only means that the alarm is still active."
            if not is_complete or machine is not machines[-1]
            else "The alarm is cleared. If the data needs the space, raise quota-backend-bytes.",
            exit_codes=(0,) if is_complete and machine is machines[-1] else (0, EXIT_UNHEALTHY),
        )
    if not is_complete:
        description = "Clear the alarm, because it would keep a new member from joining."
        runbook.add_host_step(machines[0], description, f"{layout.ETCDCTL_COMMAND} alarm disarm", "Exit status 0.")


def needs_bundle(runbook: Runbook, machine: Machine) -> bool:
    """Return whether a control plane has to run its newest bundle."""
    report = machine.report
    is_damaged = report is not None and (not report.has_payload or report.has_failed(*REPAIRABLE_CHECKS))
    return is_damaged or bool(runbook.list_missed_changes(machine)) or certificates.has_expired(runbook, machine)


def list_control_planes_without_bundle(runbook: Runbook) -> list[Machine]:
    """Return the control planes that have to run a bundle, but have none that works.

    One that has not reported is included if its certificate has expired according to the store.
    """
    machines = []
    for machine in runbook.control_planes:
        change = runbook.find_newest_change(machine.target.name)
        expiry = change and change.bundles[machine.target.name].expiry
        if (expiry and expiry <= runbook.site.now) or (
            needs_bundle(runbook, machine) and certificates.needs_new_bundle(runbook, machine)
        ):
            machines.append(machine)
    return machines
