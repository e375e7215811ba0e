"""Recovery from a build or withdrawal that is killed at each of its file system operations."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from bundlegen import cli
from bundlegen.output import directory as change_directory
from bundlegen.store import ledger, private_files
from tests.support.builds import (
    STANDALONE_BINARY,
    build_cluster,
    call_main,
    make_spec_data,
    read_tree,
    run_cli,
    write_spec,
)
from tests.support.killed_runs import run_until_killed

pytestmark = pytest.mark.skipif(bool(STANDALONE_BINARY), reason="the hooks need the in-process bundlegen")

HEARTBEAT_200 = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
HOSTS = make_spec_data(2)["hosts"]
COUNTED_CALLS = {
    os: ("mkdir", "rename", "ftruncate", "fsync", "rmdir"),
    private_files: ("sync_filesystem",),
    ledger: ("write_all",),
    change_directory: ("_swap_paths",),
}
"""The calls that make data visible or durable. A plain write does neither."""


def run_and_kill(step: int, args: list[str]) -> bool:
    """Run a command in a child process, kill it before call number ``step``, and return whether it got that far."""

    def run_command() -> None:
        assert cli.main([*args, "--quiet"]) == 0

    return run_until_killed(run_command, COUNTED_CALLS, step)


@pytest.fixture
def cluster_dir(tmp_path: Path) -> Path:
    """Create a two-host cluster, then add an etcd flag and an extra SAN to its specification."""
    directory = tmp_path / "start"
    directory.mkdir()
    write_spec(directory, make_spec_data(2))
    build_cluster(directory)
    write_spec(
        directory,
        {**make_spec_data(2, **HEARTBEAT_200), "hosts": [HOSTS[0], {**HOSTS[1], "extraSANs": ["b.example.net"]}]},
    )
    return directory


def kill_at_each_step(cluster_dir: Path, args: list[str], monkeypatch: pytest.MonkeyPatch, stride: int) -> int:
    """Kill a command at every ``stride``-th step in copies of the cluster, and return the first step not reached."""
    step = 0
    while True:
        step += stride
        copy = Path(shutil.copytree(cluster_dir, cluster_dir.parent / f"step{step}"))
        monkeypatch.chdir(copy)
        if not run_and_kill(step, args):
            return step
        assert_recovers(copy, cluster_dir, args)
        shutil.rmtree(copy)


def read_history_lines(directory: Path) -> list[bytes]:
    """Return the lines of the history without its header line."""
    return (directory / "pki/prod/changes.jsonl").read_bytes().splitlines()[1:]


def assert_recovers(copy: Path, cluster_dir: Path, args: list[str]) -> None:
    """Check that the output is intact, and that repeating the command adds one entry and leaves no temporary file."""
    approved = read_tree(cluster_dir / "out/prod/create")
    assert read_tree(copy / "out/prod/create") == approved
    change = copy / "out/prod/2-configure"
    published = read_tree(change) if change.exists() else None
    if published is not None:
        # Next to the store, verify also rejects an intact change that has been withdrawn.
        assert run_cli(copy.parent, "verify", str(change)).returncode == 0
    assert call_main([*args, "--quiet"]) == 0
    if args[0] == "build":
        assert published in (None, read_tree(change))
    assert read_tree(copy / "out/prod/create") == approved
    assert len(read_history_lines(copy)) == len(read_history_lines(cluster_dir)) + 1
    assert [path for path in copy.rglob(".*") if path.name.startswith((".new", ".unfinished"))] == []


STRIDES = [5, pytest.param(1, marks=pytest.mark.long("the default run kills at every fifth step"))]


@pytest.mark.parametrize("stride", STRIDES)
def test_killed_build_completes_when_repeated(cluster_dir: Path, monkeypatch: pytest.MonkeyPatch, stride: int) -> None:
    assert kill_at_each_step(cluster_dir, ["build", "cluster.yaml"], monkeypatch, stride) > 20


@pytest.mark.long("test_killed_build_completes_when_repeated covers the same store writes")
@pytest.mark.parametrize("stride", STRIDES)
def test_killed_withdrawal_completes_when_repeated(
    cluster_dir: Path, monkeypatch: pytest.MonkeyPatch, stride: int
) -> None:
    build_cluster(cluster_dir)
    assert kill_at_each_step(cluster_dir, ["withdraw", "cluster.yaml"], monkeypatch, stride) > 4


def test_build_killed_after_history_entry_is_rebuilt_identically(
    cluster_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = Path(shutil.copytree(cluster_dir, cluster_dir.parent / "copy"))
    monkeypatch.chdir(cluster_dir)

    class KilledError(BaseException):
        pass

    def die(*_arguments: object) -> None:
        raise KilledError

    with monkeypatch.context() as patch:
        patch.setattr(change_directory.StagingDirectory, "publish", die)
        with pytest.raises(KilledError):
            cli.main(["build", "cluster.yaml", "--quiet"])
    assert len(read_history_lines(cluster_dir)) == 2
    assert not (cluster_dir / "out/prod/2-configure").exists()
    assert call_main(["build", "cluster.yaml", "--quiet"]) == 0
    assert len(read_history_lines(cluster_dir)) == 2
    expected = read_tree(cluster_dir / "out/prod/2-configure")
    # A copy of the store produces the same bytes in another directory.
    shutil.rmtree(copy / "pki")
    shutil.copytree(cluster_dir / "pki", copy / "pki")
    monkeypatch.chdir(copy)
    assert call_main(["build", "cluster.yaml", "--quiet"]) == 0
    assert read_tree(copy / "out/prod/2-configure") == expected


def test_full_disk_during_history_write_leaves_no_change(cluster_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(cluster_dir)

    def raise_disk_full(_descriptor: int, _content: bytes) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(ledger, "write_all", raise_disk_full)
        assert cli.main(["build", "cluster.yaml", "--quiet"]) == 7
    assert len(read_history_lines(cluster_dir)) == 1
    assert sorted(path.name for path in (cluster_dir / "out/prod").iterdir()) == ["create"]
    assert call_main(["build", "cluster.yaml", "--quiet"]) == 0
