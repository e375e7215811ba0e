"""The ``withdraw`` command."""

from __future__ import annotations

import os
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.change.messages import describe_valid_keys
from bundlegen.change.withdraw import withdraw_change
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.plan.hints import make_build_command
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command


class WithdrawOutput(TypedDict):
    """The withdrawn change, and the change that is now the latest (``newest``).

    ``already`` is true if the change had been withdrawn before. ``folderLeft`` is true if its directory still exists,
    because it has files that no build wrote, or that were modified.
    """

    format: Literal[1]
    withdrawn: str
    already: bool
    newest: str | None
    folder: str
    folderLeft: bool


JsonOutput = WithdrawOutput


def run(arguments: Arguments, console: Console) -> int:
    """Withdraw the latest change, and print which change is now the latest and how to build again."""
    result = withdraw_change(arguments.spec, arguments.output, arguments.pki, arguments.change)
    latest = result.latest.name if result.latest else None
    for warning in result.warnings:
        console.warn(warning)
    if arguments.json:
        output: WithdrawOutput = {
            "format": 1,
            "withdrawn": result.change.name,
            "already": result.already_withdrawn,
            "newest": latest,
            "folder": str(result.directory),
            "folderLeft": os.path.lexists(result.directory),
        }
        console.print_json(output)
        return EXIT_OK

    if result.already_withdrawn:
        lines = [f"{result.change.name} was already withdrawn."]
    else:
        lines = [
            f"{result.change.name} is withdrawn.",
            "Delete every copy of its bundles: they would still apply the change if they were run.",
        ]
        if keys := describe_valid_keys(result.change, (result.latest or result.change).cas):
            console.info(keys)
    lines.append("No changes remain." if latest is None else f"The latest change is {latest}.")
    if latest is not None and result.already_withdrawn:
        lines += [
            f"If any host has run {latest}, keep it. Otherwise, you can withdraw it too:",
            f"  {Command('withdraw', SPEC, '--change', latest)}",
        ]
    lines += [
        "To build it again, correct the specification or the options, and run:",
        f"  {make_build_command(result.change, result.latest)}",
    ]
    console.print_summary("\n".join(lines))
    return EXIT_OK
