"""The ``init`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, render_starter_spec
from bundlegen.system.console import Console
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command


def run(arguments: Arguments, console: Console) -> int:
    """Print a commented specification for the given hosts, or write it to the new file given with ``--file``."""
    text = render_starter_spec(arguments.host_addresses, arguments.name, arguments.kubernetes_version)
    if arguments.file is None:
        console.print_result(text.rstrip("\n"))
    else:
        write_new_file(arguments.file, text)
        console.info(f"wrote {arguments.file}; next: {Command('build', arguments.file)}")
        downloads = Command("downloads", arguments.file)
        console.info(f"if the hosts have no kubelet and containerd, first run the script from: {downloads}")
    if arguments.name is None:
        console.info(f"the cluster is named {DEFAULT_CLUSTER_NAME}; use --name to give each cluster a unique name")
    return EXIT_OK
