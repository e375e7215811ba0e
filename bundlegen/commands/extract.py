"""The ``extract`` command."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.output.extract import extract_bundle
from bundlegen.reader.attachments import open_attachments
from bundlegen.system.console import Console


def run(arguments: Arguments, console: Console) -> int:
    """Unpack a bundle into a new directory without running any of its code."""
    with open_attachments(arguments.bundle) as attachments:
        if example := min(attachments.path.glob(f"[!.]*{layout.BUNDLE_SUFFIX}"), default=None):
            hint = f"specify one of its bundles, such as {arguments.bundle / example.name}"
            raise VerificationError(f"{arguments.bundle} is not a bundle, but a change", hint=hint)
        bundle = extract_bundle(attachments.path, arguments.directory)
    file_count = len(bundle.manifest) - len(bundle.sealed)
    console.info(f"unpacked {file_count} files into {arguments.directory}; nothing was executed")
    return EXIT_OK
