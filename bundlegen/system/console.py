"""What people see: results on standard output, progress and messages on standard error, colours only where wanted."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from bundlegen.errors import OutputError, Problem
from bundlegen.system.signals import raise_if_interrupted
from bundlegen.system.text import sanitize_text

if TYPE_CHECKING:
    from rich.progress import Progress, TaskID

_FURTHER = "\n    "


def print_stderr(text: str, label: str = "") -> None:
    """A message on standard error, after its label, if anybody still reads that. Text from elsewhere cannot steer the
    terminal, or look like a message of its own."""
    try:
        print(label + sanitize_text(text).replace("\n", _FURTHER), file=sys.stderr, flush=True)
    except OSError:
        sys.stderr = None  # Python would complain once more at exit


class Console:
    """The two streams. ``quiet`` leaves out all but errors and what was asked for. ``json``: a program reads standard
    output, and gets one answer there, also on failure.

    If a reader has gone (``| head``), the command still goes on to its end: its exit code is a verdict.
    """

    def __init__(self, *, quiet: bool = False, json: bool = False) -> None:
        self.quiet = quiet
        self._owes_answer = json

    def print_result(self, text: str) -> None:
        """What was asked for, but for what could steer a terminal. Raises OutputError if standard output takes no
        more."""
        try:
            print(sanitize_text(text), flush=True)
        except BrokenPipeError:
            sys.stdout = None  # print then does nothing, and Python does not complain at exit
        except OSError as error:
            sys.stdout = None  # Python would complain once more at exit
            raise OutputError(
                f"cannot write the result to standard output: {error.strerror}", hint="free some space and try again"
            ) from error

    def print_summary(self, text: str) -> None:
        """What was done, where it went well. Raises as result."""
        if not self.quiet:
            self.print_result(text)

    def print_json(self, value: Any) -> None:
        """A result as JSON, in ASCII: no terminal is steered by it, and no encoding is in its way. Raises as result."""
        self._owes_answer = False
        self.print_result(json.dumps(value, indent=2))

    def print_errors(self, code: int, problems: Sequence[Problem]) -> None:
        """What was wrong, where the command ends with ``code``."""
        for each in problems:
            self.print_stderr(str(each), "bundlegen: error: ")
        if self._owes_answer:
            with suppress(OutputError):
                self.print_json({"format": 1, "errors": [each.to_dict(code) for each in problems]})

    def print_stderr(self, text: str, label: str = "") -> None:
        """A message, after its label."""
        print_stderr(text, label)

    def info(self, text: str) -> None:
        """Something worth knowing."""
        if not self.quiet:
            self.print_stderr(text, "bundlegen: ")

    def warn(self, text: str) -> None:
        """Something to look at."""
        if not self.quiet:
            label = "\033[33mwarning\033[0m" if _colour() else "warning"
            self.print_stderr(text, f"bundlegen: {label}: ")

    def progress_bars(self, *, threads: bool = True) -> ProgressBars:
        """The progress of a long job: a bar per step on a terminal. Without ``threads``, it is drawn only when it is
        told something."""
        return ProgressBars(shown=not self.quiet and _on_a_terminal(), threads=threads)


class ProgressBars:
    """Shows how far each step is: called with (what, done, total), until it is closed."""

    def __init__(self, *, shown: bool, threads: bool) -> None:
        self._shown = shown
        self._threads = threads
        self._bars: dict[str, TaskID] = {}
        self._progress: Progress | None = None

    def close(self) -> None:
        """No more bars: the command ends, or somebody else is about to use the terminal."""
        self._shown = False
        if self._progress is not None:
            self._progress.stop()

    def __call__(self, what: str, done: int, total: int) -> None:
        raise_if_interrupted()
        if self._shown:
            self._progress = self._progress or self._start()
            if what not in self._bars:
                self._bars[what] = self._progress.add_task(what, total=total)
            self._progress.update(self._bars[what], completed=done, total=total, refresh=not self._threads)

    def _start(self) -> Progress:
        from rich.console import Console as RichConsole
        from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn

        columns = (TextColumn("{task.description:<20}"), BarColumn(), MofNCompleteColumn())
        terminal = RichConsole(stderr=True, no_color=None if _colour() else True)
        progress = Progress(*columns, console=terminal, transient=True, auto_refresh=self._threads)
        progress.start()
        return progress


def _on_a_terminal() -> bool:
    return sys.stderr is not None and sys.stderr.isatty()


def _colour() -> bool:
    """Colours by https://no-color.org, and only on a terminal."""
    return _on_a_terminal() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
