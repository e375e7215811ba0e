"""Whose data is on a host: this member's own comes back to its place; nobody begins with nothing who has lived."""

import json
import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE, removing, renew, upgrade
from tests.support.shell.etcd_responses import answer
from tests.support.shell.members import IDENTITY, OTHERS, OWN, begin, end, end_own, listed
from tests.support.shell.payload import STATE, Payload
from tests.support.shell.preflight_results import verdict
from tests.support.shell.restore import DATA, MINE, restored, run

FOUNDER = Payload(members=THREE)
WAL = "/var/lib/etcd/wal"
NEW_DISK = f"""
kill -9 $(cat /var/stub/etcd-pid /var/stub/pid)
rm -rf /var/stub/pid {STATE} /etc/kubernetes/* /etc/systemd/system/kubelet.service.d /usr/local/bin/bundlegen*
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
    host.has_run(Payload())
    pid = host.stubbed("etcd-pid")
    host.execute("/bin/rm", "-r", STATE)
    done = host.install(Payload())
    assert done.returncode == 0, done.stderr
    assert host.stubbed("etcd-pid") == pid
    assert host.path(f"{STATE}/member").exists()


@pytest.mark.long("rare: a host's system disk is lost, and that of the data is not")
@pytest.mark.parametrize("newest", [upgrade, renew], ids=["upgrade", "renew"])
def test_a_new_disk_for_the_system(host, newest):
    """The etcd of the first day may not start on the data any more, so no detour by `create`."""
    host.stub("snapshot", answer())
    host.has_run(Payload())
    host.has_run(newest())
    host.write(MINE, "x")
    host.execute("/bin/bash", "-c", NEW_DISK)
    for words in ((), ("uninstall",), ()):
        done = host.install(newest(), *words)
        assert (done.returncode, host.path(MINE).exists()) == (0, True), done.stderr


@pytest.mark.long("rare: a lost system disk and an upgrade")
def test_an_upgrade_that_never_ran_comes_after_the_first_day(three):
    """Before it there is more to ask than where the cluster has had it."""
    three.stub("members", listed(OWN))
    three.execute("/bin/bash", "-c", NEW_DISK)
    newest = upgrade(image="registry.k8s.io/etcd:3.6.11-0", members=THREE)
    assert verdict(three, newest, "history") == "failed"
    # nor has anybody left whom a bundle takes out that never ran
    assert verdict(three, removing("infra2"), "history") == "failed"
    for name in OTHERS:
        three.stub(f"{name}/version", '{"etcdserver":"3.6.11","etcdcluster":"3.6.0"}')
    assert verdict(three, newest, "history") == "ok"


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (listed(OWN | {"ID": "8"}), "failed"),
        pytest.param(listed(OWN), "ok", marks=LONG),
        pytest.param(listed(OWN, cluster="78"), "failed", marks=LONG),
        pytest.param(listed(OWN | {"peerURLs": ["https://10.0.0.99:2380"]}), "failed", marks=LONG),
    ],
)
def test_the_others_know(three, answer, expected):
    """A member that was removed, or replaced, has data that nobody wants any more."""
    install(three, "rollback")
    three.execute("/bin/mv", "-T", f"/var/lib/{aside(three).name}", "/var/lib/etcd")
    three.stub("members", answer)
    assert verdict(three, FOUNDER) == expected


@pytest.mark.long("a warning")
@pytest.mark.parametrize(("kind", "expected"), [("tmpfs", "warning"), ("ext4\nnfs4", "warning"), ("nfs4\nxfs", "ok")])
def test_the_file_system_is_looked_at(host, kind, expected):
    host.stub("fstype", f"{kind}\n")
    assert verdict(host, Payload()) == expected


def test_a_log_on_a_disk_of_its_own(host):
    """It could not be moved aside, as a restore and each way back do. What is said to do is done as said."""
    host.path(f"{WAL}").mkdir(parents=True)
    host.path("/var/lib/etcd").chmod(0o700)
    host.execute("/bin/mount", "-t", "tmpfs", "tmpfs", WAL)
    host.write("/etc/fstab", "")
    payload = Payload(etcd_argument=f"--wal-dir={WAL}", conf={"WAL_DIR": WAL})
    done = host.install(payload)
    assert (done.returncode, "data-dir: " in done.stderr) == (11, True), done.stderr
    (commands,) = re.findall(r"on the disk of /var/lib/etcd: (.*)", done.stderr)
    host.execute("/bin/bash", "-c", commands)
    host.expect(0, payload)
    host.expect(0, payload, "rollback")


def test_a_log_elsewhere_leaves_with_the_data(host):
    """Otherwise etcd would start with a log whose data is gone. Both come back as the check says."""
    payload = Payload(etcd_argument="--wal-dir=/srv/wal", conf={"WAL_DIR": "/srv/wal"})
    host.path("/srv").mkdir(exist_ok=True)
    host.expect(0, payload)
    host.write(MINE, "x")
    host.expect(0, payload, "rollback")
    assert "data-dir" in host.refuses(payload)
    host.execute("/bin/sh", "-c", "mv /srv/wal.bundlegen-* /srv/wal; mv /var/lib/etcd.bundlegen-* /var/lib/etcd")
    host.expect(0, payload)
    assert host.path(MINE).exists()


@pytest.mark.parametrize("back", ["rollback", pytest.param("uninstall", marks=LONG)])
def test_it_comes_back(three, back):
    """Nobody answers who could say that this member has lived, and one that is off has what it acknowledged."""
    three.write(MINE, "x")
    install(three, back)
    assert not three.path(MINE).exists()
    end(three, *OTHERS)
    install(three)
    assert three.path(MINE).exists()
    assert list(three.path("/var/lib").glob("etcd.bundlegen-*")) == []
    assert f"MEMBER_ID='{IDENTITY}'" in three.path(f"{STATE}/member").read_text()


@pytest.mark.long("it holds nothing that anybody has written")
def test_what_has_never_served_stays_aside(beside_two):
    """It may be what the first install failed by."""
    beside_two.stub("etcd-mode", "waiting")
    end(beside_two, *OTHERS)
    install(beside_two)
    beside_two.write(MINE, "x")
    install(beside_two, "rollback")
    install(beside_two)
    assert not beside_two.path(MINE).exists()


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
    for name in OTHERS:
        three.stub(f"{name}/mode", mode)
    own = {"ID": IDENTITY, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"]}
    three.stub("members", json.dumps({"header": {}, "members": [own]}, separators=(", ", ":")))
    install(three, expect=11)


def others_went_on(host):
    """They are of the restored cluster, and know infra0 as a member that has started."""
    here = host.path(f"{DATA}/cluster")
    cluster = here.read_text() if here.exists() else "4d"
    for name in OTHERS:
        begin(host, name)
        host.stub(f"{name}/cluster", cluster)
    found = {"header": {"cluster_id": str(int(cluster, 16))}, "members": [OWN | {"ID": "5"}]}
    host.stub("members", json.dumps(found, separators=(", ", ":")))


@pytest.mark.long("a rare order of what other tests do apart")
@pytest.mark.parametrize("state", ["lost", pytest.param("kept", marks=LONG)])
def test_a_restored_member_that_is_lost_is_not_restored_again(three, state):
    """The others have gone on, and would take its old log for all that it has acknowledged."""
    stick = restored(three)
    others_went_on(three)
    three.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/*; kill -9 $(cat /var/stub/etcd-pid)")
    if state == "lost":
        three.path(f"{STATE}/member").unlink()
    run(three, "--snapshot", stick, expect=11)


def test_nor_is_one_that_is_lost_while_the_others_have_no_leader(three):
    """One of them is up after a power cut: it answers no client, and with this one it would be a quorum."""
    end(three, *OTHERS)
    others_went_on(three)
    end(three, "infra2")
    three.stub("infra1/mode", "mute")
    end_own(three)
    three.execute("/bin/sh", "-c", f"rm -rf {STATE} /var/lib/etcd /etc/kubernetes/*")
    install(three, expect=11)
