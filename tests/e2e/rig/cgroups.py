"""A cgroup subtree for each test host.

If the hosts shared a root cgroup, each kubelet would delete the Pods of the others.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
PREFIX = "testhosts-"
REQUIRED_CONTROLLERS = ("cpu", "cpuset", "memory", "pids")


@cache
def cgroups_are_v2() -> bool:
    """Return whether this machine uses only cgroup v2, rather than v1 or a hybrid of both."""
    return (CGROUPS / "cgroup.controllers").exists()


def find_obstacle() -> str | None:
    """Return the reason why the hosts cannot get cgroups of their own, or None if they can."""
    try:
        groups = subtree(f"probe-{os.getpid()}")
    except OSError as error:
        return f"cannot create cgroups for the test hosts ({error}); a container must be privileged"
    available = (groups[0] / "cgroup.controllers").read_text().split() if cgroups_are_v2() else REQUIRED_CONTROLLERS
    remove(groups)
    if missing := [name for name in REQUIRED_CONTROLLERS if name not in available]:
        return f"kubelet needs cgroup controllers that {CGROUPS} lacks: {', '.join(missing)}"
    return None


def subtree(session: str) -> tuple[Path, ...]:
    """Create the session's cgroup in every hierarchy. With cgroup v1, it is below the cgroup of this process."""
    if cgroups_are_v2():
        return (_v2_subtree(session),)
    groups = []
    for hierarchy, path in _list_current_v1_cgroups():
        group = hierarchy / path / f"{PREFIX}{session}"
        _make_v1(group)
        groups.append(group)
    return tuple(groups)


def host(session: tuple[Path, ...], name: str) -> tuple[Path, ...]:
    """Create a host's cgroup in every hierarchy. Call this before the host's init starts."""
    groups = tuple(group / name for group in session)
    for group in groups:
        if cgroups_are_v2():
            group.mkdir(exist_ok=True)
        else:
            _make_v1(group)
    return groups


def enter(groups: tuple[Path, ...]) -> list[str]:
    """Return the arguments that run a command in these cgroups.

    Put them after any command that forks. With cgroup v2, nspawn can delegate controllers to its host only if no other
    process is in its cgroup.
    """
    moves = "".join(f"echo 0 > {shlex.quote(str(group))}/cgroup.procs; " for group in groups)
    return ["sh", "-ec", f'{moves}exec "$@"', "sh"]


def remove(groups: tuple[Path, ...], patience: float = 5) -> None:
    """Remove cgroups recursively, waiting up to ``patience`` seconds for their processes to exit."""
    deadline = time.monotonic() + patience
    for group in groups:
        while group.exists():
            _thaw_all(group)
            _rmdir_all(group)
            if time.monotonic() > deadline:
                break
            if group.exists():
                time.sleep(0.05)


def of_session(session: str) -> tuple[Path, ...]:
    """Return the existing cgroups of a session.

    This uses os.walk because Path.rglob fails when another session removes a directory during the search.
    """
    name = f"{PREFIX}{session}"
    return tuple(Path(directory) / name for directory, below, _ in os.walk(CGROUPS) if name in below)


def processes(groups: tuple[Path, ...]) -> set[str]:
    """Return the PIDs in these cgroups and their descendants."""
    pids: set[str] = set()
    for group in groups:
        for directory, _, _ in os.walk(group):
            with contextlib.suppress(OSError):  # The cgroup was removed in the meantime.
                pids.update((Path(directory) / "cgroup.procs").read_text().split())
    return pids


def _thaw_all(group: Path) -> None:
    """Thaw all frozen cgroups below ``group``.

    runc briefly freezes containers. With cgroup v1, a container that is frozen when its host is killed never exits.
    """
    for directory, _, files in os.walk(group):
        if "freezer.state" in files:
            with contextlib.suppress(OSError):  # The cgroup was removed, or is the root cgroup.
                (Path(directory) / "freezer.state").write_text("THAWED")


def _rmdir_all(group: Path) -> None:
    for directory, _, _ in os.walk(group, topdown=False):
        with contextlib.suppress(OSError):
            Path(directory).rmdir()


def _list_current_v1_cgroups() -> Iterator[tuple[Path, str]]:
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        name = controllers.removeprefix("name=") or "unified"
        if (CGROUPS / name).is_dir():
            yield CGROUPS / name, path.strip("/")


def _make_v1(group: Path) -> None:
    group.mkdir(exist_ok=True)
    if (group / "cpuset.cpus").exists():
        # A new cpuset is empty, and a process cannot join an empty cpuset.
        for setting in ("cpuset.cpus", "cpuset.mems"):
            (group / setting).write_text((group.parent / setting).read_text())
        (group / "cgroup.clone_children").write_text("1")


def _v2_subtree(session: str) -> Path:
    """Create a subtree at the top, because systemd does not delegate the CPU controllers to a login session."""
    # Only the machine's root, which has no type, may both contain processes and delegate controllers. The top of a
    # container's hierarchy is an ordinary cgroup.
    if (CGROUPS / "cgroup.type").exists():
        leaf = CGROUPS / f"{PREFIX}rest"
        leaf.mkdir(exist_ok=True)
        _move_processes(CGROUPS, leaf)
    group = CGROUPS / f"{PREFIX}{session}"
    _delegate_controllers(CGROUPS)
    group.mkdir(exist_ok=True)
    _delegate_controllers(group)
    return group


def _move_processes(source: Path, target: Path) -> None:
    """Move all processes. It takes several rounds, because one may fork before it is moved."""
    for _ in range(10):
        for process in (source / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (target / "cgroup.procs").write_text(process)


def _delegate_controllers(group: Path) -> None:
    """Enable all controllers for the children of ``group``. Raises OSError if one that kubelet requires fails."""
    for controller in (group / "cgroup.controllers").read_text().split():
        try:
            (group / "cgroup.subtree_control").write_text(f"+{controller}")
        except OSError as error:
            if controller in REQUIRED_CONTROLLERS:
                raise OSError(f"cannot delegate the {controller} controller of {group}: {error.strerror}") from error
