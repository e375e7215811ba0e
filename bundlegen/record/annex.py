"""The record in two texts, if one would be longer than ticket systems take. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from bundlegen import layout
from bundlegen.record.blocks import Block, Document, DocumentSection, Paragraph, Table

MAX_TICKET_CHARS: Final = 32767
"""Characters that a text in Jira may have at most."""

_ROWS: Final = (24, 12)


def is_within_ticket_limit(text: str) -> bool:
    """Whether a ticket system takes ``text``. A form sends each line end as two characters."""
    return len(text) + text.count("\n") <= MAX_TICKET_CHARS


def render_with_annex(document: Document, render: Callable[[Document], str]) -> tuple[str, str]:
    """``document`` as text, and the annex; the latter is empty if all of it fits into one.

    Tables marked as bulky go first, then, if that is not enough, others by their length, then whole sections, the
    longest first: it fits whatever the number of hosts. The first section always stays.
    """
    whole = render(document)
    if is_within_ticket_limit(whole):
        return whole, ""
    short, moved = split(document)
    for rows in _ROWS:
        if is_within_ticket_limit(render(short)):
            break
        short, moved = split(document, rows)
    out: set[str] = set()
    while not is_within_ticket_limit(render(short)) and len(out) < len(document.sections) - 1:
        staying = [section for section in short.sections[1:] if section.anchor not in out]
        out.add(max(staying, key=lambda section: len(render(Document("", (section,))))).anchor)
        short, moved = split(document, _ROWS[-1], out)
    return render(short), render(moved)


def split(document: Document, rows: int | None = None, out: Collection[str] = ()) -> tuple[Document, Document]:
    """``document`` without its bulky tables, and these as a document of their own, below the same headings.

    ``rows``: tables with more rows than that are bulky as well; ``out``: sections that move whole, by their anchors.
    """
    short, moved = [*document.sections[:1]], []
    for section in document.sections[1:]:
        if section.anchor in out:
            moved.append(section)
            short.append(replace(section, blocks=(_pointer("This section is"),)))
            continue
        bulky = tuple(block for block in section.blocks if _bulky(block, rows))
        if bulky:
            moved.append(replace(section, blocks=bulky))
        short.append(replace(section, blocks=tuple(_pointed(section, rows))) if bulky else section)
    return replace(document, sections=tuple(short)), Document(f"Annex to: {document.title}", tuple(moved))


def _bulky(block: Block, rows: int | None) -> bool:
    return isinstance(block, Table) and (block.bulky or (rows is not None and len(block.rows) > rows))


def _pointed(section: DocumentSection, rows: int | None) -> list[Block]:
    """The blocks of ``section``, with one sentence for all of its bulky tables."""
    blocks: list[Block] = []
    pointer = _pointer("The long tables of this section are")
    for block in section.blocks:
        if not _bulky(block, rows):
            blocks.append(block)
        elif pointer not in blocks:
            blocks.append(pointer)
    return blocks


def _pointer(what: str) -> Paragraph:
    return Paragraph(
        f"{what} in `{layout.RECORD_ANNEX}`, beside this file: otherwise this text would be longer than the "
        f"{MAX_TICKET_CHARS:,} characters that Jira takes."
    )
