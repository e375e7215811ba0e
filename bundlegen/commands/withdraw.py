"""``bundlegen withdraw``: take back the newest change, which no host has run."""

from __future__ import annotations

from typing import Literal

from typing_extensions import TypedDict

from bundlegen.change.withdraw import withdraw_change
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.plan.operations import registry
from bundlegen.system.console import Console


class Answer(TypedDict):
    """Which change was taken back, which is the newest now, and whether a folder is left that was edited."""

    format: Literal[1]
    withdrawn: str
    already: bool
    newest: str | None
    folder: str
    folderLeft: bool


def run(arguments: Arguments, console: Console) -> int:
    """Withdraw, and say what counts now. Raises what :func:`bundlegen.change.withdraw.withdraw` raises."""
    done = withdraw_change(arguments.spec, arguments.output, arguments.pki, arguments.change)
    newest = done.latest.name if done.latest else None
    if done.directory_kept:
        console.warn(f"{done.directory} is not as it was made, and is left: remove it, so that nobody carries it")
    if arguments.json:
        answer: Answer = {
            "format": 1,
            "withdrawn": done.change.name,
            "already": done.already_withdrawn,
            "newest": newest,
            "folder": str(done.directory),
            "folderLeft": done.directory_kept,
        }
        console.print_json(answer)
        return EXIT_OK
    lines = [f"{done.change.name} {'was withdrawn already' if done.already_withdrawn else 'is withdrawn'}."]
    adopts = registry.get_operation(done.change.operation).adopts_cluster
    begins = "adopt it again: bundlegen adopt SPEC" if adopts else "the next build creates"
    lines.append(f"The newest change is {newest}." if newest else f"There is no change now; {begins}.")
    if done.already_withdrawn and newest:
        lines.append(f"To take that back as well: --change {newest}")
    elif not done.already_withdrawn:
        lines.append("Destroy every copy of its bundles: a host that runs one of them does the change.")
    console.print_summary("\n".join(lines))
    return EXIT_OK
