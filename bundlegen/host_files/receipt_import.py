"""Import of receipts into the history, so that later builds know which hosts have run a change."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import ConflictError, StoreError
from bundlegen.host_files.next_keys import check_next_keys
from bundlegen.host_files.reader import UnusedFile, read_host_files
from bundlegen.pki.host_keys import fingerprint_key_set
from bundlegen.record.bundle_commands import format_bundle_command
from bundlegen.record.receipts import HostReceipt, ReceiptFile, RejectedReceipt, parse_receipt
from bundlegen.store import history_file
from bundlegen.store.entries import HistoryEntry, ReceiptEntry
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.store import Store
from bundlegen.system.invocation import SPEC, Command


class ImportResult(NamedTuple):
    """The outcome of importing receipts.

    Attributes:
        imported_count: The number of receipts that were new to the store.
        warning: A warning if hosts ran a withdrawn change.
        refusals: Why receipts with invalid next keys were not imported, by the digest of the receipt file.
        notes: Messages about the next keys that were imported or skipped.
    """

    imported_count: int
    warning: str = ""
    refusals: Mapping[str, str] = MappingProxyType({})
    notes: tuple[str, ...] = ()


def read_receipts(paths: Iterable[Path]) -> tuple[list[ReceiptFile | RejectedReceipt], list[UnusedFile]]:
    """Return the receipts in files, archives and directories, including the damaged ones, and the other files.

    Raises:
        UsageError: A path cannot be read, or a directory contains no receipt.
    """
    files = read_host_files(paths, "receipt", "specify receipt files or a directory that contains them")
    receipts: list[ReceiptFile | RejectedReceipt] = [
        RejectedReceipt(receipt=file.name, fault="unreadable", why=file.reason) for file in files.damaged
    ]
    for document in files.documents:
        receipt = parse_receipt(document.name, document.text)
        if isinstance(receipt, RejectedReceipt):
            receipt = receipt.model_copy(update={"why": document.explain(receipt.why)})
        receipts.append(receipt)
    return receipts, [*files.unused, *files.unexpected]


def import_receipts(pki: Path, cluster: str, changes: Iterable[str], receipts: Iterable[ReceiptFile]) -> ImportResult:
    """Add receipts to the history. The caller must have validated them against the records of ``changes``.

    A receipt of a later change, whose rollback also undid one of them, is recorded under that later change. If a host
    ran one of them although it was withdrawn, the change is reinstated unless another one has been built since.

    Raises:
        StoreError: The cluster has no store in ``pki``.
        ConflictError: A receipt is invalid, or is for a bundle that was not built from this store.
    """
    path = pki / cluster
    if not os.path.lexists(path / STORE_JSON):
        raise StoreError(f"there is no store in {path}", hint="use --pki to select the directory that contains it")
    with Store.open(pki, cluster) as store:
        history = store.load_history()
        runs = [(file, _require_known_bundle(history, file.receipt, path)) for file in receipts]
        refusals, notes = _import_next_keys(path, history, runs)
        imported_count = 0
        for file, build in runs:
            if file.file_digest not in refusals and not history.has_receipt(file.receipt.receipt_digest):
                store.append_history(_make_receipt_entry(build.number, file))
                imported_count += 1
        numbers = filter(None, map(layout.parse_change_number, changes))
        warnings = [_reinstate_if_run(store, number) for number in numbers]
        return ImportResult(imported_count, "; ".join(filter(None, warnings)), refusals, notes)


def _import_next_keys(
    store: Path, history: History, runs: Sequence[tuple[ReceiptFile, HistoryEntry]]
) -> tuple[Mapping[str, str], tuple[str, ...]]:
    """Add the valid next keys in the receipts to the history, and return the refusals and notes of an ImportResult."""
    if not any(file.receipt.next_keys for file, _ in runs):
        return {}, ()
    checked = check_next_keys(store, history, runs)
    if checked.entries:
        history_file.append_history(store, checked.entries)
    notes = (
        f"imported the next keys of {entry.host}: {fingerprint_key_set(entry.public_keys)}" for entry in checked.entries
    )
    return checked.refusals, (*notes, *checked.notes)


def _reinstate_if_run(store: Store, number: int) -> str:
    """Reinstate change ``number`` if it was withdrawn, hosts have run it, and no later change exists.

    Returns:
        A warning if hosts ran the withdrawn change, or else an empty string.
    """
    history = store.load_history()
    change, latest = history.find_by_number(number), history.latest
    if change is None or change in history.changes:
        return ""
    hosts = history.hosts_that_ran(change)
    if not hosts:
        return ""
    problem = f"{', '.join(hosts[:4])} ran {change.name}, which was withdrawn"
    bundle = layout.bundle_name(hosts[0])
    command = format_bundle_command(bundle, "rollback", has_verifier=bool(change.spec.get("trust")))
    remedy = f"roll it back on each host ({command}) and import the new receipts"
    if latest is not None and latest.number > number:
        return f"{problem}, and {latest.name} was built without it: {remedy}"
    store.append_history(change)
    return f"{problem}; the change has been reinstated. To discard it, {remedy}"


def _make_receipt_entry(number: int, file: ReceiptFile) -> ReceiptEntry:
    """Convert a receipt of change ``number`` to a history entry, or raise ConflictError if it has invalid values."""
    receipt = file.receipt
    undone = tuple(parsed for parsed in map(layout.parse_change_number, receipt.undone) if parsed is not None)
    values = {**dict(receipt), "number": number, "undone": undone, "file_digest": file.file_digest}
    try:
        return ReceiptEntry.model_validate(values)
    except ValidationError as error:
        raise ConflictError(
            f"a receipt from {receipt.host} contains invalid values", hint="run the command again without that receipt"
        ) from error


def _require_known_bundle(history: History, receipt: HostReceipt, store: Path) -> HistoryEntry:
    """Return the build that produced the bundle of ``receipt``, even if it was later replaced or withdrawn.

    Raises:
        ConflictError: This store did not build the bundle.
    """
    for entry in history.entries:
        if (
            isinstance(entry, HistoryEntry)
            and entry.name == receipt.change
            and receipt.host in entry.hosts
            and entry.hosts[receipt.host].payload_digest == receipt.payload_digest
        ):
            return entry
    raise ConflictError(
        f"{store} has no record of the {receipt.change} bundle that {receipt.host} ran",
        hint=f"use --pki to select the store that built the change, or first run: {Command('build', SPEC)}",
    )
