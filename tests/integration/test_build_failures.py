"""Build failures: their exit statuses and messages, and the absence of partial output."""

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
def spec_dir(tmp_path: Path) -> Path:
    write_spec(tmp_path, make_spec_data())
    return tmp_path


def assert_failed(result: subprocess.CompletedProcess[str], code: int, *fragments: str) -> None:
    """Check the exit status, and that stderr has only issuance notes and one error with a hint and ``fragments``."""
    assert result.returncode == code, result.stdout + result.stderr
    assert result.stdout == ""
    *before, error = result.stderr.splitlines()
    assert all(line.startswith("bundlegen: issued ") for line in before), result.stderr
    assert error.startswith("bundlegen: error: ")
    assert error.endswith(")"), "no hint"
    for fragment in fragments:
        assert fragment in error


def assert_no_files_left(spec_dir: Path) -> None:
    assert [path for path in spec_dir.rglob("*") if path.is_file() or path.name.startswith(".unfinished")] == []


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    mount_point = tmp_path / "small"
    mount_point.mkdir()
    result = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=100k", "tmpfs", mount_point], capture_output=True, check=False
    )
    if result.returncode != 0:
        pytest.skip("mounting a tmpfs requires root")
    yield mount_point
    subprocess.run(["umount", mount_point], check=True)


def test_full_disk_exits_7_and_leaves_no_files(spec_dir: Path, small_disk: Path) -> None:
    result = run_cli(spec_dir, "build", "cluster.yaml", "--output", "small")
    assert_failed(result, 7, "cannot write small/prod/create/", "No space left on device", "free some space")
    assert list(small_disk.iterdir()) == [] or not any(small_disk.rglob("*.run"))
    assert_no_files_left(small_disk)


def test_read_only_output_exits_7(spec_dir: Path, small_disk: Path) -> None:
    subprocess.run(["mount", "-o", "remount,ro", small_disk], check=True)
    result = run_cli(spec_dir, "build", "cluster.yaml", "--output", "small")
    assert_failed(result, 7, "small/prod", "Read-only file system", "--output")


@pytest.mark.parametrize("output", ["file", "file/below"])
def test_output_path_that_is_a_file_exits_4(spec_dir: Path, output: str) -> None:
    (spec_dir / "file").write_text("mine")
    assert_failed(
        run_cli(spec_dir, "build", "cluster.yaml", "--output", output),
        4,
        "file",
        "a file exists where a directory is needed",
    )
    assert (spec_dir / "file").read_text() == "mine"


@pytest.mark.skipif(bool(STANDALONE_BINARY), reason=BUNDLED_MAKESELF_REASON)
def test_missing_makeself_exits_5_and_writes_nothing(spec_dir: Path) -> None:
    (spec_dir / "bin").mkdir()
    result = run_cli(spec_dir, "build", "cluster.yaml", env=make_environment(PATH=str(spec_dir / "bin")))
    assert_failed(result, 5, "makeself is missing", "apt-get install makeself")
    assert sorted(path.name for path in spec_dir.iterdir()) == ["bin", "cluster.yaml"]


@pytest.mark.skipif(bool(STANDALONE_BINARY), reason=BUNDLED_MAKESELF_REASON)
@pytest.mark.parametrize(
    ("script", "fragments"),
    [
        ("echo gone wrong >&2; exit 3", ("makeself failed with exit code 3: gone wrong",)),
        ("kill -9 $$", ("makeself was killed by SIGKILL",)),
        ('for out; do :; done; printf "#!/bin/sh\\n" > bundle.run', ("makeself is not supported", "2.4.5")),
    ],
)
def test_failing_makeself_exits_5_before_store_is_created(
    spec_dir: Path, script: str, fragments: tuple[str, ...]
) -> None:
    (spec_dir / "bin").mkdir()
    (spec_dir / "bin/makeself").write_text(f"#!/bin/sh\n{script}\n")
    (spec_dir / "bin/makeself").chmod(0o755)
    path = f"{spec_dir / 'bin'}:{os.environ['PATH']}"
    assert_failed(run_cli(spec_dir, "build", "cluster.yaml", env=make_environment(PATH=path)), 5, *fragments)
    assert not (spec_dir / "pki").exists()


def test_build_refuses_when_store_is_locked(spec_dir: Path) -> None:
    build_cluster_in_process(spec_dir)
    lock = spec_dir / "pki/prod/.lock"
    with lock.open("w") as lock_file:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        result = run_cli(spec_dir, "build", "cluster.yaml")
    assert_failed(result, 4, "pki/prod is in use by another bundlegen", "wait for that process to finish")


@pytest.mark.parametrize("args", [("plan", "cluster.yaml"), ("build", "cluster.yaml"), ("schema",)])
def test_full_stdout_exits_7_without_traceback(spec_dir: Path, args: tuple[str, ...]) -> None:
    with Path("/dev/full").open("w") as full:
        result = subprocess.run(
            [*BUNDLEGEN_ARGV, *args],
            cwd=spec_dir,
            env=make_environment(),
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            timeout=TIMEOUT,
            check=False,
        )
    assert result.returncode == 7
    assert "Traceback" not in result.stderr


@pytest.mark.parametrize("args", [("schema",), ("plan", "cluster.yaml")])
def test_closed_stdout_pipe_is_not_an_error(spec_dir: Path, args: tuple[str, ...]) -> None:
    read_end, write_end = os.pipe()
    os.close(read_end)
    result = subprocess.run(
        [*BUNDLEGEN_ARGV, *args],
        cwd=spec_dir,
        env=make_environment(),
        stdout=write_end,
        stderr=subprocess.PIPE,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    os.close(write_end)
    assert result.returncode == 0
    assert [line for line in result.stderr.splitlines() if not line.startswith("bundlegen: warning: ")] == []


def start_build(spec_dir: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*DEFAULT_SIGNALS_PREFIX, *BUNDLEGEN_ARGV, "build", "cluster.yaml"],
        cwd=spec_dir,
        env=make_environment(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def wait_until(condition: Callable[[], bool], process: subprocess.Popen[str]) -> None:
    while not condition() and process.poll() is None:
        time.sleep(0.0005)


@pytest.mark.parametrize(
    ("number", "code"), mark_long_except_sample([(signal.SIGTERM, 143), (signal.SIGINT, 130), (signal.SIGHUP, 129)], 1)
)
def test_signal_leaves_no_partial_output(tmp_path: Path, number: signal.Signals, code: int) -> None:
    write_spec(tmp_path, make_spec_data(hosts=20))
    process = start_build(tmp_path)
    wait_until(lambda: any((tmp_path / "out").rglob("*.run")), process)
    process.send_signal(number)
    _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == code, errors
    assert "Traceback" not in errors
    assert_no_files_left(tmp_path / "out")
    assert build_cluster_in_process(tmp_path).is_dir()


def build_on_terminal(spec_dir: Path, **env: str) -> str:
    """Run a build on a pseudo-terminal and return what it displays."""
    controller, terminal = pty.openpty()
    process = subprocess.Popen(
        [*BUNDLEGEN_ARGV, "build", "cluster.yaml"], cwd=spec_dir, env=make_environment(TERM="xterm-256color", **env),
        stdin=terminal, stdout=subprocess.DEVNULL, stderr=terminal,
    )  # fmt: skip
    os.close(terminal)
    output = b""
    while True:
        try:
            block = os.read(controller, 65536)
        except OSError:
            break
        if not block:
            break
        output += block
    os.close(controller)
    assert process.wait(TIMEOUT) == 0
    return output.decode()


@pytest.mark.long("a regression would affect only the progress bar and the colors")
def test_progress_and_color_appear_only_on_terminal(spec_dir: Path) -> None:
    write_spec(spec_dir, make_spec_data(hosts=2))
    output = build_on_terminal(spec_dir)
    assert "generating keys" in output
    assert "\033[33mwarning\033[0m" in output
    shutil.rmtree(spec_dir / "out")
    result = run_cli(spec_dir, "build", "cluster.yaml")
    assert "\033" not in result.stderr + result.stdout
    assert "packing" not in result.stderr
