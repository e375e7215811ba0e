"""``rejoin``, which re-creates a member from its peers."""

import json
import re
import shutil

import pytest

from tests.support import fault_injection
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, adopt_payload, remove_payload, renew_payload
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.member_data import (
    DATA_DIR,
    IDENTITY,
    POSITION,
    WAL_FILE,
    list_kept_databases,
    set_peer_status,
    set_peer_statuses,
    write_member_data,
)
from tests.support.shell.members import (
    LOCAL_MEMBER,
    LOCAL_MEMBER_ID,
    PEER_NAMES,
    UNKNOWN_MEMBER,
    compute_cluster_id,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    stop_local_member,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, HEALTH, POD_MANIFEST, Payload

COPY_DIR = f"{CLUSTER_STATE_DIR}/bundle"
CREATE = Payload(members=THREE_MEMBERS)


@pytest.fixture
def serving(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    set_peer_statuses(three)
    write_member_data(three)
    return three


@pytest.fixture
def broken(serving):
    halt(serving)
    return serving


def halt(host):
    stop_local_member(host)
    host.wait_until(lambda: not host.is_listening(host.address, 2380))


def rejoin(host, *options, expect=0):
    result = host.run(COPY_DIR, "rejoin", *options)
    assert result.returncode == expect, result.stdout + result.stderr
    return result.stdout + result.stderr


def assert_refused(host, text, *options):
    before, pid, members = host.tree(), host.read_stub("etcd-pid"), host.read_stub("members")
    assert text in rejoin(host, *options, expect=11)
    assert host.tree() == before
    assert (host.read_stub("etcd-pid"), host.read_stub("members")) == (pid, members)


def assert_rejoined(host):
    """Assert that the host runs a voter with a new ID, which it has recorded."""
    assert read_member_names(host) >= {*THREE_MEMBERS}
    (new_id,) = (entry["ID"] for entry in json.loads(host.read_stub("members"))["members"] if entry["name"] == "infra0")
    assert new_id != LOCAL_MEMBER_ID
    assert f"MEMBER_ID='{new_id}'" in host.path(f"{CLUSTER_STATE_DIR}/member").read_text()
    assert host.execute(GUARD).returncode == 0
    assert host.is_listening(host.address, 2379)
    assert not host.path(f"{CLUSTER_STATE_DIR}/rejoin").exists()


def test_serving_member_is_recreated_and_its_data_is_kept_where_announced(serving):
    serving.set_stub("alarms", f"{LOCAL_MEMBER_ID} CORRUPT\n")
    receipts = serving.receipts()
    output = rejoin(serving, "--expect-data", IDENTITY)
    assert_rejoined(serving)
    assert read_membership_requests(serving) == ["remove", "add", "promote"]
    (kept,) = list_kept_databases(serving)
    assert output.index(f"{DATA_DIR}/{kept}") < output.index("stop kubelet")
    assert (serving.read_stub("alarms"), serving.receipts()) == ("", receipts)
    assert serving.execute(HEALTH).returncode == 0


DAMAGE = {
    "missing": lambda host: shutil.rmtree(host.path(DATA_DIR)),
    "unreadable": lambda host: host.write(WAL_FILE, "noise"),
    "foreign": lambda host: write_member_data(host, cluster=5, commit=9000, index=9000),
    "a peer's": lambda host: write_member_data(host, member=1),
    "removed": lambda host: host.set_stub("members", member_list_json()),
    "uncommitted": lambda host: write_member_data(host, index=9000),
}


@pytest.mark.long("the steps are the same whatever is wrong with the data")
@pytest.mark.parametrize("damage", DAMAGE)
def test_bundle_recreates_member_whatever_its_data(broken, damage):
    DAMAGE[damage](broken)
    broken.expect_exit(0, renew_payload(members=THREE_MEMBERS), "rejoin")
    assert_rejoined(broken)
    assert set(re.findall(r"remove (\d+)", broken.read_stub("requests"))) <= {LOCAL_MEMBER_ID}


def test_refuses_unless_the_peers_are_the_installed_cluster_and_can_spare_it(serving):
    cases = [
        ("infra1/mode", "mute", "cannot spare"),
        ("infra1/status", serving.read_stub("infra2/status"), "cannot spare"),
        ("infra1/status", serving.read_stub("infra1/status").replace('"leader"', '"x"'), "cannot spare"),
        ("members", member_list_json(LOCAL_MEMBER, cluster="5"), "not the cluster that is installed"),
        ("members", member_list_json(LOCAL_MEMBER | {"name": "other"}), "etcd lists other"),
        ("members", member_list_json(UNKNOWN_MEMBER | {"name": "infra0"}), "etcd lists infra0"),
        ("alarms", "1 CORRUPT\n", "CORRUPT on infra1"),
    ]
    for name, text, message in cases:
        original = serving.read_stub(name)
        serving.set_stub(name, text)
        assert_refused(serving, message)
        serving.set_stub(name, original)


@pytest.mark.parametrize("position", [{"index": 71, "commit": 71}, pytest.param({"term": 3}, marks=LONG)])
def test_data_that_is_ahead_of_the_peers_is_given_up_only_with_accept_loss(broken, position):
    write_member_data(broken, **position)
    expected = f"{IDENTITY}:{position.get('term', 2)}:{position.get('index', 50)}"
    assert_refused(broken, "--accept-loss", "--expect-data", expected)
    rejoin(broken, "--accept-loss")
    assert len(list_kept_databases(broken)) == 1


def test_member_record_shows_that_data_with_an_unreadable_wal_is_ahead(broken):
    """The record has the index 70."""
    broken.write(WAL_FILE, "noise")
    set_peer_statuses(broken, raftIndex="69")
    assert_refused(broken, "--accept-loss")


def test_serving_member_is_started_again_if_etcd_rejects_its_removal(serving):
    serving.set_stub("refuse-remove", "9 etcdserver: re-configuration failed due to not enough started members\n")
    before = serving.path(WAL_FILE).read_bytes()
    rejoin(serving, expect=13)
    serving.wait_until(lambda: serving.is_listening(serving.address, 2379))
    assert serving.path(WAL_FILE).read_bytes() == before


FOURTH = {"ID": "3", "name": "infra3", "peerURLs": ["https://10.0.0.9:2380"]}
FIFTH = {"ID": "4", "name": "infra4", "peerURLs": ["https://10.0.0.10:2380"]}


@pytest.fixture
def with_fifth_down(serving):
    serving.start_peer("infra3", "10.0.0.9")
    set_peer_status(serving, "infra3", 3)
    serving.set_stub("members", member_list_json(LOCAL_MEMBER, FOURTH, FIFTH))
    return serving


def test_with_another_voter_down_only_a_stopped_member_rejoins(with_fifth_down):
    host = with_fifth_down
    assert_refused(host, "infra4")
    halt(host)
    host.set_stub("refuse-add", "14 etcdserver: unhealthy cluster\n")
    rejoin(host, "--expect-data", POSITION)
    assert_rejoined(host)
    assert read_membership_requests(host) == ["remove", "add", "promote"]


@pytest.mark.parametrize("error", ["too many learner members", pytest.param("unhealthy cluster", marks=LONG)])
def test_member_that_etcd_does_not_admit_keeps_its_data_and_joins_later(with_fifth_down, error):
    host = with_fifth_down
    halt(host)
    host.set_stub("refuse-add", f"14 etcdserver: {error}\n" * 999)
    output = rejoin(host, "--expect-data", POSITION, expect=14)
    assert ("infra4" in output, error in output) == (True, True)
    assert (read_membership_requests(host), list_kept_databases(host)) == (["remove"], [])
    host.set_stub("refuse-add", "")
    host.set_stub("members", member_list_json(FOURTH))
    rejoin(host, "--expect-data", POSITION)
    assert_rejoined(host)


def reboot_and_assert_no_impostor(host):
    """Assert that kubelet has no manifest from which etcd could create a WAL of its own accord."""
    halt(host)
    host.execute("/usr/local/sbin/in_container", "end")
    assert host.path(WAL_FILE).exists() or not host.path(POD_MANIFEST).exists()


@pytest.mark.parametrize("step", [16, pytest.param(1, marks=LONG)])
def test_run_that_is_killed_at_any_step_can_be_repeated(broken, step):
    checkpoint, arguments = HostCheckpoint(broken), ("rejoin", "--expect-data", POSITION)
    calls = broken.run_with_fault(COPY_DIR, *arguments).calls
    first = next(number for number, call in enumerate(calls, 1) if call.endswith("/rejoin"))
    # Each call that follows a change is a different state to resume from.
    points = [number for number in range(first + 1, len(calls)) if not calls[number - 2].startswith("systemctl is-")]
    assert len(points) > 12
    for point in points[step // 2 :: step]:
        checkpoint.restore(broken)
        assert broken.run_with_fault(COPY_DIR, *arguments, at=point).fault_injected
        is_finished = not broken.path(f"{CLUSTER_STATE_DIR}/rejoin").exists()
        if not is_finished:
            reboot_and_assert_no_impostor(broken)
            rejoin(broken, *arguments[1:])
        assert_rejoined(broken)
        assert len(list_kept_databases(broken)) == 1, calls[point - 1]


def test_adopted_manifest_cannot_bootstrap_while_the_data_is_away(by_hand):
    """It has --initial-cluster-state=new."""
    by_hand.ensure_installed(adopt_payload())
    cluster = compute_cluster_id(*THREE_MEMBERS.values(), token="etcd-cluster")
    by_hand.set_stub("members", member_list_json(LOCAL_MEMBER, cluster=cluster))
    set_peer_statuses(by_hand, cluster=cluster)
    manifest = by_hand.path(POD_MANIFEST).read_text()
    first_start = "--initial-cluster-state=existing"
    assert by_hand.run_with_fault(COPY_DIR, "rejoin", at=first_start, strike=fault_injection.kill_run).fault_injected
    assert not by_hand.path(WAL_FILE).exists()
    reboot_and_assert_no_impostor(by_hand)
    assert "a rejoin has not finished" in by_hand.execute(HEALTH, "--wait", "0").stdout
    rejoin(by_hand)
    assert_rejoined(by_hand)
    assert by_hand.path(POD_MANIFEST).read_text() == manifest


@pytest.mark.long("a regression would make the bundle refuse, and lose no data")
def test_reinstall_after_uninstall_uses_the_new_data(broken):
    """The old data has the ID that follows from the bundle, but its member has been removed."""
    rejoin(broken)
    broken.expect_exit(0, CREATE, "uninstall")
    broken.expect_exit(0, CREATE)
    assert_rejoined(broken)


@pytest.mark.long("tests/e2e/test_rejoin.py runs later changes too")
def test_later_changes_work_with_the_new_id(broken):
    rejoin(broken)
    renewal = renew_payload(members=THREE_MEMBERS)
    assert "Already installed" in broken.expect_exit(0, CREATE)
    broken.expect_exit(0, renewal)
    broken.expect_exit(0, renewal, "rollback")
    assert_rejoined(broken)
    broken.expect_exit(0, remove_payload("infra0"), "--no-snapshot")
    assert read_member_names(broken) == {*PEER_NAMES}


@pytest.mark.long("a rare sequence of two outages")
def test_bundle_starts_a_rejoined_member_while_no_peer_responds(broken):
    rejoin(broken)
    halt(broken)
    kill_peers(broken, *PEER_NAMES)
    broken.execute("/bin/rm", "-r", CLUSTER_STATE_DIR)
    assert "another etcd member's data" not in broken.install(CREATE, "preflight").stdout


@pytest.mark.long("few clusters have a separate WAL directory")
def test_separate_wal_directory_is_moved_aside_too(beside_two):
    wal_dir = f"{DATA_DIR}/wal"
    beside_two.expect_exit(
        0, Payload(members=THREE_MEMBERS, etcd_argument=f"--wal-dir={wal_dir}", conf={"WAL_DIR": wal_dir})
    )
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    set_peer_statuses(beside_two)
    rejoin(beside_two)
    assert_rejoined(beside_two)
    assert len(list(beside_two.path(DATA_DIR).glob("wal.bundlegen-*/*.wal"))) == 1


@pytest.mark.long("a new member rarely crashes")
def test_run_after_the_new_member_has_crashed_starts_over(broken):
    def break_etcd(host):
        host.set_stub("etcd-mode", "broken")

    result = broken.run_with_fault(COPY_DIR, "rejoin", "--wait", "60", at="restart kubelet", strike=break_etcd)
    assert result.returncode == 13
    broken.set_stub("etcd-mode", "healthy")
    rejoin(broken)
    assert read_membership_requests(broken) == ["remove", "add", "remove", "add", "promote"]
