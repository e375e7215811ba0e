"""``bundlegen unlock-codes``: the codes of sealed bundles."""

from __future__ import annotations

import sys

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.layout import MODE_SECRET
from bundlegen.store import unlock_codes
from bundlegen.system.console import Console
from bundlegen.system.files import write_new_file
from bundlegen.system.text import format_table


def run(arguments: Arguments, console: Console) -> int:
    """Show the unlock codes of a cluster's hosts: on a terminal, or in the new private file --file, and nowhere
    else."""
    output = arguments.file
    if output is None and not sys.stdout.isatty():
        raise UsageError(
            "unlock codes are shown on a terminal only, and this is not one", hint="give --file FILE for a private file"
        )
    codes = unlock_codes.load_unlock_codes(arguments.pki / arguments.clusters[0])
    lines = format_table(("HOST", "UNLOCK CODE"), list(codes.items()))
    if output is None:
        console.print_result(lines)
        return EXIT_OK
    write_new_file(output, f"{lines}\n", MODE_SECRET)
    console.info(f"wrote {output} (0600): bring each code to its host by another way than the bundle")
    return EXIT_OK
