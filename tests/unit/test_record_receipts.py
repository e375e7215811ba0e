"""reconcile: which receipts count, which do not and why, and what follows for each host."""

from __future__ import annotations

from datetime import timedelta
from hashlib import sha256
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.record import metrics
from bundlegen.record.receipts import ReconcileResult, reconcile_receipts
from bundlegen.record.schema import ChangeRecord
from tests.support import records
from tests.support.records import ISSUED, make_receipt_json

MADE = records.make_record_data(records.make_record_cluster())
CHANGE = ChangeRecord.model_validate(MADE)
NOW = ISSUED + timedelta(days=5)


def judge(*contents: bytes) -> ReconcileResult:
    return reconcile_receipts(CHANGE, [(f"r{number}.json", content) for number, content in enumerate(contents)], NOW)


def all_installed() -> list[bytes]:
    return [make_receipt_json(MADE, host) for host in range(3)]


def refused(found: ReconcileResult) -> list[tuple[str, str]]:
    return [(each.receipt, each.fault) for each in found.rejected]


def test_every_host_ran_its_bundle() -> None:
    found = judge(*all_installed())
    assert found.is_complete
    assert [(each.host, each.state) for each in found.hosts] == [(f"infra{n}", "installed") for n in range(3)]
    assert [each.days_to_first_expiry for each in found.hosts] == [360] * 3
    assert found.hosts[1].payload_digest == MADE["hosts"][1]["payloadDigest"]


@pytest.mark.parametrize(
    "change",
    [
        lambda text: text.replace('"installed"', '"Installed"'),
        lambda text: text.replace('"exitCode": 0', '"exitCode": 1'),
        lambda text: text.replace("infra0", "infra1"),
        lambda text: text.replace('"error": ""', '"error":""'),
        lambda text: text.replace("},\n", "}, \n", 1),
    ],
    ids=["outcome", "exit-code", "host", "a-blank-less", "a-blank-more"],
)
def test_altered(change: Any) -> None:
    altered = change(make_receipt_json(MADE).decode()).encode()
    assert refused(judge(altered)) == [("r0.json", "altered")]
    assert judge(altered).hosts[0].state == "missing"


def test_altered_with_a_new_digest_contradicts_the_record() -> None:
    """Who rewrites the digest as well still cannot make the host hold other files than the bundle's."""
    files = [{"path": MADE["hosts"][0]["files"][0]["path"], "before": None, "after": "0" * 64, "mode": "0644"}]
    found = judge(make_receipt_json(MADE, changed=files))
    assert refused(found) == [("r0.json", "altered")]


def test_line_ends_of_another_system_alter_nothing() -> None:
    turned = make_receipt_json(MADE).replace(b"\n", b"\r\n")
    assert judge(b"\xef\xbb\xbf" + turned).hosts[0].state == "installed"


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"cluster": "other"}, "is of the change create of cluster other"),
        ({"host": "infra9"}, "is of infra9, which is no host of this change"),
        ({"address": "10.9.9.9"}, "is of an address 10.9.9.9; infra0 has 10.0.0.6"),
        ({"payloadDigest": "a" * 64}, f"infra0 ran another bundle (payload {'a' * 64}) than this change's"),
    ],
)
def test_foreign(changes: dict[str, Any], why: str) -> None:
    found = judge(make_receipt_json(MADE, **changes))
    assert refused(found) == [("r0.json", "foreign")]
    assert found.rejected[0].why == why


def test_a_host_keeps_the_receipts_of_all_its_changes() -> None:
    own = all_installed()
    later = make_receipt_json(MADE, 0, minutes=90, change="2-configure", payloadDigest="a" * 64)
    found = judge(*own, later)
    assert (found.is_complete, found.other_change_count, len(found.accepted)) == (True, 1, 3)
    after = {"previousReceiptDigest": sha256(later).hexdigest(), "change": "2-configure", "payloadDigest": "a" * 64}
    both = make_receipt_json(
        MADE, 0, minutes=99, verb="uninstall", outcome="uninstalled", undone=["2-configure", "create"], **after
    )
    found = judge(*own, later, both)
    assert (found.hosts[0].state, found.hosts[0].words) == ("undone", "was taken back by uninstall")
    assert found.rejected == ()
    found = judge(*own, later, both, both)
    assert refused(found) == [("r5.json", "replayed")]
    assert len(found.accepted) == 4


def test_replayed_twice_the_same() -> None:
    found = judge(*all_installed(), make_receipt_json(MADE, 1))
    assert refused(found) == [("r3.json", "replayed")]
    assert found.rejected[0].why == "is the same receipt as r1.json"
    assert not found.is_complete


def test_replayed_for_another_host() -> None:
    found = judge(
        make_receipt_json(MADE, 0), make_receipt_json(MADE, 1, minutes=70, machineId=records.fake_digest("infra0")[:32])
    )
    assert refused(found) == [("r1.json", "replayed")]
    assert found.rejected[0].why == "comes from the machine that is infra0"


def undone(after: bytes, verb: str = "rollback", outcome: str = "rolled-back", **changes: Any) -> bytes:
    return make_receipt_json(
        MADE, minutes=90, verb=verb, outcome=outcome, previousReceiptDigest=sha256(after).hexdigest(), **changes
    )


@pytest.mark.parametrize(("verb", "outcome"), [("rollback", "rolled-back"), ("uninstall", "uninstalled")])
def test_the_newest_receipt_decides(verb: str, outcome: str) -> None:
    first = make_receipt_json(MADE)
    found = judge(undone(first, verb, outcome), first)
    assert found.hosts[0].state == "undone"
    assert found.hosts[0].words == f"was taken back by {verb}"
    assert not found.is_complete


def test_a_clock_that_was_ahead_does_not_hide_what_came_later() -> None:
    first = make_receipt_json(MADE, minutes=3 * 24 * 60)
    found = judge(undone(first), first)
    assert (found.hosts[0].state, found.rejected) == ("undone", ())


def test_a_failed_run() -> None:
    found = judge(make_receipt_json(MADE, exitCode=13, outcome="rolled-back", error="etcd did not become healthy"))
    assert found.hosts[0].state == "failed"
    assert found.hosts[0].words == "install: rolled-back: etcd did not become healthy"


def test_a_failed_run_after_a_good_one_leaves_what_was_there() -> None:
    first = make_receipt_json(MADE)
    failed = undone(first, "install", exitCode=13, error="etcd did not become healthy")
    found = judge(first, failed).hosts[0]
    assert (found.state, found.receipt) == ("installed", "r0.json")
    assert found.words == "ran this change's bundle; then install: rolled-back: etcd did not become healthy"


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"\0" * 99,
        b"{",
        b"{" * 100_000,
        b"{}" + b" " * (2 << 20),
        make_receipt_json(MADE)[:90],
        make_receipt_json(MADE)[:-9],
    ],
)
def test_unreadable(content: bytes) -> None:
    assert refused(judge(content)) == [("r0.json", "unreadable")]


@pytest.mark.parametrize(
    "content", [b"[]", b"null", b"\xff\xfe", b"[" * 100_000, b'{"format": 2}', b"a note\n", b"\x89PNG"]
)
def test_what_is_no_receipt_is_passed_over(content: bytes) -> None:
    found = judge(make_receipt_json(MADE), content)
    assert (refused(found), found.non_receipt_files) == ([], ("r1.json",))


@given(st.binary(max_size=300), st.integers(0, 4000))
def test_damage_anywhere_never_counts(noise: bytes, where: int) -> None:
    whole = make_receipt_json(MADE)
    where %= len(whole)
    damaged = whole[:where] + noise + whole[where + len(noise) :]
    # What only turns line ends, or blanks at the very end, is no damage.
    same = damaged.replace(b"\r\n", b"\n").rstrip() == whole.rstrip()
    assert (judge(damaged).hosts[0].state == "installed") == same


def test_metrics() -> None:
    text = metrics.render_reconcile_metrics(CHANGE, judge(*all_installed()[:2], b"{"))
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
