"""Collection of the facts that the planner needs from disk. Nothing is written."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path

from bundlegen.change.regeneration import describe_build
from bundlegen.errors import ConflictError
from bundlegen.output.ownership import has_bundles
from bundlegen.pki.catalog import APISERVER_ETCD_CLIENT, CaSelection, RequiredCertificates, host_cert_requests
from bundlegen.plan.decision import Decision, find_repeated_change
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.hints import format_unconfirmed_change_hint
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.status.cluster_status import load_host_statuses
from bundlegen.store import authorities, external_ca, key_pairs
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.inventory import StoreInventory, load_inventory


def load_store_facts(
    decision: Decision, history: History, store: Path, cluster_output: Path, now: datetime
) -> StoreFacts:
    """Read the facts that are needed to plan an explicitly requested operation.

    Args:
        decision: The validated request, which determines the certificates to look for.
        history: The complete history.
        store: The store of the cluster.
        cluster_output: The directory that contains the change directories of the cluster.
        now: The current time.

    Raises:
        StoreError: The store is damaged, or the new CA of a rotation is the active one.
        ConflictError: A rotation to another CA was built recently and is unconfirmed.
    """
    operation, transition = decision
    cluster, replace = transition.cluster, transition.request.replace
    recent = find_repeated_change(history, transition.request, now)
    if recent is not None and operation.rotates_ca and len(recent.cas) == 1 and not replace:
        _require_same_new_ca(recent, cluster, store)
    # The certificates of a recent, unconfirmed change are probably not installed on any host yet.
    settled_history = history if recent is None else history.before_change(recent.number)
    latest = settled_history.latest
    generations, cas, public_keys = (
        ({}, (), {}) if latest is None else (latest.cert_generations, latest.cas, latest.public_keys)
    )
    # After the loss of a store, the hosts have another CA than the first change of the new one.
    is_first_rollout = transition.request.now and transition.request.new and len(settled_history.changes) == 1
    if operation.rotates_ca and len(cas) == 1 and not is_first_rollout:
        authorities.require_different_ca(store, cluster, cas[0])
    # A rotation in one round needs no cross certificate, so it works after the key of the active CA was lost.
    selection = CaSelection(cas, needs_keys=not transition.request.now)
    current_certificates = RequiredCertificates(
        _without_ca_pin(cluster), generations, selection, public_keys=public_keys
    )
    inventory = load_inventory(store, current_certificates, now, expired=True)

    renews_ca = False
    if operation.rotates_ca and len(cas) == 1 and not transition.request.now and inventory.signer is not None:
        renews_ca = authorities.is_ca_renewed(store, cluster, inventory.signer)
        # Once the CA has expired, there is no quorum left for a rolling restart to preserve.
        if renews_ca:
            external_ca.require_ca_valid_at(inventory.signer.certificate, "that hosts trust", now)

    statuses = None
    if transition.request.within is not None and latest is not None and inventory.info is not None:
        statuses = tuple(load_host_statuses(store, inventory.info, settled_history, latest))
    has_first_round_bundles = False
    # With --replace, the first round will be rebuilt, so its existing bundles do not count.
    if recent is not None and operation.rotates_ca and len(recent.cas) > 1 and not replace:
        builds = (describe_build(recent), *recent.earlier_builds)
        has_first_round_bundles = any(has_bundles(cluster_output / recent.name, build) for build in builds)
    return StoreFacts(
        unused_generations={
            host.name: _find_unused_generation(host, cluster, history, store, inventory) for host in cluster.all_hosts
        },
        hosts_with_lost_certificates=frozenset(request.host for request in inventory.missing if request.host),
        host_statuses=statuses,
        renews_ca=renews_ca,
        has_first_round_bundles=has_first_round_bundles,
    )


def _require_same_new_ca(recent: HistoryEntry, cluster: Cluster, store: Path) -> None:
    """Raise ConflictError if a request that would only rebuild the ``recent`` rotation names another external CA."""
    files = cluster.pki.ca_files
    external = None if files is None else external_ca.load_readable_ca(files, store)
    if external is not None and external.fingerprint not in recent.cas:
        raise ConflictError(
            f"{recent.name} was built less than a day ago for another CA, and without receipts, bundlegen cannot tell "
            "whether any host has run it",
            hint=format_unconfirmed_change_hint(cluster.name, recent.name),
        )


def _without_ca_pin(cluster: Cluster) -> Cluster:
    """Return ``cluster`` without ``pki.ca.fingerprint``, which may refer to the CA that a rotation will introduce."""
    ca = cluster.pki.ca and cluster.pki.ca.model_copy(update={"fingerprint": None})
    return cluster.model_copy(update={"pki": cluster.pki.model_copy(update={"ca": ca})})


def _find_unused_generation(
    host: AnyHostSpec, cluster: Cluster, history: History, store: Path, inventory: StoreInventory
) -> int:
    """Return the first certificate generation of ``host`` that is neither in the history nor in the store.

    A build that was killed before it recorded its change leaves certificates behind, which may be old by now.
    """
    generation = max(1, history.next_cert_generation(host.name))
    if cluster.pki.has_host_keys:
        # The location of such a certificate depends on its key, so only the ledger can tell.
        entry = inventory.ledger_contents.latest_entries.get((host.name, APISERVER_ETCD_CLIENT), {})
        last_generation = entry.get("issue")
        return max(generation, last_generation + 1) if isinstance(last_generation, int) else generation
    while inventory.signer is not None and any(
        key_pairs.leaf_dir(store, request, inventory.signer.certificate).exists()
        for request in host_cert_requests(cluster, host, generation)
    ):
        generation += 1
    return generation
