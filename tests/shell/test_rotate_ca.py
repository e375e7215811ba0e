"""CA rotation: certificates change first and the trusted CA last, so that no member is cut off."""

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import THREE_MEMBERS, renew_payload, rotate_ca_payload
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, member_list_json
from tests.support.shell.operation_scenarios import READY_NO_SNAPSHOT, simulate_peer_rotation
from tests.support.shell.payload import PKI, Payload, get_test_ca

ROUND_ARGUMENTS = {"1": (), "2": READY_NO_SNAPSHOT}
SINGLE_ROUND_ARGUMENTS = ("--accept-downtime", "--no-snapshot")


def trusted_ca_name(host):
    certificate = x509.load_pem_x509_certificate(host.path(f"{PKI}/etcd/ca.crt").read_bytes())
    return next(name for name in ("one", "two") if get_test_ca(name).certificate == certificate)


def rotate_peers(host, ca_round):
    for name in PEER_NAMES:
        simulate_peer_rotation(host, name, ca_round)


def peer_chain_length(host):
    """Return the number of certificates that the member presents to its peers."""
    return host.path(f"{PKI}/etcd/peer.crt").read_bytes().count(b"BEGIN CERTIFICATE")


@pytest.mark.long("e2e/test_rotate_ca.py runs both rounds")
def test_both_rounds_install_and_roll_back_and_only_second_restarts_etcd(three):
    trees, pids = [three.tree()], [three.read_stub("etcd-pid")]
    for ca_round, ca, restarts in (("1", "one", False), ("2", "two", True)):
        three.expect_exit(0, rotate_ca_payload(ca_round), *ROUND_ARGUMENTS[ca_round])
        assert (trusted_ca_name(three), three.read_stub("etcd-pid") != pids[-1], peer_chain_length(three)) == (
            ca,
            restarts,
            2,
        )
        rotate_peers(three, "1")
        trees.append(three.tree())
        pids.append(three.read_stub("etcd-pid"))
    three.expect_exit(0, rotate_ca_payload("2"), "rollback")
    assert (three.tree(), three.read_stub("etcd-pid") != pids[-1]) == (trees[1], True)
    three.expect_exit(0, rotate_ca_payload("1"), "rollback")
    assert three.tree() == trees[0]


@pytest.mark.parametrize(
    "renewed", [False, pytest.param(True, marks=pytest.mark.long("rare: a rollback after a renewal"))]
)
def test_rollback_refuses_when_member_would_be_cut_off_from_a_peer(three, renewed):
    """A peer that has run round 2 rejects the previous certificates.

    A renewed peer has no cross certificate, so a member that trusts only the previous CA rejects it.
    """
    three.ensure_installed(rotate_ca_payload("1"))
    rotate_peers(three, "1")
    simulate_peer_rotation(three, "infra2", "2")
    if renewed:
        three.expect_exit(0, rotate_ca_payload("2"), *READY_NO_SNAPSHOT)
        rotate_peers(three, "2")
        files = renew_payload("4-renew", members=THREE_MEMBERS, host="infra2", ca="two").files
        for file in ("server.crt", "server.key"):
            three.path(f"/var/stub/infra2/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.expect_refusal(rotate_ca_payload("2" if renewed else "1"), "rollback")


def test_create_bundle_refuses_after_peers_have_rotated_the_ca(beside_two):
    """The hints of later bundles lead a new machine back to `create`, whose certificates the peers would reject."""
    rotate_peers(beside_two, "2")
    beside_two.expect_refusal(Payload(members=THREE_MEMBERS))


@pytest.mark.long("rare, and each host runs the same steps as in round 2")
@pytest.mark.parametrize(("rolled_back_peers", "mode"), [((), "waiting"), (("infra1",), "healthy")])
def test_single_round_rotation_rolls_back_without_quorum(three, rolled_back_peers, mode):
    """The first host has no quorum until the second one follows, so the quorum check must not block either of them."""
    three.expect_exit(0, rotate_ca_payload("now"), *SINGLE_ROUND_ARGUMENTS)
    assert trusted_ca_name(three) == "two"
    three.set_stub("etcd-mode", "waiting")
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.expect_exit(0, rotate_ca_payload("now"), *SINGLE_ROUND_ARGUMENTS)
    rotate_peers(three, "now")
    for name in rolled_back_peers:
        files = Payload(host=name, members=THREE_MEMBERS).files
        for file in ("ca.crt", "server.crt", "server.key"):
            three.path(f"/var/stub/{name}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.set_stub("etcd-mode", mode)
    three.expect_exit(0, rotate_ca_payload("now"), "rollback")
    assert trusted_ca_name(three) == "one"


@pytest.mark.long("test_renew.py covers the same steps with other files")
def test_renew_after_rotation_drops_the_cross_certificate(three):
    for ca_round, arguments in ROUND_ARGUMENTS.items():
        rotate_peers(three, "1")
        three.ensure_installed(rotate_ca_payload(ca_round), *arguments)
    rotate_peers(three, "2")
    three.expect_exit(
        0, renew_payload("4-renew", after="3-rotate-ca", required="3-rotate-ca", members=THREE_MEMBERS, ca="two")
    )
    assert (peer_chain_length(three), trusted_ca_name(three)) == (1, "two")
