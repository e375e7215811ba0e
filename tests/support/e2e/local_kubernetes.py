"""A real etcd and API server on the loopback interface of a private network, without any test host."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.e2e.rig import etcd_image, kubernetes
from tests.e2e.rig.commands import SYSTEM_PATH, run
from tests.e2e.rig.keeper import Keeper

ETCD_URL = "http://127.0.0.1:2379"
_TOKEN = "test"
_START_SECONDS = 180


class LocalKubernetes:
    """The servers and their clients. All files are in ``directory``."""

    def __init__(self, directory: Path, keeper: Keeper, etcd_programs: Path) -> None:
        self.directory = directory
        self._keeper = keeper
        self._etcd_programs = etcd_programs
        self.processes: list[subprocess.Popen[bytes]] = []

    def run(self, *argv: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
        """Run a command in the private network, without any proxy settings."""
        return run([*self._keeper.enter(), *argv], env={"PATH": SYSTEM_PATH, "HOME": str(self.directory)}, **options)

    def start(self, *argv: str | Path) -> None:
        """Start a program that runs until the network is removed."""
        with (self.directory / f"{Path(argv[0]).name}.log").open("ab") as log:
            command = [*self._keeper.enter(), *argv]
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log, env={"PATH": SYSTEM_PATH}))

    def get_etcd_program(self, name: str) -> Path:
        """Return the path of etcd, etcdctl or etcdutl."""
        return self._etcd_programs / "usr/bin" / name

    def start_etcd(self, name: str, *flags: str) -> None:
        """Start a single member, with its data in the subdirectory ``data``."""
        data = self.directory / "data"
        self.start(self.get_etcd_program("etcd"), f"--name={name}", f"--data-dir={data}", "--unsafe-no-fsync", *flags)
        self._wait_until_success(self.get_etcd_program("etcdctl"), f"--endpoints={ETCD_URL}", "endpoint", "health")

    def start_api_server(self, *flags: str) -> None:
        """Start an API server, and wait until it is ready."""
        key, tokens = self.directory / "service-accounts.key", self.directory / "tokens.csv"
        key.write_bytes(
            ec.generate_private_key(ec.SECP256R1()).private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
            )
        )
        tokens.write_text(f"{_TOKEN},admin,admin,system:masters\n")
        self.start(
            kubernetes.control_plane_programs(kubernetes.NEWEST) / "kube-apiserver",
            *(f"--etcd-servers={ETCD_URL}", f"--cert-dir={self.directory}/certs", f"--token-auth-file={tokens}"),
            *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
            *("--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/24"),
            *("--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", "--authorization-mode=RBAC"),
            "--disable-admission-plugins=ServiceAccount",
            *flags,
        )
        self._wait_until_success(*self._get_kubectl_argv(), "get", "--raw=/readyz")
        self._wait_until_success(*self._get_kubectl_argv(), "get", "service", "kubernetes")

    def etcdctl(self, *args: str | Path, stdin: str | None = None) -> str:
        """Run etcdctl and return its output."""
        return self.run(self.get_etcd_program("etcdctl"), f"--endpoints={ETCD_URL}", *args, stdin=stdin).stdout

    def kubectl(self, *args: str, stdin: str | None = None) -> str:
        """Run kubectl and return its output."""
        return self.run(*self._get_kubectl_argv(), *args, stdin=stdin).stdout

    def apply(self, objects: Sequence[object]) -> None:
        """Create or update objects."""
        self.kubectl("apply", "--validate=false", "--filename=-", stdin="\n".join(map(json.dumps, objects)))

    def read_revision(self) -> int:
        """Return etcd's current revision."""
        return int(json.loads(self.etcdctl("get", "none", "--write-out=json"))["header"]["revision"])

    def save_snapshot(self, name: str) -> Path:
        """Save a snapshot and return its path."""
        self.etcdctl("snapshot", "save", self.directory / name)
        return self.directory / name

    def _get_kubectl_argv(self) -> list[str | Path]:
        kubectl = kubernetes.kubectl(kubernetes.NEWEST) / "kubectl"
        return [kubectl, "--server=https://127.0.0.1:6443", "--insecure-skip-tls-verify", f"--token={_TOKEN}"]

    def _wait_until_success(self, *argv: str | Path) -> None:
        deadline = time.monotonic() + _START_SECONDS
        while (result := self.run(*argv, check=False)).returncode != 0:
            assert all(process.poll() is None for process in self.processes), f"see the logs in {self.directory}"
            assert time.monotonic() < deadline, result.stderr
            time.sleep(0.5)


@contextmanager
def open_local_kubernetes(directory: Path, etcd_programs: Path | None = None) -> Iterator[LocalKubernetes]:
    """Create the private network, and remove it with all its processes on exit."""
    directory.mkdir(exist_ok=True)
    programs = etcd_programs or etcd_image.programs()
    keeper = Keeper()
    site = LocalKubernetes(directory, keeper, programs)
    try:
        site.run("ip", "link", "set", "lo", "up")
        yield site
    finally:
        keeper.stop()
        for process in site.processes:
            process.wait()
