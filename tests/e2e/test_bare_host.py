"""Hosts without a container runtime, kubelet, kubeadm or a registry, which are set up from thin bundles."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from bundlegen.layout import PAYLOAD_FILE
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import keys_of
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host
from tests.support.e2e.image_baking import power_cycle
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
REFUSED, UNHEALTHY = 11, 14
DATABASE = "io.containerd.metadata.v1.bolt/meta.db"
STORE_DAMAGE = {
    "deleted layers": "rm -rf io.containerd.snapshotter.v1.overlayfs/snapshots/*",
    "deleted database": f"rm {DATABASE}",
    "zeroed database": f"systemctl stop containerd; size=$(stat -c %s {DATABASE}); truncate -s 8192 {DATABASE}; "
    f"truncate -s $size {DATABASE}; systemctl start containerd; sleep 3",
    "garbled snapshot database": "systemctl stop containerd; "
    "head -c 65536 /dev/urandom > io.containerd.snapshotter.v1.overlayfs/metadata.db; "
    "systemctl start containerd; sleep 3",
}


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[RunningCluster]:
    fields = release_spec_fields(binaries, tmp_path_factory.mktemp("downloads"))
    cluster = make_cluster("bare", pki={"encryptionAlgorithm": "ECDSA-P256"}, build_options=["--thin"], **fields)
    hosts = boot_bare_hosts(session, [(host.name, host.address) for host in cluster.hosts])
    lookup = ["bash", "-c", "type -P containerd ctr runc kubelet kubeadm"]
    assert hosts["infra0"].exec(lookup, check=False).stdout == ""
    for host in hosts.values():
        copy_bundle_to_host(host, cluster.change_dir / PAYLOAD_FILE)
    install_all(cluster, hosts)
    yield RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))
    session.discard(list(hosts.values()))


def test_bare_hosts_form_a_cluster_that_survives_a_power_failure(running: RunningCluster) -> None:
    order = running.hosts["infra0"].exec(["systemctl", "show", "--value", "--property=After", "containerd.service"])
    assert "dbus.service" in order.stdout.split()
    running.hosts["infra0"].exec([ETCDCTL, "put", "before", "the reboot"])
    at_once([partial(power_cycle, host) for host in running.hosts.values()])
    at_once([partial(host.exec, [HEALTH, "--cluster", "--wait", "90"]) for host in running.hosts.values()])
    assert running.hosts["infra2"].exec([ETCDCTL, "get", "--print-value-only", "before"]).stdout == "the reboot\n"


def test_health_fails_while_a_binary_is_missing(running: RunningCluster) -> None:
    host = running.hosts["infra1"]
    host.exec(["mv", f"{BINARY_DIR}/kubeadm", "/root/kubeadm"])
    result = host.exec([HEALTH], check=False)
    host.exec(["mv", "/root/kubeadm", BINARY_DIR])
    assert result.returncode == UNHEALTHY
    assert f"{BINARY_DIR}/kubeadm" in result.stdout


@pytest.fixture(scope="module")
def renewal(running: RunningCluster) -> BuiltCluster:
    """Renew all certificates, with bundles that embed nothing."""
    pids, change = running.pids(), running.cluster.renew()
    for name in running.hosts:
        assert change.bundle(name).stat().st_size < 600 << 10
        running.run(change, name)
    assert running.pids() == pids
    return change


def test_reinstalled_host_returns_with_its_renewal_bundle_and_the_shared_file(
    running: RunningCluster, renewal: BuiltCluster, tmp_path: Path
) -> None:
    name = running.hosts_leader_last()[0]
    host, data_disk = running.hosts[name], tmp_path / "data.tar"
    with running.background_writer() as writer:
        host.exec(["sh", "-c", "systemctl stop kubelet; kill -KILL $(pgrep --exact etcd)"])
        subprocess.run(["tar", "-C", host.path("/var/lib"), "-cf", data_disk, "etcd"], check=True)
        host.reset()
        host.codes.look_up(renewal.change_dir, name)
        host.exec(["tar", "-C", "/var/lib", "-xf", host.put(data_disk)])
        assert (
            f"bundlegen payload cluster.yaml --change {renewal.change_name}"
            in running.run(renewal, name, expect=REFUSED).stderr
        )
        copy_bundle_to_host(host, running.cluster.change_dir / PAYLOAD_FILE)
        running.run(renewal, name)
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert writer.report.harm() == "", writer.report


@pytest.mark.long("tests/shell/test_payload.py covers the repair")
@pytest.mark.parametrize("damage", STORE_DAMAGE.values(), ids=STORE_DAMAGE)
def test_damaged_image_store_fails_health_and_is_repaired(
    running: RunningCluster, renewal: BuiltCluster, damage: str
) -> None:
    name = running.hosts_leader_last()[0]
    host = running.hosts[name]
    with running.background_writer() as writer:
        host.exec(["bash", "-c", f"cd /var/lib/containerd && {damage}"])
        report = host.exec([HEALTH, "--json"], check=False).stdout
        assert {check["name"]: check["verdict"] for check in json.loads(report)["checks"]}["containers"] == "failed", (
            report
        )
        assert "the image store was replaced" in running.run(renewal, name).stdout
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert writer.report.harm() == "", writer.report
    assert len(host.exec(["pgrep", "--full", "containerd-shim"]).stdout.split()) == 1
    assert_clean([host])


@pytest.mark.long("a rare double fault")
def test_bundle_repairs_the_binaries_and_the_image_store_in_one_run(
    running: RunningCluster, renewal: BuiltCluster
) -> None:
    name = running.hosts_leader_last()[0]
    host = running.hosts[name]
    with running.background_writer() as writer:
        host.exec(["find", "/opt", "/var/lib/containerd", "-xdev", "-type", "f", "-size", "+5M", "-delete"])
        power_cycle(host)
        copy_bundle_to_host(host, running.cluster.change_dir / PAYLOAD_FILE)
        assert "Repairing the container runtime" in running.run(renewal, name).stdout
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert writer.report.harm() == "", writer.report
    assert_clean([host])


@pytest.mark.long("test_maintain.py covers the command on hosts with packages")
def test_maintenance_restarts_nothing(running: RunningCluster) -> None:
    pids = running.pids()
    running.hosts["infra0"].exec(["/usr/local/sbin/bundlegen-maintain"])
    assert running.pids() == pids


@pytest.mark.long("test_guard.py covers the guard on hosts with packages")
def test_guard_blocks_kubelet_after_a_boot_without_the_data(running: RunningCluster) -> None:
    host = running.hosts["infra2"]
    host.exec(["mv", "/var/lib/etcd", "/var/lib/etcd.away"])
    power_cycle(host)
    assert "etcd must not start" in host.exec(["journalctl", "--boot", "--unit", "kubelet"]).stdout
    assert host.exec(["pgrep", "--exact", "kubelet|etcd"], check=False).stdout == ""
    host.exec(["mv", "-T", "/var/lib/etcd.away", "/var/lib/etcd"])
    host.exec([HEALTH, "--cluster", "--wait", "90"])
