"""A machine-wide cache, outside the checkout, for artifacts that are slow to build."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

UNUSED_AFTER = 7 * 24 * 3600


def folder() -> Path:
    """Return the cache directory: BUNDLEGEN_E2E_CACHE, or ~/.cache/bundlegen-e2e."""
    configured = os.environ.get("BUNDLEGEN_E2E_CACHE")
    path = Path(configured) if configured else Path.home() / ".cache" / "bundlegen-e2e"
    path.mkdir(parents=True, exist_ok=True)
    return path.resolve()


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Hold a machine-wide lock. The kernel releases it if the process dies."""
    with (folder() / f"{name}.lock").open("w") as lock_file:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        yield


def made_once(kind: str, recipe: object, make: Callable[[Path], None]) -> Path:
    """Return a cached directory, building it first if necessary.

    Args:
        kind: A short name, used as the directory's prefix.
        recipe: JSON-serializable data that determines the contents. Its hash is the cache key.
        make: A function that fills the empty directory that it is given.
    """
    digest = hashlib.sha256(json.dumps(recipe, sort_keys=True).encode()).hexdigest()[:16]
    entry = folder() / f"{kind}-{digest}"
    with locked(entry.name):
        if not entry.exists():
            partial = folder() / f"{kind}-{digest}.partial"
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            make(partial)
            partial.rename(entry)
            _remove_unused(kind)
        os.utime(entry)
    return entry


def _remove_unused(kind: str) -> None:
    """Remove entries that were not used for a week. Newer ones may belong to running hosts."""
    for path in folder().glob(f"{kind}-{'?' * 16}/"):
        if path.stat().st_mtime < time.time() - UNUSED_AFTER:
            shutil.rmtree(path, ignore_errors=True)
            path.with_suffix(".lock").unlink(missing_ok=True)
