"""A cluster that has lived, for tests of what comes next."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support import browser as browsers
from tests.support.builds import build_cluster_in_process, call_main
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san, read_stable_files


@pytest.fixture(scope="module")
def lived(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A cluster that was created, configured, and configured on one host."""
    folder = tmp_path_factory.mktemp("lived")
    edit_spec(folder)
    build_cluster_in_process(folder)
    edit_spec(folder, **HEARTBEAT_200)
    build_cluster_in_process(folder)
    edit_spec(folder, **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    build_cluster_in_process(folder)
    return folder


@pytest.fixture
def here(lived: Path, tmp_path: Path) -> Iterator[Path]:
    yield Path(shutil.copytree(lived, tmp_path / "here"))
    assert not list(tmp_path.rglob(".unfinished-*"))


@pytest.fixture
def at(here: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(here)
    return here


@pytest.fixture
def refused(at: Path, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """What a command says that fails, and leaves everything as it was."""

    def call(code: int, *words: str) -> str:
        before = read_stable_files(at)
        capsys.readouterr()
        assert call_main(words) == code
        assert read_stable_files(at) == before
        return capsys.readouterr().err

    return call


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with browsers.start_browser(tmp_path_factory.mktemp("profile")) as driver:
        yield driver
