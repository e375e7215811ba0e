"""Small things about text for people: tables, sizes, moments, and what a terminal may show. Pure."""

from __future__ import annotations

import unicodedata
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

_NARROWEST: Final = 10
"""Columns: a day as ``2026-11-22`` is never cut."""


def format_table(head: tuple[str, ...], rows: Sequence[tuple[str, ...]], width: int = 0) -> str:
    """Columns as wide as their longest cell; a cell is one line. ``width``: how wide the table may be (0: any); then
    the widest cells lose their ends, which three dots say."""
    lines = [tuple(map(sanitize_line, row)) for row in (head, *rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    while width and sum(widths) + 2 * (len(widths) - 1) > width and max(widths) > _NARROWEST:
        widths[widths.index(max(widths))] -= 1
    return "\n".join("  ".join(map(_fitted, line, widths)).rstrip() for line in lines)


def _fitted(cell: str, width: int) -> str:
    return cell.ljust(width) if len(cell) <= width else f"{cell[: width - 3]}..."


def pluralize(count: int, noun: str) -> str:
    """``1 host``, ``3 hosts``."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def format_size(count: int) -> str:
    """A number of bytes for people: ``27.1 KiB``."""
    amount, unit = float(count), "B"
    for larger in ("KiB", "MiB", "GiB"):
        if amount < 1024:
            break
        amount, unit = amount / 1024, larger
    return f"{count} B" if unit == "B" else f"{amount:.1f} {unit}"


def format_timestamp(moment: datetime) -> str:
    """How a moment is written for people and in the record: ``2026-11-22T20:06:27Z``."""
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def sanitize_text(text: str) -> str:
    """``text`` without what could steer a terminal: control characters, and those that reorder what is read."""
    return "\n".join(sanitize_line(line) for line in text.split("\n"))


def sanitize_line(text: str) -> str:
    """The same in one line, so that nothing that was read can look like a line of ours."""
    if text.isprintable():  # as nearly every text is; this takes no time
        return text
    steering = ("Zl", "Zp", "Cc", "Cf", "Cs", "Co", "Cn")
    return "".join("?" if unicodedata.category(each) in steering else each for each in text)


def truncate_list(sentences: Sequence[str], most: int = 4) -> list[str]:
    """At most so many of them; in the place of the others, how many more there are."""
    if len(sentences) <= most:
        return list(sentences)
    return [*sentences[: most - 1], f"and {len(sentences) - most + 1} more"]


def strip_invisible_characters(text: str) -> str:
    """``text`` in one line, without what nobody sees: that may hide words, or change their order."""
    return " ".join("".join(each for each in word if unicodedata.category(each)[0] != "C") for word in text.split())
