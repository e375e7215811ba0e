"""Everything a change folder holds beside the bundles, from its record. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from typing import Final

from bundlegen import layout
from bundlegen.record import annex, builder, calendar, document, html_page, markdown
from bundlegen.record.blocks import Block, BulletList, Document, Paragraph, Table
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord

_LONGEST: Final = 4000
"""Characters that such fields hold; a form sends each line end as two."""
_MORE: Final = f" … (more in {layout.RECORD_MARKDOWN})"


def render_record_files(change: ChangeRecord, story: Narrative) -> dict[str, bytes]:
    """The documents by file name, ``change.json`` first. ``story``: that of the change's operation."""
    told = document.build_document(change, story)
    text, more = annex.render_with_annex(told, markdown.render_markdown)
    return {
        layout.RECORD_JSON: builder.serialize_record(change),
        layout.RECORD_MARKDOWN: text.encode(),
        **({layout.RECORD_ANNEX: more.encode()} if more else {}),
        layout.RECORD_HTML: html_page.render_html(told).encode(),
        layout.RECORD_TEXT: plain_text(told).encode(),
        layout.RECORD_CALENDAR: calendar.render_calendar(change).encode(),
    }


def plain_text(document: Document) -> str:
    """``change.txt``: a line for each answer. Where it would be too long, the longest lines lose their ends."""
    lines = [document.title, *(line for block in document.sections[0].blocks for line in _lines(block))]
    while sum(len(line) + 2 for line in lines) > _LONGEST:
        longest = max(range(len(lines)), key=lambda number: len(lines[number]))
        lines[longest] = textwrap.shorten(lines[longest], len(lines[longest]) * 4 // 5, placeholder=_MORE)
    return "\n".join(lines).replace("`", "") + "\n"


def _lines(block: Block) -> Iterator[str]:
    if isinstance(block, Paragraph):
        yield block.text
    elif isinstance(block, BulletList):
        yield from (f"* {item}" for item in block.items)
    elif isinstance(block, Table):
        yield from (f"{row[0]}: {row[1]}" for row in block.rows)
