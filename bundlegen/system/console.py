"""Terminal output: results on standard output, messages and progress bars on standard error."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from typing import Any, Final, TextIO

from bundlegen.errors import OutputError, Problem
from bundlegen.system import prose
from bundlegen.system.activity import pause_activity, show_activity, show_progress
from bundlegen.system.signals import raise_if_interrupted
from bundlegen.system.text import pluralize, sanitize_line, sanitize_text

_INDENT: Final = "    "
_JSON_MARK: Final = json.dumps(prose.COMMAND_MARK).strip('"')
_DEFAULT_WIDTH: Final = 80
_BOLD: Final = "1"
_LABEL_COLORS: Final = {"error": "1;31", "warning": "33"}


def print_stderr(text: str, label: str = "") -> None:
    """Print ``label`` followed by ``text`` on standard error, ignoring write errors.

    Control characters in ``text`` are replaced and continuation lines are indented, so that untrusted text can neither
    control the terminal nor pose as a separate message.
    """
    text = sanitize_text(text)
    if width := get_terminal_width(sys.stderr):
        message = "\n".join(prose.render_message(label, text, width, _INDENT))
    else:
        message = label + prose.remove_marks(text).replace("\n", f"\n{_INDENT}")
    for word, color in _LABEL_COLORS.items():
        if word in label:
            message = message.replace(word, _apply_style(word, color, sys.stderr), 1)
    try:
        with pause_activity():
            print(message, file=sys.stderr, flush=True)
    except OSError:
        sys.stderr = None  # Otherwise Python reports the error again when it flushes the stream at exit.


def ask_confirmation(question: str) -> bool | None:
    """Ask a question to which the default answer is no. Return None if there is no terminal to ask on."""
    width = get_terminal_width(sys.stderr)
    if sys.stdin is None or not sys.stdin.isatty() or not width:
        return None
    lines = prose.render_lines(f"{sanitize_text(question)} [y/N]".split("\n"), width)
    with pause_activity():
        print("\n".join(lines), end=" ", file=sys.stderr, flush=True)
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
        self._step_headings: list[str] = []
        self._warning_count = 0

    def print_result(self, text: str) -> None:
        """Print data, such as a script or a diff, on standard output without laying it out, even in quiet mode.

        Control characters are replaced.

        Raises:
            OutputError: Standard output cannot be written, for a reason other than a closed pipe.
        """
        self._write(sanitize_text(text))

    def print_report(self, text: str | Iterable[str]) -> None:
        """Print prose, steps and tables on standard output, even in quiet mode.

        A terminal gets the layout of :mod:`bundlegen.system.prose`, and a pipe gets the lines as they are.

        Args:
            text: The text, or its lines.
        """
        parts = [text] if isinstance(text, str) else text
        lines = [
            prose.Remark(line) if isinstance(part, prose.Remark) else line
            for part in parts
            for line in sanitize_text(part).split("\n")
        ]
        if width := get_terminal_width(sys.stdout):
            self._step_headings = [line for line in lines if prose.STEP_HEADING.match(line)]
            numbers = {heading.partition(" ")[0] for heading in self._step_headings}
            lines = [_highlight_step_number(line, numbers) for line in prose.render_lines(lines, width)]
        self._write("\n".join(lines))

    def print_summary(self, text: str | Iterable[str]) -> None:
        """Print the report of a success like :meth:`print_report`, except in quiet mode."""
        if not self.quiet:
            self.print_report(text)

    def print_closing(self, result: str) -> None:
        """End a long output on a terminal with ``result`` and the first step, because its start has scrolled away."""
        width = get_terminal_width(sys.stdout)
        if self.quiet or not width:
            return
        if self._warning_count:
            result += f" See {pluralize(self._warning_count, 'warning')} above."
        lines = [sanitize_line(result)]
        if self._step_headings:
            number, sentence, *_ = self._step_headings[0].split(". ")
            last_number = self._step_headings[-1].partition(".")[0]
            lines.append(f"Next is step {number} of {last_number}, above: {sentence.rstrip('.:')}.")
        self._write("\n" + _apply_style("\n".join(prose.render_lines(lines, width)), _BOLD, sys.stdout))

    def _write(self, text: str) -> None:
        try:
            with pause_activity():
                print(prose.remove_marks(text), flush=True)
        except UnicodeEncodeError:
            encoding = sys.stdout.encoding
            self._write(text.encode(encoding, "backslashreplace").decode(encoding))
        except BrokenPipeError:
            sys.stdout = None  # This turns print() into a no-op and prevents another error at exit.
        except OSError as error:
            sys.stdout = None  # Otherwise Python reports the error again when it flushes the stream at exit.
            raise OutputError(
                f"cannot write the result to standard output: {error.strerror}", hint="free up disk space and try again"
            ) from error

    def print_json(self, value: Any) -> None:
        """Print ``value`` on standard output as ASCII-only JSON, which is safe for any terminal and encoding."""
        self._json_pending = False
        self.print_result(json.dumps(value, indent=2).replace(_JSON_MARK, ""))

    def print_errors(self, code: int, problems: Sequence[Problem]) -> None:
        """Print errors on standard error, and also as JSON with exit code ``code`` if JSON output is still due."""
        for problem in problems:
            text = str(problem)
            if problem.hint and get_terminal_width(sys.stderr):
                # Without the parentheses, a command at the end of the hint can be copied with its line.
                text = f"{problem._replace(hint='')}\n{problem.hint}"
            self.print_stderr(text, "bundlegen: error: ")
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
            self._warning_count += 1
            self.print_stderr(text, "bundlegen: warning: ")

    def show_activity(self) -> AbstractContextManager[None]:
        """Return a context in which a terminal shows that the command is working, whenever it is silent for long."""
        return show_activity(0 if self.quiet else get_terminal_width(sys.stderr))

    def show_progress(self, label: str, done: int, total: int, /) -> None:
        """Show a bar on a terminal, except in quiet mode. Raise SignalInterrupt if a signal has arrived."""
        raise_if_interrupted()
        show_progress(label, done, total)


def get_terminal_width(stream: TextIO | None) -> int:
    """Return the number of columns if ``stream`` is a terminal, else 0. ``COLUMNS`` takes precedence."""
    if stream is None or not stream.isatty():
        return 0
    with suppress(ValueError):
        if (columns := int(os.environ.get("COLUMNS", ""))) > 0:
            return columns
    with suppress(OSError):
        # A serial console reports a width of 0.
        return os.get_terminal_size(stream.fileno()).columns or _DEFAULT_WIDTH
    return _DEFAULT_WIDTH


def _highlight_step_number(line: str, numbers: set[str]) -> str:
    number, _, text = line.partition(" ")
    return f"{_apply_style(number, _BOLD, sys.stdout)} {text}" if number in numbers else line


def _apply_style(text: str, style: str, stream: TextIO | None) -> str:
    return f"\033[{style}m{text}\033[0m" if _has_color(stream) else text


def _has_color(stream: TextIO | None) -> bool:
    """Return whether ``stream`` is a color terminal and ``NO_COLOR`` (https://no-color.org) is unset or empty."""
    is_terminal = stream is not None and stream.isatty()
    return is_terminal and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
