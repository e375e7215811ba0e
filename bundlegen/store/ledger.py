"""The append-only record of every certificate a store ever issued: ``issued.jsonl``, one JSON object a line.

An entry is written before its certificate appears in the store, so no certificate is ever without one; after a crash
there may be an entry whose certificate never came into use.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, Self

from cryptography import x509

from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.issuance import fingerprint, request_digest
from bundlegen.pki.validation import issue_time
from bundlegen.store.private_files import PRIVATE_FILE_MODE, read_private_file, translate_os_errors, write_all
from bundlegen.system.text import format_timestamp

LedgerEntry = Mapping[str, Any]

REASON_NEW: Final = "new"
REASON_RENEWED: Final = "renewed"
REASON_OTHER_CA: Final = "new, under another CA"
REASON_LOST: Final = "is not in the store"


class IssuanceMessage(str):
    """The text ``LABEL: REASON`` that reports a new certificate, with attributes for code that needs its parts.

    Attributes:
        label: The host and the name of the certificate.
        reason: Why it is issued, as recorded in the ledger.
    """

    __slots__ = ("label", "reason")
    label: str
    reason: str

    def __new__(cls, label: str, reason: str) -> Self:
        """Create the message from its parts."""
        message = super().__new__(cls, f"{label}: {reason}")
        message.label, message.reason = label, reason
        return message

    @property
    def is_routine(self) -> bool:
        """Whether this is a first certificate, a renewal or part of a CA rotation, which needs no explanation."""
        return self.reason in (REASON_NEW, REASON_RENEWED, REASON_OTHER_CA)


@dataclass(frozen=True)
class LedgerContents:
    """What the record says: the newest entry by (host, name), every fingerprint, and where it cannot be read. ``ends``:
    by the digest of each request, when its certificates end."""

    latest_entries: Mapping[tuple[str | None, str], LedgerEntry]
    fingerprints: frozenset[str]
    warnings: tuple[str, ...]
    expiries_by_request: Mapping[str, Sequence[datetime]] = field(default_factory=dict)


def make_ledger_entry(
    request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None, reason: str, time: str
) -> LedgerEntry:
    """The record's entry for one certificate: no secret in it."""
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
        "issuer": fingerprint(issuer) if issuer else None,
        "fingerprint": fingerprint(certificate),
        "request": request_digest(request, fingerprint(issuer) if issuer else ""),
        "reason": reason,
    }


def load_ledger(path: Path) -> LedgerContents:
    """Reads the record, without an unfinished last line, which a crash leaves. Raises StoreError as files do."""
    newest: dict[tuple[str | None, str], LedgerEntry] = {}
    fingerprints: set[str] = set()
    ends: dict[str, list[datetime]] = {}
    warnings = []
    try:
        content = read_private_file(path)
    except FileNotFoundError:
        return LedgerContents({}, frozenset(), ())
    # What follows the last newline is the unfinished line of a run that was killed; append() cuts it off.
    for number, line in enumerate(content.split(b"\n")[:-1], start=1):
        found = _parse(line)
        if found is None:
            warnings.append(f"{path}:{number}: not an entry of the record; it is left as it is")
        else:
            newest[found["host"], found["name"]] = found
            fingerprints.add(found["fingerprint"])
            with suppress(KeyError, TypeError, ValueError, OverflowError):
                end = datetime.fromisoformat(found["notAfter"]).astimezone(UTC)
                ends.setdefault(found["request"], []).append(end)
    return LedgerContents(newest, frozenset(fingerprints), tuple(warnings), ends)


def append_json_lines(path: Path, entries: Iterable[LedgerEntry]) -> None:
    """Adds entries, all or none, and cuts off an unfinished last line. The caller syncs. Raises OutputError if there is
    no space, else StoreError."""
    text = "".join(json.dumps(item, separators=(",", ":"), ensure_ascii=False) + "\n" for item in entries).encode()
    with translate_os_errors("write", path):
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, PRIVATE_FILE_MODE)
        with os.fdopen(descriptor, "rb") as stream:
            end = sum(len(line) for line in stream if line.endswith(b"\n"))
            os.ftruncate(descriptor, end)
            os.lseek(descriptor, end, os.SEEK_SET)
            try:
                write_all(descriptor, text)
            except OSError:
                os.ftruncate(descriptor, end)
                raise


def explain_issuance(request: CertRequest, issuer: x509.Certificate | None, earlier: LedgerEntry | None) -> str:
    """Why a certificate is issued, in words: what is different from the one issued before it."""
    if earlier is None:
        return REASON_NEW
    before = f"the one issued {earlier['time']}"
    differences: list[str] = []
    if list(request.sans) != earlier.get("sans"):
        differences.append(f"SANs differ from {before}: {_changes(earlier.get('sans') or [], request.sans)}")
    values = (
        ("subject", request.subject, earlier.get("subject")),
        ("usages", list(request.usages), earlier.get("usages")),
        ("key algorithm", request.algorithm, earlier.get("algorithm")),
        ("validity period", int(request.validity.total_seconds()), earlier.get("validity")),
        ("notBeforeMargin", int(request.backdate_margin.total_seconds()), earlier.get("margin")),
        ("CA", fingerprint(issuer) if issuer else None, earlier.get("issuer")),
    )
    for what, now, then in values:
        if now != then:
            unit = " s" if isinstance(now, int) else ""
            told = "" if what == "CA" else f": {_word(now)}{unit}, was {_word(then)}{unit}"
            differences.append(f"{what} differs from {before}{told}")
    if differences == [f"CA differs from {before}"]:
        return REASON_OTHER_CA
    if differences:
        return f"new, {'; '.join(differences)}"
    return f"new, {before} {REASON_LOST}" if request.generation == earlier.get("issue", 0) else REASON_RENEWED


def _changes(before: Iterable[str], after: Iterable[str]) -> str:
    old, new = list(before), list(after)
    # "IP:10.0.0.7" reads as "10.0.0.7": what kind it is can be seen.
    added = [san.partition(":")[2] for san in new if san not in old]
    removed = [san.partition(":")[2] for san in old if san not in new]
    parts = [f"{verb} {', '.join(sans)}" for verb, sans in (("added", added), ("removed", removed)) if sans]
    return ", ".join(parts) or "in another order"


def _word(value: object) -> str:
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)


def _parse(line: bytes) -> LedgerEntry | None:
    try:
        found = json.loads(line)
    except ValueError:
        return None
    texts = ("name", "fingerprint", "time")
    if not isinstance(found, dict) or not all(isinstance(found.get(key), str) for key in texts):
        return None
    return found if isinstance(found.get("host", 0), str | None) else None


class LedgerUpdate:
    """What one run will add to the record, and says about it to the user."""

    def __init__(self, past: LedgerContents, now: datetime) -> None:
        self._past = past
        self._time = format_timestamp(now)
        self.entries: list[LedgerEntry] = []
        self.messages: list[str] = []

    def note_missing(self, request: CertRequest, issuer: x509.Certificate | None) -> str:
        """Notes that a certificate has to be issued; returns why."""
        reason = explain_issuance(request, issuer, self._past.latest_entries.get((request.host, request.name)))
        self.messages.append(IssuanceMessage(request.label, reason))
        return reason

    def note_issued(self, request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None) -> None:
        """Notes a certificate made just now."""
        reason = self.note_missing(request, issuer)
        self.entries.append(make_ledger_entry(request, certificate, issuer, reason, self._time))

    def note_existing(
        self, request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None
    ) -> None:
        """Notes a certificate of the store, unless the record has it, as it always should."""
        if fingerprint(certificate) not in self._past.fingerprints:
            issued = format_timestamp(issue_time(request, certificate))
            self.entries.append(
                make_ledger_entry(request, certificate, issuer, "was in the store and not in the record", issued)
            )
