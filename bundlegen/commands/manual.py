"""``bundlegen manual``: the manual page, from the tables that the pages of --help are made from."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator

from bundlegen import RELEASE_DATE, __version__
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.help import EXIT_CODES_HELP, PROGRAM_SUMMARY, format_usage
from bundlegen.commands.options import OPERANDS, OPTIONS
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console

_ROOM = 60
"""Characters of a line in the source, which grows as it is escaped; people see it filled."""


def run(arguments: Arguments, console: Console) -> int:  # noqa: ARG001 - as every command
    """Print it, for man(1)."""
    console.print_result("\n".join(_page()))
    return EXIT_OK


def _page() -> Iterator[str]:
    yield f'.TH BUNDLEGEN 1 "{RELEASE_DATE}" "bundlegen {__version__}" "User Commands"'
    yield from (".SH NAME", *_text(f"bundlegen - {PROGRAM_SUMMARY}"))
    yield from (".SH SYNOPSIS", ".B bundlegen", ".I COMMAND", "\\&...")
    yield from (
        ".SH COMMANDS",
        *_rows((format_usage(page), f"{page.summary}. {page.description}") for page in COMMAND_DEFINITIONS.values()),
    )
    yield from (".SH OPERANDS", *_rows(OPERANDS.items()))
    yield ".SH OPTIONS"
    for option in OPTIONS.values():
        commands = [page.command for page in COMMAND_DEFINITIONS.values() if option.name in list_options(page)]
        where = f"Taken by {', '.join(commands)}." if len(commands) < len(COMMAND_DEFINITIONS) / 2 else ""
        yield from _rows([(f"{option.name} {option.metavar}".strip(), f"{option.description}. {where}")])
    yield from (".SH EXIT STATUS", *_text(EXIT_CODES_HELP))


def _rows(rows: Iterable[tuple[str, str]]) -> Iterator[str]:
    for name, text in rows:
        yield from (".TP", f".B {_escaped(name)}", *_text(text[:1].upper() + text[1:]))


def _text(text: str) -> Iterator[str]:
    """Lines that none of the formatter's own commands begin."""
    yield from (f"\\&{_escaped(line)}" for line in textwrap.wrap(text, _ROOM, break_on_hyphens=False))


def _escaped(text: str) -> str:
    return text.replace("\\", "\\e").replace("-", "\\-").replace("`", "\\(ga").replace("~", "\\(ti")
