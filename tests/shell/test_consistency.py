"""Consistency between members, and detection of a member that has lost data."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.members import LOCAL_MEMBER, member_list_json
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

STATUS = '{{"header":{{"cluster_id":"{}","revision":"{}"}},"leader":"{}","raftIndex":"{}"}}'


def run_cluster_health(host, *options):
    """Run `bundlegen-health --cluster` and return the exit status, the level and the verdicts by check name."""
    result = host.execute(HEALTH, "--cluster", "--json", *options)
    document = json.loads(result.stdout)
    return result.returncode, document["level"], {check["name"]: check["verdict"] for check in document["checks"]}


@pytest.mark.parametrize(
    ("name", "text", "check", "verdict"),
    [
        ("infra2/hash", '{"header":{},"hash":222,"compact_revision":"5"}', "hash", "failed"),
        pytest.param("infra1/status", STATUS.format(78, 42, 1234, 70), "cluster-id", "failed", marks=LONG),
        pytest.param("infra1/status", STATUS.format(77, 42, 99, 70), "one-leader", "failed", marks=LONG),
        (
            "members",
            member_list_json(LOCAL_MEMBER).replace('"name":"infra2"', '"isLearner":true, "name":"infra2"'),
            "voters",
            "failed",
        ),
        pytest.param("infra1/hash", "404", "hash", "warning", marks=LONG),
        pytest.param("infra1/hash", '{"header":{},"hash":222,"compact_revision":"9"}', "hash", "warning", marks=LONG),
        pytest.param("infra1/hash", "no JSON; $(touch /var/stub/hit) \x1b[31m", "hash", "warning", marks=LONG),
    ],
)
def test_health_fails_on_divergence_and_warns_if_not_comparable(three, name, text, check, verdict):
    three.set_stub(name, text)
    code, _, verdicts = run_cluster_health(three)
    assert (verdicts[check], code) == (verdict, 14 if verdict == "failed" else 0)
    assert not three.path("/var/stub/hit").exists()


@LONG
def test_members_that_have_never_compacted_are_compared(three):
    for name in ("hash", "infra1/hash", "infra2/hash"):
        three.set_stub(name, '{"header":{},"hash":111,"compact_revision":"-1"}')
    assert run_cluster_health(three)[2]["hash"] == "ok"


@pytest.mark.parametrize(("applied_index", "verdict"), [(71, "failed"), pytest.param(90028, "warning", marks=LONG)])
def test_members_without_a_common_revision_have_diverged_unless_a_lag_explains_it(three, applied_index, verdict):
    three.set_stub("infra1/hash", "404")
    for name, revision, index in (("infra1", 90000, applied_index), ("infra2", 42, 70)):
        status = json.loads(STATUS.format(77, revision, 1234, index)) | {"raftAppliedIndex": str(index)}
        three.set_stub(f"{name}/status", json.dumps(status))
    assert run_cluster_health(three)[2]["hash"] == verdict


@pytest.mark.parametrize(("revision", "index"), [(42, 9), pytest.param(41, 70, marks=LONG)])
def test_health_reports_diverged_when_revision_or_raft_index_regresses(three, revision, index):
    member_record = three.path(f"{CLUSTER_STATE_DIR}/member").read_text()
    three.set_stub("status", STATUS.format(77, revision, 1234, index))
    code, level, verdicts = run_cluster_health(three)
    assert (code, level, verdicts["past"]) == (14, "diverged", "failed")
    assert three.path(f"{CLUSTER_STATE_DIR}/member").read_text() == member_record


@pytest.mark.parametrize(
    "payload", [Payload(members=THREE_MEMBERS), pytest.param(configure_payload(members=THREE_MEMBERS), marks=LONG)]
)
def test_install_exits_unhealthy_when_revision_regressed(three, payload):
    """A newer bundle stays installed, because a rollback would not recover the data."""
    three.set_stub("status", STATUS.format(77, 41, 1234, 70))
    three.expect_exit(14, payload)
    assert json.loads(three.receipts()[-1].read_text())["change"] == payload.conf["CHANGE"]


def test_create_refuses_rebuilt_host_unless_member_never_started(beside_two):
    """The host has lost its data and state while the other members kept running."""
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    assert "newcomer" in beside_two.expect_refusal(Payload(members=THREE_MEMBERS))
    beside_two.set_stub("members", member_list_json())
    assert "newcomer" in beside_two.expect_refusal(Payload(members=THREE_MEMBERS))
    beside_two.set_stub(
        "members", member_list_json({name: value for name, value in LOCAL_MEMBER.items() if name != "clientURLs"})
    )
    beside_two.expect_exit(0, Payload(members=THREE_MEMBERS), "preflight")
