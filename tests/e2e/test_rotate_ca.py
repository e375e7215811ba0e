"""Rotating the CA of a running cluster under a continuous write load.

The tests share one cluster, and each depends on the previous ones.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography import x509

from tests.e2e.rig.tree import difference
from tests.e2e.rig.writer import keys_of
from tests.support.e2e.clusters import etcdctl
from tests.support.e2e.running_cluster import CONTROL_PLANES_READY, HEALTH, RunningCluster

PKI = "/etc/kubernetes/pki"
PREFLIGHT_FAILED = 11


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("rotated")


def read_certificates(path: Path) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(path.read_bytes())


def test_two_round_rotation_causes_no_downtime(running: RunningCluster, tmp_path: Path) -> None:
    """Round 2 refuses until every host has run round 1 and the control planes are confirmed."""
    (old_ca,) = read_certificates(running.hosts["infra0"].path(f"{PKI}/etcd/ca.crt"))
    old_credentials = keys_of(running.hosts["infra0"], tmp_path)
    first = running.cluster.rotate_ca()
    pids = running.pids()
    order = random.sample(sorted(running.hosts), 3)
    print(f"order of hosts: {order}")
    with running.background_writer() as writer:
        for name in order[:2]:
            result = running.run(first, name)
            assert "etcd presents the new certificates on ports 2379 and 2380, and accepts them" in result.stdout
            assert "The cluster rotated is healthy: all members answer." in result.stdout
        second = running.cluster.rotate_ca()
        before = running.snapshot(order[0], times=True)
        refused = running.run(second, order[0], CONTROL_PLANES_READY, expect=PREFLIGHT_FAILED)
        assert f" {order[2]} (" in refused.stderr
        assert "presents a certificate from a different CA on port 2379" in refused.stderr
        assert order[1] not in refused.stderr
        refused = running.run(second, order[2], CONTROL_PLANES_READY, expect=PREFLIGHT_FAILED)
        assert "2-rotate-ca must run on this host before change 3-rotate-ca" in refused.stderr
        assert difference(before, running.snapshot(order[0], times=True)) == []
        running.run(first, order[2])
        assert running.pids() == pids
        refused = running.run(second, order[0], expect=PREFLIGHT_FAILED)
        assert "first confirm that the control planes have new certificates" in refused.stderr
        assert "--control-planes-ready" in refused.stderr
        running.update_client_credentials(first)
        leader = running.leader()
        for name in [*(other for other in order if other != leader), leader]:
            etcd = running.hosts[name].exec(["pgrep", "--exact", "etcd"]).stdout
            result = running.run(second, name, CONTROL_PLANES_READY)
            # etcd reads its CA only at startup, so it must have been restarted.
            assert running.hosts[name].exec(["pgrep", "--exact", "etcd"]).stdout != etcd
            assert "The cluster rotated is healthy: all members answer." in result.stdout
    print(f"two rounds: {writer.report}")
    assert writer.report.harm() == "", writer.report
    for index, host in enumerate(running.hosts.values()):
        (trusted,) = read_certificates(host.path(f"{PKI}/etcd/ca.crt"))
        assert trusted.subject == old_ca.subject
        assert trusted != old_ca
        read_certificates(host.path(f"{PKI}/etcd/peer.crt"))[0].verify_directly_issued_by(trusted)
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        assert running.accepts_client(index, running.credentials)
        assert not running.accepts_client(index, old_credentials)
    rerun = running.run(second, order[0], CONTROL_PLANES_READY)
    assert "Already installed; nothing changed." in rerun.stdout


@pytest.mark.long("tests/shell/test_rotate_ca.py covers the rollback of both rounds")
def test_round_two_can_be_rolled_back_on_one_host_but_round_one_cannot(running: RunningCluster) -> None:
    second = running.cluster.with_change("3-rotate-ca")
    first = running.cluster.with_change("2-rotate-ca")
    (new,) = read_certificates(running.hosts["infra1"].path(f"{PKI}/etcd/ca.crt"))
    with running.background_writer() as writer:
        running.run(second, "infra1", "rollback")
        assert read_certificates(running.hosts["infra1"].path(f"{PKI}/etcd/ca.crt")) != [new]
        running.hosts["infra1"].exec([HEALTH, "--cluster", "--wait", "60"])
        before = running.snapshot("infra1", times=True)
        refused = running.run(first, "infra1", "rollback", expect=PREFLIGHT_FAILED)
        assert "these members no longer accept: infra0 infra2" in refused.stderr
        assert difference(before, running.snapshot("infra1", times=True)) == []
        running.run(second, "infra1", CONTROL_PLANES_READY)
    assert writer.report.harm() == "", writer.report


@pytest.mark.long("tests/shell/test_rotate_ca.py covers the renewal after a rotation")
def test_next_renewal_removes_the_cross_certificate(running: RunningCluster) -> None:
    running.cluster.with_change("3-rotate-ca").import_receipts(running.hosts)
    change = running.cluster.renew()
    with running.background_writer() as writer:
        for name in running.hosts:
            running.run(change, name)
    assert writer.report.harm() == "", writer.report
    for host in running.hosts.values():
        assert len(read_certificates(host.path(f"{PKI}/etcd/server.crt"))) == 1
    change.import_receipts(running.hosts)
    output = etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoints, "endpoint", "health",
                   "--write-out=json", keys_of=running.hosts["infra2"])  # fmt: skip
    assert [endpoint["health"] for endpoint in json.loads(output)] == [True] * 3


@pytest.mark.long("tests/shell/test_rotate_ca.py covers an immediate rotation")
def test_immediate_rotation_requires_accepting_downtime_and_keeps_the_data(running: RunningCluster) -> None:
    etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoint(0), "put", "kept", "yes",
            keys_of=running.hosts["infra0"])  # fmt: skip
    change = running.cluster.rotate_ca("--now")
    assert "THE CLUSTER IS UNAVAILABLE DURING THIS CHANGE" in (change.change_dir / "CHANGE.md").read_text()
    refused = running.run(change, "infra0", expect=PREFLIGHT_FAILED)
    assert "you have not accepted the downtime" in refused.stderr
    first = running.run(change, "infra2", "--accept-downtime")
    assert "1 of 3 members run with valid certificates so far; etcd serves when 2 do." in first.stdout, first.stdout
    for name in ("infra0", "infra1"):
        running.run(change, name, "--accept-downtime")
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert "yes" in etcdctl(running.session, running.cluster, "--endpoints", running.cluster.endpoints, "get", "kept",
                            keys_of=running.hosts["infra0"])  # fmt: skip
