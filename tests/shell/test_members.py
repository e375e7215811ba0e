"""Membership changes: adding, replacing, moving and removing members."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, remove_payload, replace_payload
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    UNKNOWN_MEMBER,
    compute_member_id,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    stop_local_member,
)  # fmt: skip
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, KUBELET_CONFIG, POD_MANIFEST, Payload
from tests.support.shell.sealed_keys import seal_keys

OLD_ADDRESS = "10.0.0.5"
MEMBERS_BEFORE_MOVE = THREE_MEMBERS | {"infra0": OLD_ADDRESS}


@pytest.fixture
def newcomer(beside_two):
    beside_two.set_stub("members", member_list_json())
    return beside_two


@pytest.fixture
def member(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    return three


def run_bundle(host, payload, *args, expect=0):
    """Run the bundle, check its exit status, and return the names in the member list."""
    result = host.install(payload, *args)
    assert result.returncode == expect, result.stdout + result.stderr
    return read_member_names(host)


@pytest.mark.long("it shows which of etcd's errors are retried; a regression would only fail an add")
@pytest.mark.parametrize(
    ("verb", "responses"),
    [
        ("add", "14 etcdserver: unhealthy cluster\n14 etcdserver: unhealthy cluster\n"),
        ("add", "drop\n"),
        ("promote", "9 etcdserver: can only promote a learner member which is in sync with leader\n"),
        ("promote", "drop\n"),
        ("promote", "4 context deadline exceeded\n"),
    ],
)
def test_add_retries_transient_errors_without_duplicate_requests(newcomer, verb, responses):
    """After a lost response, the installer reads the member list before it retries."""
    newcomer.set_stub(f"refuse-{verb}", responses)
    assert run_bundle(newcomer, add_payload()) == {*THREE_MEMBERS}
    assert read_membership_requests(newcomer) == ["add", "promote"]


@pytest.mark.long("test_killed.py covers repeating an interrupted run")
@pytest.mark.parametrize("responses", ["2 context deadline exceeded\n", pytest.param("drop\n", marks=LONG)])
def test_remove_retries_transient_errors_without_duplicate_requests(member, responses):
    member.set_stub("refuse-remove", responses)
    assert run_bundle(member, remove_payload("infra0"), "--no-snapshot") == {*PEER_NAMES}
    assert read_membership_requests(member) == ["remove"]


@pytest.mark.long("test_killed.py checks that an interrupted add leaves no learner")
@pytest.mark.parametrize(
    ("name", "text"), [("refuse-add", "9 etcdserver: too many learner members in cluster\n"), ("etcd-mode", "broken")]
)
def test_failed_add_leaves_no_learner(newcomer, name, text):
    newcomer.set_stub(name, text)
    assert run_bundle(newcomer, add_payload(), "--wait", "3", expect=13) == {*PEER_NAMES}
    assert not newcomer.path(POD_MANIFEST).exists()


def test_rollback_of_add_fails_while_it_would_lose_quorum(newcomer):
    """A cluster of four members needs three for a quorum."""
    run_bundle(newcomer, add_payload())
    member_list = json.loads(newcomer.read_stub("members"))
    newcomer.set_stub("members", json.dumps(member_list | {"members": [*member_list["members"], UNKNOWN_MEMBER]}))
    newcomer.set_stub("infra2/mode", "waiting")
    run_bundle(newcomer, add_payload(), "rollback", "--yes", expect=13)
    newcomer.set_stub("infra2/mode", "healthy")
    assert run_bundle(newcomer, add_payload(), "rollback", "--yes") == {*PEER_NAMES, "other"}


@pytest.mark.long("a regression would only cause a needless refusal of a sealed bundle")
def test_added_member_accepts_sealed_bundle_of_next_add(newcomer):
    """While the keys are sealed, the installer cannot ask the peers which member owns the data."""
    first = add_payload()
    run_bundle(newcomer, first)
    newcomer.set_stub("members", member_list_json(LOCAL_MEMBER))
    before = " ".join(f"{name}={address}" for name, address in THREE_MEMBERS.items())
    conf = {"MEMBERS_BEFORE": before, "INITIAL_CLUSTER": first.conf["INITIAL_CLUSTER"], "SEALED": "yes"}
    conf |= {"AFTER_CHANGE": "2-add", "REQUIRED_CHANGE": "2-add"}
    bundle = add_payload("3-add", members=THREE_MEMBERS | {"infra3": "10.0.0.9"}, conf=conf)
    bundle.files |= {path: file for path, file in first.files.items() if "pki" not in path}
    run_bundle(newcomer, *seal_keys(newcomer, bundle))


@pytest.mark.long("test_install.py covers running a bundle again")
def test_failed_repair_and_uninstall_remove_no_member_they_did_not_add(newcomer):
    """A failed repair keeps the member, and an uninstall keeps a replacement that has a different ID."""
    run_bundle(newcomer, add_payload())
    newcomer.path(KUBELET_CONFIG).unlink()
    newcomer.set_stub("fail-restart", "")
    assert run_bundle(newcomer, add_payload(), expect=13) == {*THREE_MEMBERS}
    newcomer.path("/var/stub/fail-restart").unlink()
    newcomer.set_stub("members", member_list_json(LOCAL_MEMBER | {"ID": "77"}))
    assert run_bundle(newcomer, add_payload(), "uninstall") == {*THREE_MEMBERS}


def test_root_option_never_changes_membership(member):
    member.path("/media/tree").mkdir(parents=True)
    member.install(remove_payload("infra0"), "--root", "/media/tree")
    run_bundle(member, *seal_keys(member, add_payload(conf={"SEALED": "yes"})), "--root", "/media/tree")
    assert (read_membership_requests(member), read_member_names(member)) == ([], {*THREE_MEMBERS})


@pytest.mark.parametrize("names", [pytest.param("infra1 infra0", marks=LONG), "infra0 infra1"])
def test_leaving_member_removes_unreachable_member_first(member, names):
    """In the other order, the remaining members would have no quorum for the second removal."""
    kill_peers(member, "infra1")
    assert run_bundle(member, remove_payload(names), "--no-snapshot") == {"infra2"}
    assert not member.path(POD_MANIFEST).exists()


def remove_payload_after_skipped_move(name, address):
    """Return a remove payload that expects the member at an address from a change that never ran."""
    before = " ".join(
        f"{host_name}={host_address}" for host_name, host_address in (THREE_MEMBERS | {name: address}).items()
    )
    return remove_payload(name, conf={"MEMBERS_BEFORE": before})


@pytest.mark.long("two members rarely match the same host")
def test_remove_refuses_when_member_is_ambiguous(member):
    """A different member now has the expected address."""
    member.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER))
    kill_peers(member, "infra2")
    run_bundle(member, remove_payload_after_skipped_move("infra2", "10.0.0.99"), expect=11)
    assert read_membership_requests(member) == []
    member.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER, without="infra2"))
    assert "other" in run_bundle(member, remove_payload_after_skipped_move("infra2", "10.0.0.99"))


def test_plan_of_add_lists_data_directory_and_kubelet(newcomer):
    plan = newcomer.install(add_payload(), "plan").stdout
    assert "new      /var/lib/etcd (0700 root:root)" in plan
    assert "restart  kubelet" in plan


@pytest.mark.long("a regression would affect only the output of plan")
def test_plan_names_member_to_remove(member):
    """Removing another host's member changes no file, but the plan must still show it."""
    kill_peers(member, "infra2")
    assert "remove   from etcd's member list: infra2" in member.install(remove_payload("infra2"), "plan").stdout
    run_bundle(member, remove_payload("infra2"))
    assert "Nothing would change" in member.install(remove_payload("infra2"), "plan").stdout


@pytest.mark.long("a rare sequence: a removal is run again while a new member at the same address is down")
def test_repeated_remove_keeps_new_member_at_same_address(member):
    """The new member is briefly offline when the old bundle runs again."""
    kill_peers(member, "infra2")
    run_bundle(member, remove_payload("infra2"))
    new_member = {"ID": "77", "name": "infra2", "peerURLs": ["https://10.0.0.8:2380"], "clientURLs": ["x"]}
    member.set_stub("members", member_list_json(LOCAL_MEMBER, new_member, without="infra2"))
    member.path(HEALTH).unlink()
    run_bundle(member, remove_payload("infra2"))
    assert (member.path(HEALTH).exists(), read_membership_requests(member)) == (True, ["remove"])


def test_host_is_unchanged_and_serves_when_etcd_rejects_removal(member):
    member.set_stub("refuse-remove", "9 etcdserver: re-configuration failed due to not enough started members\n")
    before = member.tree()
    run_bundle(member, remove_payload("infra0"), "--no-snapshot", expect=13)
    assert member.tree() == before
    assert member.is_listening(member.address, 2379)


def test_remove_requires_intact_snapshot_unless_skipped(member):
    member.set_stub("snapshot", snapshot_response()[:-100])
    pid = member.read_stub("etcd-pid")
    run_bundle(member, remove_payload("infra0"), expect=14)
    assert (read_membership_requests(member), member.read_stub("etcd-pid")) == ([], pid)
    run_bundle(member, remove_payload("infra0"), "--no-snapshot")


def test_replace_finds_member_when_previous_replace_never_ran(beside_two):
    """The previous change assigned an address that etcd never learned."""
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER | {"peerURLs": ["https://10.0.0.5:2380"]}))
    before = " ".join(f"{name}={address}" for name, address in (THREE_MEMBERS | {"infra0": "10.0.0.55"}).items())
    assert run_bundle(beside_two, replace_payload("3-replace", conf={"MEMBERS_BEFORE": before})) == {*THREE_MEMBERS}
    assert read_membership_requests(beside_two) == ["remove", "add", "promote"]


@pytest.mark.long("a host is rarely lost while it is being added")
def test_replace_removes_lost_learner_at_previous_address(beside_two):
    learner = {"ID": "5", "peerURLs": [f"https://{OLD_ADDRESS}:2380"], "isLearner": True}
    beside_two.set_stub("members", member_list_json(learner))
    assert run_bundle(beside_two, move_payload()) == {*THREE_MEMBERS}
    assert read_membership_requests(beside_two) == ["remove", "add", "promote"]


def move_payload(name="2-replace"):
    return replace_payload(
        name, conf={"MEMBERS_BEFORE": " ".join(f"{name}={address}" for name, address in MEMBERS_BEFORE_MOVE.items())}
    )


@pytest.fixture
def member_at_old_address(beside_two):
    """Return a host that has both addresses and whose member still serves at the old one."""
    beside_two.execute("/bin/ip", "address", "add", f"{OLD_ADDRESS}/24", "dev", "lo")
    assert beside_two.install(Payload(members=MEMBERS_BEFORE_MOVE)).returncode == 0
    url = f"https://{OLD_ADDRESS}:2380"
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER | {"ID": compute_member_id(url), "peerURLs": [url]}))
    return beside_two


@pytest.mark.long("only affects cloned machines")
def test_move_refuses_clone_while_original_is_running(member_at_old_address):
    """The clone lacks the writes that the original has acknowledged since."""
    stop_local_member(member_at_old_address)
    member_at_old_address.wait_until(lambda: not member_at_old_address.is_listening(OLD_ADDRESS, 2380))
    member_at_old_address.start_peer("original", OLD_ADDRESS)
    before = member_at_old_address.tree(times=True, receipts=True)
    run_bundle(member_at_old_address, move_payload(), expect=11)
    assert (member_at_old_address.tree(times=True, receipts=True), read_membership_requests(member_at_old_address)) == (
        before,
        [],
    )


@pytest.mark.long("a rare timing of a rare operation")
def test_moved_member_keeps_its_data_if_an_election_ends_during_the_preflight(member_at_old_address):
    """A leader that changes its address causes such an election."""
    stop_local_member(member_at_old_address)
    member_at_old_address.wait_until(lambda: not member_at_old_address.is_listening(OLD_ADDRESS, 2380))
    for name in PEER_NAMES:
        member_at_old_address.set_stub(f"{name}/mode", "electing")
    run_bundle(member_at_old_address, move_payload())
    assert read_membership_requests(member_at_old_address) == ["update"]


@pytest.mark.long("tests/e2e/test_replace.py covers moving a member with its data")
def test_moved_member_that_lost_its_data_rejoins_as_new_member(member_at_old_address):
    """A member must not start under its old ID without its WAL."""
    run_bundle(member_at_old_address, move_payload())
    stop_local_member(member_at_old_address)
    member_at_old_address.execute("/bin/sh", "-c", f"rm -rf {CLUSTER_STATE_DIR} /var/lib/etcd /etc/kubernetes/*")
    member_at_old_address.wait_until(lambda: not member_at_old_address.is_listening("10.0.0.6", 2380))
    run_bundle(member_at_old_address, move_payload())
    assert read_membership_requests(member_at_old_address) == ["update", "remove", "add", "promote"]


@pytest.mark.long("a rare sequence of steps that other tests cover separately")
def test_uninstall_removes_member_that_was_added_and_moved(newcomer):
    newcomer.execute("/bin/ip", "address", "add", f"{OLD_ADDRESS}/24", "dev", "lo")
    for bundle in (add_payload(members=MEMBERS_BEFORE_MOVE), move_payload("3-replace")):
        assert run_bundle(newcomer, bundle) == {*THREE_MEMBERS}
    assert run_bundle(newcomer, add_payload(members=MEMBERS_BEFORE_MOVE), "uninstall") == {*PEER_NAMES}
    assert not newcomer.path(POD_MANIFEST).exists()
