"""The ``restore`` operation."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from bundlegen.bundle.metadata import ChangePosition
from bundlegen.plan.operations.operation import FoundingOperation, is_member_identity
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.plan.transition import Transition
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.flag_fields import EXTRA_ARGS
from bundlegen.spec.model import FLAG_FIELDS, Cluster
from bundlegen.store.entries import NamedAddress, Request
from bundlegen.store.history import History

_TOKEN_FIELD: Final = ("etcd", "initialClusterToken")
_VERSION_DEPENDENT_SECTIONS: Final = (
    EXTRA_ARGS,
    *(field.path for field in FLAG_FIELDS.values()),
    ("kubelet", "extraConfig"),
)


class Restore(FoundingOperation):
    """The re-creation of the whole cluster from a snapshot, possibly on other hosts.

    As the first change, it moves the data of another cluster in. The members can then be given the snapshot when they
    run their bundles, and they derive the cluster token from its checksum and the revision.
    """

    name = "restore"
    is_explicit = True
    always_uses_spec = True
    # The cluster is usually down, so it cannot run another change first.
    can_follow_other_changes = False
    restores_cluster = True

    def check_history(self, history: History, spec: Cluster) -> None:
        """Accept any history. A restore may be the first change, and it may replace every host."""

    def list_rejected_differences(self, transition: Transition) -> Sequence[SpecDifference]:
        """Accept edits to the member list, the cluster token and the versions.

        Only a snapshot from before an upgrade allows a rollback to the previous etcd. That version may not support the
        current flags, so they can change together with it.
        """
        rejected = [edit for edit in transition.differences if not is_member_identity(edit)]
        if any(edit.kind == "version" for edit in rejected):
            rejected = [edit for edit in rejected if not _is_version_dependent(edit)]
        return [edit for edit in rejected if edit.path != _TOKEN_FIELD]

    def find_blockers(self, transition: Transition) -> Iterator[tuple[str, str]]:
        """Reject a fixed cluster token, and versions that the cluster has never had.

        etcd derives member and cluster IDs from the URLs and the token. With the previous token, old members could join
        the restored cluster.
        """
        if self.moves_cluster_in(transition):
            return
        if transition.cluster.etcd.initial_cluster_token is not None:
            yield (
                "etcd.initialClusterToken is set, but a restored cluster needs a token that has never been used",
                "remove the field so that bundlegen generates a new token",
            )
        if any(edit.kind == "version" for edit in transition.differences):
            yield from _find_unused_versions(transition)

    def select_recreated_members(self, request: Request, cluster: Cluster) -> frozenset[str]:
        """Return all members."""
        return frozenset(host.name for host in cluster.hosts)

    def list_eligible_hosts(self, transition: Transition) -> tuple[str, ...]:
        """Return the hosts of ``list_first_hosts``."""
        return self.list_first_hosts(transition, ())

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the members and the control planes, whose installer must make Kubernetes agree with them."""
        return transition.all_host_names

    def list_rekeyed_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the hosts that were not members before. The first change has the first certificates."""
        return () if self.moves_cluster_in(transition) else transition.added_members

    def make_token_suffix(self, transition: Transition, random_token: str) -> str:
        """Return the change number and ``random_token``, unless the change is the first one or has a recorded token.

        The number alone is not enough: a store recovered from an older backup reuses numbers, and hosts would treat
        this restore as already done.
        """
        if self.moves_cluster_in(transition) or transition.existing_entry is not None:
            return ""
        return f"-{transition.number}-{random_token}"

    def list_former_members(self, transition: Transition) -> tuple[NamedAddress, ...]:
        """Return the removed members that may still be running."""
        return transition.prior_history.possibly_running_members

    def adjust_position(
        self, position: ChangePosition, transition: Transition, host: str, hosts: Sequence[str]
    ) -> ChangePosition:
        """Name the snapshot. No earlier change is required, because the host may be a new machine."""
        return position._replace(
            snapshot=transition.request.snapshot, restore_revision=transition.restore_revision, required=""
        )


def _is_version_dependent(edit: SpecDifference) -> bool:
    """Return whether ``edit`` changes a version, or a setting that only some versions support."""
    return edit.kind == "version" or (edit.kind == "setting" and edit.path[:2] in _VERSION_DEPENDENT_SECTIONS)


def _find_unused_versions(transition: Transition) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint for each version that no earlier change used.

    A restore does not run the upgrade checks, so it must not serve as an upgrade.
    """
    cluster = transition.cluster
    earlier = [load_recorded_cluster(change, cluster) for change in transition.prior_history.changes]
    for field, version, used in (
        ("kubernetesVersion", cluster.kubernetes_version, [spec.kubernetes_version for spec in earlier]),
        ("etcd.imageTag", cluster.etcd_tag, [spec.etcd_tag for spec in earlier]),
    ):
        if version not in used:
            yield (
                f"restore can only return to a version that the cluster has previously run, but {field} is {version}",
                f"set {field} to the value that it had when the snapshot was taken: {', '.join(dict.fromkeys(used))}",
            )
