"""Verification and reproducibility check for a built change."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.builds import call_main, read_tree
from tests.support.builds import run_cli_in_process as run


def assert_valid_and_reproducible(directory: Path, change: str) -> None:
    """Check that a change verifies, and that it is rebuilt from the store byte for byte."""
    change_dir = directory / "out/prod" / change
    assert call_main(["verify", str(change_dir)]) == 0
    before = read_tree(change_dir)
    shutil.rmtree(change_dir)
    assert run(directory, "build", "cluster.yaml", "--change", change).returncode == 0
    assert read_tree(change_dir) == before
