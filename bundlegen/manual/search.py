"""The search of the manual for words that name no topic."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final, NamedTuple

from bundlegen.manual.markdown import LINK, Block, CodeBlock, PageParagraph, PageTable, Section
from bundlegen.manual.topics import list_task_sections

_STOP_WORDS: Final = frozenset(
    "a an and are can code do does exit how i is mean means must my need of our should status the to we what when "  # noqa: SIM905
    "where which why".split()
)
_OPTION: Final = re.compile(r"(?<![\w-])--?[a-z][\w-]*")
_WORD: Final = re.compile(r"\d+(?:\.\d+)+|\w+")
_STEP_NUMBER: Final = re.compile(r"^\d+\. ")
_TITLE_WEIGHT: Final = 4
"""The weight of a match in a section's title, relative to a match in its text."""
_ROW_TITLE_WEIGHT: Final = 1
"""The weight of a match in the first cell of a table row."""
_MAX_TABLE_ROWS: Final = 10
"""In a table with more rows than this, each row is a separate search result."""


class SearchResult(NamedTuple):
    """A section, or a section that is reduced to one row of a long table."""

    section: Section
    has_all_keywords: bool


class _Entry(NamedTuple):
    section: Section
    titles: tuple[str, ...]
    title_weight: int
    text: str


def list_keywords(question: str) -> list[str]:
    """Return the words of a question that can tell sections apart, such as "renew" for "how do I renew?"."""
    words = re.findall(rf"{_OPTION.pattern}|\w(?:[\w.-]*\w)?", question.lower())
    return [word for word in words if word not in _STOP_WORDS]


def find_headings(sections: Sequence[Section], question: str) -> list[Section]:
    """Return the sections whose heading has every keyword of ``question``."""
    keywords = list_keywords(question)
    return [section for section in sections if keywords and all(_has(_get_title(section), word) for word in keywords)]


def search_sections(sections: Sequence[Section], question: str) -> list[SearchResult]:
    """Return the matches for ``question``, best first. Rare keywords, titles and the exact phrase rank higher."""
    entries = list(_list_entries(sections))
    keywords = list(dict.fromkeys(list_keywords(question)))
    matches = [[keyword for keyword in keywords if _has(entry.text, keyword)] for entry in entries]
    rarity = {
        keyword: math.log(len(entries) / max(1, sum(keyword in found for found in matches))) for keyword in keywords
    }
    scored = []
    for entry, found in zip(entries, matches, strict=True):
        if found:
            score = sum(rarity[keyword] for keyword in found) * (2 if _has(entry.text, question) else 1)
            score += entry.title_weight * max((_score_title(title, rarity) for title in entry.titles), default=0)
            scored.append((score, SearchResult(entry.section, found == keywords)))
    return [result for _, result in sorted(scored, key=lambda pair: pair[0], reverse=True)]


def _score_title(title: str, rarity: dict[str, float]) -> float:
    """Return the rarity of the keywords in ``title``, reduced by the title's share of other words."""
    found = [keyword for keyword in rarity if _has(title, keyword)]
    return sum(rarity[keyword] for keyword in found) * len(found) / max(1, len(found), len(list_keywords(title)))


def _list_entries(sections: Sequence[Section]) -> Iterator[_Entry]:
    """Yield the sections, and then the rows of long tables.

    A row that only links to a section, such as that of an error message, gives that section more titles instead.
    """
    titles: dict[str, list[str]] = defaultdict(list)
    rows = []
    for section in sections:
        for table in (block for block in section.blocks if isinstance(block, PageTable)):
            for row in table.rows:
                row_titles = row[0].split('", "')
                if topic := _find_linked_topic(section.page, row):
                    titles[topic] += row_titles
                elif _is_long_table(table):
                    reduced = section._replace(blocks=(table._replace(rows=(row,)),))
                    rows.append(_Entry(reduced, tuple(row_titles), _ROW_TITLE_WEIGHT, " ".join(row)))
    tasks = {section.topic for section in list_task_sections(sections)}
    for section in sections:
        all_titles = (_get_title(section), *titles[section.topic]) if section.topic in tasks else ()
        texts = (_get_text(block) for block in section.blocks if not _is_long_table(block))
        yield _Entry(section, all_titles, _TITLE_WEIGHT, " ".join((*all_titles, *texts)))
    yield from rows


def _find_linked_topic(page: str, row: Sequence[str]) -> str:
    """Return the topic that the second cell of a row links to, or "" if the cell is not just a link."""
    link = LINK.fullmatch(row[1])
    if link is None:
        return ""
    path, _, anchor = link[2].partition("#")
    return "/".join(filter(None, (path.removesuffix(".md") or page, anchor)))


def _is_long_table(block: Block) -> bool:
    return isinstance(block, PageTable) and len(block.rows) > _MAX_TABLE_ROWS


def _get_title(section: Section) -> str:
    return _STEP_NUMBER.sub("", section.heading)


def _get_text(block: Block) -> str:
    if isinstance(block, PageParagraph):
        return block.text
    return " ".join(block.lines if isinstance(block, CodeBlock) else (cell for row in block.rows for cell in row))


def _has(text: str, phrase: str) -> bool:
    """Return whether ``text`` has ``phrase``.

    Options and numbers must match exactly. A word may have another ending, so that "renew" also finds "renewal", and
    "hosts" finds "host".
    """
    if _OPTION.fullmatch(phrase):
        return phrase in _OPTION.findall(text)
    words = re.sub(r"(?<=\w{3})s$", "", _normalize(phrase).rstrip())
    return bool(words) and (f"{words} " if words[-1].isdigit() else words) in _normalize(text)


@cache
def _normalize(text: str) -> str:
    """Return the words of ``text`` in lowercase, with a space before and after each."""
    words = _WORD.findall(LINK.sub(r"\1", text).lower())
    return f" {' '.join(words)} "
