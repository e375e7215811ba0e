"""The record as Markdown that pastes into ServiceNow, Jira and GitLab: plain tables, fenced commands, no HTML. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from bundlegen.record.blocks import Block, BulletList, CommandBlock, Document, Paragraph, Table, split_code_spans

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~])")


def render_markdown(document: Document) -> str:
    """``CHANGE.md``."""
    parts = [f"# {inline(document.title)}"]
    for section in document.sections:
        parts.append(f"## {inline(section.title)}")
        parts += [part for block in section.blocks for part in _block(block)]
    return "\n\n".join(parts) + "\n"


def inline(text: str) -> str:
    """``text`` with everything escaped that Markdown would read as its own; code in backticks."""
    return "".join(f"`{words}`" if code else _SPECIAL.sub(r"\\\1", words) for code, words in split_code_spans(text))


def _block(block: Block) -> Iterator[str]:
    if isinstance(block, Paragraph):
        yield inline(block.text)
    elif isinstance(block, BulletList):
        yield "\n".join(f"* {inline(item)}" for item in block.items)
    elif isinstance(block, Table):
        yield f"**{inline(block.caption)}**" if "`" not in block.caption else inline(block.caption)
        yield _table(block)
    elif isinstance(block, CommandBlock):
        yield f"{inline(block.where)}:"
        yield f"```sh\n{block.text}\n```"
        if block.expected_output:
            lines = "\n".join(block.expected_output)
            yield "It says (… stands for anything):"
            yield f"```text\n{lines}\n```"
    else:
        yield f"**{inline(block.title)}** (drawn in change.html)"
        yield inline(block.alt_text)


def _table(table: Table) -> str:
    rows = [table.header, ("---",) * len(table.header), *table.rows]
    cells = [row if index == 1 else tuple(_cell(cell) for cell in row) for index, row in enumerate(rows)]
    return "\n".join(f"| {' | '.join(row)} |" for row in cells)


def _cell(text: str) -> str:
    # Inside a table a bar ends the cell even in code.
    return "".join(
        f"`{words.replace('|', '&#124;')}`" if code else _SPECIAL.sub(r"\\\1", words)
        for code, words in split_code_spans(text)
    )
