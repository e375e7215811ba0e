"""The record as one self-contained HTML page (``templates/change/page.html.j2``), and where long words break. Pure."""

from __future__ import annotations

import re
from functools import lru_cache
from itertools import groupby
from typing import Final

from markupsafe import escape

from bundlegen.record.blocks import Block, CommandBlock, Document, DocumentSection, Table, split_code_spans
from bundlegen.system.jinja import get_jinja_environment

_WHOLE: Final = 16
_PIECE: Final = 32
_SPACE: Final = re.compile(r"(\s+)")
_PARTS: Final = re.compile(r"[./:=,@_-]*[^./:=,@_-]+[./:=,@_-]*|.+")
_REMEMBERED: Final = 1024
"""Texts: what a table says of one host it says of the next, sums apart."""


def render_html(document: Document) -> str:
    """``change.html``."""
    values = {
        "document": document,
        "groups": _groups,
        "kind": lambda block: type(block).__name__,
        "inline": inline,
        "is_wide": _is_wide,
    }
    return get_jinja_environment().get_template("change/page.html.j2").render(values)


def _groups(section: DocumentSection) -> list[tuple[bool, list[Block]]]:
    """The blocks in their order, commands that follow one another together: (are they commands, the blocks)."""
    found = groupby(section.blocks, lambda block: isinstance(block, CommandBlock))
    return [(are_commands, list(blocks)) for are_commands, blocks in found]


@lru_cache(maxsize=_REMEMBERED)
def inline(text: str) -> str:
    """``text`` escaped, with its code marked as such, and long words told where they may be broken."""
    return "".join(
        f"<code>{breakable(words)}</code>" if code else breakable(words) for code, words in split_code_spans(text)
    )


def _is_wide(table: Table) -> bool:
    """Whether its rows need a wide window to be read side by side."""
    return len(table.header) > 2 or any(
        len(word) > _PIECE for row in table.rows for cell in row for word in cell.split()
    )


def breakable(text: str) -> str:
    """``text`` escaped; a word that a narrow column cannot hold may be broken after a mark, or in equal pieces.

    A break is offered and not made: what is copied from the page is the word as it is.
    """
    return "".join(_broken(word) for word in _SPACE.split(text))


def _broken(word: str) -> str:
    if len(word) <= _WHOLE:
        return _unbroken(word)
    return "<wbr>".join(
        _unbroken(part[start : start + _PIECE])
        for part in _PARTS.findall(word)
        for start in range(0, len(part), _PIECE)
    )


def _unbroken(word: str) -> str:
    """A browser breaks words after their hyphens, at the end too where something follows: ``--`` before its name."""
    return f'<span class="whole">{escape(word)}</span>' if "-" in word[:-1] else str(escape(word))
