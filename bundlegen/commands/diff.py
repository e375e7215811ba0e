"""The ``diff`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.diff import compare
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console

EXIT_DIFFERENT = 1
"""The status that diff(1) uses for differences. A bug also exits with 1, but prints a traceback."""

JsonOutput = compare.DiffOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the differences between two bundles or two changes. Return 1 if there are any, else 0."""
    comparison = compare.compare_paths(arguments.old_path, arguments.new_path)
    if arguments.json:
        console.print_json(compare.diff_to_json(comparison))
    else:
        console.print_result(compare.format_diff(comparison))
    return EXIT_DIFFERENT if comparison.changed else EXIT_OK
