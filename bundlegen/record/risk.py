"""The risk of a change, which follows from its effects. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, Literal, TypeAlias

from bundlegen.record import control_planes, root_code
from bundlegen.record.address_change import list_moved_control_planes
from bundlegen.record.formatting import join_with_and, quorum_size
from bundlegen.record.schema import ChangeRecord

Level: TypeAlias = Literal["Low", "Medium", "High"]
_KUBELET_RESTART: Final = (
    "kubelet restarts on one host at a time. If its new settings do not admit etcd, {} is unavailable until the bundle "
    "has rolled back"
)

RISKS: Final[Mapping[str, tuple[Level, str]]] = {
    "restore": ("High", "the cluster is unavailable during the restore, and data written after the snapshot is lost"),
    "move-in": ("High", "all data moves to another etcd cluster, and the Kubernetes API is unavailable meanwhile"),
    "new-ca-at-once": ("High", "the cluster is unavailable during the change"),
    "new-address": ("High", "{} must be moved to another address by hand, with a new certificate and kubeconfig files"),
    "no-quorum": ("High", "the remaining members do not form a quorum, and etcd needs quorum to remove a member"),
    "etcd-outage": ("High", "the cluster is unavailable whenever etcd restarts on a host"),
    "replacement": ("Medium", "the other members must stay healthy until the new member is promoted"),
    "removal": ("Medium", "a removed member cannot rejoin. To use its host again, you must add it as a new member"),
    "etcd-restart": ("Medium", "etcd restarts on one host at a time while the other members keep serving requests"),
    "kubelet-restart": ("Medium", _KUBELET_RESTART),
    "distrust": ("Medium", "any client that still uses its old certificate loses access to etcd"),
    "ca-key-deletion": ("Medium", "{} deletes its copy of the CA key for good"),
    "no-snapshots": ("Medium", "the scheduled snapshots end, and the existing ones stay"),
    "no-signatures": ("Medium", "the hosts no longer require a signature"),
    "api-outage": ("Medium", "the only API server restarts"),
    "test": ("Low", "only the spare machine changes"),
    "new-cluster": ("Low", "the cluster is new and has no clients yet"),
    "new-member": ("Low", "a new member does not vote until it has replicated all data"),
    "control-plane-restart": ("Low", "etcd does not restart"),
}
"""The level of each effect and its reason, from the most serious one. ``{}`` stands for the subject of the effect."""


def describe_risk(effects: Mapping[str, str]) -> str:
    """Return the highest level of the effects, and each reason for more than a low risk.

    Args:
        effects: The subject of each effect, by its key in ``RISKS``.
    """
    risks = [(level, reason, effects[name]) for name, (level, reason) in RISKS.items() if name in effects]
    (level, first, subject), *others = risks or [("Low", "nothing restarts", "")]
    # A name at the start of a sentence keeps its case.
    sentences = (
        (reason if reason.startswith(("etcd", "kubelet")) else reason[0].upper() + reason[1:]).format(subject)
        for other_level, reason, subject in others
        if other_level != "Low"
    )
    return f"{level}: {'. '.join((first.format(subject), *sentences))}."


def list_effects(change: ChangeRecord) -> dict[str, str]:
    """Return the effects of a change for ``describe_risk``."""
    if change.restore_test_of:
        return {"test": ""}
    edits = {edit.field: edit for edit in change.differences if not edit.new}
    moved = list_moved_control_planes(change)
    subjects = {"new-address": moved and join_with_and(moved), "ca-key-deletion": change.ca_key_leaves}
    conditions = {
        "distrust": change.ca_round == "2",
        "no-snapshots": "backup.schedule" in edits,
        "no-signatures": "trust.signer" in edits,
        "control-plane-restart": bool(control_planes.summarize_restarts(change)),
    }
    effects = {name: "" for name, holds in conditions.items() if holds}
    return (
        effects | {name: str(subject) for name, subject in subjects.items() if subject} | dict(_list_downtime(change))
    )


def _list_downtime(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    """Yield what the change does to the members and the API servers. A planned outage covers all their restarts."""
    before, after = len(change.members_before), len(change.member_endpoints)
    if change.moves_in or change.snapshot or change.ca_round == "now":
        yield "move-in" if change.moves_in else "restore" if change.snapshot else "new-ca-at-once", ""
        return
    if not before:
        yield "new-cluster", ""
        return
    if change.added_members:
        yield "new-member", ""
    if change.removed_members:
        yield "removal" if change.leaving_hosts or after >= quorum_size(before) else "no-quorum", ""
    can_spare_member = after - 1 >= quorum_size(after)
    if change.operation == "replace":
        yield "replacement" if can_spare_member else "no-quorum", ""
    restarts = root_code.list_rolling_restarts(change)
    if "etcd" in restarts:
        yield "etcd-restart" if can_spare_member else "etcd-outage", ""
    elif restarts:
        yield "kubelet-restart", "that member" if can_spare_member else "the cluster"
    if len(change.control_planes) == 1 and control_planes.plans_api_server_restart(change):
        yield "api-outage", ""
