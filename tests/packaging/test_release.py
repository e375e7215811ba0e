"""`make release`, and the table of releases that it maintains."""

from __future__ import annotations

import json
import runpy
import shutil
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from bundlegen import __version__
from bundlegen.releases import list_released_versions
from tests.support.builds import ROOT, make_environment, make_spec_data, run_cli_in_process, write_spec

list_next_versions = runpy.run_path(str(ROOT / ".ci/release.py"))["list_next_versions"]
NEXT_VERSION = list_next_versions(__version__)[1]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository whose only commit has the current sources."""
    checkout = tmp_path / "checkout"
    for name in ("bundlegen", "templates", ".ci"):
        shutil.copytree(ROOT / name, checkout / name)
    for name in ("setup.cfg", ".gitignore"):
        shutil.copy(ROOT / name, checkout)
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.net", "-c", "commit.gpgSign=false")
    for arguments in (("init", "--quiet"), ("add", "."), (*identity, "commit", "--quiet", "--message=release")):
        subprocess.run(["git", *arguments], cwd=checkout, check=True)
    return checkout


def run_python(checkout: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = make_environment(PYTHONPATH=str(checkout))
    return subprocess.run(
        [sys.executable, *arguments], cwd=checkout, env=environment, capture_output=True, text=True, check=False
    )


def test_no_release_is_missing_from_the_table() -> None:
    """A version that was raised by hand would leave `verify` without the checksums of the previous one."""
    versions = [*list_released_versions(), __version__]
    for version, successor in pairwise(versions):
        assert successor in list_next_versions(version), "use `make release` to change the version"


@pytest.mark.long("only a release runs this code")
def test_next_version_recognizes_the_installers_of_the_release(checkout: Path, tmp_path: Path) -> None:
    control_plane = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "endpoint": "k8s.example.com"}
    write_spec(tmp_path, make_spec_data(1, controlPlane=control_plane))
    assert run_cli_in_process(tmp_path, "build", "cluster.yaml").returncode == 0

    result = run_python(checkout, ".ci/release.py", NEXT_VERSION)

    assert result.returncode == 0, result.stderr
    assert run_python(checkout, "-m", "bundlegen", "--version").stdout == f"bundlegen {NEXT_VERSION}\n"
    for host in ("infra0", "cp0"):
        result = run_python(checkout, "-m", "bundlegen", "inspect", f"{tmp_path}/out/prod/create/{host}.run", "--json")
        assert json.loads(result.stdout)["installer"]["bundlegen"] == __version__


@pytest.mark.long("only a release runs this code")
def test_release_refuses_a_skipped_version_and_uncommitted_changes(checkout: Path) -> None:
    assert "cannot follow" in run_python(checkout, ".ci/release.py", "99.0.0").stderr
    (checkout / "templates/new.txt").touch()
    assert "uncommitted changes" in run_python(checkout, ".ci/release.py", NEXT_VERSION).stderr
    assert subprocess.run(["git", "diff", "--quiet"], cwd=checkout, check=False).returncode == 0
