"""``bundlegen init``: a commented cluster.yaml to start from."""

from __future__ import annotations

import shlex

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, render_starter_spec
from bundlegen.system.console import Console
from bundlegen.system.files import write_new_file


def run(arguments: Arguments, console: Console) -> int:
    """Write a commented cluster.yaml. Raises UsageError, ConflictError and OutputError."""
    text = render_starter_spec(arguments.host_addresses, arguments.name)
    if arguments.file is None:
        console.print_result(text.rstrip("\n"))
    else:
        write_new_file(arguments.file, text)
        console.info(f"wrote {arguments.file}; next: bundlegen build {shlex.quote(str(arguments.file))}")
    if arguments.name is None:
        console.info(f"the cluster is called {DEFAULT_CLUSTER_NAME}; a second cluster needs another name: --name NAME")
    return EXIT_OK
