"""Restoring a cluster from a snapshot: on the same hosts, on one of them, and on new hosts.

The tests share one cluster, and each depends on the previous ones.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from bundlegen.snapshot.validation import check_snapshot_file
from bundlegen.spec.load import load_existing_spec
from tests.e2e.rig.host import Host
from tests.e2e.rig.writer import keys_of
from tests.support import fault_injection
from tests.support.e2e.clusters import BuiltCluster, ClusterHost, copy_bundle_to_host, run_bundle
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
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all
from tests.support.e2e.shutdown import shut_down, stop_network_at_shutdown

NEW_HOST_COUNT = 2


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("restored")


def lose_power_while_restoring(host: Host, bundle: Path) -> None:
    result = fault_injection.run_with_fault(
        host, ["sh", copy_bundle_to_host(host, bundle)], " snapshot restore ", cut_power
    )
    assert result.fault_injected, result.output


def test_restore_returns_to_the_snapshot_with_new_member_ids(running: RunningCluster, tmp_path: Path) -> None:
    for number in range(5):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before, old_ids, last_revision = read_all_keys(running), read_member_ids(running), read_revision(running)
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
        assert (
            "etcd has been stopped on this host. Its data has not been moved."
            in running.run(change, name, "stop").stdout
        )
    refused = running.run(change, "infra0", expect=PREFLIGHT_FAILED)
    assert "these members of the old cluster are still running: infra2 (" in refused.stderr
    running.run(change, "infra2", "stop")
    result = running.run(change, "infra0")
    assert "1 of 3 members run with the restored data so far; etcd serves when 2 do." in result.stdout, result.stdout
    lose_power_while_restoring(running.hosts["infra1"], change.bundle("infra1"))
    for name in ("infra1", "infra2"):
        result = running.run(change, name)
        assert f"{name} was restored from the snapshot" in result.stdout
    for name, host in running.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        assert "Already installed; nothing changed." in running.run(change, name).stdout
    for index in range(3):
        assert read_all_keys(running, index) == before
    assert not set(read_member_ids(running).values()) & set(old_ids.values())
    assert read_revision(running) > last_revision + 900_000_000
    change.import_receipts(running.hosts)


@pytest.mark.long("it restarts three members, and shows the quorum check with a real restored cluster")
def test_restored_cluster_accepts_later_changes(running: RunningCluster) -> None:
    change = running.cluster.renew("infra2")
    assert "etcd presents the new certificates" in running.run(change, "infra2").stdout
    change = running.build_with_etcd_flags(**{"snapshot-count": "9999"})
    for name in running.hosts:
        assert "healthy: all members answer" in running.run(change, name).stdout
    assert_clean(running.hosts.values())


@pytest.mark.long("tests/integration/test_restore.py covers restoring to different hosts")
def test_restore_to_one_host_after_all_data_is_lost(running: RunningCluster) -> None:
    """Two hosts are lost, so the third has no leader. It takes a snapshot, and then loses its data too."""
    before = read_all_keys(running)
    survivor, *lost = running.hosts.values()
    for host in (*lost, survivor):
        host.power_off()
    survivor.boot()
    survivor.exec(["bash", "-c", "until (exec 3<> /dev/tcp/127.0.0.1/2381) 2> /dev/null; do sleep 0.2; done"])
    snapshot_run = running.run_installed_script("infra0", "snapshot")
    assert "may lack the most recent writes" in snapshot_run.stderr
    (checksum,) = (line.split()[1] for line in snapshot_run.stdout.splitlines() if line.startswith("SHA-256:"))
    survivor.exec(["systemctl", "stop", "kubelet"])
    survivor.exec(["bash", "-c", "pkill -KILL -x etcd; while pgrep -x etcd; do sleep 0.2; done"])
    survivor.exec(["rm", "-rf", "/var/lib/etcd/member"])
    cluster = replace(running.cluster, hosts=running.cluster.hosts[:1])
    cluster.edit(hosts=[{"name": "infra0", "address": cluster.hosts[0].address}])
    change = cluster.restore(f"sha256:{checksum}")
    running.hosts["infra0"].exec(["rm", "-f", SNAPSHOT])
    run_bundle(running.hosts["infra0"], change.bundle("infra0"))
    single = replace(running, cluster=cluster, hosts={"infra0": running.hosts["infra0"]})
    keys_of(running.hosts["infra0"], running.credentials)
    assert read_all_keys(single) == before
    assert set(read_member_ids(single)) == {"infra0"}
    running.hosts["infra0"].exec([HEALTH, "--cluster", "--wait", "60"])
    assert_clean([survivor])


@pytest.mark.long("tests/integration/test_restore.py covers restoring to different hosts")
def test_restore_to_new_hosts_keeps_all_keys(
    running: RunningCluster, boot: Callable[[BuiltCluster], list[Host]], tmp_path: Path
) -> None:
    survivor = running.hosts["infra0"]
    single = replace(
        running, cluster=replace(running.cluster, hosts=running.cluster.hosts[:1]), hosts={"infra0": survivor}
    )
    before, file = read_all_keys(single), take_snapshot(single, tmp_path, "infra0")
    cluster = replace(
        running.cluster, hosts=tuple(ClusterHost(f"new{n}", f"10.0.0.{20 + n}") for n in range(NEW_HOST_COUNT))
    )
    cluster.edit(hosts=[{"name": member.name, "address": member.address} for member in cluster.hosts])
    change = cluster.restore(file)
    hosts = {host.name: host for host in boot(cluster)}
    copy_snapshot_to_hosts(hosts, file)
    record = (change.change_dir / "CHANGE.md").read_text()
    assert f"bash /var/lib/bundlegen/{cluster.name}/bundle/install.sh uninstall" in record
    install_all(change, hosts)
    restored = replace(running, cluster=cluster, hosts=hosts)
    assert [read_all_keys(restored, index) for index in range(NEW_HOST_COUNT)] == [before] * NEW_HOST_COUNT
    assert set(read_member_ids(restored)) == set(hosts)
    assert_clean(hosts.values())


@pytest.mark.long("tests/shell/test_open_database.py covers the rescue, and every verb that needs it")
@pytest.mark.parametrize("stop", ["bundle", "shutdown"])
def test_deleted_database_is_saved_before_its_etcd_stops(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[[BuiltCluster], list[Host]], stop: str
) -> None:
    cluster = make_cluster("deleted", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"})
    (host,) = boot(cluster)
    run_bundle(host, cluster.bundle(0))
    host.exec(["sh", "-c", "rm -r /var/lib/etcd/member && bundlegen-etcdctl put orders the-only-copy"])
    if stop == "bundle":
        run_bundle(host, cluster.restore(f"sha256:{'0' * 64}").bundle(0), "stop")
    else:
        stop_network_at_shutdown(host)
        shut_down(host)
        host.boot()
    (snapshot,) = host.path("/var/lib/bundlegen/deleted/snapshots").iterdir()
    spec = cluster.directory / "cluster.yaml"
    check_snapshot_file(snapshot, spec, load_existing_spec(spec).cluster)
    assert b"the-only-copy" in snapshot.read_bytes()
