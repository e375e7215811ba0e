"""The start guard: an initialized member never starts on an empty or foreign data directory."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from dataclasses import dataclass

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster, etcdctl
from tests.support.e2e.data_comparison import assert_same_data
from tests.support.e2e.running_cluster import install_all

HEALTH = "/usr/local/sbin/bundlegen-health"
DATA, DETACHED = "/var/lib/etcd", "/var/lib/etcd.away"
FSTAB = "/dev/disk/by-label/etcd /var/lib/etcd ext4 defaults,nofail,noauto 0 2\n"
GUARD_MESSAGE = "etcd must not start: a member has run on this host, but "


@dataclass
class SeededCluster:
    """A running cluster and the number of keys written to it."""

    cluster: BuiltCluster
    hosts: list[Host]
    session: Session
    keys: int = 0

    def etcdctl(self, member: int, *args: str, check: bool = True) -> str:
        endpoint = f"--endpoints={self.cluster.endpoint(member)}"
        return etcdctl(self.session, self.cluster, endpoint, *args, keys_of=self.hosts[member], check=check)

    def put(self, through: int, count: int) -> None:
        for _ in range(count):
            self.keys += 1
            self.etcdctl(through, "put", f"k{self.keys}", "v")

    def assert_consistent(self) -> None:
        """Assert that every member is healthy and has every key."""
        for host in self.hosts:
            result = host.exec([HEALTH, "--cluster", "--wait", "90"], check=False, timeout=150)
            assert result.returncode == 0, f"{host.name}\n{result.stdout}{result.stderr}"
        counts = [len(self.etcdctl(number, "get", "--prefix", "--keys-only", "k").split()) for number in range(3)]
        assert counts == [self.keys] * 3


@pytest.fixture(scope="module")
def seeded(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session
) -> SeededCluster:
    cluster = make_cluster("guarded", pki={"encryptionAlgorithm": "ECDSA-P256"})
    hosts = boot(cluster)
    install_all(cluster, {host.name: host for host in hosts})
    seeded = SeededCluster(cluster, hosts, session)
    seeded.put(0, 10)
    seeded.assert_consistent()
    return seeded


def detach_disk(host: Host, kind: str) -> None:
    """Simulate a data disk that will be missing at the next boot."""
    lost = {
        "empty directory": f"mkdir -m 0700 {DATA}",
        "dangling link": f"ln -s /data/etcd {DATA}",
        "absent mount": f"mkdir -m 0700 {DATA}; printf '{FSTAB}' >> /etc/fstab",
    }[kind]
    host.exec(["sh", "-c", f"mv {DATA} {DETACHED}; {lost}; sync"])


def reattach_disk(host: Host) -> None:
    host.exec(["sh", "-c", f"rm -rf {DATA}; mv {DETACHED} {DATA}; sed -i '/label.etcd/d' /etc/fstab"])


def list_wal_files(host: Host) -> list[str]:
    return host.exec(["sh", "-c", f"ls {DATA}/member/wal/ 2> /dev/null | grep 'wal$' || true"]).stdout.split()


def wait_for_guard_refusal(host: Host) -> str:
    """Wait until the guard has logged a refusal, and return kubelet's journal."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        output = host.exec(["journalctl", "--boot", "--unit", "kubelet", "--no-pager", "--output", "cat"]).stdout
        if GUARD_MESSAGE in output:
            return output
        time.sleep(0.5)
    raise AssertionError(f"{host.name} logged no refusal:\n{output}")


# Each scenario lists the hosts that lose their disk, how they lose it, and the order in which the hosts boot.
SCENARIOS = [
    ((0, 1), "empty directory", ((0, 1), (2,))),
    ((0, 1, 2), "absent mount", ((0, 1, 2),)),
    ((1,), "dangling link", ((0, 1, 2),)),
]


@pytest.mark.long("test_undo.py and tests/shell/test_guard.py cover a missing disk")
@pytest.mark.parametrize(("affected", "kind", "order"), SCENARIOS)
def test_members_with_missing_disks_do_not_start_a_new_cluster(
    seeded: SeededCluster, affected: tuple[int, ...], kind: str, order: tuple[tuple[int, ...], ...]
) -> None:
    for number in affected:
        detach_disk(seeded.hosts[number], kind)
    for host in seeded.hosts:
        host.power_off()
    for group in order:
        for number in group:
            seeded.hosts[number].boot()
        for number in set(group) & set(affected):
            wait_for_guard_refusal(seeded.hosts[number])
            assert list_wal_files(seeded.hosts[number]) == []
            result = seeded.hosts[number].exec([HEALTH], check=False)
            assert result.returncode == 14
            assert "etcd must not start here: a member has run on this host" in result.stdout
    time.sleep(3)
    assert [list_wal_files(seeded.hosts[number]) for number in affected] == [[] for _ in affected]
    for number in affected:
        reattach_disk(seeded.hosts[number])
    seeded.assert_consistent()
    seeded.put(affected[0], 5)
    seeded.assert_consistent()


@pytest.mark.long("tests/shell/test_guard.py covers data loss while kubelet runs")
@pytest.mark.parametrize("emptied", [f"{DATA}/member", f"{DATA}/member/wal"])
def test_etcd_does_not_restart_after_losing_its_data(seeded: SeededCluster, emptied: str) -> None:
    """The data is moved rather than copied, because a copy of live files would lack acknowledged writes."""
    host = seeded.hosts[0]
    host.exec(["sh", "-c", f"mv {emptied} /var/lib/kept; kill -9 $(pgrep -x etcd)"])
    deadline = time.monotonic() + 12
    while time.monotonic() < deadline:
        assert list_wal_files(host) == []
        time.sleep(0.5)
    result = host.exec([HEALTH], check=False)
    assert result.returncode == 14
    assert "etcd must not start here: a member has run on this host" in result.stdout
    host.exec(["sh", "-c", f"rm -rf {emptied}; mv /var/lib/kept {emptied}"])
    seeded.put(1, 2)
    seeded.assert_consistent()


@pytest.mark.long("tests/shell/test_guard.py covers another member's disk")
def test_etcd_does_not_start_on_another_members_disk(seeded: SeededCluster) -> None:
    first, second = seeded.hosts[:2]
    for host in (first, second):
        host.exec(["sh", "-c", f"sync; tar -C {DATA} -cf /root/data.tar ."])
        host.power_off()
    first.boot()
    second.boot()
    for host, other in ((first, second), (second, first)):
        host.exec(["sh", "-c", "systemctl stop kubelet; pkill -x etcd; sleep 1; true"])
        host.put(other.path("/root/data.tar"), "/root/other.tar")
    for host in (first, second):
        host.exec(["sh", "-c", f"mv {DATA} {DETACHED}; mkdir -m 0700 {DATA}; tar -C {DATA} -xf /root/other.tar"])
        host.exec(["systemctl", "start", "kubelet"], check=False)
        time.sleep(1)
        output = host.exec(["journalctl", "--boot", "--unit", "kubelet", "--no-pager", "--output", "cat"]).stdout
        assert "contains another member's data" in output
        assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
        reattach_disk(host)
    seeded.assert_consistent()


@pytest.mark.long("tests/shell/test_consistency.py covers diverged members")
def test_health_names_the_member_whose_database_was_modified(seeded: SeededCluster) -> None:
    """The database holds 60 MB, so only --full-hash scans it."""
    binary = images.etcd_programs() / "usr/bin/etcdctl"
    pki = seeded.hosts[0].shared_path("/etc/kubernetes/pki/etcd")
    client = f"{pki}/healthcheck-client"
    put = (
        f"for i in $(seq 60); do head -c 750000 /dev/urandom | base64 -w 0 | {binary} --cacert {pki}/ca.crt "
        f"--cert {client}.crt --key {client}.key --endpoints {seeded.cluster.endpoint(0)} put large$i > /dev/null; done"
    )
    seeded.session.run(["sh", "-c", put], timeout=120)
    seeded.etcdctl(0, "put", "edited", "as-it-was-written")
    seeded.hosts[0].exec([HEALTH, "--full-hash"])
    edited = seeded.hosts[2]
    edited.exec(["sh", "-c", "systemctl stop kubelet; pkill -x etcd; sleep 2; pgrep -x etcd; true"])
    edited.exec(["sed", "-i", "s/as-it-was-written/as-it-was-changed/g", f"{DATA}/member/snap/db"])
    edited.exec(["systemctl", "start", "kubelet"])
    edited.exec([HEALTH, "--wait", "60"], timeout=90)
    assert f"{HEALTH} --full-hash" in seeded.hosts[0].exec([HEALTH, "--cluster"]).stdout
    result = seeded.hosts[0].exec([HEALTH, "--full-hash"], check=False)
    assert result.returncode == 14
    match = re.search(r"THE MEMBERS HOLD DIFFERENT DATA at revision \d+: (.*)", result.stdout)
    assert match, result.stdout
    assert sorted(re.findall(r"\((.*?)\)", match[1])) == ["infra0 infra1", "infra2"]
    assert "DIVERGED: the members of guarded do not hold the same data" in result.stdout
    with pytest.raises(AssertionError, match="different data"):
        assert_same_data(seeded.session)
    edited.power_off()
