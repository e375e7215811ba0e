"""Ownership of a data directory: a member gets its own data back, and an initialized member never starts empty."""

import json
import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    configure_payload,
    remove_payload,
    renew_payload,
    upgrade_payload,
)
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.members import (
    LOCAL_MEMBER,
    LOCAL_MEMBER_ID,
    PEER_NAMES,
    kill_peers,
    member_list_json,
    restart_peer,
    stop_local_member,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload
from tests.support.shell.preflight_results import preflight_verdict
from tests.support.shell.restore import DATA_MARKER, MEMBER_DIR, restore_local_member, run_restore

CREATE_PAYLOAD = Payload(members=THREE_MEMBERS)
WAL = "/var/lib/etcd/wal"
REPLACE_SYSTEM_DISK = f"""
kill -9 $(cat /var/stub/etcd-pid /var/stub/pid)
rm -rf /var/stub/pid {CLUSTER_STATE_DIR} /etc/kubernetes/* /etc/systemd/system/kubelet.service.d
rm -rf /usr/local/bin/bundlegen*
mkdir /etc/kubernetes/manifests
echo disabled > /var/stub/enabled
echo inactive > /var/stub/active
/usr/local/sbin/systemctl daemon-reload
"""


def install(host, *arguments, expect=0):
    result = host.install(CREATE_PAYLOAD, *arguments)
    assert result.returncode == expect, result.stdout + result.stderr


def find_set_aside_dir(host):
    (directory,) = host.path("/var/lib").glob("etcd.bundlegen-*")
    return directory


def test_install_recreates_lost_state_directory_without_restarting_etcd(host):
    host.ensure_installed(Payload())
    pid = host.read_stub("etcd-pid")
    host.execute("/bin/rm", "-r", CLUSTER_STATE_DIR)
    result = host.install(Payload())
    assert result.returncode == 0, result.stderr
    assert host.read_stub("etcd-pid") == pid
    assert host.path(f"{CLUSTER_STATE_DIR}/member").exists()


def test_data_that_contains_a_mount_is_never_moved_aside(host):
    host.ensure_installed(Payload())
    host.write(DATA_MARKER, "x")
    assert host.execute("/bin/mount", "--bind", "/var/lib/etcd/member", "/var/lib/etcd/member").returncode == 0
    pid = host.read_stub("etcd-pid")
    for options in ((), ("--local",)):
        result = host.install(Payload(), "uninstall", *options)
        assert (result.returncode, "is a mount point" in result.stderr) == (11, True)
    assert host.read_stub("etcd-pid") == pid
    assert host.path(DATA_MARKER).exists()


@pytest.mark.long("a regression would only cause a needless refusal")
def test_renewal_reinstalls_member_whose_copy_of_the_bundle_was_deleted(host):
    host.ensure_installed(Payload())
    host.write(DATA_MARKER, "x")
    host.execute("/bin/rm", "-r", f"{CLUSTER_STATE_DIR}/bundle")
    host.ensure_installed(renew_payload())
    assert host.path(DATA_MARKER).exists()
    assert host.path(f"{CLUSTER_STATE_DIR}/bundle/install.sh").exists()


@pytest.mark.long("rare: the system disk is lost, but the data disk survives")
@pytest.mark.parametrize("newest", [upgrade_payload, renew_payload], ids=["upgrade", "renew"])
def test_newest_bundle_reuses_data_after_system_disk_is_replaced(host, newest):
    """The etcd version of the `create` bundle may no longer start on this data, so that bundle is not required."""
    host.set_stub("snapshot", snapshot_response())
    host.ensure_installed(Payload())
    host.ensure_installed(newest())
    host.write(DATA_MARKER, "x")
    host.execute("/bin/bash", "-c", REPLACE_SYSTEM_DISK)
    for arguments in ((), ("uninstall",), ()):
        result = host.install(newest(), *arguments)
        assert (result.returncode, host.path(DATA_MARKER).exists()) == (0, True), result.stderr


def test_uninstall_leaves_the_data_from_before_a_restore_aside(three):
    """In the data directory, it would hide the current data from a report and from later bundles."""
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.execute("/bin/bash", "-c", REPLACE_SYSTEM_DISK)
    three.ensure_installed(CREATE_PAYLOAD)
    restore_local_member(three)
    three.write(DATA_MARKER, "x")
    run_restore(three, "uninstall")
    assert not three.path(MEMBER_DIR).exists()
    older, newer = sorted(three.path(MEMBER_DIR).parent.glob("member.bundlegen-*"))
    assert [(directory / "snap/mine").exists() for directory in (older, newer)] == [False, True]


@pytest.mark.long("rare: a lost system disk and an upgrade")
def test_history_check_on_new_system_disk_accepts_only_changes_that_the_cluster_ran(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.execute("/bin/bash", "-c", REPLACE_SYSTEM_DISK)
    newest = upgrade_payload(image="registry.k8s.io/etcd:3.6.11-0", members=THREE_MEMBERS)
    assert preflight_verdict(three, newest, "history") == "failed"
    # Likewise, a `remove` bundle that never ran must not assume that its member has left.
    assert preflight_verdict(three, remove_payload("infra2"), "history") == "failed"
    for name in PEER_NAMES:
        three.set_stub(f"{name}/version", '{"etcdserver":"3.6.11","etcdcluster":"3.6.0"}')
    assert preflight_verdict(three, newest, "history") == "ok"


@pytest.mark.parametrize(
    ("member_list", "expected"),
    [
        (member_list_json(LOCAL_MEMBER | {"ID": "8"}), "failed"),
        pytest.param(member_list_json(LOCAL_MEMBER), "ok", marks=LONG),
        pytest.param(member_list_json(LOCAL_MEMBER, cluster="78"), "failed", marks=LONG),
        pytest.param(member_list_json(LOCAL_MEMBER | {"peerURLs": ["https://10.0.0.99:2380"]}), "failed", marks=LONG),
    ],
)
def test_existing_data_is_accepted_only_if_the_cluster_lists_its_member(three, member_list, expected):
    """The data of a removed or replaced member is obsolete."""
    install(three, "rollback", "--yes")
    three.execute("/bin/mv", "-T", f"/var/lib/{find_set_aside_dir(three).name}", "/var/lib/etcd")
    three.set_stub("members", member_list)
    assert preflight_verdict(three, CREATE_PAYLOAD) == expected


def test_data_in_memory_is_refused_unless_it_is_chosen_or_already_there(host):
    host.set_stub("fstype", "tmpfs\n")
    assert host.expect_refusal(Payload()) == {"volatile-data"}
    host.expect_exit(0, Payload(), "--ignore", "volatile-data")
    assert "is in memory" in host.expect_exit(0, configure_payload(), "preflight")


def test_memory_is_recognized_below_an_overlay_and_for_the_wal():
    setup = """
    files upper/; without has_wal; CONF[WAL_DIR]=wal; declare -A mounts=([upper]=ext4)
    stub get_mount_info 'echo ${mounts[${1##*/}]-ext4 /dev/sda rw}'
    """
    table = {
        "": "ok",
        "mounts[data]=ramfs": "refused",
        "mounts[wal]=tmpfs": "refused",
        "mounts[data]='ext4 /dev/zram0 rw'": "refused",
        "mounts[data]='overlay overlay rw,upperdir=upper,workdir=work'": "ok",
        "mounts[data]='overlay overlay rw,upperdir=upper,workdir=work' mounts[upper]=tmpfs": "refused",
        "mounts[data]='overlay overlay rw,upperdir=hidden/upper' mounts[upper]=tmpfs": "ok",
        "mounts[data]=tmpfs; given has_wal": "ok",
        # After a reboot, such a member has to be replaced or restored.
        "mounts[data]=tmpfs; HOST_STATE_DIR=lived; files lived/member; given is_same_setting_installed": "ok",
        "mounts[data]=tmpfs; HOST_STATE_DIR=lived; without is_same_setting_installed": "refused",
    }
    assert_decisions("check volatile-data", setup, table)


@pytest.mark.long("tests only a warning")
@pytest.mark.parametrize(("fs_type", "expected"), [("ext4\nnfs4", "warning"), ("nfs4\nxfs", "ok")])
def test_data_dir_check_warns_about_network_filesystems(host, fs_type, expected):
    host.set_stub("fstype", f"{fs_type}\n")
    assert preflight_verdict(host, Payload()) == expected


@pytest.mark.long("few hosts have a mount point at member/wal")
def test_wal_mount_point_is_refused_until_hint_is_followed(host):
    """A restore or a rollback could not move a mount point aside."""
    host.path(f"{WAL}").mkdir(parents=True)
    host.path("/var/lib/etcd").chmod(0o700)
    host.execute("/bin/mount", "-t", "tmpfs", "tmpfs", WAL)
    host.write("/etc/fstab", "")
    payload = Payload(etcd_argument=f"--wal-dir={WAL}", conf={"WAL_DIR": WAL})
    result = host.install(payload)
    assert (result.returncode, "data-dir: " in result.stderr) == (11, True), result.stderr
    (commands,) = re.findall(r"to the disk that holds /var/lib/etcd: (.*)", result.stderr)
    host.execute("/bin/bash", "-c", commands)
    host.expect_exit(0, payload)
    host.expect_exit(0, payload, "rollback", "--yes")


@pytest.mark.long("test_guard.py covers the rollback with a separate WAL directory")
def test_rollback_moves_separate_wal_directory_aside_with_the_data(host):
    """Otherwise etcd would start with a WAL but without its database."""
    payload = Payload(etcd_argument="--wal-dir=/srv/wal", conf={"WAL_DIR": "/srv/wal"})
    host.path("/srv").mkdir(exist_ok=True)
    host.expect_exit(0, payload)
    host.write(DATA_MARKER, "x")
    host.expect_exit(0, payload, "rollback", "--yes")
    assert "data-dir" in host.expect_refusal(payload)
    host.execute("/bin/sh", "-c", "mv /srv/wal.bundlegen-* /srv/wal; mv /var/lib/etcd.bundlegen-* /var/lib/etcd")
    host.expect_exit(0, payload)
    assert host.path(DATA_MARKER).exists()


@pytest.mark.parametrize("verb", ["rollback", pytest.param("uninstall", marks=LONG)])
def test_reinstall_moves_set_aside_data_back_when_peers_are_down(three, verb):
    """No peer can report that this member has started before, but its data may hold acknowledged writes."""
    three.write(DATA_MARKER, "x")
    install(three, verb, "--yes")
    assert not three.path(DATA_MARKER).exists()
    kill_peers(three, *PEER_NAMES)
    install(three)
    assert three.path(DATA_MARKER).exists()
    assert list(three.path("/var/lib").glob("etcd.bundlegen-*")) == []
    assert f"MEMBER_ID='{LOCAL_MEMBER_ID}'" in three.path(f"{CLUSTER_STATE_DIR}/member").read_text()


@pytest.mark.long("no client data is at stake")
def test_reinstall_leaves_data_aside_if_member_never_served(beside_two):
    """That data may be the reason why the first install failed."""
    beside_two.set_stub("etcd-mode", "waiting")
    kill_peers(beside_two, *PEER_NAMES)
    install(beside_two)
    beside_two.write(DATA_MARKER, "x")
    install(beside_two, "rollback", "--yes")
    install(beside_two)
    assert not beside_two.path(DATA_MARKER).exists()


def test_install_refuses_when_several_directories_were_set_aside(three):
    install(three, "rollback", "--yes")
    three.execute(
        "/bin/cp", "-a", f"/var/lib/{find_set_aside_dir(three).name}", "/var/lib/etcd.bundlegen-20260101T000000Z"
    )
    before = three.tree(times=True, receipts=True)
    install(three, expect=11)
    assert three.tree(times=True, receipts=True) == before


@pytest.mark.parametrize("mode", ["healthy", pytest.param("waiting", marks=LONG)])
def test_install_refuses_old_data_when_cluster_was_recreated(three, mode):
    """All members were uninstalled. The others then started empty, and list infra0 as not yet started."""
    install(three, "uninstall")
    for name in PEER_NAMES:
        three.set_stub(f"{name}/mode", mode)
    unstarted_member = {"ID": LOCAL_MEMBER_ID, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"]}
    three.set_stub("members", json.dumps({"header": {}, "members": [unstarted_member]}, separators=(", ", ":")))
    install(three, expect=11)


def restart_peers_in_restored_cluster(host):
    """Restart the peers as members of the restored cluster, which lists infra0 as started."""
    cluster_file = host.path(f"{MEMBER_DIR}/cluster")
    cluster = cluster_file.read_text() if cluster_file.exists() else "4d"
    for name in PEER_NAMES:
        restart_peer(host, name)
        host.set_stub(f"{name}/cluster", cluster)
    response = {"header": {"cluster_id": str(int(cluster, 16))}, "members": [LOCAL_MEMBER | {"ID": "5"}]}
    host.set_stub("members", json.dumps(response, separators=(", ", ":")))


@pytest.mark.long("a rare sequence of steps that other tests cover separately")
@pytest.mark.parametrize("state", ["lost", pytest.param("kept", marks=LONG)])
def test_restore_refuses_to_run_again_after_restored_member_lost_its_data(three, state):
    """The snapshot lacks the writes that this member has acknowledged since the restore."""
    snapshot = restore_local_member(three)
    restart_peers_in_restored_cluster(three)
    three.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/*; kill -9 $(cat /var/stub/etcd-pid)")
    if state == "lost":
        three.path(f"{CLUSTER_STATE_DIR}/member").unlink()
    run_restore(three, "--snapshot", snapshot, expect=11)


def test_install_refuses_to_recreate_lost_member_while_peers_have_no_leader(three):
    """After a power failure, one peer is up but serves no clients. An empty member would give it a quorum."""
    kill_peers(three, *PEER_NAMES)
    restart_peers_in_restored_cluster(three)
    kill_peers(three, "infra2")
    three.set_stub("infra1/mode", "mute")
    stop_local_member(three)
    three.execute("/bin/sh", "-c", f"rm -rf {CLUSTER_STATE_DIR} /var/lib/etcd /etc/kubernetes/*")
    install(three, expect=11)
