"""Detection of file systems on which ``chmod`` cannot make a file private, such as Windows drives under WSL."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

_MOUNT_TABLE: Final = Path("/proc/self/mounts")
_TYPES_WITHOUT_MODES: Final = frozenset({"cifs", "exfat", "fuseblk", "msdos", "ntfs", "smb3", "vboxsf", "vfat"})
_WINDOWS_DRIVE: Final = re.compile(r"/mnt/[a-z](/|$)")
_OCTAL_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


def describe_filesystem_without_modes(path: Path) -> str:
    """Describe the file system of ``path`` if it ignores ``chmod`` by default. Otherwise return an empty string."""
    resolved = Path(os.path.realpath(path))
    kind, options = _find_mount(resolved)
    # WSL 1 mounts drives as drvfs, and WSL 2 as 9p with aname=drvfs or as virtiofs.
    is_wsl_drive = "WSL_DISTRO_NAME" in os.environ and _WINDOWS_DRIVE.match(str(resolved))
    if is_wsl_drive or kind == "drvfs" or "aname=drvfs" in options:
        return "" if "metadata" in re.split("[,;]", options) else "a Windows drive"
    return f"a file system of type {kind}" if kind in _TYPES_WITHOUT_MODES else ""


def is_secret_mount(path: Path) -> bool:
    """Return whether ``path`` is on a read-only file system in memory, as Kubernetes, Swarm and systemd mount secrets.

    The platform then decides who can see the mount, and the mode of the file cannot be changed.
    """
    kind, options = _find_mount(Path(os.path.realpath(path)))
    return kind in ("tmpfs", "ramfs") and "ro" in options.split(",")


def can_change_mode(path: Path, status: os.stat_result) -> bool:
    """Return whether the current user can use ``chmod`` on a file with this status."""
    _, options = _find_mount(Path(os.path.realpath(path)))
    return os.geteuid() in (0, status.st_uid) and "ro" not in options.split(",")


def _find_mount(path: Path) -> tuple[str, str]:
    """Return the type and options of the mount that contains ``path``, or empty strings if they are unknown."""
    try:
        table = os.fsdecode(_MOUNT_TABLE.read_bytes())
    except OSError:
        return "", ""
    mounts = {}
    for line in table.split("\n"):
        match line.split(" "):
            case [_, mount_point, kind, options, *_]:
                mounts[Path(_OCTAL_ESCAPE.sub(lambda escape: chr(int(escape[1], 8)), mount_point))] = kind, options
    return next((mounts[parent] for parent in (path, *path.parents) if parent in mounts), ("", ""))
