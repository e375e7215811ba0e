"""The file systems of a test host: overlays of the shared layers, whose upper directories hold all of its changes."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from tests.e2e.rig import tree
from tests.e2e.rig.commands import run
from tests.e2e.rig.hardening import SEPARATE_MOUNTS, Hardening
from tests.e2e.rig.keeper import Keeper

XFS_SIZE = 2 << 30


class FileSystems:
    """A host's file systems, mounted below ``root`` in the namespace of a Keeper."""

    def __init__(
        self,
        directory: Path,
        layers: Sequence[Path],
        keeper: Keeper,
        hardening: Hardening | None,
        containerd: Path | None,
    ) -> None:
        """Describe file systems that are kept in ``directory``. ``containerd`` is copied to /var/lib/containerd."""
        self.root = directory / "root"
        self._directory = directory
        self._layers = (*layers[:-1], hardening.layer(layers[-1]), layers[-1]) if hardening else tuple(layers)
        self._keeper = keeper
        self._containerd = containerd
        self._mount_points = ("/", *SEPARATE_MOUNTS) if hardening else ("/",)
        self._has_xfs = hardening is not None and hardening.has_xfs

    @property
    def binds(self) -> dict[Path, str]:
        """The directories to bind into the host, because containerd's overlays cannot be stacked on another overlay."""
        names = () if self._has_xfs else ("containerd", "kubelet")
        return {self._directory / name: f"/var/lib/{name}" for name in names}

    def mount(self) -> None:
        """Create and mount the file systems, unless they remain from the previous boot."""
        if self._keeper.path(self.root / "etc").exists():
            return
        for directory in (self.root, *self.binds):
            directory.mkdir(parents=True)
        for mount_point in self._mount_points:
            if mount_point == "/var" and self._has_xfs:
                self._mount_xfs()
            else:
                self._mount_overlay(mount_point)
        if self._containerd:
            target = self.root / "var/lib/containerd" if self._has_xfs else self._directory / "containerd"
            self._run("cp", "--archive", "--reflink=auto", f"{self._containerd}/.", target)

    def unmount(self) -> None:
        run([*self._keeper.enter(), "umount", "--recursive", self.root], check=False)

    def read_changes(self, *, without: Sequence[str], times: bool) -> tree.Tree:
        """Return the entries that differ from the layers, except for those below the paths in ``without``."""
        changes: tree.Tree = {}
        for upper in self._list_uppers():
            entries = tree.take(upper, without=without, times=times)
            changes |= entries if times else tree.drop_copied_directories(entries, upper, self._layers)
        return changes

    def copy_changes(self, target: Path) -> None:
        """Copy the changes to ``target``, in the form of one layer."""
        for upper in self._list_uppers():
            run(["cp", "--archive", f"{upper}/.", target])

    def _list_uppers(self) -> list[Path]:
        """Return the directories with the changes. In each, a file has the same path as on the host."""
        return sorted(self._directory.glob("upper-*"), reverse=True)

    def _mount_overlay(self, mount_point: str) -> None:
        number, path = self._mount_points.index(mount_point), mount_point.lstrip("/")
        upper, work = self._directory / f"upper-{number}" / path, self._directory / f"work-{number}"
        upper.mkdir(parents=True)
        work.mkdir()
        lower = ":".join(str(layer / path) for layer in self._layers if (layer / path).is_dir())
        options = f"lowerdir={lower},upperdir={upper},workdir={work}"
        self._run("mount", "-t", "overlay", "overlay", "-o", options, self.root / path)

    def _mount_xfs(self) -> None:
        disk, staging = self._directory / "var.raw", self._directory / "var"
        disk.touch()
        os.truncate(disk, XFS_SIZE)
        staging.mkdir()
        run(["mkfs.xfs", "-q", disk])
        self._run("mount", "-o", "loop", disk, staging)
        self._run("cp", "--archive", f"{self.root}/var/.", staging)
        self._run("mount", "--move", staging, self.root / "var")

    def _run(self, *argv: str | Path) -> None:
        run([*self._keeper.enter(), *argv])
