"""Another CA: new certificates first, what is trusted last, and nobody cut off in between."""

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import THREE_MEMBERS, renew_payload, rotate_ca_payload
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, member_list_json
from tests.support.shell.operation_scenarios import READY_NO_SNAPSHOT, simulate_peer_rotation
from tests.support.shell.payload import PKI, Payload, get_test_ca

BOTH = {"1": (), "2": READY_NO_SNAPSHOT}
NOW = ("--accept-downtime", "--no-snapshot")


def trusted(host):
    found = x509.load_pem_x509_certificate(host.path(f"{PKI}/etcd/ca.crt").read_bytes())
    return next(name for name in ("one", "two") if get_test_ca(name).certificate == found)


def others_ran(host, turn):
    for name in PEER_NAMES:
        simulate_peer_rotation(host, name, turn)


def shown(host):
    """How many certificates the member shows others."""
    return host.path(f"{PKI}/etcd/peer.crt").read_bytes().count(b"BEGIN CERTIFICATE")


@pytest.mark.long("e2e/test_rotate_ca.py does both rounds")
def test_two_rounds_and_back(three):
    trees, pids = [three.tree()], [three.read_stub("etcd-pid")]
    for turn, ca, restarts in (("1", "one", False), ("2", "two", True)):
        three.expect_exit(0, rotate_ca_payload(turn), *BOTH[turn])
        assert (trusted(three), three.read_stub("etcd-pid") != pids[-1], shown(three)) == (ca, restarts, 2)
        others_ran(three, "1")
        trees.append(three.tree())
        pids.append(three.read_stub("etcd-pid"))
    three.expect_exit(0, rotate_ca_payload("2"), "rollback")
    assert (three.tree(), three.read_stub("etcd-pid") != pids[-1]) == (trees[1], True)
    three.expect_exit(0, rotate_ca_payload("1"), "rollback")
    assert three.tree() == trees[0]


@pytest.mark.parametrize(
    "renewed", [False, pytest.param(True, marks=pytest.mark.long("rare: the way back after a renewal"))]
)
def test_no_way_back_to_what_others_refuse(three, renewed):
    """Where another host has run round 2, it does not accept the certificates of before; once it was renewed without
    the cross certificate, a member that trusts the old CA alone would be cut off."""
    three.ensure_installed(rotate_ca_payload("1"))
    others_ran(three, "1")
    simulate_peer_rotation(three, "infra2", "2")
    if renewed:
        three.expect_exit(0, rotate_ca_payload("2"), *READY_NO_SNAPSHOT)
        others_ran(three, "2")
        files = renew_payload("4-renew", members=THREE_MEMBERS, host="infra2", ca="two").files
        for file in ("server.crt", "server.key"):
            three.path(f"/var/stub/infra2/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.expect_refusal(rotate_ca_payload("2" if renewed else "1"), "rollback")


def test_create_does_not_bring_back_a_lost_member_after_another_ca(beside_two):
    """Step by step, the bundles send a new machine back to it, and the others take its certificate for a stranger's."""
    others_ran(beside_two, "2")
    beside_two.expect_refusal(Payload(members=THREE_MEMBERS))


@pytest.mark.long("rare, and each host does what the second round does")
@pytest.mark.parametrize(("gone_back", "mode"), [((), "waiting"), (("infra1",), "healthy")])
def test_all_at_once_and_back(three, gone_back, mode):
    """The first host waits for the second one, which nobody keeps from going back for the sake of the quorum."""
    three.expect_exit(0, rotate_ca_payload("now"), *NOW)
    assert trusted(three) == "two"
    three.set_stub("etcd-mode", "waiting")
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.expect_exit(0, rotate_ca_payload("now"), *NOW)
    others_ran(three, "now")
    for name in gone_back:
        files = Payload(host=name, members=THREE_MEMBERS).files
        for file in ("ca.crt", "server.crt", "server.key"):
            three.path(f"/var/stub/{name}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.set_stub("etcd-mode", mode)
    three.expect_exit(0, rotate_ca_payload("now"), "rollback")
    assert trusted(three) == "one"


@pytest.mark.long("test_renew.py: the same steps with other files")
def test_a_renewal_drops_the_cross_certificate(three):
    for turn, words in BOTH.items():
        others_ran(three, "1")
        three.ensure_installed(rotate_ca_payload(turn), *words)
    others_ran(three, "2")
    three.expect_exit(
        0, renew_payload("4-renew", after="3-rotate-ca", required="3-rotate-ca", members=THREE_MEMBERS, ca="two")
    )
    assert (shown(three), trusted(three)) == (1, "two")
