"""In-process bundlegen runs with a checked exit status."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.builds import run_cli_in_process as run


def run_bundlegen(directory: Path, *args: str, expect: int = 0) -> subprocess.CompletedProcess[str]:
    result = run(directory, *args)
    assert result.returncode == expect, result.stderr
    return result
