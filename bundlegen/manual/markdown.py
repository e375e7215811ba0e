"""The manual's Markdown, as the sections and blocks that ``bundlegen help`` selects."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

LINK: Final = re.compile(r"!?\[([^]]+)\]\(([^)\s]+)\)")
"""A link or an image. The groups are its text and its target."""

# Inline markup is parsed only for the few sections that are shown, because that takes most of the time.
_BLOCK_PARSER: Final = MarkdownIt().enable("table").disable("inline")
_INLINE_PARSER: Final = MarkdownIt()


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
    """Split a page into its sections. Anything above the title, and any HTML such as a comment, is dropped."""
    sections: list[Section] = []
    for node in SyntaxTreeNode(_BLOCK_PARSER.parse(text)).children:
        if node.type == "heading":
            sections.append(Section(name, int(node.tag[1]), _get_source(node), ()))
        elif sections:
            sections[-1] = sections[-1]._replace(blocks=(*sections[-1].blocks, *_list_blocks(node, 0)))
    return sections


def _list_blocks(node: SyntaxTreeNode, indent: int) -> Iterator[Block]:
    if node.type == "paragraph":
        yield PageParagraph(indent, "", _get_source(node))
    elif node.type in ("fence", "code_block"):
        yield CodeBlock(indent, tuple(node.content.splitlines()))
    elif node.type == "table":
        header, *rows = (tuple(map(_get_source, row.children)) for part in node.children for row in part.children)
        yield PageTable(indent, header, tuple(rows))
    elif node.type == "list_item":
        marker = f"{node.info}{node.markup} "
        for index, child in enumerate(node.children):
            if index == 0 and child.type == "paragraph":
                yield PageParagraph(indent, marker, _get_source(child))
            else:
                yield from _list_blocks(child, indent + len(marker))
    else:
        for child in node.children:
            yield from _list_blocks(child, indent)


def _get_source(node: SyntaxTreeNode) -> str:
    """Return the Markdown of a heading, a paragraph or a cell, on one line."""
    return re.sub(r"\n *", " ", node.children[0].content)


def remove_markup(text: str, render_link: Callable[[str, str], str] = lambda text, _target: text) -> str:
    """Return Markdown as plain text. Code spans keep their backticks.

    Args:
        text: A heading, a paragraph or a cell.
        render_link: Takes the text and the target of a link or an image, and returns what replaces it.
    """

    def render(node: SyntaxTreeNode) -> str:
        content = "".join(map(render, node.children)) if node.children or node.is_nested else node.content
        if node.type in ("link", "image"):
            return render_link(content, str(node.attrs.get("href") or node.attrs.get("src")))
        return f"`{content}`" if node.type == "code_inline" else content

    return render(SyntaxTreeNode(_INLINE_PARSER.parseInline(text)))


def escape_text(text: str) -> str:
    """Escape the characters of plain text that Markdown would interpret, except in code spans."""
    pieces = text.replace("|", "\\|").split("`")
    pieces[::2] = (re.sub(r"[*~<]", r"\\\g<0>", piece) for piece in pieces[::2])
    return "`".join(pieces)


def render_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table whose cells are already Markdown."""
    header_line, *row_lines = (f"| {' | '.join(cells)} |" for cells in (header, *rows))
    return "\n".join([header_line, f"|{'---|' * len(header)}", *row_lines])
