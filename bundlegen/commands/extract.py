"""``bundlegen extract``: unpack a bundle without running it."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console
from bundlegen.verify.extract import extract_bundle


def run(arguments: Arguments, console: Console) -> int:
    """Unpack a bundle. Raises VerificationError and OutputError."""
    found = extract_bundle(arguments.bundle, arguments.directory)
    count = len(found.manifest) - len(found.sealed)
    console.info(f"unpacked {count} files into {arguments.directory}; nothing was executed")
    return EXIT_OK
