"""Parallel execution in forked workers."""

from __future__ import annotations

import os
import signal

from bundlegen.system.workers import run_in_processes


def test_failed_worker_loses_only_its_own_item() -> None:
    def work(item: int) -> str:
        if item == 2:
            os.kill(os.getpid(), signal.SIGKILL)
        if item == 11:
            raise RuntimeError
        return f"{item}\n" * 40_000  # This is more than a pipe holds.

    expected = [None if item in (2, 11) else f"{item}\n" * 40_000 for item in range(30)]
    assert run_in_processes(work, range(30), 2) == expected
