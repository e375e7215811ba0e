"""The ``payload`` command."""

from __future__ import annotations

from typing import Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.payload.payload_file import export_payload_file
from bundlegen.system.console import Console
from bundlegen.system.text import format_size


class PayloadOutput(TypedDict):
    """The shared payload file that was written."""

    format: Literal[1]
    file: str
    size: int
    sha256: str


JsonOutput = PayloadOutput


def run(arguments: Arguments, console: Console) -> int:
    """Write the file with the binaries and images of a change, without building a change."""
    path, file = export_payload_file(
        arguments.spec, arguments.pki, arguments.output, arguments.change, console.show_progress
    )
    if arguments.json:
        output: PayloadOutput = {"format": 1, "file": str(path), "size": file.size, "sha256": file.sha256}
        console.print_json(output)
    else:
        console.print_summary(
            f"Wrote {path} ({format_size(file.size)}, SHA-256 {file.sha256}).\n"
            "It contains no secrets. Copy it to the directory that holds the bundle on the host, and run the bundle."
        )
    return EXIT_OK
