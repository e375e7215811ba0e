"""Import of receipts into the history, so that later builds know which hosts have run a change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple, TypeVar

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.forks.last_runs import UnknownReceipt, find_last_runs, keep_unknown_receipt, load_unknown_receipts
from bundlegen.host_files.next_keys import check_next_keys
from bundlegen.plan.hints import make_rebuild_command
from bundlegen.record.receipts import HostReceipt, ReceiptFile
from bundlegen.record.visit import format_rollback_visit
from bundlegen.store import history_file
from bundlegen.store.entries import HistoryEntry, ReceiptEntry, is_no_op_run
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, ObservedChange, TracedChange
from bundlegen.store.store import Store

_MAX_TEXT_LENGTH: Final = 100
_Entry = TypeVar("_Entry", bound=ReceiptEntry)


class ImportResult(NamedTuple):
    """The outcome of importing receipts.

    Attributes:
        imported_count: The number of receipts that were new to the store.
        known_count: The number of those that it already had.
        refusals: Why receipts with invalid next keys were not imported, by the digest of the receipt file.
        notes: Messages about the next keys that were skipped.
    """

    imported_count: int
    known_count: int
    refusals: Mapping[str, str] = MappingProxyType({})
    notes: tuple[str, ...] = ()


def make_receipt_witness(receipt: HostReceipt) -> ObservedChange:
    """Return the change that a receipt shows."""
    return ObservedChange(receipt.change, receipt.change_id, (receipt.payload_digest,))


def import_receipts(
    store: Store, history: History, receipts: Iterable[tuple[ReceiptFile, TracedChange]]
) -> ImportResult:
    """Add receipts to the history, each of which is paired with its change. A refused run is not recorded.

    Raises:
        ConflictError: A receipt has invalid values.
    """
    runs = [(file, _find_build(change, file.receipt)) for file, change in receipts if file.receipt.outcome != "refused"]
    files = {file.file_digest: file for file, _ in runs}
    entries = {
        digest: _make_entry(ReceiptEntry, file)
        for digest, file in files.items()
        if not history.has_receipt(file.receipt.receipt_digest)
    }
    refusals, notes = _import_next_keys(store.path, history, runs)
    if new_entries := [entry for digest, entry in entries.items() if digest not in refusals]:
        history_file.append_history(store.path, new_entries)
    return ImportResult(len(new_entries), len(files.keys() - entries.keys() - refusals.keys()), refusals, notes)


def keep_receipts(store: Store, receipts: Iterable[ReceiptFile]) -> None:
    """Keep receipts that the history cannot take, so that later commands know about them too."""
    for file in receipts:
        if not is_no_op_run(file.receipt.verb, file.receipt.outcome):
            keep_unknown_receipt(store.path, _make_entry(UnknownReceipt, file))


def _find_build(change: TracedChange, receipt: HostReceipt) -> HistoryEntry:
    """Return the build that the host ran, or the latest one if only another copy of the store has that build."""
    builds = (build for build in change.builds if receipt.host in build.hosts)
    return next(
        (build for build in builds if build.hosts[receipt.host].payload_digest == receipt.payload_digest), change.entry
    )


def _import_next_keys(
    store: Path, history: History, runs: Sequence[tuple[ReceiptFile, HistoryEntry]]
) -> tuple[Mapping[str, str], tuple[str, ...]]:
    """Add the valid next keys in the receipts to the history, and return the refusals and notes of an ImportResult."""
    if not any(file.receipt.next_keys for file, _ in runs):
        return {}, ()
    checked = check_next_keys(store, history, runs)
    if checked.entries:
        history_file.append_history(store, checked.entries)
    return checked.refusals, checked.notes


def reinstate_changes(store: Store) -> Iterator[str]:
    """Reinstate the withdrawn changes that hosts have, unless others took their place. Yield a message for each."""
    graph = ChangeGraph(store.load_history())
    runs = find_last_runs(graph, load_unknown_receipts(store.path))
    latest_id = graph.active[-1].id if graph.active else ""
    for change in graph.changes:
        if change.parent != latest_id or graph.is_active(change):
            continue
        descendants = graph.list_descendants(change)
        if hosts := [host for host, run in runs.items() if run.change in descendants]:
            entry, latest_id = change.entry, change.id
            store.append_history(entry)
            # A host that ran a later change may have no bundle in this one.
            example = next(host for host in (*hosts, *entry.hosts) if host in entry.hosts)
            rollback = format_rollback_visit(store.path.name, entry, example)
            subject = (
                entry.name
                if all(runs[host].change is change for host in hosts)
                else f"changes that include {entry.name}"
            )
            yield (
                f"{', '.join(hosts[:4])} ran {subject}, which was withdrawn; the change has been reinstated.\n"
                f"To complete it, return to its specification, and write its bundles again: "
                f"{make_rebuild_command(entry)}\n"
                f"To discard it, roll it back on each host ({rollback}), import the new receipts, and withdraw it again"
            )


def make_receipt_entry(file: ReceiptFile) -> ReceiptEntry:
    """Convert a receipt to its form in the history, or raise ConflictError if it has invalid values."""
    return _make_entry(ReceiptEntry, file)


def _make_entry(model: type[_Entry], file: ReceiptFile) -> _Entry:
    """Convert a receipt to its form in the store, or raise ConflictError if it has invalid values."""
    receipt = file.receipt
    undone = tuple(parsed for parsed in map(layout.parse_change_number, receipt.undone) if parsed is not None)
    number = layout.parse_change_number(receipt.change)
    values = {**dict(receipt), "number": number, "undone": undone, "file_digest": file.file_digest}
    values |= {"operator": receipt.operator[:_MAX_TEXT_LENGTH], "health": receipt.health[:_MAX_TEXT_LENGTH]}
    values["is_configured"] = receipt.is_configured
    try:
        return model.model_validate(values)
    except ValidationError as error:
        raise ConflictError(
            f"a receipt from {receipt.host} contains invalid values", hint="run the command again without that receipt"
        ) from error
