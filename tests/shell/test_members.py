"""Members come, are replaced, move and leave: never twice, and nobody else's."""

import json

import pytest

from bundlegen.pki import sealing
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, remove_payload, replace_payload
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    UNKNOWN_MEMBER,
    compute_member_id,
    delete_wal,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    stop_local_member,
)  # fmt: skip
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, KUBELET_CONFIG, POD_MANIFEST, Payload

FORMER = "10.0.0.5"
EARLIER = THREE_MEMBERS | {"infra0": FORMER}


@pytest.fixture
def newcomer(beside_two):
    beside_two.set_stub("members", member_list_json())
    return beside_two


@pytest.fixture
def member(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    return three


def run(host, payload, *words, expect=0):
    done = host.install(payload, *words)
    assert done.returncode == expect, done.stdout + done.stderr
    return read_member_names(host)


def seal(host, bundle):
    """The bundle with encrypted keys, and the option that opens them."""
    code = sealing.format_unlock_code(0x1234567890ABCDEF1234567890ABCDEF1)
    for path in [name for name in bundle.files if name.endswith(".key")]:
        bundle.files[f"sealed{path}"] = ("0600", sealing.seal(bundle.files[path][1], code, path))
    host.write("/root/code", code)
    return bundle, "--unlock-file", "/root/code"


@pytest.mark.long("e2e/test_add.py, test_remove.py")
@pytest.mark.parametrize(
    ("verb", "answers"),
    [
        ("add", "14 etcdserver: unhealthy cluster\n14 etcdserver: unhealthy cluster\n"),
        ("add", "drop\n"),
        ("promote", "9 etcdserver: can only promote a learner member which is in sync with leader\n"),
        ("promote", "drop\n"),
        ("promote", "4 context deadline exceeded\n"),
    ],
)
def test_what_is_over_soon_is_waited_for(newcomer, verb, answers):
    """And after an answer that never came, the list is read before anything is repeated."""
    newcomer.set_stub(f"refuse-{verb}", answers)
    assert run(newcomer, add_payload()) == {*THREE_MEMBERS}
    assert read_membership_requests(newcomer) == ["add", "promote"]


@pytest.mark.long("test_killed.py: an interrupted run is repeated")
@pytest.mark.parametrize("answers", ["2 context deadline exceeded\n", pytest.param("drop\n", marks=LONG)])
def test_leaving_is_repeated_as_well(member, answers):
    member.set_stub("refuse-remove", answers)
    assert run(member, remove_payload("infra0"), "--no-snapshot") == {*PEER_NAMES}
    assert read_membership_requests(member) == ["remove"]


@pytest.mark.long("killed at each step it leaves no learner either: test_killed.py")
@pytest.mark.parametrize(
    ("name", "text"), [("refuse-add", "9 etcdserver: too many learner members in cluster\n"), ("etcd-mode", "broken")]
)
def test_who_cannot_come_is_not_left_in_the_list(newcomer, name, text):
    newcomer.set_stub(name, text)
    assert run(newcomer, add_payload(), "--wait", "3", expect=13) == {*PEER_NAMES}
    assert not newcomer.path(POD_MANIFEST).exists()


def test_it_does_not_leave_where_that_would_cost_the_quorum(newcomer):
    """Of four members three must serve."""
    run(newcomer, add_payload())
    everyone = json.loads(newcomer.read_stub("members"))
    newcomer.set_stub("members", json.dumps(everyone | {"members": [*everyone["members"], UNKNOWN_MEMBER]}))
    newcomer.set_stub("infra2/mode", "waiting")
    run(newcomer, add_payload(), "rollback", expect=13)
    newcomer.set_stub("infra2/mode", "healthy")
    assert run(newcomer, add_payload(), "rollback") == {*PEER_NAMES, "other"}


@pytest.mark.long("e2e/test_add.py adds two")
def test_a_member_that_was_added_once_takes_the_next_add(newcomer):
    """Its keys are sealed, so that nobody can be asked yet whose the data is."""
    first = add_payload()
    run(newcomer, first)
    newcomer.set_stub("members", member_list_json(LOCAL_MEMBER))
    before = " ".join(f"{name}={address}" for name, address in THREE_MEMBERS.items())
    conf = {"MEMBERS_BEFORE": before, "INITIAL_CLUSTER": first.conf["INITIAL_CLUSTER"], "SEALED": "yes"}
    conf |= {"AFTER_CHANGE": "2-add", "REQUIRED_CHANGE": "2-add"}
    bundle = add_payload("3-add", members=THREE_MEMBERS | {"infra3": "10.0.0.9"}, conf=conf)
    bundle.files |= {path: file for path, file in first.files.items() if "pki" not in path}
    run(newcomer, *seal(newcomer, bundle))


@pytest.mark.long("a bundle that is run again: test_install.py")
def test_run_again_to_put_back_a_file_the_member_stays(newcomer):
    """Whatever becomes of that run; and so does one that came in its place, on another machine."""
    run(newcomer, add_payload())
    newcomer.path(KUBELET_CONFIG).unlink()
    newcomer.set_stub("fail-restart", "")
    assert run(newcomer, add_payload(), expect=13) == {*THREE_MEMBERS}
    newcomer.path("/var/stub/fail-restart").unlink()
    newcomer.set_stub("members", member_list_json(LOCAL_MEMBER | {"ID": "77"}))
    assert run(newcomer, add_payload(), "uninstall") == {*THREE_MEMBERS}


def test_a_file_tree_is_no_member(member):
    """Nobody is asked what becomes of it, also once sealed keys are open."""
    member.path("/media/tree").mkdir(parents=True)
    member.install(remove_payload("infra0"), "--root", "/media/tree")
    run(member, *seal(member, add_payload(conf={"SEALED": "yes"})), "--root", "/media/tree")
    assert (read_membership_requests(member), read_member_names(member)) == ([], {*THREE_MEMBERS})


@pytest.mark.parametrize("names", [pytest.param("infra1 infra0", marks=LONG), "infra0 infra1"])
def test_two_leave_and_one_is_gone(member, names):
    """Whoever leaves takes it out first: without that, two of three cannot go."""
    kill_peers(member, "infra1")
    assert run(member, remove_payload(names), "--no-snapshot") == {"infra2"}
    assert not member.path(POD_MANIFEST).exists()


def never_moved(name, address):
    """Its address was to be another one, by a change that never ran."""
    before = " ".join(f"{each}={at}" for each, at in (THREE_MEMBERS | {name: address}).items())
    return remove_payload(name, conf={"MEMBERS_BEFORE": before})


def test_it_cannot_be_told_who_is_meant(member):
    """Another one has the address by now."""
    member.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER))
    kill_peers(member, "infra2")
    run(member, never_moved("infra2", "10.0.0.99"), expect=11)
    assert read_membership_requests(member) == []
    member.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER, without="infra2"))
    assert "other" in run(member, never_moved("infra2", "10.0.0.99"))


def test_the_plan_names_who_is_taken_out(member):
    """No file changes where another host removes a member."""
    kill_peers(member, "infra2")
    assert "remove   from etcd's member list: infra2" in member.install(remove_payload("infra2"), "plan").stdout
    run(member, remove_payload("infra2"))
    assert "Nothing would change" in member.install(remove_payload("infra2"), "plan").stdout


@pytest.mark.long("e2e/test_remove.py: a host that is gone")
def test_who_came_again_is_not_taken_out(member):
    """At the address of before, on a new machine that is off for a moment when the old bundle runs again."""
    kill_peers(member, "infra2")
    run(member, remove_payload("infra2"))
    again = {"ID": "77", "name": "infra2", "peerURLs": ["https://10.0.0.8:2380"], "clientURLs": ["x"]}
    member.set_stub("members", member_list_json(LOCAL_MEMBER, again, without="infra2"))
    member.path(HEALTH).unlink()
    run(member, remove_payload("infra2"))
    assert (member.path(HEALTH).exists(), read_membership_requests(member)) == (True, ["remove"])


def test_where_etcd_refuses_nothing_is_changed_here(member):
    member.set_stub("refuse-remove", "9 etcdserver: re-configuration failed due to not enough started members\n")
    before, pid = member.tree(), member.read_stub("etcd-pid")
    run(member, remove_payload("infra0"), "--no-snapshot", expect=13)
    assert (member.tree(), member.read_stub("etcd-pid")) == (before, pid)


def test_without_a_snapshot_nobody_leaves(member):
    """One that is cut is none; who wants none says so."""
    member.set_stub("snapshot", snapshot_response()[:-100])
    pid = member.read_stub("etcd-pid")
    run(member, remove_payload("infra0"), expect=14)
    assert (read_membership_requests(member), member.read_stub("etcd-pid")) == ([], pid)
    run(member, remove_payload("infra0"), "--no-snapshot")


def test_replaced_where_an_earlier_one_never_ran(beside_two):
    """It was to have yet another address, and etcd was never told."""
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER | {"peerURLs": ["https://10.0.0.5:2380"]}))
    before = " ".join(f"{name}={address}" for name, address in (THREE_MEMBERS | {"infra0": "10.0.0.55"}).items())
    assert run(beside_two, replace_payload("3-replace", conf={"MEMBERS_BEFORE": before})) == {*THREE_MEMBERS}
    assert read_membership_requests(beside_two) == ["remove", "add", "promote"]


@pytest.mark.long("a machine that is lost while it is added")
def test_lost_before_it_had_a_vote_it_comes_at_another_address(beside_two):
    learner = {"ID": "5", "peerURLs": [f"https://{FORMER}:2380"], "isLearner": True}
    beside_two.set_stub("members", member_list_json(learner))
    assert run(beside_two, moving()) == {*THREE_MEMBERS}
    assert read_membership_requests(beside_two) == ["remove", "add", "promote"]


@pytest.mark.long("e2e/test_replace.py kills it there")
def test_a_failure_after_the_lost_member_is_out(member):
    """The same bundle goes on later."""
    delete_wal(member)
    member.set_stub("refuse-add", "9 etcdserver: too many learner members in cluster\n")
    assert run(member, replace_payload(), expect=13) == {*PEER_NAMES}
    assert run(member, replace_payload()) == {*THREE_MEMBERS}


def moving(name="2-replace"):
    return replace_payload(
        name, conf={"MEMBERS_BEFORE": " ".join(f"{name}={address}" for name, address in EARLIER.items())}
    )


@pytest.fixture
def former(beside_two):
    """infra0 serves at its former address, on a host that has the new one as well."""
    beside_two.execute("/bin/ip", "address", "add", f"{FORMER}/24", "dev", "lo")
    assert beside_two.install(Payload(members=EARLIER)).returncode == 0
    url = f"https://{FORMER}:2380"
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER | {"ID": compute_member_id(url), "peerURLs": [url]}))
    return beside_two


@pytest.mark.long("needs a machine that was cloned")
def test_a_copy_does_not_take_the_place_of_a_member_that_runs(former):
    """Its machine goes on at its address; here is the clone, without what was written since."""
    stop_local_member(former)
    former.wait_until(lambda: not former.is_listening(FORMER, 2380))
    former.start_peer("original", FORMER)
    before = former.tree(times=True, receipts=True)
    run(former, moving(), expect=11)
    assert (former.tree(times=True, receipts=True), read_membership_requests(former)) == (before, [])


@pytest.mark.long("e2e/test_replace.py: another address with its data")
def test_moved_and_lost_after_that_it_comes_anew(former):
    """The same bundle on a fresh disk: under its old identity it must not start without its log."""
    run(former, moving())
    stop_local_member(former)
    former.execute("/bin/sh", "-c", f"rm -rf {CLUSTER_STATE_DIR} /var/lib/etcd /etc/kubernetes/*")
    former.wait_until(lambda: not former.is_listening("10.0.0.6", 2380))
    run(former, moving())
    assert read_membership_requests(former) == ["update", "remove", "add", "promote"]


@pytest.mark.long("a rare order of what other tests do apart")
def test_added_and_moved_it_is_uninstalled(newcomer):
    newcomer.execute("/bin/ip", "address", "add", f"{FORMER}/24", "dev", "lo")
    for bundle in (add_payload(members=EARLIER), moving("3-replace")):
        assert run(newcomer, bundle) == {*THREE_MEMBERS}
    assert run(newcomer, add_payload(members=EARLIER), "uninstall") == {*PEER_NAMES}
    assert not newcomer.path(POD_MANIFEST).exists()
