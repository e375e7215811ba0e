"""The ``diff`` command."""

from __future__ import annotations

import os
from typing import TypeAlias

from bundlegen.commands.arguments import Arguments
from bundlegen.diff import compare
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.reader.attachments import open_attachments
from bundlegen.snapshot import report
from bundlegen.snapshot.comparison import compare_snapshots
from bundlegen.snapshot.contents import is_snapshot, require_unpacked
from bundlegen.system.console import Console

EXIT_DIFFERENT = 1
"""The status that diff(1) uses for differences. A bug also exits with 1, but prints a traceback."""

JsonOutput: TypeAlias = compare.DiffOutput | report.SnapshotDiffOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the differences between two bundles, changes or snapshots. Return 1 if there are any, else 0."""
    if is_snapshot(arguments.old_path) or is_snapshot(arguments.new_path):
        return _compare_snapshots(arguments, console)
    with open_attachments(arguments.old_path) as old, open_attachments(arguments.new_path) as new:
        require_unpacked(old.path)
        require_unpacked(new.path)
        comparison = compare.compare_paths(old.path, new.path, is_complete=True)
    if arguments.json:
        console.print_json(compare.diff_to_json(comparison, with_lines=arguments.lines))
    else:
        console.print_result(compare.format_diff(comparison, with_lines=arguments.lines))
    return EXIT_DIFFERENT if comparison.changed else EXIT_OK


def _compare_snapshots(arguments: Arguments, console: Console) -> int:
    require_unpacked(arguments.old_path)
    require_unpacked(arguments.new_path)
    if arguments.lines:
        raise UsageError("--lines applies only to installers; no value of a snapshot is shown", hint="remove --lines")
    for path in (arguments.old_path, arguments.new_path):
        if os.access(path, os.R_OK) and not is_snapshot(path):
            raise UsageError(f"cannot compare a snapshot with {path}", hint="specify two snapshots")
    comparison = compare_snapshots(arguments.old_path, arguments.new_path)
    if arguments.json:
        console.print_json(report.comparison_to_json(comparison))
    else:
        console.print_report(report.format_comparison(comparison))
    for warning in report.list_comparison_warnings(comparison):
        console.warn(warning)
    return EXIT_DIFFERENT if comparison.changed else EXIT_OK
