"""A layer that gives a test host Debian's podman, and a stub of CRI-O, which no Debian suite has."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from tests.e2e.rig import cache, images
from tests.e2e.rig.rootfs import rootfs

# crun fails on the test hosts' cgroup layout, and the hosts' /proc/sys is read-only.
CONTAINERS_CONF = """\
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
[containers]
default_sysctls = []
default_ulimits = []
"""


def podman_layer() -> Path:
    """Return a layer with podman, and with those of its dependencies that the hosts lack."""
    return cache.made_once("podman-layer", [str(rootfs()), CONTAINERS_CONF], _make_podman_layer)


def _make_podman_layer(target: Path) -> None:
    base = rootfs()
    with images.extracted(target, "trixie", "podman") as root:
        for source in (path for top in ("usr", "etc") for path in (root / top).rglob("*")):
            name = source.relative_to(root)
            if (source.is_symlink() or source.is_file()) and not os.path.lexists(base / name):
                (target / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(source, target / name, follow_symlinks=False)
    (target / "etc/containers/containers.conf").write_text(CONTAINERS_CONF)
    target.chmod(0o755)
