"""Text formatting: tables, sizes, timestamps, and the removal of characters that are unsafe on a terminal."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from bundlegen.system.prose import MARKED_COMMAND, mark_command, remove_marks

_MIN_COLUMN_WIDTH: Final = 10
"""The width below which a column is not truncated, so that a date such as ``2026-11-22`` always fits."""
_COLUMN_GAP: Final = "  "
_UNSAFE_CATEGORIES: Final = ("Zl", "Zp", "Cc", "Cf", "Cs", "Co", "Cn")
"""Unicode categories: line and paragraph separators, control, format, surrogate, private use and unassigned."""
_LINE_BREAKS: Final = re.compile(r"[\t-\r\x1c-\x1f\x85\u2028\u2029]+")
_UNSAFE_IN_FREE_TEXT: Final = re.compile(
    r"(\U0001f3f4[\U000e0061-\U000e007a]{3,6}\U000e007f)"  # A flag emoji is the only legitimate use of tag characters.
    r"|[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufeff\ufff9-\ufffb\U000e0000-\U000e007f]"
)
"""Control characters, bidirectional overrides, surrogates, byte order marks, annotations and tags."""


def format_table(header: tuple[str, ...], rows: Sequence[tuple[str, ...]], width: int = 0) -> str:
    """Format a table with left-aligned columns. Each cell is sanitized and takes one line.

    Args:
        header: The column titles.
        rows: The cells of each row.
        width: The maximum width of the table, or 0 for no limit. The widest columns are truncated to fit.
    """
    lines = [tuple(remove_marks(sanitize_line(cell)) for cell in row) for row in (header, *rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    total_gap = len(_COLUMN_GAP) * (len(widths) - 1)
    while width and sum(widths) + total_gap > width and max(widths) > _MIN_COLUMN_WIDTH:
        widths[widths.index(max(widths))] -= 1
    return "\n".join(_COLUMN_GAP.join(map(_fit_cell, line, widths)).rstrip() for line in lines)


def _fit_cell(cell: str, width: int) -> str:
    """Pad or truncate ``cell`` to exactly ``width`` characters."""
    return truncate_line(cell, width).ljust(width)


def truncate_line(text: str, width: int) -> str:
    """Shorten ``text`` to at most ``width`` characters, ending it with ``...`` if anything was cut off."""
    return text if len(text) <= width else f"{text[: width - 3]}..."


def pluralize(count: int, noun: str) -> str:
    """Format a count with its noun, such as ``1 host`` or ``3 hosts``."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def format_size(byte_count: int) -> str:
    """Format a size in binary units, such as ``27.1 KiB``."""
    amount, unit = float(byte_count), "B"
    for larger_unit in ("KiB", "MiB", "GiB"):
        if amount < 1024:
            break
        amount, unit = amount / 1024, larger_unit
    return f"{byte_count} B" if unit == "B" else f"{amount:.1f} {unit}"


def format_timestamp(moment: datetime) -> str:
    """Format a time as RFC 3339 in UTC, such as ``2026-11-22T20:06:27Z``."""
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def sanitize_text(text: str) -> str:
    """Replace characters that could control a terminal or reorder its text with ``?``. Newlines are kept."""
    return "\n".join(sanitize_line(line) for line in text.split("\n"))


def sanitize_line(text: str) -> str:
    """Replace control and formatting characters, including newlines, with ``?``, so that ``text`` stays one line.

    A marked command keeps its marks. It also keeps the joiners that free text may have, or it would be another command.
    """
    if text.isprintable():  # This fast path covers almost all text.
        return text
    pieces = MARKED_COMMAND.split(text)
    pieces[::2] = (_replace_unsafe_characters(remove_marks(piece)) for piece in pieces[::2])
    pieces[1::2] = (
        mark_command(command if clean_free_text(command) == command else _replace_unsafe_characters(command))
        for command in pieces[1::2]
    )
    return "".join(pieces)


def _replace_unsafe_characters(text: str) -> str:
    return "".join("?" if unicodedata.category(char) in _UNSAFE_CATEGORIES else char for char in text)


def truncate_list(items: Sequence[str], limit: int = 4) -> list[str]:
    """Return at most ``limit`` items. If there are more, the last one returned is ``and N more``."""
    if len(items) <= limit:
        return list(items)
    return [*items[: limit - 1], f"and {len(items) - limit + 1} more"]


def clean_free_text(text: str) -> str:
    """Return a user's text as one line, removing only the characters that could hide or reorder words.

    Many scripts need invisible formatting characters: joiners in Persian, Indic scripts and emoji, zero-width spaces in
    Thai and Khmer, and direction marks in Hebrew and Arabic. They are kept next to a visible non-ASCII character.
    """
    line = _UNSAFE_IN_FREE_TEXT.sub(lambda match: match[1] or "", _LINE_BREAKS.sub(" ", text))

    def is_needed(index: int) -> bool:
        if unicodedata.category(line[index]) != "Cf" or line[index] >= "\U000e0000":
            return True
        neighbors = line[max(index - 2, 0) : index + 3]
        return any(not char.isascii() and unicodedata.category(char) != "Cf" for char in neighbors)

    return "".join(char for index, char in enumerate(line) if is_needed(index)).strip(" ")
