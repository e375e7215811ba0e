"""Restore from a snapshot: the old cluster must be stopped, its data is kept, and failed runs are recoverable."""

import re

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import make_snapshot
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, restore_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.functions import run_with_functions
from tests.support.shell.members import PEER_NAMES, kill_peers, stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, POD_MANIFEST
from tests.support.shell.restore import MEMBER_DIR, put_snapshot, restore_local_member, run_restore, snapshot_host_files


@pytest.mark.long("a regression would only cause a needless refusal")
@pytest.mark.parametrize("directory", [f"{CLUSTER_STATE_DIR}/snapshots", pytest.param("/srv/backup", marks=LONG)])
def test_restore_finds_matching_snapshot_among_local_backups(three, directory):
    conf = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "7", "BACKUP_DIR": directory}
    run_restore(three, "stop", conf=conf)
    kill_peers(three, *PEER_NAMES)
    run_restore(three, expect=11, conf=conf)
    backup_dir = three.path(directory)
    backup_dir.mkdir(parents=True, exist_ok=True)
    (backup_dir / "prod-infra0-20260101T000000Z.db").write_bytes(b"another")
    (backup_dir / "prod-infra0-20260102T000000Z.db").write_bytes(VALID_SNAPSHOT)
    run_restore(three, conf=conf)
    assert three.path(f"{MEMBER_DIR}/snap/db").read_bytes() == DATABASE


DAMAGED_SNAPSHOT = VALID_SNAPSHOT[:-100] + bytes(68) + VALID_SNAPSHOT[-32:]


@pytest.mark.parametrize(
    ("content", "named"),
    [
        pytest.param(make_snapshot("3.5.0"), VALID_SNAPSHOT, id="wrong"),
        pytest.param(DAMAGED_SNAPSHOT, DAMAGED_SNAPSHOT, id="damaged", marks=LONG),
        pytest.param(DATABASE, VALID_SNAPSHOT, id="database", marks=LONG),
        pytest.param(VALID_SNAPSHOT[:-512], VALID_SNAPSHOT, id="truncated", marks=LONG),
        pytest.param(None, VALID_SNAPSHOT, id="missing", marks=LONG),
    ],
)
def test_restore_refuses_wrong_or_missing_snapshot(three, content, named):
    three.expect_exit(0, restore_payload(named), "stop")
    kill_peers(three, *PEER_NAMES)
    arguments = ("--snapshot", put_snapshot(three, content)) if content else ()
    assert "snapshot" in three.expect_refusal(restore_payload(named), *arguments)


@pytest.mark.long("e2e/test_restore.py simulates a power failure at this step")
@pytest.mark.parametrize(
    "stubs",
    [
        {"restore-fails": "expected sha256 [1], got [2]"},
        pytest.param({"etcdutl-version": "none", "etcdctl-version": "3.6.4"}, marks=LONG),
    ],
)
def test_failed_restore_keeps_old_data_and_can_be_resumed(three, stubs):
    """The old member stays stopped until the restore is resumed or rolled back."""
    before, snapshot = snapshot_host_files(three), put_snapshot(three)
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    for name, text in stubs.items():
        three.set_stub(name, text)
    wal = next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes()
    run_restore(three, "--snapshot", snapshot, expect=13)
    assert next(three.path(f"{MEMBER_DIR}/wal").iterdir()).read_bytes() == wal
    assert not three.path(POD_MANIFEST).exists()
    for name in stubs:
        three.path(f"/var/stub/{name}").unlink()
    run_restore(three, "--snapshot", snapshot)
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.long("a crashing etcd and a restore at the same time are rare")
def test_stop_removes_manifest_when_etcd_is_already_down(three):
    """Otherwise kubelet would start the old member on the restored data."""
    stop_local_member(three)
    run_restore(three, "stop")
    assert not three.path(POD_MANIFEST).exists()


def test_rollback_starts_kubelet_that_stop_had_to_shut_down(three):
    """A crash-looping kubelet does not stop containers, so the installer stops both kubelet and etcd."""
    three.set_stub("active", "activating\n")
    three.set_stub("kubelet-pace", "3 0")
    run_restore(three, "stop", "--ignore", "restart")
    assert three.read_stub("active") == "inactive\n"
    run_restore(three, "rollback")
    assert three.read_stub("active") == "active\n"


def test_health_of_a_stopped_member_names_the_bundle_of_the_restore(three):
    run_restore(three, "stop")
    output = three.execute(HEALTH).stdout
    assert set(re.findall(r"/test-([\w-]+)/infra0\.run", output)) == {"2-restore"}, output


def test_rollback_names_the_remedy_if_kubelet_was_stopped_before(three):
    stop_local_member(three)
    run_restore(three, "stop")
    assert "systemctl start kubelet" in run_restore(three, "rollback", expect=14)
    assert three.path(POD_MANIFEST).exists()


def test_rollback_does_not_advise_running_the_restore_on_the_other_hosts(three):
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    output = run_restore(three, "rollback")
    assert "roll it back on the other hosts too" in output, output
    assert "infra1.run" not in output


def test_rollback_restores_manifest_when_etcd_was_stopped_manually(three):
    """Without `stop`, the manifest is still in place when the data is replaced."""
    before, snapshot = snapshot_host_files(three), put_snapshot(three)
    stop_local_member(three)
    kill_peers(three, *PEER_NAMES)
    directory = three.unpack(restore_payload(VALID_SNAPSHOT))
    assert three.run_with_fault(directory, "--snapshot", snapshot, at="systemctl daemon-reload").returncode == -9
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.parametrize(
    "member_record", ["present", pytest.param("absent", marks=pytest.mark.long("affects only hosts of version 0.1"))]
)
def test_resumed_rollback_keeps_data_that_was_already_moved_back(three, member_record):
    """The old data must not be mistaken for the restored data, even without a member record (version 0.1)."""
    if member_record == "absent":
        three.path(f"{CLUSTER_STATE_DIR}/member").unlink()
    before = snapshot_host_files(three)
    restore_local_member(three)
    result = three.run_with_fault(three.unpack(restore_payload(VALID_SNAPSHOT)), "rollback", at="/undone")
    assert (result.fault_injected, result.returncode) == (True, -9), result.output
    run_restore(three, "rollback")
    assert snapshot_host_files(three) == before


@pytest.mark.long("most hosts use containerd")
def test_restore_succeeds_with_cri_o(host, cri_o):
    """The tools of the etcd image run in podman, which must not pull the image."""
    run_restore(host, "--snapshot", put_snapshot(host), conf={"RUNTIME_ENDPOINT": cri_o})
    assert host.path(f"{MEMBER_DIR}/snap/db").read_bytes() == DATABASE


@pytest.mark.long("test_quorum.py covers the same check without a restore")
def test_restart_of_restored_member_requires_quorum_of_the_new_cluster(host):
    snapshot, before = put_snapshot(host), {"old0": "10.0.0.60"}
    run_restore(host, "--snapshot", snapshot, before=before)
    for name in PEER_NAMES:
        host.start_peer(name, THREE_MEMBERS[name])
        host.set_stub(f"{name}/cluster", host.path(f"{MEMBER_DIR}/cluster").read_text())
    pod, pid = host.path(POD_MANIFEST), host.read_stub("etcd-pid")
    pod.write_text(pod.read_text().replace("--snapshot-count=10000", "--snapshot-count=5"))
    host.wait_until(lambda: host.read_stub("etcd-pid") not in ("", pid) and host.is_listening("10.0.0.6", 2379))
    host.set_stub("infra1/mode", "waiting")
    arguments = ("--snapshot", snapshot, "--ignore", "edits")
    assert "quorum" in host.expect_refusal(restore_payload(VALID_SNAPSHOT, before=before), *arguments)
    host.set_stub("infra1/mode", "healthy")
    run_restore(host, *arguments, before=before)
    assert "--snapshot-count=10000" in pod.read_text()


def test_stop_refuses_a_snapshot_of_a_newer_etcd(three):
    """The workstation cannot tell if it is given only the snapshot's checksum."""
    newer, same = make_snapshot("3.6.0"), make_snapshot("3.5.0")
    assert three.expect_refusal(restore_payload(newer), "stop", "--snapshot", put_snapshot(three, newer)) == {
        "snapshot"
    }
    three.expect_exit(0, restore_payload(same), "stop", "--snapshot", put_snapshot(three, same))


def test_repeated_stop_leaves_a_restored_member_running(three):
    restore_local_member(three)
    before = three.tree(times=True), three.read_stub("etcd-pid")
    run_restore(three, "stop")
    assert (three.tree(times=True), three.read_stub("etcd-pid")) == before


def test_revision_rises_to_that_of_the_bundle_and_by_at_least_a_billion():
    script = """print_database_revision() { echo "$1"; }
        for row; do CONF[RESTORE_REVISION]=${row#* }; print_revision_bump "${row% *}"; echo; done"""
    rows = {f"7 {10**13}": 10**13 - 7, f"{10**13 - 1} {10**13}": 10**9, f"{10**14} {10**13}": 10**9, "7 0": 10**9}
    assert run_with_functions(build_install_script(), script, *rows) == [str(bump) for bump in rows.values()]
