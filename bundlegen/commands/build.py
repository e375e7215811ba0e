"""The ``build`` command, which also implements ``renew``, ``replace``, ``adopt``, ``restore`` and ``rotate-ca``."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Literal, TypeAlias, final

from typing_extensions import TypedDict

from bundlegen.change.build import BuildResult, build_change
from bundlegen.change.rejection import warn_about_missing_signature
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.build_request import NothingDueOutput, build_request, build_settings, report_nothing_due
from bundlegen.commands.build_summary import print_build_summary, print_warnings
from bundlegen.commands.restore_test import prepare_test_arguments, print_test_summary
from bundlegen.errors import EXIT_OK
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.outcome import OutcomeName
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.history_file import UnmigratedStoreError
from bundlegen.store.ledger import IssuanceMessage
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system.console import Console


@final
class BuildOutput(TypedDict):
    """A change that was built. ``written`` is false if its directory was already up to date.

    ``attachments`` has the ZIP file for the ticket, or its parts, if the build has written one.
    """

    format: Literal[1]
    folder: str
    attachments: list[str]
    written: bool
    outcome: OutcomeName
    outcomeReason: str
    madeBy: str
    operation: str
    caRound: str
    differences: list[SpecEdit]
    issued: list[str]
    warnings: list[str]
    change: ChangeRecord


JsonOutput: TypeAlias = BuildOutput | NothingDueOutput


def run(arguments: Arguments, console: Console) -> int:
    """Build a change, then print what it contains and the steps for applying it."""
    arguments = prepare_test_arguments(arguments)
    operation = "" if arguments.command == "build" else arguments.command
    request, settings = build_request(arguments, operation), build_settings(arguments)

    def report_issuance(messages: tuple[str, ...]) -> None:
        for message in messages:
            if not (isinstance(message, IssuanceMessage) and message.is_routine):
                console.info(f"issued {message}")

    def print_pending_warnings() -> None:
        while pending_warnings:
            console.warn(pending_warnings.pop(0))

    # Nobody should type a passphrase for a change that the hosts will refuse. The result says so in any case.
    pending_warnings: list[str] = []
    try:
        with use_passphrases(
            arguments.ca_passphrase_file,
            encrypts_new_key=arguments.encrypt_ca_key,
            before_prompt=print_pending_warnings,
        ):
            build = partial(
                build_change,
                arguments.spec,
                request,
                settings,
                console.show_progress,
                report_issuance,
                lambda plan: pending_warnings.extend(warn_about_missing_signature(plan)),
            )
            try:
                result = build()
            except UnmigratedStoreError:
                from bundlegen.change.legacy_store import migrate_store  # Only a store of 0.1 needs this module.

                warnings = migrate_store(arguments.spec, request, settings)
                result = build()
                result = result._replace(warnings=(*warnings, *result.warnings))
    except NothingDueError as reason:
        return report_nothing_due(reason, arguments, operation, console)
    _report_result(result, arguments, console)
    if result.rejection:
        # It comes last and ignores --quiet, because the files must not leave the workstation as they are.
        console.print_stderr(result.rejection, "bundlegen: warning: ")
    return EXIT_OK


def _report_result(result: BuildResult, arguments: Arguments, console: Console) -> None:
    """Print the warnings and the result of a build, as JSON or as a summary with the next steps."""
    warnings = [*result.warnings, *_warn_about_repeated_command(result, arguments)]
    if arguments.json:
        print_warnings(result, warnings, console)
        console.print_json(_build_json_output(result, [*warnings, *filter(None, [result.rejection])]))
    elif result.plan.restore_test_of:
        print_test_summary(result, console)
    else:
        print_build_summary(result, warnings, arguments, console)


def _warn_about_repeated_command(result: BuildResult, arguments: Arguments) -> Iterator[str]:
    """Yield a warning if the user may have meant another change, or another comparison, than the result has."""
    plan, previous = result.plan, result.plan.prior_history.latest
    if arguments.previous is not None and previous is not None and arguments.previous.name != previous.name:
        yield f"--previous had no effect: {plan.name} is compared with its predecessor, {previous.name}"
    if plan.existing_entry is not None:
        has_same_options = plan.request == plan.existing_entry.request
        if arguments.replace and has_same_options and arguments.command not in ("build", "adopt"):
            yield f"--replace selected {plan.name} and created no new change; to build the next one, remove --replace"
    elif previous is not None and arguments.replace and not plan.amendment.changes:
        yield f"--replace had no effect: this command does not repeat {previous.name}, so {plan.name} is a new change"


def _build_json_output(result: BuildResult, warnings: list[str]) -> BuildOutput:
    """Return the ``--json`` output of a build."""
    plan = result.plan
    return {
        "format": 1,
        "folder": str(result.directory),
        "attachments": list(map(str, result.attachments)),
        "written": result.written,
        "outcome": plan.outcome.name,
        "outcomeReason": plan.outcome.reason,
        "madeBy": result.record.versions["bundlegen"],
        "operation": plan.operation.name,
        "caRound": plan.ca_round,
        "differences": [
            SpecEdit(field=edit.field, old=edit.old, new=edit.new).to_json_data() for edit in plan.differences
        ],
        "issued": list(result.issuance_messages),
        "warnings": warnings,
        "change": result.record.to_json_data(),
    }
