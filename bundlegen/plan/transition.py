"""The states of a cluster before and after a change."""

from __future__ import annotations

from dataclasses import dataclass

from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History


@dataclass(frozen=True, kw_only=True)
class Transition:
    """The starting point and the target of a change. An operation derives its decisions from this.

    Attributes:
        number: The number of the change.
        cluster: The specification after the change, from which the bundles are generated.
        previous_cluster: The specification before the change, or None for the first change.
        prior_history: The history before the change.
        request: What the user asked for on the command line.
        existing_entry: The history entry of the change if it is being rebuilt, or None for a new change.
        differences: The edits to the specification that affect a host.
        no_effect_differences: The edits that affect no host and are therefore ignored.
        new_members: The members that this change re-creates from scratch.
        renews_ca: Whether the change replaces the CA certificate with a renewed one for the same key.
        restore_revision: The revision at which a restored cluster starts, or 0.
    """

    number: int
    cluster: Cluster
    previous_cluster: Cluster | None
    prior_history: History
    request: Request
    existing_entry: HistoryEntry | None = None
    differences: tuple[SpecDifference, ...] = ()
    no_effect_differences: tuple[SpecDifference, ...] = ()
    new_members: frozenset[str] = frozenset()
    renews_ca: bool = False
    restore_revision: int = 0

    @property
    def all_host_names(self) -> tuple[str, ...]:
        """The members after the change, followed by the control planes, which depend on them."""
        return tuple(host.name for host in self.cluster.all_hosts)

    @property
    def member_names(self) -> tuple[str, ...]:
        """The members after the change, in the order of the specification."""
        return tuple(host.name for host in self.cluster.hosts)

    @property
    def previous_member_names(self) -> tuple[str, ...]:
        """The members in the previous specification, in its order."""
        return () if self.previous_cluster is None else tuple(host.name for host in self.previous_cluster.hosts)

    @property
    def added_members(self) -> tuple[str, ...]:
        """The members that the previous specification did not have."""
        previous_members = set(self.previous_member_names)
        return tuple(name for name in self.member_names if name not in previous_members)

    @property
    def removed_members(self) -> tuple[str, ...]:
        """The members that only the previous specification had."""
        members = set(self.member_names)
        return tuple(name for name in self.previous_member_names if name not in members)

    @property
    def previous_cas(self) -> tuple[str, ...]:
        """The fingerprints of the CAs that are active before the change."""
        previous_change = self.prior_history.latest
        return () if previous_change is None else previous_change.cas
