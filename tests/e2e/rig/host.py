"""A test host: a systemd-nspawn container with its own systemd, address, cgroups, containerd and kubelet."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.e2e.rig import cgroups, tree
from tests.e2e.rig.commands import SYSTEM_PATH, CommandError, run
from tests.e2e.rig.file_systems import FileSystems
from tests.e2e.rig.hardening import FIREWALL_DIR, OPERATOR, OPERATOR_ID, UMASK, Hardening
from tests.e2e.rig.keeper import Keeper
from tests.e2e.rig.network import script
from tests.e2e.rig.nspawn import Container
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX, HUGE_PAGES_ENV
from tests.support.unlock_codes import CarriedCodes

# These paths change whenever a host runs, and the installer does not write to them.
RESTLESS = (
    "/var/log",
    "/var/lib/containerd",
    "/var/lib/kubelet",
    "/var/lib/systemd",
    "/var/tmp",
    "/etc/mtab",
    FIREWALL_DIR,
    "/var/lib/sudo",
    "/var/cache/ldconfig",  # It records the root's device number, which depends on this machine's other mounts.
)
BOOT_PATIENCE = 180  # Seconds. A first boot may include installing a member.
POWER_OFF_PATIENCE = 60  # Seconds. On a busy machine, killed processes are slow to exit.


@dataclass(frozen=True)
class HostSpec:
    """The identity of a host.

    Attributes:
        name: The hostname.
        addresses: The IP addresses, with prefix lengths.
        machine: Distinguishes machines with the same name, by giving them different machine IDs.
    """

    name: str
    addresses: tuple[str, ...]
    machine: str = ""

    @property
    def machine_id(self) -> str:
        return hashlib.sha256(f"{self.name}{self.machine}".encode()).hexdigest()[:32]


class Host:
    """A test host. Its writes go to its own overlay directory on top of the shared layers."""

    drive = "/root/stick"

    def __init__(
        self,
        spec: HostSpec,
        folder: Path,
        layers: Sequence[Path],
        keeper: Keeper,
        session_groups: tuple[Path, ...],
        *,
        containerd: Path | None = None,
        hardening: Hardening | None = None,
        before_put: Callable[[Path], None] | None = None,
    ) -> None:
        self.spec = spec
        self.name = spec.name
        self.hardening = hardening
        self.codes = CarriedCodes()
        self._directory = folder
        self._file_systems = FileSystems(folder, layers, keeper, hardening, containerd)
        self._keeper = keeper
        self._session_groups = session_groups
        self._before_put = before_put
        self._groups: tuple[Path, ...] = ()
        self._container: Container | None = None
        self._leader = 0

    @property
    def address(self) -> str:
        """The host's first address, without the prefix length."""
        return self.spec.addresses[0].partition("/")[0]

    # Power

    def boot(self) -> None:
        """Boot the host, and wait until systemd has reached multi-user.target and containerd responds or has failed."""
        assert self._container is None, f"{self.name} is up"
        self._file_systems.mount()
        self._write_identity()
        self._groups = cgroups.host(self._session_groups, self.name)
        with (self._directory / "console.log").open("ab") as console:
            self._container = Container(
                self._keeper,
                directory=self._file_systems.root,
                name=self.name,
                machine_id=self.spec.machine_id,
                binds=self._file_systems.binds,
                groups=self._groups,
                console=console,
            )
        self._leader = self._container.wait_for_leader(BOOT_PATIENCE)
        if not self._leader:
            raise AssertionError(f"{self.name} does not boot:\n{self.console()}")
        self._wait_until_up()

    def power_off(self) -> None:
        """Simulate a power failure by killing every process without an orderly shutdown."""
        if self._container is None:
            return
        self._container.kill()
        self._container, self._leader = None, 0
        # The kernel removes a dead namespace's interfaces asynchronously, but the next boot needs the name.
        run([*self._keeper.enter(), "ip", "link", "delete", f"vb-{self.name}"], check=False)
        cgroups.remove(self._groups, POWER_OFF_PATIENCE)

    @property
    def is_up(self) -> bool:
        """Whether the host is running."""
        return self._container is not None and not self._container.has_exited()

    def has_shut_down(self) -> bool:
        """Return whether the host has ended by itself. To complete a reboot, call ``power_off`` and ``boot``."""
        return self._container is not None and self._container.has_exited()

    def reset(self) -> None:
        """Discard the host's state and boot it again."""
        self.discard()
        self.boot()

    def discard(self) -> None:
        """Power the host off and delete everything that it has written."""
        self.power_off()
        self._file_systems.unmount()
        shutil.rmtree(self._directory, ignore_errors=True)

    # Commands and files

    def exec(
        self,
        argv: Sequence[str],
        *,
        check: bool = True,
        stdin: str | None = None,
        timeout: float = 120,
        env: Mapping[str, str] | None = None,
        cwd: str = "/",
        as_operator: bool = False,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the host with the environment of a bare login.

        It runs as root, or with ``as_operator`` as the ordinary user of a hardened host. A plain host has only root.
        """
        command = [*self._inside(env or {}, cwd, as_operator=as_operator and self.hardening is not None), *argv]
        if stdin is None:
            stdin = self.codes.choose_input(argv)
        try:
            return run(command, check=check, stdin=stdin, timeout=timeout, umask=self._umask)
        except CommandError as failed:
            raise CommandError(f"on {self.name}: {failed}") from failed

    def sudo(
        self, argv: Sequence[str], *, env: Mapping[str, str] | None = None, cwd: str = "/", **options: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run a command as root in the way of the host's operator. ``options`` are passed to ``exec``."""
        if self.hardening is None:
            return self.exec(argv, env=env, cwd=cwd, **options)
        variables = (f"{name}={value}" for name, value in {**HUGE_PAGES_ENV, **(env or {})}.items())
        return self.exec(["sudo", "/usr/bin/env", f"--chdir={cwd}", *variables, *argv], as_operator=True, **options)

    def type(self, command: str) -> subprocess.CompletedProcess[str]:
        """Run a shell command with sudo in the drive's directory."""
        self.path(self.drive).mkdir(exist_ok=True)
        return self.sudo(["sh", "-c", command], cwd=self.drive, check=False, timeout=600)

    def start(self, argv: Sequence[str], **options: object) -> subprocess.Popen[str]:
        """Start a command on the host without waiting for it. ``options`` are passed to subprocess.Popen."""
        command = [*self._inside({}, "/"), *argv]
        with self.codes.add_input(argv, options) as with_input:
            return subprocess.Popen(command, text=True, umask=self._umask, **with_input)

    def path(self, path: str) -> Path:
        """Return the path through which this machine sees a host's file. Do not follow absolute symlinks in it."""
        assert self._leader, f"{self.name} is down"
        return Path(f"/proc/{self._leader}/root") / path.lstrip("/")

    def shared_path(self, path: str) -> Path:
        """Return the path through which commands started by ``Session.run`` see a host's file."""
        return self._file_systems.root / path.lstrip("/")

    def read(self, path: str) -> str:
        return self.path(path).read_text()

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        target = self.path(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        target.chmod(mode)

    def put(self, source: Path, target: str = "/root/", *, prepares_site: bool = True) -> str:
        """Copy a file to the host and return its path there. By default, run the session's ``before_put`` first."""
        if self._before_put and prepares_site:
            self._before_put(source)
        inside = f"{target}{source.name}" if target.endswith("/") else target
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, self.path(inside))
        self.codes.note_delivery(source, inside, self.name)
        return inside

    def snapshot(self, *, without: Sequence[str] = (), times: bool = True) -> tree.Tree:
        """Return the host's changes to the root file system, plus the names of leftover temporary files.

        The paths in ``without`` and in RESTLESS are excluded.
        """
        entries = self._file_systems.read_changes(without=(*RESTLESS, *without), times=times)
        for directory in ("/run", "/run/lock", "/tmp", "/dev/shm"):
            for temporary in sorted(self.path(directory).iterdir()):
                # The note of a refused run is meant to stay until the next boot, for the host's report.
                is_note = temporary.name.startswith("bundlegen-failed-runs.")
                if not is_note and any(word in temporary.name for word in ("bundlegen", "makeself", "selfgz")):
                    entries[f"{directory}/{temporary.name}"] = tree.Entry("left over", "", "", 0, "")
        return entries

    def image(self, target: Path) -> Path:
        """Copy the changes of a powered-off host to ``target``, for use as a layer of other hosts.

        In-memory file systems and the directories of containerd and kubelet are not included.
        """
        assert self._container is None, f"{self.name} is up"
        self._file_systems.copy_changes(target)
        return target

    def console(self) -> str:
        return (self._directory / "console.log").read_text(errors="replace")

    def set_clock(self, offset: str) -> None:
        """Shift the time for new dynamically linked processes by ``offset``, such as "+3d", "-2h" or "+0".

        All hosts share the kernel's clock, so this preloads libfaketime. It affects bash, date and openssl, but not
        running daemons or Go programs.
        """
        if offset == "+0":
            self.path("/etc/ld.so.preload").unlink(missing_ok=True)
            return
        self.write("/etc/faketimerc", offset + "\n")
        library = next(self.path("/usr/lib").rglob("libfaketime.so.1"))
        inside = Path("/") / library.relative_to(self.path("/"))
        self.write("/etc/ld.so.preload", f"{inside}\n")

    # Internals

    @property
    def _umask(self) -> int:
        return UMASK if self.hardening else 0o022

    def _inside(self, env: Mapping[str, str], cwd: str, *, as_operator: bool = False) -> list[str]:
        """Return the arguments that run a command on the host."""
        assert self._leader, f"{self.name} is down"
        namespaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root"]
        user, identity = {"PATH": SYSTEM_PATH, "HOME": "/root", "USER": "root"}, []
        if as_operator:
            user = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": f"/home/{OPERATOR}", "USER": OPERATOR}
            identity = [f"--setuid={OPERATOR_ID}", f"--setgid={OPERATOR_ID}"]
        login_env = {**user, "LANG": "C.UTF-8", "TERM": "dumb", **env}
        # env changes the directory, because nsenter resolves --wd before it changes the root.
        start = [
            *DEFAULT_SIGNALS_PREFIX,
            "--ignore-environment",
            f"--chdir={cwd}",
            *(f"{name}={value}" for name, value in (HUGE_PAGES_ENV | login_env).items()),
        ]
        return ["nsenter", f"--target={self._leader}", *namespaces, *identity, "--", *start]

    def _write_identity(self) -> None:
        root = self._keeper.path(self._file_systems.root)
        for name, text in (
            ("etc/hostname", f"{self.name}\n"),
            ("etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n::1 localhost\n"),
            ("etc/machine-id", f"{self.spec.machine_id}\n"),
            ("etc/testhost/network", script(self.spec.addresses)),
            ("etc/network/interfaces", "".join(f"address {address}\n" for address in self.spec.addresses)),
        ):
            (root / name).parent.mkdir(exist_ok=True)
            if not (root / name).exists() or (root / name).read_text() != text:
                (root / name).unlink(missing_ok=True)
                (root / name).write_text(text)

    def _wait_until_up(self) -> None:
        deadline = time.monotonic() + BOOT_PATIENCE
        runtime_is_up = (
            "! systemctl is-enabled --quiet containerd || ctr version > /dev/null"
            " || [ $(systemctl show --value --property NRestarts containerd) -gt 0 ]"
        )
        up = ["sh", "-c", f"systemctl is-active --quiet multi-user.target && {{ {runtime_is_up}; }}"]
        while time.monotonic() < deadline:
            if self.exec(up, check=False).returncode == 0:
                return
            time.sleep(0.1)
        raise AssertionError(f"{self.name} did not finish booting:\n{self.console()}")
