"""Signals that end a run, as an exception, so that what is half-made is removed on the way out."""

from __future__ import annotations

import signal
from types import FrameType
from typing import ClassVar, Final, NoReturn

from bundlegen.errors import EXIT_INTERRUPTED


class SignalInterrupt(BaseException):
    """A signal asked the run to end; everything on the way out tidies up."""

    def __init__(self, code: int) -> None:
        super().__init__()
        self.code = code


class SignalGuard:
    """A context in which a signal that ends a run raises Stopped, so that what is half-made is removed.

    Any library may catch Stopped where it is raised. So the signal is noted too: every error that leaves the context
    after it leaves as Stopped, and :func:`stop_if_asked` raises it again.
    """

    _NUMBERS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    _code: ClassVar = 0
    """The exit code that the signal asked for; 0 before one."""

    def __enter__(self) -> None:
        SignalGuard._code = 0
        self._before = {}
        try:
            for number in self._NUMBERS:
                if signal.getsignal(number) is not signal.SIG_IGN:
                    self._before[number] = signal.signal(number, self._stop)
        except ValueError:
            # Not the main thread, as in some tests: there are no signals to care for.
            self._before = {}

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
        if error is not None and not isinstance(error, SignalInterrupt):
            raise_if_interrupted()

    @staticmethod
    def _stop(number: int, _frame: FrameType | None) -> NoReturn:
        for other in SignalGuard._NUMBERS:
            signal.signal(other, signal.SIG_IGN)
        SignalGuard._code = EXIT_INTERRUPTED if number == signal.SIGINT else 128 + number
        raise SignalInterrupt(SignalGuard._code)


def raise_if_interrupted() -> None:
    """Raises Stopped if a signal came before. Long jobs call it between two steps."""
    if SignalGuard._code:
        raise SignalInterrupt(SignalGuard._code)
