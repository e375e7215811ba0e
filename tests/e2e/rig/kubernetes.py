"""The real Kubernetes binaries, from conda-forge.

`make setup` runs this module to download the binaries that the default test tier needs.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from tests.e2e.rig.conda_forge import UnavailableError as UnavailableError
from tests.e2e.rig.conda_forge import obtain_programs

NEWEST = "v1.34.3"
NODE = ("kubelet", "kubeadm")
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


def node_programs(version: str) -> Path:
    """Return a directory with kubelet and kubeadm of this version."""
    return obtain_programs("kubernetes-node", version, NODE)


def control_plane_programs(version: str) -> Path:
    """Return a directory with the control plane binaries of this version."""
    return obtain_programs("kubernetes-server", version, CONTROL_PLANE)


def kubectl(version: str) -> Path:
    """Return a directory with kubectl of this version."""
    return obtain_programs("kubernetes-client", version, ("kubectl",))


if __name__ == "__main__":
    try:
        node_programs(NEWEST)
        control_plane_programs(NEWEST)
        kubectl(NEWEST)
    except UnavailableError as reason:
        print(f"setup: end-to-end tests cannot run: {reason}", file=sys.stderr, flush=True)
        # With sys.exit, Python aborts if one of rattler's threads is still running.
        os._exit(1)
