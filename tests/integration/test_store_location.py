"""Guards against lost or misplaced stores, a wrong clock, and build options that were accidentally dropped."""

from __future__ import annotations

import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest

from bundlegen.store import discovery
from bundlegen.system import clock
from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen

BUILD = ("build", "cluster.yaml")


@pytest.fixture(scope="module")
def built_workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("built")
    write_spec(directory, make_spec_data(2))
    build_cluster_in_process(directory)
    return directory


@pytest.fixture
def workdir(built_workdir: Path, tmp_path: Path) -> Path:
    """Return a directory with a specification, its store and its first change, next to an empty ``home`` directory."""
    (tmp_path / "home").mkdir()
    return Path(shutil.copytree(built_workdir, tmp_path / "etcd"))


def list_files(directory: Path) -> set[Path]:
    return {path for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("cwd", "command_line", "hint"),
    [
        ("home", "../etcd/cluster.yaml", "--pki ../etcd/pki"),
        ("home", "ETCD/cluster.yaml", "--pki ../etcd/pki"),
        ("home", "../link.yaml", "--pki ../etcd/pki"),
        ("etcd/sub", "../cluster.yaml", "--pki ../pki"),
        ("etcd/specs", "cluster.yaml", "--pki ../pki"),
        ("etcd", "cluster.yaml --pki elsewhere --output elsewhere", "--pki pki"),
    ],
)
def test_wrong_pki_directory_is_refused_with_a_working_hint_to_the_nearby_store(
    workdir: Path, cwd: str, command_line: str, hint: str
) -> None:
    parent = workdir.parent
    (parent / "link.yaml").symlink_to("etcd/cluster.yaml")
    (parent / cwd).mkdir(exist_ok=True)
    if cwd == "etcd/specs":
        (workdir / "cluster.yaml").rename(workdir / "specs/cluster.yaml")
    before = list_files(parent)
    for command in ("build", "plan"):
        arguments = command_line.replace("ETCD", str(workdir)).replace(" --output elsewhere" * (command == "plan"), "")
        result = run_bundlegen(parent / cwd, command, *arguments.split(), expect=4)
        assert hint in result.stderr
    assert list_files(parent) == before
    retry = run_cli_in_process(
        parent / cwd, "build", command_line.replace("ETCD", str(workdir)).split()[0], *hint.split()
    )
    assert retry.returncode == 0, retry.stderr
    assert list_files(parent / "etcd/pki") == {path for path in before if path.is_relative_to(parent / "etcd/pki")}


def test_store_created_by_a_concurrent_build_is_not_reported_as_misplaced(
    workdir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real_is_store, calls = discovery.is_store, []

    def is_store(path: Path) -> bool:
        calls.append(path)
        return len(calls) > 1 and real_is_store(path)

    shutil.rmtree(workdir / "out")
    monkeypatch.setattr(discovery, "is_store", is_store)
    assert run_cli_in_process(workdir, "plan", "cluster.yaml").returncode == 0


def test_missing_store_is_refused_when_change_directories_exist(workdir: Path) -> None:
    (workdir / "pki").rename(workdir.parent / "moved")
    before = list_files(workdir)
    for arguments in (BUILD, (*BUILD, "--replace"), (*BUILD, "--output", "new"), ("plan", "cluster.yaml")):
        result = run_cli_in_process(workdir, *arguments)
        assert (result.returncode, list_files(workdir)) == (4, before)
        assert "out/prod contains create" in result.stderr
    assert run_cli_in_process(workdir, *BUILD, "--pki", "../moved").returncode == 0
    (workdir / "out/prod").rename(workdir / "old")
    assert run_cli_in_process(workdir, *BUILD).returncode == 0  # This is the hint's remedy if no host ran the bundles.


def test_nearby_cluster_with_same_name_and_other_hosts_does_not_block_build(workdir: Path) -> None:
    hosts = [{"name": "infra0", "address": "10.9.0.1"}]
    other = workdir / "other"
    other.mkdir()
    write_spec(other, {**make_spec_data(), "hosts": hosts}, "second.yaml")
    assert run_cli_in_process(other, "build", "second.yaml").returncode == 0


def test_clock_before_the_release_date_is_refused(workdir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clock, "now", lambda: datetime(2020, 1, 1, tzinfo=UTC))
    before = list_files(workdir)
    for arguments in (BUILD, ("renew", "cluster.yaml"), ("plan", "cluster.yaml")):
        result = run_cli_in_process(workdir, *arguments)
        assert (result.returncode, list_files(workdir)) == (2, before)
        assert "clock shows 2020-01-01" in result.stderr


@pytest.mark.parametrize("directory_mode", [0o755, 0o700])
def test_hinted_chmod_command_repairs_all_insecure_modes(workdir: Path, directory_mode: int) -> None:
    for path in (workdir / "pki").rglob("*"):
        path.chmod(directory_mode if path.is_dir() else 0o644)
    result = run_bundlegen(workdir, *BUILD, expect=4)
    command = result.stderr.partition("then run: ")[2].rpartition(")")[0]
    subprocess.run(command.split(), cwd=workdir, check=True)
    assert run_cli_in_process(workdir, *BUILD).returncode == 0


def test_status_suggests_build_after_the_only_change_is_withdrawn(workdir: Path) -> None:
    assert run_cli_in_process(workdir, "withdraw", "cluster.yaml").returncode == 0
    result = run_cli_in_process(workdir, "status")
    assert "bundlegen build cluster.yaml" in result.stdout
    assert "0.1" not in result.stdout
