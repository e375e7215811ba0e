"""The ways to install bundlegen with pip or pipx that docs/install.md describes, run as printed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import bundlegen
from tests.support.manual import INSTALL_PAGE, read_code_blocks
from tests.support.packaging import copy_project

pytestmark = pytest.mark.long("downloads the dependencies from the package index; test_wheel.py installs the wheel")

DOCUMENTED_URL = "https://git.example.net/bundlegen.git"


def run_section(section: str, home: Path, **variables: str) -> str:
    """Run the workstation commands of a section in ``home``, and return the last line of the output."""
    script = "".join(text for kind, text in read_code_blocks(INSTALL_PAGE, section) if kind == "sh")
    path = f"{home}/tools/bin:{sys.base_prefix}/bin:{os.defpath}"
    # Only the shell gets another home directory, so that pip still finds the user's settings for the package index.
    result = subprocess.run(
        ["bash", "-euc", script.replace("$HOME", str(home))],
        cwd=home,
        env={**os.environ, "PATH": path, **variables},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.splitlines()[-1]


def test_installation_from_the_wheel_provides_the_command(wheel: Path, tmp_path: Path) -> None:
    shutil.copy(wheel, tmp_path)
    assert run_section("From wheels, without internet access", tmp_path) == f"bundlegen {bundlegen.__version__}"


def install_tool(tool: str, home: Path) -> dict[str, str]:
    """Install a tool into ``home/tools``, and return the variables that keep its files in ``home``."""
    subprocess.run([sys.executable, "-m", "venv", home / "tools"], check=True)
    subprocess.run([home / "tools/bin/pip", "install", "--quiet", tool], check=True)
    directories = {name: str(home / name) for name in ("PIPX_HOME", "PIPX_MAN_DIR", "XDG_DATA_HOME")}
    return directories | {"PIPX_BIN_DIR": f"{home}/.local/bin"}


def test_install_command_of_the_readme_works_in_a_clone(tmp_path: Path) -> None:
    (commands,) = (text for kind, text in read_code_blocks("README.md") if kind == "sh checkout")
    environment = os.environ | install_tool("pipx", tmp_path) | {"PATH": f"{tmp_path}/tools/bin:{os.defpath}"}
    clone = copy_project(tmp_path / "clone")
    subprocess.run(["bash", "-euc", commands.splitlines()[0]], cwd=clone, env=environment, check=True)
    version = subprocess.check_output([tmp_path / ".local/bin/bundlegen", "--version"], text=True)
    assert version == f"bundlegen {bundlegen.__version__}\n"


def test_installation_from_a_git_url_provides_the_command(tmp_path: Path) -> None:
    directories = install_tool("pipx", tmp_path)
    project = copy_project(tmp_path / "repository")
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.net")
    for arguments in (("init", "-q"), ("add", "--", ":!.venv"), (*identity, "commit", "-qm", "Import")):
        subprocess.run(["git", *arguments], cwd=project, check=True)
    redirect = {
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{project.as_uri()}.insteadOf",
        "GIT_CONFIG_VALUE_0": DOCUMENTED_URL,
    }
    assert run_section("With pipx", tmp_path, **redirect, **directories) == f"bundlegen {bundlegen.__version__}"
