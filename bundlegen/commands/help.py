"""The ``--help`` pages, generated from the table of commands."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence
from typing import Final

from bundlegen.commands.definitions import (
    COMMAND_DEFINITIONS,
    COMMAND_GROUPS,
    CommandDefinition,
    list_operands,
    list_options,
)
from bundlegen.commands.options import OPERANDS, OPTION_GROUPS, OPTIONS

_WIDTH: Final = 80
_DESCRIPTION_COLUMN: Final = 26
_MAX_UNGROUPED_OPTIONS: Final = 15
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
    lines += ["Usage:", f"  bundlegen {format_usage(definition)}"]
    if operands := list_operands(definition):
        descriptions = OPERANDS | dict(definition.operand_help)
        if definition.operands.startswith("[SPEC"):
            descriptions["SPEC"] = "the specification file (default: cluster.yaml)"
        lines += ["", *_format_rows((name, descriptions[name]) for name in operands)]
    documented = list_options(definition)
    described = [name for name in documented if name in (*definition.paired_options, *definition.options)]
    for heading, names in _group_options(described).items():
        lines += ["", f"{heading}:", *_format_rows((OPTIONS[name].syntax, OPTIONS[name].help_text) for name in names)]
    if others := [name for name in documented if name not in described]:
        lines += ["", *_wrap(f"Also accepted: {', '.join(others)}.")]
    if definition.description:
        lines += ["", *_wrap(definition.description)]
    return "\n".join(lines)


def _group_options(names: Sequence[str]) -> dict[str, Sequence[str]]:
    """Return the options by heading. A short list is not divided."""
    if len(names) <= _MAX_UNGROUPED_OPTIONS:
        return {"Options": names}
    groups = {heading: [name for name in group if name in names] for heading, group in OPTION_GROUPS.items()}
    others = [name for name in names if not any(name in group for group in groups.values())]
    return {"Options": others, **{heading: group for heading, group in groups.items() if group}}


def format_usage(definition: CommandDefinition) -> str:
    """Return a command's usage pattern without the program name, such as ``build SPEC... [options]``."""
    return " ".join(filter(None, (definition.command, definition.operands, "[options]")))


def render_main_help(version: str) -> str:
    """Render the text that ``bundlegen --help`` prints: the commands by task, and where to read more."""
    lines = [
        *_wrap(f"bundlegen {version}: {PROGRAM_SUMMARY}."),
        "",
        "Usage: bundlegen COMMAND [cluster.yaml] [options]",
    ]
    for heading, names in COMMAND_GROUPS.items():
        lines += ["", f"{heading}:", *(f"  {name:<16}{COMMAND_DEFINITIONS[name].summary}" for name in names)]
    lines += [
        "",
        "For a command's options, run: bundlegen COMMAND --help",
        "For the version, run: bundlegen --version",
        "To read the manual, run: bundlegen help",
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
