"""The steps that the control planes need because of their own state, beyond the procedure of a change."""

from __future__ import annotations

from typing import Final

from bundlegen import layout
from bundlegen.procedure.control_planes import BACK_OFF_NOTE, WAIT_COMMAND
from bundlegen.procedure.restore import START_API_SERVER_COMMAND, STOP_API_SERVER_COMMAND
from bundlegen.record import procedure
from bundlegen.record.step_kinds import STEP_KINDS
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps import bundle_runs, certificates, file_runs, host_steps
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Fetch, OperatorStep
from bundlegen.system.prose import mark_command

_FORWARD: Final = "echo net.ipv4.ip_forward=1 > /etc/sysctl.d/kubernetes.conf && sysctl -q -w net.ipv4.ip_forward=1"
_KUBECTL: Final = "kubectl --kubeconfig /etc/kubernetes/admin.conf"


def accept_step(machine: Machine, step: procedure.Step) -> bool:
    """Return whether a step of a procedure has anything to do on a control plane, and note its effect if so."""
    api_server = machine.api_server
    if api_server is None or (step.kind == "wait-for-api-server" and not api_server.is_unverified):
        return False
    if STEP_KINDS[step.kind].edits_link:
        api_server.note_link()
    elif step.kind == "start-api-server":
        api_server.note_start()
    else:
        # The commands of the other kinds stop the API server, or wait for it themselves.
        api_server.is_stopped, api_server.is_unverified = step.kind == "stop-api-server", False
    return True


def install_files(runbook: Runbook, machine: Machine) -> None:
    """Run the newest bundle on a control plane that has an API server, and start that unless a restore is under way."""
    api_server = machine.api_server
    if api_server is None:
        return
    _remove_obstacles(runbook, machine)
    if host_steps.needs_bundle(runbook, machine):
        missed = runbook.list_missed_changes(machine)
        api_server.has_outdated_ca |= any(change.ca_round in ("2", "now", "renewal") for change in missed)
        api_server.has_outdated_ca |= layout.pki_path("etcd/ca.crt") in machine.foreign_certificates
        # A new store cannot tell whether the CA certificate has been renewed since the API server started.
        api_server.has_outdated_ca |= machine.has_foreign_history and certificates.has_expired(runbook, machine)
        api_server.wanted_endpoints = frozenset(runbook.get_newest_change(machine).members.values())
        api_server.is_unverified = True
        _install(runbook, machine)
    if api_server.is_stopped and not runbook.is_restore:
        prepare_start(runbook, machine)
        description = "Start the API server, and restart the components that cache its data."
        runbook.add_host_step(machine, description, START_API_SERVER_COMMAND, "No output.")
        api_server.note_start()


def end_unmanaged_api_server(runbook: Runbook, machine: Machine) -> None:
    """Add a step that kills the API server if kubelet is down, because moving its manifest then has no effect."""
    if machine.report is not None and not machine.report.is_kubelet_active:
        description = "End the API server if it is still running, because kubelet is not."
        command = "systemctl is-active --quiet kubelet || pkill -KILL -x kube-apiserver"
        runbook.add_host_step(machine, description, command, "No output.", exit_codes=(0, 1))


def prepare_start(runbook: Runbook, machine: Machine) -> None:
    """Give a stopped API server its current endpoints. kubelet could not replace one that has started without them."""
    api_server = machine.api_server
    if api_server is not None and api_server.endpoints != api_server.wanted_endpoints:
        description = "Make sure that kubelet does not start the API server yet."
        runbook.add_host_step(machine, description, STOP_API_SERVER_COMMAND, "No output.")
        _link(runbook, machine, "Give the stopped API server the members' addresses.")
        api_server.note_link()


def _link(runbook: Runbook, machine: Machine, description: str, verb: str = "link") -> None:
    """Add the step that runs ``link``. Only a bundle that these steps build is known to have that verb."""
    change, expected = runbook.find_newest_change(machine.target.name), "Exit status 0."
    if machine.has_new_install and change is not None and change.name in runbook.plans:
        bundle_runs.run_bundle(runbook, machine, change, verb, description=description, expected=expected)
    else:
        script, arguments = file_runs.provide_report_script(runbook), f"--host {machine.target.name} {verb}"
        file_runs.run_file(
            runbook, machine, script, arguments, description=description, expected=expected, leaves_receipt=True
        )


def complete_control_planes(runbook: Runbook) -> None:
    """Apply the changes that the control planes have missed, and set up those that were reinstalled."""
    if not runbook.control_planes:
        _update_unlisted_control_planes(runbook)
    initialized = [machine for machine in runbook.control_planes if machine.api_server]
    for machine in initialized:
        install_files(runbook, machine)
        _apply_files(runbook, machine)
        if machine.report is not None and not machine.report.is_kubelet_active:
            description = "Check that kubelet stays active. If not, fix the error in: " + mark_command(
                "journalctl -u kubelet -n 50"
            )
            runbook.add_host_step(machine, description, "systemctl is-active kubelet", "active")
    for machine in runbook.control_planes:
        if machine not in initialized and host_steps.needs_bundle(runbook, machine):
            # kubeadm reset deletes the certificates, but leaves the record of the bundle.
            report = machine.report
            is_new_system = report is None or report.installed is None or report.has_failed("files")
            if is_new_system:
                runbook.add_host_step(machine, "Enable IP forwarding, which kubeadm requires.", _FORWARD, "No output.")
            _install(runbook, machine)
            if is_new_system:
                _join(runbook, machine, next(iter(initialized), None))


def _describe_health(runbook: Runbook) -> str:
    return f"The API server's connection to {runbook.site.cluster.name} is healthy."


def _install(runbook: Runbook, machine: Machine) -> None:
    change = runbook.get_newest_change(machine)
    bundle_runs.install(runbook, machine, change, "Install the control plane's certificates and configuration.")


def _remove_obstacles(runbook: Runbook, machine: Machine) -> None:
    """Add a step for each remedy that a control plane knows, except those that its bundle may make unnecessary."""
    report, api_server = machine.report, machine.api_server
    if report is None or api_server is None or api_server.were_remedies_applied:
        return
    api_server.were_remedies_applied = True
    obstacles = problems.list_obstacles(report, runbook.site.now)
    if not host_steps.needs_bundle(runbook, machine) and not machine.has_new_install:
        obstacles += problems.list_api_server_obstacles(report)
        if error := runbook.survey.find_client_error(report):
            description = (
                f"Let this host connect to TCP port {runbook.site.cluster.ports.client} of the members. It reports: "
                f'"{error.text}". {host_steps.NETWORK_CHECKLIST}'
            )
            runbook.add_manual_step(machine, description, "The check etcd of bundlegen-health passes.")
            api_server.is_unverified = True
    for check in obstacles:
        restart = "Then run: " + mark_command("sudo systemctl restart kubelet")
        description = f"Fix what the check {check.name} reports: {check.quotation} {restart}"
        runbook.add_manual_step(machine, description, f"bundlegen-health no longer warns in the check {check.name}.")
        api_server.is_unverified = True


def _may_be_last_api_server(runbook: Runbook, machine: Machine) -> bool:
    """Return whether ``link`` may refuse, because other control planes are listed and none is known to serve.

    The steps repair the control planes in order, so each earlier one that has an API server serves by then.
    """
    machines = runbook.control_planes
    position = machines.index(machine)
    if len(machines) == 1 or machine.api_server is None or machine.api_server.is_stopped:
        return False
    return not any(other.api_server for other in machines[:position]) and not any(
        other.api_server
        and not other.api_server.is_stopped
        and other.report
        and not other.report.has_failed("api-server")
        for other in machines[position + 1 :]
    )


def _apply_files(runbook: Runbook, machine: Machine) -> None:
    """Make an API server use the endpoints and the CA that are installed, and wait for it."""
    api_server = machine.api_server
    if api_server is None:
        return
    if api_server.needs_link:
        description = f"Make the API server and kubeadm use the current members and CA. {BACK_OFF_NOTE}"
        if _may_be_last_api_server(runbook, machine):
            description += " No other control plane is known to serve, so the Kubernetes API may be unavailable."
            _link(runbook, machine, description, "link --accept-downtime")
        else:
            _link(runbook, machine, description)
        api_server.note_link()
    elif api_server.is_unverified:
        description = f"Wait for the API server. {BACK_OFF_NOTE}"
        runbook.add_host_step(machine, description, WAIT_COMMAND, _describe_health(runbook))
        api_server.is_unverified = False


def _join(runbook: Runbook, machine: Machine, sponsor: Machine | None) -> None:
    """Add the steps that make a reinstalled machine a control plane again."""
    name = machine.target.name
    if sponsor is None:
        runbook.add_host_step(
            machine,
            f"Restore the Kubernetes CAs and the service account key (ca.*, front-proxy-ca.* and sa.* in "
            f"{layout.PKI_DIR}) from a backup. No other control plane has them, and new ones would invalidate the "
            "credentials of every node and Pod. If Kubernetes was never set up, skip this step.",
            None,
            "The six files exist.",
        )
        runbook.add_host_step(
            machine,
            "If Secrets are encrypted, restore the encryption configuration from a backup, because they cannot be read "
            f"without it. Add its flag and volume to {layout.KUBEADM_CONFIG}, with the Kubernetes version and any "
            "other setting that was changed outside the specification. kubeadm replaces its ConfigMap with that file.",
            None,
            "The file has the settings of the lost control plane.",
        )
        command = f"kubeadm init --config {layout.KUBEADM_CONFIG} --upload-certs"
        runbook.add_host_step(
            machine, "Set up the control plane.", command, "Your Kubernetes control-plane has initialized successfully!"
        )
        return
    runbook.add_host_step(
        machine,
        f"If Secrets are encrypted, copy the encryption configuration from {sponsor.target.name}, with any other file "
        "that its API server mounts. The new API server gets only the settings in the kubeadm-config ConfigMap, so add "
        "those that exist only in that host's manifests.",
        None,
        f"The files have the same paths as on {sponsor.target.name}.",
    )
    script = f"join-{name}.sh"
    path, local_file = f"{HOST_DIR}/{script}", runbook.site.store.parent / script
    runbook.add_host_step(
        sponsor,
        f"Delete the old node {name}, and write its join command. The file is a secret for two hours.",
        f"{_KUBECTL} delete node {name} --ignore-not-found && (umask 077 && {layout.JOIN_COMMAND} {name} > {path})",
        "Exit status 0.",
        fetch=[Fetch(path, local_file)],
    )
    runbook.add_host_step(
        machine,
        "Join the Kubernetes cluster.",
        f"sh {path} && rm {path} && {WAIT_COMMAND}",
        _describe_health(runbook),
        copy=[local_file],
    )


def _update_unlisted_control_planes(runbook: Runbook) -> None:
    """Add the step for API servers that the specification does not list, if their certificates no longer work."""
    has_new_ca = any(plan.ca_round for plan in runbook.plans.values())
    if has_new_ca or any(certificates.has_expired(runbook, machine) for machine in runbook.machines):
        renewals = (change for change in reversed(runbook.changes) if change.operation in ("renew", "rotate-ca"))
        change = next(renewals, runbook.changes[-1])
        description = (
            "If Kubernetes uses this cluster, give each API server the new etcd certificates. The commands are in "
            f"{runbook.site.output / change.name / layout.RECORD_MARKDOWN}."
        )
        runbook.steps.append(
            OperatorStep(
                place="control-planes", description=description, command=None, expected="The API server is ready."
            )
        )
