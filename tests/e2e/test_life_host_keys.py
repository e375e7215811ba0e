"""A cluster that switches to `pki.keys: host` and then goes through every operation, under a writer and with kills.

The tests share one cluster. Each works alone, or after any of the previous ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.session import Session
from tests.support.builds import read_host_bundle
from tests.support.e2e import restore
from tests.support.e2e.host_keys import HOST_KEYS, KILL_POINTS, HostKeyCluster
from tests.support.e2e.running_cluster import CONTROL_PLANES_READY, PKI, RunningCluster, assert_clean
from tests.support.private_key_scan import find_private_keys

pytestmark = pytest.mark.long("takes ten minutes; test_host_keys.py covers enroll, create, renew and add")

PREFLIGHT_FAILED = 11


@pytest.fixture(scope="module")
def running(run_three: Callable[..., RunningCluster]) -> RunningCluster:
    return run_three("switched")


@pytest.fixture(scope="module")
def switched(running: RunningCluster, session: Session, tmp_path_factory: pytest.TempPathFactory) -> HostKeyCluster:
    """Switch a running cluster from workstation keys. The hosts have offered their next keys, but not used them."""
    cluster = HostKeyCluster(running.cluster, running.hosts, session)
    cluster.workstation_keys = cluster.read_installed_keys()
    cluster.import_receipts()
    pids = running.pids()
    cluster.build("build", pki=HOST_KEYS)
    with cluster.assert_no_lost_writes(tmp_path_factory.mktemp("writer")):
        cluster.run_with_kills("infra0", points=KILL_POINTS[1:])
        cluster.run_in_parallel("infra1", "infra2")
    cluster.import_receipts()
    assert running.pids() == pids
    return cluster


@pytest.fixture
def cluster(switched: HostKeyCluster) -> Iterator[HostKeyCluster]:
    """Provide the cluster, and check after the test that it is healthy and that no key has left its host."""
    yield switched
    switched.assert_healthy()
    switched.assert_no_key_has_left_its_host()


def replace_machine(cluster: HostKeyCluster, name: str, machine: str) -> None:
    host = cluster.hosts[name]
    host.spec = HostSpec(name, host.spec.addresses, machine)
    host.reset()


def test_renewal_after_the_switch_replaces_the_workstation_keys(cluster: HostKeyCluster, tmp_path: Path) -> None:
    bundles = {path.parent.name: path for path in cluster.change.directory.glob("out/*/*/infra0.run")}
    assert [change for change, path in bundles.items() if read_host_bundle(path.parent).sealed] == ["create"]
    contents = {change: path.read_bytes() for change, path in bundles.items()}
    assert find_private_keys(cluster.workstation_keys, contents) == []
    assert not cluster.hosts["infra0"].path(f"{PKI}/etcd/ca.key").exists()
    cluster.build("renew")
    with cluster.assert_no_lost_writes(tmp_path), cluster.assert_all_keys_are_replaced():
        cluster.run_with_kills("infra0")
        cluster.run("infra1")
        cluster.run("infra1", "rollback")
        cluster.run_in_parallel("infra1", "infra2")
    cluster.import_receipts()


def test_ca_rotation_needs_no_enrollment(cluster: HostKeyCluster, tmp_path: Path) -> None:
    cluster.build("rotate-ca")
    with cluster.assert_no_lost_writes(tmp_path), cluster.assert_all_keys_are_replaced():
        cluster.run_with_kills("infra1")
        cluster.run_in_parallel("infra0", "infra2")
    cluster.import_receipts()

    cluster.build("rotate-ca")
    with cluster.assert_no_lost_writes(tmp_path):
        cluster.run("infra0", CONTROL_PLANES_READY)
        cluster.run_with_kills("infra1", CONTROL_PLANES_READY, points=KILL_POINTS[1:])
        cluster.run("infra2", CONTROL_PLANES_READY)
    cluster.import_receipts()


def test_replacement_machine_joins_with_its_own_keys(cluster: HostKeyCluster, tmp_path: Path) -> None:
    with cluster.assert_no_lost_writes(tmp_path, "infra0", "infra1"):
        replace_machine(cluster, "infra2", "replacement")
        cluster.enroll("infra2")
        cluster.build("replace", "infra2")
        cluster.run_with_kills("infra2")
        for bundle in cluster.change.change_dir.glob("infra[01].run"):
            cluster.run(bundle.stem)
    cluster.import_receipts()
    assert_clean(cluster.hosts.values())


def test_restore_onto_a_new_machine_works_after_it_has_enrolled(
    cluster: HostKeyCluster, running: RunningCluster, tmp_path: Path
) -> None:
    restore.run_etcdctl(running, "put", "before", "the snapshot")
    snapshot = restore.take_snapshot(running, tmp_path)
    replace_machine(cluster, "infra2", "after the disaster")
    restore.copy_snapshot_to_hosts(cluster.hosts, snapshot)
    cluster.build("restore", "--snapshot", str(snapshot))
    for name in ("infra0", "infra1"):
        cluster.run(name, "stop")
    assert "error: host-keys: " in cluster.run("infra2", expect=PREFLIGHT_FAILED)

    # The rebuild must not change the bundles of the hosts that have already been stopped.
    cluster.enroll("infra2")
    cluster.run_bundlegen("restore", "cluster.yaml", "--snapshot", str(snapshot), "--replace")
    cluster.run_with_kills("infra2")
    cluster.run_in_parallel("infra0", "infra1")
    cluster.import_receipts()
    assert restore.read_all_keys(running, 2)["before"] == "the snapshot"
    assert_clean(cluster.hosts.values())
