"""The line that shows on a terminal that a silent command is still working.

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


@dataclass
class _Indicator:
    descriptor: int = -1
    silent_seconds: float = 0
    pause_count: int = 0
    drawn_width: int = 0

    def draw(self, _signal_number: int, _frame: FrameType | None) -> None:
        self.silent_seconds += _DELAY / 2
        if not self.pause_count and self.silent_seconds >= _DELAY:
            text = f"  working ({self.silent_seconds:.0f} s)"
            self.drawn_width = len(text)
            self._write(f"\r{text}")

    def erase(self) -> None:
        if self.drawn_width:
            self._write(f"\r{' ' * self.drawn_width}\r")
            self.drawn_width = 0

    def _write(self, text: str) -> None:
        # Python's buffered streams cannot be used in a signal handler.
        with suppress(OSError):
            os.write(self.descriptor, text.encode())


_indicator: Final = _Indicator()


@contextmanager
def show_activity() -> Iterator[None]:
    """Show the line during every silence in the block, if standard error is a terminal."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if sys.stderr is None or not sys.stderr.isatty() or not is_main_thread or not hasattr(signal, "setitimer"):
        yield
        return
    _indicator.descriptor, _indicator.silent_seconds = sys.stderr.fileno(), 0
    previous_handler = signal.signal(signal.SIGALRM, _indicator.draw)
    signal.setitimer(signal.ITIMER_REAL, _DELAY / 2, _DELAY / 2)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)
        _indicator.erase()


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
