"""The steps on single machines that both a repair and a restore need."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT
from bundlegen.layout import ROLE_CONTROL_PLANE, ROLE_MEMBER, Role
from bundlegen.procedure.preparation import describe_copy_program
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.report_selection import is_from_earlier_round
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.result import NoPlanError
from bundlegen.recovery.steps import certificates, data_steps, retries
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import EXIT_UNHEALTHY, Runbook
from bundlegen.system.prose import mark_command
from bundlegen.system.text import truncate_list

_WAIT_SECONDS: Final = 180
NETWORK_CHECKLIST: Final = (
    "If no firewall is in the way, compare these with a working host: the routes (ip rule; ip route show table all), "
    "the neighbors (ip neigh), the netmask and the MTU (ip address), the rate limits (tc qdisc), IPsec (ip xfrm "
    "policy), and the source ports (sysctl -a --pattern ip_local)."
)
_STARVATION: Final = "a stalled disk (journalctl -k) or a lack of CPU time (top; systemctl show kubepods.slice)"


def remove_obstacles(runbook: Runbook, member: Member) -> bool:
    """Add a step for each remedy that the member's host knows, such as for a full disk. Return whether there is one."""
    report, machine = member.report, runbook.get_member_machine(member)
    if report is None:
        return False
    step_count = len(runbook.steps)
    if member.name in runbook.survey.lost and report.unmounted:
        description = f"Mount a new disk at {', '.join(report.unmounted)}, or remove that entry from /etc/fstab."
        runbook.add_manual_step(machine, description, "mount --all succeeds.")
    if report.masked_units:
        command = f"systemctl unmask {' '.join(report.masked_units)}"
        runbook.add_host_step(machine, "Unmask the units that etcd needs.", command, "Exit status 0.")
        runbook.mark_attended(machine)
    obstacles = problems.list_obstacles(report, runbook.site.now)
    unstarted = (change.name for change in runbook.survey.timeline.unstarted if change.operation != "restore")
    # etcd's last error does not matter for a member that gets new data or returns to its previous settings.
    is_error_relevant = member.has_intact_data and report.interrupted_change not in unstarted
    for check in obstacles:
        if is_error_relevant or check.name != "diagnosis":
            description = f"Fix what the check {check.name} reports: {check.quotation}"
            expected = f"The check {check.name} passes."
            if check.name == "diagnosis":
                description, expected = f"Remove the cause of this error: {check.quotation}", "The cause is gone."
            if check.name == "diagnosis" and report.etcd.error_class:
                description += (
                    f" Only if you cannot keep this member's data, give it up: run diagnose again with --lost "
                    f"{member.name}."
                )
            runbook.add_manual_step(machine, description, expected)
    # The obstacles come first, because they may be what keeps the runtime from starting.
    runtime = report.find_problem("runtime")
    if runtime is not None and runtime not in obstacles and not runbook.site.cluster.has_binaries(ROLE_MEMBER):
        description = (
            f'Start the container runtime, which the bundles do not manage. The host reports: "{runtime.text}". '
            "If it is active, check the path of its socket. Otherwise, see its log (journalctl -u containerd -u crio "
            "-n 50), and look for a drop-in that restricts it (systemctl cat containerd crio)."
        )
        runbook.add_manual_step(machine, description, "bundlegen-health no longer reports the check runtime.")
    survey = runbook.survey
    serving = (other for other in survey.serving_reports if not is_from_earlier_round(report, other, survey.site.now))
    views = [peer for other in serving for peer in report.peers if peer.address in other.machine.addresses]
    if views and not report.etcd.has_leader and not any(view.is_reachable for view in views):
        _open_ports(runbook, machine, _describe_blocked([view.address for view in views]))
    if member.condition is Condition.STALLED:
        restart = f"sudo {runbook.site.format_verb_command('stop', '--local')} && sudo systemctl start kubelet"
        description = (
            f"First restart etcd, which is refused if the quorum needs it: {mark_command(restart)}. If it still "
            f"answers no read, remove the cause. Look for {_STARVATION}, and for a firewall or "
            "an MTU that drops packets. A failed snapshot of a virtual machine can leave a file system frozen "
            "(fsfreeze --unfreeze MOUNT_POINT). If the cause is on this host and you cannot remove it, give up this "
            f"member's data: run diagnose again with --lost {member.name}."
        )
        runbook.add_manual_step(machine, description, "bundlegen-health reports that this member is serving.")
    return len(runbook.steps) > step_count


def _open_ports(runbook: Runbook, machine: Machine, evidence: str) -> None:
    ports = runbook.site.cluster.ports
    description = (
        f"Allow TCP ports {ports.client} and {ports.peer} between this host and the other members, in both directions. "
        f"{evidence} {NETWORK_CHECKLIST}"
    )
    runbook.add_manual_step(machine, description, "The members can connect to each other.")


def _describe_blocked(addresses: Sequence[str]) -> str:
    return f"It cannot connect to {', '.join(truncate_list(sorted(addresses)))}."


def reconnect_members(runbook: Runbook, members: Sequence[Member], *, has_other_steps: bool) -> None:
    """Add a step for each running member that has no leader although no step deals with its machine.

    Args:
        runbook: The steps so far.
        members: The members that can be started.
        has_other_steps: Whether earlier steps repair other members, whose absence may be the only cause.

    Raises:
        NoPlanError: There are no other steps, and no report shows a cause.
    """
    step_count, visited = len(runbook.steps), {step.target for step in runbook.steps}
    running = {member.address for member in members if member.is_running}
    waiting = [
        (member, member.report)
        for member in members
        if member.condition is Condition.WAITING and member.report
        if not has_other_steps or member.target not in visited or _is_cut_off(runbook, member.report, running)
    ]
    # The errors that the others log about a member that hangs say nothing about the network.
    hanging = [member for member, report in waiting if report.etcd.is_silent and not _is_seen_healthy(runbook, report)]
    for member, report in waiting:
        machine, others = runbook.get_member_machine(member), running - {member.address}
        blocked = [peer.address for peer in report.peers if peer.address in others and not peer.is_reachable]
        observers = (other for other in runbook.survey.reports if not has_other_steps or other.etcd.has_leader)
        views = (peer for other in observers for peer in other.peers if peer.address == member.address)
        evidence = problems.find_peer_error(report) or (report.has_failed("network") and report.find_problem("network"))
        # An etcd that has stalled during its start would stall again, and one that serves others must keep running.
        if report.has_failed("diagnosis") or (not report.etcd.members and _is_seen_healthy(runbook, report)):
            continue
        if blocked:
            _open_ports(runbook, machine, _describe_blocked(blocked))
        elif not report.etcd.members and (has_other_steps or not report.was_restart_tried):
            retries.require_untried(runbook, machine, "stop")
            description = f"Stop the member, because its etcd did not answer the report. First look for {_STARVATION}."
            data_steps.stop_member(runbook, machine, description)
            start_kubelet(runbook, machine)
        elif evidence and not has_other_steps and hanging in ([], [member]):
            description = f"Repair the network, the certificates or the clocks of the members: {evidence.quotation}"
            runbook.add_manual_step(machine, description, "The member has a leader.")
        elif not all(view.is_reachable for view in views):
            _open_ports(runbook, machine, "Another member cannot connect to it.")
    if waiting and not has_other_steps and len(runbook.steps) == step_count:
        names = ", ".join(truncate_list([member.name for member, _ in waiting]))
        stopped = ", ".join(truncate_list([member.name for member, report in waiting if report.was_restart_tried]))
        attempt = f" etcd on {stopped} was already stopped within the last hour, so no step restarts it again."
        raise NoPlanError(
            f"No report shows why there is no leader on {names}. If etcd has only just started, write new reports in "
            f"a minute. Otherwise, look for a wrong clock, a blocked loopback interface, a network that loses large "
            f"packets, {_STARVATION}." + (attempt if stopped else "")
        )


def _is_cut_off(runbook: Runbook, report: Report, running: Collection[str]) -> bool:
    """Return whether a host cannot connect to a running member during an outage, although no file was edited."""
    survey = runbook.survey
    if survey.serving_reports or any(other.edited_files for other in survey.reports):
        return False
    others = (peer for peer in report.peers if peer.address not in report.machine.addresses)
    return any(peer.address in running and not peer.is_reachable for peer in others)


def _is_seen_healthy(runbook: Runbook, report: Report) -> bool:
    """Return whether any report from the same occasion or a later one, including its own, found a member healthy."""
    observers = (
        other for other in runbook.survey.reports if not is_from_earlier_round(other, report, runbook.site.now)
    )
    return any(
        peer.is_healthy and peer.address in report.machine.addresses for other in observers for peer in other.peers
    )


def start_kubelet(runbook: Runbook, machine: Machine, *, has_remedy: bool = False) -> None:
    """Add the step that starts a member whose files are intact. A remedy may have changed its systemd units."""
    # kubelet may be stopped because it was disabled, and would then stay stopped after the next boot too.
    command = "systemctl enable --now kubelet"
    if has_remedy:
        command = "systemctl daemon-reload; systemctl enable kubelet; systemctl restart kubelet"
    runbook.add_host_step(machine, "Start the member.", command, "Exit status 0.")
    runbook.mark_changed(machine)


@contextmanager
def suspend_authentication(runbook: Runbook) -> Iterator[None]:
    """Surround the steps of the block with those that switch etcd authentication off and on, if it is enabled."""
    reports = runbook.survey.serving_reports
    found = ((report, check) for report in reports if (check := report.find_problem("requests")))
    report, check = next(found, (None, None))
    if report is None or check is None:
        yield
        return
    machine = runbook.get_reporting_machine(report)
    description = (
        "Switch off etcd authentication for the next steps. Clients still need a certificate. If etcdctl is refused, "
        f"add --user root. The check requests reports: {check.quotation}"
    )
    runbook.add_manual_step(machine, description, "Authentication Disabled")
    step_count = len(runbook.steps)
    yield
    if len(runbook.steps) == step_count:
        runbook.steps.pop()
    else:
        command = f"{layout.ETCDCTL_COMMAND} auth enable"
        runbook.add_host_step(machine, "Switch etcd authentication on again.", command, "Authentication Enabled")


def clear_strays(runbook: Runbook) -> None:
    """Uninstall the machines that have a copy of a member's data, so that they never start with it."""
    for report in runbook.survey.strays:
        generations = runbook.site.cluster_generations
        own = generations.get(runbook.survey.cluster_id, 0)
        is_replaced = report.data is not None and generations.get(report.data.cluster_id, own) < own
        if report.etcd.has_leader and not is_replaced:
            raise NoPlanError(
                f"{report.label.capitalize()} is serving, but is no member according to the store. If the store or the "
                "specification is outdated, restore the latest one. If the report is outdated, delete it."
            )
        description = "Uninstall this machine, which is no member. If it no longer exists, skip this step."
        data_steps.clear_machine(runbook, runbook.get_reporting_machine(report), description)


def needs_clearing(member: Member) -> bool:
    """Return whether a machine has data or an unfinished run that the bundle of a new member would refuse."""
    report = member.report
    if report is None:
        return False
    is_unmanaged = report.data is not None and (report.installed is None or report.data.is_set_aside)
    is_unmanaged |= report.installed is None and report.database is not None
    is_foreign = report.installed is not None and report.installed.host != member.name
    # At a new address, the bundle would move the member together with its bad data.
    is_foreign |= member.target.address != member.address and member.condition is Condition.BAD_DATA
    return member.condition is Condition.FOREIGN_DATA or is_unmanaged or is_foreign or bool(report.interrupted_change)


def provide_machine(runbook: Runbook, machine: Machine) -> None:
    """Add the step that provides a machine for a lost host, unless one has reported or that step exists."""
    if machine.report is None and not any(step.target == machine.target for step in runbook.steps):
        cluster = runbook.site.cluster
        is_control_plane = any(host.name == machine.target.name for host in cluster.control_planes)
        role: Role = ROLE_CONTROL_PLANE if is_control_plane else ROLE_MEMBER
        packages = "" if cluster.has_binaries(role) else " Install kubelet, kubeadm and the container runtime."
        member_ports = f"ports {cluster.ports.client} and {cluster.ports.peer}"
        ports = f"port {API_SERVER_PORT}" if is_control_plane else member_ports
        backup = None if is_control_plane else cluster.backup
        program = describe_copy_program(backup.after_snapshot if backup else None)
        runbook.add_manual_step(
            machine,
            f"Provide a new machine with the address {machine.target.address}.{packages} Open its TCP {ports}. Make "
            f"sure that the lost machine never comes back with its old data.{program}",
            "You can log in as root.",
        )


def postpone_new_machines(runbook: Runbook) -> None:
    """Move each step that provides a machine to just before its first use, so that an outage does not wait for it."""
    steps = runbook.steps
    for machine in runbook.machines:
        positions = [index for index, step in enumerate(steps) if step.target == machine.target]
        if machine.report is None and machine.target.name in runbook.survey.lost and len(positions) > 1:
            steps.insert(positions[1] - 1, steps.pop(positions[0]))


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
    is_cleared = needs_clearing(member) or (not can_move and bool(report.installed or report.data or report.database))
    if report.etcd.has_leader or (report.data and not is_cleared and member.condition is not Condition.MOVED):
        data_steps.stop_member(runbook, machine, "Stop the member, if the others can do without it.")
    if is_cleared:
        data_steps.clear_machine(
            runbook, machine, "Uninstall what is on this machine, so that it can become a new member."
        )


def wait_for_quorum(runbook: Runbook, machine: Machine) -> None:
    """Add the step that waits until a member has a leader, whatever else is still wrong."""
    # Unlike the health check, a linearizable read succeeds while an alarm is active or a file is missing.
    read = f"{layout.ETCDCTL_COMMAND} get health > /dev/null"
    command = f"timeout {_WAIT_SECONDS} sh -c 'until {read}; do sleep 2; done'"
    runbook.add_host_step(machine, "Wait until the cluster has a quorum.", command, "Exit status 0.")


@contextmanager
def wait_for_members(runbook: Runbook, members: Sequence[Member]) -> Iterator[None]:
    """Precede the steps of the block, if it adds any, with those that wait until each of ``members`` answers."""
    start = len(runbook.steps)
    # The read is refused if authentication is enabled, and the health check fails while an alarm is active.
    read = f"{layout.ETCDCTL_COMMAND} get health > /dev/null || {layout.ETCDCTL_COMMAND} endpoint health"
    command = f"timeout {_WAIT_SECONDS} sh -c 'until {read}; do sleep 2; done'"
    description = "Wait until the member answers a read. Do not continue otherwise, because the quorum may need it."
    for member in members:
        runbook.add_host_step(runbook.get_member_machine(member), description, command, "Exit status 0.")
    end = len(runbook.steps)
    yield
    if len(runbook.steps) == end:
        del runbook.steps[start:]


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
        runbook.mark_changed(machine)
        runbook.add_host_step(
            machine,
            "Compact and defragment the database." + ("" if is_complete else " The cluster may be down meanwhile."),
            layout.MAINTAIN_COMMAND if is_complete else f"{layout.MAINTAIN_COMMAND} --accept-downtime",
            "The database shrinks. Exit status 14 only means that the alarm is still active."
            if not is_complete or machine is not machines[-1]
            else "The alarm is cleared. If not, write new reports, and run diagnose again.",
            exit_codes=(0,) if is_complete and machine is machines[-1] else (0, EXIT_UNHEALTHY),
        )
    if not is_complete:
        description = "Clear the alarm, so that the cluster accepts writes again."
        runbook.add_host_step(machines[0], description, f"{layout.ETCDCTL_COMMAND} alarm disarm", "Exit status 0.")


def needs_bundle(runbook: Runbook, machine: Machine) -> bool:
    """Return whether a control plane has to run its newest bundle."""
    report = machine.report
    is_damaged = report is not None and (problems.needs_bundle(report) or certificates.has_expired(runbook, machine))
    return (is_damaged and not machine.has_new_install) or bool(runbook.list_missed_changes(machine))


def list_control_planes_without_bundle(runbook: Runbook) -> list[Machine]:
    """Return the control planes that have to run a bundle, but have none that works.

    One that has not reported is included if its certificate has expired according to the store.
    """
    machines = []
    for machine in runbook.control_planes:
        change = runbook.find_newest_change(machine.target.name)
        expiry = change and change.details.bundles[machine.target.name].expiry
        if (expiry and expiry <= runbook.site.now) or (
            needs_bundle(runbook, machine) and certificates.needs_new_bundle(runbook, machine)
        ):
            machines.append(machine)
    return machines
