"""A test session's hosts, and the cleanup after sessions that were killed."""

from __future__ import annotations

import atexit
import fcntl
import os
import shutil
import subprocess
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import IO, Any, Literal, Self

from tests.e2e.rig import cache, cgroups, machine, network
from tests.e2e.rig.commands import run
from tests.e2e.rig.hardening import Hardening
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.keeper import Keeper

ROOM_IN_MEMORY = 6 << 30
SETS_AT_ONCE = 7


class Session:
    """A set of hosts in private namespaces. As a context manager, it removes them on exit."""

    def __init__(
        self,
        *,
        limited: bool = True,
        hardening: Hardening | None = None,
        before_put: Callable[[Session, Path], None] | None = None,
    ) -> None:
        """Open a session.

        Args:
            limited: Whether to wait until fewer than SETS_AT_ONCE sessions are open.
            hardening: The default for its hosts. Without it, they are plain.
            before_put: A function that is called with each file that is about to be copied to a host.
        """
        self._hardening = hardening
        self._before_put = partial(before_put, self) if before_put else None
        self.id = uuid.uuid4().hex[:8]
        # Without this lock, another session's sweep could remove the new directory before it is marked as alive.
        with _acquire_lock(cache.folder() / "sweep.lock"):
            sweep()
            self.folder = _choose_session_root() / f"{cgroups.PREFIX}{self.id}"
            self.folder.mkdir(mode=0o700)
            self._alive = _acquire_lock(self.folder / "alive")
        self._slot = _acquire_slot() if limited else None
        self._groups = cgroups.subtree(self.id)
        # With cgroup v2, nspawn gives a host only the controllers of process 1, which is the keeper.
        keeper_groups = cgroups.host(self._groups, "keeper") if cgroups.cgroups_are_v2() else ()
        self._keeper = Keeper(cgroups.enter(keeper_groups))
        network.make(self._keeper)
        self.hosts: list[Host] = []
        self.client_faults: list[str] = []
        """What the clients in this session's network have lost or missed since the last test ended."""
        atexit.register(self.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def boot(
        self,
        specs: Sequence[HostSpec],
        layers: Sequence[Path],
        images: Sequence[Path] = (),
        hardening: Hardening | Literal["plain"] | None = None,
    ) -> list[Host]:
        """Boot hosts in parallel.

        Args:
            specs: The hosts to boot.
            layers: The layers of the root file system, topmost first.
            images: Docker archives to preload into containerd.
            hardening: What to use instead of the session's default.
        """
        if shortage := machine.inotify_shortage(len(specs)):
            raise AssertionError(shortage)
        network.give_gateways(self._keeper, [address for spec in specs for address in spec.addresses])
        containerd = self._image_store(layers, tuple(images)) if images else None
        variant = None if hardening == "plain" else hardening or self._hardening
        new = [self._host(spec, layers, containerd=containerd, hardening=variant) for spec in specs]
        try:
            at_once([host.boot for host in new])
        except BaseException:
            self.discard(new)
            raise
        return new

    def discard(self, hosts: Sequence[Host]) -> None:
        """Power hosts off and delete their state, which frees their names and addresses."""
        for host in list(hosts):
            host.discard()
            self.hosts.remove(host)

    def _host(self, spec: HostSpec, layers: Sequence[Path], **options: Any) -> Host:
        directory = self.folder / spec.name
        host = Host(spec, directory, layers, self._keeper, self._groups, before_put=self._before_put, **options)
        self.hosts.append(host)
        return host

    def _image_store(self, layers: Sequence[Path], images: tuple[Path, ...]) -> Path:
        """Return a cached /var/lib/containerd with these images. Copying it is faster than importing them."""
        recipe = [str(layers[-1]), [str(image) for image in images]]
        return cache.made_once("images", recipe, lambda target: self._import(layers, images, target)) / "containerd"

    def _import(self, layers: Sequence[Path], images: Sequence[Path], target: Path) -> None:
        host = self._host(HostSpec("store", ()), layers)
        try:
            host.boot()
            for image in images:
                host.exec(["ctr", "--namespace", "k8s.io", "images", "import", host.put(image, "/var/tmp/")])
            host.exec(["systemctl", "stop", "containerd"])
            host.power_off()
            run(["cp", "--archive", self.folder / host.name / "containerd", target])
        finally:
            self.discard([host])

    def run(self, argv: Sequence[str | Path], **options: Any) -> subprocess.CompletedProcess[str]:
        """Run one of this machine's commands in the hosts' network. ``options`` are passed to ``commands.run``."""
        return run(self.entering(argv), **options)

    def entering(self, argv: Sequence[str | Path]) -> list[str | Path]:
        """Return the arguments that run one of this machine's commands in the hosts' network."""
        return [*self._keeper.enter(), *argv]

    def close(self) -> None:
        """Stop all hosts and remove their files and cgroups."""
        atexit.unregister(self.close)
        self._keeper.stop()
        for host in self.hosts:
            host.power_off()
        cgroups.remove(self._groups)
        shutil.rmtree(self.folder, ignore_errors=True)
        if self._slot:
            self._slot.close()
        self._alive.close()


def at_once(calls: Sequence[Callable[[], object]]) -> list[object]:
    """Call functions in parallel and return their results. After all have finished, raise the first error."""
    with ThreadPoolExecutor(max_workers=max(1, len(calls))) as pool:
        futures = [pool.submit(call) for call in calls]
    return [future.result() for future in futures]


def sweep() -> None:
    """Remove the directories and cgroups of dead sessions. Their namespaces are already gone."""
    for place in _list_session_roots():
        for directory in place.glob(f"{cgroups.PREFIX}*"):
            if _is_dead(directory):
                cgroups.remove(cgroups.of_session(directory.name.removeprefix(cgroups.PREFIX)), patience=1)
                shutil.rmtree(directory, ignore_errors=True)


def _is_dead(directory: Path) -> bool:
    try:
        with (directory / "alive").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:
        return False  # Another process is creating or removing it.
    return True


def _acquire_lock(path: Path) -> IO[str]:
    file = path.open("w")
    fcntl.flock(file, fcntl.LOCK_EX)
    return file


def _list_session_roots() -> list[Path]:
    sessions = cache.folder() / "sessions"
    sessions.mkdir(exist_ok=True)
    return [Path("/dev/shm"), sessions]


def _choose_session_root() -> Path:
    """Prefer memory if there is enough, because etcd syncs every write and a slow disk makes elections fail."""
    memory, disk = _list_session_roots()
    try:
        usage = os.statvfs(memory)
    except OSError:
        return disk
    return memory if usage.f_bavail * usage.f_frsize >= ROOM_IN_MEMORY and _free_memory() >= ROOM_IN_MEMORY else disk


def _free_memory() -> int:
    for line in Path("/proc/meminfo").read_text().splitlines():
        if line.startswith("MemAvailable:"):
            return int(line.split()[1]) << 10
    return 0


def _acquire_slot() -> IO[str]:
    """Lock one of the SETS_AT_ONCE slots on this machine.

    If none is free, wait for a slot chosen by PID, so that waiting processes are spread over the slots.
    """
    files = [(cache.folder() / f"set-{number}.lock").open("w") for number in range(SETS_AT_ONCE)]
    for file in files:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            continue
        for other in files:
            if other is not file:
                other.close()
        return file
    chosen = files.pop(os.getpid() % SETS_AT_ONCE)
    for other in files:
        other.close()
    fcntl.flock(chosen, fcntl.LOCK_EX)
    return chosen
