"""Helpers that generate Packer templates with a fake change directory, and run their scripts."""

from __future__ import annotations

import hashlib
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.e2e.rig import conda_forge
from tests.support import builds, prerequisites
from tests.support.cli import run_bundlegen

CURRENT_PACKER = "1.15.1"


def require_current_packer() -> Path:
    """Return a current Packer, or skip the test. Unlike Debian's 1.6.6, it has no builder but ``null`` built in."""
    try:
        return conda_forge.obtain_programs("packer", CURRENT_PACKER, ("packer",)) / "packer"
    except conda_forge.UnavailableError as reason:
        prerequisites.skip_or_fail_in_ci(str(reason))


def generate_packer_templates(directory: Path, *args: str, **changes: Any) -> Path:
    """Generate the templates and a fake change with a base.run, and return the template directory."""
    builds.write_spec(directory, {**builds.make_spec_data(), **changes})
    run_bundlegen(directory, "packer", "cluster.yaml", *args)
    [templates] = (directory / "out").glob("*/packer")
    write_fake_change(templates.parent / "create", {"base.run": b"exit 0\n"})
    return templates


def write_fake_change(change: Path, files: Mapping[str, bytes]) -> None:
    """Write a change directory with the given files and their checksums."""
    change.mkdir(exist_ok=True)
    for name, content in files.items():
        (change / name).write_bytes(content)
    lines = [f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items()]
    (change / "SHA256SUMS").write_text("".join(lines))


def run_packer_script(templates: Path, name: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["bash", templates / "null/scripts" / name],
        env={"PATH": os.environ["PATH"], **variables},
        capture_output=True,
        text=True,
        check=False,
    )


def checksum_variables(change: Path) -> dict[str, str]:
    listed = [line.split() for line in (change / "SHA256SUMS").read_text().splitlines()]
    return {"FILES": " ".join(name for _, name in listed), "SUMS": " ".join(digest for digest, _ in listed)}


def run_check_script(templates: Path, change: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    values = {"CHANGE": str(change), "ALLOWED_SIGNERS": "", "SIGNER": "", **checksum_variables(change), **variables}
    return run_packer_script(templates, "check.sh", **values)
