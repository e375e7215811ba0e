"""The capture of the user's command line, from which suggested commands are completed."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.system.invocation import CONTEXT_OPTIONS, SPEC, Command, Invocation, get_invocation
from bundlegen.system.invocation import quote_path as quote_path


def capture_invocation(arguments: Arguments) -> Invocation:
    """Return the specification and the context options of a command line."""
    options: dict[str, str | Path | None] = {}
    for option in CONTEXT_OPTIONS:
        field = option.removeprefix("--").replace("-", "_")
        value = getattr(arguments, field)
        if value != Arguments._field_defaults[field]:
            options[option] = None if value is True else value
    return Invocation(
        spec=arguments.spec if arguments.specs else None,
        output=arguments.output,
        pki=arguments.pki,
        options=options,
        accepted_options={name: list_options(definition) for name, definition in COMMAND_DEFINITIONS.items()},
    )


def format_command(command: str, *words: str, pki: Path) -> str:  # noqa: ARG001
    """Format a command from quoted ``words``. New code uses :class:`Command`."""
    return str(Command(command, *shlex.split(" ".join(words))))


def format_spec_command(arguments: Arguments, command: str, *words: str) -> str:  # noqa: ARG001
    """Format a command for the user's specification from quoted ``words``. New code uses :class:`Command`."""
    return str(Command(command, SPEC, *shlex.split(" ".join(words))))


def format_receipt_import_hint(change_dir: Path, pki: Path) -> str:
    """Return the instruction for importing the receipts of the change in ``change_dir``. It ends with the command."""
    command = Command("reconcile", change_dir, "receipts", "--pki", pki)
    return f"copy the hosts' receipts to receipts/ and run: {command}"


def expand_placeholders(text: str, arguments: Arguments) -> str:
    """Complete the literal commands in a message. New code uses :class:`Command`."""
    text = text.replace("--pki PKI", f"--pki {quote_path(get_invocation().pki)}")
    if not arguments.specs:
        return text
    return re.sub(r"\bbundlegen ([a-z-]+) SPEC\b", lambda match: str(Command(match[1], SPEC)), text)
