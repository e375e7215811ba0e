"""The steps on the control planes that the specification lists.

Their bundles install files but restart nothing. The installer's ``link`` then edits only what connects Kubernetes to
etcd. Its ``apply-config`` lets kubeadm write the manifests, and runs only for an edit of the Kubernetes settings.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Unpack

from bundlegen import layout
from bundlegen.bundle.file_table import RUNTIME_FILES
from bundlegen.procedure import address_change
from bundlegen.procedure.outline import BundleHost, Outline, OutlineHost
from bundlegen.procedure.steps import StepOptions, do_on_hosts, expect_line, format_verb_command, run_bundles
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Step, StepKind

# An API server without etcd crashes repeatedly, and kubelet then delays each start by up to five minutes. Stopping and
# starting may take another minute each. A restart of kubelet would end the delay, but a kubelet whose client
# certificate has expired does not start again.
WAIT_COMMAND: Final = f"{layout.HEALTH_COMMAND} --wait 420"
BACK_OFF_NOTE: Final = "After repeated crashes, kubelet delays the start by up to five minutes."
LINK_DESCRIPTION: Final = "Make the API servers and kubeadm use the current members and CA."

_RENEWAL_NOTE: Final = (
    "They do not renew the certificates of Kubernetes, which by default expire at the same time. Check those with "
    "`sudo kubeadm certs check-expiration`, and renew them as `bundlegen help control-plane` describes."
)
_SETTINGS: Final = "controlPlane.clusterConfiguration."
_UNAFFECTED_BY_FIELD: Final = {
    "controlPlane.endpoint": "existing kubeconfig files, kube-proxy and the `cluster-info` ConfigMap",
    f"{_SETTINGS}caCertificateValidityPeriod": "existing certificates",
    f"{_SETTINGS}certificateValidityPeriod": "existing certificates",
    f"{_SETTINGS}clusterName": "existing kubeconfig files",
    f"{_SETTINGS}dns": "CoreDNS until the next `kubeadm upgrade`",
    f"{_SETTINGS}encryptionAlgorithm": "existing keys",
    f"{_SETTINGS}featureGates": "anything outside the manifests until kubeadm runs again",
    f"{_SETTINGS}imageRepository": "CoreDNS and kube-proxy until the next `kubeadm upgrade`",
    f"{_SETTINGS}networking": "existing nodes, Services, certificates and add-ons",
    f"{_SETTINGS}proxy": "kube-proxy until the next `kubeadm upgrade`",
}
"""For the fields that kubeadm also uses outside the manifests and the ConfigMap, what an edit does not reach."""


def update_control_planes(change: Outline) -> list[Step]:
    """Return the steps that run the control planes' bundles and make Kubernetes use the new files."""
    return [
        *install_files(change),
        *_link_running_hosts(change),
        *apply_config(change),
        # A joining host takes its settings from the ConfigMap, so that must be current.
        *_set_up_new_hosts(change),
        *restart_runtime(change),
    ]


def check_before_removal(change: Outline) -> list[Step]:
    """Return the step that finds out whether the API servers can reach the remaining members, as through a proxy."""
    hosts = [host for host in change.control_plane_hosts if host.after]
    return run_bundles(change, hosts, "Check that the API servers can do without these members.", "preflight")


def install_files(change: Outline) -> list[Step]:
    """Return the step that runs the control planes' bundles, and those by hand on the ones with a new address."""
    note = _RENEWAL_NOTE if change.operation == "renew" else ""
    return [
        *address_change.set_addresses(change),
        *run_bundles(change, change.control_plane_hosts, "Run the control planes' bundles.", note=note),
        *address_change.move_kubernetes(change),
    ]


def link(change: Outline, kind: StepKind, description: str = LINK_DESCRIPTION) -> list[Step]:
    """Return the step that runs ``link`` on the existing control planes. ``kind`` is what it is expected to do."""
    hosts = [host for host in change.control_plane_hosts if host.after or change.operation == "adopt"]
    return _run_after_install(change, hosts, description, "link", kind=kind)


def _run_after_install(
    change: Outline, hosts: Sequence[BundleHost], description: str, *words: str, **options: Unpack[StepOptions]
) -> list[Step]:
    """Return a step that runs a verb through each host's bundle, next to which it can leave its receipt."""
    if change.next_signer and any(field.startswith("trust") for field in change.edited_fields):
        # The hosts may no longer accept the key that has signed these bundles.
        return do_on_hosts(hosts, description, lambda host: format_verb_command(change, host, *words), **options)
    return run_bundles(change, hosts, description, *words, is_installed=True, **options)


def _link_running_hosts(change: Outline) -> list[Step]:
    # These changes promise that nothing restarts. The API server reads its client certificate for every connection,
    # and the members' certificates chain to the old CA until the second round.
    if change.operation == "renew" or change.ca_round == "1":
        return []
    if change.ca_round:
        return link(change, "restart-api-server")
    return link(change, "set-endpoints" if change.members_before and change.has_new_endpoints else "link")


def wait_for_api_servers(hosts: Sequence[OutlineHost]) -> list[Step]:
    """Return the step that waits until each API server reaches etcd."""
    description = "Wait until each API server reaches the members."
    return do_on_hosts(hosts, description, WAIT_COMMAND, kind="wait-for-api-server", parallel=True)


def apply_config(change: Outline) -> list[Step]:
    """Return the step that applies a new Kubernetes version or other settings to working control planes."""
    description, words = "Apply the new Kubernetes settings.", ["apply-config"]
    notes = ["If a setting that is not from the specification would be lost, the command names it and changes nothing."]
    if "kubernetesVersion" in change.edited_fields:
        description, words = "Upgrade the control planes.", ["apply-config", "--upgrade"]
        notes.append(f"It runs `kubeadm upgrade`, unless the host already has {change.kubernetes_version} or later.")
        if not any(host.has_binaries for host in change.control_plane_hosts):
            notes.append(f"Install kubeadm {change.kubernetes_version} just before it, and upgrade kubelet after it.")
    notes += [
        f"The edit of `{field.removeprefix(_SETTINGS)}` has no effect on {unaffected}."
        for field, unaffected in _UNAFFECTED_BY_FIELD.items()
        if any(edited.startswith(field) for edited in change.edited_fields)
    ]
    hosts = _list_reconfigured_hosts(change)
    return _run_after_install(change, hosts, description, *words, kind="apply-config", note=" ".join(notes))


def finish_rollback(change: Outline) -> list[Step]:
    """Return the steps that make Kubernetes use the previous state after all bundles have been rolled back."""
    return [*address_change.move_back(change), *_load_previous_ca(change), *_reapply_previous_config(change)]


def _load_previous_ca(change: Outline) -> list[Step]:
    """Return the step that a bundle's rollback cannot do, because the members still had the new CA at that time."""
    hosts = [host for host in change.control_plane_hosts if host.after and change.ca_round == "now"]
    description = "Make the API servers load the previous CA."
    return do_on_hosts(
        hosts, description, lambda host: format_verb_command(change, host, "link"), kind="restart-api-server"
    )


def _reapply_previous_config(change: Outline) -> list[Step]:
    """Return the step that reverts :func:`apply_config` after the bundles have been rolled back."""
    note = (
        "Kubernetes keeps its version. If the host's installer is now too old for this command, put back the files in "
        f"`{layout.state_dir(change.cluster)}/previous`."
    )
    description = "Then apply the previous Kubernetes settings."
    return do_on_hosts(
        _list_reconfigured_hosts(change),
        description,
        lambda host: format_verb_command(change, host, "apply-config"),
        kind="apply-config",
        note=note,
    )


def _list_reconfigured_hosts(change: Outline) -> list[BundleHost]:
    """Return the existing control planes whose Kubernetes settings the change edits."""
    # The file also changes with the members, and with the version of bundlegen that renders it.
    if not any(field.startswith(("kubernetesVersion", "controlPlane.")) for field in change.edited_fields):
        return []
    return [host for host in change.control_plane_hosts if host.after and layout.KUBEADM_CONFIG in host.replaced_files]


def restart_runtime(change: Outline) -> list[Step]:
    """Return the step that restarts the services whose binaries or settings a bundle replaces."""
    return do_on_hosts(
        [host for host in change.control_plane_hosts if host.replaced_files & RUNTIME_FILES],
        "Restart containerd and kubelet, so that they use the new files.",
        f"systemctl restart containerd kubelet && {WAIT_COMMAND}",
        kind="restart-runtime",
    )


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
