"""The command line: which command, and the error boundary. What each command takes is in ``commands/definitions.py``."""

from __future__ import annotations

import os
import sys
import warnings
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, Final

from bundlegen import __version__
from bundlegen.commands import usage
from bundlegen.commands.arguments import Arguments, build_arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.dispatch import run_and_report, run_command
from bundlegen.commands.help import render_command_help, render_main_help
from bundlegen.errors import EXIT_OK, Problem, UsageError
from bundlegen.system.console import Console
from bundlegen.system.signals import SignalGuard, SignalInterrupt

COMMANDS: Final = tuple(COMMAND_DEFINITIONS)
"""Each is a module in ``commands/`` that has ``run(arguments, console) -> int``, loaded when it is asked for."""

_PROG: Final = "bundlegen"

# pydantic looks through every installed package for plugins of its own, which costs a fifth of all importing, and would
# let a stranger's code see the specification.
os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line ``argv`` (default: the process's) and return the exit code. The only place that exits."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = {*takewhile("--".__ne__, words)}
    console = Console(quiet="--quiet" in options, json="--json" in options)
    try:
        with SignalGuard(), warnings.catch_warnings():
            # Of CAs that Go accepts: kubeadm's had the serial number 0 up to 1.27, and others have long names.
            warnings.filterwarnings("ignore", "Parsed a serial number|Attribute's length")
            return run_and_report(lambda: _run(words, console), console, verbose="--verbose" in options)
    except SignalInterrupt as stopped:
        console.print_errors(stopped.code, [Problem("", "", "interrupted; nothing half-made was left")])
        return stopped.code


def parse_arguments(words: Sequence[str]) -> Arguments | str:
    """The arguments in ``words``, or the text that is asked for. Raises UsageError."""
    if list(words) in (["--version"], ["-V"]):
        return f"{_PROG} {__version__}"
    if {"--help", "-h"} & {*takewhile("--".__ne__, words)} or words[:1] == ["help"]:
        named = [word for word in words if not word.startswith("-") and word != "help"]
        return render_command_help(usage.resolve_command(named)) if named else render_main_help(__version__)
    plain, options = usage.split_command_line(words)
    page = COMMAND_DEFINITIONS[usage.resolve_command(plain)]
    usage.validate_usage(page, plain[1:], options)
    current = dict(page.option_aliases)
    read = [f"{current.get(name, name)}={value}" if value is not None else name for name, value in options]
    from docopt import DocoptExit, docopt

    try:
        found: Mapping[str, Any] = docopt(render_command_help(page.command), argv=[*plain, *read], default_help=False)
    except (DocoptExit, SystemExit) as error:
        hint = f"{_PROG} {page.command} --help"
        raise UsageError(f"{page.command} does not take these arguments", hint=hint) from error
    return build_arguments(found, page.command)


def _run(words: Sequence[str], console: Console) -> int:
    found = parse_arguments(words)
    if isinstance(found, str):
        console.print_result(found)
        return EXIT_OK
    return run_command(found, console)
