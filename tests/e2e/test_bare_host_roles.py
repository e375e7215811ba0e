"""Bare hosts as golden images, as control planes, and as members that join later."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e import control_planes
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.image_baking import assert_is_member, bake_host, power_cycle, put_firstboot_bundles
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("test_bare_host.py covers the install on a bare member")

PKI = {"encryptionAlgorithm": "ECDSA-P256"}
BootBare = Callable[..., list[Host]]


@pytest.fixture
def boot_bare(session: Session) -> Iterator[BootBare]:
    """Return a function that boots a bare host for each ``name=address`` argument. They last for one test."""
    booted: list[Host] = []

    def boot_hosts(**addresses: str) -> list[Host]:
        booted.extend(boot_bare_hosts(session, list(addresses.items())).values())
        return booted

    yield boot_hosts
    session.discard(booted)


def test_image_baked_on_a_bare_host_becomes_a_member_that_another_bare_host_joins(
    make_cluster: Callable[..., BuiltCluster], binaries: Binaries, boot_bare: BootBare, tmp_path: Path
) -> None:
    fields = release_spec_fields(binaries, tmp_path)
    cluster = make_cluster("baked", addresses=["10.0.0.6"], pki=PKI, build_options=["--base"], **fields)
    clone, newcomer = boot_bare(infra0="10.0.0.6", infra1="10.0.0.7")
    bake_host(clone, cluster.change_dir / "base.run")
    clone.exec(["bash", "/usr/local/lib/bundlegen/bundle/install.sh", "hygiene", "--ignore", "machine-id"])
    put_firstboot_bundles(clone, cluster.bundle(0))
    power_cycle(clone)
    assert_is_member(clone)

    members = [{"name": "infra0", "address": "10.0.0.6"}, {"name": "infra1", "address": "10.0.0.7"}]
    run_bundle(newcomer, cluster.edit_and_build(hosts=members).bundle("infra1"))
    newcomer.exec([HEALTH, "--cluster", "--wait", "60"])


def test_bare_control_plane_runs_the_printed_kubeadm_command(
    make_cluster: Callable[..., BuiltCluster], binaries: Binaries, boot_bare: BootBare, tmp_path: Path
) -> None:
    kubectl, server_binaries = control_planes.require_control_plane_binaries(binaries)
    names = run([binaries.kubeadm, "config", "images", "list", "--kubernetes-version", binaries.version]).stdout.split()
    pod_images = [name for name in names if name not in (binaries.etcd_image, binaries.pause_image)]
    fields = release_spec_fields(binaries, tmp_path, etcd_suite=control_planes.ETCD_SUITE)
    fields["binaries"]["kubectl"] = str(kubectl / "kubectl")
    fields["images"].append(str(images.control_plane_archive(pod_images, server_binaries)))
    section = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "clusterConfiguration": PKI}
    cluster = make_cluster("planes", addresses=["10.0.0.6"], pki=PKI, controlPlane=section, **fields)
    member, node = boot_bare(infra0="10.0.0.6", cp0="10.0.0.21")
    run_bundle(member, cluster.bundle(0))
    node.exec(["sysctl", "-w", "net.ipv4.ip_forward=1"])

    (command,) = re.findall(r"kubeadm init .*", run_bundle(node, cluster.bundle("cp0")).stdout)
    node.exec(["sh", "-c", f"{command} {control_planes.SKIP_ADDONS}"], timeout=400)
    assert "can reach etcd" in node.exec([HEALTH, "--wait", "60"]).stdout
    assert "cp0" in node.exec(["kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf", "get", "nodes"]).stdout

    node.exec(["kubeadm", "reset", "--force"])
    run_bundle(node, cluster.bundle("cp0"), "uninstall")
    assert not node.path(BINARY_DIR).parent.exists()
    assert list(node.path("/var/lib/containerd").iterdir()) == []
    assert node.exec(["pgrep", "-l", "containerd|kube|pause"], check=False).stdout == ""
