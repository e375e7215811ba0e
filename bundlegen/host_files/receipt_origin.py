"""The receipts that have the cluster's name, but are no evidence about its store."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from bundlegen.host_files.receipt_import import make_receipt_witness
from bundlegen.record.receipts import HostReceipt, ReceiptFile
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, ReceiptEntry
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, Relation

_MOVING_OPERATIONS: Final = ("replace", "restore")
"""The operations that can give a member another address."""


def find_superseded_receipts(graph: ChangeGraph, runs: Sequence[ReceiptFile]) -> set[str]:
    """Return the digests of the receipt files whose changes are from a store that this one replaces."""
    unknown = [file for file in runs if graph.find_change(make_receipt_witness(file.receipt)) is None]
    if not unknown:
        return set()
    history, hosts = graph.history, set(_list_hosts(graph.history))
    known = [entry for entry in history.entries if isinstance(entry, ReceiptEntry)]
    provided = [file.receipt for file in runs if graph.find_change(make_receipt_witness(file.receipt))]
    first_runs: dict[str, datetime] = {}
    for host, ended_at in sorted((run.host, run.ended_at) for group in (known, provided) for run in group):
        first_runs.setdefault(host, ended_at)

    def is_superseded(receipt: HostReceipt) -> bool:
        witness = make_receipt_witness(receipt)
        relation = graph.compare(witness)
        if not relation.is_contrary:
            return relation is Relation.SUPERSEDED
        if witness.may_predate_history and (receipt.host, receipt.address) in hosts:
            return True
        # Only the times are left for such a store. A host that has run one of its changes has moved on for good.
        has_moved_on = receipt.ended_at > first_runs.get(receipt.host, receipt.ended_at)
        is_older = receipt.ended_at < history.builds[0].time
        return history.may_have_unrecorded_predecessor and is_older and not has_moved_on

    return {file.file_digest for file in unknown if is_superseded(file.receipt)}


def find_namesake_receipts(graph: ChangeGraph, runs: Sequence[ReceiptFile]) -> set[str]:
    """Return the digests of the receipt files that are from another cluster with the same name.

    Their change is unknown, and no host of the history has run it. A change of a colleague that brings in a new host
    looks the same, so it counts as this cluster's unless other receipts show that there is a namesake.
    """
    hosts = set(_list_hosts(graph.history))
    names = {name for name, _ in hosts}
    has_own_host = any((file.receipt.host, file.receipt.address) in hosts for file in runs)
    # A rebuilt store does not know the hosts that had left before, whose receipts lie among those of the others.
    superseded = find_superseded_receipts(graph, runs) if has_own_host else set()
    by_change: dict[tuple[str, str], list[ReceiptFile]] = {}
    for file in runs:
        if file.file_digest not in superseded and graph.find_change(make_receipt_witness(file.receipt)) is None:
            by_change.setdefault((file.receipt.change, file.receipt.change_id), []).append(file)
    strangers = [
        file
        for files in by_change.values()
        if hosts.isdisjoint((file.receipt.host, file.receipt.address) for file in files)
        for file in files
    ]
    newcomers = {(file.receipt.host, file.receipt.address) for file in strangers if _is_joining(file.receipt, names)}
    if all((file.receipt.host, file.receipt.address) in newcomers for file in strangers):
        return set()
    return {file.file_digest for file in strangers}


def _list_hosts(history: History) -> Iterator[tuple[str, str]]:
    """Yield the name and the address of each member and control plane in any change."""
    for build in history.builds:
        yield from ((member.name, member.address) for member in build.members)
        for host in build.spec.get("controlPlane", {}).get("hosts", ()):
            yield host["name"], str(host.get("address"))


def _is_joining(receipt: HostReceipt, known_names: set[str]) -> bool:
    """Return whether a receipt is for a later change that can bring a host into the cluster, or to a new address."""
    operation = receipt.change.partition("-")[2]
    is_move = operation in _MOVING_OPERATIONS and receipt.host in known_names
    return make_receipt_witness(receipt).number > FIRST_CHANGE_NUMBER and (operation == "add" or is_move)
