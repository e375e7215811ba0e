"""Real Kubernetes control planes on a test cluster, set up with the commands in the change record."""

from __future__ import annotations

import json
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any

import pytest

from bundlegen.record.bundle_commands import SIGNED_RUNNER
from tests.e2e.rig import etcd_image, images, kube_writer, kubernetes
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session, at_once
from tests.support import manual
from tests.support.builds import ROOT
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host
from tests.support.e2e.record_commands import PrintedCommand, read_record_commands, type_on_host
from tests.support.operator import Operator

CONTROL_PLANE_ADDRESSES = {"cp0": "10.0.0.21", "cp1": "10.0.0.22"}
ENDPOINT_NAME = "k8s.example.com"
ETCD_SUITE = "sid"  # kubeadm 1.34 requires etcd 3.5.24 or later.
# The test hosts have no Pod network, so the add-ons cannot run.
SKIP_ADDONS = "--skip-phases=addon"
# Generating RSA keys would take longer than the rest of a join.
CONTROL_PLANE_SECTION = {
    "endpoint": ENDPOINT_NAME,
    "hosts": [{"name": name, "address": address} for name, address in CONTROL_PLANE_ADDRESSES.items()],
    "clusterConfiguration": {"encryptionAlgorithm": "ECDSA-P256"},
}


@dataclass(frozen=True)
class KubernetesCluster:
    """A built cluster with the booted hosts of its members and control planes."""

    cluster: BuiltCluster
    hosts: dict[str, Host]
    session: Session

    @property
    def control_planes(self) -> list[Host]:
        return [self.hosts[name] for name in CONTROL_PLANE_ADDRESSES]

    def follow(self, change: BuiltCluster) -> None:
        Operator(change.directory, self.hosts.values(), change.name).follow(change.change_name)

    def node_roles(self) -> dict[str, str]:
        """Return the role of each node, using the kubectl command from the manual."""
        (get_nodes,) = (text for text in read_manual_commands() if text.startswith("kubectl"))
        _, *lines = self.hosts["cp0"].exec(["sh", "-c", get_nodes]).stdout.splitlines()
        return {columns[0]: columns[2] for columns in map(str.split, lines)}

    def api_server_pids(self) -> list[str]:
        """Return the PIDs of the API servers. A changed PID indicates a restart."""
        return [host.exec(["pgrep", "--exact", "kube-apiserver"]).stdout.strip() for host in self.control_planes]


def require_control_plane_binaries(binaries: Binaries) -> tuple[Path, Path]:
    """Return the directories of kubectl and the control plane binaries, or skip if they are unavailable."""
    try:
        return kubernetes.kubectl(binaries.version), kubernetes.control_plane_programs(binaries.version)
    except kubernetes.UnavailableError as reason:
        pytest.skip(str(reason))


def control_plane_spec_fields(binaries: Binaries) -> dict[str, Any]:
    """Return the specification fields for two control planes whose bundles include the pause image."""
    require_control_plane_binaries(binaries)  # Skips the test if the binaries of this version are unavailable.
    return {"controlPlane": CONTROL_PLANE_SECTION, "images": [str(images.pause_archive(binaries.pause_image))]}


def member_images(binaries: Binaries) -> tuple[Path, ...]:
    """Return the image archives that are preloaded on the etcd hosts."""
    return etcd_image.archive(binaries.etcd_image, ETCD_SUITE), images.pause_archive(binaries.pause_image)


def boot_kubernetes_hosts(
    session: Session, cluster: BuiltCluster, layers: Sequence[Path], binaries: Binaries, directory: Path
) -> KubernetesCluster:
    """Boot all hosts and copy their bundles to them. ``directory`` becomes the layer that provides kubectl."""
    kubernetes_cluster = boot_hosts(session, cluster, layers, binaries, directory)
    for name, host in kubernetes_cluster.hosts.items():
        copy_bundle_to_host(host, cluster.bundle(name))
    return kubernetes_cluster


def boot_hosts(
    session: Session, cluster: BuiltCluster, layers: Sequence[Path], binaries: Binaries, directory: Path
) -> KubernetesCluster:
    """Boot all hosts. ``directory`` becomes the layer that provides kubectl."""
    kubectl, server_binaries = require_control_plane_binaries(binaries)
    (directory / "usr/bin").mkdir(parents=True)
    shutil.copy2(kubectl / "kubectl", directory / "usr/bin")
    names = run([binaries.kubeadm, "config", "images", "list", "--kubernetes-version", binaries.version]).stdout.split()
    pod_images = [name for name in names if name not in (binaries.etcd_image, binaries.pause_image)]
    archive = images.control_plane_archive(pod_images, server_binaries)
    members = [HostSpec(host.name, (f"{host.address}/24",)) for host in cluster.hosts]
    control_planes = [HostSpec(name, (f"{address}/24",)) for name, address in CONTROL_PLANE_ADDRESSES.items()]
    hosts = session.boot(members, layers, member_images(binaries))
    hosts += session.boot(control_planes, (directory, *layers), (archive,))
    return KubernetesCluster(cluster, {host.name: host for host in hosts}, session)


def read_manual_commands() -> list[str]:
    """Return the code blocks in docs/control-plane.md that run on a host, as commands for root."""
    blocks = manual.read_code_blocks("control-plane.md")
    return [manual.adapt_host_block(text, ".") for kind, text in blocks if kind == "sh host"]


def install_first_bundles(kubernetes_cluster: KubernetesCluster) -> None:
    """Run the first bundles as printed, in parallel: first on all members, then on all control planes."""
    for host in kubernetes_cluster.control_planes:
        host.exec(["bash", "-euc", read_manual_commands()[0]])
        host.write("/etc/hosts", f"{host.read('/etc/hosts')}{CONTROL_PLANE_ADDRESSES['cp0']} {ENDPOINT_NAME}\n")
    write_signed_runners(kubernetes_cluster, kubernetes_cluster.cluster)
    commands = bundle_commands(kubernetes_cluster.cluster)
    assert [command.host for command in commands] == list(kubernetes_cluster.hosts)
    at_once(
        [
            partial(run_printed_command, kubernetes_cluster, command)
            for command in commands
            if command.host not in CONTROL_PLANE_ADDRESSES
        ]
    )
    at_once(
        [
            partial(run_printed_command, kubernetes_cluster, command)
            for command in commands
            if command.host in CONTROL_PLANE_ADDRESSES
        ]
    )


def write_signed_runners(kubernetes_cluster: KubernetesCluster, change: BuiltCluster) -> None:
    """Run the record's commands that write the script which verifies signatures, if it has any."""
    for command in read_record_commands(change):
        if command.text.endswith(f"> {SIGNED_RUNNER}"):
            kubernetes_cluster.hosts[command.host].exec(["sh", "-c", command.text])


def bundle_commands(change: BuiltCluster) -> list[PrintedCommand]:
    """Return the record's commands that install the bundles of a change."""
    return [
        command
        for command in read_record_commands(change)
        if re.fullmatch(rf"sh ({SIGNED_RUNNER} )?{command.host}.run( -- --[a-z-]+)?", command.text)
    ]


def init_and_join_control_planes(kubernetes_cluster: KubernetesCluster) -> None:
    """Initialize the first control plane and join the second one."""
    init_command, join_command = post_install_commands(kubernetes_cluster.cluster)
    run_printed_command(kubernetes_cluster, init_command, SKIP_ADDONS)
    kubernetes_cluster.hosts["cp1"].exec(
        ["sh", "-c", run_printed_command(kubernetes_cluster, join_command)], timeout=400
    )


def assert_no_lost_writes(kubernetes_cluster: KubernetesCluster, directory: Path) -> AbstractContextManager[object]:
    """Write through both API servers during the block, then assert that no acknowledged write was lost."""
    return assert_no_lost_writes_through(kubernetes_cluster.session, kubernetes_cluster.control_planes, directory)


@contextmanager
def assert_no_lost_writes_through(session: Session, hosts: Sequence[Host], directory: Path) -> Iterator[dict[str, Any]]:
    """Write through the API servers of ``hosts`` during the block, then assert that no acknowledged write was lost.

    Yields:
        The writer's report, which is empty until the block has ended.
    """
    report: dict[str, Any] = {}
    keys = kube_writer.unpack(hosts[0].read("/etc/kubernetes/admin.conf"), directory)
    addresses = [CONTROL_PLANE_ADDRESSES[host.name] for host in hosts]
    argv = session.entering([sys.executable, "-m", kube_writer.__name__, keys, *addresses])
    with Popen(argv, stdin=PIPE, stdout=PIPE, text=True, cwd=ROOT) as writer:
        try:
            yield report
            report |= json.loads(writer.communicate(timeout=300)[0])
        finally:
            writer.kill()
    print(f"{report['acknowledged']} writes acknowledged, {len(report['lost'])} lost")
    print(f"longest time without a write: {report['longestGap']:.0f} s")
    assert report["acknowledged"] > 0
    assert report["lost"] == []


def post_install_commands(cluster: BuiltCluster) -> list[PrintedCommand]:
    """Return the record's commands that run on control planes after their bundles."""
    return [
        command
        for command in read_record_commands(cluster)
        if command.host in CONTROL_PLANE_ADDRESSES
        and (
            re.search(r"(\.run --|apply \.) (link|apply-config)", command.text)
            or not any(word in command.text for word in (".run", "install.sh rollback", "apply . ", SIGNED_RUNNER))
        )
    ]


def run_printed_command(kubernetes_cluster: KubernetesCluster, command: PrintedCommand, extra_args: str = "") -> str:
    """Run a command from the record on its host and return its standard output."""
    line = f"{command.line} {extra_args}"
    return type_on_host(kubernetes_cluster.hosts[command.host], line).stdout
