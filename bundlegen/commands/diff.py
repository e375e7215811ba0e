"""``bundlegen diff``: what changes from one bundle or change to another."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.diff import compare
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console

EXIT_DIFFERENT = 1
"""As diff(1): a bug in bundlegen has this code as well, and a traceback with it."""


Answer = compare.DiffOutput


def run(arguments: Arguments, console: Console) -> int:
    """Show what changes from one bundle or change to another: 0 nothing, 1 something, as diff(1) has it."""
    found = compare.compare_paths(arguments.old, arguments.new)
    if arguments.json:
        console.print_json(compare.diff_to_json(found))
    else:
        console.print_result(compare.format_diff(found))
    return EXIT_DIFFERENT if found.changed else EXIT_OK
