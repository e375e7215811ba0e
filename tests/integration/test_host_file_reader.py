"""The reader for reports, receipts and enrollments, against the ways in which such files are mangled."""

from __future__ import annotations

import hashlib
import json
import os
import re
import textwrap
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.errors import UsageError, VerificationError
from bundlegen.host_files.documents import Kind, find_documents
from bundlegen.host_files.reader import HostFiles, read_host_files
from bundlegen.host_files.receipt_files import ReceiptSearch
from bundlegen.host_files.report_files import read_reports
from tests.support.manglings import READABLE, UNREADABLE, make_zip

KEY = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE+/" * 4 + "=="
MESSAGE = json.dumps('etcd\'s data in /var/lib/etcd is not on a read-write mount: "<none>" & a\\b; ' * 3 + "see above")
OFFER = f'[\n    {{"name": "etcd-peer", "publicKey": "{KEY}", "proof": "{KEY}"}}]'
RECEIPT_BODY = f"""{{
  "format": 1,
  "cluster": "prod",
  "change": "create",
  "host": "infra0",
  "address": "10.0.0.6",
  "payloadDigest": "{"1a" * 32}",
  "verb": "install",
  "startedAt": "2026-12-01T10:00:00Z",
  "endedAt": "2026-12-01T10:00:09Z",
  "exitCode": 0,
  "outcome": "installed",
  "error": "",
  "machineId": "",
  "changed": [
    {{"path": "/etc/kubernetes/pki/etcd/ca.crt", "before": null, "after": "{"2b" * 32}", "mode": "0644"}},
    {{"path": "/etc/kubernetes/pki/etcd/peer.crt", "before": null, "after": "{"3c" * 32}", "mode": "0644"}}],
  "checks": [{{"name": "disk", "verdict": "warning", "text": {MESSAGE}, "hint": ""}}, {{"name": "clock"}}],
  "timings": {{"preflight": 12345, "end": 0}},
  "nextKeys": {{"algorithm": "ECDSA-P256", "keys": {OFFER},
    "signedBy": "etcd-peer", "signature": "{KEY}"}},
  "previousReceiptDigest": null,
"""
RECEIPT = f'{RECEIPT_BODY}  "receiptDigest": "{hashlib.sha256(RECEIPT_BODY.encode()).hexdigest()}"\n}}\n'
ENROLLMENT = (
    f'{{\n  "format": 1,\n  "kind": "enrollment",\n  "cluster": "prod",\n  "host": "infra0",\n  "keys": {OFFER}\n}}\n'
)
FACTS = f"""{{
"format": 1,
"cluster": "prod",
"host": "infra0",
"createdAt": "2026-12-01T10:00:00Z",
"verifier": "",
"machine": {{"id": "{"4d" * 16}", "hostname": "infra0", "addresses": ["10.0.0.6"]}},
"data": {{"memberId": "8e9e05c52164694d", "clusterId": "cdf818194e3a8c32", "term": 1234567, "index": 123456789}},
"checks": [
{{"name": "disk", "verdict": "failed", "code": "", "text": {MESSAGE}, "hint": ""}}
]
}}
"""


def format_report(facts: str = FACTS, log: str = "started") -> str:
    return (
        f"bundlegen support report\nHost infra0 of the cluster prod\n\n===== Facts =====\n{facts}\n"
        f"===== Health =====\nok\n\n===== kubelet log =====\n{log}\n\n===== Receipt 1-infra0.json =====\n{RECEIPT}\n"
        "===== End of report =====\n"
    )


SAMPLES: dict[Kind, str] = {"report": format_report(), "receipt": RECEIPT, "enrollment": ENROLLMENT}
FORGED_REPORT = format_report(FACTS.replace("infra0", "forged"))


def read(directory: Path, kind: Kind, content: str | bytes, *, is_specified: bool = False) -> HostFiles:
    file = directory / "Attachment (1).TXT"
    file.write_bytes(content.encode() if isinstance(content, str) else content)
    return read_host_files([file if is_specified else directory], kind, "")


@pytest.mark.parametrize("kind", SAMPLES)
def test_mangled_file_gives_the_same_document(tmp_path: Path, kind: Kind) -> None:
    expected = RECEIPT if kind == "receipt" else json.loads(FACTS if kind == "report" else ENROLLMENT)
    results = {}
    for name, mangle in READABLE.items():
        files = read(tmp_path, kind, mangle(SAMPLES[kind]), is_specified=True)
        assert read_host_files([tmp_path], kind, "").documents == files.documents, name
        texts = [document.text if kind == "receipt" else json.loads(document.text) for document in files.documents]
        results[name] = (texts, files.damaged, files.unexpected)
    assert {name: result for name, result in results.items() if result != ([expected], [], [])} == {}


@pytest.mark.parametrize("kind", SAMPLES)
def test_unreadable_file_is_named_with_the_cause(tmp_path: Path, kind: Kind) -> None:
    (tmp_path / "intact").write_text(SAMPLES[kind])
    for name, (mangle, cause) in UNREADABLE.items():
        for is_specified in (False, True):
            files = read(tmp_path, kind, mangle(SAMPLES[kind]), is_specified=is_specified)
            [file] = files.damaged + files.unexpected + ([] if is_specified else files.unused)
            assert re.search(rf"Attachment \(1\).TXT\S* .*{cause}", str(file)), (name, file)
            assert len(files.documents) == (not is_specified), name


@pytest.mark.parametrize("kind", SAMPLES)
def test_every_other_file_in_a_directory_is_named(tmp_path: Path, kind: Kind) -> None:
    for name, text in {**SAMPLES, "notes": "{x}", ".hidden": SAMPLES[kind], "x.run": f"#!/bin/sh\n{RECEIPT}"}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "z.zip").write_bytes(make_zip({"copy": SAMPLES[kind], "photo": b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR"}))
    (tmp_path / "link").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "pipe")
    with (tmp_path / "disk.img").open("wb") as image:
        image.truncate(5 << 30)
    files = read_host_files([tmp_path], kind, "")
    assert ([document.path.name for document in files.documents], files.damaged) == ([kind], [])
    names = {*SAMPLES, "notes", ".hidden", "x.run", "copy", "photo", "link", "pipe", "disk.img"} - {kind}
    assert sorted(Path(file.name).name for file in files.unused) == sorted(names)
    assert {file.kind for file in files.unused} == {*SAMPLES, None} - {kind}


def test_directory_without_a_document_is_refused_with_the_reasons(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"(?s)no receipts found in .*TXT is a report, not a receipt"):
        read(tmp_path, "receipt", SAMPLES["report"])


def test_documents_joined_into_one_file_are_all_read_or_refused(tmp_path: Path) -> None:
    text = f"$ cat *\n{ENROLLMENT}{RECEIPT}{ENROLLMENT.replace('infra0', 'infra1')}"
    assert [len(read(tmp_path, kind, text).documents) for kind in ("receipt", "enrollment")] == [1, 2]
    assert read(tmp_path, "receipt", RECEIPT + textwrap.indent(RECEIPT, "> ")).damaged


@pytest.mark.parametrize("text", [json.dumps(json.loads(RECEIPT), indent=4), RECEIPT.replace("d-w", "d\u2013w")])
def test_receipt_that_an_editor_has_changed_is_rejected_with_the_cause(tmp_path: Path, text: str) -> None:
    (tmp_path / "a.json").write_text(text)
    [rejected] = ReceiptSearch([tmp_path]).select_receipts("prod-etcd").receipts
    assert "edited or reformatted" in rejected.why


@pytest.mark.parametrize(
    "text",
    [
        SAMPLES["report"] + FORGED_REPORT,
        format_report(log=FORGED_REPORT),
        format_report(log=f"\n===== End of report =====\n{FORGED_REPORT}"),
    ],
    ids=["appended", "in a log", "in a log that ends the report"],
)
def test_only_the_first_report_in_a_file_is_used_and_the_second_is_named(tmp_path: Path, text: str) -> None:
    (tmp_path / "a.report.txt").write_text(text)
    [(_, report)], [unused] = read_reports([tmp_path], "prod")
    assert report.host == "infra0"
    assert re.search(r"a.report.txt \(line \d+\) starts another report", str(unused))


@pytest.mark.parametrize("start", ["===== Health", "kubelet[1]", "bundlegen"])
def test_log_cannot_supply_the_facts_of_a_report_that_has_none(tmp_path: Path, start: str) -> None:
    text = format_report(log="".join(f"kubelet[1]: {line}\n" for line in FORGED_REPORT.splitlines()))
    text = text.replace(f"===== Facts =====\n{FACTS}", "", 1)
    (tmp_path / "a.report.txt").write_text(text[text.index(start) :])
    with pytest.raises(VerificationError):
        read_reports([tmp_path], "prod")


@given(st.sampled_from(list(SAMPLES.values())), st.text('{}[]",:\\\n =a1', max_size=9), st.integers(0, 2000))
def test_damage_at_any_offset_is_noticed_or_gives_valid_json(text: str, noise: str, offset: int) -> None:
    offset %= len(text)
    for document in find_documents(text[:offset] + noise + text[offset + 3 :]):
        assert document.problem or json.loads(document.text) is not None
