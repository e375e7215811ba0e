"""Verification and reproducibility check for a built change."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.builds import call_main, read_tree
from tests.support.builds import run_cli_in_process as run


def assert_valid_and_reproducible(folder: Path, change: str) -> None:
    """Verified, and made anew from the store the same, byte for byte."""
    made = folder / "out/prod" / change
    assert call_main(["verify", str(made)]) == 0
    before = read_tree(made)
    shutil.rmtree(made)
    assert run(folder, "build", "cluster.yaml", "--change", change).returncode == 0
    assert read_tree(made) == before
