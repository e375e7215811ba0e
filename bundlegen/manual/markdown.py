"""The subset of Markdown in which the manual is written."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

LINK: Final = re.compile(r"!?\[([^]]+)\]\(([^)\s]+)\)")
"""A link or an image. The groups are its text and its target."""

_HEADING: Final = re.compile(r"(#+) (.+)")
_LIST_MARKER: Final = re.compile(r"(?:\*|\d+\.) ")
_CELL_SEPARATOR: Final = re.compile(r"(?<!\\)\|")
_FENCE: Final = "```"


class PageParagraph(NamedTuple):
    """A paragraph or a list item, on one line. ``marker`` is the item's bullet or number, followed by a space."""

    indent: int
    marker: str
    text: str


class CodeBlock(NamedTuple):
    """A fenced block, whose lines do not include ``indent``."""

    indent: int
    lines: tuple[str, ...]


class PageTable(NamedTuple):
    """A table."""

    indent: int
    header: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]


Block: TypeAlias = PageParagraph | CodeBlock | PageTable


class Section(NamedTuple):
    """A heading of a page, and the blocks up to the next heading. The page's title has the level 1."""

    page: str
    level: int
    heading: str
    blocks: tuple[Block, ...]

    @property
    def anchor(self) -> str:
        """The fragment by which links refer to the heading."""
        return make_anchor(self.heading)

    @property
    def topic(self) -> str:
        """The name by which ``bundlegen help`` shows the section."""
        return self.page if self.level == 1 else f"{self.page}/{self.anchor}"


def make_anchor(heading: str) -> str:
    """Return the anchor that GitHub generates for a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def parse_page(name: str, text: str) -> list[Section]:
    """Split a page into its sections. Anything above the title, such as a comment, is dropped."""
    headings: list[tuple[re.Match[str], list[str]]] = []
    is_in_fence = False
    for line in text.splitlines():
        if line.lstrip().startswith(_FENCE):
            is_in_fence = not is_in_fence
        if not is_in_fence and (heading := _HEADING.fullmatch(line)):
            headings.append((heading, []))
        elif headings:
            headings[-1][1].append(line)
    return [Section(name, len(heading[1]), heading[2], tuple(_parse_blocks(body))) for heading, body in headings]


def _parse_blocks(lines: Sequence[str]) -> Iterator[Block]:
    remaining = list(lines)
    while remaining:
        line = remaining.pop(0)
        text = line.lstrip()
        indent = len(line) - len(text)
        if text.startswith(_FENCE):
            end = [other.strip() for other in remaining].index(_FENCE)
            yield CodeBlock(indent, tuple(other[indent:] for other in remaining[:end]))
            del remaining[: end + 1]
        elif text.startswith("|"):
            rows = []
            while remaining and remaining[0].lstrip().startswith("|"):
                rows.append(_split_cells(remaining.pop(0)))
            # The first of these rows only underlines the header.
            yield PageTable(indent, _split_cells(text), tuple(rows[1:]))
        elif text:
            marker = match[0] if (match := _LIST_MARKER.match(text)) else ""
            parts = [text.removeprefix(marker)]
            while remaining and _is_continuation(remaining[0].lstrip()):
                parts.append(remaining.pop(0).lstrip())
            yield PageParagraph(indent, marker, " ".join(part.removeprefix("> ") for part in parts))


def _is_continuation(text: str) -> bool:
    return bool(text) and not text.startswith((_FENCE, "|")) and not _LIST_MARKER.match(text)


def _split_cells(line: str) -> tuple[str, ...]:
    return tuple(cell.strip() for cell in _CELL_SEPARATOR.split(line)[1:-1])


def remove_markup(text: str) -> str:
    """Remove the emphasis, the escapes and the targets of links. Code spans keep their backticks."""
    pieces = LINK.sub(r"\1", text).replace("\\|", "|").split("`")
    pieces[::2] = (re.sub(r"\\([*~<])|\*+", lambda match: match[1] or "", piece) for piece in pieces[::2])
    return "`".join(pieces)


def escape_text(text: str) -> str:
    """Escape the characters of plain text that Markdown would interpret, except in code spans."""
    pieces = text.replace("|", "\\|").split("`")
    pieces[::2] = (re.sub(r"[*~<]", r"\\\g<0>", piece) for piece in pieces[::2])
    return "`".join(pieces)


def render_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table whose cells are already Markdown."""
    header_line, *row_lines = (f"| {' | '.join(cells)} |" for cells in (header, *rows))
    return "\n".join([header_line, f"|{'---|' * len(header)}", *row_lines])
