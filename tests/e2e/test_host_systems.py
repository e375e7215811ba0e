"""The everyday operations of a three-member cluster on Debian 12, and with containerd 2 and the uutils coreutils."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig import etcd_image, systems
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import keys_of
from tests.support.e2e.clusters import BuiltCluster, etcdctl
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all, served_cert_serials

pytestmark = pytest.mark.long("other tests cover the same operations on Debian 13")

TOOLS_BY_SYSTEM = {"bookworm": ("GNU", "1.6."), "forky+uutils": ("uutils", "2.")}
"""The kind of coreutils, and the start of containerd's version."""
KEY, VALUE = "written-first", "kept"


@pytest.fixture(scope="module", params=TOOLS_BY_SYSTEM)
def running(
    request: pytest.FixtureRequest,
    session: Session,
    binaries: Binaries,
    archives: tuple[Path, ...],
    make_cluster: Callable[..., BuiltCluster],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[RunningCluster]:
    """Create the cluster from bundles that import their images, and write one key."""
    directory = tmp_path_factory.mktemp("images")
    for name, archive in zip(("etcd.tar", "pause.tar"), archives, strict=True):
        (directory / name).symlink_to(archive)
    cluster = make_cluster("systems", pki={"encryptionAlgorithm": "ECDSA-P256"}, images=[f"{directory}/*.tar"])
    specs = [HostSpec(host.name, (f"{host.address}/24",)) for host in cluster.hosts]
    booted = session.boot(specs, (binaries.layer(), *systems.layers(request.param)))
    try:
        hosts = {host.name: host for host in booted}
        coreutils, containerd = TOOLS_BY_SYSTEM[request.param]
        assert f"({coreutils} coreutils)" in booted[0].exec(["sync", "--version"]).stdout
        assert booted[0].exec(["containerd", "--version"]).stdout.split()[2].lstrip("v").startswith(containerd)
        install_all(cluster, hosts)
        result = RunningCluster(cluster, hosts, session, keys_of(booted[0], tmp_path_factory.mktemp("client")))
        run_etcdctl(result, 0, "put", KEY, VALUE)
        yield result
    finally:
        session.discard(booted)


def run_etcdctl(running: RunningCluster, member: int, *arguments: str) -> str:
    endpoint = f"--endpoints={running.cluster.endpoint(member)}"
    return etcdctl(running.session, running.cluster, endpoint, *arguments, keys_of=running.hosts["infra0"])


def test_create_leaves_a_healthy_cluster_and_nothing_to_repeat(running: RunningCluster) -> None:
    assert running.hosts["infra0"].exec([HEALTH, "--cluster", "--wait", "60"]).stderr == ""
    running.hosts["infra0"].exec([HEALTH, "--before-reboot"])
    assert "Already installed; nothing changed." in running.run(running.cluster, "infra0").stdout
    output = running.hosts["infra2"].exec(["bundlegen-etcdctl", "get", KEY, "--print-value-only"]).stdout
    assert output == f"{VALUE}\n"


def test_snapshot_is_readable_by_etcdutl(running: RunningCluster) -> None:
    running.run_installed_script("infra0", "snapshot", "--output", "/root/s.db")
    etcdutl = etcd_image.programs() / "usr/bin/etcdutl"
    status = run([etcdutl, "snapshot", "status", "--write-out=json", running.hosts["infra0"].path("/root/s.db")])
    assert json.loads(status.stdout)["revision"] >= 2


def test_renewal_and_its_rollback_swap_the_certificates_without_a_restart(running: RunningCluster) -> None:
    host, pids = running.hosts["infra2"], running.pids()
    change, old_serials = running.cluster.renew(), served_cert_serials(host)
    running.run(change, "infra2")
    assert not set(served_cert_serials(host).values()) & set(old_serials.values())
    running.run(change, "infra2", "rollback")
    assert served_cert_serials(host) == old_serials
    for name in running.hosts:
        running.run(change, name)
    assert running.pids() == pids
    change.import_receipts(running.hosts)


def test_replaced_host_rejoins_with_the_data(running: RunningCluster) -> None:
    running.hosts["infra1"].reset()
    result = running.run(running.cluster.replace_member("infra1"), "infra1")
    assert "infra1 is a voting member" in result.stdout
    running.hosts["infra1"].exec([HEALTH, "--cluster", "--wait", "90"])
    assert run_etcdctl(running, 1, "get", KEY, "--print-value-only", "--consistency=s") == f"{VALUE}\n"
    assert_clean(running.hosts.values())


def test_hung_containerd_is_reported_as_a_timeout(running: RunningCluster) -> None:
    """The installer relies on ctr's --timeout option, and on the last of several taking effect."""
    host = running.hosts["infra0"]
    change = running.build_with_etcd_flags(**{"snapshot-count": "5000"})
    host.exec(["pkill", "-STOP", "--exact", "containerd"])
    try:
        result = host.exec(["ctr", "--timeout", "120s", "--timeout", "1s", "images", "list"], check=False, timeout=60)
        assert result.returncode == 1
        assert "timed out twice" in running.run(change, "infra0", "preflight", expect=11).stdout
    finally:
        host.exec(["pkill", "-CONT", "--exact", "containerd"])
