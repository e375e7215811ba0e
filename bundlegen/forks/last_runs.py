"""The change that each host has last run, according to every receipt that a store has seen.

A receipt of a change that the history lacks is kept in a file of its own. It therefore causes no merge conflict, and
stops counting against the history as soon as that has the change.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Final, NamedTuple

from pydantic import Field

from bundlegen.errors import StoreError
from bundlegen.store.entries import ID_LENGTH, ReceiptEntry, is_no_op_run
from bundlegen.store.lineage import ChangeGraph, ObservedChange, TracedChange
from bundlegen.store.private_files import make_private_dir, read_private_file, replace_private_file
from bundlegen.store.receipt_order import order_receipts

UNKNOWN_RECEIPTS_DIR: Final = "unknown-receipts"


class UnknownReceipt(ReceiptEntry):
    """A receipt of a change that the history did not have, with the name of that change."""

    change: Annotated[str, Field(pattern=r"^[a-z0-9-]{1,80}$")]

    @property
    def observed_change(self) -> ObservedChange:
        """The change that the receipt shows."""
        return ObservedChange(self.change, self.change_id, (self.payload_digest,))


class Run(NamedTuple):
    """A run on a host. ``change`` is None if the history lacks its change."""

    receipt: ReceiptEntry
    change: TracedChange | None


def keep_unknown_receipt(store: Path, receipt: UnknownReceipt) -> None:
    """Save a receipt in a locked store, unless the store already has it."""
    path = store / UNKNOWN_RECEIPTS_DIR / f"{receipt.receipt_digest[:ID_LENGTH]}.json"
    if not os.path.lexists(path):
        make_private_dir(path.parent)
        replace_private_file(path, f"{receipt.model_dump_json(by_alias=True)}\n".encode())


def load_unknown_receipts(store: Path) -> list[UnknownReceipt]:
    """Return the receipts that :func:`keep_unknown_receipt` has saved, or raise StoreError if one is damaged."""
    receipts = []
    for path in sorted((store / UNKNOWN_RECEIPTS_DIR).glob("[0-9a-f]*.json")):
        try:
            receipts.append(UnknownReceipt.model_validate_json(read_private_file(path)))
        except ValueError:
            raise StoreError(f"{path} is damaged", hint="delete it, and import the hosts' receipts again") from None
    return receipts


def find_last_runs(graph: ChangeGraph, unknown_receipts: Iterable[UnknownReceipt] = ()) -> dict[str, Run]:
    """Return the latest run of each host that changed it and has not been rolled back."""
    history = graph.history
    receipts = history.runs
    if others := [receipt for receipt in unknown_receipts if not history.has_receipt(receipt.receipt_digest)]:
        receipts = order_receipts([*receipts, *others], ReceiptEntry.get_chain_link)
    stacks: dict[str, list[ReceiptEntry]] = {}
    for receipt in receipts:
        stack = stacks.setdefault(receipt.host, [])
        if is_no_op_run(receipt.verb, receipt.outcome):
            continue
        if receipt.outcome == "uninstalled":
            stack.clear()
        elif receipt.outcome == "rolled-back":
            stack[:] = [earlier for earlier in stack if not receipt.is_evidence_for(earlier.number)]
        else:
            stack.append(receipt)
    return {host: Run(stack[-1], graph.find_change_of(stack[-1])) for host, stack in sorted(stacks.items()) if stack}
