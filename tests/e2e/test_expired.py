"""Renewing certificates after all of them have expired, on a cluster of the previous release."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import keys_of
from tests.older import OldRelease
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster, ClusterHost, etcdctl
from tests.support.e2e.running_cluster import (
    HEALTH,
    PKI,
    RunningCluster,
    assert_clean,
    installed_cert_serials,
    served_cert_serials,
    start_cluster,
    wait_until,
)

pytestmark = pytest.mark.long("takes minutes; tests/shell/test_renew.py covers waiting for a quorum")

REMAINING_VALIDITY = timedelta(minutes=2, seconds=30)  # Counted from the build of the first certificates.
# Seconds without a quorum after which the probes in kubeadm's manifest restart etcd. The startup probe affects a newly
# started etcd. The liveness probe affects any etcd, but only before Kubernetes 1.25.
STARTUP_PROBE, LIVENESS_PROBE = 240, 80


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> RunningCluster:
    """Start a cluster whose backdated certificates expire in a few minutes.

    The hosts boot before the build, because booting can take that long on a busy machine.
    """
    members = tuple(ClusterHost(f"infra{number}", address) for number, address in enumerate(GUIDE_ADDRESSES))
    hosts = boot(BuiltCluster("renewed", tmp_path_factory.mktemp("nothing"), members, 2379))
    issue_time = int((datetime.now(UTC) - timedelta(hours=24) + REMAINING_VALIDITY).timestamp())

    release = OldRelease(tmp_path_factory.mktemp("release"), SOURCE_DATE_EPOCH=str(issue_time))

    def build_backdated(args: Sequence[str], directory: Path) -> None:
        release.run([*args, "--source-date"], directory)

    keys = {"encryptionAlgorithm": "ECDSA-P256", "certificateValidityPeriod": "24h"}
    cluster = make_cluster("renewed", pki=keys, built_by=build_backdated)
    return start_cluster(cluster, lambda _: hosts, session, tmp_path_factory.mktemp("client"))


def test_renewal_restores_quorum_after_all_certificates_expired(
    running: RunningCluster, kubernetes_version: str
) -> None:
    """Two members restart after the expiry, which breaks the quorum. It returns with the second renewed host."""
    etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoint(0), "put", "kept", "yes",
            keys_of=running.hosts["infra0"])  # fmt: skip
    certificate = x509.load_pem_x509_certificate(running.hosts["infra0"].read(f"{PKI}/etcd/peer.crt").encode())
    remaining = certificate.not_valid_after_utc - datetime.now(UTC)
    assert remaining < REMAINING_VALIDITY
    time.sleep(max(0, remaining.total_seconds() + 2))
    restarted = time.monotonic()
    for name in ("infra1", "infra2"):
        host = running.hosts[name]
        _restart_etcd(host)
    output = running.hosts["infra0"].exec([HEALTH], check=False).stdout
    assert "If it is correct, write a report for `bundlegen diagnose`" in output
    pids = running.pids()
    change = running.cluster.renew()
    assert "The certificates have already expired." in (change.change_dir / "CHANGE.md").read_text()
    first = running.run(change, "infra1")
    assert "1 of 3 members run with valid certificates so far; etcd serves when 2 do." in first.stdout, first.stdout
    rerun = running.run(change, "infra1")
    assert "Already installed; nothing changed." in rerun.stdout
    assert "1 of 3 members run with valid certificates so far; etcd serves when 2 do." in rerun.stdout
    second = running.run(change, "infra2")
    assert "This member is healthy; 2 of 3 members answer so far." in second.stdout, second.stdout
    without_quorum = time.monotonic() - restarted
    third = running.run(change, "infra0")
    assert "The cluster renewed is healthy: all members answer." in third.stdout
    # On a slow machine the probes may have restarted etcd, so compare only the hosts where they cannot have.
    liveness_needs_quorum = int(kubernetes_version.split(".")[1]) < 25
    probe_limits = dict.fromkeys(running.hosts, LIVENESS_PROBE if liveness_needs_quorum else STARTUP_PROBE)
    if not liveness_needs_quorum:
        probe_limits["infra0"] = sys.maxsize
    stable_pids = {name: pid for name, pid in pids.items() if without_quorum < probe_limits[name]}
    assert stable_pids.items() <= running.pids().items()
    for host in running.hosts.values():
        assert served_cert_serials(host) == installed_cert_serials(host)
        host.exec([HEALTH, "--cluster"])
        host.exec(["systemctl", "is-active", "bundlegen-snapshot.timer"])
        assert not host.path(f"{PKI}/etcd/ca.key").exists()
    assert "yes" in etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoints, "get", "kept",
                            keys_of=running.hosts["infra0"])  # fmt: skip
    change.import_receipts(running.hosts)
    keys_of(running.hosts["infra0"], running.credentials)
    assert_clean(running.hosts.values())


def _restart_etcd(host: Host) -> None:
    """Terminate etcd and wait until kubelet has started it again."""
    (old_pid,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    host.exec(["kill", old_pid])

    def has_restarted() -> bool:
        pids = host.exec(["pgrep", "--exact", "etcd"], check=False).stdout.split()
        return len(pids) == 1 and pids != [old_pid]

    wait_until(has_restarted)
