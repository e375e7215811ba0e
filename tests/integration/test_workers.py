"""Parallel execution in forked workers."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from bundlegen.system.workers import run_in_processes

SLOW_PARENT = """
import os, time
from bundlegen.system.signals import SignalGuard
from bundlegen.system.workers import run_in_processes

def work(item):
    if item:
        try:
            os.write(1, b"started\\n")
            time.sleep(60)
        finally:
            os.write(1, b"cleaned\\n")

with SignalGuard():
    run_in_processes(work, range(6), 2)
"""


def work(item: int) -> str:
    if item == -1:
        os.kill(os.getpid(), signal.SIGKILL)
    if item == 11:
        raise RuntimeError
    return f"{item}\n" * 40_000  # This is more than a pipe holds.


def test_exception_loses_only_its_own_item() -> None:
    assert run_in_processes(work, range(30), 2) == [None if item == 11 else work(item) for item in range(30)]


def test_killed_worker_keeps_the_finished_results() -> None:
    assert run_in_processes(work, [0, 1, -1, 2], 1) == [work(0), work(1), None, None]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_workers_clean_up_and_start_nothing_else_when_the_parent_is_ended(number: int) -> None:
    command = [sys.executable, "-c", SLOW_PARENT]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as parent:
        assert parent.stdout is not None
        assert [parent.stdout.readline() for _ in range(2)] == [b"started\n"] * 2
        parent.send_signal(number)
        # The pipe ends only when the last worker has exited.
        assert parent.communicate(timeout=30)[0] == b"cleaned\n" * 2
