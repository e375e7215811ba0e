"""The line that shows on a terminal how far a command is, or that a silent one is still working.

A timer signal draws it instead of a thread, because some commands fork worker processes.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from types import FrameType
from typing import Final

_DELAY: float = 2
"""The seconds of silence after which the line appears. It is then updated twice in each such period."""
_BAR_WIDTH: Final = 24


@dataclass
class _Indicator:
    descriptor: int = -1
    columns: int = 0
    silent_seconds: float = 0
    pause_count: int = 0
    bar: str = ""
    drawn: str = ""

    def tick(self, _signal_number: int, _frame: FrameType | None) -> None:
        self.silent_seconds += _DELAY / 2
        self.draw()

    def draw(self) -> None:
        text = f"  {self.bar or 'working'} ({self.silent_seconds:.0f} s)"[: self.columns - 1]
        if not self.pause_count and (self.bar or self.silent_seconds >= _DELAY) and text != self.drawn:
            self._write(f"\r{text.ljust(len(self.drawn))}")
            self.drawn = text

    def erase(self) -> None:
        if self.drawn:
            self._write(f"\r{' ' * len(self.drawn)}\r")
            self.drawn = ""

    def _write(self, text: str) -> None:
        # Python's buffered streams cannot be used in a signal handler.
        with suppress(OSError):
            os.write(self.descriptor, text.encode())


_indicator: Final = _Indicator()


@contextmanager
def show_activity(columns: int) -> Iterator[None]:
    """Show the line in the block, if standard error is a terminal. ``columns`` is its width, or else 0."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if not columns or not is_main_thread or not hasattr(signal, "setitimer"):
        yield
        return
    _indicator.descriptor, _indicator.columns, _indicator.silent_seconds = sys.stderr.fileno(), columns, 0
    previous_handler = signal.signal(signal.SIGALRM, _indicator.tick)
    signal.setitimer(signal.ITIMER_REAL, _DELAY / 2, _DELAY / 2)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)
        _indicator.erase()
        _indicator.descriptor, _indicator.bar = -1, ""


def show_progress(label: str, done: int, total: int) -> None:
    """Put a bar in the line, until ``done`` reaches ``total``. This has no effect outside :func:`show_activity`."""
    if done >= total:
        _indicator.bar = ""
        _indicator.erase()
    elif _indicator.descriptor >= 0:
        _indicator.bar = f"{label:<20} [{'#' * (_BAR_WIDTH * done // total):<{_BAR_WIDTH}}] {done}/{total}"
        _indicator.draw()


@contextmanager
def pause_activity() -> Iterator[None]:
    """Hide the line while the block uses the terminal, for example to prompt."""
    _indicator.pause_count += 1
    try:
        _indicator.erase()
        yield
    finally:
        _indicator.silent_seconds = 0
        _indicator.pause_count -= 1
