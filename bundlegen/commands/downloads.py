"""The ``downloads`` command."""

from __future__ import annotations

from bundlegen.binaries.downloads import ARCHITECTURES, render_download_script
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.images import detect_architecture
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.images.contents import UNAME_MACHINE_BY_GOARCH
from bundlegen.spec.load import load_existing_spec
from bundlegen.system.console import Console


def run(arguments: Arguments, console: Console) -> int:
    """Print the script that downloads a cluster's binaries and container images."""
    architecture = _parse_architecture(arguments.arch or detect_architecture())
    cluster = load_existing_spec(arguments.spec).cluster
    console.print_result(render_download_script(cluster, architecture).rstrip("\n"))
    other_architecture = "" if arguments.arch else "; for another architecture, add --arch"
    console.info(
        f"this script downloads Kubernetes {cluster.kubernetes_version} for {architecture} hosts{other_architecture}.\n"
        "Run it with sh on a machine that has internet access, curl and skopeo.\n"
        f"Then copy the downloads directory next to {arguments.spec}, and add the lines that the script prints."
    )
    return EXIT_OK


def _parse_architecture(text: str) -> str:
    """Return Go's name for an architecture that is given by that name or as ``uname -m`` prints it."""
    for architecture in ARCHITECTURES:
        if text in (architecture, UNAME_MACHINE_BY_GOARCH[architecture]):
            return architecture
    raise UsageError(
        f"there are no release files for the architecture {text!r}",
        hint=f"set --arch to one of: {', '.join(ARCHITECTURES)}",
    )
