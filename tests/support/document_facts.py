"""Parsers that reduce the Markdown and HTML forms of a document to comparable lists of blocks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from html.parser import HTMLParser
from typing import ClassVar


class _BlockParser(HTMLParser):
    """Parser that collects headings, paragraphs, list items, table rows and commands in order, ignoring diagrams."""

    KINDS: ClassVar = {
        "h1": "#",
        "h2": "##",
        "h3": "###",
        "p": "p",
        "li": "*",
        "pre": "```",
        "caption": "p",
        "figcaption": "p",
    }

    def __init__(self) -> None:
        super().__init__()
        self.blocks: list[tuple[str, ...]] = []
        self._kind = ""
        self._text: list[str] = []
        self._row: list[str] | None = None
        self._skipped = 0

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self._skipped += tag in ("svg", "nav", "head")
        if tag == "tr":
            self._row = []
        if tag in self.KINDS or tag in ("th", "td"):
            self._kind, self._text = tag, []

    def handle_endtag(self, tag: str) -> None:
        self._skipped -= tag in ("svg", "nav", "head")
        if self._skipped:
            return
        text = "".join(self._text)
        if tag in ("th", "td") and self._row is not None:
            self._row.append(text)
        elif tag == "tr" and self._row is not None:
            self.blocks.append(("|", *self._row))
            self._row = None
        elif tag == self._kind and tag in self.KINDS:
            self.blocks.append((self.KINDS[tag], text))
            self._kind = ""

    def handle_data(self, data: str) -> None:
        if not self._skipped and self._kind:
            self._text.append(data)


def parse_html_blocks(text: str) -> list[tuple[str, ...]]:
    reader = _BlockParser()
    reader.feed(text)
    return reader.blocks


def _strip_markdown(text: str) -> str:
    """Remove inline Markdown syntax, keeping code spans verbatim and unescaping the rest."""
    pieces = re.split(r"(?<!\\)`", text)
    return "".join(piece if index % 2 else re.sub(r"\\(.)", r"\1", piece) for index, piece in enumerate(pieces))


def parse_markdown_blocks(text: str) -> Iterator[tuple[str, ...]]:
    for part in re.split(
        r"\n\n(?=(?:[^`]|`(?!``))*(?:```(?:[^`]|`(?!``))*```(?:[^`]|`(?!``))*)*\Z)", text.rstrip("\n")
    ):
        if part.startswith("```"):
            yield "```", "\n".join(part.split("\n")[1:-1])
        elif part.startswith("|"):
            rows = [line for line in part.split("\n") if not line.startswith("| ---")]
            for row in rows:
                yield ("|", *(_strip_markdown(cell) for cell in re.split(r"(?<!\\) \| ", row[2:-2])))
        elif part.startswith("* "):
            for item in part.split("\n"):
                yield "*", _strip_markdown(item[2:])
        elif heading := re.fullmatch(r"(#+) (.*)", part):
            yield heading[1], _strip_markdown(heading[2])
        else:
            bold = re.fullmatch(r"\*\*(.*)\*\*(?: \(drawn in change\.html\))?", part)
            yield "p", _strip_markdown(bold[1] if bold else part)
