"""The store's record of what was issued."""

from __future__ import annotations

import json
from pathlib import Path

from cryptography.hazmat.primitives.hashes import SHA256

from bundlegen.pki.catalog import CATALOG
from tests.support.issuance_log import read_ledger_entries
from tests.support.pki import issue_missing_certs, make_pki_cluster


def test_the_record_names_every_certificate(tmp_path: Path) -> None:
    issued = issue_missing_certs(tmp_path, make_pki_cluster())
    pairs = [issued.ca, *issued.leaves.values()]
    prints = {pair.certificate.fingerprint(SHA256()).hex() for pair in pairs}
    found = read_ledger_entries(tmp_path)
    assert {entry["fingerprint"] for entry in found} == prints
    assert [entry["name"] for entry in found[:5]] == [spec.name for spec in CATALOG]
    assert {entry["time"] for entry in found} == {"2026-11-22T20:00:00Z"}
    assert "PRIVATE" not in (tmp_path / "prod" / "issued.jsonl").read_text(encoding="utf-8")


def test_an_unfinished_line_of_the_record_is_cut_off(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    record = tmp_path / "prod" / "issued.jsonl"
    whole = record.read_bytes()
    record.write_bytes(whole + b'{"time":"2026')
    assert issue_missing_certs(tmp_path, make_pki_cluster(1)).warnings == ()
    issue_missing_certs(tmp_path, make_pki_cluster(2))
    assert record.read_bytes().startswith(whole + b'{"time":"2026-11-22T20:00:00Z","host":"infra1"')
    assert len(read_ledger_entries(tmp_path)) == 9


def test_what_the_record_lacks_is_added_and_what_it_cannot_hold_is_named(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    record = tmp_path / "prod" / "issued.jsonl"
    lines = record.read_bytes().splitlines(keepends=True)
    record.write_bytes(b"".join([lines[0], b"scribble\n", *lines[2:]]))
    issued = issue_missing_certs(tmp_path, make_pki_cluster(1))
    assert issued.issuance_messages == ()
    assert issued.warnings == (f"{record}:2: ignoring a line that is not a ledger entry",)
    added = json.loads(record.read_bytes().splitlines()[-1])
    assert (added["name"], added["reason"]) == ("etcd-server", "was in the store and not in the record")
    assert len(record.read_bytes().splitlines()) == 6
