"""Make targets run in a copy of the project."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.lint.tree import ROOT, project_files


def copy_project(destination: Path) -> Path:
    """Copy the project files, so that builds leave nothing in the checkout."""
    for file in project_files():
        target = destination / file
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / file, target, follow_symlinks=False)
    # Reuse the test environment instead of installing a new one.
    (destination / ".venv").symlink_to(sys.prefix)
    return destination


def run_make_recipe(project: Path, target: str) -> None:
    """Run the commands of a make target, without its prerequisites."""
    # With these variables from `make test`, a nested make would also print "Entering directory".
    environment = {
        name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS")
    }
    listed = subprocess.run(
        ["make", "--dry-run", target], cwd=project, capture_output=True, text=True, check=True, env=environment
    ).stdout
    commands = [line for line in listed.splitlines() if not line.startswith(".ci/setup")]
    assert commands
    result = subprocess.run(
        ["bash", "-ec", "\n".join(commands)],
        cwd=project,
        capture_output=True,
        text=True,
        check=False,
        env={**environment, "PIP_NO_INDEX": "1"},
    )
    assert result.returncode == 0, result.stdout + result.stderr


def run_git(directory: Path, *arguments: str) -> str:
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.net")
    return subprocess.check_output(["git", *identity, *arguments], cwd=directory, text=True)


def build_wheel(project: Path) -> Path:
    """Run `make wheel` and return the path of the wheel."""
    run_make_recipe(project, "wheel")
    (wheel,) = (project / "out/dist").iterdir()
    return wheel
