"""The layout of prose, steps, tables and commands on a terminal. No I/O.

Commands write their output as plain lines, which a pipe receives as they are. On a terminal, the form of a line decides
how it is shown:

* A line that starts with a space is a command, and is never changed. :class:`Remark` marks indented prose.
* A line that starts with a number and a period begins a step, and gets a blank line before it.
* A line with a gap of two spaces is a row of a table, which breaks between its cells or inside the last one.
* Any other line is a paragraph. It is wrapped, but never between backticks or inside a marked command.

A command is marked where it is written, with :func:`mark_command`, and carries its marks through any message that
includes it. Only the console removes them. Nothing else is taken for a command, except a pointer to bundlegen's help,
because a paragraph can quote the user or another tool.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

STEP_HEADING: Final = re.compile(r"\d+\. (?=\S)")

_MARK_NUMBER: Final = hash(repr(object()))
COMMAND_MARK: Final = "".join(chr(0xFDD0 + (_MARK_NUMBER >> shift & 31)) for shift in range(0, 60, 5))
"""What precedes and follows a command: Unicode noncharacters that differ in every run, so that no input contains them.

Python seeds ``hash`` at random. Forked workers inherit the value. It is never printed or stored.
"""
MARKED_COMMAND: Final = re.compile(f"{COMMAND_MARK}(.*?){COMMAND_MARK}")

_HELP_POINTER: Final = re.compile(r"bundlegen (?:help(?: [\w./-]*\w)?|(?:[a-z-]+ )?--(?:help|version))")
_CODE_SPAN: Final = re.compile(r"`[^`]+`")
_LAST_COMMAND_IN_PARENTHESES: Final = re.compile(r" \(((?:[^()]|\([^()]*\))*\0\S*)\)$")
_CELL: Final = re.compile(r" *\S.*?  +")
_LAST_CELL: Final = re.compile(r".*\S {2,}(?=\S)")
_LIST_MARKER: Final = re.compile(r" *(?:\* |\d+\. )?")
_MIN_CELL_WIDTH: Final = 24
_GLUE: Final = "\0"
"""Stands for a space at which no line may break. Text that has been sanitized cannot contain it."""
_PROTECT: Final = str.maketrans(" `()", "\0\1\2\3")
"""Hides the characters of a command that have a meaning in a paragraph."""
_RESTORE: Final = str.maketrans("\0\1\2\3", " `()")


def mark_command(command: str) -> str:
    """Return ``command`` for use in a message, where a terminal keeps it on one line.

    Marked commands that are joined by ``&&`` count as one.
    """
    return "\n".join(f"{COMMAND_MARK}{line}{COMMAND_MARK}" for line in remove_marks(command).split("\n"))


def remove_marks(text: str) -> str:
    """Return ``text`` as a pipe or a program receives it."""
    return text.replace(COMMAND_MARK, "")


class Remark(str):
    """A line of prose that is indented, and would otherwise be taken for a command."""

    __slots__ = ()


def render_lines(lines: Iterable[str], width: int) -> list[str]:
    """Lay out the sanitized lines of a result for a terminal of ``width`` columns."""
    rendered: list[str] = []
    for line in map(_protect_commands, lines):
        if STEP_HEADING.match(line) and rendered and rendered[-1]:
            rendered.append("")
        if line.startswith(" ") and not isinstance(line, Remark):
            rendered.append(line)
        elif (cells := _LAST_CELL.match(line)) and _is_row(cells[0], width):
            rendered += _wrap_row(cells[0], line[cells.end() :], width)
        elif (isinstance(line, Remark) or line.startswith("* ")) and (marker := _LIST_MARKER.match(line)):
            rendered += _wrap_prose(line[marker.end() :], width, marker[0], " " * marker.end())
        else:
            rendered += _wrap_prose(line, width)
    return [line.translate(_RESTORE) for line in rendered]


def render_message(label: str, text: str, width: int, indent: str) -> list[str]:
    """Lay out a sanitized message. Every line but the first has ``indent``, so that none can pose as a message."""
    first, *others = map(_protect_commands, text.split("\n"))
    rendered = _wrap_prose(first, width, label, indent)
    for line in others:
        rendered += [indent + line] if line.startswith(" ") else _wrap_prose(line, width, indent, indent)
    return [line.translate(_RESTORE) for line in rendered]


def _protect_commands(line: str) -> str:
    """Turn each marked command into one word, without its marks."""
    joined = line.replace(f"{COMMAND_MARK} && {COMMAND_MARK}", " && ")
    protected = remove_marks(MARKED_COMMAND.sub(lambda command: command[1].translate(_PROTECT), joined))
    return Remark(protected) if isinstance(line, Remark) else protected


def _wrap_prose(text: str, width: int, prefix: str = "", indent: str = "") -> list[str]:
    """Wrap one paragraph. A command at its end gets a line of its own, from which it is easy to copy.

    Args:
        text: The paragraph.
        width: The number of columns. Only a command or a single word can exceed it.
        prefix: What precedes the first line.
        indent: What precedes the other lines.
    """
    if _measure(prefix + text) <= width:
        return [prefix + text]
    text = _HELP_POINTER.sub(lambda pointer: pointer[0].translate(_PROTECT), text)
    # The closing parenthesis would be copied with the command.
    text = _LAST_COMMAND_IN_PARENTHESES.sub(r"; \1", text)
    text = _CODE_SPAN.sub(lambda span: span[0].replace(" ", _GLUE), text)
    words = text.split(" ")
    ends_with_command = len(words) > 1 and words[-2].endswith(":") and _GLUE in words[-1] and words[-1][0] != "`"
    command = words.pop() if ends_with_command else ""
    lines = [prefix + words[0]]
    for word in words[1:]:
        if _measure(f"{lines[-1]} {word}") <= width:
            lines[-1] += f" {word}"
        elif word:
            # An overlong command is indented like the others.
            lines.append(f"{indent}  {word}" if _GLUE in word and _measure(indent + word) > width else indent + word)
    return [*lines, f"{indent}  {command}"] if command else lines


def _is_row(first_cells: str, width: int) -> bool:
    """Return whether a line is part of a table, as opposed to a long paragraph that happens to have one gap."""
    return _measure(first_cells) <= width or "  " in first_cells.strip()


def _wrap_row(first_cells: str, last_cell: str, width: int) -> list[str]:
    """Wrap the last cell of a row within its column, or continue the row on indented lines if that is too narrow."""
    column = _measure(first_cells)
    if column > width:
        lines = [""]
        for cell in _CELL.findall(first_cells):
            if lines[-1] and _measure(lines[-1] + cell) > width:
                lines.append("    ")
            lines[-1] += cell
        if len(lines) > 1:
            return [*map(str.rstrip, lines[:-1]), *_wrap_row(lines[-1], last_cell, width)]
    if column + _measure(last_cell) <= width or column + _MIN_CELL_WIDTH <= width:
        return _wrap_prose(last_cell, width, first_cells, " " * column)
    return [first_cells.rstrip(), *_wrap_prose(last_cell, width, "    ", "    ")]


def _measure(text: str) -> int:
    """Return the number of columns that ``text`` takes on a terminal."""
    if text.isascii():
        return len(text)
    return sum(1 + (unicodedata.east_asian_width(char) in "WF") - bool(unicodedata.combining(char)) for char in text)
