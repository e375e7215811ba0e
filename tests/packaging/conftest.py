"""Fixtures that build the wheel and the standalone executable."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

import pytest

from tests.support.builds import STANDALONE_BINARY
from tests.support.packaging import build_wheel, copy_project, run_make_recipe


@pytest.fixture(scope="session")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the output of `make dist`, built once for all xdist workers."""
    directory = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        directory = directory.parent
    project = directory / "dist-project"
    with (directory / "dist.lock").open("w") as lock_file:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        if not (project / "dist/SHA256SUMS").exists():
            run_make_recipe(copy_project(project), "dist")
    return project / "dist"


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_wheel(copy_project(tmp_path_factory.mktemp("wheel")))


@pytest.fixture(scope="module")
def program(dist: Path) -> Path:
    """Return the standalone executable, or the one that BUNDLEGEN_PROGRAM names."""
    (executable,) = dist.glob(f"bundlegen-*-linux-{os.uname().machine}")
    return Path(STANDALONE_BINARY or executable)
