"""Verification and reproducibility check for a built change."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.builds import contents, main
from tests.support.builds import run_here as run


def good(folder: Path, change: str) -> None:
    """Verified, and made anew from the store the same, byte for byte."""
    made = folder / "out/prod" / change
    assert main(["verify", str(made)]) == 0
    before = contents(made)
    shutil.rmtree(made)
    assert run(folder, "build", "cluster.yaml", "--change", change).returncode == 0
    assert contents(made) == before
