"""Lookup of an option in the command reference."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from bundlegen.manual.markdown import Block, CodeBlock, PageTable, Section


def find_option(sections: Sequence[Section], option: str) -> list[Section]:
    """Return each section of the command reference that describes ``option``, reduced to those descriptions.

    One name can have several meanings, on the workstation and on a host.
    """
    if not option.startswith("-"):
        return []
    return [
        section._replace(blocks=blocks)
        for section in sections
        if section.page == "command-reference" and (blocks := tuple(_list_descriptions(section, option)))
    ]


def _list_descriptions(section: Section, option: str) -> Iterator[Block]:
    for block in section.blocks:
        if isinstance(block, PageTable):
            if rows := tuple(row for row in block.rows if option in re.split(r"[`, ]", row[0])):
                yield block._replace(rows=rows)
        elif isinstance(block, CodeBlock):
            yield from _reduce_usage("\n".join(block.lines), option)


def _reduce_usage(usage: str, option: str) -> Iterator[Block]:
    """Yield the entries for ``option`` in the help of a host's command, each with the title of its group."""
    for group in usage.split("\n\n"):
        title, _, entries = group.partition("\n")
        # An entry continues on the lines that are indented further.
        if entry := re.search(rf"^  {re.escape(option)} .*(?:\n   .*)*", entries, re.MULTILINE):
            yield CodeBlock(0, (title, *entry[0].splitlines()))
