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
    """Require a path for each binary that a host needs, or ``directory`` with what selects the files in it."""
    binaries = cluster.binaries
    if binaries is None:
        return
    hint = f"to download it and get the line to add, run the script from: {Command('downloads', SPEC)}"
    selectors = {
        "architecture": (binaries.architecture, None),
        "containerdVersion": (binaries.containerd_version, binaries.containerd),
        "runcVersion": (binaries.runc_version, binaries.runc),
    }
    depends_on: tuple[FieldPath, ...] = (("binaries", "directory"),)
    for field, (value, path) in selectors.items():
        if binaries.directory is not None and value is None and path is None:
            yield SpecFinding(("binaries", field), "is missing, but directory needs it", hint)
        elif value is not None and (binaries.directory is None or path is not None):
            message = "has no effect without directory" if binaries.directory is None else "conflicts with a path"
            yield SpecFinding(("binaries", field), message, "remove this line", depends_on)
    if binaries.directory is not None:
        return
    paths = binaries.select_paths(cluster.binary_names)
    reason = "control planes need it" if cluster.control_planes else "the hosts need it unless manifest is rendered"
    for name in ("kubelet", "kubeadm", "kubectl", "containerd", "runc"):
        if name in cluster.binary_names and name not in paths:
            message = f"is missing, but {reason}" if name in ("kubeadm", "kubectl") else "is missing"
            yield SpecFinding(("binaries", name), message, hint, (("manifest",), *depends_on))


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
