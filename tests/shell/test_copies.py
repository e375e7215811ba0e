"""A copy of a member never changes the cluster, and `uninstall --local` clears any machine for another use."""

import re

import pytest

from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, adopt_payload, replace_payload
from tests.support.shell.members import (
    LOCAL_MEMBER,
    lose_address,
    member_list_json,
    read_member_names,
    read_membership_requests,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, POD_MANIFEST, Payload
from tests.support.shell.restore import DATA_MARKER, MEMBER_DIR

ADDRESS = THREE_MEMBERS["infra0"]


@pytest.fixture
def added(beside_two):
    """Return the host as a member that joined through `add`, which an uninstall takes out of the cluster."""
    beside_two.set_stub("members", member_list_json())
    beside_two.ensure_installed(add_payload())
    beside_two.path("/var/stub/requests").unlink()
    beside_two.write(DATA_MARKER, "x")
    return beside_two


def become_copy(host):
    """Take the address away from the host, and let the original respond there."""
    lose_address(host, ADDRESS)
    host.spawn("original", "-c", f"import socket, time; s = socket.create_server(('{ADDRESS}', 2380)); time.sleep(600)")
    host.wait_until(lambda: host.is_listening(ADDRESS, 2380))


def assert_cleared(host):
    assert not host.path(POD_MANIFEST).exists()
    assert not host.path(MEMBER_DIR).exists()
    assert list(host.path("/var/lib").glob("etcd*/member*/snap/mine"))
    assert read_membership_requests(host) == []


def test_copy_refuses_rollback_and_uninstalls_without_leaving_the_cluster(added):
    become_copy(added)
    receipts = added.receipts()
    assert re.search(r"(?s)infra0, as after cloning.* uninstall --local", added.expect_exit(10, add_payload()))
    added.expect_exit(10, add_payload(), "rollback", "--yes")
    added.expect_exit(10, add_payload(), "etcdctl", "defrag")
    added.expect_exit(0, add_payload(), "uninstall")
    assert_cleared(added)
    assert added.receipts() == receipts


def test_copy_does_not_remove_an_original_that_is_down(added):
    lose_address(added, ADDRESS)
    added.expect_exit(13, add_payload(), "rollback", "--yes")
    added.expect_exit(0, add_payload(), "uninstall")
    assert_cleared(added)


def test_copy_with_the_previous_address_does_not_remove_the_member_that_moved(added):
    added.set_stub("members", added.read_stub("members").replace(ADDRESS, "10.0.1.6"))
    added.expect_exit(0, add_payload(), "uninstall")
    assert_cleared(added)


@pytest.mark.long("the tests above cover the uninstall itself")
def test_copy_becomes_a_new_member(added):
    become_copy(added)
    added.execute("/bin/ip", "address", "add", "10.0.0.9/24", "dev", "lo")
    members = THREE_MEMBERS | {"infra0": "10.0.0.9"}
    other_bundle = Payload(host="infra3", members={"infra3": "10.0.0.9"})
    assert re.search(r"infra0, as after cloning.*\n.* uninstall --local", added.expect_exit(11, other_bundle))
    added.expect_exit(0, other_bundle, "uninstall", "--local")
    assert_cleared(added)
    added.set_stub("members", member_list_json())
    added.expect_exit(0, add_payload("3-add", members=members))
    assert read_member_names(added) == {*members}
    assert not added.path(DATA_MARKER).exists()


@pytest.mark.long("the tests above cover the uninstall itself")
def test_local_uninstall_of_an_adopted_member_leaves_no_etcd(by_hand):
    by_hand.ensure_installed(adopt_payload())
    by_hand.write(DATA_MARKER, "x")
    by_hand.expect_exit(0, adopt_payload(), "uninstall", "--local")
    assert_cleared(by_hand)


@pytest.mark.long("rare: the state directory is lost")
def test_local_uninstall_clears_a_member_without_an_installation(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.write(DATA_MARKER, "x")
    three.execute("/bin/rm", "-r", CLUSTER_STATE_DIR)
    three.expect_exit(11, Payload(host="infra3", members={"infra3": "10.0.0.9"}), "uninstall", "--local")
    three.expect_exit(0, replace_payload(), "uninstall", "--local")
    assert_cleared(three)


def test_local_uninstall_refuses_the_bundle_of_another_host_while_the_member_serves(three):
    three.expect_exit(10, Payload(host="infra1", members=THREE_MEMBERS), "uninstall", "--local")
    assert three.path(POD_MANIFEST).exists()
