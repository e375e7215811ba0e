"""Markdown rendering of the change record.

The output uses plain tables and fenced code blocks but no HTML, so it can be pasted into ServiceNow, Jira and GitLab.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from bundlegen.record.blocks import (
    EXPECTED_OUTPUT_LABEL,
    Block,
    BulletList,
    CommandBlock,
    Document,
    ExpectedOutput,
    Heading,
    Paragraph,
    Table,
    VerbatimText,
    split_code_spans,
)
from bundlegen.record.steps import merge_host_commands

_SPECIAL_CHARACTER = re.compile(r"([\\`*_{}\[\]<>#|~])")
_SPECIAL_IN_USER_TEXT = re.compile(r"^[=+-](?![0-9.]*$)|(?<!\S)@|&(?=\w+;|\\#)")
"""The start of a spreadsheet formula, of a mention that would notify someone, or of an HTML entity."""


def render_markdown(document: Document) -> str:
    """Render a document as the text of ``CHANGE.md`` or its annex."""
    chunks = [f"# {_render_inline(document.title)}"]
    for section in document.sections:
        chunks.append(f"## {_render_inline(section.title)}")
        for block in merge_host_commands(section.blocks):
            chunks += _render_block(block)
    return "\n\n".join(chunks) + "\n"


def _render_inline(text: str) -> str:
    """Escape Markdown syntax in a text, but keep its code spans."""
    return "".join(f"`{span}`" if is_code else _escape(span) for is_code, span in split_code_spans(text))


def _escape(text: str) -> str:
    escaped = _SPECIAL_CHARACTER.sub(r"\\\1", text)
    return _SPECIAL_IN_USER_TEXT.sub(r"\\\g<0>", escaped) if isinstance(text, VerbatimText) else escaped


def _render_block(block: Block) -> Iterator[str]:
    """Yield the Markdown of a block as chunks that the caller separates with blank lines."""
    if isinstance(block, Paragraph):
        yield f"**{_render_inline(block.text)}**" if block.is_warning else _render_inline(block.text)
    elif isinstance(block, Heading):
        yield f"### {_render_inline(block.text)}"
    elif isinstance(block, BulletList):
        yield "\n".join(f"* {_render_inline(item)}" for item in block.items)
    elif isinstance(block, Table):
        caption = _render_inline(block.caption)
        yield caption if "`" in block.caption else f"**{caption}**"
        yield _render_table(block)
    elif isinstance(block, CommandBlock):
        yield f"{_render_inline(block.where)}:"
        yield f"```sh\n{block.text}\n```"
        yield from _render_expected_output(block.expected_output)
    elif isinstance(block, ExpectedOutput):
        yield from _render_expected_output(block.lines)
    else:
        yield f"**{_render_inline(block.title)}** (drawn in change.html)"
        yield _render_inline(block.alt_text)


def _render_expected_output(lines: Sequence[str]) -> Iterator[str]:
    if lines:
        yield EXPECTED_OUTPUT_LABEL
        yield "\n".join(("```text", *lines, "```"))


def _render_table(table: Table) -> str:
    header, *rows = ([_render_cell(cell) for cell in row] for row in (table.header, *table.rows))
    separator = ["---"] * len(header)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (header, separator, *rows))


def _render_cell(text: str) -> str:
    # In a table, a pipe ends the cell even inside a code span.
    return "".join(
        f"`{span.replace('|', '&#124;')}`" if is_code else _escape(span) for is_code, span in split_code_spans(text)
    )
