"""What a bundle says of itself: its change, the dates of its certificates, and what it carries. Pure."""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from bundlegen import layout


class ChangePosition(NamedTuple):
    """Where a host's bundle stands in the history of its cluster.

    ``after``: the newest earlier change that had a bundle for this host. ``required``: the newest earlier one that must
    have run there. ``members_before``: name and address of each member before this change. ``replaced``: the host whose
    member is replaced. ``removes``: the members that this bundle removes, in order. ``ca_round``: the round of
    ``rotate-ca``. ``snapshot``: the SHA-256 of the one that the cluster is restored from.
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


FIRST_POSITION = ChangePosition()
"""The position of every bundle of a cluster's first change."""


class CertificateDates(NamedTuple):
    """When a host's certificates were issued (the newest of them), and when all of them are valid."""

    issued_at: datetime
    not_before: datetime
    not_after: datetime


class BundleMetadata(NamedTuple):
    """What a bundle says of itself. ``dates`` is None in the bundle for images, which has no certificate.

    ``architecture``: of the images, as ``uname -m`` says it, empty for any; ``images_file``: the file beside the bundle
    that holds them, empty for none; ``sealed``: its keys are encrypted.
    """

    position: ChangePosition = FIRST_POSITION
    dates: CertificateDates | None = None
    architecture: str = ""
    images_file: str = ""
    sealed: bool = False
