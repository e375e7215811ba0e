"""Merging of per-host commands into steps, so that the record prints each step once with a table of hosts.

Every command stays complete, with no placeholder to fill in, so that it can be pasted as it is.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from bundlegen.record.blocks import Block, BulletList, CommandBlock, ExpectedOutput, Paragraph, Table
from bundlegen.record.formatting import join_with_and

HOST_LINE_COLUMN: Final = "Expected status line"
HOST_LINE_PLACEHOLDER: Final = "<the status line from the table>"


def merge_host_commands(blocks: Iterable[Block]) -> Iterator[Block]:
    """Replace each run of similar commands on different hosts with the blocks of one step.

    The order of the commands is preserved. In the result, the ``where`` of a command is its entire heading.
    """
    step: list[CommandBlock] = []
    for block in blocks:
        if step and not (isinstance(block, CommandBlock) and _can_extend_step(step, block)):
            yield from _lay_out_step(step)
            step = []
        if isinstance(block, CommandBlock) and block.host:
            step.append(block)
        else:
            yield block
    if step:
        yield from _lay_out_step(step)


def _can_extend_step(step: Sequence[CommandBlock], command: CommandBlock) -> bool:
    """Return whether a command runs on a further host, in the same way and with at most one other line of output."""
    first = step[0]
    if not command.host or command.where != first.where or any(other.host == command.host for other in step):
        return False
    if len(command.expected_output) != len(first.expected_output):
        return False
    commands = [*step, command]
    return len(_find_varying_lines(commands)) <= (1 if _can_use_table(commands) else 0)


def _find_varying_lines(commands: Sequence[CommandBlock]) -> list[int]:
    """Return the indexes of the output lines that are not the same for all commands."""
    outputs = (command.expected_output for command in commands)
    return [index for index, variants in enumerate(zip(*outputs, strict=True)) if len(set(variants)) > 1]


def _can_use_table(commands: Sequence[CommandBlock]) -> bool:
    # A Markdown table needs pipes escaped, and an escaped command could not be pasted from the raw file.
    return all("|" not in command.text for command in commands)


def _lay_out_step(step: Sequence[CommandBlock]) -> Iterator[Block]:
    """Yield one command if it is identical on all hosts, or else a table or list of hosts and the common output."""
    first = step[0]
    varying_lines = _find_varying_lines(step)
    if not varying_lines and all(command.text == first.text for command in step):
        hosts = join_with_and([command.host for command in step])
        pace = ", one host at a time" if len(step) > 1 else ""
        yield CommandBlock(f"On {hosts}{pace}, {first.where}", first.text, first.expected_output)
        return

    heading = f"On each listed host, one at a time, {first.where}:"
    output = list(first.expected_output)
    if varying_lines:
        (index,) = varying_lines
        output[index] = HOST_LINE_PLACEHOLDER
        rows = tuple((command.host, f"`{command.text}`", f"`{command.expected_output[index]}`") for command in step)
        yield Table(heading, ("Host", "Command", HOST_LINE_COLUMN), rows)
    elif _can_use_table(step):
        yield Table(heading, ("Host", "Command"), tuple((command.host, f"`{command.text}`") for command in step))
    else:
        yield Paragraph(heading)
        yield BulletList(tuple(f"{command.host}: `{command.text}`" for command in step))
    if output:
        yield ExpectedOutput(tuple(output))
