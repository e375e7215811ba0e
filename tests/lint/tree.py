"""Project file listing and linter invocation."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest

from tests.support.prerequisites import require_command

ROOT = Path(__file__).parents[2]


@cache
def project_files() -> tuple[Path, ...]:
    """Return the sorted relative paths of all files that git tracks or does not ignore."""
    result = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    )
    return tuple(sorted({Path(name) for name in result.stdout.split("\0") if name and (ROOT / name).is_file()}))


@cache
def text_of(file: Path) -> str:
    """Return the text of a project file, or an empty string if it is not UTF-8."""
    try:
        return (ROOT / file).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return ""


def shell_scripts() -> tuple[Path, ...]:
    """Return the shell scripts outside templates/. Templates are linted after rendering."""
    return tuple(
        file
        for file in project_files()
        if file.parts[0] != "templates" and (file.suffix in (".sh", ".bash") or _has_shell_shebang(file))
    )


def _has_shell_shebang(file: Path) -> bool:
    first_line = text_of(file).partition("\n")[0]
    return first_line.startswith("#!") and first_line.rstrip().endswith(("bash", "/sh"))


def python_tool(module: str) -> tuple[str, ...]:
    """Return the command that runs a Python tool in the test environment."""
    return (sys.executable, "-m", module)


def check(argv: Sequence[str], *, stdin: str | None = None, env: dict[str, str] | None = None) -> None:
    """Run a linter and fail with its output. Skip the test if the linter is not installed."""
    require_command(argv[0])
    result = subprocess.run(
        argv, cwd=ROOT, input=stdin, capture_output=True, text=True, check=False, env={**os.environ, **(env or {})}
    )
    if result.returncode != 0:
        pytest.fail(f"{' '.join(argv[:4])} …\n{result.stdout}{result.stderr}", pytrace=False)
