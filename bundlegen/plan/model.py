"""The plan of a change: everything that is decided before anything is made. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bundlegen import layout
from bundlegen.bundle import member
from bundlegen.pki.catalog import INITIAL_CA, CaSelection, RequiredCertificates
from bundlegen.plan.operations.operation import Operation
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.model import Cluster, HostSpec
from bundlegen.store.entries import HistoryEntry, NamedAddress, Request, StoredMember
from bundlegen.store.history import History


@dataclass(frozen=True)
class Plan:
    """A change that is to be made, for the first time or again.

    ``request``: what the user asked for. ``cluster``: what the bundles are made from. ``before``: the cluster as the
    change before made it; None before the first. ``earlier``: the history until then. ``made``: how the change was made
    before; None for a new one. ``differences``: what it changes in the specification, field by field. ``no_effect``:
    what the specification says otherwise, and no host is told of. ``new_members``: who becomes a member anew.
    ``fresh_token``: what no cluster token had until now.
    ``hosts``: who gets a bundle, in the order in which they are run. ``issues``: by host, the number of the issue
    of its certificates. ``cas``: the CAs in force afterwards.
    """

    operation: Operation
    number: int
    cluster: Cluster
    previous_cluster: Cluster | None
    prior_history: History
    request: Request = field(default_factory=Request)
    existing_entry: HistoryEntry | None = None
    differences: tuple[SpecDifference, ...] = ()
    no_effect_differences: tuple[SpecDifference, ...] = ()
    new_members: frozenset[str] = frozenset()
    fresh_token: str = ""
    hosts: tuple[str, ...] = ()
    cert_generations: Mapping[str, int] = field(default_factory=dict)
    cas: CaSelection = INITIAL_CA

    @property
    def name(self) -> str:
        """What the change is called."""
        return layout.change_name(self.number, self.operation.name)

    @property
    def required_certificates(self) -> RequiredCertificates:
        """The certificates that it needs."""
        return RequiredCertificates(self.cluster, self.cert_generations, self.cas, self.hosts)

    @property
    def added_members(self) -> tuple[str, ...]:
        """The hosts that were no members before, in order."""
        known = set() if self.previous_cluster is None else {host.name for host in self.previous_cluster.hosts}
        return tuple(host.name for host in self.cluster.hosts if host.name not in known)

    @property
    def removed_members(self) -> tuple[str, ...]:
        """The hosts that are no members any more, in the order of before."""
        known = {host.name for host in self.cluster.hosts}
        return (
            ()
            if self.previous_cluster is None
            else tuple(host.name for host in self.previous_cluster.hosts if host.name not in known)
        )

    @property
    def leaving_hosts(self) -> tuple[str, ...]:
        """Those with a bundle that are no members any more, in order: their bundles are made as of before."""
        known = {host.name for host in self.cluster.all_hosts}
        return tuple(name for name in self.hosts if name not in known)

    @property
    def members_before(self) -> tuple[tuple[str, str], ...]:
        """Name and address of each member that there is before it."""
        if self.operation.adopts_cluster:
            return tuple((each.name, each.address) for each in self.cluster.hosts)
        newest = self.prior_history.latest
        there = () if newest is None else tuple((each.name, each.address) for each in newest.members)
        return (*there, *((each.name, each.address) for each in self.possibly_running_former_members))

    @property
    def possibly_running_former_members(self) -> tuple[NamedAddress, ...]:
        """Who left the cluster by an earlier change, and may still be in it.

        A restored cluster has to reckon with them; where nothing else differs, another host takes them out.
        """
        if self.operation.restores_cluster:
            return self.prior_history.possibly_running_members
        return self.prior_history.possibly_listed_members if self.request.by and not self.differences else ()

    @property
    def replaced_members(self) -> frozenset[str]:
        """The members that come anew in it, and were there before. Each gets new keys, however it is born."""
        before = self.prior_history.latest
        if before is None:
            return frozenset()
        if self.existing_entry is None:
            return self.new_members & before.members_by_name.keys()
        issues = self.existing_entry.issues
        return frozenset(
            name for name in before.members_by_name if name in issues and issues[name] != before.issues.get(name)
        )

    @property
    def previous_cas(self) -> tuple[str, ...]:
        """The CAs in force until then, by their fingerprints; none before the first change."""
        return () if self.prior_history.latest is None else self.prior_history.latest.cas

    @property
    def ca_round(self) -> str:
        """Which round of another CA it is: ``1``, ``2``, or ``now`` for all at once; empty if it is none."""
        if not self.operation.rotates_ca:
            return ""
        if self.request.now:
            return "now"
        return "2" if len(self.previous_cas) > 1 else "1"

    def cluster_token(self, base: str) -> str:
        """etcd's initial cluster token. ``base``: that of the store, which a restored cluster must not have again.

        Nor that of a restore that the store does not know, being an older backup: hosts would take this one for done.
        """
        if self.existing_entry is not None:
            return self.existing_entry.token or base
        if self.operation.restores_cluster:
            return f"{base}-{self.number}-{self.fresh_token}"
        return self.previous_cluster_token(base)

    def previous_cluster_token(self, base: str) -> str:
        """The one until then."""
        return base if self.prior_history.latest is None else self.prior_history.latest.token or base

    @property
    def members(self) -> tuple[StoredMember, ...]:
        """The members afterwards, each with what it was born with."""
        if self.existing_entry is not None:
            return self.existing_entry.members
        first_starts = {} if self.prior_history.latest is None else self.prior_history.latest.members_by_name
        born = {name: each for name, each in first_starts.items() if name not in self.new_members}
        joining = member.build_join_bootstraps(self.cluster, born)
        founding = member.build_new_cluster_bootstrap(self.cluster)
        return tuple(
            born.get(host.name) or _member(host, founding if self.operation.starts_cluster else joining[host.name])
            for host in self.cluster.hosts
        )


def _member(host: HostSpec, first_start: member.BootstrapConfig) -> StoredMember:
    return StoredMember(
        name=host.name, address=host.address, initial_cluster=first_start.initial_cluster, state=first_start.state
    )
