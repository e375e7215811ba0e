"""The ``manual`` command, which generates the manual page from the same tables as ``--help``."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator

from bundlegen import RELEASE_DATE, __version__
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.help import EXIT_CODES, PROGRAM_SUMMARY, format_usage
from bundlegen.commands.options import OPERANDS, OPTIONS
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console

_SOURCE_WIDTH = 60
"""The line width of the roff source before escaping makes it longer. man(1) reflows the text for display."""


def run(arguments: Arguments, console: Console) -> int:  # noqa: ARG001 - all commands share this signature
    """Print the manual page as roff source."""
    console.print_result("\n".join(_render_page()))
    return EXIT_OK


def _render_page() -> Iterator[str]:
    """Yield the lines of the manual page."""
    yield f'.TH BUNDLEGEN 1 "{RELEASE_DATE}" "bundlegen {__version__}" "User Commands"'
    yield from (".SH NAME", *_render_paragraph(f"bundlegen - {PROGRAM_SUMMARY}"))
    yield from (".SH SYNOPSIS", ".B bundlegen", ".I COMMAND", "\\&...")
    yield ".SH COMMANDS"
    for definition in COMMAND_DEFINITIONS.values():
        yield from _render_list([(format_usage(definition), f"{definition.summary}. {definition.description}")])
    yield from (".SH OPERANDS", *_render_list(OPERANDS.items()))
    yield ".SH OPTIONS"
    for option in OPTIONS.values():
        commands = [name for name, definition in COMMAND_DEFINITIONS.items() if option.name in list_options(definition)]
        is_common = len(commands) >= len(COMMAND_DEFINITIONS) / 2
        accepted_by = "" if is_common else f"Accepted by {', '.join(commands)}."
        yield from _render_list([(option.syntax, f"{option.help_text}. {accepted_by}")])
    yield from (".SH EXIT STATUS", *_render_list(EXIT_CODES.items()))
    yield from (".SH SEE ALSO", *_render_paragraph("To read the complete manual, run: bundlegen help"))


def _render_list(items: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the roff lines for a list of terms, each in bold and followed by its capitalized description."""
    for term, description in items:
        yield from (".TP", f".B {_escape_roff(term)}", *_render_paragraph(description[:1].upper() + description[1:]))


def _render_paragraph(text: str) -> Iterator[str]:
    """Yield ``text`` as wrapped roff lines. Each starts with a zero-width character, so it cannot be a request."""
    yield from (f"\\&{_escape_roff(line)}" for line in textwrap.wrap(text, _SOURCE_WIDTH, break_on_hyphens=False))


def _escape_roff(text: str) -> str:
    """Escape the characters that roff would interpret or replace with typographic variants."""
    return text.replace("\\", "\\e").replace("-", "\\-").replace("`", "\\(ga").replace("~", "\\(ti")
