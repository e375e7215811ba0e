"""Validation of the next keys in receipts (``pki.keys: host``).

Anyone can write a receipt. Its next keys are therefore accepted only with a signature from the key that the store
certified for the host in the change that the receipt is for.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.pki import host_keys
from bundlegen.pki.host_keys import OfferedKey, OfferError, OfferSubject
from bundlegen.record.receipts import HostReceipt, NextKeys, ReceiptFile
from bundlegen.store.entries import HistoryEntry, HostKeysEntry
from bundlegen.store.history import History
from bundlegen.store.known_keys import KnownKeys
from bundlegen.system import clock


class CheckedNextKeys(NamedTuple):
    """The result of validating the next keys in receipts.

    Attributes:
        entries: The history entries for the keys that are new to the store.
        refusals: The reason why a receipt must be rejected, by the digest of its file.
        notes: One note for each receipt whose keys are ignored because they come too late.
    """

    entries: tuple[HostKeysEntry, ...]
    refusals: dict[str, str]
    notes: tuple[str, ...]


def check_next_keys(
    store: Path, history: History, receipts: Iterable[tuple[ReceiptFile, HistoryEntry]]
) -> CheckedNextKeys:
    """Validate the next keys in receipts, each of which is paired with the build of the change that the host ran."""
    known = KnownKeys(store, history)
    offers = {_identify_offer(offer) for offer in history.key_offers}
    entries, refusals, notes = [], {}, []
    for file, change in receipts:
        receipt = file.receipt
        if receipt.next_keys is None:
            continue
        try:
            entry = _validate_next_keys(receipt, receipt.next_keys, change)
            if _identify_offer(entry) in offers:
                continue
            known.require_unused(entry.public_keys)
        except OfferError as error:
            refusals[file.file_digest] = str(error)
            continue
        # Importing this receipt reinstates its change if that was withdrawn and is the newest one.
        latest = history.latest if history.latest is not None and history.latest.number > change.number else change
        current_keys = latest.public_keys.get(entry.host, {})
        if entry.signed_by in history.stolen_keys:
            notes.append(f"skipped the next keys in {file.name}: the key that signed them was reported as stolen")
        elif entry.signed_by == host_keys.get_signing_key(current_keys):
            offers.add(_identify_offer(entry))
            known.add(entry.host, entry.public_keys)
            entries.append(entry)
        else:
            notes.append(
                f"skipped the next keys in {file.name}: the key that signed them is no longer the current key of "
                f"{entry.host}"
            )
    return CheckedNextKeys(tuple(entries), refusals, tuple(notes))


def _identify_offer(offer: HostKeysEntry) -> tuple[str, ...]:
    return (offer.host, offer.signed_by, *offer.public_keys.values())


def _validate_next_keys(receipt: HostReceipt, next_keys: NextKeys, change: HistoryEntry) -> HostKeysEntry:
    """Return the history entry for the next keys of a receipt, or raise OfferError."""
    installed_keys = change.public_keys.get(receipt.host)
    if installed_keys is None or (receipt.verb, receipt.outcome) != ("install", "installed"):
        raise OfferError("has next keys, although its run did not install certificates for keys of the host")
    role: layout.Role = layout.ROLE_CONTROL_PLANE if receipt.host in change.control_planes else layout.ROLE_MEMBER
    algorithm = str(change.spec.get("pki", {}).get("encryptionAlgorithm"))
    subject = OfferSubject(receipt.cluster, receipt.host, role, algorithm, receipt.payload_digest)
    offer = [OfferedKey(key.name, key.public_key, key.proof) for key in next_keys.offered_keys]
    signing_key = host_keys.get_signing_key(installed_keys)
    statement = host_keys.format_statement(subject, {key.name: key.public_key for key in offer})
    if not host_keys.is_valid_signature(signing_key, next_keys.signature, statement):
        raise OfferError(f"has next keys that are not signed by the current key of {receipt.host}")
    keys = host_keys.validate_offer(subject, offer)
    return HostKeysEntry(host=receipt.host, time=clock.now(), public_keys=dict(keys), signed_by=signing_key)
