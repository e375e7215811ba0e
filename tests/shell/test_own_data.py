"""Whose data is on a host: this member's own comes back to its place; nobody begins with nothing who has lived."""

import json
import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, remove_payload, renew_payload, upgrade_payload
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

FOUNDER = Payload(members=THREE_MEMBERS)
WAL = "/var/lib/etcd/wal"
NEW_DISK = f"""
kill -9 $(cat /var/stub/etcd-pid /var/stub/pid)
rm -rf /var/stub/pid {CLUSTER_STATE_DIR} /etc/kubernetes/* /etc/systemd/system/kubelet.service.d /usr/local/bin/bundlegen*
mkdir /etc/kubernetes/manifests
echo disabled > /var/stub/enabled
echo inactive > /var/stub/active
/usr/local/sbin/systemctl daemon-reload
"""


def install(host, *words, expect=0):
    done = host.install(FOUNDER, *words)
    assert done.returncode == expect, done.stdout + done.stderr


def aside(host):
    (folder,) = host.path("/var/lib").glob("etcd.bundlegen-*")
    return folder


def test_a_lost_state_folder(host):
    """The member runs on; the manifest is its own, and takes the form that it has anyway."""
    host.ensure_installed(Payload())
    pid = host.read_stub("etcd-pid")
    host.execute("/bin/rm", "-r", CLUSTER_STATE_DIR)
    done = host.install(Payload())
    assert done.returncode == 0, done.stderr
    assert host.read_stub("etcd-pid") == pid
    assert host.path(f"{CLUSTER_STATE_DIR}/member").exists()


@pytest.mark.long("rare: a host's system disk is lost, and that of the data is not")
@pytest.mark.parametrize("newest", [upgrade_payload, renew_payload], ids=["upgrade", "renew"])
def test_a_new_disk_for_the_system(host, newest):
    """The etcd of the first day may not start on the data any more, so no detour by `create`."""
    host.set_stub("snapshot", snapshot_response())
    host.ensure_installed(Payload())
    host.ensure_installed(newest())
    host.write(DATA_MARKER, "x")
    host.execute("/bin/bash", "-c", NEW_DISK)
    for words in ((), ("uninstall",), ()):
        done = host.install(newest(), *words)
        assert (done.returncode, host.path(DATA_MARKER).exists()) == (0, True), done.stderr


@pytest.mark.long("rare: a lost system disk and an upgrade")
def test_an_upgrade_that_never_ran_comes_after_the_first_day(three):
    """Before it there is more to ask than where the cluster has had it."""
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.execute("/bin/bash", "-c", NEW_DISK)
    newest = upgrade_payload(image="registry.k8s.io/etcd:3.6.11-0", members=THREE_MEMBERS)
    assert preflight_verdict(three, newest, "history") == "failed"
    # nor has anybody left whom a bundle takes out that never ran
    assert preflight_verdict(three, remove_payload("infra2"), "history") == "failed"
    for name in PEER_NAMES:
        three.set_stub(f"{name}/version", '{"etcdserver":"3.6.11","etcdcluster":"3.6.0"}')
    assert preflight_verdict(three, newest, "history") == "ok"


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (member_list_json(LOCAL_MEMBER | {"ID": "8"}), "failed"),
        pytest.param(member_list_json(LOCAL_MEMBER), "ok", marks=LONG),
        pytest.param(member_list_json(LOCAL_MEMBER, cluster="78"), "failed", marks=LONG),
        pytest.param(member_list_json(LOCAL_MEMBER | {"peerURLs": ["https://10.0.0.99:2380"]}), "failed", marks=LONG),
    ],
)
def test_the_others_know(three, answer, expected):
    """A member that was removed, or replaced, has data that nobody wants any more."""
    install(three, "rollback")
    three.execute("/bin/mv", "-T", f"/var/lib/{aside(three).name}", "/var/lib/etcd")
    three.set_stub("members", answer)
    assert preflight_verdict(three, FOUNDER) == expected


@pytest.mark.long("a warning")
@pytest.mark.parametrize(("kind", "expected"), [("tmpfs", "warning"), ("ext4\nnfs4", "warning"), ("nfs4\nxfs", "ok")])
def test_the_file_system_is_looked_at(host, kind, expected):
    host.set_stub("fstype", f"{kind}\n")
    assert preflight_verdict(host, Payload()) == expected


def test_a_log_on_a_disk_of_its_own(host):
    """It could not be moved aside, as a restore and each way back do. What is said to do is done as said."""
    host.path(f"{WAL}").mkdir(parents=True)
    host.path("/var/lib/etcd").chmod(0o700)
    host.execute("/bin/mount", "-t", "tmpfs", "tmpfs", WAL)
    host.write("/etc/fstab", "")
    payload = Payload(etcd_argument=f"--wal-dir={WAL}", conf={"WAL_DIR": WAL})
    done = host.install(payload)
    assert (done.returncode, "data-dir: " in done.stderr) == (11, True), done.stderr
    (commands,) = re.findall(r"to the disk that holds /var/lib/etcd: (.*)", done.stderr)
    host.execute("/bin/bash", "-c", commands)
    host.expect_exit(0, payload)
    host.expect_exit(0, payload, "rollback")


def test_a_log_elsewhere_leaves_with_the_data(host):
    """Otherwise etcd would start with a log whose data is gone. Both come back as the check says."""
    payload = Payload(etcd_argument="--wal-dir=/srv/wal", conf={"WAL_DIR": "/srv/wal"})
    host.path("/srv").mkdir(exist_ok=True)
    host.expect_exit(0, payload)
    host.write(DATA_MARKER, "x")
    host.expect_exit(0, payload, "rollback")
    assert "data-dir" in host.expect_refusal(payload)
    host.execute("/bin/sh", "-c", "mv /srv/wal.bundlegen-* /srv/wal; mv /var/lib/etcd.bundlegen-* /var/lib/etcd")
    host.expect_exit(0, payload)
    assert host.path(DATA_MARKER).exists()


@pytest.mark.parametrize("back", ["rollback", pytest.param("uninstall", marks=LONG)])
def test_it_comes_back(three, back):
    """Nobody answers who could say that this member has lived, and one that is off has what it acknowledged."""
    three.write(DATA_MARKER, "x")
    install(three, back)
    assert not three.path(DATA_MARKER).exists()
    kill_peers(three, *PEER_NAMES)
    install(three)
    assert three.path(DATA_MARKER).exists()
    assert list(three.path("/var/lib").glob("etcd.bundlegen-*")) == []
    assert f"MEMBER_ID='{LOCAL_MEMBER_ID}'" in three.path(f"{CLUSTER_STATE_DIR}/member").read_text()


@pytest.mark.long("it holds nothing that anybody has written")
def test_what_has_never_served_stays_aside(beside_two):
    """It may be what the first install failed by."""
    beside_two.set_stub("etcd-mode", "waiting")
    kill_peers(beside_two, *PEER_NAMES)
    install(beside_two)
    beside_two.write(DATA_MARKER, "x")
    install(beside_two, "rollback")
    install(beside_two)
    assert not beside_two.path(DATA_MARKER).exists()


def test_which_data_is_for_a_person_to_say(three):
    install(three, "rollback")
    three.execute("/bin/cp", "-a", f"/var/lib/{aside(three).name}", "/var/lib/etcd.bundlegen-20260101T000000Z")
    before = three.tree(times=True, receipts=True)
    install(three, expect=11)
    assert three.tree(times=True, receipts=True) == before


@pytest.mark.parametrize("mode", ["healthy", pytest.param("waiting", marks=LONG)])
def test_it_does_not_come_into_a_cluster_that_began_anew(three, mode):
    """All were uninstalled; the others have begun with nothing, and know infra0 as one that has never started."""
    install(three, "uninstall")
    for name in PEER_NAMES:
        three.set_stub(f"{name}/mode", mode)
    own = {"ID": LOCAL_MEMBER_ID, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"]}
    three.set_stub("members", json.dumps({"header": {}, "members": [own]}, separators=(", ", ":")))
    install(three, expect=11)


def others_went_on(host):
    """They are of the restored cluster, and know infra0 as a member that has started."""
    here = host.path(f"{MEMBER_DIR}/cluster")
    cluster = here.read_text() if here.exists() else "4d"
    for name in PEER_NAMES:
        restart_peer(host, name)
        host.set_stub(f"{name}/cluster", cluster)
    found = {"header": {"cluster_id": str(int(cluster, 16))}, "members": [LOCAL_MEMBER | {"ID": "5"}]}
    host.set_stub("members", json.dumps(found, separators=(", ", ":")))


@pytest.mark.long("a rare order of what other tests do apart")
@pytest.mark.parametrize("state", ["lost", pytest.param("kept", marks=LONG)])
def test_a_restored_member_that_is_lost_is_not_restored_again(three, state):
    """The others have gone on, and would take its old log for all that it has acknowledged."""
    stick = restore_local_member(three)
    others_went_on(three)
    three.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/*; kill -9 $(cat /var/stub/etcd-pid)")
    if state == "lost":
        three.path(f"{CLUSTER_STATE_DIR}/member").unlink()
    run_restore(three, "--snapshot", stick, expect=11)


def test_nor_is_one_that_is_lost_while_the_others_have_no_leader(three):
    """One of them is up after a power cut: it answers no client, and with this one it would be a quorum."""
    kill_peers(three, *PEER_NAMES)
    others_went_on(three)
    kill_peers(three, "infra2")
    three.set_stub("infra1/mode", "mute")
    stop_local_member(three)
    three.execute("/bin/sh", "-c", f"rm -rf {CLUSTER_STATE_DIR} /var/lib/etcd /etc/kubernetes/*")
    install(three, expect=11)
