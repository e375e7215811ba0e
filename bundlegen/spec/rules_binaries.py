"""Cross-field rules for the ``binaries`` section."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

from bundlegen import layout
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding
from bundlegen.spec.model import Cluster, Kubelet
from bundlegen.system.invocation import SPEC, Command


def check_required_binaries(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require kubeadm and kubectl if a host needs them."""
    if cluster.binaries is None:
        return
    paths = cluster.binaries.select_paths(cluster.binary_names)
    reason = "control planes need it" if cluster.control_planes else "the hosts need it unless manifest is rendered"
    for name in ("kubeadm", "kubectl"):
        if name in cluster.binary_names and name not in paths:
            hint = f"to download it and get the line to add, run the script from: {Command('downloads', SPEC)}"
            yield SpecFinding(("binaries", name), f"is missing, but {reason}", hint, (("manifest",),))


def check_kubelet_settings(cluster: Cluster) -> Iterator[SpecFinding]:
    """Reject the settings that point to a kubelet or a container runtime other than those in the bundle."""
    default = Kubelet()
    hint = "remove this line; to use the hosts' own kubelet and container runtime, remove the binaries section instead"
    if cluster.kubelet.binary != default.binary:
        message = f"cannot be combined with binaries, which installs {cluster.kubelet_binary}"
        yield SpecFinding(("kubelet", "binary"), message, hint)
    endpoints = {
        kubelet.container_runtime_endpoint.replace("/var/run/", "/run/") for kubelet in (cluster.kubelet, default)
    }
    if len(endpoints) > 1:
        message = f"cannot be combined with binaries, whose containerd listens on {default.container_runtime_endpoint}"
        yield SpecFinding(("kubelet", "containerRuntimeEndpoint"), message, hint)


def check_directories(cluster: Cluster) -> Iterator[SpecFinding]:
    """Keep data out of the directory that holds the binaries, and the binaries out of the directories for data."""
    directories: dict[FieldPath, str | None] = {
        ("etcd", "dataDir"): cluster.etcd.data_dir,
        ("backup", "directory"): cluster.backup.directory if cluster.backup else None,
        ("health", "metricsDirectory"): cluster.health.metrics_directory if cluster.health else None,
    }
    reserved = PurePosixPath(layout.BINARIES_DIR).parent
    for field, directory in directories.items():
        if directory and PurePosixPath(directory).is_relative_to(reserved):
            yield SpecFinding(field, f"{reserved} is reserved for the binaries", "choose a directory outside it")


RULES: Final[tuple[Rule, ...]] = (check_required_binaries, check_kubelet_settings, check_directories)
