"""Splitting of a change record that is too long for a ticket into a main text and an annex."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from bundlegen import layout
from bundlegen.record.blocks import Block, Document, DocumentSection, Paragraph, Table

MAX_TICKET_CHARS: Final = 32767
"""The maximum length of a text field in Jira."""

_ROW_LIMITS: Final = (24, 12)
"""Tables with more rows move to the annex. The limits are tried in this order."""
_REASON: Final = f"to keep this file within Jira's limit of {MAX_TICKET_CHARS:,} characters"
_SECTION_MOVED: Final = Paragraph(f"This section is in `{layout.RECORD_ANNEX}`, {_REASON}.")
_TABLES_MOVED: Final = Paragraph(f"The long tables of this section are in `{layout.RECORD_ANNEX}`, {_REASON}.")


def is_within_ticket_limit(text: str) -> bool:
    """Return whether a text fits into a ticket. Web forms submit each line break as two characters."""
    return len(text) + text.count("\n") <= MAX_TICKET_CHARS


def render_with_annex(document: Document, render: Callable[[Document], str]) -> tuple[str, str]:
    """Render a document, moving content to an annex until the main text fits into a ticket.

    Tables marked as bulky move first, then other long tables, then entire sections, longest first. The first section
    never moves.

    Returns:
        The main text and the annex. The annex is empty if the entire document fits.
    """
    full_text = render(document)
    if is_within_ticket_limit(full_text):
        return full_text, ""
    main, annex = _split_document(document)
    for max_rows in _ROW_LIMITS:
        if is_within_ticket_limit(render(main)):
            break
        main, annex = _split_document(document, max_rows)
    moved_anchors: set[str] = set()
    while not is_within_ticket_limit(render(main)) and len(moved_anchors) < len(document.sections) - 1:
        remaining = [section for section in main.sections[1:] if section.anchor not in moved_anchors]
        longest = max(remaining, key=lambda section: len(render(Document("", (section,)))))
        moved_anchors.add(longest.anchor)
        main, annex = _split_document(document, _ROW_LIMITS[-1], moved_anchors)
    return render(main), render(annex)


def _split_document(
    document: Document, max_rows: int | None = None, moved_anchors: Collection[str] = ()
) -> tuple[Document, Document]:
    """Split a document into a main part and an annex that uses the same headings.

    Args:
        document: The document to split. Its bulky tables always move to the annex.
        max_rows: If given, tables with more rows also move.
        moved_anchors: The sections that move entirely.
    """
    main_sections, annex_sections = [*document.sections[:1]], []
    for section in document.sections[1:]:
        if section.anchor in moved_anchors:
            annex_sections.append(section)
            main_sections.append(replace(section, blocks=(_SECTION_MOVED,)))
            continue
        long_tables = tuple(block for block in section.blocks if _is_long_table(block, max_rows))
        if long_tables:
            annex_sections.append(replace(section, blocks=long_tables))
        main_sections.append(_remove_long_tables(section, max_rows))
    annex = Document(f"Annex: {document.title}", tuple(annex_sections))
    return replace(document, sections=tuple(main_sections)), annex


def _is_long_table(block: Block, max_rows: int | None) -> bool:
    return isinstance(block, Table) and (block.bulky or (max_rows is not None and len(block.rows) > max_rows))


def _remove_long_tables(section: DocumentSection, max_rows: int | None) -> DocumentSection:
    """Return the section with one reference to the annex in place of all its long tables."""
    blocks: list[Block] = []
    for block in section.blocks:
        if not _is_long_table(block, max_rows):
            blocks.append(block)
        elif _TABLES_MOVED not in blocks:
            blocks.append(_TABLES_MOVED)
    return replace(section, blocks=tuple(blocks))
