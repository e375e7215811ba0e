"""Selection of the parts of the manual that a topic names."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Final

from bundlegen.manual.markdown import PageTable, Section, make_anchor

_REFERENCE_COLUMNS: Final = {("checks", "Check"), ("fields", "Field"), ("scripting", "Code")}
"""The tables in which each row is a topic, by their page and the title of their first column."""


def find_topic(sections: Sequence[Section], topic: str) -> list[Section]:
    """Return everything that has the name ``topic``: a page, a section, a check, a field or an exit code.

    A section is named ``PAGE/ANCHOR``, or by its heading alone if no page has that name.
    """
    name = topic.lower()
    selected = [section for section in sections if section.topic == name] or [
        section for section in list_task_sections(sections) if section.anchor == make_anchor(name)
    ]
    subtrees = [part for section in selected for part in _list_subtree(sections[sections.index(section) :])]
    return [*subtrees, *_find_reference_rows(sections, topic.lower())]


def _list_subtree(sections: Sequence[Section]) -> list[Section]:
    """Return the first section and its subsections."""
    first, *following = sections
    return [first, *takewhile(lambda section: section.level > first.level, following)]


def _find_reference_rows(sections: Sequence[Section], name: str) -> Iterator[Section]:
    """Yield each section of the reference that has rows for ``name``, reduced to those and its first paragraph."""
    for section in sections:
        for block in section.blocks:
            if isinstance(block, PageTable) and (section.page, block.header[0]) in _REFERENCE_COLUMNS:
                rows = tuple(row for row in block.rows if _is_row_for(row, name))
                if rows:
                    yield section._replace(blocks=(block._replace(rows=rows), section.blocks[0]))


def _is_row_for(row: Sequence[str], name: str) -> bool:
    """Return whether a row is about ``name``, or about a field within it. List indexes do not count."""
    row_name, name = (re.sub(r"`|\[\d*\]", "", text).lower() for text in (row[0], name))
    return row_name == name or row_name.startswith(f"{name}.")


def list_task_sections(sections: Sequence[Section]) -> list[Section]:
    """Leave out the command reference. Its headings are the names of the commands, which have their own help."""
    return [section for section in sections if section.page != "command-reference"]
