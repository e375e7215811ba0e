"""Runs of bundlegen with a checked exit status."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from pathlib import Path
from subprocess import CompletedProcess

from tests.support.builds import run_cli_in_process


def run_bundlegen(
    directory: Path, *args: str, expect: int = 0, env: Mapping[str, str] | None = None
) -> CompletedProcess[str]:
    result = run_cli_in_process(directory, *args, env=env)
    report = f"bundlegen {' '.join(args)}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    assert result.returncode == expect, report
    return result


def type_bundlegen(directory: Path, arguments: str, expect: int = 0) -> str:
    """Run bundlegen with the arguments on a command line, and return all that it prints."""
    result = run_bundlegen(directory, *shlex.split(arguments), expect=expect)
    return result.stdout + result.stderr
