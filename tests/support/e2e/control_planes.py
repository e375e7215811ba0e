"""Control planes of the real programs on a cluster under test, set up by the commands that its change record prints."""

from __future__ import annotations

import json
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any

import pytest

from tests.e2e.rig import images, kube_writer, kubernetes
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session, at_once
from tests.support import manual
from tests.support.builds import ROOT
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host
from tests.support.e2e.record_commands import PrintedCommand, read_record_commands

CONTROL_PLANE_ADDRESSES = {"cp0": "10.0.0.21", "cp1": "10.0.0.22"}
NAME = "k8s.example.com"
ETCD_SUITE = "sid"  # kubeadm 1.34 makes no control plane for an older etcd than 3.5.24
# what a network of Pods would need, of which there is none here
WITHOUT_NETWORK = "--skip-phases=addon"
# keys of RSA would take longer than all the rest of a join
SECTION = {
    "endpoint": NAME,
    "hosts": [{"name": name, "address": address} for name, address in CONTROL_PLANE_ADDRESSES.items()],
    "clusterConfiguration": {"encryptionAlgorithm": "ECDSA-P256"},
}


@dataclass(frozen=True)
class KubernetesCluster:
    """A cluster whose members and control planes have run their first bundles."""

    cluster: BuiltCluster
    hosts: dict[str, Host]
    session: Session

    @property
    def control_planes(self) -> list[Host]:
        return [self.hosts[name] for name in CONTROL_PLANE_ADDRESSES]

    def node_roles(self) -> dict[str, str]:
        """The roles of the nodes, by name."""
        (looking,) = (text for text in told() if text.startswith("kubectl"))
        _, *lines = self.hosts["cp0"].exec(["sh", "-c", looking]).stdout.splitlines()
        return {words[0]: words[2] for words in map(str.split, lines)}

    def api_server_pids(self) -> list[str]:
        """Their processes: another one has been restarted."""
        return [host.exec(["pgrep", "--exact", "kube-apiserver"]).stdout.strip() for host in self.control_planes]


def needed_programs(binaries: Binaries) -> tuple[Path, Path]:
    """kubectl, and what a control plane runs; skips if they cannot be had."""
    try:
        return kubernetes.kubectl(binaries.version), kubernetes.control_plane_programs(binaries.version)
    except kubernetes.UnavailableError as reason:
        pytest.skip(str(reason))


def control_plane_spec_fields(binaries: Binaries) -> dict[str, Any]:
    """Of a cluster with two control planes, whose bundles bring the one image that their hosts lack."""
    needed_programs(binaries)  # for another version the specification would have to be another one
    return {"controlPlane": SECTION, "images": [str(images.pause_archive(binaries.pause_image))]}


def member_images(binaries: Binaries) -> tuple[Path, ...]:
    """What the hosts of etcd hold."""
    return images.etcd_archive(binaries.etcd_image, ETCD_SUITE), images.pause_archive(binaries.pause_image)


def boot_kubernetes_hosts(
    session: Session, cluster: BuiltCluster, layers: Sequence[Path], binaries: Binaries, folder: Path
) -> KubernetesCluster:
    """The hosts, each with its bundle in hand. ``folder``: for a layer."""
    kubectl, own = needed_programs(binaries)
    (folder / "usr/bin").mkdir(parents=True)
    shutil.copy2(kubectl / "kubectl", folder / "usr/bin")
    names = run([binaries.kubeadm, "config", "images", "list", "--kubernetes-version", binaries.version]).stdout.split()
    started = [name for name in names if name not in (binaries.etcd_image, binaries.pause_image)]
    programs = images.control_plane_archive(started, own)
    members = [HostSpec(host.name, (f"{host.address}/24",)) for host in cluster.hosts]
    others = [HostSpec(name, (f"{address}/24",)) for name, address in CONTROL_PLANE_ADDRESSES.items()]
    hosts = session.boot(members, layers, member_images(binaries))
    hosts += session.boot(others, (folder, *layers), (programs,))
    found = KubernetesCluster(cluster, {host.name: host for host in hosts}, session)
    for host in hosts:
        copy_bundle_to_host(host, cluster.bundle(host.name))
    return found


def told() -> list[str]:
    """What docs/control-plane.md has typed on hosts."""
    return [text for kind, text in manual.read_code_blocks("control-plane.md") if kind == "sh host"]


def install_first_bundles(found: KubernetesCluster) -> None:
    """Every host runs its first bundle as printed: all members at once, then all control planes."""
    for host in found.control_planes:
        host.exec(["bash", "-euc", told()[0]])
        host.write("/etc/hosts", f"{host.read('/etc/hosts')}{CONTROL_PLANE_ADDRESSES['cp0']} {NAME}\n")
    commands = bundles(found.cluster)
    assert [each.host for each in commands] == list(found.hosts)
    at_once([partial(execute, found, each) for each in commands if each.host not in CONTROL_PLANE_ADDRESSES])
    at_once([partial(execute, found, each) for each in commands if each.host in CONTROL_PLANE_ADDRESSES])


def bundles(change: BuiltCluster) -> list[PrintedCommand]:
    """The commands that run the bundles of a change."""
    return [
        each for each in read_record_commands(change) if re.fullmatch(rf"sh {each.host}.run( -- --[a-z-]+)?", each.text)
    ]


def run_record_commands(found: KubernetesCluster, change: BuiltCluster) -> None:
    """All that the record of a change has typed, in its order, up to its way back."""
    for command in bundles(change):
        copy_bundle_to_host(found.hosts[command.host], change.bundle(command.host))
        execute(found, command)
    for command in post_install_commands(change):
        execute(found, command)


def init_and_join_control_planes(found: KubernetesCluster) -> None:
    """The first control plane is made, and the other one joins it."""
    initial, joining = post_install_commands(found.cluster)
    execute(found, initial, WITHOUT_NETWORK)
    found.hosts["cp1"].exec(["sh", "-c", execute(found, joining)], timeout=400)


@contextmanager
def assert_no_lost_writes(found: KubernetesCluster, folder: Path) -> Iterator[None]:
    """A client writes through both API servers meanwhile; nothing that was acknowledged is lost."""
    keys = kube_writer.unpack(found.hosts["cp0"].read("/etc/kubernetes/admin.conf"), folder)
    words = found.session.entering(
        [sys.executable, "-m", kube_writer.__name__, keys, *CONTROL_PLANE_ADDRESSES.values()]
    )
    with Popen(words, stdin=PIPE, stdout=PIPE, text=True, cwd=ROOT) as writer:
        try:
            yield
            report = json.loads(writer.communicate(timeout=300)[0])
        finally:
            writer.kill()
    assert report["acknowledged"] > 0
    assert report["lost"] == []


def post_install_commands(cluster: BuiltCluster) -> list[PrintedCommand]:
    """What the record has typed on control planes when their bundles have run."""
    return [each for each in read_record_commands(cluster) if each.host in CONTROL_PLANE_ADDRESSES and ".run" not in each.text
            and "install.sh" not in each.text]  # fmt: skip


def execute(found: KubernetesCluster, command: PrintedCommand, more: str = "") -> str:
    """Types a printed command where it says; returns what it says."""
    words = ["sh", "-c", f"cd /root/stick && {command.text} {more}"]
    return found.hosts[command.host].exec(words, timeout=400).stdout
