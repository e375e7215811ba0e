"""Hosts without a container runtime, kubelet, kubeadm or a registry, which get everything from one file each."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from bundlegen.verify import reader
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import keys_of
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.image_baking import power_cycle
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
UNHEALTHY = 14


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[RunningCluster]:
    fields = release_spec_fields(binaries, tmp_path_factory.mktemp("downloads"))
    cluster = make_cluster("bare", pki={"encryptionAlgorithm": "ECDSA-P256"}, **fields)
    hosts = boot_bare_hosts(session, [(host.name, host.address) for host in cluster.hosts])
    lookup = ["bash", "-c", "type -P containerd ctr runc kubelet kubeadm"]
    assert hosts["infra0"].exec(lookup, check=False).stdout == ""
    install_all(cluster, hosts)
    yield RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))
    session.discard(list(hosts.values()))


def test_bare_hosts_form_a_cluster_that_survives_a_power_failure(running: RunningCluster) -> None:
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


@pytest.mark.long("test_maintain.py covers the command on hosts with packages")
def test_maintenance_and_renewal_restart_nothing(running: RunningCluster) -> None:
    pids, change = running.pids(), running.cluster.renew()
    running.hosts["infra0"].exec(["/usr/local/sbin/bundlegen-maintain"])
    assert "binaries/PIECES" not in reader.read_bundle(change.bundle(0)).files
    running.run(change, "infra0")
    running.hosts["infra0"].exec([HEALTH])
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
