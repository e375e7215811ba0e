"""A change that could do harm is refused before anything is touched, on the host or in etcd's list of members."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE, configure, removing, replaced, restoring, rotate, upgrade
from tests.support.shell.etcd_responses import WHOLE, version
from tests.support.shell.members import CLUSTER, OWN, STRANGER, listed, requests
from tests.support.shell.operation_scenarios import READY, come, member, take_over, trust_alone

LEARNER = {"ID": "7", "name": "infra3", "peerURLs": ["x"], "isLearner": True}
UNSTARTED = {"ID": "9", "peerURLs": ["https://10.0.0.9:2380"]}
DOWNGRADE = '{"header":{},"leader":"1","downgradeInfo":{"enabled":true,"targetVersion":"3.4.0"}}'
LEAVE, LEAVE_SECOND, TAKE_OUT = (member(removing, removes=names) for names in ("infra0", "infra1 infra0", "infra2"))
REPLACE = member(replaced)
CONFIGURE = member(configure, members=THREE)
ALL_WAIT = dict.fromkeys(("etcd-mode", "infra1/mode", "infra2/mode"), "waiting")


def to(tag):
    return member(upgrade, image=f"registry.k8s.io/etcd:{tag}", members=THREE)


def taken(*extra, **changes):
    return {"members": listed({**OWN, "ID": "3"} | changes, *extra, cluster="77")}


DAILY = [
    (come, {"members": listed().replace('"name":"infra2"', '"isLearner":true, "name":"infra2"')}, "joining"),
    (LEAVE, {"members": listed(OWN | {"ID": "9"})}, "leaving"),
    (TAKE_OUT, {"infra2/mode": "silent"}, "gone"),
    (REPLACE, {"etcd-mode": "silent", "members": listed(OWN, without="infra2")}, "replaceable"),
    (CONFIGURE, {"infra1/mode": "silent"}, "quorum"),
    (to("3.6.4-0"), {}, "versions"),
    (trust_alone("infra2"), {}, "chains"),
    (member(rotate, turn="2"), {}, "history"),
    (take_over(etcd_argument="--quota-backend-bytes=1"), {}, "adoptable"),
]
REST = [
    # e2e/test_restore.py sees this one every day
    (member(restoring, snapshot=WHOLE), {}, "stopped"),
    (come, {"members": listed().replace(f'"{CLUSTER}"', '"$(touch /var/stub/hit)"')}, "joining"),
    (LEAVE, {"members": listed(OWN, STRANGER)}, "leaving"),
    *((come, {mode: how}, "joining") for mode, how in (("infra1/mode", "silent"), ("infra2/mode", "waiting"))),
    *((come, {"members": listed(each)}, "joining") for each in (STRANGER, UNSTARTED | {"isLearner": True}, OWN)),
    (come, {"members": listed(without="infra2")}, "joining"),
    (come, {"members": "{}"}, "joining"),
    (come, {"members": listed().replace('"ID":"2"', '"ID":"a[$(touch /var/stub/hit)]"')}, "joining"),
    (come, {"infra1/alarm": "404"}, "joining"),
    (come, {"infra1/mode": "alarm"}, "joining"),
    (LEAVE, {"infra1/mode": "silent"}, "leaving"),
    (LEAVE, {"members": "{}"}, "leaving"),
    (LEAVE_SECOND, {}, "leaving"),
    (member(removing, removes="infra0", token="token-2", ca="two"), {}, "leaving"),
    (TAKE_OUT, {}, "gone"),
    (TAKE_OUT, {"infra2/mode": "waiting"}, "gone"),
    (REPLACE, {}, "replaceable"),
    (REPLACE, {"etcd-mode": "waiting"}, "replaceable"),
    (REPLACE, {"etcd-mode": "silent", "infra1/mode": "silent"}, "replaceable"),
    (REPLACE, {"etcd-mode": "silent", "members": listed(OWN, UNSTARTED)}, "replaceable"),
    (CONFIGURE, {"infra1/mode": "waiting"}, "quorum"),
    # etcd serves, so there is a quorum: with an expired client certificate all others merely look silent
    (CONFIGURE, {"infra1/mode": "silent", "infra2/mode": "silent"}, "quorum"),
    # members that came since have a vote: of four, three must serve
    (CONFIGURE, {"members": listed(OWN, UNSTARTED)}, "quorum"),
    (CONFIGURE, {"members": listed(OWN, UNSTARTED | {"name": "infra3"})}, "quorum"),
    (CONFIGURE, {"members": listed(OWN, LEARNER)}, "other-members"),
    (to("3.7.0-0"), {}, "versions"),
    (
        to("3.7.0-0"),
        {f"{name}version": version("3.6.11", "3.6.0") for name in ("", "infra1/")}
        | {"infra2/version": version("3.6.8", "3.6.0")},
        "versions",
    ),
    (to("3.4.23-0"), {}, "versions"),
    (to("3.5.26-0"), {"infra1/version": "404"}, "versions"),
    (to("3.5.26-0"), {"infra2/version": version("a[$(touch /var/stub/hit)]", "3.5.0")}, "versions"),
    (to("3.5.26-0"), {"infra1/version": version("3.5.15", "3.5.008")}, "versions"),
    (to("3.5.26-0"), ALL_WAIT, "versions"),
    (to("3.5.26-0"), {"alarm": "404"}, "alarms"),
    (to("3.5.26-0"), {"etcd-mode": "alarm"}, "alarms"),
    (to("3.5.26-0"), {"status": DOWNGRADE}, "alarms"),
    (trust_alone(), {}, "chains"),
    (trust_alone("infra1", "infra2"), {"infra2/server.crt": "nothing"}, "chains"),
    (member(rotate, turn="now"), {}, "downtime"),
    (take_over(ca="two"), {}, "adoptable"),
    (take_over(etcd_argument="--=x"), {}, "adoptable"),
    (take_over(), taken(STRANGER), "adoptable"),
    (take_over(), taken(peerURLs=["https://10.0.0.9:2380"]), "adoptable"),
    (take_over(), taken(name="other"), "adoptable"),
    (take_over(), taken(LEARNER), "adoptable"),
    (take_over(), {"infra1/mode": "silent"}, "adoptable"),
]
PROTECTS = ("joining", "replaceable", "quorum", "chains", "stopped")  # the host from harm, whatever is ignored


@pytest.mark.parametrize(("prepare", "stubs", "check"), [*DAILY, *(pytest.param(*case, marks=LONG) for case in REST)])
def test_nothing_is_touched(host, prepare, stubs, check):
    payload = prepare(host)
    for name, text in stubs.items():
        host.stub(name, text)
    words = [READY] if check == "chains" else []
    assert check in host.refuses(payload, *words)
    assert (requests(host), host.stubbed("hit")) == ([], "")
    if check in PROTECTS:
        host.expect(2, payload, *words, "--ignore", check)
