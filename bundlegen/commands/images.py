"""The ``images`` command."""

from __future__ import annotations

import platform
import shlex
from collections.abc import Iterable
from functools import partial
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.images import contents, required
from bundlegen.spec.load import load_existing_spec
from bundlegen.store.store import load_recorded_specs
from bundlegen.system.console import Console


class ImageDownload(TypedDict):
    """A container image, the archive file to save it in, and the command that downloads it."""

    image: str
    file: str
    command: list[str]


class ImagesOutput(TypedDict):
    """The container images that a cluster's hosts need."""

    format: Literal[1]
    cluster: str
    architecture: str
    images: list[ImageDownload]


JsonOutput = ImagesOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the commands that download a cluster's container images for this machine's architecture."""
    cluster = load_existing_spec(arguments.spec, partial(load_recorded_specs, arguments.pki)).cluster
    architecture = detect_architecture()
    downloads: list[ImageDownload] = [
        {
            "image": image,
            "file": f"images/{required.archive_file_name(image)}",
            "command": list(required.build_fetch_command(cluster, image, architecture)),
        }
        for image in required.list_required_images(cluster)
    ]
    if arguments.json:
        output: ImagesOutput = {"format": 1, "cluster": cluster.name, "architecture": architecture, "images": downloads}
        console.print_json(output)
        return EXIT_OK
    console.print_result(format_download_commands(downloads))
    access = f"access to {mirror}" if (mirror := required.find_mirror(cluster)) else "internet access"
    console.info(
        f"these commands download images for {architecture} hosts; for another architecture, change --override-arch.\n"
        f"Run them on a machine with {access}, and copy the images directory next to {arguments.spec}.\n"
        "Then add this line to the specification: images: [images/*.tar]"
    )
    return EXIT_OK


def format_download_commands(downloads: Iterable[ImageDownload]) -> str:
    """Format the shell commands that download the images, one per line and without duplicates."""
    commands = dict.fromkeys(shlex.join(download["command"]) for download in downloads)
    return "\n".join(["mkdir -p images", *commands])


def detect_architecture() -> str:
    """Return Go's name for this machine's CPU architecture, or ``amd64`` if it is not a supported one."""
    machine = platform.machine()
    return next((goarch for goarch, uname in contents.UNAME_MACHINE_BY_GOARCH.items() if uname == machine), "amd64")
