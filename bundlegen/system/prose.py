"""The layout of prose, steps, tables and commands on a terminal. No I/O.

Commands write their output as plain lines, which a pipe receives as they are. On a terminal, the form of a line decides
how it is shown:

* A line that starts with a space is a command, and is never changed. :class:`Remark` marks indented prose.
* A line that starts with a number and a period begins a step, and gets a blank line before it.
* A line with a gap of two spaces is a row of a table, which breaks between its cells or inside the last one.
* Any other line is a paragraph. It is wrapped, but never inside a command or between backticks.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Iterator
from typing import Final

COMMAND_NAMES: Final = (
    "adopt|audit|build|completion|diagnose|diff|downloads|encrypt-ca-key|enroll|extract|help|images|init|inspect|manual"
    "|packer|payload|plan|reconcile|renew|replace|report|restore|rotate-ca|schema|status|unlock-codes|verify|withdraw"
)
"""The words after which ``bundlegen`` is a command, and not the subject of a sentence."""
STEP_HEADING: Final = re.compile(r"\d+\. (?=\S)")

_PROGRAMS: Final = "bash|cat|chmod|cp|git|journalctl|mkdir|mv|openssl|rm|sh|ssh-keygen|sudo|systemctl|tar|xz|zstd"
_COMMAND_START: Final = re.compile(
    rf"(?<!\S)bundlegen (?:--|(?:{COMMAND_NAMES})(?![\w-]))|(?<=: )(?:{_PROGRAMS}) |(?<=\b[Rr]un: )(?!bundlegen )\S"
)
_SHELL_TOKEN: Final = re.compile(r"""'[^']*'|"[^"]*"|\s+|\S""")
_PROSE_AFTER_COMMAND: Final = re.compile(r"(?:and|does|first|has|if|instead|is|needs|or|prints|takes|to|would)\b(?!\S)")
_CODE_SPAN: Final = re.compile(r"`[^`]+`")
_OPEN_PARENTHESIS: Final = re.compile(r" \((?=(?:[^()]|\([^()]*\))*$)")
_CELL: Final = re.compile(r" *\S.*?  +")
_LAST_CELL: Final = re.compile(r".*\S {2,}(?=\S)")
_LIST_MARKER: Final = re.compile(r" *(?:\* |\d+\. )?")
_MIN_CELL_WIDTH: Final = 24
_GLUE: Final = "\0"
"""Stands for a space at which no line may break. Text that has been sanitized cannot contain it."""


class Remark(str):
    """A line of prose that is indented, and would otherwise be taken for a command."""

    __slots__ = ()


def render_lines(lines: Iterable[str], width: int) -> list[str]:
    """Lay out the sanitized lines of a result for a terminal of ``width`` columns."""
    rendered: list[str] = []
    for line in lines:
        if STEP_HEADING.match(line) and rendered and rendered[-1]:
            rendered.append("")
        if line.startswith(" ") and not isinstance(line, Remark):
            rendered.append(line)
        elif (cells := _LAST_CELL.match(line)) and _is_row(cells[0], width):
            rendered += _wrap_row(cells[0], line[cells.end() :], width)
        elif (isinstance(line, Remark) or line.startswith("* ")) and (marker := _LIST_MARKER.match(line)):
            rendered += wrap_prose(line[marker.end() :], width, marker[0], " " * marker.end())
        else:
            rendered += wrap_prose(line, width)
    return rendered


def render_message(label: str, text: str, width: int, indent: str) -> list[str]:
    """Lay out a sanitized message. Every line but the first has ``indent``, so that none can pose as a message."""
    first, *others = text.split("\n")
    rendered = wrap_prose(first, width, label, indent)
    for line in others:
        rendered += [indent + line] if line.startswith(" ") else wrap_prose(line, width, indent, indent)
    return rendered


def wrap_prose(text: str, width: int, prefix: str = "", indent: str = "") -> list[str]:
    """Wrap one paragraph. A command at its end gets a line of its own, from which it is easy to copy.

    Args:
        text: The paragraph.
        width: The number of columns. Only a command or a single word can exceed it.
        prefix: What precedes the first line.
        indent: What precedes the other lines.
    """
    if _measure(prefix + text) <= width:
        return [prefix + text]
    text = _CODE_SPAN.sub(lambda span: span[0].replace(" ", _GLUE), text)
    for start, end in list(_find_commands(text)):
        text = text[:start] + text[start:end].replace(" ", _GLUE) + text[end:]
        if text[end:] == ")" and (opening := _OPEN_PARENTHESIS.search(text, endpos=start)):
            # The closing parenthesis would be copied with the command.
            text = f"{text[: opening.start()]}; {text[opening.end() : end]}"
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
    lines += [f"{indent}  {command}"] * bool(command)
    return [line.replace(_GLUE, " ") for line in lines]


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
        return wrap_prose(last_cell, width, first_cells, " " * column)
    return [first_cells.rstrip(), *wrap_prose(last_cell, width, "    ", "    ")]


def _find_commands(text: str) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each command in a paragraph."""
    position = 0
    while start := _COMMAND_START.search(text, position):
        position = max(_find_command_end(text, start.start()), start.end())
        yield start.start(), position


def _find_command_end(text: str, start: int) -> int:
    """Return where the sentence resumes: at punctuation or a common word outside quotes and parentheses."""
    depth = 0
    for token in _SHELL_TOKEN.finditer(text, start):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        is_gap = depth == 0 and token[0].isspace()
        if depth < 0 or (is_gap and _is_sentence_resumed(text[: token.start()], text[token.end() :])):
            return token.start()
    return len(text)


def _is_sentence_resumed(before: str, after: str) -> bool:
    has_punctuation = before.endswith((",", ";", ":", ".")) and not before.endswith((" .", "/."))
    return has_punctuation or bool(_PROSE_AFTER_COMMAND.match(after))


def _measure(text: str) -> int:
    """Return the number of columns that ``text`` takes on a terminal."""
    if text.isascii():
        return len(text)
    return sum(1 + (unicodedata.east_asian_width(char) in "WF") - bool(unicodedata.combining(char)) for char in text)
