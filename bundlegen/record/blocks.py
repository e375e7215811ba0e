"""A document as blocks: what is said, told apart from how it looks in Markdown or HTML. Pure.

Texts may hold `code` between backticks; nothing else in them is markup.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.system.jinja import get_jinja_environment


class Paragraph(NamedTuple):
    """Running text."""

    text: str


class BulletList(NamedTuple):
    """A list without an order."""

    items: tuple[str, ...]


class Table(NamedTuple):
    """Rows below a head; the first column names the row. ``bulky``: where a text may only be so long, it goes first."""

    caption: str
    header: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    bulky: bool = False


class CommandBlock(NamedTuple):
    """A command to be run, as printed, and the lines it says, in order; ``…`` stands for anything."""

    where: str
    text: str
    expected_output: tuple[str, ...]


class Diagram(NamedTuple):
    """An SVG picture, and the same in words."""

    title: str
    svg: str
    alt_text: str


Block: TypeAlias = Paragraph | BulletList | Table | CommandBlock | Diagram


@dataclass(frozen=True)
class DocumentSection:
    """A heading and what is below it. ``anchor`` names it in links."""

    anchor: str
    title: str
    blocks: tuple[Block, ...]


@dataclass(frozen=True)
class Document:
    """The whole record."""

    title: str
    sections: tuple[DocumentSection, ...]

    def commands(self) -> Iterator[CommandBlock]:
        """Every command in it, in order."""
        for section in self.sections:
            yield from (block for block in section.blocks if isinstance(block, CommandBlock))


def split_code_spans(text: str) -> Iterator[tuple[bool, str]]:
    """The pieces of ``text``: (is it code, the words)."""
    for index, piece in enumerate(text.split("`")):
        if piece:
            yield index % 2 == 1, piece


def render_blocks(name: str, **values: Any) -> tuple[Block, ...]:
    """What the template of this name says. ``values``: what it may name, beside ``layout``."""
    text = get_jinja_environment().get_template(f"change/{name}.j2").render(values, layout=layout)
    return tuple(parse_blocks(text))


def parse_blocks(text: str) -> Iterator[Block]:
    """An empty line parts paragraphs. Points begin with ``*``.

    A command begins with ``$``, after where it is run; below it is what it says, with ``>`` before each line.
    """
    points: tuple[str, ...] = ()
    for part in re.split(r"\n\s*\n", text.strip()):
        lines = [line for line in part.split("\n") if line]
        if lines and lines[0].startswith("* "):
            points += tuple(" ".join(each.split()) for each in re.split(r"^\* ", part, flags=re.MULTILINE)[1:])
            continue
        if points:
            yield BulletList(points)
            points = ()
        command = next((number for number, line in enumerate(lines) if line.startswith("$ ")), None)
        if command is not None:
            expected = tuple(line.removeprefix("> ") for line in lines[command + 1 :])
            yield CommandBlock(" ".join(lines[:command]), lines[command].removeprefix("$ "), expected)
        elif lines:
            yield Paragraph(" ".join(lines))
    if points:
        yield BulletList(points)
