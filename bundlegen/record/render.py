"""Rendering of all record files of a change directory."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from typing import Final

from bundlegen import layout
from bundlegen.record import annex, builder, calendar, document, html_page, markdown
from bundlegen.record.blocks import Block, BulletList, Document, Paragraph, Table, VerbatimText, split_code_spans
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord

_MAX_SUMMARY_CHARS: Final = 4000
"""The size of a ticket's plain-text field. Web forms submit each line break as two characters."""
_MAX_TICKET_LINE: Final = 520
"""The longest line that a ticket option can produce. Such lines are never shortened."""
_TRUNCATION_MARK: Final = f" … (see {layout.RECORD_MARKDOWN})"


def render_record_files(change: ChangeRecord, narrative: Narrative) -> dict[str, bytes]:
    """Return the content of each record file by file name, starting with ``change.json``."""
    record_document = document.build_document(change, narrative)
    main_text, annex_text = annex.render_with_annex(record_document, markdown.render_markdown)
    return {
        layout.RECORD_JSON: builder.serialize_record(change),
        layout.RECORD_MARKDOWN: main_text.encode(),
        **({layout.RECORD_ANNEX: annex_text.encode()} if annex_text else {}),
        layout.RECORD_HTML: html_page.render_html(record_document).encode(),
        layout.RECORD_TEXT: _render_summary_text(record_document).encode(),
        layout.RECORD_CALENDAR: calendar.render_calendar(change).encode(),
    }


def _render_summary_text(record_document: Document) -> str:
    """Render the approval summary as ``change.txt``, shortening the longest lines until it fits a ticket field."""
    summary = record_document.sections[0]
    lines = [record_document.title, *(line for block in summary.blocks for line in _render_plain_lines(block))]
    ticket_lines = {line for line in lines if isinstance(line, VerbatimText) and len(line) <= _MAX_TICKET_LINE}
    while sum(len(line) + 2 for line in lines) > _MAX_SUMMARY_CHARS:
        longest = max(range(len(lines)), key=lambda index: (lines[index] not in ticket_lines, len(lines[index])))
        lines[longest] = textwrap.shorten(lines[longest], len(lines[longest]) * 4 // 5, placeholder=_TRUNCATION_MARK)
    return "\n".join(lines) + "\n"


def _render_plain_lines(block: Block) -> Iterator[str]:
    """Yield the lines of a block without markup. The rows with ticket details are ``VerbatimText``."""
    if isinstance(block, Paragraph):
        yield _strip_markup(block.text)
    elif isinstance(block, BulletList):
        yield from (f"* {_strip_markup(item)}" for item in block.items)
    elif isinstance(block, Table):
        for label, value in block.rows:
            line = f"{label}: {_strip_markup(value)}"
            yield VerbatimText(line) if isinstance(value, VerbatimText) else line


def _strip_markup(text: str) -> str:
    return "".join(span for _, span in split_code_spans(text))
