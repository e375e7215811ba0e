"""``profile: cis`` on real hosts: the rules of docs/cis-stig-assessment.md, and the operations that must keep working.

The tests of the three-member cluster share it, and each depends on the previous ones.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.layout import PROFILE_SYSCTL_FILE
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.e2e.bare_hosts import bare_layers, release_spec_fields
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.image_baking import assert_is_member, bake_host, power_cycle, put_firstboot_bundles
from tests.support.e2e.restore import copy_snapshot_to_hosts, read_all_keys, run_etcdctl, take_snapshot
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all
from tests.support.hardening_rules import (
    EVALUATED_RULES,
    Scan,
    assert_kube_bench_agrees_with_the_manual,
    find_failed_rules,
    read_documented_results,
)
from tests.support.operator import Operator

pytestmark = pytest.mark.long("test_cis_profile.py in tests/unit and tests/shell cover the settings and the installer")

FAILED_WITHOUT_PROFILE = {
    *("1.1.12", "4.1.1", "4.1.7", "4.1.8", "4.1.9", "4.2.3", "4.2.9", "4.2.12", "4.2.13", "4.2.14"),
    *("V-242379", "V-242380", "V-242420", "V-242424", "V-242425", "V-242434", "V-242445", "V-242449", "V-242450"),
    "V-245541",
}
KUBELET_API_PORT = 10250


def assert_compliant_and_healthy(host: Host) -> None:
    assert find_failed_rules(host) == set()
    # The exception for kubelet's authorization mode relies on this.
    assert KUBELET_API_PORT not in Scan(host).listening_ports
    report = host.exec([HEALTH, "--cluster", "--wait", "60"]).stdout
    verdicts = {words[1]: words[0] for words in map(str.split, report.splitlines()) if len(words) > 1}
    assert {verdicts[check] for check in ("profile", "files", "kubelet-host", "kubelet-files")} == {"ok"}, report


@pytest.mark.parametrize(
    "spec",
    [{}, {"manifest": "rendered", "etcd": {"extraArgs": {"wal-dir": "/var/lib/etcd/wal"}}}],
    ids=["defaults", "rendered manifest and separate WAL"],
)
def test_new_host_passes_every_rule_that_the_manual_calls_passed(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], spec: dict[str, object]
) -> None:
    assert {rule for rule, result in read_documented_results().items() if result == "Pass"} == EVALUATED_RULES
    cluster = make_cluster("hardened", addresses=["10.0.0.6"], profile="cis", backup={}, **spec)
    (host,) = boot(cluster)
    run_bundle(host, cluster.bundle(0))
    assert_compliant_and_healthy(host)
    assert_kube_bench_agrees_with_the_manual(host)
    assert "Already installed" in run_bundle(host, cluster.bundle(0)).stdout

    connect = "openssl s_client -connect 10.0.0.6:2379 -tls1_2 -cert peer.crt -key peer.key -cipher {} < /dev/null"
    for cipher, is_accepted in (("ECDHE-RSA-AES128-GCM-SHA256", True), ("ECDHE-RSA-AES128-SHA", False)):
        result = host.exec(["sh", "-c", connect.format(cipher)], cwd="/etc/kubernetes/pki/etcd", check=False)
        assert (result.returncode == 0) == is_accepted, result.stderr

    host.exec(["bundlegen-etcdctl", "put", "kept", "yes"])
    host.exec(["bundlegen-maintain", "--accept-downtime"])
    host.exec(["bundlegen-snapshot"])
    run_bundle(host, cluster.renew().bundle(0))
    host.power_off()
    host.boot()
    host.exec([HEALTH, "--wait", "120"], timeout=180)
    assert host.exec(["bundlegen-etcdctl", "get", "kept"]).stdout.split() == ["kept", "yes"]
    assert_compliant_and_healthy(host)


def test_new_host_from_a_golden_image_passes_every_rule(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]
) -> None:
    cluster = make_cluster("cloned", addresses=["10.0.0.6"], profile="cis", build_options=["--base"])
    (host,) = boot(cluster)
    bake_host(host, cluster.change_dir / "base.run")
    put_firstboot_bundles(host, cluster.bundle(0))
    power_cycle(host)
    assert_is_member(host)
    assert_compliant_and_healthy(host)


def test_new_host_with_carried_binaries_and_its_own_keys_passes_every_rule(
    make_cluster: Callable[..., BuiltCluster], session: Session, binaries: Binaries, tmp_path: Path
) -> None:
    fields = {"profile": "cis", "pki": {"keys": "host"}, **release_spec_fields(binaries, tmp_path)}
    # The host needs an address of its own, because the host of the previous test may still be running.
    cluster = make_cluster("combined", addresses=["10.0.0.9"], built_by=lambda *_: None, **fields)
    (host,) = session.boot([HostSpec("combined", ("10.0.0.9/24",))], bare_layers())
    try:
        operator = Operator(cluster.directory, [host], cluster.name)
        assert "not ready" not in operator.enroll(host.name)[host.name].stderr
        operator.build()
        run_bundle(host, cluster.bundle(0))
        assert_compliant_and_healthy(host)
        assert_kube_bench_agrees_with_the_manual(host)
        run_bundle(host, cluster.bundle(0), "uninstall", "--yes")
        assert not host.path(PROFILE_SYSCTL_FILE).exists()
    finally:
        session.discard([host])


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("converted")


def test_running_cluster_gets_the_profile_and_rolls_back_without_losing_writes(running: RunningCluster) -> None:
    first = running.hosts["infra0"]
    assert find_failed_rules(first) == FAILED_WITHOUT_PROFILE
    change = running.cluster.edit_and_build(profile="cis")
    with running.background_writer() as writer:
        running.run(change, "infra0")
        running.run(change, "infra0", "rollback")
        assert find_failed_rules(first) == FAILED_WITHOUT_PROFILE
        for name in running.hosts_leader_last():
            running.run(change, name)
    assert writer.report.harm() == "", writer.report
    for host in running.hosts.values():
        assert_compliant_and_healthy(host)


def test_restored_members_pass_every_rule(running: RunningCluster, tmp_path: Path) -> None:
    before = read_all_keys(running)
    snapshot = take_snapshot(running, tmp_path)
    run_etcdctl(running, "put", "wrong", "yes")
    change = running.cluster.restore(snapshot)
    copy_snapshot_to_hosts(running.hosts, snapshot)
    for name in running.hosts:
        running.run(change, name, "stop")
    install_all(change, running.hosts)
    assert read_all_keys(running) == before
    for host in running.hosts.values():
        assert_compliant_and_healthy(host)
    assert_clean(running.hosts.values())


def test_replaced_member_passes_every_rule(running: RunningCluster) -> None:
    host = running.hosts["infra2"]
    host.reset()
    running.run(running.cluster.replace_member("infra2"), "infra2")
    assert_compliant_and_healthy(host)
    assert_clean(running.hosts.values())


def test_profile_is_removed_and_restored_by_a_rollback(running: RunningCluster) -> None:
    first = running.hosts["infra0"]
    change = running.cluster.edit_and_build(profile=None)
    with running.background_writer() as writer:
        running.run(change, "infra0")
        assert find_failed_rules(first) == FAILED_WITHOUT_PROFILE
        assert not first.path("/etc/kubernetes/kubelet-config.yaml").exists()
        running.run(change, "infra0", "rollback")
    assert writer.report.harm() == "", writer.report
    assert_compliant_and_healthy(first)
