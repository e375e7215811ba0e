"""In-process bundlegen runs with a checked exit status."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.builds import run_cli_in_process as run


def run_bundlegen(folder: Path, *words: str, expect: int = 0) -> subprocess.CompletedProcess[str]:
    done = run(folder, *words)
    assert done.returncode == expect, done.stderr
    return done
