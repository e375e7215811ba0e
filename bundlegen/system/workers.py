"""Parallel execution with one process per item, so that a crash or high memory use affects only that item."""

from __future__ import annotations

import json
import os
import select
import signal
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from bundlegen.system.signals import TERMINATION_SIGNALS

_Item = TypeVar("_Item")


def available_cpu_count() -> int:
    """Return the number of CPUs that this process may run on."""
    if not hasattr(os, "sched_getaffinity"):  # macOS lacks it.
        return os.cpu_count() or 1
    return len(os.sched_getaffinity(0))


def run_in_processes(
    work: Callable[[_Item], Any],
    items: Sequence[_Item],
    processes: int,
    progress: Callable[[int, int], None] = lambda _done, _total: None,
) -> list[Any]:
    """Call ``work`` for each item in parallel, and return the results in the order of the items.

    The first item is handled in the current process, so that the forked workers inherit its imports and caches. An
    exception from that first call propagates.

    Args:
        work: The function to call. Its result must be serializable as JSON.
        items: The arguments, one for each call.
        processes: The maximum number of workers that run at the same time.
        progress: A callback that receives the number of finished items and the total.

    Returns:
        One result per item. The result is None if the worker raised an exception or was killed.
    """
    results = [work(item) for item in items[:1]]
    results += [None] * (len(items) - 1)
    running: dict[int, tuple[int, int]] = {}  # Maps a worker's result pipe to its PID and the index of its item.
    started_count = finished_count = 1
    try:
        while finished_count < len(items):
            progress(finished_count, len(items))
            while started_count < len(items) and len(running) < processes:
                # Signals are blocked until the PID is recorded. Otherwise, the cleanup below could miss this worker.
                previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, TERMINATION_SIGNALS)
                try:
                    pipe, pid = _fork_worker(work, items[started_count])
                    running[pipe] = pid, started_count
                finally:
                    signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
                started_count += 1
            for pipe in select.select([*running], [], [])[0]:
                pid, index = running[pipe]
                with os.fdopen(pipe, "rb", closefd=False) as stream:
                    content = stream.read()
                _, status = os.waitpid(pid, 0)
                os.close(pipe)
                del running[pipe]
                results[index] = json.loads(content) if status == 0 else None
                finished_count += 1
    finally:
        for pid, _ in running.values():
            os.kill(pid, signal.SIGTERM)
        for pid, _ in running.values():
            os.waitpid(pid, 0)
    return results


def _fork_worker(work: Callable[[_Item], Any], item: _Item) -> tuple[int, int]:
    """Fork a process that writes ``work(item)`` to a pipe as JSON, and return the pipe's read end and the PID."""
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid:
        os.close(write_end)
        return read_end, pid
    exit_code = 1
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, TERMINATION_SIGNALS)
        with os.fdopen(write_end, "wb") as stream:
            stream.write(json.dumps(work(item)).encode())
        exit_code = 0
    finally:
        os._exit(exit_code)  # Skip the inherited cleanup handlers, which belong to the parent.
