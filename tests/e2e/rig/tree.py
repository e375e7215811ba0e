"""Comparable snapshots of a file tree, including content, mode, owner and modification time."""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Entry:
    """The metadata and checksum of a file, directory or link."""

    kind: str
    mode: str
    owner: str
    mtime_ns: int
    content: str

    def __str__(self) -> str:
        return f"{self.kind} {self.mode} {self.owner} mtime={self.mtime_ns} {self.content[:16]}"


Tree = dict[str, Entry]


def take(root: Path, *, without: Iterable[str] = (), times: bool = True) -> Tree:
    """Read the tree below ``root``, excluding the subtrees in ``without``, which are absolute paths within it."""
    excluded = {Path(path) for path in without}
    tree: Tree = {}
    for directory, subdirectories, files in os.walk(root):
        inside = Path("/") / Path(directory).relative_to(root)
        subdirectories[:] = sorted(name for name in subdirectories if inside / name not in excluded)
        for name in sorted([*subdirectories, *files]):
            if inside / name not in excluded:
                tree[str(inside / name)] = _entry(Path(directory) / name, times)
    return tree


def drop_copied_directories(tree: Tree, upper: Path, layers: Sequence[Path]) -> Tree:
    """Return a tree without times, minus the directories that are unchanged copies from one of the lower ``layers``.

    overlayfs copies a directory to the upper layer when a file is created in it, and keeps it after that file is gone.
    """

    def is_copy(path: str, entry: Entry) -> bool:
        if entry.kind != "folder" or "trusted.overlay.opaque" in os.listxattr(f"{upper}{path}"):
            return False
        originals = (Path(f"{layer}{path}") for layer in layers)
        return any(os.path.lexists(original) and _entry(original, times=False) == entry for original in originals)

    return {path: entry for path, entry in tree.items() if not is_copy(path, entry)}


def difference(before: Tree, after: Tree) -> list[str]:
    """Return one line for each path that was added, removed or changed."""
    lines = []
    for path in sorted(before.keys() | after.keys()):
        old, new = before.get(path), after.get(path)
        if old != new:
            lines.append(f"{path}: {old or 'absent'} -> {new or 'absent'}")
    return lines


def _entry(path: Path, times: bool) -> Entry:
    status = path.lstat()
    kind, content = "other", ""
    if stat.S_ISLNK(status.st_mode):
        kind, content = "link", str(path.readlink())
    elif stat.S_ISDIR(status.st_mode):
        kind = "folder"
    elif stat.S_ISREG(status.st_mode):
        kind, content = "file", hashlib.sha256(path.read_bytes()).hexdigest()
    elif stat.S_ISCHR(status.st_mode) and status.st_rdev == 0:
        kind = "removed"  # This is an overlayfs whiteout, which marks a deleted file of a lower layer.
    owner = f"{status.st_uid}:{status.st_gid}"
    return Entry(kind, f"{stat.S_IMODE(status.st_mode):04o}", owner, status.st_mtime_ns if times else 0, content)
