"""The ledger, ``issued.jsonl``: an append-only log of every certificate that a store has issued.

An entry is written before its certificate appears in the store, so every certificate has one. After a crash there may
be an entry for a certificate that was never used.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from typing import Any, Self

from cryptography import x509

from bundlegen import __version__
from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.issuance import fingerprint, request_digest
from bundlegen.pki.validation import issue_time
from bundlegen.store.private_files import PRIVATE_FILE_MODE, read_private_file, translate_os_errors, write_all
from bundlegen.system.text import format_timestamp

LedgerEntry = Mapping[str, Any]


class IssuanceCause(Enum):
    """The category of the reason for issuing a certificate."""

    ROUTINE = auto()
    """It is the first one, a renewal or part of a CA rotation."""
    EDITED = auto()
    """The specification now asks for a different certificate."""
    LOST = auto()
    """An identical certificate was issued before and is no longer in the store."""


class IssuanceMessage(str):
    """The text ``LABEL: REASON`` that reports a new certificate, with attributes for code that needs its parts.

    Attributes:
        label: The host and the name of the certificate.
        reason: Why it is issued, as recorded in the ledger.
        cause: The category of that reason.
    """

    __slots__ = ("cause", "label", "reason")
    label: str
    reason: str
    cause: IssuanceCause

    def __new__(cls, label: str, reason: str, cause: IssuanceCause) -> Self:
        """Create the message from its parts."""
        message = super().__new__(cls, f"{label}: {reason}")
        message.label, message.reason, message.cause = label, reason, cause
        return message

    @property
    def is_routine(self) -> bool:
        """Whether this is a first certificate, a renewal or part of a CA rotation, which needs no explanation."""
        return self.cause is IssuanceCause.ROUTINE

    @property
    def is_lost(self) -> bool:
        """Whether an identical certificate was issued before and is no longer in the store."""
        return self.cause is IssuanceCause.LOST


@dataclass(frozen=True)
class LedgerContents:
    """An index of the ledger.

    Attributes:
        latest_entries: The newest entry for each (host, certificate name).
        fingerprints: The fingerprints of all recorded certificates.
        warnings: One warning for each line that cannot be parsed.
        expiries_by_request: The expiry times of the certificates issued for each request digest.
        issuers: The fingerprints of the CAs that have issued a recorded certificate.
        last_entry: The newest entry of all.
    """

    latest_entries: Mapping[tuple[str | None, str], LedgerEntry]
    fingerprints: frozenset[str]
    warnings: tuple[str, ...]
    expiries_by_request: Mapping[str, Sequence[datetime]] = field(default_factory=dict)
    issuers: frozenset[str] = frozenset()
    last_entry: LedgerEntry | None = None


def make_ledger_entry(
    request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None, reason: str, time: str
) -> LedgerEntry:
    """Build the ledger entry for a certificate. It contains no secrets."""
    return {
        "time": time,
        "host": request.host,
        "name": request.name,
        "serial": f"{certificate.serial_number:x}",
        "subject": request.subject,
        "sans": list(request.sans),
        "usages": list(request.usages),
        "algorithm": request.algorithm,
        "notBefore": format_timestamp(certificate.not_valid_before_utc),
        "notAfter": format_timestamp(certificate.not_valid_after_utc),
        "validity": int(request.validity.total_seconds()),
        "margin": int(request.backdate_margin.total_seconds()),
        **({"issue": request.generation} if request.generation else {}),
        **({"publicKey": request.public_key} if request.public_key else {}),
        "issuer": fingerprint(issuer) if issuer else None,
        "fingerprint": fingerprint(certificate),
        "request": request_digest(request, fingerprint(issuer) if issuer else ""),
        "reason": reason,
        "bundlegen": __version__,
    }


def load_ledger(path: Path) -> LedgerContents:
    """Load the ledger, which is empty if the file does not exist.

    Raises:
        StoreError: The file is unreadable or accessible to other users.
    """
    latest_entries: dict[tuple[str | None, str], LedgerEntry] = {}
    fingerprints: set[str] = set()
    expiries: dict[str, list[datetime]] = {}
    issuers: set[str] = set()
    warnings, last_entry = [], None
    try:
        content = read_private_file(path)
    except FileNotFoundError:
        return LedgerContents({}, frozenset(), ())
    for number, line in enumerate(split_json_lines(content), start=1):
        if not line.strip():
            continue
        entry = _parse_entry(line)
        if entry is None:
            warnings.append(f"{path}:{number}: ignoring a line that is not a ledger entry")
        else:
            latest_entries[entry["host"], entry["name"]] = last_entry = entry
            issuers.add(str(entry.get("issuer")))
            fingerprints.add(entry["fingerprint"])
            with suppress(KeyError, TypeError, ValueError, OverflowError):
                end = datetime.fromisoformat(entry["notAfter"]).astimezone(UTC)
                expiries.setdefault(entry["request"], []).append(end)
    return LedgerContents(
        latest_entries, frozenset(fingerprints), tuple(warnings), expiries, frozenset(issuers), last_entry
    )


def split_json_lines(content: bytes) -> list[bytes]:
    """Return the lines of a JSON Lines file, without an incomplete last line that a crash left behind."""
    *lines, tail = content.split(b"\n")
    last_line = tail and _recover_last_line(tail)
    return [*lines, last_line] if last_line else lines


def _recover_last_line(tail: bytes) -> bytes:
    """Return the JSON object that follows the last newline of a file, or nothing if it is incomplete.

    Some editors remove the final newline. A crash just before the newline looks the same, and keeping that entry is as
    safe as a crash one byte later. An earlier crash cannot be mistaken for it: no prefix of a JSON object is valid.
    """
    # After a power failure, a file system may show the bytes of an unfinished append as zeros.
    line = tail.partition(b"\0")[0]
    try:
        return line if isinstance(json.loads(line), dict) else b""
    except (ValueError, RecursionError):
        return b""


def encode_json_lines(entries: Iterable[LedgerEntry]) -> bytes:
    """Return one line of compact JSON for each entry."""
    return "".join(json.dumps(item, separators=(",", ":"), ensure_ascii=False) + "\n" for item in entries).encode()


def append_json_lines(path: Path, entries: Iterable[LedgerEntry]) -> None:
    """Append JSON lines to a file, all or none, after removing an incomplete last line.

    The caller must flush the file to disk.

    Raises:
        OutputError: The disk is full.
        StoreError: The file cannot be written for another reason.
    """
    text = encode_json_lines(entries)
    with translate_os_errors("write", path):
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, PRIVATE_FILE_MODE)
        with os.fdopen(descriptor, "rb") as stream:
            end = 0
            for line in stream:
                if line.endswith(b"\n"):
                    end += len(line)
                elif last_line := _recover_last_line(line):
                    end += len(last_line)
                    text = b"\n" + text
            os.ftruncate(descriptor, end)
            os.lseek(descriptor, end, os.SEEK_SET)
            try:
                write_all(descriptor, text)
            except OSError:
                os.ftruncate(descriptor, end)
                raise


def explain_issuance(
    request: CertRequest, issuer: x509.Certificate | None, earlier: LedgerEntry | None
) -> tuple[str, IssuanceCause]:
    """Compare a request with the previous ledger entry, and return the reason for issuing it and its category."""
    if earlier is None:
        return "new", IssuanceCause.ROUTINE
    previous_label = f"the certificate issued {earlier['time']}"
    differences: list[str] = []
    if list(request.sans) != earlier.get("sans"):
        differences.append(
            f"SANs differ from {previous_label}: {_describe_san_changes(earlier.get('sans') or [], request.sans)}"
        )
    values = (
        ("subject", request.subject, earlier.get("subject")),
        ("usages", list(request.usages), earlier.get("usages")),
        ("key algorithm", request.algorithm, earlier.get("algorithm")),
        ("validity period", int(request.validity.total_seconds()), earlier.get("validity")),
        ("notBeforeMargin", int(request.backdate_margin.total_seconds()), earlier.get("margin")),
    )
    for label, current, previous in values:
        if current != previous:
            unit = " s" if isinstance(current, int) else ""
            detail = f"{_format_value(current)}{unit}, was {_format_value(previous)}{unit}"
            differences.append(f"{label} differs from {previous_label}: {detail}")
    if (fingerprint(issuer) if issuer else None) != earlier.get("issuer"):
        if not differences:
            return "new, under another CA", IssuanceCause.ROUTINE
        differences.append(f"CA differs from {previous_label}")
    if differences:
        return f"new, {'; '.join(differences)}", IssuanceCause.EDITED
    if request.generation == earlier.get("issue", 0) and request.public_key == earlier.get("publicKey", ""):
        return f"new, {previous_label} is not in the store", IssuanceCause.LOST
    return "renewed", IssuanceCause.ROUTINE


def _describe_san_changes(before: Iterable[str], after: Iterable[str]) -> str:
    old, new = list(before), list(after)
    # "IP:10.0.0.7" reads as "10.0.0.7": the type is evident from the value.
    added = [san.partition(":")[2] for san in new if san not in old]
    removed = [san.partition(":")[2] for san in old if san not in new]
    parts = [f"{verb} {', '.join(sans)}" for verb, sans in (("added", added), ("removed", removed)) if sans]
    return ", ".join(parts) or "reordered"


def _format_value(value: object) -> str:
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)


def _parse_entry(line: bytes) -> LedgerEntry | None:
    """Parse a ledger line, or return None if it lacks the required fields."""
    try:
        entry = json.loads(line)
    except ValueError:
        return None
    text_fields = ("name", "fingerprint", "time")
    if not isinstance(entry, dict) or not all(isinstance(entry.get(key), str) for key in text_fields):
        return None
    return entry if isinstance(entry.get("host", 0), str | None) else None


class LedgerUpdate:
    """The ledger entries and user messages that one run produces."""

    def __init__(self, past: LedgerContents, now: datetime) -> None:
        self._past = past
        self._time = format_timestamp(now)
        self.entries: list[LedgerEntry] = []
        self.messages: list[str] = []

    def note_missing(self, request: CertRequest, issuer: x509.Certificate | None) -> str:
        """Add a message for a certificate that must be issued, and return the reason."""
        reason, cause = explain_issuance(request, issuer, self._past.latest_entries.get((request.host, request.name)))
        self.messages.append(IssuanceMessage(request.label, reason, cause))
        return reason

    def note_issued(self, request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None) -> None:
        """Add a message and a ledger entry for a newly issued certificate."""
        reason = self.note_missing(request, issuer)
        self.entries.append(make_ledger_entry(request, certificate, issuer, reason, self._time))

    def note_existing(
        self, request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None
    ) -> None:
        """Add a ledger entry for a stored certificate if the ledger unexpectedly lacks one."""
        if fingerprint(certificate) not in self._past.fingerprints:
            issued = format_timestamp(issue_time(request, certificate))
            self.entries.append(
                make_ledger_entry(request, certificate, issuer, "was in the store and not in the record", issued)
            )
