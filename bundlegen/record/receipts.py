"""Receipts, judged against the change they claim to be of. Pure.

A receipt is JSON that a host wrote and people carried: nothing in it is believed that the record contradicts. Its own
digest shows damage and careless editing; the digest of the receipt before, which each names, shows what was put in
between. Neither is a signature: who can write on the host can write a receipt.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal, NamedTuple, TypeAlias

from pydantic import Field, ValidationError

from bundlegen import layout
from bundlegen.record.comparison import RecordModel, Sha256Hex
from bundlegen.record.schema import ChangeRecord, RecordHost, Timestamp
from bundlegen.store.entries import is_no_op_run, order_receipts
from bundlegen.system.json_model import JsonModel

_SEAL: Final = re.compile(r'  "receiptDigest": "([0-9a-f]{64})"\n}\n\Z')
MAX_RECEIPT_BYTES: Final = 1 << 20

Fault: TypeAlias = Literal["unreadable", "altered", "foreign", "replayed"]
State: TypeAlias = Literal["installed", "failed", "undone", "missing"]


class Changed(JsonModel):
    """A file that the run changed: hashes before and after, None if there was none."""

    path: str
    before: str | None
    after: str | None
    mode: str | None


class HostReceipt(JsonModel):
    """What a host says of one run (templates/install/transaction/receipt.sh)."""

    format: Literal[1]
    cluster: str
    change: str
    host: str
    address: str
    payload_digest: Sha256Hex
    verb: str
    started_at: Timestamp
    ended_at: Timestamp
    exit_code: int
    outcome: str
    error: str
    machine_id: str
    undone: tuple[str, ...] = Field(default=(), description="the changes that this run took back, newest first")
    changed: tuple[Changed, ...]
    previous_receipt_digest: Sha256Hex | None
    receipt_digest: Sha256Hex = Field(description="SHA-256 of everything before the line that names it")


class RejectedReceipt(RecordModel):
    """A receipt that does not count, and why."""

    receipt: str
    fault: Fault
    why: str


class HostOutcome(RecordModel):
    """What is known of one host. ``receipt`` names the file that says it."""

    host: str
    state: State
    receipt: str | None = None
    ended_at: Timestamp | None = None
    words: str
    payload_digest: str | None = None
    days_to_first_expiry: int


class ReceiptFile(NamedTuple):
    """A receipt as it was given. ``name``: of its file; ``file_digest``: the SHA-256 by which the next one names it."""

    name: str
    receipt: HostReceipt
    file_digest: str


class ReconcileResult(NamedTuple):
    """The whole answer. ``counted``: the receipts that do, in the order of their runs; also those of later changes
    whose bundles have taken this one back.

    ``others``: how many are of other changes of the cluster; a host keeps all its receipts in one folder. ``strays``:
    the files that are no receipts at all.
    """

    hosts: tuple[HostOutcome, ...]
    rejected: tuple[RejectedReceipt, ...]
    accepted: tuple[ReceiptFile, ...] = ()
    other_change_count: int = 0
    non_receipt_files: tuple[str, ...] = ()

    @property
    def is_complete(self) -> bool:
        """Every host has run its bundle with success, and no receipt was refused."""
        return not self.rejected and all(each.state == "installed" for each in self.hosts)


@dataclass
class _Seen:
    """What earlier receipts were, so that a second of the same is noticed."""

    digests: dict[str, str] = field(default_factory=dict)
    machines: dict[str, str] = field(default_factory=dict)
    followers: dict[tuple[str, str, str | None], str] = field(default_factory=dict)


def reconcile_receipts(change: ChangeRecord, given: Iterable[tuple[str, bytes]], now: datetime) -> ReconcileResult:
    """Judge the receipts ``given`` as (name, content) against ``change``."""
    refused: list[RejectedReceipt] = []
    read: list[ReceiptFile] = []
    strays: list[str] = []
    for name, content in given:
        found = _read(name, content)
        if _is_stray(content):
            strays.append(name)
        elif isinstance(found, RejectedReceipt):
            refused.append(found)
        else:
            read.append(found)
    hosts = {host.name: host for host in change.hosts}
    seen = _Seen()
    counted: list[ReceiptFile] = []
    others: list[ReceiptFile] = []
    for each in order_receipts(read, _link):
        later = each.receipt.cluster == change.cluster and each.receipt.change != change.change
        if later and change.change not in each.receipt.undone:
            others.append(each)
            continue
        wrong = next(_repeated(each, seen) if later else _faults(change, hosts, each, seen), None)
        if wrong:
            refused.append(RejectedReceipt(receipt=each.name, fault=wrong[0], why=wrong[1]))
        else:
            counted.append(each)
    known = frozenset(each.file_digest for each in (*counted, *others))
    outcomes = tuple(_outcome(host, counted, known, now) for host in change.hosts)
    return ReconcileResult(outcomes, tuple(refused), tuple(counted), len(others), tuple(strays))


def _link(given: ReceiptFile) -> tuple[tuple[datetime, datetime], str, str | None]:
    receipt = given.receipt
    return (receipt.started_at, receipt.ended_at), given.file_digest, receipt.previous_receipt_digest


def _is_stray(content: bytes) -> bool:
    """Whether it is something else than a receipt, and not what is left of one: that begins as one, or with nothing."""
    text = content.decode("utf-8-sig", "replace").strip("\0 \t\r\n")
    if not text or (text[0] != "{" and "receiptDigest" not in text):
        return bool(text)
    try:
        return len(content) <= MAX_RECEIPT_BYTES and not json.loads(text).keys() & {"payloadDigest", "receiptDigest"}
    except (ValueError, RecursionError):
        return False


def _read(name: str, content: bytes) -> ReceiptFile | RejectedReceipt:
    if len(content) > MAX_RECEIPT_BYTES:
        return RejectedReceipt(receipt=name, fault="unreadable", why=f"is larger than {MAX_RECEIPT_BYTES >> 20} MiB")
    try:
        # Ticket systems and editors turn line ends; that alters no word of it.
        text = content.decode("utf-8-sig").replace("\r\n", "\n").rstrip() + "\n"
        receipt = HostReceipt.model_validate_json(text)
    except (UnicodeDecodeError, ValidationError, ValueError):
        return RejectedReceipt(receipt=name, fault="unreadable", why="is not a whole receipt")
    seal = _SEAL.search(text)
    if seal is None or hashlib.sha256(text[: seal.start()].encode()).hexdigest() != seal[1]:
        return RejectedReceipt(receipt=name, fault="altered", why="its content is not what its own digest says")
    return ReceiptFile(name, receipt, hashlib.sha256(text.encode()).hexdigest())


def _faults(
    change: ChangeRecord, hosts: dict[str, RecordHost], given: ReceiptFile, seen: _Seen
) -> Iterator[tuple[Fault, str]]:
    """Why a receipt does not count. Who asks takes the first reason: what follows rests on the rest being right."""
    receipt, host = given.receipt, hosts.get(given.receipt.host)
    if receipt.cluster != change.cluster:
        yield "foreign", f"is of the change {receipt.change} of cluster {receipt.cluster}"
    if host is None:
        yield "foreign", f"is of {receipt.host}, which is no host of this change"
        return
    if receipt.address != host.address:
        yield "foreign", f"is of an address {receipt.address}; {host.name} has {host.address}"
    if receipt.payload_digest != host.payload_digest:
        yield "foreign", f"{host.name} ran another bundle (payload {receipt.payload_digest}) than this change's"
    if receipt.ended_at < receipt.started_at:
        yield "altered", "ends before it starts"
    for path in _placed_otherwise(receipt, host):
        yield "altered", f"says {path} was placed as something else than the bundle holds"
    yield from _repeated(given, seen)
    if receipt.ended_at < min(each.not_before for each in host.certificates):
        yield "replayed", "is dated before this change's certificates begin"
    owner = seen.machines.setdefault(receipt.machine_id, receipt.host) if receipt.machine_id else receipt.host
    if owner != receipt.host:
        yield "replayed", f"comes from the machine that is {owner}"
    place = (receipt.host, receipt.machine_id, receipt.previous_receipt_digest)
    if other := seen.followers.get(place):
        yield "replayed", f"follows the same receipt as {other}: both cannot be of this host"
    seen.followers[place] = given.name


def _placed_otherwise(receipt: HostReceipt, host: RecordHost) -> Iterator[str]:
    """The files that an install claims to have put in place as something else than the bundle holds."""
    if receipt.verb != "install" or receipt.exit_code != 0 or receipt.outcome == "removed":
        return
    files = {file.path: file for file in host.files if file.placed}
    for each in receipt.changed:
        file = files.get(each.path)
        # the host changes the static Pod manifest for later starts
        same = each.path == layout.STATIC_POD_MANIFEST or (file and each.after == file.sha256)
        if file and (not same or each.mode != file.mode):
            yield each.path


def _repeated(given: ReceiptFile, seen: _Seen) -> Iterator[tuple[Fault, str]]:
    if given.file_digest in seen.digests:
        yield "replayed", f"is the same receipt as {seen.digests[given.file_digest]}"
    seen.digests[given.file_digest] = given.name


def _outcome(host: RecordHost, telling: Sequence[ReceiptFile], known: Collection[str], now: datetime) -> HostOutcome:
    days = (host.first_expiry - now).days
    own = [each for each in telling if each.receipt.host == host.name]
    if not own:
        return HostOutcome(host=host.name, state="missing", words="no receipt that counts", days_to_first_expiry=days)
    last = own[-1]
    state, words = _state(last.receipt)
    before = [each for each in own if not is_no_op_run(each.receipt.verb, each.receipt.outcome)]
    if before and before[-1] != last and _state(before[-1].receipt)[0] == "installed":
        # a later run of the same bundle failed, and put back what this one had installed
        last, state, words = before[-1], "installed", f"ran this change's bundle; then {words}"
    if any(each.receipt.previous_receipt_digest not in (*known, None) for each in own):
        words += "; follows a receipt that was not given"
    return HostOutcome(
        host=host.name,
        state=state,
        receipt=last.name,
        ended_at=last.receipt.ended_at,
        words=words,
        payload_digest=host.payload_digest,
        days_to_first_expiry=days,
    )


def _state(receipt: HostReceipt) -> tuple[State, str]:
    if receipt.exit_code != 0:
        return "failed", f"{receipt.verb}: {receipt.outcome}: {receipt.error}"
    if receipt.verb == "install" and receipt.outcome in ("installed", "removed"):
        return "installed", "ran this change's bundle"
    if receipt.outcome in ("rolled-back", "uninstalled"):
        return "undone", f"was taken back by {receipt.verb}"
    return "failed", f"{receipt.verb}: {receipt.outcome}"
