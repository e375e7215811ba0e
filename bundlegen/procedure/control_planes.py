"""The steps on the control planes that the specification lists.

Their bundles install files but restart nothing, so the follow-up steps depend on which files a bundle replaces. Each
bundle also prints them, based on what it finds on its host (``templates/control-plane/next_steps.sh``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.file_table import RUNTIME_FILES
from bundlegen.procedure.outline import Outline, OutlineHost
from bundlegen.procedure.steps import do_on_hosts, expect_line, run_bundles
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Step

# An API server without etcd crashes repeatedly, and kubelet then delays each start by up to five minutes. Stopping and
# starting may take another minute each. A restart of kubelet would end the delay, but a kubelet whose client
# certificate has expired does not start again.
WAIT_COMMAND: Final = f"{layout.HEALTH_COMMAND} --wait 420"
BACK_OFF_NOTE: Final = "After repeated crashes, kubelet delays the start by up to five minutes."
UPLOAD_COMMAND: Final = f"kubeadm init phase upload-config kubeadm --config {layout.KUBEADM_CONFIG}"
SET_ENDPOINTS_COMMAND: Final = f"kubeadm init phase control-plane apiserver --config {layout.KUBEADM_CONFIG}"


def update_control_planes(change: Outline) -> list[Step]:
    """Return the steps that run the control planes' bundles and make Kubernetes use the new files."""
    reconfigured = list_reconfigured(change)
    if change.has_new_endpoints:
        follow_up = [*_set_endpoints(reconfigured), *upload_config(reconfigured)]
    else:
        follow_up = apply_config(change)
    return [*install_files(change), *_set_up_new_hosts(change), *follow_up, *restart_services(change)]


def install_files(change: Outline) -> list[Step]:
    """Return the step that runs the control planes' bundles."""
    # The state of an adopted control plane is unknown, so only its bundle can tell what it needs.
    note = "If a bundle prints a next command, run that too." if change.operation == "adopt" else ""
    return run_bundles(change, change.control_plane_hosts, "Run the control planes' bundles.", note=note)


def list_reconfigured(change: Outline) -> list[OutlineHost]:
    """Return the existing control planes whose kubeadm configuration changes."""
    return [host for host in change.control_plane_hosts if layout.KUBEADM_CONFIG in host.replaced_files]


def _set_endpoints(hosts: Sequence[OutlineHost]) -> list[Step]:
    """Return the step that gives running API servers the members' addresses, one at a time."""
    description = "Point the API servers at the members' current addresses."
    return do_on_hosts(hosts, description, f"{SET_ENDPOINTS_COMMAND} && {WAIT_COMMAND}", kind="set-endpoints")


def wait_for_api_servers(hosts: Sequence[OutlineHost]) -> list[Step]:
    """Return the step that waits until each API server reaches etcd."""
    description = "Wait until each API server reaches the members."
    return do_on_hosts(hosts, description, WAIT_COMMAND, kind="wait-for-api-server", parallel=True)


def upload_config(hosts: Sequence[OutlineHost]) -> list[Step]:
    """Return the step in which the first of ``hosts`` stores the configuration. It needs a working API server."""
    description = "Store the new etcd endpoints in the cluster, for later upgrades and joins."
    return do_on_hosts(hosts[:1], description, UPLOAD_COMMAND, kind="upload-config")


def apply_config(change: Outline) -> list[Step]:
    """Return the steps that apply a new Kubernetes version or other settings to working control planes."""
    hosts = list_reconfigured(change)
    first = [host for host in hosts if host.name == change.control_planes[0].name]
    # The command waits for the first API server to restart, because the other control planes may need it.
    first_command = (
        f"{UPLOAD_COMMAND} && kubeadm init phase control-plane all --config {layout.KUBEADM_CONFIG} && {WAIT_COMMAND}"
    )
    other_command, action, note = "kubeadm upgrade node phase control-plane", "Apply the new configuration to", ""
    if "kubernetesVersion" in change.edited_fields:
        first_command = f"kubeadm upgrade apply {change.kubernetes_version} && {first_command}"
        other_command, action = "kubeadm upgrade node", "Upgrade"
        if not any(host.has_binaries for host in change.control_plane_hosts):
            note = f"Install kubeadm {change.kubernetes_version} before the command, and upgrade kubelet after it."
    others = [host for host in hosts if host not in first]
    return [
        *do_on_hosts(first, f"{action} the first control plane.", first_command, kind="apply-config", note=note),
        *do_on_hosts(others, f"{action} the other control planes.", other_command, kind="apply-config", note=note),
    ]


def restart_services(change: Outline) -> list[Step]:
    """Return the steps that restart the services which read a replaced file only at startup."""
    # kube-apiserver reads its client certificate on every connection, but its CA file only at startup. The first round
    # of a CA rotation needs no restart, because the members' certificates still chain to the old CA.
    has_new_ca = change.ca_round not in ("", "1")
    return [
        *do_on_hosts(
            [host for host in change.control_plane_hosts if host.replaced_files & RUNTIME_FILES],
            "Restart containerd and kubelet, so that they use the new files.",
            f"systemctl restart containerd kubelet && {WAIT_COMMAND}",
            kind="restart-runtime",
        ),
        *do_on_hosts(
            change.control_plane_hosts if has_new_ca else (),
            "Restart the API servers, because they read the CA certificate only at startup.",
            f"pkill -x kube-apiserver; {WAIT_COMMAND}",
            kind="restart-api-server",
            note=BACK_OFF_NOTE,
        ),
    ]


def _set_up_new_hosts(change: Outline) -> list[Step]:
    """Return the steps that make each new host a control plane."""
    new_names = [host.name for host in change.control_plane_hosts if not host.after]
    if not new_names or change.operation == "adopt":
        return []
    steps = []
    sponsor = next((host for host in change.control_planes if host.name not in new_names), None)
    if sponsor is None:
        sponsor, new_names = change.control_planes[0], new_names[1:]
        steps += do_on_hosts(
            [sponsor],
            "Initialize the first control plane.",
            f"kubeadm init --config {layout.KUBEADM_CONFIG} --upload-certs",
            kind="init-control-plane",
            note="" if change.operation == "create" else "Skip this, and the joins, if Kubernetes already runs there.",
            expected_output=expect_line("Your Kubernetes control-plane has initialized successfully!"),
        )
    for name in new_names:
        steps += do_on_hosts(
            [sponsor],
            f"Print the join command of {name}, and then run that command on {name} as root.",
            f"{layout.JOIN_COMMAND} {name}",
            kind="join-control-plane",
            expected_output=(f"kubeadm join {WILDCARD}",),
        )
    return steps
