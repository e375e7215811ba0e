"""The manual as plain text for a terminal."""

from __future__ import annotations

import posixpath
import re
import textwrap
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from bundlegen.manual.markdown import Block, CodeBlock, PageParagraph, PageTable, Section, remove_markup
from bundlegen.system.text import format_table

_INDENT: Final = 4
_UNDERLINES: Final = {1: "=", 2: "-"}
_GLUE: Final = "\N{NO-BREAK SPACE}"
_UNBREAKABLE: Final = re.compile(r"`[^`]+`|\[help \S+\]")
"""Code spans and pointers stay on one line, so that they can be pasted."""


def render_sections(sections: Iterable[Section], width: int) -> str:
    """Render sections as text. Only code, and words that do not fit on a line, exceed ``width``."""
    parts = []
    for section in sections:
        heading = remove_markup(section.heading)
        parts.append(f"{heading}\n{_UNDERLINES.get(section.level, '.') * len(heading)}")
        parts += (_render_block(block, section.page, width) for block in section.blocks)
    return "\n\n".join(parts)


def _render_block(block: Block, page: str, width: int) -> str:
    if isinstance(block, CodeBlock):
        # A command is not indented further, because the end of a here-document must start its line.
        return "\n".join(block.lines) if _has_here_document(block) else _indent_code(block)
    if isinstance(block, PageParagraph):
        return _wrap(_render_inline(block.text, page), width, " " * block.indent + block.marker)
    rows = tuple(tuple(_render_inline(cell, page) for cell in row) for row in block.rows)
    table = PageTable(block.indent, tuple(map(remove_markup, block.header)), rows)
    columns = textwrap.indent(format_table(table.header, table.rows), " " * (block.indent + 2))
    if max(map(len, columns.splitlines())) <= width:
        return columns
    return "\n\n".join("\n".join(_render_record(table, row, width)) for row in table.rows)


def _has_here_document(block: CodeBlock) -> bool:
    return any("<<" in line for line in block.lines)


def _indent_code(block: CodeBlock) -> str:
    """Indent a block of code, except for lines that continue a word, which the spaces would split."""
    return "\n".join(
        line if re.search(r"\S\\$", previous) else (" " * (block.indent + _INDENT) + line).rstrip()
        for previous, line in zip(("", *block.lines), block.lines, strict=False)
    )


def _render_record(table: PageTable, row: tuple[str, ...], width: int) -> Iterator[str]:
    """Render a row of a table that is too wide for columns: its first cell, with the others indented below it."""
    yield _wrap(row[0], width, " " * (table.indent + 2))
    for title, cell in zip(table.header[1:], row[1:], strict=True):
        if cell:
            text = f"{title}: {cell}" if len(row) > 2 else cell
            yield _wrap(text, width, " " * (table.indent + 2 + _INDENT))


def _render_inline(text: str, page: str) -> str:
    return remove_markup(text, partial(_render_link, page=page))


def _render_link(text: str, target: str, page: str) -> str:
    """Render a link as its text, followed by the way to reach its target from an offline workstation."""
    if "://" in target:
        return f"{text} <{target}>"
    path, _, anchor = target.partition("#")
    if path.startswith("../examples/"):
        return f"{text} [help {path.removeprefix('../examples/')}]"
    if path.startswith("../") or (path and not path.endswith(".md")):
        return f"{text} ({posixpath.normpath(f'docs/{path}')} in the source repository)"
    topic = "/".join(filter(None, (path.removesuffix(".md") or page, anchor)))
    return f"{text} [help {topic}]"


def _wrap(text: str, width: int, prefix: str) -> str:
    glued = _UNBREAKABLE.sub(lambda match: match[0].replace(" ", _GLUE), text)
    wrapper = textwrap.TextWrapper(width, prefix, " " * len(prefix), break_long_words=False, break_on_hyphens=False)
    return wrapper.fill(glued).replace(_GLUE, " ")
