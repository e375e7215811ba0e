"""Work spread over processes, one for each piece: a piece that fails, or needs much memory, harms no other."""

from __future__ import annotations

import json
import os
import select
import signal
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

_Item = TypeVar("_Item")
_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def available_cpu_count() -> int:
    """How many this process may use."""
    return len(os.sched_getaffinity(0))


def run_in_processes(
    work: Callable[[_Item], Any],
    items: Sequence[_Item],
    processes: int,
    step: Callable[[int, int], None] = lambda _done, _total: None,
) -> list[Any]:
    """What ``work`` says of each item, as JSON; None if it raised an error or its process was killed.

    The first item is done here, so that the other processes, copies of this one, have ready what all items need.
    ``step`` is told of the progress.
    """
    answers = [work(item) for item in items[:1]]
    answers += [None] * (len(items) - 1)
    running: dict[int, tuple[int, int]] = {}  # by the pipe that it answers through: process and item
    begun = done = 1
    try:
        while done < len(items):
            step(done, len(items))
            while begun < len(items) and len(running) < processes:
                # a signal waits until the new process is known, or nobody would end that
                before = signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING)
                try:
                    pipe, process = _start(work, items[begun])
                    running[pipe] = process, begun
                finally:
                    signal.pthread_sigmask(signal.SIG_SETMASK, before)
                begun += 1
            for pipe in select.select([*running], [], [])[0]:
                process, number = running[pipe]
                with os.fdopen(pipe, "rb", closefd=False) as stream:
                    content = stream.read()
                _, status = os.waitpid(process, 0)
                os.close(pipe)
                del running[pipe]
                answers[number] = json.loads(content) if status == 0 else None
                done += 1
    finally:
        for process, _ in running.values():
            os.kill(process, signal.SIGTERM)
        for process, _ in running.values():
            os.waitpid(process, 0)
    return answers


def _start(work: Callable[[_Item], Any], item: _Item) -> tuple[int, int]:
    """A process that does the work: the pipe that it answers through, and its number."""
    reading, writing = os.pipe()
    process = os.fork()
    if process:
        os.close(writing)
        return reading, process
    code = 1
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _ENDING)
        with os.fdopen(writing, "wb") as stream:
            stream.write(json.dumps(work(item)).encode())
        code = 0
    finally:
        os._exit(code)  # what this process has inherited is the other's to tidy up
