"""The kubelet and kubeadm binaries of the test hosts, and the matching containerd configuration."""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.rig import cache, kubernetes
from tests.e2e.rig.commands import run


@dataclass(frozen=True)
class Binaries:
    """The paths of kubelet and kubeadm, and their Kubernetes version."""

    version: str
    kubelet: Path
    kubeadm: Path

    @property
    def etcd_image(self) -> str:
        return self._image("etcd")

    @property
    def pause_image(self) -> str:
        return self._image("pause")

    def _image(self, name: str) -> str:
        """Return the full name of the image that this kubeadm requires for a component."""
        listing = run([self.kubeadm, "config", "images", "list", "--kubernetes-version", self.version]).stdout.split()
        return next(image for image in listing if f"/{name}:" in image)

    def layer(self) -> Path:
        """Return an overlay layer with the binaries and containerd's configuration."""
        config = CONTAINERD.format(pause=self.pause_image)
        programs = {name: str(path) for name, path in (("kubelet", self.kubelet), ("kubeadm", self.kubeadm))}
        stamps = [Path(path).stat().st_mtime for path in programs.values()]
        return cache.made_once(
            "programs", [programs, stamps, config, SYSTEMD], lambda target: _write_layer(target, programs, config)
        )


# With the default pause_threshold (0.02), an idle containerd collects garbage 70 times a second and uses 1% of a CPU.
CONTAINERD = """version = 2
[plugins."io.containerd.gc.v1.scheduler"]
  pause_threshold = 0.001
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = true
"""
# Dozens of hosts share a few CPUs, and each Go program would otherwise run a thread for every CPU.
SYSTEMD = "[Manager]\nDefaultEnvironment=GOMAXPROCS=1\n"


def _write_layer(target: Path, programs: dict[str, str], config: str) -> None:
    for name, source in programs.items():
        program = target / "usr/bin" / name
        program.parent.mkdir(parents=True, exist_ok=True)
        run(["cp", "--reflink=auto", source, program])
        program.chmod(0o755)
    for path, text in (
        ("containerd/config.toml", config),
        ("systemd/system.conf.d/one-processor.conf", SYSTEMD),
        ("resolv.conf", ""),  # kubelet starts no Pod without this file.
    ):
        file = target / "etc" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


def of_version(version: str) -> Binaries:
    """Return the pinned binaries of a Kubernetes version."""
    fetched = kubernetes.node_programs(version)
    return Binaries(version, fetched / "kubelet", fetched / "kubeadm")


def from_environment() -> Binaries:
    """Return the binaries named by BUNDLEGEN_E2E_KUBELET and BUNDLEGEN_E2E_KUBEADM.

    A binary that is not named is downloaded. Its version is that of the other binary, or else
    BUNDLEGEN_E2E_KUBERNETES_VERSION, or else the newest pinned version.
    """
    kubelet, kubeadm = (_binary_from_variable(f"BUNDLEGEN_E2E_{name}") for name in ("KUBELET", "KUBEADM"))
    version = os.environ.get("BUNDLEGEN_E2E_KUBERNETES_VERSION", kubernetes.NEWEST)
    if kubelet:
        version = run([kubelet, "--version"]).stdout.split()[-1]
    if kubeadm:
        version = run([kubeadm, "version", "-o", "short"]).stdout.strip()
    if kubelet and kubeadm:
        return Binaries(version, kubelet, kubeadm)
    fetched = of_version(version)
    return Binaries(version, kubelet or fetched.kubelet, kubeadm or fetched.kubeadm)


def _binary_from_variable(variable: str) -> Path | None:
    value = os.environ.get(variable)
    if not value:
        return None
    path = Path(value).resolve()
    if not os.access(path, os.X_OK):
        sys.exit(f"{variable}={value}: not an executable file")
    return path
