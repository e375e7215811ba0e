"""The ``extract`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.system.console import Console
from bundlegen.verify.extract import extract_bundle


def run(arguments: Arguments, console: Console) -> int:
    """Unpack a bundle into a new directory without running any of its code."""
    bundle = extract_bundle(arguments.bundle, arguments.directory)
    file_count = len(bundle.manifest) - len(bundle.sealed)
    console.info(f"unpacked {file_count} files into {arguments.directory}; nothing was executed")
    return EXIT_OK
