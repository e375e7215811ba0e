"""A cluster begins anew from a snapshot: on the same hosts, on one of them, and on others."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.writer import keys_of
from tests.support import fault_injection
from tests.support.e2e.clusters import BuiltCluster, ClusterHost, run_bundle
from tests.support.e2e.clusters import copy_bundle_to_host as carry_bundle
from tests.support.e2e.fault_recovery import cut_power
from tests.support.e2e.restore import (
    PREFLIGHT_FAILED,
    SNAPSHOT,
    copy_snapshot_to_hosts,
    read_all_keys,
    read_member_ids,
    read_revision,
    run_etcdctl,
    take_snapshot,
)
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all

FRESH = 2


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("restored")


def lose_power_while_restoring(host: Host, bundle: Path) -> None:
    ended = fault_injection.run_with_fault(host, ["sh", carry_bundle(host, bundle)], " snapshot restore ", cut_power)
    assert ended.fault_injected, ended.output


def test_after_a_wrong_write(running: RunningCluster, tmp_path: Path) -> None:
    """All of the snapshot is there, and nothing after it; members are others; nobody of before comes in."""
    for number in range(5):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before, old, reached = read_all_keys(running), read_member_ids(running), read_revision(running)
    file = take_snapshot(running, tmp_path)
    run_etcdctl(running, "del", "key0", "--prefix")
    run_etcdctl(running, "put", "wrong", "yes")
    change = running.cluster.restore(file)
    copy_snapshot_to_hosts(running.hosts, file)
    pids = running.pids()
    refused = running.run(change, "infra0", expect=PREFLIGHT_FAILED)
    assert "these members of the old cluster are still running: infra0 (" in refused.stderr
    assert running.pids() == pids
    for name in ("infra0", "infra1"):
        assert "etcd is stopped here, and its data is where it was." in running.run(change, name, "stop").stdout
    refused = running.run(change, "infra0", expect=PREFLIGHT_FAILED)
    assert "these members of the old cluster are still running: infra2 (" in refused.stderr
    running.run(change, "infra2", "stop")
    done = running.run(change, "infra0")
    assert "1 of 3 members run with the restored data so far; etcd serves when 2 do." in done.stdout, done.stdout
    lose_power_while_restoring(running.hosts["infra1"], change.bundle("infra1"))
    for name in ("infra1", "infra2"):
        done = running.run(change, name)
        assert f"{name} was restored from the snapshot" in done.stdout
    for name, host in running.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        assert "Already installed; nothing changed." in running.run(change, name).stdout
    for index in range(3):
        assert read_all_keys(running, index) == before
    assert not set(read_member_ids(running).values()) & set(old.values())
    assert read_revision(running) > reached + 900_000_000
    change.import_receipts(running.hosts)


@pytest.mark.long("test_renew.py and test_configure.py: a restored cluster is no different")
def test_it_lives_on(running: RunningCluster) -> None:
    """After the test above: later changes are made for the restored cluster."""
    change = running.cluster.renew("infra2")
    assert "etcd presents the new certificates" in running.run(change, "infra2").stdout
    change = running.build_with_etcd_flags(**{"snapshot-count": "9999"})
    for name in running.hosts:
        assert "healthy: all members answer" in running.run(change, name).stdout


@pytest.mark.long("test_guard.py: data that is not this member's")
def test_the_data_of_before_harms_nobody(running: RunningCluster) -> None:
    """An old member that is started by mistake serves nobody, and the others go on."""
    host = running.hosts["infra2"]
    (aside,) = host.exec(["bash", "-c", "echo /var/lib/etcd/member.bundlegen-*"]).stdout.split()
    with running.background_writer() as writer:
        host.exec(["systemctl", "stop", "kubelet"])
        host.exec(["pkill", "-x", "etcd"])
        host.exec(["mv", "/var/lib/etcd/member", "/root/restored"])
        host.exec(["mv", aside, "/var/lib/etcd/member"])
        # the guard knows that this is another member's data
        assert host.exec(["systemctl", "start", "kubelet"], check=False).returncode != 0
        host.exec(["mv", "/var/lib/etcd/member", aside])
        host.exec(["mv", "/root/restored", "/var/lib/etcd/member"])
        host.exec(["systemctl", "reset-failed", "kubelet"], check=False)
        host.exec(["systemctl", "start", "kubelet"])
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert writer.report.harm() == "", writer.report


@pytest.mark.long("tests/integration/test_restore.py builds for other hosts")
def test_onto_one_host_after_all_data_is_lost(running: RunningCluster) -> None:
    """After the tests above. A power cut took two hosts for good, so that etcd on the third has had no leader since.

    It has lost its disk as well by then, but not its snapshots.
    """
    before = read_all_keys(running)
    left, *gone = running.hosts.values()
    for host in (*gone, left):
        host.power_off()
    left.boot()
    left.exec(["bash", "-c", "until (exec 3<> /dev/tcp/127.0.0.1/2381) 2> /dev/null; do sleep 0.2; done"])
    taken = running.run_installed_script("infra0", "snapshot")
    assert "may lack the most recent writes" in taken.stderr
    (total,) = (line.split()[1] for line in taken.stdout.splitlines() if line.startswith("SHA-256:"))
    left.exec(["systemctl", "stop", "kubelet"])
    left.exec(["bash", "-c", "pkill -x etcd; while pgrep -x etcd; do sleep 0.2; done"])
    left.exec(["rm", "-rf", "/var/lib/etcd/member"])
    cluster = replace(running.cluster, hosts=running.cluster.hosts[:1])
    cluster.edit(hosts=[{"name": "infra0", "address": cluster.hosts[0].address}])
    change = cluster.restore(f"sha256:{total}")
    running.hosts["infra0"].exec(["rm", "-f", SNAPSHOT])
    run_bundle(running.hosts["infra0"], change.bundle("infra0"))
    one = replace(running, cluster=cluster, hosts={"infra0": running.hosts["infra0"]})
    keys_of(running.hosts["infra0"], running.credentials)
    assert read_all_keys(one) == before
    assert set(read_member_ids(one)) == {"infra0"}
    running.hosts["infra0"].exec([HEALTH, "--cluster", "--wait", "60"])


@pytest.mark.long("tests/integration/test_restore.py builds for other hosts")
def test_onto_fresh_hosts(running: RunningCluster, boot: Callable[[BuiltCluster], list[Host]], tmp_path: Path) -> None:
    """After the test above: other machines, and more of them. What was left is switched off for good."""
    left = running.hosts["infra0"]
    one = replace(running, cluster=replace(running.cluster, hosts=running.cluster.hosts[:1]), hosts={"infra0": left})
    before, file = read_all_keys(one), take_snapshot(one, tmp_path, "infra0")
    cluster = replace(running.cluster, hosts=tuple(ClusterHost(f"new{n}", f"10.0.0.{20 + n}") for n in range(FRESH)))
    cluster.edit(hosts=[{"name": each.name, "address": each.address} for each in cluster.hosts])
    change = cluster.restore(file)
    hosts = {host.name: host for host in boot(cluster)}
    copy_snapshot_to_hosts(hosts, file)
    told = (change.change_dir / "CHANGE.md").read_text()
    assert f"bash /var/lib/bundlegen/{cluster.name}/bundle/install.sh uninstall" in told
    install_all(change, hosts)
    anew = replace(running, cluster=cluster, hosts=hosts)
    assert [read_all_keys(anew, index) for index in range(FRESH)] == [before] * FRESH
    assert set(read_member_ids(anew)) == set(hosts)
