"""Code shared by the commands that check a bundle or a change."""

from __future__ import annotations

from pathlib import Path

from bundlegen.commands.arguments import Arguments
from bundlegen.system.console import Console
from bundlegen.system.text import sanitize_line
from bundlegen.verify.origin import OriginCheck
from bundlegen.verify.result import CheckResult


def make_origin_check(arguments: Arguments, path: Path) -> OriginCheck:
    """Return the stores and the signers that the command line trusts for ``path``."""
    return OriginCheck(
        arguments.pki,
        path,
        requires_history=arguments.pki_given,
        allowed=arguments.allowed_signers,
        signer=arguments.signer,
        store_key=arguments.store_key,
    )


def warn_about_failures(result: CheckResult, console: Console) -> None:
    """Print the failed checks, for a command whose output is about something else."""
    for failure in result.failures:
        console.warn(sanitize_line(f"{result.attachments.original} has failed verification: {failure}"))
