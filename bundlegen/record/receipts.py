"""Host receipts, and their comparison with the change records.

A receipt is untrusted input and is rejected if it contradicts the record. Its own digest reveals damage and careless
editing. It also contains the digest of the host's previous receipt, which reveals gaps and insertions. Neither digest
is a signature: anyone who can write to the host can forge a receipt.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias

from pydantic import Field, ValidationError

from bundlegen import layout
from bundlegen.record.base_model import RecordModel, Sha256Hex, Timestamp
from bundlegen.store.entries import ChangeId, ReceiptEntry
from bundlegen.store.history import SUCCESSFUL_OUTCOMES, UNDONE_OUTCOMES
from bundlegen.store.receipt_order import order_receipts
from bundlegen.system.json_model import JsonModel

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord, RecordHost

_DIGEST_TRAILER: Final = re.compile(r'  "receiptDigest": "([0-9a-f]{64})"\n}\n\Z')

Fault: TypeAlias = Literal["unreadable", "altered", "foreign", "replayed"]
"""No receipt is called replayed, but the metrics keep that label for the alerts that name it."""
State: TypeAlias = Literal["installed", "superseded", "failed", "undone", "missing"]
DONE_STATES: Final = ("installed", "superseded")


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


class CheckVerdict(JsonModel):
    """The result of one preflight check."""

    name: str = ""
    verdict: str = ""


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
    checks: tuple[CheckVerdict, ...] = ()
    next_keys: NextKeys | None = None
    previous_receipt_digest: Sha256Hex | None
    receipt_digest: Sha256Hex = Field(description="SHA-256 of all lines before this field")

    @property
    def is_configured(self) -> bool | None:
        """Whether an install has left the host with the bundle's settings and versions, or None without checks.

        Only the task ``renew`` leaves files out, and its check ``configuration`` compares those with the bundle.
        """
        if not self.checks:
            return None
        return all(check.verdict == "ok" for check in self.checks if check.name == "configuration")


class RejectedReceipt(RecordModel):
    """A rejected receipt and the reason for the rejection."""

    receipt: str
    fault: Fault
    why: str


class HostOutcome(RecordModel):
    """The result of a change on one host. ``receipt`` is the file that shows it, and ``words`` describes it for people.

    A host is done if it is ``installed`` or ``superseded``. Otherwise, ``nextStep`` says what to do, for people.
    """

    host: str
    state: State
    receipt: str | None = None
    ended_at: Timestamp | None = None
    words: str
    payload_digest: str | None = None
    days_to_first_expiry: int
    superseded_by: str | None = Field(
        default=None, description="the later change that did the work or removed the host"
    )
    next_step: str | None = None


class ReceiptFile(NamedTuple):
    """A parsed receipt file.

    Attributes:
        name: The file name.
        file_digest: The SHA-256 of the file, by which the host's next receipt refers to it.
    """

    name: str
    receipt: HostReceipt
    file_digest: str


class CheckedReceipts(NamedTuple):
    """The receipts after their comparison with the change records.

    Attributes:
        accepted: The valid receipts in run order, including those of later changes that undid a recorded one.
        rejected: The receipts that were rejected.
        unrelated: The receipts of the cluster's other changes. These are expected, because a host keeps all its
            receipts in one directory.
    """

    accepted: tuple[ReceiptFile, ...]
    rejected: tuple[RejectedReceipt, ...]
    unrelated: tuple[ReceiptFile, ...]


def check_receipts(
    cluster: str,
    records: Sequence[ChangeRecord],
    receipts: Collection[ReceiptFile | RejectedReceipt],
    unrelated: Collection[str] = (),
) -> CheckedReceipts:
    """Compare each receipt with the record of its change.

    Args:
        cluster: The name of the cluster.
        records: The records that are at hand.
        receipts: The result of :func:`parse_receipt` for each receipt.
        unrelated: The digests of the receipt files that belong to other changes or builds, whatever names they have.
    """
    rejected = [file for file in receipts if isinstance(file, RejectedReceipt)]
    accepted, others = [], []
    hosts_by_change = {record.change: {host.name: host for host in record.hosts} for record in records}
    for file in sort_receipt_files(file for file in receipts if isinstance(file, ReceiptFile)):
        receipt = file.receipt
        if receipt.cluster != cluster:
            why = f"belongs to change {receipt.change} of cluster {receipt.cluster}"
            rejected.append(RejectedReceipt(receipt=file.name, fault="foreign", why=why))
        elif file.file_digest in unrelated or hosts_by_change.keys().isdisjoint((receipt.change, *receipt.undone)):
            others.append(file)
        elif receipt.change in hosts_by_change and (
            fault := next(_find_faults(hosts_by_change[receipt.change], receipt), None)
        ):
            rejected.append(RejectedReceipt(receipt=file.name, fault=fault[0], why=fault[1]))
        else:
            accepted.append(file)
    return CheckedReceipts(tuple(accepted), tuple(rejected), tuple(others))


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


def _find_faults(hosts: Mapping[str, RecordHost], receipt: HostReceipt) -> Iterator[tuple[Fault, str]]:
    """Yield the ways in which a receipt contradicts the record of its change, given the hosts in that.

    Its times, its machine ID and its predecessor are no such evidence. Clocks are set back, clones share an ID, and a
    machine that was reverted to a snapshot forgets its receipts.
    """
    host = hosts.get(receipt.host)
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
    # The installer edits the static Pod manifest for later starts, and the peer certificate of a member of a new
    # cluster until it may vote (templates/install/scratch/vote.sh). So their checksums may differ.
    edited_paths = [layout.STATIC_POD_MANIFEST]
    if receipt.change.rpartition("-")[2] in ("create", "restore"):
        edited_paths.append(layout.pki_path("etcd/peer.crt"))
    for changed in receipt.changed:
        file = installed_files.get(changed.path)
        has_expected_content = changed.path in edited_paths or (file and changed.after == file.sha256)
        if file and (not has_expected_content or changed.mode != file.mode):
            yield changed.path


def classify_run(receipt: HostReceipt | ReceiptEntry) -> tuple[State, str]:
    """Return the state that a run left its host in, and a description of it."""
    if receipt.exit_code != 0:
        error = f": {receipt.error}" if isinstance(receipt, HostReceipt) else ""
        return "failed", f"{receipt.verb}: {receipt.outcome}{error}"
    if receipt.verb == "install" and receipt.outcome in SUCCESSFUL_OUTCOMES:
        return "installed", "ran this change's bundle"
    if receipt.outcome == "prepared":
        return "missing", "was prepared, but not restored"
    if receipt.outcome == "stopped":
        return "missing", "was only stopped"
    if receipt.outcome in UNDONE_OUTCOMES:
        return "undone", f"was reverted by {receipt.verb}"
    return "failed", f"{receipt.verb}: {receipt.outcome}"
