"""The effects of a change on the control planes, derived from its steps for the approval summary."""

from __future__ import annotations

from typing import Final

from bundlegen.record.address_change import describe_address_change
from bundlegen.record.formatting import join_with_and
from bundlegen.record.narrative import Narrative
from bundlegen.record.procedure import PLACE_NAMES
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.step_kinds import STEP_KINDS

_RESTART_SENTENCES: Final = {
    "always": "The API server restarts on {}.",
    "settings": "On {}, the API server, controller manager and scheduler restart if their settings change.",
    "runtime": "containerd and kubelet restart on {}, which may restart the API server.",
    "link": "The API server restarts on {} only if it does not use the current members and CA yet.",
}


def summarize_restarts(change: ChangeRecord) -> str:
    """Return a summary of the restarts on the control planes, or an empty string if there is nothing to report."""
    if change.moves_in:
        return ""
    hosts = {restart: _name_restarting_hosts(change, restart) for restart in _RESTART_SENTENCES}
    if any(names for restart, names in hosts.items() if restart != "link"):
        del hosts["link"]
    sentences = [_RESTART_SENTENCES[restart].format(names) for restart, names in hosts.items() if names]
    if _sets_up_kubernetes(change):
        new_hosts = [host.name for host in change.control_plane_hosts if not host.after]
        sentences.append(f"Kubernetes starts on {join_with_and(new_hosts)}.")
    return " ".join(sentences)


def plans_api_server_restart(change: ChangeRecord) -> bool:
    """Return whether a step restarts an API server that is as the change expects it."""
    has_new_link = bool(change.ca_round or change.added_members or change.removed_members)
    return any(_name_restarting_hosts(change, kind) for kind in _RESTART_SENTENCES if kind != "link" or has_new_link)


def has_steps_besides_bundles(change: ChangeRecord) -> bool:
    """Return whether a step other than the install of a bundle edits files on the control planes."""
    return _sets_up_kubernetes(change) or any(
        step.copies_client_key or STEP_KINDS[step.kind].edits_link or STEP_KINDS[step.kind].restart == "settings"
        for step in change.procedure.implementation
    )


def _sets_up_kubernetes(change: ChangeRecord) -> bool:
    return any(step.kind in ("init-control-plane", "join-control-plane") for step in change.procedure.implementation)


def summarize_downtime(change: ChangeRecord, narrative: Narrative) -> str:
    """Return the downtime that Kubernetes sees: that of etcd, and of an API server that moves or has no peer."""
    for_etcd = f"None for etcd. {narrative.availability}".strip()
    if api_downtime := describe_address_change(change):
        return f"{api_downtime} {f'For etcd: {narrative.downtime}' if narrative.downtime else for_etcd}"
    if narrative.downtime:
        return narrative.downtime
    may_restart = any(_name_restarting_hosts(change, restart) for restart in _RESTART_SENTENCES)
    if len(change.control_planes) > 1 or not may_restart:
        return f"None. {narrative.availability}".strip()
    outage = f"is unavailable {'while' if _name_restarting_hosts(change, 'always') else 'if'} the API server restarts"
    if not change.control_planes:
        return f"{for_etcd} If there is only one control plane, the Kubernetes API {outage}."
    return (
        f"The Kubernetes API {outage}, because there is only one control plane. Expect about five seconds, but "
        "allow a minute. To keep that short, kubelet restarts there too, so that host's Pods may be unready for a "
        f"moment. {for_etcd}"
    )


def summarize_ownership(change: ChangeRecord) -> str:
    """Return a sentence on which settings of Kubernetes the steps change, or an empty string if they change none."""
    kinds = [STEP_KINDS[step.kind] for step in change.procedure.implementation]
    if any(kind.restart == "settings" for kind in kinds):
        return "kubeadm writes the manifests and its ConfigMap again. The step stops if a site's setting would be lost."
    if change.restore_test_of or (not change.moves_in and not any(kind.edits_link for kind in kinds)):
        return ""
    if _sets_up_kubernetes(change) or any(kind.restart == "runtime" for kind in kinds):
        return "On the existing control planes, the API server's settings change only in the link to etcd."
    return "Only the link to etcd changes. All other settings, and the Kubernetes version, stay as they are."


def _name_restarting_hosts(change: ChangeRecord, restart: str) -> str:
    steps = [step for step in change.procedure.implementation if STEP_KINDS[step.kind].restart == restart]
    names = dict.fromkeys(name for step in steps for name in step.hosts or (PLACE_NAMES[step.place],))
    return join_with_and([*names]) if names else ""
