"""The ``downloads`` command."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.binaries.downloads import ARCHITECTURES, render_download_script
from bundlegen.binaries.sources import identify_release_file
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.images import detect_architecture
from bundlegen.errors import EXIT_OK, BundlegenError, UsageError
from bundlegen.images.contents import UNAME_MACHINE_BY_GOARCH
from bundlegen.images.required import find_mirror
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.load import load_existing_spec
from bundlegen.spec.model import Cluster
from bundlegen.spec.types import Executable
from bundlegen.store import history_file
from bundlegen.store.store import load_recorded_specs
from bundlegen.system.console import Console


def run(arguments: Arguments, console: Console) -> int:
    """Print the script that downloads a cluster's binaries and container images."""
    cluster = load_existing_spec(arguments.spec, partial(load_recorded_specs, arguments.pki)).cluster
    installed = _list_installed_binaries(cluster, arguments.pki)
    known_architecture = arguments.arch or _find_architecture(cluster, arguments.spec, installed)
    architecture = _parse_architecture(known_architecture or detect_architecture())
    console.print_result(render_download_script(cluster, architecture, installed).rstrip("\n"))
    other_architecture = "" if known_architecture else "; for another architecture, add --arch"
    directory = cluster.binaries and cluster.binaries.directory
    next_step = "and build" if directory else "and add the lines that the script prints"
    access = "internet access, curl and skopeo."
    if mirror := find_mirror(cluster):
        access = (
            f"curl and skopeo. The images come from {mirror}; for mirrors of the binaries, set KUBERNETES_URL and "
            "GITHUB_URL."
        )
    console.info(
        f"this script downloads Kubernetes {cluster.kubernetes_version} for {architecture} hosts{other_architecture}.\n"
        f"Run it with sh on a machine that has {access}\n"
        f"Then copy the {directory or 'downloads'} directory next to {arguments.spec}, {next_step}."
    )
    return EXIT_OK


def _list_installed_binaries(cluster: Cluster, pki: Path) -> tuple[Executable, ...]:
    """Return the binaries of the latest change. The command also works on a machine that has no usable store."""
    with suppress(BundlegenError, OSError):
        if cluster.binaries is not None and (change := history_file.load_history(pki / cluster.name).latest):
            return load_recorded_cluster(change, cluster).list_executables(layout.ROLE_MEMBER)
    return ()


def _find_architecture(cluster: Cluster, spec: Path, installed: Sequence[Executable]) -> str:
    """Return the hosts' architecture according to the specification, the history, the files or their paths."""
    binaries = cluster.binaries
    if binaries is None:
        return ""
    if binaries.architecture is not None:
        return binaries.architecture
    if installed:
        return installed[0].architecture
    paths = binaries.select_paths(layout.BINARY_FIELDS)
    for field, path in paths.items():
        if isinstance(files := identify_release_file(field, str(spec.parent / path)), list):
            return files[0].architecture
    return next((name for name in ARCHITECTURES if any(name in Path(path).parts for path in paths.values())), "")


def _parse_architecture(text: str) -> str:
    """Return Go's name for an architecture that is given by that name or as ``uname -m`` prints it."""
    for architecture in ARCHITECTURES:
        if text in (architecture, UNAME_MACHINE_BY_GOARCH[architecture]):
            return architecture
    raise UsageError(
        f"there are no release files for the architecture {text!r}",
        hint=f"set --arch to one of: {', '.join(ARCHITECTURES)}",
    )
