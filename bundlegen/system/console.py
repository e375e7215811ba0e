"""Terminal output: results on standard output, messages and progress bars on standard error."""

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

_CONTINUATION = "\n    "


def print_stderr(text: str, label: str = "") -> None:
    """Print ``label`` followed by ``text`` on standard error, ignoring write errors.

    Control characters in ``text`` are replaced and continuation lines are indented, so that untrusted text can neither
    control the terminal nor pose as a separate message.
    """
    try:
        print(label + sanitize_text(text).replace("\n", _CONTINUATION), file=sys.stderr, flush=True)
    except OSError:
        sys.stderr = None  # Otherwise Python reports the error again when it flushes the stream at exit.


def ask_confirmation(question: str) -> bool | None:
    """Ask a question to which the default answer is no. Return None if there is no terminal to ask on."""
    if sys.stdin is None or not sys.stdin.isatty() or not _is_stderr_terminal():
        return None
    print(f"{sanitize_text(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    try:
        return sys.stdin.readline().strip().lower() in ("y", "yes")
    except (OSError, UnicodeDecodeError):
        return False


class UrgentWarning(str):
    """The text of a warning that is printed even in quiet mode."""

    __slots__ = ()


class Console:
    """Writer for a command's results and messages.

    A closed pipe (as in ``bundlegen verify ... | head``) does not stop the command, because the caller may depend on
    its exit code.

    Args:
        quiet: Print only errors and requested results.
        json: Guarantee one JSON document on standard output, even if the command fails.
    """

    def __init__(self, *, quiet: bool = False, json: bool = False) -> None:
        self.quiet = quiet
        self._json_pending = json

    def print_result(self, text: str) -> None:
        """Print a result on standard output, even in quiet mode. Control characters are replaced.

        Raises:
            OutputError: Standard output cannot be written, for a reason other than a closed pipe.
        """
        try:
            print(sanitize_text(text), flush=True)
        except BrokenPipeError:
            sys.stdout = None  # This turns print() into a no-op and prevents another error at exit.
        except OSError as error:
            sys.stdout = None  # Otherwise Python reports the error again when it flushes the stream at exit.
            raise OutputError(
                f"cannot write the result to standard output: {error.strerror}", hint="free up disk space and try again"
            ) from error

    def print_summary(self, text: str) -> None:
        """Print a success report on standard output, except in quiet mode."""
        if not self.quiet:
            self.print_result(text)

    def print_json(self, value: Any) -> None:
        """Print ``value`` on standard output as ASCII-only JSON, which is safe for any terminal and encoding."""
        self._json_pending = False
        self.print_result(json.dumps(value, indent=2))

    def print_errors(self, code: int, problems: Sequence[Problem]) -> None:
        """Print errors on standard error, and also as JSON with exit code ``code`` if JSON output is still due."""
        for problem in problems:
            self.print_stderr(str(problem), "bundlegen: error: ")
        if self._json_pending:
            with suppress(OutputError):
                self.print_json({"format": 1, "errors": [problem.to_dict(code) for problem in problems]})

    def print_stderr(self, text: str, label: str = "") -> None:
        """Print ``label`` followed by ``text`` on standard error, even in quiet mode."""
        print_stderr(text, label)

    def info(self, text: str) -> None:
        """Print an informational message on standard error, except in quiet mode."""
        if not self.quiet:
            self.print_stderr(text, "bundlegen: ")

    def warn(self, text: str) -> None:
        """Print a warning on standard error. In quiet mode, only an UrgentWarning is printed."""
        if not self.quiet or isinstance(text, UrgentWarning):
            label = "\033[33mwarning\033[0m" if _is_color_enabled() else "warning"
            self.print_stderr(text, f"bundlegen: {label}: ")

    def progress_bars(self, *, threads: bool = True) -> ProgressBars:
        """Create a progress display, which is visible only on a terminal and not in quiet mode.

        Args:
            threads: Redraw from a background thread. Pass False in a process that forks; the bars are then redrawn
                only when they are updated.
        """
        return ProgressBars(shown=not self.quiet and _is_stderr_terminal(), threads=threads)


class ProgressBars:
    """Progress callback that draws one bar per label on standard error until it is closed."""

    def __init__(self, *, shown: bool, threads: bool) -> None:
        self._shown = shown
        self._threads = threads
        self._bars: dict[str, TaskID] = {}
        self._progress: Progress | None = None

    def close(self) -> None:
        """Remove the bars and ignore further updates, for example before a tool prompts for a passphrase."""
        self._shown = False
        if self._progress is not None:
            self._progress.stop()

    def __call__(self, label: str, done: int, total: int) -> None:
        """Set the bar ``label`` to ``done`` out of ``total``. Raise SignalInterrupt if a signal has arrived."""
        raise_if_interrupted()
        if self._shown:
            self._progress = self._progress or self._start_display()
            if label not in self._bars:
                self._bars[label] = self._progress.add_task(label, total=total)
            self._progress.update(self._bars[label], completed=done, total=total, refresh=not self._threads)

    def _start_display(self) -> Progress:
        """Start rich's progress display. rich is imported here because it is slow to load and often not needed."""
        from rich.console import Console as RichConsole
        from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn

        columns = (TextColumn("{task.description:<20}"), BarColumn(), MofNCompleteColumn())
        terminal = RichConsole(stderr=True, no_color=None if _is_color_enabled() else True)
        progress = Progress(*columns, console=terminal, transient=True, auto_refresh=self._threads)
        progress.start()
        return progress


def _is_stderr_terminal() -> bool:
    return sys.stderr is not None and sys.stderr.isatty()


def _is_color_enabled() -> bool:
    """Return whether standard error is a color terminal and ``NO_COLOR`` (https://no-color.org) is unset or empty."""
    return _is_stderr_terminal() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
