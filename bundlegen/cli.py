"""The command-line entry point. The commands themselves are defined in :mod:`bundlegen.commands.definitions`."""

from __future__ import annotations

import atexit
import gc
import os
import sys
import warnings
from collections.abc import Sequence
from itertools import takewhile

from bundlegen import __version__
from bundlegen.commands import usage
from bundlegen.commands.arguments import Arguments, build_arguments
from bundlegen.commands.dispatch import run_and_report, run_command
from bundlegen.commands.help import render_command_help, render_main_help
from bundlegen.commands.parser import parse_command_line
from bundlegen.errors import EXIT_OK, Problem
from bundlegen.system.console import Console
from bundlegen.system.signals import SignalGuard, SignalInterrupt

# pydantic searches every installed package for plugins. That takes a fifth of the import time, and it would give
# third-party code access to the specification.
os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")


def main(argv: Sequence[str] | None = None) -> int:
    """Run bundlegen with the arguments ``argv`` (default: ``sys.argv[1:]``) and return the exit code."""
    if argv is None:
        _reduce_garbage_collection()
    words = list(sys.argv[1:] if argv is None else argv)
    # The output options must also apply to usage errors, so they are needed before the command line is parsed.
    options = _collect_words_before_separator(words)
    console = Console(quiet="--quiet" in options, json="--json" in options)
    try:
        with SignalGuard(), warnings.catch_warnings():
            # cryptography warns about CAs that Go accepts: kubeadm used the serial number 0 up to 1.27, and other CAs
            # have overlong names.
            warnings.filterwarnings("ignore", "Parsed a serial number|Attribute's length")
            return run_and_report(lambda: _run(words, console), console, verbose="--verbose" in options)
    except SignalInterrupt as interrupt:
        console.print_errors(interrupt.code, [Problem("", "", "interrupted; no partial files were left behind")])
        return interrupt.code


def _reduce_garbage_collection() -> None:
    """Tune the collector for a process that runs one command, which saves a sixth of a small build's CPU time.

    A command keeps most of its objects until it ends, so frequent collections and the final one free almost nothing.
    """
    gc.set_threshold(200_000, 20, 50)
    atexit.register(gc.freeze)


def parse_arguments(words: Sequence[str]) -> Arguments | str:
    """Parse a command line.

    Returns:
        The typed arguments, or the text to print if the user asked for help or for the version.

    Raises:
        UsageError: The command line is invalid.
    """
    if list(words) in (["--version"], ["-V"]):
        return f"bundlegen {__version__}"
    if {"--help", "-h"} & _collect_words_before_separator(words):
        topics = [word for word in words if not word.startswith("-") and word != "help"]
        return render_command_help(usage.resolve_command(topics)) if topics else render_main_help(__version__)
    parsed = parse_command_line(words)
    if parsed is None:
        usage.raise_usage_error(words)
    return build_arguments(parsed.values, parsed.command)


def _collect_words_before_separator(words: Sequence[str]) -> set[str]:
    """Return the words before ``--``, which are the only ones that can be options."""
    return set(takewhile(lambda word: word != "--", words))


def _run(words: Sequence[str], console: Console) -> int:
    """Parse the command line, run the command or print the requested help, and return the exit code."""
    if words[:1] == ["help"]:
        from bundlegen.commands import manual_help  # Imported here to keep --help and --version instant.

        return manual_help.show_help(words[1:], console)
    arguments = parse_arguments(words)
    if isinstance(arguments, str):
        console.print_result(arguments)
        return EXIT_OK
    return run_command(arguments, console)
