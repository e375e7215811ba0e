"""The pages of ``--help``, from the table of commands. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable
from typing import Final

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, CommandDefinition, list_operands, list_options
from bundlegen.commands.options import OPERANDS, OPTIONS

WIDTH: Final = 80
_INDENT: Final = 26
PROGRAM_SUMMARY: Final = (
    "one self-extracting bundle per host of an etcd cluster that kubelet runs and kubeadm configures"
)
EXIT_CODES_HELP: Final = (
    "0 done, 1 a bug in bundlegen (diff: something changes), 2 usage, 3 the specification, 4 the PKI "
    "store, its history, or a conflict with what is there, 5 a tool is missing or failed, 6 verification failed, "
    "7 out of space or unwritable output, 8 something would change (plan --exit-code), 130 interrupted."
)


def render_command_help(command: str) -> str:
    """The page of one command: what ``--help`` prints, and what docopt reads."""
    page = COMMAND_DEFINITIONS[command]
    lines = [*textwrap.wrap(f"bundlegen {command}: {page.summary}.", WIDTH), ""]
    lines += ["Usage:", f"  bundlegen {format_usage(page)}", ""]
    lines += _rows((name, OPERANDS[name]) for name in list_operands(page))
    lines += ["", "Options:"]
    lines += _rows(
        (f"{name} {OPTIONS[name].metavar}".strip(), OPTIONS[name].description) for name in list_options(page)
    )
    if page.description:
        lines += ["", *textwrap.wrap(page.description, WIDTH)]
    return "\n".join(lines)


def format_usage(page: CommandDefinition) -> str:
    """How the command is called."""
    return " ".join(filter(None, (page.command, page.operands, "[options]")))


def render_main_help(version: str) -> str:
    """What ``bundlegen --help`` prints: the commands, and what is common to them."""
    lines = [*textwrap.wrap(f"bundlegen {version}: {PROGRAM_SUMMARY}.", WIDTH), "", "Usage:"]
    lines += ["  bundlegen COMMAND ...", "  bundlegen COMMAND --help", "  bundlegen --version", "", "Commands:"]
    lines += [f"  {page.command:<14}{page.summary}" for page in COMMAND_DEFINITIONS.values()]
    lines += [
        "",
        "Results go to standard output, progress and messages to standard error.",
        "Where SPEC... may be several, one table says how each of them went.",
        "Options end at `--`: what comes after it may begin with a dash.",
        *textwrap.wrap(f"Exit codes: {EXIT_CODES_HELP}", WIDTH),
    ]
    return "\n".join(lines)


def _rows(rows: Iterable[tuple[str, str]]) -> list[str]:
    lines: list[str] = []
    for name, text in rows:
        head = f"  {name}".ljust(_INDENT - 2) + "  "
        lines += textwrap.wrap(text, WIDTH, initial_indent=head, subsequent_indent=" " * _INDENT)
    return lines
