"""Text formatting: tables, sizes, timestamps, and the removal of characters that are unsafe on a terminal."""

from __future__ import annotations

import unicodedata
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

_MIN_COLUMN_WIDTH: Final = 10
"""The width below which a column is not truncated, so that a date such as ``2026-11-22`` always fits."""
_COLUMN_GAP: Final = "  "
_UNSAFE_CATEGORIES: Final = ("Zl", "Zp", "Cc", "Cf", "Cs", "Co", "Cn")
"""Unicode categories: line and paragraph separators, control, format, surrogate, private use and unassigned."""


def format_table(header: tuple[str, ...], rows: Sequence[tuple[str, ...]], width: int = 0) -> str:
    """Format a table with left-aligned columns. Each cell is sanitized and takes one line.

    Args:
        header: The column titles.
        rows: The cells of each row.
        width: The maximum width of the table, or 0 for no limit. The widest columns are truncated to fit.
    """
    lines = [tuple(map(sanitize_line, row)) for row in (header, *rows)]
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
    """Replace control and formatting characters, including newlines, with ``?``, so that ``text`` stays one line."""
    if text.isprintable():  # This fast path covers almost all text.
        return text
    return "".join("?" if unicodedata.category(char) in _UNSAFE_CATEGORIES else char for char in text)


def truncate_list(items: Sequence[str], limit: int = 4) -> list[str]:
    """Return at most ``limit`` items. If there are more, the last one returned is ``and N more``."""
    if len(items) <= limit:
        return list(items)
    return [*items[: limit - 1], f"and {len(items) - limit + 1} more"]


def strip_invisible_characters(text: str) -> str:
    """Collapse whitespace to single spaces and remove invisible characters, which could hide or reorder words."""
    words = ("".join(char for char in word if unicodedata.category(char)[0] != "C") for word in text.split())
    return " ".join(words)
