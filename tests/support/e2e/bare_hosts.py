"""Test hosts without a container runtime or Kubernetes, and the release files that their bundles carry."""

from __future__ import annotations

import glob
import os
import stat
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig import cache, etcd_image, images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session

BINARY_DIR = "/opt/bundlegen/bin"
CONTAINERD_BINARIES = ("containerd", "containerd-shim-runc-v2", "ctr")
# The files of the runtime and of Kubernetes, and the network tools that their packages depend on.
REMOVED_PATTERNS = (
    "etc/containerd", "etc/kubernetes", "etc/systemd/system/multi-user.target.wants/containerd.service",
    "etc/systemd/system/multi-user.target.wants/kubelet.service", "usr/lib/systemd/system/containerd.service",
    "usr/lib/systemd/system/kubelet.service*", "usr/bin/containerd*", "usr/bin/ctr", "usr/*bin/runc",
    "usr/sbin/ip*tables*", "usr/sbin/conntrack", "usr/sbin/ethtool", "usr/bin/socat*",
)  # fmt: skip


def bare_layers() -> tuple[Path, ...]:
    """Return the layers of a Debian system that has only systemd and the base tools."""
    recipe = [str(rootfs()), REMOVED_PATTERNS, rig_binaries.SYSTEMD]
    return cache.made_once("bare", recipe, _write_bare_layer), rootfs()


def _write_bare_layer(target: Path) -> None:
    for pattern in REMOVED_PATTERNS:
        # Unlike Path.glob, this also finds links whose targets exist only on the host.
        for path in glob.glob(pattern, root_dir=rootfs()):  # noqa: PTH207
            whiteout = target / path
            whiteout.parent.mkdir(parents=True, exist_ok=True)
            os.mknod(whiteout, stat.S_IFCHR, 0)  # overlayfs hides the file of the same name in lower layers.
    (target / "etc/resolv.conf").touch()
    (target / "etc/systemd/system.conf.d").mkdir()
    (target / "etc/systemd/system.conf.d/one-processor.conf").write_text(rig_binaries.SYSTEMD)


def containerd_archive(suite: str = "trixie") -> Path:
    """Return a Debian suite's containerd in the layout of the upstream release archive."""

    def pack(target: Path) -> None:
        with tarfile.open(target / "containerd.tar.gz", "w:gz", compresslevel=6) as archive:
            archive.add(target, "bin", recursive=False)
            for name in CONTAINERD_BINARIES:
                archive.add(rootfs(suite) / "usr/bin" / name, f"bin/{name}")

    recipe = [str(rootfs(suite)), CONTAINERD_BINARIES]
    return cache.made_once("containerd-release", recipe, pack) / "containerd.tar.gz"


def release_spec_fields(
    binaries: Binaries,
    directory: Path,
    etcd_name: str = "",
    etcd_suite: str = images.ETCD_SUITE,
    host_suite: str = "trixie",
) -> dict[str, Any]:
    """Return the specification fields that make bundles carry all binaries and images.

    Args:
        binaries: The Kubernetes binaries.
        directory: An empty directory for links to the image archives.
        etcd_name: The name of the etcd image, if it is not kubeadm's default.
        etcd_suite: The Debian suite that provides etcd.
        host_suite: The hosts' Debian suite. It provides containerd and runc, which need its C library.
    """
    archives = {
        f"etcd-{binaries.version}.tar": etcd_image.archive(etcd_name or binaries.etcd_image, etcd_suite),
        f"pause-{binaries.version}.tar": images.pause_archive(binaries.pause_image),
    }
    for name, archive in archives.items():
        (directory / name).symlink_to(archive)
    files = {
        "kubelet": binaries.kubelet,
        "kubeadm": binaries.kubeadm,
        "containerd": containerd_archive(host_suite),
        "runc": rootfs(host_suite) / "usr/sbin/runc",
    }
    return {
        "binaries": {name: str(path) for name, path in files.items()},
        "images": [str(directory / name) for name in archives],
    }


def boot_bare_hosts(session: Session, addresses: Sequence[tuple[str, str]]) -> dict[str, Host]:
    """Boot a bare host for each name and address."""
    specs = [HostSpec(name, (f"{address}/24",)) for name, address in addresses]
    return {host.name: host for host in session.boot(specs, bare_layers())}
