"""Parallel execution in forked processes, so that a crash affects only the item that caused it."""

from __future__ import annotations

import json
import os
import select
import signal
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from bundlegen.system.signals import TERMINATION_SIGNALS, raise_if_interrupted

_Item = TypeVar("_Item")
_MAX_BATCH_SIZE: Final = 8
"""A new worker spends some 50 ms on copying the memory that it writes to, so it handles several items. The limit keeps
its memory from growing."""
_READ_SIZE: Final = 1 << 16


class _Worker(NamedTuple):
    """A running worker, the indexes of the items that it has yet to finish, and its incomplete line of output."""

    pid: int
    indexes: deque[int]
    output: bytearray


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
    pending = deque(range(1, len(items)))
    running: dict[int, _Worker] = {}  # The key is the read end of the worker's result pipe.
    try:
        while pending or running:
            progress(len(items) - len(pending) - sum(len(worker.indexes) for worker in running.values()), len(items))
            while pending and len(running) < processes:
                # Batches shrink toward the end, so that all workers finish at about the same time.
                size = max(1, min(_MAX_BATCH_SIZE, len(pending) // (2 * processes)))
                batch = deque(pending.popleft() for _ in range(size))
                # Signals are blocked until the PID is recorded. Otherwise, the cleanup below could miss this worker.
                previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, TERMINATION_SIGNALS)
                try:
                    pipe, pid = _fork_worker(work, [items[index] for index in batch], running.keys())
                    running[pipe] = _Worker(pid, batch, bytearray())
                finally:
                    signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
            for pipe in select.select([*running], [], [])[0]:
                worker = running[pipe]
                if not _read_results(pipe, worker, results):
                    os.waitpid(running.pop(pipe).pid, 0)
                    os.close(pipe)
                    # If the worker died, only the item that it was working on has failed.
                    pending.extendleft(reversed(list(worker.indexes)[1:]))
    finally:
        for pipe, worker in running.items():
            os.kill(worker.pid, signal.SIGTERM)
            os.close(pipe)
        for worker in running.values():
            os.waitpid(worker.pid, 0)
    return results


def _read_results(pipe: int, worker: _Worker, results: list[Any]) -> bool:
    """Read from a worker's pipe and store the complete lines in ``results``. Return False at the end of the pipe."""
    block = os.read(pipe, _READ_SIZE)
    worker.output.extend(block)
    if b"\n" in block:
        *lines, rest = worker.output.split(b"\n")
        worker.output[:] = rest
        for line in lines:
            results[worker.indexes.popleft()] = json.loads(line)
    return bool(block)


def _fork_worker(work: Callable[[_Item], Any], items: Sequence[_Item], other_pipes: Iterable[int]) -> tuple[int, int]:
    """Fork a process that writes the result for each item to a pipe, as one line of JSON.

    Returns:
        The read end of the pipe, and the PID.
    """
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid:
        os.close(write_end)
        return read_end, pid
    exit_code = 1
    try:
        # Without these read ends, a write fails if the parent was killed, which stops the batch.
        for pipe in (read_end, *other_pipes):
            os.close(pipe)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, TERMINATION_SIGNALS)
        with os.fdopen(write_end, "wb") as stream:
            for item in items:
                raise_if_interrupted()
                stream.write(json.dumps(work(item)).encode() + b"\n")
                stream.flush()
        exit_code = 0
    finally:
        os._exit(exit_code)  # Skip the inherited cleanup handlers, which belong to the parent.
