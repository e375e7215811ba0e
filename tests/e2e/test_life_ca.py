"""CA rotations in random host order under a write load: of three members with injected faults, and of five."""

from __future__ import annotations

import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from cryptography import x509

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Writer
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.fault_recovery import kill_installer, run_bundle_with_faults
from tests.support.e2e.running_cluster import CONTROL_PLANES_READY, HEALTH, RunningCluster, start_cluster

pytestmark = pytest.mark.long("test_rotate_ca.py rotates the CA, and tests/shell injects faults at each step")

PKI = "/etc/kubernetes/pki"
ADDRESSES = [f"10.0.0.{number}" for number in range(6, 11)]


@pytest.fixture(scope="module", params=[3, 5])
def running(
    request: pytest.FixtureRequest,
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> RunningCluster:
    size: int = request.param
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = make_cluster(f"turned{size}", addresses=ADDRESSES[:size], pki=pki)
    return start_cluster(cluster, boot, session, tmp_path_factory.mktemp("client"))


@contextmanager
def assert_no_harm(running: RunningCluster, label: str) -> Iterator[Writer]:
    """Write during the block, and assert that no write was lost and that the cluster stayed available."""
    with running.background_writer() as writer:
        yield writer
    report = writer.report
    print(f"{label}: {report.acknowledged} acknowledged, {len(report.lost)} lost, {len(report.idle)} idle ticks, "
          f"slowest {report.slowest} s")  # fmt: skip
    assert report.harm() == "", report


def shuffle_hosts(running: RunningCluster, last: str = "") -> list[str]:
    names = random.sample(sorted(running.hosts), len(running.hosts))
    return [*(name for name in names if name != last), *[last] * bool(last)]


def assert_ca_retired(running: RunningCluster, old_ca: x509.Certificate) -> None:
    """Assert that no installed file contains the previous CA, and that no TLS handshake needs it."""
    addresses = {member.name: member.address for member in running.cluster.hosts}
    for name, host in running.hosts.items():
        for file in host.path(PKI).rglob("*.crt"):
            assert old_ca not in x509.load_pem_x509_certificates(file.read_bytes()), (name, file)
        host.exec([HEALTH, "--cluster", "--wait", "90"], timeout=120)
        for port in (2379, 2380):
            handshake = host.exec(
                ["openssl", "s_client", "-connect", f"{addresses[name]}:{port}", "-CAfile", f"{PKI}/etcd/ca.crt",
                 "-cert", f"{PKI}/etcd/peer.crt", "-key", f"{PKI}/etcd/peer.key"],
                stdin="", check=False,
            )  # fmt: skip
            assert "Verify return code: 0 (ok)" in handshake.stdout, handshake.stdout + handshake.stderr
        (etcd,) = host.exec(["pgrep", "-x", "etcd"]).stdout.split()
        start_time = float(host.exec(["stat", "-c", "%Y", f"/proc/{etcd}"]).stdout)
        assert start_time >= host.path(f"{PKI}/etcd/ca.crt").stat().st_mtime - 1, "etcd has not reloaded its CA"


def read_installed_ca(running: RunningCluster) -> x509.Certificate:
    (certificate,) = x509.load_pem_x509_certificates(running.hosts["infra0"].path(f"{PKI}/etcd/ca.crt").read_bytes())
    return certificate


def run_change(running: RunningCluster, change: BuiltCluster, name: str, *args: str, with_faults: bool) -> None:
    if with_faults:
        fault_points = run_bundle_with_faults(running.hosts[name], change.bundle(name), *args, faults=[kill_installer])
        print(f"{change.change_name} on {name}: killed {len(fault_points)} times\n  " + "\n  ".join(fault_points))
        assert fault_points
    else:
        running.run(change, name, *args)


def test_rotation_in_any_host_order_retires_the_previous_ca(running: RunningCluster, tmp_path: Path) -> None:
    """With three members, the runs of both rounds are killed repeatedly."""
    with_faults = len(running.hosts) == 3
    old_ca, old_credentials = read_installed_ca(running), shutil.copytree(running.credentials, tmp_path / "client")
    with assert_no_harm(running, f"{len(running.hosts)} members{', killed' * with_faults}"):
        first, pids = running.cluster.rotate_ca(), running.pids()
        for name in shuffle_hosts(running):
            run_change(running, first, name, with_faults=with_faults)
        assert running.pids() == pids
        first.import_receipts(running.hosts)
        second = running.cluster.rotate_ca()
        running.update_client_credentials(first)
        for name in shuffle_hosts(running, last=running.leader()):
            before = running.pids()
            run_change(running, second, name, CONTROL_PLANES_READY, with_faults=with_faults)
            after = running.pids()
            assert [other for other in before if before[other] != after[other]] == [name]
        second.import_receipts(running.hosts)
    assert read_installed_ca(running) != old_ca
    assert_ca_retired(running, old_ca)
    for index in range(len(running.hosts)):
        assert running.accepts_client(index, running.credentials)
        assert not running.accepts_client(index, old_credentials)
