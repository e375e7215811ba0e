"""The steps that connect the API servers to the recovered cluster."""

from __future__ import annotations

from typing import Final

from bundlegen import layout
from bundlegen.recovery import certificates, hosts
from bundlegen.recovery.result import Fetch, Step
from bundlegen.recovery.runbook import HOST_DIR, Machine, Runbook

_MANIFEST: Final = f"{layout.STATIC_POD_DIR}/kube-apiserver.yaml"
_PARKED_MANIFEST: Final = "/etc/kubernetes/kube-apiserver.yaml"
_STOP: Final = f"test ! -e {_MANIFEST} || mv {_MANIFEST} {_PARKED_MANIFEST}"
_START: Final = f"test ! -e {_PARKED_MANIFEST} || mv {_PARKED_MANIFEST} {_MANIFEST}"
_RESTART_CACHES: Final = "pkill -x 'kube-(controller|scheduler)'; systemctl restart kubelet"
_FORWARD: Final = "echo net.ipv4.ip_forward=1 > /etc/sysctl.d/kubernetes.conf && sysctl -q -w net.ipv4.ip_forward=1"
_KUBECTL: Final = "kubectl --kubeconfig /etc/kubernetes/admin.conf"
_WAIT: Final = f"{layout.HEALTH_COMMAND} --wait 300"
_STOP_DESCRIPTION: Final = "Stop the API server, if there is one, because its cache would not match the restored data."


def stop_api_servers(runbook: Runbook) -> None:
    """Add the steps that stop the API servers before a restore."""
    if not runbook.control_planes:
        runbook.steps.append(
            Step(place="control-planes", description=_STOP_DESCRIPTION, command=_STOP, expected="No output.")
        )
    for machine in runbook.control_planes:
        if _has_api_server(runbook, machine):
            runbook.add_host_step(machine, _STOP_DESCRIPTION, _STOP, "No output.")


def update_control_planes(runbook: Runbook, *, is_restore: bool) -> None:
    """Install the control planes' newest bundles, and make their API servers use them."""
    if not runbook.control_planes:
        _update_unlisted_control_planes(runbook, is_restore=is_restore)
    initialized = [machine for machine in runbook.control_planes if _has_api_server(runbook, machine)]
    changed, has_new_endpoints = [], False
    for machine in initialized:
        step_count = len(runbook.steps)
        has_new_endpoints |= _update_api_server(runbook, machine, is_restore=is_restore)
        if len(runbook.steps) > step_count:
            changed.append(machine)
            runbook.add_host_step(machine, "Wait for the API server.", _WAIT, _describe_health(runbook))
    if has_new_endpoints:
        runbook.add_host_step(
            changed[0],
            "Store the new etcd endpoints in the cluster, for later upgrades and joins.",
            f"kubeadm init phase upload-config kubeadm --config {layout.KUBEADM_CONFIG}",
            "Exit status 0.",
        )
    for machine in runbook.control_planes:
        if machine not in initialized and hosts.needs_bundle(runbook, machine):
            is_new_system = machine.report is None or machine.report.installed is None
            if is_new_system:
                runbook.add_host_step(machine, "Enable IP forwarding, which kubeadm requires.", _FORWARD, "No output.")
            _install(runbook, machine)
            if is_new_system:
                _join(runbook, machine, next(iter(initialized), None))
    if is_restore:
        description = "Restart kubelet, because its cache may be newer than the restored data."
        runbook.steps.append(
            Step(place="nodes", description=description, command="systemctl restart kubelet", expected="No output.")
        )


def _has_api_server(runbook: Runbook, machine: Machine) -> bool:
    if machine.report is None:
        return machine.target.name not in runbook.survey.lost
    return machine.report.api_server is not None


def _describe_health(runbook: Runbook) -> str:
    return f"The API server's connection to {runbook.site.cluster.name} is healthy."


def _install(runbook: Runbook, machine: Machine) -> None:
    change = runbook.get_newest_change(machine)
    runbook.install(machine, change, "Install the control plane's certificates and configuration.")


def _update_api_server(runbook: Runbook, machine: Machine, *, is_restore: bool) -> bool:
    """Add the steps for a control plane that has an API server. Return whether its etcd endpoints change."""
    report = machine.report
    api_server = report.api_server if report else None
    endpoints = api_server.etcd_addresses if api_server else runbook.survey.timeline.current.members.values()
    has_new_endpoints = set(endpoints) != set(runbook.changes[-1].members.values())
    has_new_ca = any(change.ca_round in ("2", "now", "renewal") for change in runbook.list_missed_changes(machine))
    if hosts.needs_bundle(runbook, machine):
        _install(runbook, machine)
    if is_restore or (api_server and api_server.is_parked):
        description = "Start the API server, and restart the components that cache its data."
        runbook.add_host_step(machine, description, f"{_START}; {_RESTART_CACHES}", "No output.")
    elif report is not None and not report.is_kubelet_active:
        runbook.add_host_step(machine, "Start kubelet.", "systemctl start kubelet", "No output.")
    elif has_new_ca and not has_new_endpoints:
        description = "Restart the API server, because it reads the CA only when it starts."
        runbook.add_host_step(machine, description, "pkill -x kube-apiserver", "No output.", exit_codes=(0, 1))
    if has_new_endpoints:
        runbook.add_host_step(
            machine,
            "Point the API server at the members' current addresses.",
            f"kubeadm init phase control-plane apiserver --config {layout.KUBEADM_CONFIG}",
            "Exit status 0.",
        )
    return has_new_endpoints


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
        command = f"kubeadm init --config {layout.KUBEADM_CONFIG} --upload-certs"
        runbook.add_host_step(
            machine, "Set up the control plane.", command, "Your Kubernetes control-plane has initialized successfully!"
        )
        return
    script = f"join-{name}.sh"
    local_file = runbook.site.store.parent / script
    runbook.add_host_step(
        sponsor,
        f"Delete the old node {name}, and write its join command. The file is a secret for two hours.",
        f"{_KUBECTL} delete node {name} --ignore-not-found && (umask 077 && {layout.JOIN_COMMAND} {name} > {script})",
        "Exit status 0.",
        fetch=[Fetch(f"{HOST_DIR}/{script}", local_file)],
    )
    runbook.add_host_step(
        machine,
        "Join the Kubernetes cluster.",
        f"sh {script} && rm {script} && {_WAIT}",
        _describe_health(runbook),
        copy=[local_file],
    )


def _update_unlisted_control_planes(runbook: Runbook, *, is_restore: bool) -> None:
    """Add the steps for API servers that the specification does not list, and that therefore have no bundles."""
    timeline = runbook.survey.timeline
    built = runbook.changes[0 if timeline.needs_adoption else len(timeline.started) :]
    tasks = []
    if any(change.ca_round for change in built) or any(
        certificates.has_expired(runbook, machine) for machine in runbook.machines
    ):
        tasks.append("replace the API server's etcd CA, client certificate and key")
    if set(runbook.changes[-1].members.values()) != set(timeline.current.members.values()):
        tasks.append("update --etcd-servers")
    if tasks:
        runbook.steps.append(
            Step(
                place="control-planes",
                description=f"If Kubernetes uses this cluster, {' and '.join(tasks)}, and then restart the API "
                "server. For the steps, run: bundlegen help control-plane/manual-setup",
                command=None,
                expected="The API server is ready.",
            )
        )
    if is_restore:
        description = "Start the API server, and restart the components that cache its data."
        runbook.steps.append(
            Step(
                place="control-planes",
                description=description,
                command=f"{_START}; {_RESTART_CACHES}",
                expected="No output.",
            )
        )
