"""The parts of the change record that are pasted into the plain-text fields of a ticket."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from bundlegen import layout
from bundlegen.record.blocks import (
    WILDCARD,
    Block,
    BulletList,
    CommandBlock,
    Document,
    DocumentSection,
    ExpectedOutput,
    Heading,
    Paragraph,
    Table,
    VerbatimText,
    split_code_spans,
)
from bundlegen.record.steps import merge_host_commands

_MAX_SUMMARY_CHARS: Final = 4000
"""The size of a ticket's plain-text field. Web forms submit each line break as two characters."""
_MAX_TICKET_LINE: Final = 520
"""The longest line that a ticket option can produce. Such lines are never shortened."""
_TRUNCATION_MARK: Final = f" … (see {layout.RECORD_MARKDOWN})"


def render_summary(record_document: Document) -> str:
    """Render the approval summary as ``change.txt``, shortening the longest lines until it fits a ticket field."""
    summary = record_document.sections[0]
    lines = [record_document.title, *(line for block in summary.blocks for line in _render_lines(block))]
    ticket_lines = {line for line in lines if isinstance(line, VerbatimText) and len(line) <= _MAX_TICKET_LINE}
    while sum(len(line) + 2 for line in lines) > _MAX_SUMMARY_CHARS:
        longest = max(range(len(lines)), key=lambda index: (lines[index] not in ticket_lines, len(lines[index])))
        lines[longest] = textwrap.shorten(lines[longest], len(lines[longest]) * 4 // 5, placeholder=_TRUNCATION_MARK)
    return "\n".join(lines) + "\n"


def render_plans(plans: Iterable[DocumentSection]) -> str:
    """Render the plans as ``change-plans.txt``. They are never shortened, because an operator may follow them."""
    return "\n\n".join("\n".join(_render_plan(plan)) for plan in plans) + "\n"


def _render_plan(plan: DocumentSection) -> Iterator[str]:
    yield plan.title.upper()
    for block in merge_host_commands(plan.blocks):
        if isinstance(block, Table):
            yield block.caption.removesuffix(":") + ":"
        yield from _render_lines(block)


def _render_lines(block: Block) -> Iterator[str]:
    """Yield the lines of a block without markup. The rows with ticket details are ``VerbatimText``."""
    if isinstance(block, Paragraph):
        yield _strip_markup(block.text)
    elif isinstance(block, Heading):
        yield from ("", _strip_markup(block.text))
    elif isinstance(block, BulletList):
        yield from (f"* {_strip_markup(item)}" for item in block.items)
    elif isinstance(block, Table):
        for label, value in block.rows:
            line = f"{label}: {_strip_markup(value)}"
            yield VerbatimText(line) if isinstance(value, VerbatimText) else line
    elif isinstance(block, CommandBlock):
        yield from (f"{_strip_markup(block.where)}:", block.text, *_render_expected_output(block.expected_output))
    elif isinstance(block, ExpectedOutput):
        yield from _render_expected_output(block.lines)


def _render_expected_output(lines: Sequence[str]) -> Iterator[str]:
    yield from (f"Expected: {line}" for line in lines if line != WILDCARD)


def _strip_markup(text: str) -> str:
    return "".join(span for _, span in split_code_spans(text))
