"""Reconciliation of host receipts with a change record.

A receipt is untrusted input and is rejected if it contradicts the record. Its own digest reveals damage and careless
editing. It also contains the digest of the host's previous receipt, which reveals gaps and insertions. Neither digest
is a signature: anyone who can write to the host can forge a receipt.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias

from pydantic import Field, ValidationError

from bundlegen import layout
from bundlegen.record.base_model import RecordModel, Sha256Hex, Timestamp
from bundlegen.record.open_steps import OpenSteps
from bundlegen.store.entries import STEP_VERBS, ChangeId, ReceiptEntry, is_no_op_run
from bundlegen.store.history import SUCCESSFUL_OUTCOMES, UNDONE_OUTCOMES
from bundlegen.store.receipt_order import order_receipts
from bundlegen.system.json_model import JsonModel

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord, RecordHost

_DIGEST_TRAILER: Final = re.compile(r'  "receiptDigest": "([0-9a-f]{64})"\n}\n\Z')

Fault: TypeAlias = Literal["unreadable", "altered", "foreign", "replayed"]
"""No receipt is called replayed, but the metrics keep that label for the alerts that name it."""
State: TypeAlias = Literal["installed", "failed", "undone", "missing"]


class ChangedFile(JsonModel):
    """A file that a run changed, with its checksums before and after. Null means that the file did not exist."""

    path: str
    before: str | None
    after: str | None
    mode: str | None


class HostKey(JsonModel):
    """A public key that a host has generated for the certificate ``name``."""

    name: str
    public_key: str = Field(description="the DER SubjectPublicKeyInfo, in Base64")
    proof: str = Field(default="", description="the proof of possession: a signature made with this key, in Base64")


class NextKeys(JsonModel):
    """The keys that a host has generated for its next certificates."""

    offered_keys: tuple[HostKey, ...] = Field(alias="keys", max_length=16)
    signature: str = Field(default="", description="a signature made with the host's current key, in Base64")


class HostReceipt(JsonModel):
    """A host's report of one installer run (written by templates/shared/steps/receipt.sh)."""

    format: Literal[1]
    cluster: str
    change: str
    change_id: ChangeId = Field(default="", description="the identity of the change; absent before 0.7")
    host: str
    address: str
    payload_digest: Sha256Hex
    verb: str
    started_at: Timestamp
    ended_at: Timestamp
    exit_code: int
    outcome: str
    error: str
    error_code: str = Field(default="", description="the kind of the error, if there is one; absent before 0.7")
    machine_id: str
    operator: str = Field(default="", description="the user behind sudo, which root could forge; absent before 0.12")
    health: str = Field(
        default="", description="what the health check of an install found: cluster, member, waiting or down"
    )
    undone: tuple[str, ...] = Field(default=(), description="the changes that this run rolled back, newest first")
    changed: tuple[ChangedFile, ...]
    next_keys: NextKeys | None = None
    previous_receipt_digest: Sha256Hex | None
    receipt_digest: Sha256Hex = Field(description="SHA-256 of all lines before this field")


class RejectedReceipt(RecordModel):
    """A rejected receipt and the reason for the rejection."""

    receipt: str
    fault: Fault
    why: str


class HostOutcome(RecordModel):
    """The state of one host. ``receipt`` is the file that shows it, and ``words`` is a description for people."""

    host: str
    state: State
    receipt: str | None = None
    ended_at: Timestamp | None = None
    words: str
    payload_digest: str | None = None
    days_to_first_expiry: int


class ReceiptFile(NamedTuple):
    """A parsed receipt file.

    Attributes:
        name: The file name.
        file_digest: The SHA-256 of the file, by which the host's next receipt refers to it.
    """

    name: str
    receipt: HostReceipt
    file_digest: str


class ReconcileResult(NamedTuple):
    """The result of reconciling receipts with a change.

    Attributes:
        hosts: The state of each host of the change.
        rejected: The receipts that were rejected.
        accepted: The valid receipts in run order, including those of later changes that rolled this one back.
        other_change_count: The number of receipts for other changes of the cluster. These are expected, because a host
            keeps all its receipts in one directory.
        earlier_hosts: The state of each host, by the name of each earlier change that has a receipt.
        contradictions: What the receipts prove against the store, each with the remedy.
        open_steps: The required steps besides the installs that no receipt confirms.
    """

    hosts: tuple[HostOutcome, ...]
    rejected: tuple[RejectedReceipt, ...]
    accepted: tuple[ReceiptFile, ...] = ()
    other_change_count: int = 0
    earlier_hosts: Mapping[str, tuple[HostOutcome, ...]] = MappingProxyType({})
    contradictions: tuple[str, ...] = ()
    open_steps: OpenSteps = OpenSteps()

    @property
    def is_complete(self) -> bool:
        """Whether every step that leaves a receipt has succeeded, and no receipt was rejected or is contrary."""
        has_problem = self.rejected or self.contradictions or self.open_steps.missing
        return not has_problem and all(host.state == "installed" for host in self.hosts)


@dataclass
class _ChangeCheck:
    """One change with its hosts by name, and the receipts that ran it or rolled it back."""

    change: ChangeRecord
    hosts: dict[str, RecordHost]
    accepted: list[ReceiptFile] = field(default_factory=list)

    def find_fault(self, file: ReceiptFile) -> tuple[Fault, str] | None:
        """Return the first reason to reject a receipt. That of a later change cannot be checked."""
        if file.receipt.cluster == self.change.cluster and file.receipt.change != self.change.change:
            return None
        return next(_find_faults(self.change, self.hosts, file), None)

    def determine_outcomes(self, known_digests: Collection[str], now: datetime) -> tuple[HostOutcome, ...]:
        return tuple(_determine_outcome(host, self.accepted, known_digests, now) for host in self.change.hosts)


def reconcile_receipts(
    change: ChangeRecord,
    receipts: Iterable[ReceiptFile | RejectedReceipt],
    now: datetime,
    refusals: Mapping[str, str] | None = None,
    earlier_changes: Sequence[ChangeRecord] = (),
    unrelated: Collection[str] = (),
) -> ReconcileResult:
    """Check receipts against a change and determine the state of each host.

    Args:
        change: The change that the receipts should confirm.
        receipts: The result of :func:`parse_receipt` for each receipt.
        now: The current time, used to count the days until certificates expire.
        refusals: Reasons to reject receipts that only the store can know, by the digest of the receipt file.
        earlier_changes: Other changes of the cluster, whose receipts are checked too instead of being skipped.
        unrelated: The digests of the receipt files that belong to other changes or builds, whatever names they have.
    """
    rejected: list[RejectedReceipt] = []
    parsed: list[ReceiptFile] = []
    for result in receipts:
        if isinstance(result, RejectedReceipt):
            rejected.append(result)
        else:
            parsed.append(result)
    checks = {
        record.change: _ChangeCheck(record, {host.name: host for host in record.hosts})
        for record in (*earlier_changes, change)
    }
    accepted: list[ReceiptFile] = []
    other_changes: list[ReceiptFile] = []
    for file in sort_receipt_files(parsed):
        is_own_cluster = file.receipt.cluster == change.cluster
        names = dict.fromkeys((file.receipt.change, *file.receipt.undone) if is_own_cluster else (change.change,))
        affected = [checks[name] for name in names if name in checks]
        if not affected or file.file_digest in unrelated:
            other_changes.append(file)
            continue
        fault = affected[0].find_fault(file)
        if fault is None and refusals and file.file_digest in refusals:
            fault = "altered", refusals[file.file_digest]
        if fault:
            rejected.append(RejectedReceipt(receipt=file.name, fault=fault[0], why=fault[1]))
            continue
        accepted.append(file)
        for check in affected:
            check.accepted.append(file)
    known_digests = frozenset(file.file_digest for file in (*accepted, *other_changes))
    outcomes = {name: check.determine_outcomes(known_digests, now) for name, check in checks.items()}
    return ReconcileResult(
        hosts=outcomes.pop(change.change),
        rejected=tuple(rejected),
        accepted=tuple(accepted),
        other_change_count=len(other_changes),
        earlier_hosts={name: hosts for name, hosts in outcomes.items() if checks[name].accepted},
    )


def sort_receipt_files(files: Iterable[ReceiptFile]) -> list[ReceiptFile]:
    """Return receipts in the order of their runs."""
    return order_receipts(files, _get_chain_link)


def _get_chain_link(file: ReceiptFile) -> tuple[tuple[float, float], str, str | None]:
    """Return what ``order_receipts`` sorts by: the run's times, its digest, and the digest of its predecessor."""
    receipt = file.receipt
    times = receipt.started_at.timestamp(), receipt.ended_at.timestamp()
    return times, file.file_digest, receipt.previous_receipt_digest


def _has_valid_digest(text: str) -> bool:
    """Return whether the text of a receipt matches the digest at its end."""
    trailer = _DIGEST_TRAILER.search(text)
    return trailer is not None and hashlib.sha256(text[: trailer.start()].encode()).hexdigest() == trailer[1]


def parse_receipt(name: str, text: str) -> ReceiptFile | RejectedReceipt:
    """Parse a receipt as its host wrote it, and verify its own digest. Return a rejection if either step fails."""
    try:
        receipt = HostReceipt.model_validate_json(text)
    except ValidationError as error:
        field_name = ".".join(map(str, error.errors()[0]["loc"])) or "its JSON"
        return RejectedReceipt(receipt=name, fault="unreadable", why=f"is damaged: {field_name} is missing or invalid")
    if not _has_valid_digest(text):
        why = "does not match its own digest, so it was edited or reformatted; use the file that the host wrote"
        return RejectedReceipt(receipt=name, fault="altered", why=why)
    return ReceiptFile(name, receipt, hashlib.sha256(text.encode()).hexdigest())


def _find_faults(change: ChangeRecord, hosts: dict[str, RecordHost], file: ReceiptFile) -> Iterator[tuple[Fault, str]]:
    """Yield the ways in which a receipt contradicts the record.

    Its times, its machine ID and its predecessor are no such evidence. Clocks are set back, clones share an ID, and a
    machine that was reverted to a snapshot forgets its receipts.
    """
    receipt, host = file.receipt, hosts.get(file.receipt.host)
    if receipt.cluster != change.cluster:
        yield "foreign", f"belongs to change {receipt.change} of cluster {receipt.cluster}"
    if host is None:
        yield "foreign", f"is from {receipt.host}, which is not a host in this change"
        return
    if receipt.address != host.address:
        yield "foreign", f"is from address {receipt.address}, but the address of {host.name} is {host.address}"
    if receipt.payload_digest not in (host.payload_digest, *host.earlier_payload_digests):
        yield "foreign", f"shows that {host.name} ran a different bundle; payload digest: {receipt.payload_digest}"
    for path in _find_mismatched_files(receipt, host):
        yield "altered", f"reports a checksum or mode for {path} that does not match the bundle"


def _find_mismatched_files(receipt: HostReceipt, host: RecordHost) -> Iterator[str]:
    """Yield the paths that a successful install reports with a different checksum or mode than the bundle has."""
    if receipt.verb != "install" or receipt.exit_code != 0 or receipt.outcome == "removed":
        return
    installed_files = {file.path: file for file in host.files if file.placed}
    if receipt.payload_digest != host.payload_digest:
        # The host ran the bundle of another version, whose scripts and units the record does not describe.
        for path in layout.VERSION_DEPENDENT_FILES:
            installed_files.pop(path, None)
    for changed in receipt.changed:
        file = installed_files.get(changed.path)
        # The installer edits the static Pod manifest for later starts, so its checksum may differ.
        has_expected_content = changed.path == layout.STATIC_POD_MANIFEST or (file and changed.after == file.sha256)
        if file and (not has_expected_content or changed.mode != file.mode):
            yield changed.path


def _determine_outcome(
    host: RecordHost, accepted: Sequence[ReceiptFile], known_digests: Collection[str], now: datetime
) -> HostOutcome:
    """Determine the state of a host from its latest accepted receipt.

    Args:
        host: The host to evaluate.
        accepted: The accepted receipts of all hosts, in run order.
        known_digests: The digests of all usable receipts, to detect that a predecessor is missing.
        now: The current time.
    """
    days = (host.first_expiry - now).days
    host_files = [file for file in accepted if file.receipt.host == host.name and file.receipt.verb not in STEP_VERBS]
    if not host_files:
        return HostOutcome(host=host.name, state="missing", words="no valid receipt", days_to_first_expiry=days)
    latest = host_files[-1]
    state, description = classify_run(latest.receipt)
    effective_runs = [file for file in host_files if not is_no_op_run(file.receipt.verb, file.receipt.outcome)]
    if latest.receipt.outcome == "repair-undone":
        # The failures since the install were those of the repair that has now been rolled back.
        effective_runs = [file for file in effective_runs if classify_run(file.receipt)[0] != "failed"]
    if effective_runs and effective_runs[-1] != latest and classify_run(effective_runs[-1].receipt)[0] == "installed":
        # A later run of the same bundle failed and rolled back to this successful install.
        latest, state, description = (
            effective_runs[-1],
            "installed",
            f"ran this change's bundle; a later run reported {description}",
        )
    if any(file.receipt.previous_receipt_digest not in (*known_digests, None) for file in host_files):
        description += "; an earlier receipt was not provided"
    ran_earlier_bundle = latest.receipt.payload_digest in host.earlier_payload_digests
    return HostOutcome(
        host=host.name,
        state=state,
        receipt=latest.name,
        ended_at=latest.receipt.ended_at,
        words=description,
        payload_digest=latest.receipt.payload_digest if ran_earlier_bundle else host.payload_digest,
        days_to_first_expiry=days,
    )


def classify_run(receipt: HostReceipt | ReceiptEntry) -> tuple[State, str]:
    """Return the state that a run left its host in, and a description of it."""
    if receipt.exit_code != 0:
        error = f": {receipt.error}" if isinstance(receipt, HostReceipt) else ""
        return "failed", f"{receipt.verb}: {receipt.outcome}{error}"
    if receipt.verb == "install" and receipt.outcome in SUCCESSFUL_OUTCOMES:
        return "installed", "ran this change's bundle"
    if receipt.outcome == "prepared":
        return "missing", "was prepared, but not restored"
    if receipt.outcome in UNDONE_OUTCOMES:
        return "undone", f"was reverted by {receipt.verb}"
    return "failed", f"{receipt.verb}: {receipt.outcome}"
