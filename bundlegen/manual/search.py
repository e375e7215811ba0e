"""The search of the manual for words that name no topic."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final

from bundlegen.manual.markdown import Block, CodeBlock, PageParagraph, PageTable, Section, remove_markup

_STOP_WORDS: Final = frozenset(
    "a an and are can code do does exit how i is mean means must my need of our should status the to we what when "  # noqa: SIM905
    "where which why".split()
)
_HEADING_WEIGHT: Final = 4
"""How much more a keyword counts if it is the whole heading of a section than if it is in the text."""


def list_keywords(question: str) -> list[str]:
    """Return the words of a question that can tell sections apart, such as "renew" for "how do I renew?"."""
    return [word for word in re.findall(r"\w(?:[\w.-]*\w)?", question.lower()) if word not in _STOP_WORDS]


def find_headings(sections: Sequence[Section], question: str) -> list[Section]:
    """Return the sections whose heading has every keyword of ``question``."""
    keywords = list_keywords(question)
    return [section for section in sections if keywords and all(_has(section.heading, word) for word in keywords)]


def find_passages(sections: Sequence[Section], phrase: str) -> list[Section]:
    """Return the sections that contain ``phrase``, each reduced to the paragraphs and table rows that do."""
    reduced = (section._replace(blocks=tuple(_select_blocks(section, phrase))) for section in sections)
    return [section for section in reduced if section.blocks]


def _select_blocks(section: Section, phrase: str) -> Iterator[Block]:
    for block in section.blocks:
        if isinstance(block, PageTable):
            if rows := tuple(row for row in block.rows if _has(" ".join(row), phrase)):
                yield PageTable(0, block.header, rows)
        elif isinstance(block, PageParagraph) and _has(block.text, phrase):
            yield PageParagraph(0, "", block.text)
        elif isinstance(block, CodeBlock) and any(_has(line, phrase) for line in block.lines):
            yield CodeBlock(0, block.lines)


def rank_sections(sections: Sequence[Section], question: str) -> list[Section]:
    """Return the sections that have a keyword of ``question``, best first. Rare keywords count more."""
    scores = dict.fromkeys(sections, 0.0)
    for keyword in list_keywords(question):
        in_heading = set(find_headings(sections, keyword))
        matches = in_heading | {section for section in sections if any(_select_blocks(section, keyword))}
        for section in matches:
            weight = 1 + (_HEADING_WEIGHT / len(section.heading.split()) if section in in_heading else 0)
            scores[section] += weight * math.log(len(sections) / len(matches))
    return sorted((section for section in sections if scores[section]), key=scores.__getitem__, reverse=True)


def _has(text: str, phrase: str) -> bool:
    """Return whether ``phrase`` starts at a word of ``text``, so that "renew" also finds "renewal"."""
    return bool(_normalize(phrase)) and _normalize(phrase) in _normalize(text)


@cache
def _normalize(text: str) -> str:
    """Return the words of ``text`` in lowercase, each preceded by a space."""
    return "".join(f" {word}" for word in re.findall(r"\w+", remove_markup(text).lower()))
