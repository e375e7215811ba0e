"""Certificates are renewed after all of them have expired."""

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
from tests.support.builds import make_environment, run_cli
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster, ClusterHost, etcdctl
from tests.support.e2e.running_cluster import (
    HEALTH,
    PKI,
    RunningCluster,
    installed_cert_serials,
    served_cert_serials,
    start_cluster,
    wait_until,
)

pytestmark = pytest.mark.long("takes minutes; tests/shell/test_renew.py: the first hosts wait")

LEFT = timedelta(minutes=2, seconds=30)  # of the first certificates' validity, from when they are made
# Seconds without a quorum after which the probes of kubeadm's manifest have an etcd started again: one that has just
# begun, and, before Kubernetes 1.25, any.
STARTUP_PROBE, LIVENESS_PROBE = 240, 80


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> RunningCluster:
    """Its certificates end some minutes after they were made: they were made out for an hour that is nearly over.

    Its hosts have booted before, which can take as long where many do.
    """
    members = tuple(ClusterHost(f"infra{number}", address) for number, address in enumerate(GUIDE_ADDRESSES))
    hosts = boot(BuiltCluster("renewed", tmp_path_factory.mktemp("nothing"), members, 2379))
    moment = int((datetime.now(UTC) - timedelta(hours=24) + LEFT).timestamp())

    def at_that_moment(words: Sequence[str], folder: Path) -> None:
        done = run_cli(folder, *words, "--source-date", env=make_environment(SOURCE_DATE_EPOCH=str(moment)))
        assert done.returncode == 0, done.stderr

    keys = {"encryptionAlgorithm": "ECDSA-P256", "certificateValidityPeriod": "24h"}
    cluster = make_cluster("renewed", pki=keys, built_by=at_that_moment)
    return start_cluster(cluster, lambda _: hosts, session, tmp_path_factory.mktemp("client"))


def test_after_all_have_expired(running: RunningCluster, kubernetes_version: str) -> None:
    """Two members restarted since: no quorum. The first host waits, with the second the cluster serves again."""
    etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoint(0), "put", "kept", "yes",
            keys_of=running.hosts["infra0"])  # fmt: skip
    ends = x509.load_pem_x509_certificate(running.hosts["infra0"].read(f"{PKI}/etcd/peer.crt").encode())
    left = ends.not_valid_after_utc - datetime.now(UTC)
    assert left < LEFT
    time.sleep(max(0, left.total_seconds() + 2))
    restarted = time.monotonic()
    for name in ("infra1", "infra2"):
        host = running.hosts[name]
        _restart_etcd(host)
    said = running.hosts["infra0"].exec([HEALTH], check=False).stdout
    assert "renew the certificates: bundlegen renew cluster.yaml" in said
    pids = running.pids()
    change = running.cluster.renew()
    assert "Certificates have expired already." in (change.change_dir / "CHANGE.md").read_text()
    first = running.run(change, "infra1")
    assert "1 of 3 members run with valid certificates so far; etcd serves when 2 do." in first.stdout, first.stdout
    again = running.run(change, "infra1")
    assert "Already installed; nothing changed." in again.stdout
    assert "1 of 3 members run with valid certificates so far; etcd serves when 2 do." in again.stdout
    second = running.run(change, "infra2")
    assert "This member is healthy; 2 of 3 members answer so far." in second.stdout, second.stdout
    without_quorum = time.monotonic() - restarted
    third = running.run(change, "infra0")
    assert "The cluster renewed is healthy: all members answer." in third.stdout
    # On a slow machine probes have started some of them again, whatever else ran there.
    asks_for_quorum = int(kubernetes_version.split(".")[1]) < 25
    patience = dict.fromkeys(running.hosts, LIVENESS_PROBE if asks_for_quorum else STARTUP_PROBE)
    if not asks_for_quorum:
        patience["infra0"] = sys.maxsize
    judged = {name: pid for name, pid in pids.items() if without_quorum < patience[name]}
    assert judged.items() <= running.pids().items()
    for host in running.hosts.values():
        assert served_cert_serials(host) == installed_cert_serials(host)
        host.exec([HEALTH, "--cluster"])
    assert "yes" in etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoints, "get", "kept",
                            keys_of=running.hosts["infra0"])  # fmt: skip
    change.import_receipts(running.hosts)
    keys_of(running.hosts["infra0"], running.credentials)


def _restart_etcd(host: Host) -> None:
    """It ends as asked, and kubelet starts it again."""
    (old,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    host.exec(["kill", old])

    def again() -> bool:
        now = host.exec(["pgrep", "--exact", "etcd"], check=False).stdout.split()
        return len(now) == 1 and now != [old]

    wait_until(again)
