"""Fixtures that provide a cluster with three built changes, a headless browser, and promtool."""

from __future__ import annotations

import os
import random
import shutil
import string
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from bundlegen.pki import key_encryption
from tests.e2e.rig import cache, images
from tests.support import browser as browsers
from tests.support.builds import build_cluster_in_process, call_main
from tests.support.prerequisites import require_command, skip_or_fail_in_ci
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san, read_stable_files


@pytest.fixture(scope="module", autouse=True)
def _derive_keys_quickly() -> Iterator[None]:
    """With the real number of iterations, each use of a passphrase would cost as much as a whole build."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(key_encryption, "ITERATIONS", 1000)
        yield


@pytest.fixture(scope="module")
def configured_cluster(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build create, 2-configure (all hosts) and 3-configure (infra1 only). Tests must not modify the directory."""
    directory = tmp_path_factory.mktemp("lived")
    edit_spec(directory)
    build_cluster_in_process(directory)
    edit_spec(directory, **HEARTBEAT_200)
    build_cluster_in_process(directory)
    edit_spec(directory, **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    build_cluster_in_process(directory)
    return directory


@pytest.fixture
def workdir(configured_cluster: Path, tmp_path: Path) -> Iterator[Path]:
    """Provide a writable copy of the configured cluster, and check that no staging directory is left behind."""
    yield Path(shutil.copytree(configured_cluster, tmp_path / "here"))
    assert not list(tmp_path.rglob(".unfinished-*"))


@pytest.fixture
def cwd(workdir: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make the writable copy the current directory."""
    monkeypatch.chdir(workdir)
    return workdir


@pytest.fixture
def run_refused(cwd: Path, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Provide a function that runs a command, checks its exit status and that no file changed, and returns stderr."""

    def call(code: int, *args: str) -> str:
        before = read_stable_files(cwd)
        capsys.readouterr()
        assert call_main(args) == code
        assert read_stable_files(cwd) == before
        return capsys.readouterr().err

    return call


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with browsers.start_browser(tmp_path_factory.mktemp("profile")) as driver:
        yield driver


@pytest.fixture
def promtool() -> Path:
    """Return promtool. Debian 12 has it only in the server's package, whose installation would start a service."""

    def extract(target: Path) -> None:
        with images.extracted(target, "bookworm", "prometheus") as root:
            shutil.copy2(root / "usr/bin/promtool", target)

    require_command("mmdebstrap")
    if os.geteuid() != 0:
        skip_or_fail_in_ci("extracting promtool needs root")
    return cache.made_once("promtool", ["bookworm"], extract) / "promtool"


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory whose name resembles no other test's, because bundlegen warns of a store at a similar path."""
    return tmp_path_factory.mktemp("".join(random.Random(request.node.nodeid).choices(string.ascii_lowercase, k=30)))
