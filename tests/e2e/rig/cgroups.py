"""A cgroup subtree for each test host.

If the hosts shared a root cgroup, each kubelet would delete the Pods of the others.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

from tests.e2e.rig.machine import CGROUPS, cgroups_are_v2

PREFIX = "testhosts-"


def subtree(session: str) -> tuple[Path, ...]:
    """Create the session's cgroup in every hierarchy, below the cgroup of this process."""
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


def enter(groups: tuple[Path, ...]) -> None:
    """Move the calling process (a child about to become systemd-nspawn) into these cgroups."""
    for group in groups:
        (group / "cgroup.procs").write_text(str(os.getpid()))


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
    """Create a delegated subtree. A v2 cgroup can either contain processes or delegate controllers."""
    own = CGROUPS / Path("/proc/self/cgroup").read_text().strip().split("::", 1)[1].strip("/")
    if own != CGROUPS:
        # Move the processes that share this cgroup, such as pytest and its shell, into a leaf.
        leaf = own if own.name == f"{PREFIX}rest" else own / f"{PREFIX}rest"
        leaf.mkdir(exist_ok=True)
        own = leaf.parent
        for process in (own / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (leaf / "cgroup.procs").write_text(process)
    group = own / f"{PREFIX}{session}"
    _delegate_controllers(own)
    group.mkdir(exist_ok=True)
    _delegate_controllers(group)
    return group


def _delegate_controllers(group: Path) -> None:
    for controller in (group / "cgroup.controllers").read_text().split():
        # The hosts do without a controller that cannot be delegated, such as cpu with real-time processes.
        with contextlib.suppress(OSError):
            (group / "cgroup.subtree_control").write_text(f"+{controller}")
