"""Changing a cluster that the previous release installed on bare hosts, with `binaries`, `images` or a golden image."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import keys_of
from tests.older import OldRelease
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, run_bundle
from tests.support.e2e.image_baking import assert_is_member, bake_host, power_cycle, put_firstboot_bundles
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all

pytestmark = pytest.mark.long("tests/integration/test_releases.py compares the files that both versions install")

REFUSED = 11
PKI = {"encryptionAlgorithm": "ECDSA-P256"}


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> OldRelease:
    return OldRelease(tmp_path_factory.mktemp("release"))


def test_clone_of_an_earlier_image_joins_with_only_a_thin_bundle(
    make_cluster: Callable[..., BuiltCluster],
    release: OldRelease,
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """This test is the first, because the cluster of the other tests keeps its host names until the end."""
    fields = release_spec_fields(binaries, tmp_path_factory.mktemp("downloads"))
    cluster = make_cluster(
        "baked", addresses=["10.0.0.6"], pki=PKI, build_options=["--base"], built_by=release.run, **fields
    )
    addresses = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}
    hosts = boot_bare_hosts(session, list(addresses.items()))
    try:
        run_bundle(hosts["infra0"], cluster.bundle(0))
        bake_host(hosts["infra1"], cluster.change_dir / "base.run")
        cluster.edit(hosts=[{"name": name, "address": address} for name, address in addresses.items()])
        change = cluster.build_next("--thin")
        assert change.bundle("infra1").stat().st_size < 1 << 20
        put_firstboot_bundles(hosts["infra1"], change.bundle("infra1"))
        power_cycle(hosts["infra1"])
        assert_is_member(hosts["infra1"])
    finally:
        session.discard(list(hosts.values()))


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    release: OldRelease,
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[RunningCluster]:
    """Install the cluster with the previous release, and leave none of its files next to the later bundles."""
    fields = release_spec_fields(binaries, tmp_path_factory.mktemp("downloads"))
    cluster = make_cluster("inherited", pki=PKI, built_by=release.run, **fields)
    hosts = boot_bare_hosts(session, [(host.name, host.address) for host in cluster.hosts])
    install_all(cluster, hosts)
    for host in hosts.values():
        host.exec(["rm", "-r", USB_DIR])
    yield RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))
    session.discard(list(hosts.values()))


def _list_processes(running: RunningCluster) -> dict[str, str]:
    argv = ["pgrep", "--list-name", "--exact", "containerd|etcd|kubelet"]
    return {name: host.exec(argv).stdout for name, host in running.hosts.items()}


def test_small_renewal_and_its_rollback_restart_nothing(running: RunningCluster) -> None:
    processes, renewal = _list_processes(running), running.cluster.renew()
    with running.background_writer() as writer:
        for name, host in running.hosts.items():
            assert renewal.bundle(name).stat().st_size < 600 << 10
            running.run(renewal, name)
            host.exec([HEALTH, "--cluster"])
        running.run(renewal, "infra0", "rollback")
        running.hosts["infra0"].exec([HEALTH, "--cluster"])
    assert writer.report.harm() == "", writer.report
    assert _list_processes(running) == processes


def test_change_of_settings_does_not_restart_containerd(running: RunningCluster) -> None:
    """infra0 has rolled back the renewal, so this change replaces the previous installer there."""
    processes = _list_processes(running)
    running.cluster.edit(etcd={"extraArgs": {"snapshot-count": "20000"}})
    change = running.cluster.build_next()
    record = json.loads((change.change_dir / "change.json").read_text())
    assert [host["restarts"] for host in record["comparedWith"]["hosts"]] == [["etcd"]] * 3
    with running.background_writer() as writer:
        for name in running.hosts_leader_last():
            running.run(change, name)
    assert writer.report.harm() == "", writer.report
    for name, listing in _list_processes(running).items():
        restarted = set(processes[name].splitlines()) - set(listing.splitlines())
        # The installer restarts kubelet so that the new Pod starts without a delay.
        assert {line.split()[1] for line in restarted} - {"kubelet"} == {"etcd"}


def test_bundle_of_the_release_supplies_a_lost_binary(running: RunningCluster) -> None:
    host, renewal = running.hosts["infra1"], running.cluster.renew("infra1", "--new")
    running.run(renewal, "infra1")
    host.exec(["rm", f"{BINARY_DIR}/ctr"])
    running.run(renewal, "infra1", expect=REFUSED)
    supplier = copy_bundle_to_host(host, running.cluster.bundle("infra1"), "/root/create")
    running.run(renewal, "infra1", "--payload", supplier)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert_clean([host])
