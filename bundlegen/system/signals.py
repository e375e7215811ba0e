"""Conversion of termination signals into an exception, so that cleanup code removes partial output."""

from __future__ import annotations

import signal
import sys
from types import FrameType
from typing import ClassVar, Final, NoReturn

from bundlegen.errors import EXIT_INTERRUPTED

# Windows has no SIGHUP, and this module must load there so that bundlegen can report that it needs Linux.
TERMINATION_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, *([signal.SIGHUP] if hasattr(signal, "SIGHUP") else []))


class SignalInterrupt(BaseException):
    """A termination signal was received. ``code`` is the status to exit with."""

    def __init__(self, code: int) -> None:
        super().__init__()
        self.code = code


class SignalGuard:
    """Context manager in which SIGINT, SIGTERM and SIGHUP raise SignalInterrupt.

    A library may swallow or wrap that exception, so the signal is also recorded. After a signal, any exception that
    leaves the context is replaced by SignalInterrupt, and :func:`raise_if_interrupted` raises it again.
    """

    _exit_code: ClassVar = 0
    """The exit code for the signal that was received, or 0 if there was none."""

    def __enter__(self) -> None:
        SignalGuard._exit_code = 0
        self._previous_hook = sys.unraisablehook
        sys.unraisablehook = self._report_unraisable
        self._previous_handlers = {}
        try:
            for number in TERMINATION_SIGNALS:
                if signal.getsignal(number) is not signal.SIG_IGN:
                    self._previous_handlers[number] = signal.signal(number, self._handle_signal)
        except ValueError:
            # Only the main thread can install handlers. Some tests call bundlegen from another thread.
            self._previous_handlers = {}

    def __exit__(self, _error_class: object, error: BaseException | None, _traceback: object) -> None:
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        sys.unraisablehook = self._previous_hook
        if error is not None and not isinstance(error, SignalInterrupt):
            raise_if_interrupted()

    def _report_unraisable(self, unraisable: sys.UnraisableHookArgs) -> None:
        """Report an exception that a finalizer or an extension module had to discard, unless a signal has arrived."""
        if not SignalGuard._exit_code:
            self._previous_hook(unraisable)

    @staticmethod
    def _handle_signal(number: int, _frame: FrameType | None) -> NoReturn:
        """Record the signal and raise SignalInterrupt. Further signals are ignored, so that cleanup can finish."""
        for other in TERMINATION_SIGNALS:
            signal.signal(other, signal.SIG_IGN)
        SignalGuard._exit_code = EXIT_INTERRUPTED if number == signal.SIGINT else 128 + number
        raise SignalInterrupt(SignalGuard._exit_code)


def raise_if_interrupted() -> None:
    """Raise SignalInterrupt if a termination signal was received. Long-running jobs call this between steps."""
    if SignalGuard._exit_code:
        raise SignalInterrupt(SignalGuard._exit_code)
