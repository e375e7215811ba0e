"""The results of ``bundlegen status``: the state of each cluster and host in a store."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import NamedTuple

from bundlegen.layout import ROLE_MEMBER, Role
from bundlegen.record.base_model import RecordModel, Timestamp
from bundlegen.record.open_steps import OpenSteps
from bundlegen.store.history import History
from bundlegen.store.snapshots import RestoreProof


class HostStatus(RecordModel):
    """The state of one host. A value is null if it is not known.

    Attributes:
        bundle: The latest change that has a bundle for the host.
        ran: The latest change that the host has run, according to its receipts.
        ran_at: When the host ran that change.
        first_expiry: The earliest expiry of the host's certificates. These are the certificates of the change that it
            has run or, without receipts, those of the latest change.
        certificate: The certificate that expires first.
        bundle_expiry: The earliest certificate expiry in the host's latest bundle, if the host still runs an older one.
        key_fingerprint: With ``pki.keys: host``, the fingerprint of the keys that the host's latest bundle certifies.
        next_key_fingerprint: The fingerprint of the new keys that a renewal would certify, if the store has any.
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
    key_fingerprint: str | None = None
    next_key_fingerprint: str | None = None

    def has_pending_renewal(self, until: datetime) -> bool:
        """Return whether a certificate expires by ``until`` and a bundle that has not run yet would renew it."""
        return self.bundle_expiry is not None and self.first_expiry <= until < self.bundle_expiry


class ClusterStatus(NamedTuple):
    """The state of one cluster.

    Attributes:
        latest_change: The name of the latest change. Empty for a store from bundlegen 0.1 that no build has migrated.
        hosts_with_bundle: The hosts that have a bundle in the latest change.
        hosts_that_completed: Those of them whose run of it succeeded, according to the imported receipts.
        ca_expiry: When the CA expires. None for an external CA, which is not in the store.
        problem: Why the cluster's store could not be read. If set, all other fields except the name are empty.
        contradiction: The evidence against the history and the ways out, if there is any.
        warnings: The warnings about the clock and the files of the store.
        is_not_ready: Whether the problem is only that the store must be decrypted, merged or made private.
        is_newer: Whether the problem is that a newer bundlegen wrote the store.
        first_change_command: The command that builds the first change, if the cluster has no active change because
            all were withdrawn or the first build was interrupted.
        validity: The validity period of newly issued certificates.
        open_steps: The steps after the bundles that no receipt confirms.
        open_tickets: A sentence for each ticket of an earlier change that some host has yet to complete.
        unmet_preconditions: What the receipts show to be lacking for a change that is built, each with its remedy.
        missing_files: The files that the history needs and the store lacks, relative to the store.
        restore_proof: The most recent restore test that has passed, if any.
        backup_reminder: The reminder that the store has changed since its last backup, if it has.
        history: The history that all this was read from.
    """

    name: str
    latest_change: str = ""
    latest_change_number: int = 0
    built_at: datetime | None = None
    hosts_with_bundle: tuple[str, ...] = ()
    hosts_that_completed: tuple[str, ...] = ()
    ca_expiry: datetime | None = None
    hosts: tuple[HostStatus, ...] = ()
    problem: str = ""
    is_newer: bool = False
    is_not_ready: bool = False
    first_change_command: str = ""
    validity: timedelta = timedelta()
    contradiction: str = ""
    warnings: tuple[str, ...] = ()
    open_steps: OpenSteps = OpenSteps()
    open_tickets: tuple[str, ...] = ()
    unmet_preconditions: tuple[str, ...] = ()
    missing_files: tuple[str, ...] = ()
    restore_proof: RestoreProof | None = None
    backup_reminder: str | None = None
    history: History | None = None

    @property
    def leaf_expiry(self) -> datetime | None:
        """The earliest expiry of any host certificate, or None if there are no hosts."""
        return min((host.first_expiry for host in self.hosts), default=None)

    @property
    def first_expiry(self) -> datetime | None:
        """The earliest expiry of any host or CA certificate, or None if none is known."""
        return min((expiry for expiry in (self.leaf_expiry, self.ca_expiry) if expiry is not None), default=None)

    def is_due(self, until: datetime) -> bool:
        """Return whether any host or CA certificate expires by ``until``."""
        expiry = self.first_expiry
        return expiry is not None and expiry <= until


def sort_by_urgency(clusters: Iterable[ClusterStatus]) -> tuple[ClusterStatus, ...]:
    """Sort clusters by earliest certificate expiry. Clusters with an unknown expiry come first."""

    def sort_key(cluster: ClusterStatus) -> tuple[float, str]:
        expiry = cluster.first_expiry
        return (expiry.timestamp() if expiry else float("-inf"), cluster.name)

    return tuple(sorted(clusters, key=sort_key))


def days_left(expiry: datetime, now: datetime) -> int:
    """Return the number of full days from ``now`` until ``expiry``, which is negative after the expiry."""
    return (expiry - now) // timedelta(days=1)
