"""The option ``--test-on``, which turns a restore into a test on a spare machine, and the steps of that test."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Final

from bundlegen import layout
from bundlegen.change.build import BuildResult
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.attachments import describe_attachments
from bundlegen.commands.drive import make_copy_step
from bundlegen.errors import UsageError
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.record.visit import format_approval_check, format_step_visit, name_drive_directory
from bundlegen.steps import OperatorStep, format_step
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command, quote_path
from bundlegen.system.prose import Remark

_UNSUPPORTED_OPTIONS: Final = (
    *("--amend", "--encrypt-ca-key", "--thin"),
    *("--base", "--require-signer", "--allowed-signers"),
    *("--new", "--replace", "--accept-loss"),
)
"""The options that concern a history, a cluster's data or golden images. A test has none of those."""


def prepare_test_arguments(arguments: Arguments) -> Arguments:
    """Return the command line without the passphrase of the real cluster's CA, if it asks for a test.

    Raises:
        UsageError: The snapshot is not a file, or the test cannot honor an option.
    """
    if not arguments.test_on:
        return arguments
    for option in _UNSUPPORTED_OPTIONS:
        if getattr(arguments, option.removeprefix("--").replace("-", "_")):
            raise UsageError(f"{option} cannot be combined with --test-on", hint=f"remove {option}")
    if arguments.snapshot is None or arguments.snapshot.startswith(DIGEST_PREFIX):
        raise UsageError(
            "--test-on needs the file of a snapshot", hint="fetch one from your backup storage, and add --snapshot FILE"
        )
    return arguments._replace(ca_passphrase_file=None)


def print_test_summary(result: BuildResult, console: Console) -> None:
    """Print the steps of a test that was built, and the notes and warnings."""
    console.print_summary(list(_describe_test(result)))
    for note in result.notes:
        console.info(note)
    for warning in result.warnings:
        console.warn(warning)


def _describe_test(result: BuildResult) -> Iterator[str]:
    """Yield the lines of the numbered steps. Every indented line is a command."""
    record = result.record
    drive = name_drive_directory(record.cluster, record.change)
    contents = "a sealed copy of the snapshot." if record.sealed else "a copy of the snapshot. Treat it as a secret."
    yield f"The restore test is in {result.directory}{os.sep}, with {contents}"
    yield f"It has a CA of its own, and changes neither {record.restore_test_of} nor its history."
    yield from describe_attachments(result)
    yield ""
    for number, step in enumerate(record.procedure.required_steps, start=1):
        lines: Sequence[str] = ()
        if step.kind == "copy-files":
            lines = make_copy_step(result.directory, drive).lines
        elif step.kind == "verify-approval":
            lines = [format_approval_check(drive)]
        elif step.kind == "unlock-codes":
            lines = [f"{Command('unlock-codes', record.cluster)}"]
        elif step.kind == "import-receipts":
            lines = [f"{Command('reconcile', SPEC, drive)}"]
        elif step.kind == "delete-test":
            lines = [f"rm -r {quote_path(result.directory)} {drive}"]
        elif command := step.actions[0].command:
            lines = [Remark("On the spare machine:"), format_step_visit(record, step, command)]
        yield from format_step(number, OperatorStep(f"{step.description} {step.note}".rstrip(), lines))
    yield from ("", f"The record of the test: {result.directory / layout.RECORD_MARKDOWN}")
