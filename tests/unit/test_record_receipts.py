"""Tests for reconciling receipts: which are accepted or rejected, and the resulting state of each host."""

from __future__ import annotations

import json
from datetime import timedelta
from hashlib import sha256
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.commands.reconcile_report import Report
from bundlegen.host_files.reconciliation import Evidence, reconcile_with_records
from bundlegen.record.receipts import HostOutcome, parse_receipt
from bundlegen.record.schema import ChangeRecord
from tests.support import records
from tests.support.records import ISSUED, make_receipt_json

RECORD = records.make_record_data(records.make_record_cluster())
CHANGE = ChangeRecord.model_validate(RECORD)
NOW = ISSUED + timedelta(days=5)


def reconcile(*contents: bytes) -> SimpleNamespace:
    """Return what ``reconcile`` reports about the receipts, given only the record."""
    texts = (content.decode(errors="replace") for content in contents)
    receipts = [parse_receipt(f"r{index}.json", text) for index, text in enumerate(texts)]
    evidence = Evidence(CHANGE.cluster, [CHANGE], receipts, covers_cluster=False)
    state = reconcile_with_records(evidence)
    expiries = {host.name: host.first_expiry for host in CHANGE.hosts}
    report = Report(CHANGE.cluster, state, evidence.runs, lambda _: expiries, NOW)
    hosts = [HostOutcome.model_validate_json(json.dumps(host)) for host in report.build_json([], {})["hosts"]]
    return SimpleNamespace(hosts=hosts, is_complete=state.is_complete, report=report, **state.receipts._asdict())


def make_install_receipts() -> list[bytes]:
    return [make_receipt_json(RECORD, host) for host in range(3)]


def list_rejections(result: SimpleNamespace) -> list[tuple[str, str]]:
    return [(entry.receipt, entry.fault) for entry in result.rejected]


def test_change_is_complete_when_every_host_ran_its_bundle() -> None:
    result = reconcile(*make_install_receipts())
    assert result.is_complete
    assert [(entry.host, entry.state) for entry in result.hosts] == [(f"infra{n}", "installed") for n in range(3)]
    assert [entry.days_to_first_expiry for entry in result.hosts] == [360] * 3
    assert result.hosts[1].payload_digest == RECORD["hosts"][1]["payloadDigest"]


@pytest.mark.parametrize(
    "change",
    [
        lambda text: text.replace('"installed"', '"Installed"'),
        lambda text: text.replace('"exitCode": 0', '"exitCode": 1'),
        lambda text: text.replace("infra0", "infra1"),
        lambda text: text.replace('"error": ""', '"error":""'),
        lambda text: text.replace("},\n", "}, \n", 1),
    ],
    ids=["outcome", "exit-code", "host", "space-removed", "space-added"],
)
def test_edited_receipt_is_rejected_as_altered(change: Any) -> None:
    altered = change(make_receipt_json(RECORD).decode()).encode()
    assert list_rejections(reconcile(altered)) == [("r0.json", "altered")]
    assert reconcile(altered).hosts[0].state == "missing"


def test_receipt_with_wrong_file_checksum_is_rejected_as_altered() -> None:
    """Recomputing the digest does not help, because the files must also match the change record."""
    files = [{"path": RECORD["hosts"][0]["files"][0]["path"], "before": None, "after": "0" * 64, "mode": "0644"}]
    result = reconcile(make_receipt_json(RECORD, changed=files))
    assert list_rejections(result) == [("r0.json", "altered")]


def test_receipt_of_a_new_member_that_has_no_vote_yet_is_accepted() -> None:
    files = [{"path": "/etc/kubernetes/pki/etcd/peer.crt", "before": None, "after": "0" * 64, "mode": "0644"}]
    assert reconcile(make_receipt_json(RECORD, changed=files)).hosts[0].state == "installed"


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"cluster": "other"}, "belongs to change create of cluster other"),
        ({"host": "infra9"}, "is from infra9, which is not a host in this change"),
        ({"address": "10.9.9.9"}, "is from address 10.9.9.9, but the address of infra0 is 10.0.0.6"),
        ({"payloadDigest": "a" * 64}, f"shows that infra0 ran a different bundle; payload digest: {'a' * 64}"),
    ],
)
def test_receipt_from_elsewhere_is_rejected_as_foreign(changes: dict[str, Any], why: str) -> None:
    result = reconcile(make_receipt_json(RECORD, **changes))
    assert list_rejections(result) == [("r0.json", "foreign")]
    assert result.rejected[0].why == why


def test_later_change_and_uninstall_leave_a_success_true() -> None:
    install_receipts = make_install_receipts()
    later = make_receipt_json(RECORD, 0, minutes=90, change="2-configure", payloadDigest="a" * 64)
    result = reconcile(*install_receipts, later)
    assert (result.is_complete, len(result.unrelated), len(result.accepted)) == (True, 1, 3)
    after = {"previousReceiptDigest": sha256(later).hexdigest(), "change": "2-configure", "payloadDigest": "a" * 64}
    uninstall_receipt = make_receipt_json(
        RECORD, 0, minutes=99, verb="uninstall", outcome="uninstalled", undone=["2-configure", "create"], **after
    )
    result = reconcile(*install_receipts, later, uninstall_receipt)
    assert (result.is_complete, result.hosts[0].state) == (True, "installed")
    assert result.hosts[0].words.endswith("the host was uninstalled afterward")
    assert 'host="infra0"} 0' in result.report.render_metrics()
    assert result.rejected == ()


def test_clones_with_one_machine_id_are_accepted() -> None:
    result = reconcile(
        make_receipt_json(RECORD, 0),
        make_receipt_json(RECORD, 1, minutes=70, machineId=records.fake_digest("infra0")[:32]),
    )
    assert (len(result.accepted), result.rejected) == (2, ())


def make_follow_up_receipt(after: bytes, verb: str = "rollback", outcome: str = "rolled-back", **changes: Any) -> bytes:
    return make_receipt_json(
        RECORD, minutes=90, verb=verb, outcome=outcome, previousReceiptDigest=sha256(after).hexdigest(), **changes
    )


def test_rollback_undoes_a_success() -> None:
    first = make_receipt_json(RECORD)
    result = reconcile(make_follow_up_receipt(first), first)
    assert result.hosts[0].state == "undone"
    assert result.hosts[0].words == "was reverted by rollback"
    assert not result.is_complete


def test_receipt_chain_takes_precedence_over_a_fast_clock() -> None:
    first = make_receipt_json(RECORD, minutes=3 * 24 * 60)
    result = reconcile(make_follow_up_receipt(first), first)
    assert (result.hosts[0].state, result.rejected) == ("undone", ())


def test_failed_run_marks_the_host_as_failed() -> None:
    result = reconcile(
        make_receipt_json(RECORD, exitCode=13, outcome="rolled-back", error="etcd did not become healthy")
    )
    assert result.hosts[0].state == "failed"
    assert result.hosts[0].words == "install: rolled-back: etcd did not become healthy"


def test_failed_rerun_leaves_the_host_installed() -> None:
    first = make_receipt_json(RECORD)
    failed = make_follow_up_receipt(first, "install", exitCode=13, error="etcd did not become healthy")
    result = reconcile(first, failed).hosts[0]
    assert (result.state, result.receipt) == ("installed", "r0.json")
    assert (
        result.words
        == "ran this change's bundle; a later run reported install: rolled-back: etcd did not become healthy"
    )


def test_failed_repair_counts_only_until_it_is_rolled_back() -> None:
    first = make_receipt_json(RECORD)
    failed = make_follow_up_receipt(first, "install", exitCode=13, outcome="rollback-incomplete")
    undone = make_follow_up_receipt(failed, "rollback", outcome="repair-undone")
    assert reconcile(first, failed).hosts[0].state == "failed"
    assert reconcile(first, failed, undone).hosts[0].state == "installed"


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"\0" * 99,
        b"{",
        b"{" * 100_000,
        make_receipt_json(RECORD)[:90],
        make_receipt_json(RECORD)[:-9],
    ],
)
def test_damaged_file_is_rejected_as_unreadable(content: bytes) -> None:
    assert list_rejections(reconcile(content)) == [("r0.json", "unreadable")]


@given(st.binary(max_size=300), st.integers(0, 4000))
def test_damage_at_any_offset_invalidates_a_receipt(noise: bytes, offset: int) -> None:
    intact = make_receipt_json(RECORD)
    offset %= len(intact)
    damaged = intact[:offset] + noise + intact[offset + len(noise) :]
    assert (reconcile(damaged).hosts[0].state == "installed") == (damaged == intact)


def test_metrics_reflect_the_reconcile_result() -> None:
    text = reconcile(*make_install_receipts()[:2], b"{").report.render_metrics()
    values = dict(line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
    common = 'cluster="prod-etcd",change="create"'
    assert values[f'bundlegen_host_installed{{{common},host="infra1"}}'] == "1"
    assert values[f'bundlegen_host_installed{{{common},host="infra2"}}'] == "0"
    assert values[f'bundlegen_receipts_refused{{{common},fault="unreadable"}}'] == "1"
    assert values[f"bundlegen_change_complete{{{common}}}"] == "0"
    expiry = int((ISSUED + timedelta(days=365)).timestamp())
    assert values[f'bundlegen_certificate_not_after_seconds{{{common},host="infra0"}}'] == str(expiry)
    names = {line.split("{")[0] for line in text.splitlines() if not line.startswith("#")}
    assert {line.split()[2] for line in text.splitlines() if line.startswith("# TYPE")} == names
