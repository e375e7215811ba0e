"""The plan of a change: everything that is decided before anything is issued or written."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from bundlegen import layout
from bundlegen.bundle.file_declaration import PlannedFile
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.outcome import Outcome
from bundlegen.plan.transition import Transition
from bundlegen.spec.model import AnyHostSpec
from bundlegen.store.entries import HistoryEntry, NamedAddress, StoredMember


@dataclass(frozen=True, kw_only=True)
class HostPlan:
    """The part of a plan that concerns one host with a bundle.

    Attributes:
        host: The host.
        is_leaving: Whether the host leaves the cluster. Its bundle is then generated from the previous specification.
        position: The position of its bundle in the history.
        files: Every file that its bundle installs, with destination, mode and restart effect.
    """

    host: AnyHostSpec
    is_leaving: bool
    position: ChangePosition
    files: tuple[PlannedFile, ...]


@dataclass(frozen=True, kw_only=True)
class Plan(Transition):
    """The contents of a change, as :func:`bundlegen.plan.planner.plan_change` decides them.

    Attributes:
        operation: The kind of change.
        outcome: What the build does: whether the change is new, and otherwise what becomes of the earlier build.
        host_plans: The plan for each host with a bundle, by name, in the order in which the bundles are run.
        required_certificates: The certificates that the bundles need. The store issues those that it does not have.
        members: The members after the change, with their bootstrap settings.
        members_before: The name and address of each member before the change, including former members that may still
            be running.
        possibly_running_former_members: The members that an earlier change removed, and that this change has to take
            into account because no receipt confirms their removal.
        ca_round: The round of a CA rotation (``1``, ``2``, ``now`` or ``renewal``), or empty for other operations.
        token_suffix: What a new restore appends to the store's cluster token. Empty for other changes.
        seals_snapshot: Whether the snapshot of a restore travels sealed, which depends on whether the build has it.
        hosts_with_lost_code: The hosts that get a new unlock code, because the store has lost theirs.
        recorded_builds: The builds of this change that the history has, including those that were replaced.
    """

    operation: Operation
    outcome: Outcome
    host_plans: Mapping[str, HostPlan]
    required_certificates: RequiredCertificates
    members: tuple[StoredMember, ...]
    members_before: tuple[tuple[str, str], ...]
    possibly_running_former_members: tuple[NamedAddress, ...]
    ca_round: str
    token_suffix: str
    seals_snapshot: bool = False
    hosts_with_lost_code: frozenset[str] = frozenset()
    recorded_builds: tuple[HistoryEntry, ...] = ()

    @property
    def name(self) -> str:
        """The name of the change, such as ``2-configure``."""
        return layout.change_name(self.number, self.operation.name)

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts that get a bundle, in the order in which the bundles are run."""
        return tuple(self.host_plans)

    @property
    def leaving_hosts(self) -> tuple[str, ...]:
        """The hosts whose bundle removes them from the cluster."""
        return tuple(name for name, host_plan in self.host_plans.items() if host_plan.is_leaving)

    @property
    def ca_key_leaves(self) -> str:
        """The host whose bundle deletes its copy of the CA key, or an empty string."""
        host = self.previous_cluster and self.previous_cluster.ca_key_host
        return host if host and host in self.host_plans and host != self.cluster.ca_key_host else ""

    @property
    def has_payload_file(self) -> bool:
        """Whether the steps can take the shared payload file from the change directory."""
        return self.request.thin

    @property
    def cert_generations(self) -> Mapping[str, int]:
        """The certificate generation of each host after the change."""
        return self.required_certificates.cert_generations

    @property
    def moves_in(self) -> bool:
        """Whether the change starts a new cluster from the snapshot of another one."""
        return self.operation.moves_cluster_in(self)

    def cluster_token(self, store_token: str) -> str:
        """Return etcd's initial cluster token after this change, given the token that the store was created with."""
        if self.existing_entry is not None:
            return self.existing_entry.token or store_token
        if self.token_suffix:
            return f"{store_token}{self.token_suffix}"
        return self.previous_cluster_token(store_token)

    def previous_cluster_token(self, store_token: str) -> str:
        """Return the cluster token in use before this change, given the token that the store was created with."""
        previous_change = self.prior_history.latest
        return store_token if previous_change is None else previous_change.token or store_token
