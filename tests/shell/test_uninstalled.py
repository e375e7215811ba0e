"""After everything was uninstalled, an older bundle does not go back behind what the receipts tell of this host."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    remove_payload,
    replace_payload,
    upgrade_payload,
)
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    UNKNOWN_MEMBER,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    restart_peer,
)
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_results import preflight_verdict
from tests.support.shell.restore import DATA_MARKER, restore_local_member, run_restore

OLD = Payload(members=THREE_MEMBERS)


def install(host, payload, *words, expect=0):
    done = host.install(payload, *words)
    assert done.returncode == expect, done.stdout + done.stderr


@pytest.fixture
def newcomer(beside_two):
    beside_two.set_stub("members", member_list_json())
    return beside_two


def add_and_uninstall(host, payload):
    """infra0 has come to a cluster that runs; then all are uninstalled, and the cluster counts on its data still."""
    host.ensure_installed(payload)
    host.write(DATA_MARKER, "x")
    kill_peers(host, *PEER_NAMES)
    host.set_stub("etcd-mode", "waiting")
    host.ensure_installed(payload, "uninstall")


@pytest.mark.long("e2e/test_remove.py")
def test_a_member_that_has_left_does_not_come_back(newcomer):
    newcomer.ensure_installed(add_payload())
    newcomer.ensure_installed(add_payload(), "uninstall")
    install(newcomer, remove_payload("infra0", "3-remove", conf={"REQUIRED_CHANGE": "2-add"}), "--no-snapshot")
    assert json.loads(newcomer.receipts()[-1].read_text())["outcome"] == "removed"
    install(newcomer, add_payload(), expect=11)
    install(newcomer, add_payload("4-add"))


@pytest.mark.long("test_own_data.py: a founder comes back with its data")
@pytest.mark.parametrize(
    "payload", [add_payload(), pytest.param(replace_payload(), marks=LONG)], ids=["add", "replace"]
)
def test_who_was_added_comes_back_with_its_data(newcomer, payload):
    """Without it the others may have no quorum, so that nobody could add it anew."""
    add_and_uninstall(newcomer, payload)
    for _ in range(2):
        install(newcomer, payload)
        assert newcomer.path(DATA_MARKER).exists()
        install(newcomer, payload, "uninstall")
        assert not newcomer.path(DATA_MARKER).exists()


@pytest.mark.long("killed and uninstalled in the same minute")
def test_who_had_no_vote_yet_gets_it(newcomer):
    """Killed while it was being added, and uninstalled when nobody could be asked."""
    add_and_uninstall(newcomer, add_payload())
    newcomer.set_stub("etcd-mode", "healthy")
    own = json.loads(newcomer.read_stub("members"))["members"][-1]
    newcomer.set_stub("members", member_list_json(own | {"isLearner": True}))
    for name in PEER_NAMES:
        restart_peer(newcomer, name)
    newcomer.path("/var/stub/requests").unlink()
    install(newcomer, add_payload())
    assert read_membership_requests(newcomer) == ["promote"]


@pytest.mark.long("a rare order of what other tests do apart")
def test_who_was_taken_out_meanwhile_is_added_anew(newcomer):
    """Another host's bundle has done that, or the cluster has begun with nothing: that is for a person to say, who
    then moves the data elsewhere."""
    add_and_uninstall(newcomer, add_payload())
    newcomer.set_stub("etcd-mode", "healthy")
    newcomer.set_stub("members", member_list_json())
    for name in PEER_NAMES:
        restart_peer(newcomer, name)
    install(newcomer, add_payload(), expect=11)
    newcomer.execute("/bin/sh", "-c", "mv /var/lib/etcd.bundlegen-* /root/elsewhere")
    install(newcomer, add_payload())
    assert read_member_names(newcomer) == {*THREE_MEMBERS}


@pytest.mark.long("it refuses, and touches nothing")
def test_who_left_comes_after_those_that_were_added_after_it(newcomer):
    """They were uninstalled later, could not leave, and are there again; its bundle is made for a list without them."""
    later = {"ID": "9", "name": "infra3", "peerURLs": ["https://10.0.0.9:2380"], "clientURLs": ["x"]}
    newcomer.set_stub("members", member_list_json(later))
    every = " ".join(f"{name}={address}" for name, address in (THREE_MEMBERS | {"infra3": "10.0.0.9"}).items())
    install(newcomer, add_payload(conf={"MEMBERS": every}), expect=11)


@pytest.mark.long("test_own_data.py: it comes back")
def test_the_first_ones_come_back_to_a_cluster_that_has_grown(three):
    """Their first bundle knows three members, and with two of them the cluster serves, and lists four."""
    three.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER))
    three.ensure_installed(OLD, "uninstall")
    install(three, OLD)


@pytest.mark.long("test_what_was_before_a_restore_does_not_serve_again: the same of a restore")
def test_what_was_here_last_comes_back_at_once(three):
    """The etcd of the first bundle does not start on data that a newer one has written."""
    payload = upgrade_payload(members=THREE_MEMBERS)
    three.ensure_installed(payload, "--no-snapshot")
    three.write(DATA_MARKER, "x")
    three.ensure_installed(payload, "uninstall")
    kill_peers(three, *PEER_NAMES)
    install(three, OLD, expect=11)
    install(three, payload)
    assert three.path(DATA_MARKER).exists()


@pytest.mark.parametrize(
    "payload", [upgrade_payload(members=THREE_MEMBERS), remove_payload("infra2")], ids=["upgrade", "remove"]
)
def test_what_never_ran_brings_nothing_back(three, payload):
    """It would pass over what an upgrade asks, or say of a dead member that it was taken out."""
    three.ensure_installed(OLD, "uninstall")
    assert preflight_verdict(three, payload, "history") == "failed"


@pytest.mark.long("e2e/test_restore.py: fresh hosts and old data")
def test_what_was_before_a_restore_does_not_serve_again(three):
    """The snapshot is gone, and infra0's restored data lies aside."""
    stick = restore_local_member(three)
    three.write(DATA_MARKER, "x")
    three.path(stick).unlink()
    run_restore(three, "uninstall")
    before = three.tree(times=True, receipts=True)
    install(three, OLD, expect=11)
    assert three.tree(times=True, receipts=True) == before
    run_restore(three)
    assert three.path(DATA_MARKER).exists()


@pytest.mark.long("the other way round: it would refuse too much")
def test_a_restore_that_was_rolled_back_does_not_count(three):
    restore_local_member(three)
    run_restore(three, "rollback")
    three.ensure_installed(OLD, "uninstall")
    assert preflight_verdict(three, OLD, "history") == "ok"
