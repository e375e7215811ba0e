"""The notes on which keys a change keeps, and which earlier bundles therefore remain secrets."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

from bundlegen import layout
from bundlegen.change.amendment import Amendment
from bundlegen.change.exposed_ca import get_bundled_ca_key_host
from bundlegen.plan.model import Plan
from bundlegen.store.entries import HistoryEntry


def list_key_notes(plan: Plan, amendment: Amendment, cas: Collection[str], store: Path) -> Iterator[str]:
    """Yield the origin of a new cluster's CA, and the earlier bundles whose keys are valid under ``cas``."""
    if plan.operation.creates_cluster and plan.outcome.name == "new" and plan.cluster.pki.ca_files is None:
        if not amendment.history.builds:
            yield f"{plan.cluster.name} is a new cluster, with a new CA in {store}"
        else:
            yield f"{plan.name} keeps the CA in {store}"
    yield from filter(None, (describe_valid_keys(change, cas) for change in amendment.changes))
    if plan.request.seal and plan.existing_entry is not None and not plan.existing_entry.request.seal:
        yield f"the earlier bundles of {plan.name} contain the same private keys unencrypted; delete every copy of them"


def describe_valid_keys(withdrawn: HistoryEntry, cas: Collection[str]) -> str:
    """Return which private keys in the bundles of a withdrawn change are valid under ``cas``, or an empty string."""
    if withdrawn.public_keys or withdrawn.cas[0] not in cas:
        return ""
    key_host = get_bundled_ca_key_host(withdrawn)
    ca_key = f", including the CA key in {layout.bundle_name(key_host)}" if key_host else ""
    kind = "sealed" if withdrawn.request.seal else "unencrypted"
    return f"the withdrawn bundles of {withdrawn.name} contain {kind} private keys that remain valid{ca_key}"
