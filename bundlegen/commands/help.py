"""The ``--help`` pages, generated from the table of commands."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable
from typing import Final

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, CommandDefinition, list_operands
from bundlegen.commands.options import OPERANDS, OPTIONS

_WIDTH: Final = 80
_DESCRIPTION_COLUMN: Final = 26
PROGRAM_SUMMARY: Final = "build self-extracting installers for external etcd clusters"
EXIT_CODES: Final = {
    "0": "success",
    "1": "a bug in bundlegen; for diff, differences were found",
    "2": "invalid command line",
    "3": "invalid specification",
    "4": "a problem with the PKI store or history, or a conflict with existing files",
    "5": "a required tool is missing or failed",
    "6": "verification failed",
    "7": "output cannot be written, for example because the disk is full",
    "8": "plan --exit-code found changes",
    "130": "interrupted",
}


def render_command_help(command: str) -> str:
    """Render the text that ``bundlegen COMMAND --help`` prints."""
    definition = COMMAND_DEFINITIONS[command]
    lines = [*_wrap(f"bundlegen {command}: {definition.summary}."), ""]
    lines += ["Usage:", f"  bundlegen {format_usage(definition)}", ""]
    if operands := list_operands(definition):
        descriptions = OPERANDS | dict(definition.operand_help)
        lines += [*_format_rows((name, descriptions[name]) for name in operands), ""]
    described = (*definition.paired_options, *definition.options)
    lines += ["Options:", *_format_rows((OPTIONS[name].syntax, OPTIONS[name].help_text) for name in described)]
    if others := [name for name in definition.summarized_options if name not in described]:
        lines += ["", *_wrap(f"Also accepted: {', '.join(others)}.")]
    if definition.description:
        lines += ["", *_wrap(definition.description)]
    return "\n".join(lines)


def format_usage(definition: CommandDefinition) -> str:
    """Return a command's usage pattern without the program name, such as ``build SPEC... [options]``."""
    return " ".join(filter(None, (definition.command, definition.operands, "[options]")))


def render_main_help(version: str) -> str:
    """Render the text that ``bundlegen --help`` prints: the commands, general notes and the exit codes."""
    lines = [*_wrap(f"bundlegen {version}: {PROGRAM_SUMMARY}."), "", "Usage:"]
    lines += ["  bundlegen COMMAND ...", "  bundlegen COMMAND --help", "  bundlegen --version", "", "Commands:"]
    lines += [f"  {name:<16}{definition.summary}" for name, definition in COMMAND_DEFINITIONS.items()]
    lines += [
        "",
        "Results go to standard output. Progress and messages go to standard error.",
        "Given several specifications, a command prints a table with one row for each.",
        "To pass a file name that starts with a dash, put -- before it.",
        "",
        "Exit codes:",
        *(f"  {code:<4}{meaning}" for code, meaning in EXIT_CODES.items()),
    ]
    return "\n".join(lines)


def _format_rows(rows: Iterable[tuple[str, str]]) -> list[str]:
    """Format pairs of a name and a description as two columns, wrapping the description."""
    lines: list[str] = []
    for name, description in rows:
        name_column = f"  {name}  ".ljust(_DESCRIPTION_COLUMN)
        lines += _wrap(description, name_column, " " * _DESCRIPTION_COLUMN)
    return lines


def _wrap(text: str, first_indent: str = "", indent: str = "") -> list[str]:
    """Wrap ``text`` to the width of the page without splitting option names or paths at their hyphens."""
    return textwrap.wrap(text, _WIDTH, initial_indent=first_indent, subsequent_indent=indent, break_on_hyphens=False)
