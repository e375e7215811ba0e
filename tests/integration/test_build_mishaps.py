"""Everything that may go wrong in a build: its exit code, what it says, and that nothing half-made is left."""

from __future__ import annotations

import fcntl
import os
import pty
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.builds import (
    BUNDLED_MAKESELF_REASON,
    BUNDLEGEN_ARGV,
    STANDALONE_BINARY,
    TIMEOUT,
    build_cluster_in_process,
    make_environment,
    make_spec_data,
    run_cli,
    write_spec,
)
from tests.support.parametrization import mark_long_except_sample
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write_spec(tmp_path, make_spec_data())
    return tmp_path


def failed(done: subprocess.CompletedProcess[str], code: int, *words: str) -> None:
    """It ended with ``code``, said ``words`` as an error with a hint, and nothing else but what it had issued."""
    assert done.returncode == code, done.stdout + done.stderr
    assert done.stdout == ""
    *before, error = done.stderr.splitlines()
    assert all(line.startswith("bundlegen: issued ") for line in before), done.stderr
    assert error.startswith("bundlegen: error: ")
    assert error.endswith(")"), "no hint"
    for word in words:
        assert word in error


def nothing_left(folder: Path) -> None:
    assert [path for path in folder.rglob("*") if path.is_file() or path.name.startswith(".unfinished")] == []


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    place = tmp_path / "small"
    place.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100k", "tmpfs", place], capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip("only root may mount a small disk")
    yield place
    subprocess.run(["umount", place], check=True)


def test_a_full_disk(folder: Path, small_disk: Path) -> None:
    done = run_cli(folder, "build", "cluster.yaml", "--output", "small")
    failed(done, 7, "cannot write small/prod/create/", "No space left on device", "free some space")
    assert list(small_disk.iterdir()) == [] or not any(small_disk.rglob("*.run"))
    nothing_left(small_disk)


def test_an_output_that_is_read_only(folder: Path, small_disk: Path) -> None:
    subprocess.run(["mount", "-o", "remount,ro", small_disk], check=True)
    done = run_cli(folder, "build", "cluster.yaml", "--output", "small")
    failed(done, 7, "small/prod", "Read-only file system", "--output")


@pytest.mark.parametrize("output", ["file", "file/below"])
def test_an_output_that_is_a_file(folder: Path, output: str) -> None:
    (folder / "file").write_text("mine")
    failed(
        run_cli(folder, "build", "cluster.yaml", "--output", output), 4, "file", "a file exists where a directory is needed"
    )
    assert (folder / "file").read_text() == "mine"


@pytest.mark.skipif(bool(STANDALONE_BINARY), reason=BUNDLED_MAKESELF_REASON)
def test_no_makeself(folder: Path) -> None:
    (folder / "bin").mkdir()
    done = run_cli(folder, "build", "cluster.yaml", env=make_environment(PATH=str(folder / "bin")))
    failed(done, 5, "makeself is missing", "apt-get install makeself")
    assert sorted(path.name for path in folder.iterdir()) == ["bin", "cluster.yaml"]


@pytest.mark.skipif(bool(STANDALONE_BINARY), reason=BUNDLED_MAKESELF_REASON)
@pytest.mark.parametrize(
    ("program", "words"),
    [
        ("echo gone wrong >&2; exit 3", ("makeself failed with exit code 3: gone wrong",)),
        ("kill -9 $$", ("makeself was killed by SIGKILL",)),
        ('for out; do :; done; printf "#!/bin/sh\\n" > bundle.run', ("makeself is not supported", "2.4.5")),
    ],
)
def test_a_makeself_that_fails(folder: Path, program: str, words: tuple[str, ...]) -> None:
    (folder / "bin").mkdir()
    (folder / "bin/makeself").write_text(f"#!/bin/sh\n{program}\n")
    (folder / "bin/makeself").chmod(0o755)
    path = f"{folder / 'bin'}:{os.environ['PATH']}"
    failed(run_cli(folder, "build", "cluster.yaml", env=make_environment(PATH=path)), 5, *words)
    assert not (folder / "pki").exists()


def test_a_build_under_way_is_not_disturbed(folder: Path) -> None:
    build_cluster_in_process(folder)
    lock = folder / "pki/prod/.lock"
    with lock.open("r+") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        done = run_cli(folder, "build", "cluster.yaml")
    failed(done, 4, "pki/prod is in use by another bundlegen", "wait for that process to finish")


@pytest.mark.parametrize("words", [("plan", "cluster.yaml"), ("build", "cluster.yaml"), ("schema",)])
def test_standard_output_is_full(folder: Path, words: tuple[str, ...]) -> None:
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(
            [*BUNDLEGEN_ARGV, *words], cwd=folder, env=make_environment(), stdout=full, stderr=subprocess.PIPE, text=True,
            timeout=TIMEOUT, check=False,
        )  # fmt: skip
    assert done.returncode == 7
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("words", [("schema",), ("plan", "cluster.yaml")])
def test_a_reader_that_has_gone(folder: Path, words: tuple[str, ...]) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    done = subprocess.run(
        [*BUNDLEGEN_ARGV, *words], cwd=folder, env=make_environment(), stdout=writing, stderr=subprocess.PIPE, text=True,
        timeout=TIMEOUT, check=False,
    )  # fmt: skip
    os.close(writing)
    assert (done.returncode, done.stderr) == (0, "")


def start(folder: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*DEFAULT_SIGNALS_PREFIX, *BUNDLEGEN_ARGV, "build", "cluster.yaml"], cwd=folder, env=make_environment(), stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True,
    )  # fmt: skip


def until(what: Callable[[], bool], process: subprocess.Popen[str]) -> None:
    while not what() and process.poll() is None:
        time.sleep(0.0005)


@pytest.mark.parametrize(
    ("number", "code"), mark_long_except_sample([(signal.SIGTERM, 143), (signal.SIGINT, 130), (signal.SIGHUP, 129)], 1)
)
def test_a_signal_leaves_nothing_half_made(tmp_path: Path, number: signal.Signals, code: int) -> None:
    write_spec(tmp_path, make_spec_data(hosts=20))
    process = start(tmp_path)
    until(lambda: any((tmp_path / "out").rglob("*.run")), process)
    process.send_signal(number)
    _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == code, errors
    assert "Traceback" not in errors
    nothing_left(tmp_path / "out")
    assert build_cluster_in_process(tmp_path).is_dir()


def on_a_terminal(folder: Path, **env: str) -> str:
    """What a person sees of a build, on a pseudo-terminal."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen(
        [*BUNDLEGEN_ARGV, "build", "cluster.yaml"], cwd=folder, env=make_environment(TERM="xterm-256color", **env),
        stdin=theirs, stdout=subprocess.DEVNULL, stderr=theirs,
    )  # fmt: skip
    os.close(theirs)
    seen = b""
    while True:
        try:
            block = os.read(ours, 65536)
        except OSError:
            break
        if not block:
            break
        seen += block
    os.close(ours)
    assert process.wait(TIMEOUT) == 0
    return seen.decode()


def test_progress_is_for_terminals(folder: Path) -> None:
    write_spec(folder, make_spec_data(hosts=2))
    seen = on_a_terminal(folder)
    assert "generating keys" in seen
    assert "\033[33mwarning\033[0m" in seen
    shutil.rmtree(folder / "out")
    done = run_cli(folder, "build", "cluster.yaml")
    assert "\033" not in done.stderr + done.stdout
    assert "packing" not in done.stderr
