"""Merging of the per-host commands of a step, so that the record prints their heading and their output once.

Every command stays complete, with no placeholder to fill in, so that it can be pasted as it is.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from bundlegen.record.blocks import Block, BulletList, CommandBlock, ExpectedOutput, Paragraph, Table
from bundlegen.record.formatting import join_with_and


def merge_host_commands(blocks: Iterable[Block]) -> Iterator[Block]:
    """Replace the consecutive commands on hosts, which belong to one step, with the blocks that show them together.

    In the result, the ``where`` of a command is its entire heading.
    """
    for is_on_host, group in groupby(blocks, key=lambda block: isinstance(block, CommandBlock) and bool(block.host)):
        if is_on_host:
            yield from _lay_out_step([block for block in group if isinstance(block, CommandBlock)])
        else:
            yield from group


def _lay_out_step(step: Sequence[CommandBlock]) -> Iterator[Block]:
    """Yield one command if it is identical on all hosts, or else a table or list of hosts and the common output."""
    first = step[0]
    pace = "in any order or at the same time" if first.parallel else "one host at a time"
    if all(command.text == first.text for command in step):
        hosts = join_with_and([command.host for command in step])
        heading = f"On {hosts}, {pace}" if len(step) > 1 else f"On {hosts}"
        yield CommandBlock(heading, first.text, first.expected_output)
        return

    heading = f"On each listed host, {pace}:"
    # A Markdown table needs pipes escaped, and an escaped command could not be pasted from the raw file.
    if any("|" in command.text for command in step):
        yield Paragraph(heading)
        yield BulletList(tuple(f"{command.host}: `{command.text}`" for command in step))
    else:
        yield Table(heading, ("Host", "Command"), tuple((command.host, f"`{command.text}`") for command in step))
    if first.expected_output:
        yield ExpectedOutput(first.expected_output)
