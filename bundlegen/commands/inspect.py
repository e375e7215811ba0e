"""The ``inspect`` command."""

from __future__ import annotations

from typing import TypeAlias

from bundlegen.commands.arguments import Arguments
from bundlegen.diff.effect_extract import format_effect_extract
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.snapshot import contents, report
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.verify import check_bundle, inspection, reader

JsonOutput: TypeAlias = inspection.InspectOutput | report.SnapshotOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the contents of a bundle or a snapshot. Return 6 if a bundle differs from what bundlegen generates."""
    if arguments.task and not arguments.effects:
        raise UsageError("--task requires --effects", hint="add --effects")
    if arguments.effects and arguments.json:
        raise UsageError("--effects prints shell code, and cannot be combined with --json", hint="remove --json")
    contents.require_unpacked(arguments.bundle)
    if contents.is_snapshot(arguments.bundle):
        if arguments.effects:
            raise UsageError(
                f"--effects requires a bundle, but {arguments.bundle} is a snapshot", hint="remove --effects"
            )
        return _describe_snapshot(arguments, console)
    bundle = reader.read_bundle(arguments.bundle, look_into_images=True)
    now = clock.now()
    check = check_bundle.check_bundle_contents(bundle)
    if arguments.effects:
        console.print_result(format_effect_extract(bundle, arguments.task))
        for fault in check.faults:
            console.warn(f"the bundle differs from what bundlegen generates: {fault}")
    elif arguments.json:
        console.print_json(inspection.inspection_to_json(bundle, now, check))
    else:
        console.print_result(inspection.format_inspection(bundle, now, check))
    return VerificationError.exit_code if check.faults else EXIT_OK


def _describe_snapshot(arguments: Arguments, console: Console) -> int:
    with contents.open_snapshot(arguments.bundle) as snapshot:
        path, summary = snapshot.path, snapshot.summary
    if arguments.json:
        console.print_json(report.description_to_json(path, summary))
    else:
        console.print_report(report.format_description(path, summary))
    for warning in report.list_file_warnings(path, summary):
        console.warn(warning)
    return EXIT_OK
