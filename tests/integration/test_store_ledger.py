"""The store's ledger of issued certificates, issued.jsonl."""

from __future__ import annotations

import json
from pathlib import Path

from cryptography.hazmat.primitives.hashes import SHA256

from bundlegen.pki.catalog import CATALOG
from tests.support.issuance_log import read_ledger_entries
from tests.support.pki import issue_missing_certs, make_pki_cluster


def test_ledger_lists_every_certificate_and_no_key(tmp_path: Path) -> None:
    issued = issue_missing_certs(tmp_path, make_pki_cluster())
    pairs = [issued.ca, *issued.leaves.values()]
    fingerprints = {pair.certificate.fingerprint(SHA256()).hex() for pair in pairs}
    entries = read_ledger_entries(tmp_path)
    assert {entry["fingerprint"] for entry in entries} == fingerprints
    assert [entry["name"] for entry in entries[:5]] == [spec.name for spec in CATALOG]
    assert {entry["time"] for entry in entries} == {"2026-11-22T20:00:00Z"}
    assert "PRIVATE" not in (tmp_path / "prod" / "issued.jsonl").read_text(encoding="utf-8")


def test_incomplete_last_line_is_dropped_on_the_next_append(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    ledger = tmp_path / "prod" / "issued.jsonl"
    intact = ledger.read_bytes()
    ledger.write_bytes(intact + b'{"time":"2026')
    assert issue_missing_certs(tmp_path, make_pki_cluster(1)).warnings == ()
    issue_missing_certs(tmp_path, make_pki_cluster(2))
    assert ledger.read_bytes().startswith(intact + b'{"time":"2026-11-22T20:00:00Z","host":"infra1"')
    assert len(read_ledger_entries(tmp_path)) == 9


def test_invalid_line_causes_a_warning_and_the_lost_entry_is_appended(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    ledger = tmp_path / "prod" / "issued.jsonl"
    lines = ledger.read_bytes().splitlines(keepends=True)
    ledger.write_bytes(b"".join([lines[0], b"scribble\n", *lines[2:]]))
    issued = issue_missing_certs(tmp_path, make_pki_cluster(1))
    assert issued.issuance_messages == ()
    assert issued.warnings == (f"{ledger}:2: ignoring a line that is not a ledger entry",)
    added = json.loads(ledger.read_bytes().splitlines()[-1])
    assert (added["name"], added["reason"]) == ("etcd-server", "was in the store and not in the record")
    assert len(ledger.read_bytes().splitlines()) == 6
