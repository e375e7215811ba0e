"""A layer that gives test hosts Python, which Ansible needs and the installer does not."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.images import extracted

SUITE = "trixie"
_PATTERNS = ("usr/bin/python3*", "usr/lib/python3*", "usr/lib/*/libffi.so*", "usr/lib/*/libexpat.so*")


def python_layer() -> Path:
    """Return an overlay layer with Debian's Python and the libraries that the hosts lack for it."""
    return cache.made_once("python", [SUITE, _PATTERNS], _extract_python)


def _extract_python(target: Path) -> None:
    with extracted(target, SUITE, "python3") as root:
        for source in [path for pattern in _PATTERNS for path in root.glob(pattern)]:
            destination = target / source.relative_to(root)
            destination.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(source, destination)
    target.chmod(0o755)
