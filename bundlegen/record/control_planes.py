"""The effects of a change on the control planes, derived from its steps for the approval summary."""

from __future__ import annotations

from bundlegen.record.formatting import join_with_and
from bundlegen.record.procedure import PLACE_NAMES
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.step_kinds import STEP_KINDS


def summarize_restarts(change: ChangeRecord) -> str:
    """Return a sentence that names the API servers that restart, or an empty string."""
    if change.moves_in:
        return ""
    if hosts := _name_restarting_hosts(change, "always"):
        return f"The API server restarts on {hosts}."
    if hosts := _name_restarting_hosts(change, "settings"):
        return f"On {hosts}, the API server, controller manager and scheduler restart if their settings change."
    if hosts := _name_restarting_hosts(change, "runtime"):
        return f"containerd and kubelet restart on {hosts}, which may restart the API server."
    if hosts := _name_restarting_hosts(change, "link"):
        return f"The API server restarts on {hosts} only if it does not use the current members and CA yet."
    return ""


def extend_downtime(change: ChangeRecord, etcd_downtime: str) -> str:
    """Return the downtime that Kubernetes sees: that of etcd, and the restart of an API server that has no peer."""
    if len(change.control_planes) > 1 or not etcd_downtime.startswith("None"):
        return etcd_downtime
    if _name_restarting_hosts(change, "always"):
        outage = "is unavailable while the API server restarts"
    elif _name_restarting_hosts(change, "settings") or _name_restarting_hosts(change, "runtime"):
        outage = "is unavailable if the API server restarts"
    else:
        return etcd_downtime
    for_etcd = etcd_downtime.replace("None", "None for etcd", 1)
    if not change.control_planes:
        return f"{for_etcd} If there is only one control plane, the Kubernetes API {outage}."
    return f"The Kubernetes API {outage}, because there is only one control plane. Allow a minute. {for_etcd}"


def summarize_ownership(change: ChangeRecord) -> str:
    """Return a sentence on which settings of Kubernetes the steps change, or an empty string if they change none."""
    kinds = [STEP_KINDS[step.kind] for step in change.procedure.implementation]
    if any(kind.restart == "settings" for kind in kinds):
        return "kubeadm writes the manifests and its ConfigMap again. The step stops if a site's setting would be lost."
    if change.moves_in or any(kind.edits_link for kind in kinds):
        return "Only the link to etcd changes. All other settings, and the Kubernetes version, stay as they are."
    return ""


def _name_restarting_hosts(change: ChangeRecord, restart: str) -> str:
    steps = [step for step in change.procedure.implementation if STEP_KINDS[step.kind].restart == restart]
    names = dict.fromkeys(name for step in steps for name in step.hosts or (PLACE_NAMES[step.place],))
    return join_with_and([*names]) if names else ""
