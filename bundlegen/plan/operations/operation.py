"""The base class of all operations, with the default for each decision."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from bundlegen.bundle import member
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.bundle.restart_effects import RestartEffect
from bundlegen.errors import ConflictError, UsageError
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.recorded_spec import drop_removed_control_planes
from bundlegen.plan.transition import Transition
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.differences import DifferenceKind, SpecDifference
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, NamedAddress, Request, StoredMember
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command


class Operation:
    """One kind of change. A subclass overrides the attributes and decisions in which it differs from the default.

    Attributes:
        name: The name used in commands, change names and bundle.conf.
        triggered_by: The kind of specification edit that calls for this operation.
        is_explicit: Whether the operation has its own command, instead of being chosen by ``build``.
        is_known: False for an operation of a newer release, of which only the name is known.
        can_be_skipped: Whether a later bundle includes this change, so that a host may skip it.
        tolerates_skipped: The operations that a host may have skipped before this one, although it normally may not.
        always_uses_spec: Whether the bundles are generated from the user's specification even if no edit affects a
            host. Otherwise the recorded specification is kept in that case.
        can_follow_other_changes: Whether it makes sense to advise applying pending edits before this operation.
        installs_payload: Whether its bundles bring the binaries and images on a host up to date.
        first_install_restarts: The services that restart on a member that had no bundle before.
        creates_cluster: Whether there is no cluster before the change.
        adopts_cluster: Whether the cluster is already running, but has no history.
        restores_cluster: Whether all members are re-created from a snapshot.
        adds_members: Whether members join the cluster.
        removes_members: Whether members leave the cluster.
        replaces_member: Whether one member is re-created or moves to another address.
        rotates_ca: Whether the CA is replaced.
    """

    name: str
    triggered_by: DifferenceKind | None = None
    is_explicit: bool = False
    is_known: bool = True
    can_be_skipped: bool = False
    tolerates_skipped: tuple[str, ...] = ()
    always_uses_spec: bool = False
    can_follow_other_changes: bool = True
    installs_payload: bool = True
    first_install_restarts: tuple[str, ...] = ("kubelet", "etcd")

    # These describe the operation to code outside the planner, such as verify. The planner calls the methods.
    creates_cluster: bool = False
    adopts_cluster: bool = False
    restores_cluster: bool = False
    adds_members: bool = False
    removes_members: bool = False
    replaces_member: bool = False
    rotates_ca: bool = False

    def check_history(self, history: History, spec: Cluster) -> None:
        """Raise ConflictError unless ``history`` allows this operation on the cluster that ``spec`` describes."""
        require_same_cluster(self.require_latest_change(history, spec), spec)

    def require_latest_change(self, history: History, spec: Cluster) -> HistoryEntry:
        """Return the latest change, or raise ConflictError if the history is empty."""
        if history.latest is not None:
            return history.latest
        raise ConflictError(
            f"cannot run {self.name}: the store for {spec.name} has no changes yet",
            hint=f"build the first change: {Command('build', SPEC)}",
        )

    def check_host_count(self, request: Request) -> None:
        """Raise UsageError if ``request`` names the wrong number of hosts."""

    def check_hosts(self, request: Request, cluster: Cluster) -> None:
        """Raise UsageError if the operation cannot be applied to a host that ``request`` names."""
        names = [host.name for host in cluster.all_hosts]
        for name in request.hosts:
            if name not in names:
                hint = did_you_mean(name, names, f"choose one of: {', '.join(names[:7])}")
                raise UsageError(f"{cluster.name} has no host {name!r}", hint=hint)

    def list_rejected_differences(self, transition: Transition) -> Sequence[SpecDifference]:
        """Return the edits to report as errors when the operation is explicitly requested."""
        return transition.differences

    def suggest_remedy(self, difference: SpecDifference) -> str:
        """Return the hint for an edit that calls for this operation but could not be applied, if there is one."""
        return ""

    def find_blockers(self, transition: Transition) -> Iterable[tuple[str, str]]:
        """Return a message and a hint for each reason why the specification does not allow this operation."""
        return ()

    def is_repeat(self, recent: Transition, hosts: Sequence[str], facts: StoreFacts) -> bool:
        """Return whether a request for ``hosts`` repeats the ``recent`` change, which has a bundle for each of them."""
        return True

    def check_ready(self, transition: Transition) -> None:
        """Raise ConflictError if an earlier change must be confirmed before this operation is requested."""

    def can_wait(self, transition: Transition) -> bool:
        """Return whether the build may refuse until the hosts have the earlier changes. A repair must not wait."""
        return False

    def is_routine(self, transition: Transition, requested: tuple[str, ...]) -> bool:
        """Return whether the change brings the defaults that the cluster lacks. A repair does not."""
        return False

    def carry_over_cluster(self, previous: Cluster, spec: Cluster) -> Cluster:
        """Return the specification to record when the operation is explicitly requested and no edit affects a host."""
        return drop_removed_control_planes(previous, spec)

    def select_recreated_members(self, request: Request, cluster: Cluster) -> frozenset[str]:
        """Return the members that are re-created from scratch."""
        return frozenset()

    def recall_recreated_members(self, rebuild: Transition) -> frozenset[str]:
        """Return the members that a recorded change re-creates. Its request may be that of a later build."""
        return frozenset()

    def list_eligible_hosts(self, transition: Transition) -> tuple[str, ...]:
        """Return the hosts that an explicit request can apply to."""
        return transition.all_host_names

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the hosts that run their bundles first, in order. Other hosts follow if something changes on them."""
        return ()

    def list_rekeyed_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the hosts that get a new certificate generation, and therefore new keys."""
        return ()

    def list_cas_after(self, transition: Transition) -> tuple[str, ...]:
        """Return the fingerprints of the CAs that are active after the change."""
        return transition.previous_cas

    def moves_cluster_in(self, transition: Transition) -> bool:
        """Return whether the change starts a new cluster from the snapshot of another one.

        The history, ``change.json`` and ``bundle.conf`` store the answer, so that nothing else has to derive it.
        """
        return self.restores_cluster and transition.previous_cluster is None

    def get_ca_round(self, transition: Transition) -> str:
        """Return the round of the CA rotation, or an empty string if the CA is not rotated."""
        return ""

    def make_token_suffix(self, transition: Transition, random_token: str) -> str:
        """Return the suffix that turns the store's cluster token into a new one, or an empty string to keep it."""
        return ""

    def list_former_members(self, transition: Transition) -> tuple[NamedAddress, ...]:
        """Return the members that left with an earlier change, but that this change must still take into account."""
        return ()

    def list_members_before(self, transition: Transition) -> tuple[tuple[str, str], ...]:
        """Return the name and address of each member before the change, followed by those of former members."""
        previous_change = transition.prior_history.latest
        members: list[StoredMember | NamedAddress] = [] if previous_change is None else [*previous_change.members]
        members += self.list_former_members(transition)
        return tuple((host.name, host.address) for host in members)

    def list_members_after(self, transition: Transition) -> tuple[StoredMember, ...]:
        """Return the members after the change. Existing members keep their original bootstrap settings."""
        if transition.existing_entry is not None:
            return transition.existing_entry.members
        previous_change = transition.prior_history.latest
        previous_members = {} if previous_change is None else previous_change.members_by_name
        kept = {name: stored for name, stored in previous_members.items() if name not in transition.new_members}
        bootstraps = self.build_bootstraps(transition.cluster, frozenset(kept))
        inherited = transition.prior_history.inherited_bootstraps
        members = []
        for host in transition.cluster.hosts:
            if host.name in kept:
                members.append(kept[host.name])
                continue
            initial_cluster, state = inherited.get(host.name, bootstraps[host.name])
            # The settings of a member that has moved since its first start lack its present address.
            if f"{host.name}={member.peer_url(transition.cluster, host)}" not in initial_cluster.split(","):
                initial_cluster, state = bootstraps[host.name]
            members.append(
                StoredMember(name=host.name, address=host.address, initial_cluster=initial_cluster, state=state)
            )
        return tuple(members)

    def build_bootstraps(self, cluster: Cluster, existing: frozenset[str]) -> Mapping[str, member.BootstrapConfig]:
        """Return the bootstrap settings of the members that are not in ``existing``. By default they join in turn."""
        return member.build_join_bootstraps(cluster, existing)

    def adjust_position(
        self, position: ChangePosition, transition: Transition, host: str, hosts: Sequence[str]
    ) -> ChangePosition:
        """Return ``position`` with this operation's fields set for the member ``host``, one of the bundle ``hosts``."""
        return position

    def list_ca_restart_effects(self, transition: Transition) -> tuple[RestartEffect, ...]:
        """Return the effects of replacing the trusted CA, which a preview cannot find by comparing files."""
        return ()

    def render_narrative(self, change: ChangeRecord) -> Narrative:
        """Render the operation-specific text of the change record."""
        from bundlegen.plan.operations.narrative import render_operation_narrative  # plan and status need no record.

        return render_operation_narrative(change)


class FoundingOperation(Operation):
    """An operation whose members all have the initial cluster state ``new``."""

    def build_bootstraps(self, cluster: Cluster, existing: frozenset[str]) -> Mapping[str, member.BootstrapConfig]:
        """Give every member the same settings, which list the whole cluster."""
        return dict.fromkeys((host.name for host in cluster.hosts), member.build_new_cluster_bootstrap(cluster))


def is_member_identity(difference: SpecDifference) -> bool:
    """Return whether ``difference`` concerns only which hosts are members, or a member's address or machine ID."""
    is_machine_id = difference.path[0] == "hosts" and difference.path[-1] == "machineID"
    return is_machine_id or difference.kind in ("member added", "member removed", "member moved")


def require_same_cluster(latest: HistoryEntry, spec: Cluster) -> None:
    """Raise ConflictError if ``spec`` has no member in common with the ``latest`` change.

    Two clusters with the same name would otherwise share a CA and a cluster token.
    """
    if latest.has_any_member((host.name, host.address) for host in spec.hosts):
        return
    hosts = ", ".join(f"{host.name}={host.address}" for host in latest.members[:3])
    if len(latest.members) > 3:
        hosts += ", …"
    raise ConflictError(
        f"the store for {spec.name} belongs to a cluster whose hosts ({hosts}) are not in this specification",
        hint="give this cluster a different name, or use --pki to select the correct store; if the whole cluster "
        f"has moved to new hosts, run: {Command('restore', SPEC, '--snapshot', 'FILE')}",
    )
