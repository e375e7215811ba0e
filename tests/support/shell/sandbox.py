"""A host for the installer to work on: namespaces, tmpfs, and stand-ins for systemd, kubelet, kubeadm and etcd.

The script under test runs unchanged, as on a real host; only what it meets is a stand-in.
"""

from __future__ import annotations

import compileall
import hashlib
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Self

import pytest

from tests.support import fault_injection
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX
from tests.support.shell import host_state_cache
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload, encode_cert_pem, get_leaf_pair, get_test_ca

HERE = Path(__file__).parents[2] / "shell"
TREES = ("etc", "var/lib", "usr/local/bin", "usr/local/lib/bundlegen")
BUNDLE_PATH = "/media/infra0.run"
Tree = dict[str, tuple[str, ...]]


@cache
def _stand_ins() -> Path:
    """Their folder, compiled: a host's etcd is started often."""
    compileall.compile_dir(HERE / "stubs", quiet=1)
    return HERE / "stubs"


class Sandbox:
    """One host; use as a context manager."""

    def __init__(self, folder: Path, name: str = "infra0", address: str = "10.0.0.6") -> None:
        self.folder = folder
        self.name = name
        self.address = address
        self.spawned: list[subprocess.Popen[bytes]] = []
        self.stub_env: dict[str, str] = {}

    def __enter__(self) -> Self:
        if os.geteuid() != 0:
            pytest.skip("a sandbox needs root, for namespaces and mounts")
        mount_point = self.folder / "root"
        mount_point.mkdir(parents=True)
        python = os.path.realpath(sys.executable)
        unshare = ["unshare", "--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "/bin/bash"]
        arguments: list[str | Path] = [
            HERE / "enter.bash",
            mount_point,
            _stand_ins(),
            sys.base_prefix,
            python,
            self.name,
            self.address,
        ]
        self.keeper = subprocess.Popen([*unshare, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.keeper.stdout is not None
        if self.keeper.stdout.readline() != "ready\n":
            self.keeper.communicate()
            raise AssertionError("the sandbox could not be made; enter.bash says above why")
        children = Path(f"/proc/{self.keeper.pid}/task/{self.keeper.pid}/children").read_text().split()
        self.pid = int(children[0])
        self.root = Path(f"/proc/{self.pid}/root")
        self.socket("/run/containerd/containerd.sock")
        return self

    def __exit__(self, *_: object) -> None:
        # the process that is number 1 in the sandbox takes all others, and the mounts, with it
        os.kill(self.pid, 9)
        self.keeper.communicate()
        for process in self.spawned:
            process.wait()

    def path(self, path: str) -> Path:
        """Where a path of the host is to be found from here."""
        return self.root / path.lstrip("/")

    def socket(self, path: str) -> None:
        """A socket as a runtime has it, at which nobody listens."""
        with socket.socket(socket.AF_UNIX) as bound:
            bound.bind(str(self.path(path)))

    def write(self, path: str, text: str = "") -> Path:
        place = self.path(path)
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)
        return place

    def command(self, argv: Sequence[str]) -> list[str]:
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        return [*DEFAULT_SIGNALS_PREFIX, *enter, *argv]

    def execute(
        self, *argv: str, env: Mapping[str, str] | None = None, timeout: float = 400
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command(argv), capture_output=True, text=True, errors="replace",
            stdin=subprocess.DEVNULL, env={"PATH": "/usr/bin:/bin", **(env or {})}, timeout=timeout, check=False,
        )  # fmt: skip

    def start(self, argv: Sequence[str], **options: object) -> subprocess.Popen[str]:
        """Start a command as a bundle's stub would, and do not wait for it; options as subprocess.Popen takes them."""
        env = {"PATH": "/usr/bin:/bin", **self.stub_env}
        return subprocess.Popen(self.command(argv), text=True, env=env, **options)  # type: ignore[call-overload]

    def spawn(self, name: str, *arguments: str) -> None:
        """A process of the host that lives as long as the host; Python, under the name given."""
        python = self.read_stub("python").strip()
        env = {"PYTHONHOME": sys.base_prefix, "PATH": "/usr/bin:/bin"}
        argv = self.command(["/bin/bash", "-c", 'exec -a "$0" "$@"', name, python, "-BS", *arguments])
        quiet = subprocess.DEVNULL
        self.spawned.append(subprocess.Popen(argv, env=env, stdin=quiet, stdout=quiet, stderr=quiet))

    def start_peer(self, name: str, address: str) -> None:
        """Another host's member, on an address of its own; `stub(f"{name}/mode", …)` decides how it is."""
        certificate, key = get_leaf_pair("one", "etcd/server", name, address, 365)
        folder = self.path(f"/var/stub/{name}")
        folder.mkdir()
        for file, data in (
            ("ca.crt", encode_cert_pem(get_test_ca("one").certificate)),
            ("server.crt", certificate),
            ("server.key", key),
        ):
            (folder / file).write_bytes(data)
        self.execute("/bin/ip", "address", "add", f"{address}/24", "dev", "lo")
        flags = (f"--name={name}", f"--listen-client-urls=https://{address}:2379", f"--initial-cluster={name}=x")
        self.spawn("etcd", "/usr/local/sbin/serve_etcd.py", *flags, f"--stub-folder=/var/stub/{name}")
        self.wait_until(lambda: self.is_listening(address, 2380))

    def is_listening(self, address: str, port: int) -> bool:
        """Whether somebody listens there."""
        table = "tcp6" if ":" in address else "tcp"
        packed = socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)
        shown = "".join(packed[start : start + 4][::-1].hex() for start in range(0, len(packed), 4))
        nobody, listening = f"{'0' * len(shown)}:0000", "0A"
        line = f" {shown.upper()}:{port:04X} {nobody} {listening} "
        return line in Path(f"/proc/{self.pid}/net/{table}").read_text()

    def unmount_interpreter(self) -> None:
        """Take away the stand-ins' interpreter where it is not the system's: it may be below /root, and brings keys of
        its own tests. What of it runs goes on."""
        if sys.base_prefix != "/usr":
            assert self.execute("/usr/bin/umount", "--lazy", sys.base_prefix).returncode == 0

    def wait_until(self, true: Callable[[], bool]) -> None:
        """Waits for something that a spawned process does."""
        for _ in range(3000):
            if true():
                return
            time.sleep(0.02)
        raise AssertionError("it never came true")

    def unpack(self, payload: Payload, where: str = "/run/bundlegen-unpack.1.x") -> str:
        """The payload as makeself's stub leaves it. Process 1 is alive, so that it is not swept away."""
        payload.write(self.folder / "payload")
        self.stub_env = self._carry(payload)
        shutil.rmtree(self.path(where), ignore_errors=True)
        shutil.copytree(self.folder / "payload", self.path(where))
        self.path(where).chmod(0o700)
        return where

    def _carry(self, payload: Payload) -> dict[str, str]:
        """The bundle's file with its images, and what the stub would say of it."""
        if not payload.pieces:
            return {}
        pieces = b"".join(payload.pieces.values())
        if name := payload.conf["IMAGES_FILE"]:
            self.path(BUNDLE_PATH).with_name(name).write_bytes(pieces)
            pieces = b""
        self.path(BUNDLE_PATH).write_bytes(b"stub" + pieces)
        return {"BUNDLEGEN_FILE": BUNDLE_PATH, "BUNDLEGEN_IMAGES_AT": "4"}

    def install(
        self, payload: Payload, *arguments: str, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs the bundle with these arguments."""
        return self.run(self.unpack(payload), *arguments, env=env)

    def expect_exit(self, code: int, payload: Payload, *arguments: str) -> str:
        """Runs the bundle, which ends with this exit code. Returns what it said."""
        done = self.install(payload, *arguments)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def expect_refusal(self, payload: Payload, *arguments: str) -> set[str]:
        """Runs the bundle, which touches nothing. Returns the checks that object."""
        folder = self.unpack(payload)
        before, pid = self.tree(times=True, receipts=True), self.read_stub("etcd-pid")
        done = self.run(folder, *arguments)
        assert done.returncode == 11, done.stdout + done.stderr
        assert self.tree(times=True, receipts=True) == before
        assert self.read_stub("etcd-pid") == pid
        return set(re.findall(r"^error: ([a-z0-9-]+): ", done.stderr, re.MULTILINE))

    def ensure_installed(self, payload: Payload, *words: str) -> None:
        """The host is as a successful run of this bundle leaves it; for what is tested afterwards."""
        host_state_cache.ensure_installed(self, payload, *words)

    def run(
        self, folder: str, *arguments: str, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        return self.execute("/bin/bash", "-p", f"{folder}/install.sh", *arguments, env={**self.stub_env, **(env or {})})

    def run_with_fault(
        self, folder: str, *arguments: str, at: int = 0, strike: Callable[[Sandbox], object] = fault_injection.kill_run
    ) -> fault_injection.FaultRunResult:
        """Like run, and struck at the call with this number of a command that changes something."""
        return fault_injection.run_with_fault(self, ["/bin/bash", "-p", f"{folder}/install.sh", *arguments], at, strike)

    def tree(self, *, times: bool = False, receipts: bool = False) -> Tree:
        """Every file and folder of the host that may change: kind, mode, owner, content, and times if asked."""
        found: Tree = {}
        for top in TREES:
            for folder, folders, files in os.walk(self.root / top):
                if not receipts and folder.endswith("/receipts"):
                    continue
                for name in [*folders, *files]:
                    path = Path(folder, name)
                    shown = str(path.relative_to(self.root))
                    if receipts or not shown.endswith("/receipts"):
                        found[shown] = describe_file(path, times=times)
        return found

    def set_stub(self, name: str, text: str) -> None:
        """Sets how a stand-in behaves; see stubs/."""
        self.write(f"/var/stub/{name}", text)

    def read_stub(self, name: str) -> str:
        file = self.path(f"/var/stub/{name}")
        return file.read_text() if file.exists() else ""

    def kubelet_state(self) -> str:
        """Whether kubelet is enabled and runs, and with which command."""
        return "".join(self.read_stub(name) for name in ("enabled", "active", "exec-start"))

    def receipts(self) -> list[Path]:
        """From the oldest to the newest; within a second the names do not tell."""
        found = self.path(f"{CLUSTER_STATE_DIR}/receipts").glob("*.json")
        return sorted(found, key=lambda path: (path.name[:16], path.stat().st_mtime_ns))


def describe_file(path: Path, *, times: bool) -> tuple[str, ...]:
    status = path.lstat()
    facts = [oct(status.st_mode), f"{status.st_uid}:{status.st_gid}"]
    if path.is_symlink():
        facts.append(str(path.readlink()))
    elif str(path).endswith(f"{CLUSTER_STATE_DIR}/member"):
        # the time and the numbers in it are of the moment
        facts.append("a member")
    elif path.is_file():
        facts.append(hashlib.sha256(path.read_bytes()).hexdigest())
    if times:
        facts.append(str(status.st_mtime_ns))
    return tuple(facts)
