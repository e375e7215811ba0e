"""The cluster anew from a snapshot: nobody of before runs, what was there is kept, and nothing is half-done."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, restore_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.members import PEER_NAMES, kill_peers, restart_peer, stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, POD_MANIFEST
from tests.support.shell.restore import MEMBER_DIR, put_snapshot, restore_local_member, run_restore, snapshot_host_files


@pytest.mark.long("it would refuse, and nothing is changed")
@pytest.mark.parametrize("folder", [f"{CLUSTER_STATE_DIR}/snapshots", pytest.param("/srv/backup", marks=LONG)])
def test_one_that_is_kept_here_is_found(three, folder):
    """Beside the bundle there is none, and among those that are kept here there are others."""
    conf = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "7", "BACKUP_DIR": folder}
    run_restore(three, "stop", conf=conf)
    kill_peers(three, *PEER_NAMES)
    run_restore(three, expect=11, conf=conf)
    place = three.path(folder)
    place.mkdir(parents=True, exist_ok=True)
    (place / "prod-infra0-20260101T000000Z.db").write_bytes(b"another")
    (place / "prod-infra0-20260102T000000Z.db").write_bytes(VALID_SNAPSHOT)
    run_restore(three, conf=conf)
    assert three.path(f"{MEMBER_DIR}/snap/db").read_bytes() == DATABASE


@pytest.mark.long("test_refused.py, and e2e/test_restore.py")
def test_as_long_as_a_member_of_before_runs(three):
    stick = put_snapshot(three)
    run_restore(three, "stop")
    kill_peers(three, "infra1")
    assert "stopped" in three.expect_refusal(restore_payload(VALID_SNAPSHOT), "--snapshot", stick)
    # one that says nothing may be one of before; the snapshot may be of one host alone
    three.set_stub("infra2/server.crt", "nothing")
    assert "stopped" in three.expect_refusal(restore_payload(VALID_SNAPSHOT), "--snapshot", stick)
    assert "stopped" in three.expect_refusal(
        restore_payload(VALID_SNAPSHOT, before={"infra0": "10.0.0.6"}), "--snapshot", stick
    )


@pytest.mark.long("e2e/test_restore.py: the second host begins while the first one runs")
def test_who_is_restored_is_no_member_of_before(three):
    stick = restore_local_member(three)
    cluster = three.path(f"{MEMBER_DIR}/cluster").read_text()
    run_restore(three, "rollback")
    run_restore(three, "stop")
    restart_peer(three, "infra2")
    assert "stopped" in three.expect_refusal(restore_payload(VALID_SNAPSHOT), "--snapshot", stick)
    three.set_stub("infra2/cluster", cluster)
    run_restore(three, "--snapshot", stick)


@pytest.mark.parametrize(
    "content", [DATABASE, pytest.param(VALID_SNAPSHOT[:-1], marks=LONG), pytest.param(None, marks=LONG)]
)
def test_another_snapshot(three, content):
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    words = ("--snapshot", put_snapshot(three, content)) if content else ()
    assert "snapshot" in three.expect_refusal(restore_payload(VALID_SNAPSHOT), *words)


@pytest.mark.long("e2e/test_restore.py loses the power there")
@pytest.mark.parametrize(
    "stubs",
    [
        {"restore-fails": "expected sha256 [1], got [2]"},
        pytest.param({"etcdutl-version": "none", "etcdctl-version": "3.6.4"}, marks=LONG),
    ],
)
def test_what_fails_leaves_the_data_alone(three, stubs):
    """No member of before is started again; the run goes on when the reason is gone, or back."""
    before, stick = snapshot_host_files(three), put_snapshot(three)
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    for name, text in stubs.items():
        three.set_stub(name, text)
    wal = next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes()
    run_restore(three, "--snapshot", stick, expect=13)
    assert next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes() == wal
    assert not three.path(POD_MANIFEST).exists()
    for name in stubs:
        three.path(f"/var/stub/{name}").unlink()
    run_restore(three, "--snapshot", stick)
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.long("test_rollback.py: another cluster's bundle is refused")
def test_nothing_stops_in_vain(three):
    """Where nothing could restore, or for another cluster of the same name."""
    three.expect_refusal(restore_payload(VALID_SNAPSHOT, token="token-2-2-abcdef01", ca="two"), "stop")
    three.path("/usr/local/sbin/ctr").unlink()
    three.expect_refusal(restore_payload(VALID_SNAPSHOT), "stop")


@pytest.mark.long("a crashing etcd and a restore at the same time are rare")
def test_an_etcd_that_is_down_at_the_moment_is_stopped_as_well(three):
    """While its manifest is there, kubelet would start it over the restored data."""
    stop_local_member(three)
    run_restore(three, "stop")
    assert not three.path(POD_MANIFEST).exists()


def test_a_kubelet_that_did_not_stop_etcd_runs_again_on_the_way_back(three):
    """One that fails again and again ends no container, so that the installer stops both."""
    three.set_stub("active", "activating\n")
    three.set_stub("kubelet-pace", "3 0")
    run_restore(three, "stop")
    assert three.read_stub("active") == "inactive\n"
    run_restore(three, "rollback")
    assert three.read_stub("active") == "active\n"


def test_the_manifest_of_an_etcd_that_somebody_else_stopped_comes_back(three):
    """Without `stop`, nothing has taken it away before the data is replaced."""
    before, stick = snapshot_host_files(three), put_snapshot(three)
    stop_local_member(three)
    kill_peers(three, *PEER_NAMES)
    folder = three.unpack(restore_payload(VALID_SNAPSHOT))
    assert three.run_with_fault(folder, "--snapshot", stick, at="systemctl daemon-reload").returncode == -9
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.parametrize("written", ["down", pytest.param("nowhere", marks=pytest.mark.long("hosts of version 0.1"))])
def test_a_way_back_that_is_walked_twice(three, written):
    """Its end was lost: the data of before is in its place already, and must not be taken for what is to go.

    Version 0.1 did not write down whose data is here.
    """
    if written == "nowhere":
        three.path(f"{CLUSTER_STATE_DIR}/member").unlink()
    before = snapshot_host_files(three)
    restore_local_member(three)
    ended = three.run_with_fault(three.unpack(restore_payload(VALID_SNAPSHOT)), "rollback", at="/undone")
    assert (ended.fault_injected, ended.returncode) == (True, -9), ended.output
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.long("needs another runtime than most have")
def test_with_cri_o(host, cri_o):
    """podman runs the same programs, and never looks for the image elsewhere."""
    run_restore(host, "--snapshot", put_snapshot(host), conf={"RUNTIME_ENDPOINT": cri_o})
    assert host.path(f"{MEMBER_DIR}/snap/db").read_bytes() == DATABASE


@pytest.mark.long("test_quorum.py: the same of a member that was never restored")
def test_a_restored_member_keeps_the_quorum(host):
    """Members of before the restore do not count."""
    stick, before = put_snapshot(host), {"old0": "10.0.0.60"}
    run_restore(host, "--snapshot", stick, before=before)
    for name in PEER_NAMES:
        host.start_peer(name, THREE_MEMBERS[name])
        host.set_stub(f"{name}/cluster", host.path(f"{MEMBER_DIR}/cluster").read_text())
    pod, pid = host.path(POD_MANIFEST), host.read_stub("etcd-pid")
    pod.write_text(pod.read_text().replace("--snapshot-count=10000", "--snapshot-count=5"))
    host.wait_until(lambda: host.read_stub("etcd-pid") not in ("", pid) and host.is_listening("10.0.0.6", 2379))
    host.set_stub("infra1/mode", "waiting")
    assert "quorum" in host.expect_refusal(restore_payload(VALID_SNAPSHOT, before=before), "--snapshot", stick)
    host.set_stub("infra1/mode", "healthy")
    run_restore(host, "--snapshot", stick, before=before)
    assert "--snapshot-count=10000" in pod.read_text()


@pytest.mark.long("test_as_long_as_a_member_of_before_runs, which is asked before")
def test_one_of_before_that_comes_while_this_one_begins(three):
    """Asked again when the keys are open, which may have been sealed."""
    stick = put_snapshot(three)
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    log = next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes()
    folder = three.unpack(restore_payload(VALID_SNAPSHOT))
    ended = three.run_with_fault(
        folder, "--snapshot", stick, at=" tasks delete ", strike=lambda host: restart_peer(host, "infra2")
    )
    assert (ended.fault_injected, ended.returncode) == (True, 13), ended.output
    assert next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes() == log
