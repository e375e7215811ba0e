"""The ``diff`` command."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TypeAlias

from bundlegen import layout
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.origins import make_origin_check, warn_about_failures
from bundlegen.diff import compare
from bundlegen.diff.installer import pair_extracted_installers
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.reader.bundle_file import Bundle
from bundlegen.snapshot import report
from bundlegen.snapshot.comparison import compare_snapshots
from bundlegen.snapshot.contents import is_snapshot, require_unpacked
from bundlegen.system.console import Console
from bundlegen.verify.result import CheckOptions, CheckResult
from bundlegen.verify.run import check_path

EXIT_DIFFERENT = 1
"""The status that diff(1) uses for differences. A bug also exits with 1, but prints a traceback."""

JsonOutput: TypeAlias = compare.DiffOutput | report.SnapshotDiffOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the differences between two bundles, changes or snapshots.

    Returns:
        1 if there are any. Otherwise, 6 if the files fail verification, and 0 if they pass it.
    """
    paths, results = (arguments.old_path, arguments.new_path), []
    if any(map(is_snapshot, paths)):
        return _compare_snapshots(arguments, console)
    if pair := pair_extracted_installers(*paths):
        comparison = compare.DiffResult((), (), (), (pair,) if pair.old_scripts != pair.new_scripts else ())
    else:
        old, new = results = [_check(path, arguments) for path in paths]
        if old.is_change != new.is_change:
            raise UsageError(
                "cannot compare a bundle with a directory", hint="specify two bundles or two change directories"
            )
        comparison = compare.compare_bundles(_list_bundles(old), _list_bundles(new), is_change=old.is_change)
        if old.is_change and not comparison.changed:
            comparison = comparison._replace(files=compare.list_differing_files(old.files, new.files))
    has_failed = any(result.failures for result in results)
    if arguments.json:
        console.print_json(compare.diff_to_json(comparison, with_lines=arguments.lines))
    elif comparison.changed or not has_failed:
        console.print_result(compare.format_diff(comparison, with_lines=arguments.lines))
    for result in results:
        warn_about_failures(result, console)
    return EXIT_DIFFERENT if comparison.changed else VerificationError.exit_code if has_failed else EXIT_OK


def _check(path: Path, arguments: Arguments) -> CheckResult:
    """Read and check one side."""
    options = CheckOptions(regenerates="if-unknown", keeps_contents=True)
    with check_path(path, make_origin_check(arguments, path), options) as result:
        require_unpacked(result.attachments.path)
    return result


def _list_bundles(result: CheckResult) -> list[Bundle]:
    """Return the bundles of one side. Raise VerificationError if one is unreadable, which would count as removed."""
    bundles = [check.bundle for check in result.require_bundles()]
    listed = {name for name in (result.files.checksums if result.files else ()) if name.endswith(layout.BUNDLE_SUFFIX)}
    unread = listed - {bundle.path.name for bundle in bundles}
    if failure := next((item for item in result.failures if item.where in unread), None):
        raise VerificationError(f"{result.attachments.original}: {failure}")
    return bundles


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
    is_intact = all(report.has_checksum(side.summary) for side in (comparison.old, comparison.new))
    return EXIT_DIFFERENT if comparison.changed else EXIT_OK if is_intact else VerificationError.exit_code
