"""Exit status after a signal, even if the interrupted code catches the exception."""

from __future__ import annotations

import signal
import sys
import weakref
from collections.abc import Callable, Iterator

import pytest

from bundlegen import cli
from bundlegen.errors import UsageError
from bundlegen.system.console import Console


def raise_signal_in_library(number: int, handler: Callable[[], None]) -> None:
    """Raise a signal inside code that catches every exception and then calls ``handler``."""
    try:
        signal.raise_signal(number)
    except BaseException:  # pydantic does this.
        handler()


def ignore() -> None:
    pass


def raise_runtime_error() -> None:
    raise RuntimeError("cannot build the validator")


def raise_usage_error() -> None:
    raise UsageError("cannot read it")


@pytest.fixture(autouse=True)
def _default_signal_handlers() -> Iterator[None]:
    """Reset the handlers, because SIGHUP is ignored if pytest runs under nohup."""
    before = {
        number: signal.signal(number, signal.SIG_DFL) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    }
    yield
    for number, previous in before.items():
        signal.signal(number, previous)


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143), (signal.SIGHUP, 129)])
@pytest.mark.parametrize("handler", [ignore, raise_runtime_error, raise_usage_error])
def test_signal_caught_by_a_library_still_ends_the_run(
    number: int, code: int, handler: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    continued = []

    def run_command(*_arguments: object) -> int:
        raise_signal_in_library(number, handler)
        Console().show_progress("making keys", 1, 2)
        continued.append(True)
        return 0

    before = signal.getsignal(number)
    monkeypatch.setattr(cli, "_run", run_command)
    assert cli.main([]) == code
    assert continued == []
    assert signal.getsignal(number) == before
    monkeypatch.setattr(cli, "_run", lambda *_arguments: 0)
    assert cli.main([]) == 0  # The signal does not affect the next run in this process.


@pytest.mark.parametrize(
    ("finalizer", "code", "reported"),
    [
        pytest.param(lambda: signal.raise_signal(signal.SIGTERM), 143, [], id="signal"),
        pytest.param(raise_runtime_error, 0, [RuntimeError], id="bug"),
    ],
)
def test_exception_that_cannot_propagate_is_reported_unless_it_is_a_signal(finalizer, code, reported, monkeypatch):
    def run_command(*_arguments):
        weakref.finalize(set(), finalizer)  # Nothing refers to the set, so the finalizer runs at once.
        Console().show_progress("making keys", 1, 2)
        return 0

    reports = []
    monkeypatch.setattr(sys, "unraisablehook", reports.append)
    monkeypatch.setattr(cli, "_run", run_command)
    assert cli.main([]) == code
    assert [report.exc_type for report in reports] == reported
    assert sys.unraisablehook == reports.append
