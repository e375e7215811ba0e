"""Facts about the PKI store and the output directory that the planner needs in addition to the history."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from bundlegen.pki.catalog import KeySet
from bundlegen.record.status import HostStatus


@dataclass(frozen=True, kw_only=True)
class StoreFacts:
    """Facts that the caller reads from disk before planning an explicitly requested operation.

    Attributes:
        unused_generations: For each host, the first certificate generation that neither a change nor an interrupted
            build has used. For a host that is not listed, the history alone decides.
        hosts_with_lost_certificates: The hosts for which the store no longer has every current certificate.
        host_statuses: The expiry dates of each host. Only ``--within`` needs them; otherwise they are None.
        has_first_round_bundles: Whether the latest change is the first round of a CA rotation and its bundles are
            intact in the output directory.
        renews_ca: Whether the new CA of a requested rotation is a renewed certificate for the active CA's key.
        workstation_keys: For a cluster that switches to ``pki.keys: host``, the public keys that the hosts have now.
            None if they are unknown because only the history is available. Any change may need this fact.
    """

    unused_generations: Mapping[str, int] = field(default_factory=dict)
    hosts_with_lost_certificates: frozenset[str] = frozenset()
    host_statuses: tuple[HostStatus, ...] | None = None
    has_first_round_bundles: bool = False
    renews_ca: bool = False
    workstation_keys: Mapping[str, KeySet] | None = None


NO_FACTS: Final = StoreFacts()
