"""HTML rendering of the change record as one self-contained page (``templates/change/page.html.j2``)."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from markupsafe import escape

from bundlegen.record.blocks import EXPECTED_OUTPUT_LABEL, Document, Table, VerbatimText, split_code_spans
from bundlegen.record.steps import merge_host_commands
from bundlegen.system.jinja import get_jinja_environment

_MAX_UNBROKEN_WORD: Final = 16
_MAX_SEGMENT: Final = 32
_WHITESPACE: Final = re.compile(r"(\s+)")
_WORD_SEGMENT: Final = re.compile(r"[./:=,@_-]*[^./:=,@_-]+[./:=,@_-]*|.+")
_CACHE_SIZE: Final = 1024
"""Apart from checksums, most table cells repeat for every host."""


def render_html(document: Document) -> str:
    """Render a document as the text of ``change.html``."""
    variables = {
        "document": document,
        "merge_host_commands": merge_host_commands,
        "block_type": lambda block: type(block).__name__,
        "inline": _render_inline,
        "is_wide": _is_wide,
        "expected_output_label": EXPECTED_OUTPUT_LABEL,
    }
    return get_jinja_environment().get_template("change/page.html.j2").render(variables)


@lru_cache(maxsize=_CACHE_SIZE, typed=True)
def _render_inline(text: str) -> str:
    """Escape a text, wrap its code spans in ``<code>``, and mark where long words may break."""
    if isinstance(text, VerbatimText):
        # Break points could split a ligature or an emoji, so other scripts are left to the browser's own rules.
        return f"<bdi>{_escape_with_breaks(text) if text.isascii() else escape(text)}</bdi>"
    return "".join(
        f"<code>{_escape_with_breaks(span)}</code>" if is_code else _escape_with_breaks(span)
        for is_code, span in split_code_spans(text)
    )


def _is_wide(table: Table) -> bool:
    """Return whether a table is too wide for a narrow window, where each row is then shown as a card."""
    return len(table.header) > 2 or any(
        len(word) > _MAX_SEGMENT for row in table.rows for cell in row for word in cell.split()
    )


def _escape_with_breaks(text: str) -> str:
    """Escape a text and insert ``<wbr>`` into long words, which does not alter text that is copied from the page."""
    return "".join(_escape_word(word) for word in _WHITESPACE.split(text))


@lru_cache(maxsize=_CACHE_SIZE)
def _escape_word(word: str) -> str:
    """Escape a word. If it is long, let it break after punctuation, or at fixed intervals where it has none."""
    if len(word) <= _MAX_UNBROKEN_WORD:
        return _escape_without_breaks(word)
    return "<wbr>".join(
        _escape_without_breaks(segment[start : start + _MAX_SEGMENT])
        for segment in _WORD_SEGMENT.findall(word)
        for start in range(0, len(segment), _MAX_SEGMENT)
    )


def _escape_without_breaks(word: str) -> str:
    """Escape a word and keep the browser from breaking it at a hyphen, such as between ``--`` and an option name."""
    return f'<span class="nowrap">{escape(word)}</span>' if "-" in word[:-1] else str(escape(word))
