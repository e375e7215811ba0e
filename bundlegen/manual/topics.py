"""Selection of the parts of the manual that a topic names, and the search for any other words."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import takewhile
from typing import Final

from bundlegen.manual.markdown import Block, CodeBlock, Paragraph, Section, Table, make_anchor, remove_markup

_REFERENCE_COLUMNS: Final = {("checks", "Check"), ("fields", "Field"), ("commands", "Code")}
"""The tables in which each row is a topic, by their page and the title of their first column."""
_STOP_WORDS: Final = frozenset(
    ("a", "an", "and", "are", "can", "do", "does", "how", "i", "is", "mean", "my", "of", "the", "to", "what", "why")
)
_MAX_SIMILAR_HEADINGS: Final = 8


def find_topic(sections: Sequence[Section], topic: str) -> list[Section]:
    """Return everything that has the name ``topic``: a page, a section, a check, a field or an exit code.

    A section is named ``PAGE/ANCHOR``, or by its heading alone if no page has that name. The paths of the source
    repository, such as ``docs/recovery.md#a-host-is-down``, are accepted too, because earlier releases print them.
    """
    name = re.sub(r"^docs/|\.md\b", "", topic).replace("#", "/").lower()
    selected = [section for section in sections if section.topic == name] or [
        section for section in _list_task_sections(sections) if section.anchor == make_anchor(name)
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
            if isinstance(block, Table) and (section.page, block.header[0]) in _REFERENCE_COLUMNS:
                rows = tuple(row for row in block.rows if _is_row_for(row, name))
                if rows:
                    yield section._replace(blocks=(block._replace(rows=rows), section.blocks[0]))


def _is_row_for(row: Sequence[str], name: str) -> bool:
    """Return whether a row is about ``name``, or about a field within it. List indexes do not count."""
    row_name, name = (re.sub(r"`|\[\d*\]", "", text).lower() for text in (row[0], name))
    return row_name == name or row_name.startswith(f"{name}.")


def find_headings(sections: Sequence[Section], text: str) -> list[Section]:
    """Return the sections whose heading has every keyword of ``text``."""
    return [section for section in _list_task_sections(sections) if _has_all_keywords(section.heading, text)]


def find_similar_headings(sections: Sequence[Section], text: str) -> list[Section]:
    """Return the sections whose headings consist most of the keywords of ``text``, best first."""

    def score(section: Section) -> float:
        matches = [keyword for keyword in _list_keywords(text) if keyword in _normalize(section.heading)]
        return len(matches) / len(section.heading.split())

    return sorted(filter(score, _list_task_sections(sections)), key=score, reverse=True)[:_MAX_SIMILAR_HEADINGS]


def _list_task_sections(sections: Sequence[Section]) -> list[Section]:
    """Leave out the command reference. Its headings are the names of the commands, which have their own help."""
    return [section for section in sections if section.page != "command-reference"]


def find_passages(sections: Sequence[Section], text: str) -> list[Section]:
    """Return the sections that contain ``text``, each reduced to the paragraphs and table rows that do.

    If there are none, return the passages that contain all of its keywords, in any order.
    """
    phrase = _normalize(text)
    exact = _filter_passages(sections, lambda passage: phrase in _normalize(passage)) if phrase else []
    return exact or _filter_passages(sections, lambda passage: _has_all_keywords(passage, text))


def _filter_passages(sections: Sequence[Section], is_match: Callable[[str], bool]) -> list[Section]:
    matches = []
    for section in sections:
        blocks: list[Block] = []
        for block in section.blocks:
            if isinstance(block, Table):
                if rows := tuple(row for row in block.rows if is_match(" ".join(row))):
                    blocks.append(Table(0, block.header, rows))
            elif isinstance(block, Paragraph) and is_match(block.text):
                blocks.append(Paragraph(0, "", block.text))
            elif isinstance(block, CodeBlock) and any(map(is_match, block.lines)):
                blocks.append(CodeBlock(0, block.lines))
        if blocks:
            matches.append(section._replace(blocks=tuple(blocks)))
    return matches


def _has_all_keywords(passage: str, text: str) -> bool:
    """Return whether each keyword of ``text`` starts a word of ``passage``, so that "renew" also finds "renewal"."""
    keywords, normalized = _list_keywords(text), _normalize(passage)
    return bool(keywords) and all(keyword in normalized for keyword in keywords)


def _list_keywords(text: str) -> list[str]:
    """Return the significant words of a question, each preceded by a space."""
    return [f" {word}" for word in _normalize(text).split() if word not in _STOP_WORDS]


@cache
def _normalize(text: str) -> str:
    """Return the words of ``text`` in lowercase, each preceded by a space."""
    return "".join(f" {word}" for word in re.findall(r"\w+", remove_markup(text).lower()))
