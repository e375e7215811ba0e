"""A store that is lost, misplaced, or came back otherwise; and what was chosen once and is not any more."""

from __future__ import annotations

import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest

from bundlegen.store import discovery
from bundlegen.system import clock
from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec

BUILD = ("build", "cluster.yaml")


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("built")
    write_spec(folder, make_spec_data(2))
    build_cluster_in_process(folder)
    return folder


@pytest.fixture
def etcd(built: Path, tmp_path: Path) -> Path:
    """A folder with a specification, its store and its first change; beside it is an empty one, ``home``."""
    (tmp_path / "home").mkdir()
    return Path(shutil.copytree(built, tmp_path / "etcd"))


def files(folder: Path) -> set[Path]:
    return {path for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("where", "words", "hint"),
    [
        ("home", "../etcd/cluster.yaml", "--pki ../etcd/pki"),
        ("home", "ETCD/cluster.yaml", "--pki ../etcd/pki"),
        ("home", "../link.yaml", "--pki ../etcd/pki"),
        ("etcd/sub", "../cluster.yaml", "--pki ../pki"),
        ("etcd/specs", "cluster.yaml", "--pki ../pki"),
        ("etcd", "cluster.yaml --pki elsewhere --output elsewhere", "--pki pki"),
    ],
)
def test_the_store_is_named_that_is_there(etcd: Path, where: str, words: str, hint: str) -> None:
    place = etcd.parent
    (place / "link.yaml").symlink_to("etcd/cluster.yaml")
    (place / where).mkdir(exist_ok=True)
    if where == "etcd/specs":
        (etcd / "cluster.yaml").rename(etcd / "specs/cluster.yaml")
    before = files(place)
    for command in ("build", "plan"):
        given = words.replace("ETCD", str(etcd)).replace(" --output elsewhere" * (command == "plan"), "")
        done = run_cli_in_process(place / where, command, *given.split())
        assert done.returncode == 4
        assert hint in done.stderr
    assert files(place) == before
    again = run_cli_in_process(place / where, "build", words.replace("ETCD", str(etcd)).split()[0], *hint.split())
    assert again.returncode == 0, again.stderr
    assert files(place / "etcd/pki") == {path for path in before if path.is_relative_to(place / "etcd/pki")}


def test_a_store_that_another_run_has_just_made_is_no_other(etcd: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real, asked = discovery.is_store, []

    def is_store(path: Path) -> bool:
        asked.append(path)
        return len(asked) > 1 and real(path)

    shutil.rmtree(etcd / "out")
    monkeypatch.setattr(discovery, "is_store", is_store)
    assert run_cli_in_process(etcd, "plan", "cluster.yaml").returncode == 0


def test_changes_show_that_there_was_a_store(etcd: Path) -> None:
    (etcd / "pki").rename(etcd.parent / "moved")
    before = files(etcd)
    for words in (BUILD, (*BUILD, "--replace"), (*BUILD, "--output", "new"), ("plan", "cluster.yaml")):
        done = run_cli_in_process(etcd, *words)
        assert (done.returncode, files(etcd)) == (4, before)
        assert "out/prod contains create" in done.stderr
    assert run_cli_in_process(etcd, *BUILD, "--pki", "../moved").returncode == 0
    (etcd / "out/prod").rename(etcd / "old")
    assert run_cli_in_process(etcd, *BUILD).returncode == 0  # what the hint says for a cluster that never ran


def test_another_cluster_of_the_same_name_is_none_of_its_business(etcd: Path) -> None:
    hosts = [{"name": "infra0", "address": "10.9.0.1"}]
    other = etcd / "other"
    other.mkdir()
    write_spec(other, {**make_spec_data(), "hosts": hosts}, "second.yaml")
    assert run_cli_in_process(other, "build", "second.yaml").returncode == 0


def test_a_clock_before_the_release(etcd: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clock, "now", lambda: datetime(2020, 1, 1, tzinfo=UTC))
    before = files(etcd)
    for words in (BUILD, ("renew", "cluster.yaml"), ("plan", "cluster.yaml")):
        done = run_cli_in_process(etcd, *words)
        assert (done.returncode, files(etcd)) == (2, before)
        assert "clock shows 2020-01-01" in done.stderr


@pytest.mark.parametrize("folders", [0o755, 0o700])
def test_lost_modes_are_one_command(etcd: Path, folders: int) -> None:
    for path in (etcd / "pki").rglob("*"):
        path.chmod(folders if path.is_dir() else 0o644)
    done = run_cli_in_process(etcd, *BUILD)
    assert done.returncode == 4
    command = done.stderr.partition("then run: ")[2].rpartition(")")[0]
    subprocess.run(command.split(), cwd=etcd, check=True)
    assert run_cli_in_process(etcd, *BUILD).returncode == 0


def test_what_was_chosen_once_is_not_forgotten(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(2))
    build_cluster_in_process(tmp_path, "--seal", "--extension", "txt")
    done = run_cli_in_process(tmp_path, "renew", "cluster.yaml")
    options = done.stderr.partition("with --replace ")[2].partition("\n")[0]
    assert options == "--seal --extension txt"
    done = run_cli_in_process(tmp_path, "renew", "cluster.yaml", "--replace", *options.split())
    assert (done.returncode, "--replace" in done.stderr) == (0, False)


def test_without_a_change_in_force(etcd: Path) -> None:
    assert run_cli_in_process(etcd, "withdraw", "cluster.yaml").returncode == 0
    done = run_cli_in_process(etcd, "status")
    assert "bundlegen build SPEC" in done.stdout
    assert "0.1" not in done.stdout
