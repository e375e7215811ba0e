"""Parallel execution in forked processes."""

from __future__ import annotations

import json
import multiprocessing
import os
import signal
import threading
from collections.abc import Callable, Sequence
from concurrent import futures
from typing import Any, Final, TypeVar

from bundlegen.system.signals import TERMINATION_SIGNALS, SignalGuard, SignalInterrupt, raise_if_interrupted

_Item = TypeVar("_Item")
_inherited_work: Final[list[Callable[[Any], Any]]] = []
"""In a worker, the function to call. It arrives with the fork, so it need not be picklable."""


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
        processes: The maximum number of workers.
        progress: A callback that receives the number of finished items and the total.

    Returns:
        One result per item. It is None if the call raised an exception, or if a worker was killed before it finished.
    """
    results = [work(item) for item in items[:1]]
    if len(items) <= 1:
        return results
    context = multiprocessing.get_context("fork")
    with futures.ProcessPoolExecutor(min(processes, len(items) - 1), context, _prepare_worker, (work,)) as pool:
        try:
            calls = [pool.submit(_call, item) for item in items[1:]]
            progress(1, len(items))
            for done, _ in enumerate(futures.as_completed(calls), start=2):
                progress(done, len(items))
        except BaseException:
            for worker in multiprocessing.active_children():
                worker.terminate()
            raise
    return results + [None if call.exception() else json.loads(call.result()) for call in calls]


def _prepare_worker(work: Callable[[Any], Any]) -> None:
    """Let a signal end an idle worker, and send one if the parent is killed. The pool would wait for it forever."""

    def follow_parent() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            os.kill(os.getpid(), signal.SIGTERM)

    _inherited_work.append(work)
    for number in TERMINATION_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
    threading.Thread(target=follow_parent, daemon=True).start()


def _call(item: Any) -> str:
    """Do the work. After a signal, let it clean up, and exit before the pool can hand over another item."""
    try:
        with SignalGuard():
            result = _inherited_work[-1](item)
            raise_if_interrupted()
    except SignalInterrupt as interrupt:
        os._exit(interrupt.code)
    return json.dumps(result)
