"""Threads for work on large files. Hashing, compression and file I/O release Python's global interpreter lock."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final, TypeVar

_MAX_THREADS: Final = 8
"""Each thread holds some MiB of buffers, and more of them would wait for the disk."""

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")


def _count_threads() -> int:
    return min(os.cpu_count() or 1, _MAX_THREADS)


@contextmanager
def open_thread_pool() -> Iterator[ThreadPoolExecutor]:
    """Provide one thread for each CPU. Work that has not started when the block ends is dropped."""
    pool = ThreadPoolExecutor(_count_threads())
    try:
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)


def map_ahead(pool: ThreadPoolExecutor, work: Callable[[_Item], _Result], items: Iterable[_Item]) -> Iterator[_Result]:
    """Work like ``pool.map``, but take only as many ``items`` as keep the threads busy, to bound the memory."""
    running: deque[Future[_Result]] = deque()
    for item in items:
        running.append(pool.submit(work, item))
        if len(running) > _count_threads():
            yield running.popleft().result()
    while running:
        yield running.popleft().result()
