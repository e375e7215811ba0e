"""``bundlegen images``: what to fetch on a machine with a network."""

from __future__ import annotations

import platform
import shlex
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.images import contents, required
from bundlegen.spec.load import load_existing_spec
from bundlegen.system.console import Console


class _Image(TypedDict):
    image: str
    file: str
    command: list[str]


class Answer(TypedDict):
    """The images that the hosts of a cluster need, and the command that fetches each."""

    format: Literal[1]
    cluster: str
    architecture: str
    images: list[_Image]


def run(arguments: Arguments, console: Console) -> int:
    """Print what to fetch, for hosts with this machine's architecture. Raises SpecError."""
    cluster = load_existing_spec(arguments.spec).cluster
    machine = platform.machine()
    architecture = next(
        (ours for ours, theirs in contents.UNAME_MACHINE_BY_GOARCH.items() if theirs == machine), "amd64"
    )
    rows = [(name, required.build_fetch_command(name, architecture)) for name in required.list_required_images(cluster)]
    if arguments.json:
        found: list[_Image] = [
            {"image": name, "file": f"images/{required.archive_file_name(name)}", "command": list(words)}
            for name, words in rows
        ]
        answer: Answer = {"format": 1, "cluster": cluster.name, "architecture": architecture, "images": found}
        console.print_json(answer)
        return EXIT_OK
    console.print_result("\n".join(["mkdir -p images", *(shlex.join(words) for _, words in rows)]))
    console.info(
        f"for hosts that are {architecture}; for others, change --override-arch. Run it on a machine with a network, "
        f"copy images/ next to {arguments.spec}, and add to that: images: [images/*.tar]"
    )
    return EXIT_OK
