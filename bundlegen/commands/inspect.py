"""The ``inspect`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.verify import check_bundle, inspection, reader

JsonOutput = inspection.InspectOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the contents of a bundle. Return 6 if they differ from what bundlegen generates, else 0."""
    bundle = reader.read_bundle(arguments.bundle, look_into_images=True)
    now = clock.now()
    check = check_bundle.check_bundle_contents(bundle)
    if arguments.json:
        console.print_json(inspection.inspection_to_json(bundle, now, check))
    else:
        console.print_result(inspection.format_inspection(bundle, now, check))
    return VerificationError.exit_code if check.faults else EXIT_OK
