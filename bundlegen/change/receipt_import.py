"""Receipts that the store takes in: which hosts have run a change is then known to every later build."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import ConflictError, StoreError
from bundlegen.record.receipts import HostReceipt, ReceiptFile
from bundlegen.store import entries as kept
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.store import Store


class TakenIn(NamedTuple):
    """``new``: how many receipts the store did not know. ``warning``: what follows for a change that was withdrawn."""

    imported_count: int
    warning: str = ""


def import_receipts(pki: Path, cluster: str, change: str, receipts: Iterable[ReceiptFile]) -> TakenIn:
    """Add the receipts, which have been judged against the record of ``change``, to the history.

    Those of a later change, whose bundle took this one back as well, are kept as of that change.
    A change that was withdrawn, though a host ran it, counts again if none was made since.
    Raises StoreError if there is no store of the cluster, ConflictError if it knows no such change or bundle.
    """
    path = pki / cluster
    if not os.path.lexists(path / STORE_JSON):
        raise StoreError(f"there is no store in {path}", hint="name the folder of this cluster's store with --pki")
    with Store.open(pki, cluster) as store:
        history = store.load_history()
        number = layout.parse_change_number(change)
        new = 0
        for given in receipts:
            each = given.receipt
            own = layout.parse_change_number(each.change)
            if own is None or not _known(history, each):
                raise ConflictError(
                    f"{path} knows no bundle of {each.change} for {each.host} such as the one that was run",
                    hint="build with the specification first, or name the store that made the change",
                )
            if not history.has_receipt(each.receipt_digest):
                store.append_history(_entry(own, given))
                new += 1
        return TakenIn(new, _withdrawn(store, number) if number else "")


def _withdrawn(store: Store, number: int) -> str:
    """What follows if the change ``number``, of which there are receipts, was withdrawn though hosts run it."""
    history = store.load_history()
    made, newest = history.find_by_number(number), history.latest
    ran = () if made is None else history.hosts_that_ran(made)
    if made is None or not ran or made in history.changes:
        return ""
    said = f"{', '.join(ran[:4])} ran {made.name}, which was withdrawn"
    if newest is not None and newest.number > number:
        return f"{said}, and {newest.name} was made without it: undo it there (rollback), and take in that receipt"
    store.append_history(made)
    return f"{said}: it counts again. To be rid of it, undo it there (rollback) and take in that receipt"


def _entry(number: int, given: ReceiptFile) -> kept.ReceiptEntry:
    receipt = given.receipt
    undone = tuple(each for each in map(layout.parse_change_number, receipt.undone) if each is not None)
    own = {"number": number, "undone": undone, "file_digest": given.file_digest}
    try:
        return kept.ReceiptEntry.model_validate({**dict(receipt), **own})
    except ValidationError as error:
        raise ConflictError(
            f"a receipt of {receipt.host} says what no installer writes", hint="leave it out"
        ) from error


def _known(history: History, receipt: HostReceipt) -> bool:
    """Whether the bundle that the host ran was made from this store, also if the change was made anew or withdrawn."""
    return any(
        isinstance(entry, kept.HistoryEntry)
        and entry.name == receipt.change
        and receipt.host in entry.hosts
        and entry.hosts[receipt.host].payload_digest == receipt.payload_digest
        for entry in history.entries
    )
