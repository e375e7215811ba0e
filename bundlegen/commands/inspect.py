"""``bundlegen inspect``: what is in a bundle."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.verify import check_bundle, inspection, reader

Answer = inspection.InspectOutput


def run(arguments: Arguments, console: Console) -> int:
    """Show what is in a bundle, and what bundlegen did not make so: then the exit code is verify's. Raises
    VerificationError for one that cannot be read."""
    found = reader.read_bundle(arguments.bundle, look_into_images=True)
    now, examined = clock.now(), check_bundle.check_bundle_contents(found)
    if arguments.json:
        console.print_json(inspection.inspection_to_json(found, now, examined))
    else:
        console.print_result(inspection.format_inspection(found, now, examined))
    return VerificationError.exit_code if examined.faults else EXIT_OK
