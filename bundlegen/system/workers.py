"""Parallel execution in forked processes, so that a crash affects only the item that caused it."""

from __future__ import annotations

import json
import multiprocessing
import os
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Any, TypeVar

from bundlegen.system.signals import SignalInterrupt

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
    pending = deque(range(1, len(items)))
    context = multiprocessing.get_context("fork")
    running: dict[Connection, tuple[int, BaseProcess]] = {}
    try:
        while pending or running:
            progress(len(items) - len(pending) - len(running), len(items))
            while pending and len(running) < processes:
                index = pending.popleft()
                reader, writer = context.Pipe(duplex=False)
                worker = context.Process(target=_send_result, args=(work, items[index], reader, writer))
                worker.start()
                running[reader] = (index, worker)
                writer.close()
            ready = wait(running)
            for reader in [reader for reader in running if reader in ready]:
                index, finished = running.pop(reader)
                # The pipe ends without a complete result if the worker failed.
                with reader, suppress(EOFError, OSError):
                    results[index] = json.loads(reader.recv_bytes())
                finished.join()
    finally:
        for unfinished in multiprocessing.active_children():
            unfinished.terminate()
        for unfinished in multiprocessing.active_children():
            unfinished.join()
    return results


def _send_result(work: Callable[[_Item], Any], item: _Item, reader: Connection, writer: Connection) -> None:
    """Write the result for ``item`` as JSON. A failure is silent, because the parent reports the missing result."""
    # Without this read end, the write fails instead of blocking if the parent was killed.
    reader.close()
    with suppress(Exception, SignalInterrupt):
        writer.send_bytes(json.dumps(work(item)).encode())
