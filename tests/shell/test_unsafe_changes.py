"""Unsafe changes, which are refused before the host or the etcd membership is modified."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    configure_payload,
    remove_payload,
    replace_payload,
    restore_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, version_response
from tests.support.shell.members import (
    CLUSTER_ID,
    LOCAL_MEMBER,
    UNKNOWN_MEMBER,
    member_list_json,
    read_membership_requests,
)
from tests.support.shell.operation_scenarios import (
    CONTROL_PLANES_READY,
    adopt_scenario,
    member_scenario,
    prepare_add,
    second_ca_round_scenario,
)

LEARNER = {"ID": "7", "name": "infra3", "peerURLs": ["x"], "isLearner": True}
UNSTARTED = {"ID": "9", "peerURLs": ["https://10.0.0.9:2380"]}
DOWNGRADE = '{"header":{},"leader":"1","downgradeInfo":{"enabled":true,"targetVersion":"3.4.0"}}'
LEAVE, LEAVE_SECOND, REMOVE_PEER = (
    member_scenario(remove_payload, removes=names) for names in ("infra0", "infra1 infra0", "infra2")
)
REPLACE = member_scenario(replace_payload)
CONFIGURE = member_scenario(configure_payload, members=THREE_MEMBERS)
ALL_WITHOUT_LEADER = dict.fromkeys(("etcd-mode", "infra1/mode", "infra2/mode"), "waiting")


def upgrade_scenario(tag):
    return member_scenario(upgrade_payload, image=f"registry.k8s.io/etcd:{tag}", members=THREE_MEMBERS)


def adopted_member_list(*extra, **changes):
    return {"members": member_list_json({**LOCAL_MEMBER, "ID": "3"} | changes, *extra, cluster="77")}


QUICK_CASES = [
    (
        prepare_add,
        {"members": member_list_json().replace('"name":"infra2"', '"isLearner":true, "name":"infra2"')},
        "joining",
    ),
    (LEAVE, {"members": member_list_json(LOCAL_MEMBER | {"ID": "9"})}, "leaving"),
    (REMOVE_PEER, {"infra2/mode": "silent"}, "gone"),
    (REPLACE, {"etcd-mode": "silent", "members": member_list_json(LOCAL_MEMBER, without="infra2")}, "replaceable"),
    (CONFIGURE, {"infra1/mode": "silent"}, "quorum"),
    # Members that were added later vote too: three of four must be healthy.
    (CONFIGURE, {"members": member_list_json(LOCAL_MEMBER, UNSTARTED)}, "quorum"),
    (CONFIGURE, {"members": member_list_json(LOCAL_MEMBER, UNSTARTED | {"name": "infra3"})}, "quorum"),
    (upgrade_scenario("3.6.4-0"), {}, "versions"),
    (second_ca_round_scenario("infra2"), {}, "chains"),
    (member_scenario(rotate_ca_payload, turn="2"), {}, "history"),
    (adopt_scenario(etcd_argument="--quota-backend-bytes=1"), {}, "adoptable"),
    # These cover refusals that the cases above do not reach.
    (prepare_add, {"infra2/mode": "waiting"}, "joining"),
    (prepare_add, {"members": member_list_json(UNKNOWN_MEMBER)}, "joining"),
    (prepare_add, {"members": member_list_json(LOCAL_MEMBER)}, "joining"),
    (prepare_add, {"members": "{}"}, "joining"),
    (prepare_add, {"infra1/alarm": "404"}, "joining"),
    (prepare_add, {"alarms": "1 CORRUPT\n"}, "joining"),
    (LEAVE, {"infra1/mode": "silent"}, "leaving"),
    (LEAVE_SECOND, {}, "leaving"),
    (member_scenario(remove_payload, removes="infra0", token="token-2", ca="two"), {}, "leaving"),
    (REPLACE, {}, "replaceable"),
    (CONFIGURE, {"members": member_list_json(LOCAL_MEMBER, LEARNER)}, "other-members"),
    (upgrade_scenario("3.5.26-0"), {"etcd-mode": "alarm"}, "alarms"),
    (member_scenario(rotate_ca_payload, turn="now"), {}, "downtime"),
    (adopt_scenario(ca="two"), {}, "adoptable"),
]
LONG_CASES = [
    # e2e/test_restore.py covers this case in every test run.
    (member_scenario(restore_payload, snapshot=VALID_SNAPSHOT), {}, "stopped"),
    (prepare_add, {"members": member_list_json().replace(f'"{CLUSTER_ID}"', '"$(touch /var/stub/hit)"')}, "joining"),
    (LEAVE, {"members": member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER)}, "leaving"),
    (prepare_add, {"infra1/mode": "silent"}, "joining"),
    (prepare_add, {"members": member_list_json(UNSTARTED | {"isLearner": True})}, "joining"),
    (prepare_add, {"members": member_list_json(without="infra2")}, "joining"),
    (prepare_add, {"members": member_list_json().replace('"ID":"2"', '"ID":"a[$(touch /var/stub/hit)]"')}, "joining"),
    (LEAVE, {"members": "{}"}, "leaving"),
    (REMOVE_PEER, {}, "gone"),
    (REMOVE_PEER, {"infra2/mode": "waiting"}, "gone"),
    (REPLACE, {"etcd-mode": "waiting"}, "replaceable"),
    (REPLACE, {"etcd-mode": "silent", "infra1/mode": "silent"}, "replaceable"),
    (REPLACE, {"etcd-mode": "silent", "members": member_list_json(LOCAL_MEMBER, UNSTARTED)}, "replaceable"),
    (CONFIGURE, {"infra1/mode": "waiting"}, "quorum"),
    # The local member is healthy, so there is a quorum. An expired client certificate makes all peers look silent.
    (CONFIGURE, {"infra1/mode": "silent", "infra2/mode": "silent"}, "quorum"),
    (upgrade_scenario("3.7.0-0"), {}, "versions"),
    (
        upgrade_scenario("3.7.0-0"),
        {f"{name}version": version_response("3.6.11", "3.6.0") for name in ("", "infra1/")}
        | {"infra2/version": version_response("3.6.8", "3.6.0")},
        "versions",
    ),
    (upgrade_scenario("3.4.23-0"), {}, "versions"),
    (upgrade_scenario("3.5.26-0"), {"infra1/version": "404"}, "versions"),
    (
        upgrade_scenario("3.5.26-0"),
        {"infra2/version": version_response("a[$(touch /var/stub/hit)]", "3.5.0")},
        "versions",
    ),
    (upgrade_scenario("3.5.26-0"), {"infra1/version": version_response("3.5.15", "3.5.008")}, "versions"),
    (upgrade_scenario("3.5.26-0"), ALL_WITHOUT_LEADER, "versions"),
    (upgrade_scenario("3.5.26-0"), {"alarm": "404"}, "alarms"),
    (upgrade_scenario("3.5.26-0"), {"status": DOWNGRADE}, "alarms"),
    (second_ca_round_scenario(), {}, "chains"),
    (second_ca_round_scenario("infra1", "infra2"), {"infra2/server.crt": "nothing"}, "chains"),
    (adopt_scenario(etcd_argument="--=x"), {}, "adoptable"),
    (adopt_scenario(), adopted_member_list(UNKNOWN_MEMBER), "adoptable"),
    (adopt_scenario(), adopted_member_list(peerURLs=["https://10.0.0.9:2380"]), "adoptable"),
    (adopt_scenario(), adopted_member_list(name="other"), "adoptable"),
    (adopt_scenario(), adopted_member_list(LEARNER), "adoptable"),
    (adopt_scenario(), {"infra1/mode": "silent"}, "adoptable"),
]
MANDATORY_CHECKS = ("joining", "replaceable", "quorum", "chains", "stopped")  # --ignore does not accept these.


@pytest.mark.parametrize(
    ("prepare", "stubs", "check"), [*QUICK_CASES, *(pytest.param(*case, marks=LONG) for case in LONG_CASES)]
)
def test_unsafe_change_is_refused_without_side_effects(host, prepare, stubs, check):
    payload = prepare(host)
    for name, text in stubs.items():
        host.set_stub(name, text)
    arguments = [CONTROL_PLANES_READY] if check == "chains" else []
    assert check in host.expect_refusal(payload, *arguments)
    assert (read_membership_requests(host), host.read_stub("hit")) == ([], "")
    if check in MANDATORY_CHECKS:
        host.expect_exit(2, payload, *arguments, "--ignore", check)
