"""The real Kubernetes binaries, downloaded once from the conda-forge packages pinned in kubernetes.sha256.

`make setup` runs this module to download the binaries that the default test tier needs.
"""

from __future__ import annotations

import asyncio
import os
import platform
import shutil
import sys
from pathlib import Path

from tests.e2e.rig import cache

NEWEST = "v1.34.3"
CHANNEL = "conda-forge"
PINS = Path(__file__).with_name("kubernetes.sha256")
NODE = ("kubelet", "kubeadm")
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
SUBDIRS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}


class UnavailableError(Exception):
    """The binaries are not cached and cannot be downloaded."""


def node_programs(version: str) -> Path:
    """Return a directory with kubelet and kubeadm of this version."""
    return _programs("kubernetes-node", version, NODE)


def control_plane_programs(version: str) -> Path:
    """Return a directory with the control plane binaries of this version."""
    return _programs("kubernetes-server", version, CONTROL_PLANE)


def kubectl(version: str) -> Path:
    """Return a directory with kubectl of this version."""
    return _programs("kubernetes-client", version, ("kubectl",))


def _programs(package: str, version: str, binary_names: tuple[str, ...]) -> Path:
    prefix = f"{SUBDIRS.get(platform.machine())}/{package}-{version.removeprefix('v')}-"
    pins = {name: digest for digest, name in map(str.split, PINS.read_text().splitlines())}
    name = next((name for name in pins if name.startswith(prefix)), None)
    if not name:
        raise UnavailableError(f"{PINS.name} has no {package} {version} for {platform.machine()}")
    recipe = [pins[name], binary_names]
    return cache.made_once(package, recipe, lambda target: _fetch(name, pins[name], binary_names, target))


def _fetch(name: str, digest: str, binary_names: tuple[str, ...], target: Path) -> None:
    # This import takes 0.1 s and is rarely needed.
    from rattler import Channel, Client
    from rattler.package_streaming import download_and_extract

    unpacked = target / "package"
    url = f"{Channel(CHANNEL).base_url}{name}"
    try:
        actual, _ = asyncio.run(download_and_extract(Client.default_client(), url, unpacked))
    except Exception as failed:  # rattler's exceptions have no common base class.
        raise UnavailableError(f"{name} cannot be fetched from {CHANNEL}: {failed}") from failed
    if actual.hex() != digest:
        raise UnavailableError(f"{name} from {CHANNEL} has SHA-256 {actual.hex()}, but {digest} is pinned")
    for program in binary_names:
        (unpacked / "bin" / program).rename(target / program)
    shutil.rmtree(unpacked)


if __name__ == "__main__":
    try:
        node_programs(NEWEST)
        control_plane_programs(NEWEST)
        kubectl(NEWEST)
    except UnavailableError as reason:
        print(f"setup: end-to-end tests cannot run: {reason}", file=sys.stderr, flush=True)
        # With sys.exit, Python aborts if one of rattler's threads is still running.
        os._exit(1)
