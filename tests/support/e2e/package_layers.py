"""Overlay layers that add Debian packages to the test hosts, without running the packages' scripts."""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.images import extracted
from tests.e2e.rig.rootfs import rootfs


def make_package_layer(name: str, packages: str, configuration: Sequence[str]) -> Path:
    """Return a layer with the files in /usr that the hosts lack. No service is enabled.

    Args:
        name: The name of the layer in the cache.
        packages: The packages, separated by commas.
        configuration: The files and directories to take from /etc.
    """
    recipe = [str(rootfs()), packages, configuration]
    return cache.made_once(name, recipe, partial(_extract_packages, packages, configuration))


def _extract_packages(packages: str, configuration: Sequence[str], target: Path) -> None:
    with extracted(target, "trixie", packages) as root:
        shutil.rmtree(root / "usr/lib/udev", ignore_errors=True)
        files = (path for path in (root / "usr").rglob("*") if path.is_symlink() or path.is_file())
        sources = [file for file in files if not os.path.lexists(rootfs() / file.relative_to(root))]
        for source in (*sources, *(root / "etc" / path for path in configuration)):
            destination = target / source.relative_to(root)
            destination.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(source, destination)
    target.chmod(0o755)
