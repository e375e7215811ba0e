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
        sentence = f"The API server restarts on {hosts}."
    elif hosts := _name_restarting_hosts(change, "settings"):
        sentence = f"On {hosts}, the API server, controller manager and scheduler restart if their settings change."
    elif hosts := _name_restarting_hosts(change, "runtime"):
        sentence = f"containerd and kubelet restart on {hosts}, which may restart the API server."
    elif hosts := _name_restarting_hosts(change, "link"):
        return f"The API server restarts on {hosts} only if it does not use the current members and CA yet."
    else:
        return ""
    if len(change.control_planes) == 1 and change.operation != "restore":
        sentence += " With one control plane, the Kubernetes API is unavailable during that restart."
    return sentence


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
