"""A sandbox host for the installer, built from namespaces, tmpfs, and stubs for systemd, kubelet, kubeadm and etcd.

The installer runs as it does on a real host. Only its environment is simulated.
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
from tests.support.image_archives import ETCD
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX, HUGE_PAGES_ENV
from tests.support.shell import host_state_cache
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload, encode_cert_pem, get_leaf_pair, get_test_ca
from tests.support.unlock_codes import CarriedCodes

SHELL_TESTS_DIR = Path(__file__).parents[2] / "shell"
TREES = ("etc", "var/lib", "usr/local/bin", "usr/local/lib/bundlegen")
KUBELET_DIRS = ("var/lib/kubelet/device-plugins", "var/lib/kubelet/pods")
MANIFEST_DIR = "etc/kubernetes/manifests"
BUNDLE_PATH = "/media/infra0.run"
BASE_ENV = {"PATH": "/usr/bin:/bin", **HUGE_PAGES_ENV}
Tree = dict[str, tuple[str, ...]]


@cache
def _compile_stubs() -> Path:
    """Compile the Python stubs, because the fake etcd starts often, and return their directory."""
    compileall.compile_dir(SHELL_TESTS_DIR / "stubs", quiet=1)
    return SHELL_TESTS_DIR / "stubs"


class Sandbox:
    """A simulated host. Use it as a context manager."""

    drive = "/media"

    def __init__(self, folder: Path, name: str = "infra0", address: str = "10.0.0.6") -> None:
        self.folder = folder
        self.name = name
        self.address = address
        self.spawned: list[subprocess.Popen[bytes]] = []
        self.codes = CarriedCodes()
        self.stub_env: dict[str, str] = {}

    def __enter__(self) -> Self:
        if os.geteuid() != 0:
            pytest.skip("a sandbox needs root, for namespaces and mounts")
        mount_point = self.folder / "root"
        mount_point.mkdir(parents=True)
        python = os.path.realpath(sys.executable)
        unshare = ["unshare", "--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "/bin/bash"]
        arguments: list[str | Path] = [
            SHELL_TESTS_DIR / "enter.bash",
            mount_point,
            _compile_stubs(),
            sys.base_prefix,
            python,
            self.name,
            self.address,
        ]
        self.keeper = subprocess.Popen([*unshare, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.keeper.stdout is not None
        if self.keeper.stdout.readline() != "ready\n":
            self.keeper.communicate()
            raise AssertionError("could not create the sandbox; see the output of enter.bash above")
        children = Path(f"/proc/{self.keeper.pid}/task/{self.keeper.pid}/children").read_text().split()
        self.pid = int(children[0])
        self.root = Path(f"/proc/{self.pid}/root")
        self.socket("/run/containerd/containerd.sock")
        # A test payload has kubeadm's etcd, and the bundle of a minimal specification has the default one.
        self.set_stub("images", f"{self.read_stub('images')}{ETCD}\n")
        return self

    def __exit__(self, *_: object) -> None:
        # Killing PID 1 of the sandbox ends all its processes and releases its mounts.
        os.kill(self.pid, 9)
        self.keeper.communicate()
        for process in self.spawned:
            process.wait()

    def path(self, path: str) -> Path:
        """Return the path through which the test process reaches a path in the sandbox."""
        return self.root / path.lstrip("/")

    def socket(self, path: str) -> None:
        """Create a Unix socket file without a listener."""
        with socket.socket(socket.AF_UNIX) as bound:
            bound.bind(str(self.path(path)))

    def write(self, path: str, text: str = "") -> Path:
        file = self.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def put(self, source: Path, target: str = "/media/") -> str:
        """Copy a file or a change directory to the host, and return its path there."""
        inside = f"{target}{source.name}" if target.endswith("/") else target
        self.codes.note_delivery(source, inside, self.name)
        if source.is_dir():
            shutil.copytree(source, self.path(inside), dirs_exist_ok=True)
        else:
            shutil.copy(source, self.path(inside))
        return inside

    def type(self, command: str) -> subprocess.CompletedProcess[str]:
        """Run a shell command in the drive's directory."""
        path = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
        return self.execute("/bin/sh", "-c", f"cd {self.drive} && {command}", env={"PATH": path})

    def command(self, argv: Sequence[str]) -> list[str]:
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        return [*DEFAULT_SIGNALS_PREFIX, *enter, *argv]

    def execute(
        self, *argv: str, env: Mapping[str, str] | None = None, timeout: float = 400
    ) -> subprocess.CompletedProcess[str]:
        result = subprocess.run(
            self.command(argv), capture_output=True, text=True, errors="replace",
            input=self.codes.choose_input(argv) or "",
            env={**BASE_ENV, **(env or {})}, timeout=timeout, check=False,
        )  # fmt: skip
        # In a subshell, such an error does not end the run.
        assert not re.search(r"\.sh: line \d+: .*(unbound variable|bad array subscript)", result.stderr), result.stderr
        return result

    def start(self, argv: Sequence[str], **options: object) -> subprocess.Popen[str]:
        """Start a command with the environment of the extraction stub. ``options`` are passed to subprocess.Popen."""
        env = {**BASE_ENV, **self.stub_env}
        return subprocess.Popen(self.command(argv), text=True, env=env, **options)  # type: ignore[call-overload]

    def spawn(self, name: str, *arguments: str) -> None:
        """Start Python in the background under the given process name. It ends with the sandbox."""
        python = self.read_stub("python").strip()
        env = {"PYTHONHOME": sys.base_prefix, "PATH": "/usr/bin:/bin"}
        argv = self.command(["/bin/bash", "-c", 'exec -a "$0" "$@"', name, python, "-BS", *arguments])
        quiet = subprocess.DEVNULL
        # The kernel hangs up on an orphaned process group that has a suspended member, so this one shares none.
        process = subprocess.Popen(argv, env=env, stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True)
        self.spawned.append(process)

    def start_peer(self, name: str, address: str) -> None:
        """Start a fake etcd for another host. Control it with ``set_stub(f"{name}/mode", ...)``."""
        certificate, key = get_leaf_pair("one", "etcd/server", name, address, 365)
        directory = self.path(f"/var/stub/{name}")
        directory.mkdir()
        for file, data in (
            ("ca.crt", encode_cert_pem(get_test_ca("one").certificate)),
            ("server.crt", certificate),
            ("server.key", key),
        ):
            (directory / file).write_bytes(data)
        self.execute("/bin/ip", "address", "add", f"{address}/24", "dev", "lo")
        flags = (f"--name={name}", f"--listen-client-urls=https://{address}:2379", f"--initial-cluster={name}=x")
        self.spawn("etcd", "/usr/local/sbin/serve_etcd.py", *flags, f"--stub-folder=/var/stub/{name}")
        self.wait_until(lambda: self.is_listening(address, 2380))

    def is_listening(self, address: str, port: int) -> bool:
        """Return whether a TCP socket in the sandbox listens on this address and port."""
        table = "tcp6" if ":" in address else "tcp"
        packed = socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)
        hex_address = "".join(packed[start : start + 4][::-1].hex() for start in range(0, len(packed), 4))
        no_remote, listening = f"{'0' * len(hex_address)}:0000", "0A"
        line = f" {hex_address.upper()}:{port:04X} {no_remote} {listening} "
        return line in Path(f"/proc/{self.pid}/net/{table}").read_text()

    def unmount_interpreter(self) -> None:
        """Unmount the stubs' Python installation, unless it is the system's. Running stubs are not affected.

        It may be located under /root, and its test suite contains private keys, which the hygiene checks would report.
        """
        if sys.base_prefix != "/usr":
            assert self.execute("/usr/bin/umount", "--lazy", sys.base_prefix).returncode == 0

    def wait_until(self, condition: Callable[[], bool]) -> None:
        """Poll a condition for about a minute, and fail if it never holds."""
        for _ in range(3000):
            if condition():
                return
            time.sleep(0.02)
        raise AssertionError("timed out waiting for the condition")

    def unpack(self, payload: Payload, where: str = "/run/bundlegen-unpack.1.x") -> str:
        """Unpack the payload as the extraction stub does, and return its directory.

        The default name refers to PID 1, which is always running, so the installer does not remove it as stale.
        """
        payload.write(self.folder / "payload")
        self.stub_env = self._write_image_archives(payload)
        shutil.rmtree(self.path(where), ignore_errors=True)
        shutil.copytree(self.folder / "payload", self.path(where))
        self.path(where).chmod(0o700)
        return where

    def _write_image_archives(self, payload: Payload) -> dict[str, str]:
        """Write the file that holds the image archives, and return the variables that the extraction stub would set."""
        if not payload.pieces:
            return {}
        if payload.has_images_file:
            self.path(BUNDLE_PATH).with_name("images.tar.gz").write_bytes(b"".join(payload.shared_pieces.values()))
        self.path(BUNDLE_PATH).write_bytes(payload.make_bundle_file())
        return {"BUNDLEGEN_FILE": BUNDLE_PATH}

    def install(
        self, payload: Payload, *arguments: str, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Unpack the payload and run its installer with the given arguments."""
        return self.run(self.unpack(payload), *arguments, env=env)

    def expect_exit(self, code: int, payload: Payload, *arguments: str) -> str:
        """Run the bundle, assert its exit code, and return its output."""
        result = self.install(payload, *arguments)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def expect_refusal(self, payload: Payload, *arguments: str) -> set[str]:
        """Run the bundle, assert that it refuses without changing the host, and return the failed checks."""
        directory = self.unpack(payload)
        before, pid = self.tree(times=True, receipts=True), self.read_stub("etcd-pid")
        result = self.run(directory, *arguments)
        assert result.returncode == 11, result.stdout + result.stderr
        assert self.tree(times=True, receipts=True) == before
        assert self.read_stub("etcd-pid") == pid
        return set(re.findall(r"^error: ([a-z0-9-]+): ", result.stderr, re.MULTILINE))

    def ensure_installed(self, payload: Payload, *arguments: str) -> None:
        """Put the host in the state that a successful run of the bundle produces, using the cache if possible."""
        host_state_cache.ensure_installed(self, payload, *arguments)

    def run(
        self, directory: str, *arguments: str, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        return self.execute(
            "/bin/bash", "-p", f"{directory}/install.sh", *arguments, env={**self.stub_env, **(env or {})}
        )

    def run_with_fault(
        self,
        directory: str,
        *arguments: str,
        at: int = 0,
        strike: Callable[[Sandbox], object] = fault_injection.kill_run,
    ) -> fault_injection.FaultRunResult:
        """Run the installer, and call ``strike`` at the modifying command that ``at`` selects."""
        return fault_injection.run_with_fault(
            self, ["/bin/bash", "-p", f"{directory}/install.sh", *arguments], at, strike
        )

    def tree(self, *, times: bool = False, receipts: bool = False) -> Tree:
        """Describe each path that the installer may change: type, mode, owner, checksum and, optionally, mtime."""
        entries: Tree = {}
        for top in TREES:
            for directory, subdirectories, files in os.walk(self.root / top):
                if not receipts and directory.endswith("/receipts"):
                    continue
                for name in [*subdirectories, *files]:
                    path = Path(directory, name)
                    relative_path = str(path.relative_to(self.root))
                    if receipts or not relative_path.endswith("/receipts"):
                        entries[relative_path] = describe_file(path, times=times)
        # kubelet creates these at each start.
        entries = {path: entry for path, entry in entries.items() if not path.startswith(KUBELET_DIRS)}
        if not any(path.startswith("var/lib/kubelet/") for path in entries):
            entries.pop("var/lib/kubelet", None)
        # A trial Pod changes the time of this directory.
        if times and MANIFEST_DIR in entries:
            entries[MANIFEST_DIR] = entries[MANIFEST_DIR][:-1]
        return entries

    def set_stub(self, name: str, text: str) -> None:
        """Write a control file in /var/stub. The stubs in tests/shell/stubs document these files."""
        self.write(f"/var/stub/{name}", text)

    def read_stub(self, name: str) -> str:
        file = self.path(f"/var/stub/{name}")
        return file.read_text() if file.exists() else ""

    def kubelet_state(self) -> str:
        """Return whether kubelet is enabled and active, and its command line."""
        return "".join(self.read_stub(name) for name in ("enabled", "active", "exec-start"))

    def receipts(self) -> list[Path]:
        """Return the receipts, oldest first. The mtime orders those that were written in the same second."""
        paths = self.path(f"{CLUSTER_STATE_DIR}/receipts").glob("*.json")
        return sorted(paths, key=lambda path: (path.name[:16], path.stat().st_mtime_ns))


def describe_file(path: Path, *, times: bool) -> tuple[str, ...]:
    status = path.lstat()
    description = [oct(status.st_mode), f"{status.st_uid}:{status.st_gid}"]
    if path.is_symlink():
        description.append(str(path.readlink()))
    elif str(path).endswith(f"{CLUSTER_STATE_DIR}/member"):
        # The member record contains a timestamp and counters that differ between runs.
        description.append("a member")
    elif path.is_file():
        description.append(hashlib.sha256(path.read_bytes()).hexdigest())
    if times:
        description.append(str(status.st_mtime_ns))
    return tuple(description)
