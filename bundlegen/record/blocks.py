"""The document model of the change record, independent of Markdown and HTML.

The only inline markup in a text is `code` between backticks. A ``VerbatimText`` has no markup at all.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.system.jinja import get_jinja_environment

WILDCARD: Final = "…"
"""In expected output, matches any text within a line. On a line of its own, it matches any number of lines."""
EXPECTED_OUTPUT_LABEL: Final = f"Expected output ({WILDCARD} stands for any text):"
IN_BUNDLE_DIRECTORY: Final = "in the directory that contains the bundle"
IN_CHANGE_DIRECTORY: Final = "In the change directory"


class VerbatimText(str):
    """A user's own words, which every format shows exactly as they are. Backticks in it are ordinary characters."""

    __slots__ = ()


class Paragraph(NamedTuple):
    """A paragraph of text. A warning stands out from the rest."""

    text: str
    is_warning: bool = False


class Heading(NamedTuple):
    """A heading within a section, such as that of a step."""

    text: str


class BulletList(NamedTuple):
    """An unordered list."""

    items: tuple[str, ...]


class Table(NamedTuple):
    """A table whose first column identifies the row.

    Attributes:
        bulky: Whether the table is among the first to move to the annex when the Markdown is too long.
    """

    caption: str
    header: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    bulky: bool = False


class CommandBlock(NamedTuple):
    """A command that the operator can paste into a shell.

    Attributes:
        where: The heading, which says where to run it. Empty if ``host`` is set.
        text: The command line.
        expected_output: The lines that the command prints, in order. They may contain ``WILDCARD``.
        host: The host to run it on. Empty if the command does not run on a host of the cluster.
        parallel: Whether the hosts of the same step may run it at the same time.
    """

    where: str
    text: str
    expected_output: tuple[str, ...]
    host: str = ""
    parallel: bool = False


class ExpectedOutput(NamedTuple):
    """The output that is common to a table of per-host commands."""

    lines: tuple[str, ...]


class Diagram(NamedTuple):
    """An SVG diagram with a text alternative."""

    title: str
    svg: str
    alt_text: str


Block: TypeAlias = Paragraph | Heading | BulletList | Table | CommandBlock | ExpectedOutput | Diagram


@dataclass(frozen=True)
class DocumentSection:
    """A heading and its content. ``anchor`` is the section's ID in links."""

    anchor: str
    title: str
    blocks: tuple[Block, ...]


@dataclass(frozen=True)
class Document:
    """A complete change record, or its annex."""

    title: str
    sections: tuple[DocumentSection, ...]

    def commands(self) -> Iterator[CommandBlock]:
        """Yield every command in document order, once for each host that runs it."""
        for section in self.sections:
            yield from (block for block in section.blocks if isinstance(block, CommandBlock))


def split_code_spans(text: str) -> Iterator[tuple[bool, str]]:
    """Split a text at backticks and yield ``(is_code, span)`` for each non-empty span."""
    if isinstance(text, VerbatimText):
        yield False, text
        return
    for index, span in enumerate(text.split("`")):
        if span:
            yield index % 2 == 1, span


def render_blocks(name: str, **variables: Any) -> tuple[Block, ...]:
    """Render ``templates/change/<name>.j2`` and parse the result into blocks.

    Besides ``variables``, the template can use ``layout``, ``in_bundle_directory`` and ``in_change_directory``.
    """
    template = get_jinja_environment().get_template(f"change/{name}.j2")
    text = template.render(
        variables, layout=layout, in_bundle_directory=IN_BUNDLE_DIRECTORY, in_change_directory=IN_CHANGE_DIRECTORY
    )
    return tuple(parse_blocks(text))


def parse_blocks(text: str) -> Iterator[Block]:
    """Parse the output of a record template into paragraphs, lists and commands.

    Blank lines separate blocks, and list items start with ``*``. A command that is not a step of the procedure looks
    like this::

        In the change directory
        $ the command line
        > a line of expected output
    """
    items: tuple[str, ...] = ()
    for chunk in re.split(r"\n\s*\n", text.strip()):
        lines = [line for line in chunk.split("\n") if line]
        if lines and lines[0].startswith("* "):
            items += tuple(" ".join(item.split()) for item in re.split(r"^\* ", chunk, flags=re.MULTILINE)[1:])
            continue
        if items:
            yield BulletList(items)
            items = ()
        command_index = next((index for index, line in enumerate(lines) if line.startswith("$ ")), None)
        if command_index is not None:
            yield _parse_command(lines, command_index)
        elif lines:
            yield Paragraph(" ".join(lines))
    if items:
        yield BulletList(items)


def _parse_command(lines: Sequence[str], command_index: int) -> CommandBlock:
    """Build a command from its heading lines, the command line at ``command_index``, and the output below it."""
    where = " ".join(lines[:command_index])
    expected_output = tuple(line.removeprefix("> ") for line in lines[command_index + 1 :])
    return CommandBlock(where, lines[command_index].removeprefix("$ "), expected_output)
