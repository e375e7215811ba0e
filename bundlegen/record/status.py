"""How the clusters of a store are: what ``status`` found, as values. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import NamedTuple

from bundlegen.layout import ROLE_MEMBER, Role
from bundlegen.record.comparison import RecordModel
from bundlegen.record.schema import Timestamp


class HostStatus(RecordModel):
    """One host. ``bundle``: the newest change with a bundle for it; ``ran``: the newest that its receipts say it has
    run, and ``ran_at`` when; None where that is not known.

    ``first_expiry``: when the first of its certificates ends, and ``certificate`` which one that is. Where receipts say
    what it has run, they are those that it then has; otherwise those of the newest change. ``bundle_expiry``: the same
    of its newest bundle, where it has run an older one.
    """

    host: str
    role: Role = ROLE_MEMBER
    address: str | None = None
    bundle: str | None = None
    ran: str | None = None
    ran_at: Timestamp | None = None
    first_expiry: Timestamp
    certificate: str
    bundle_expiry: Timestamp | None = None

    def has_pending_renewal(self, until: datetime) -> bool:
        """Whether what ends by then is renewed by its newest bundle, which it has not run."""
        return self.bundle_expiry is not None and self.first_expiry <= until < self.bundle_expiry


class ClusterStatus(NamedTuple):
    """One cluster. ``newest``: its newest change, empty for a store of bundlegen 0.1 that no build has taken over.

    ``bundles``: the hosts with a bundle of that change, and ``hosts_that_ran`` those of them that have run it, by the
    receipts that the store has. ``ca_expiry``: None for a CA that was brought along, which the store does not have.
    ``validity``: how long new certificates are to be valid.
    ``problem``: why nothing is known of it, in a sentence; everything else is then empty. ``first_command``: what makes
    the first change, where none is in force: they were withdrawn, or the first build was killed.
    """

    name: str
    latest_change: str = ""
    latest_change_number: int = 0
    built_at: datetime | None = None
    hosts_with_bundle: tuple[str, ...] = ()
    hosts_that_ran: tuple[str, ...] = ()
    ca_expiry: datetime | None = None
    hosts: tuple[HostStatus, ...] = ()
    problem: str = ""
    first_change_command: str = ""
    validity: timedelta = timedelta()

    @property
    def leaf_expiry(self) -> datetime | None:
        """When the first certificate of a host ends."""
        return min((host.first_expiry for host in self.hosts), default=None)

    @property
    def first_expiry(self) -> datetime | None:
        """When the first certificate of all ends."""
        return min((end for end in (self.leaf_expiry, self.ca_expiry) if end is not None), default=None)

    def is_due(self, until: datetime) -> bool:
        """Whether one of them ends by then."""
        end = self.first_expiry
        return end is not None and end <= until


def sort_by_urgency(clusters: Iterable[ClusterStatus]) -> tuple[ClusterStatus, ...]:
    """What is due first comes first, and before it all of which nothing is known."""

    def urgency(cluster: ClusterStatus) -> tuple[float, str]:
        end = cluster.first_expiry
        return (end.timestamp() if end else float("-inf"), cluster.name)

    return tuple(sorted(clusters, key=urgency))


def days_left(end: datetime, now: datetime) -> int:
    """Whole days; negative where it has ended."""
    return (end - now) // timedelta(days=1)
