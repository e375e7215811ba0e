"""The metadata that a bundle records about itself in bundle.conf."""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.items import PayloadItem


class Lineage(NamedTuple):
    """The change IDs with which a host detects a forked history, and the store's key.

    A bundle of release 0.6 or earlier has no change ID. The start of its payload digest takes that place.

    Attributes:
        change_id: The ID of the bundle's change.
        known_ids: The IDs of the host's earlier bundles.
        withdrawn_ids: The IDs of the host's bundles whose changes were withdrawn.
        started_at: When the history began, in seconds since 1970, or 0 in its first change.
        superseded_number: The highest number of a change of an earlier store that this one replaces. It is 0 if there
            was no earlier store, and None if that is not recorded.
        signing_key: The store's public key, with which the host verifies the next change.
    """

    change_id: str = ""
    known_ids: tuple[str, ...] = ()
    withdrawn_ids: tuple[str, ...] = ()
    started_at: int = 0
    superseded_number: int | None = None
    signing_key: str = ""


class TestedKeys(NamedTuple):
    """The number of keys that a restore test must find, and the revision at which the snapshot has them."""

    number: int
    revision: int


class ChangePosition(NamedTuple):
    """The position of a host's bundle in the history of its cluster.

    Attributes:
        change: The name of the change.
        number: The number of the change.
        operation: The name of the operation.
        after: The latest earlier change that had a bundle for this host.
        required: The latest earlier change that the host must have run.
        members_before: The name and address of each member before this change.
        replaced: The host whose member is replaced.
        removes: The members that this bundle removes, in order.
        ca_round: The round of a CA rotation: ``1``, ``2``, ``now`` or ``renewal``.
        are_control_planes_ready: In a member's bundle of round 2, whether receipts show that every control plane has
            round 1.
        snapshot: The SHA-256 of the snapshot that the cluster is restored from.
        moves_in: Whether the change starts a new cluster from the snapshot of another one.
        restore_revision: The revision at which a restored cluster starts, or 0.
        lineage: The identity of the change and of its predecessors. It is empty until the certificates are issued.
        tested_keys: In a restore test, what the workstation has read from the snapshot, unless it could not.
    """

    change: str = layout.FIRST_CHANGE
    number: int = 1
    operation: str = layout.FIRST_CHANGE
    after: str = ""
    required: str = ""
    members_before: tuple[tuple[str, str], ...] = ()
    replaced: str = ""
    removes: tuple[str, ...] = ()
    ca_round: str = ""
    snapshot: str = ""
    moves_in: bool = False
    restore_revision: int = 0
    lineage: Lineage = Lineage()
    are_control_planes_ready: bool = False
    tested_keys: TestedKeys | None = None


FIRST_POSITION = ChangePosition()
"""The position of every bundle in the first change of a cluster."""


class CertificateDates(NamedTuple):
    """When the newest certificate of a host was issued, and the period in which all its certificates are valid."""

    issued_at: datetime
    not_before: datetime
    not_after: datetime


class BundleMetadata(NamedTuple):
    """The facts about a bundle that do not follow from the specification.

    Attributes:
        position: The position of the bundle in the history.
        dates: The dates of its certificates, or None if it has none, like the base bundle.
        architecture: The architecture of its images as ``uname -m`` prints it, or empty for any.
        sealed: Whether its private keys are encrypted.
        items: The binaries and image archives that it names.
    """

    position: ChangePosition = FIRST_POSITION
    dates: CertificateDates | None = None
    architecture: str = ""
    sealed: bool = False
    items: tuple[PayloadItem, ...] = ()
