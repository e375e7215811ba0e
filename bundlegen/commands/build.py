"""The ``build`` command, which also implements ``renew``, ``replace``, ``adopt``, ``restore`` and ``rotate-ca``."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from functools import partial
from typing import Literal, TypeAlias

from typing_extensions import TypedDict

from bundlegen.addresses import InvalidValueError
from bundlegen.change import parts
from bundlegen.change.build import BuildResult, build_change
from bundlegen.change.inputs import BuildSettings
from bundlegen.change.rejection import warn_about_missing_signature
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.build_summary import print_build_summary, print_warnings
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.outcome import OutcomeName
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.referenced_files import read_allowed_signers
from bundlegen.spec.signers import validate_signer_name
from bundlegen.store.entries import Request, Ticket
from bundlegen.store.history_file import UnmigratedStoreError
from bundlegen.store.ledger import IssuanceMessage
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system.console import Console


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


class NothingDueOutput(TypedDict):
    """The result when no host needs the requested operation. ``nothingDue`` gives the reason."""

    format: Literal[1]
    operation: str
    written: Literal[False]
    new: Literal[False]
    nothingDue: str


JsonOutput: TypeAlias = BuildOutput | NothingDueOutput


def run(arguments: Arguments, console: Console) -> int:
    """Build a change, then print what it contains and the steps for applying it."""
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


def report_nothing_due(reason: NothingDueError, arguments: Arguments, operation: str, console: Console) -> int:
    """Print why no host needs ``operation``, and return the exit code 0."""
    message = f"Nothing to {operation}: {reason}."
    for warning in reason.warnings:
        console.warn(warning)
    if arguments.json:
        output: NothingDueOutput = {
            "format": 1,
            "operation": operation,
            "written": False,
            "new": False,
            "nothingDue": str(reason),
        }
        console.print_json(output)
    elif arguments.command == "plan":
        console.print_result(message)
    else:
        console.print_summary(message)
    return EXIT_OK


def build_settings(arguments: Arguments) -> BuildSettings:
    """Create the build settings from the options of the same names."""
    return BuildSettings(**{field.name: getattr(arguments, field.name) for field in fields(BuildSettings)})


def build_request(arguments: Arguments, operation: str) -> Request:
    """Create the request for a change from the command line. The checksum of a snapshot is added when it is read.

    Args:
        arguments: The command line.
        operation: The explicitly requested operation, or "" to derive it from the specification.

    Raises:
        UsageError: An option has an invalid value, or a file that it names is unusable.
    """
    if arguments.new and arguments.replace:
        raise UsageError(
            "--new builds another change, but --replace rebuilds the latest one", hint="remove one of them"
        )
    if arguments.thin and arguments.embed_payload:
        raise UsageError("--thin and --embed-payload each decide where the images go", hint="keep only one of them")
    signer, signer_keys = _load_required_signer(arguments)
    return Request(
        operation=operation,
        hosts=arguments.hosts,
        within=None if arguments.within is None else int(arguments.within.total_seconds()),
        by=arguments.by,
        now=arguments.now,
        replace=arguments.replace,
        new=arguments.new,
        seal=arguments.seal,
        base=arguments.base,
        thin=arguments.thin,
        embed_payload=arguments.embed_payload,
        split=None if arguments.split is None else parts.parse_split_size(arguments.split),
        extension=parts.parse_extension(arguments.extension),
        signed=arguments.sign_key is not None,
        signer=signer,
        signers=signer_keys,
        ticket=Ticket(
            id=arguments.ticket, reason=arguments.reason, requester=arguments.requester, window=arguments.window
        ),
    )


def _load_required_signer(arguments: Arguments) -> tuple[str, tuple[str, ...]]:
    """Return the identity given with ``--require-signer`` and its lines from the allowed signers file.

    Both are empty if neither option is given.

    Raises:
        UsageError: A related option is missing, or the identity or the file is invalid.
    """
    name, file = arguments.require_signer, arguments.allowed_signers
    if not name and file is None:
        return "", ()
    if not name or file is None:
        raise UsageError(
            "--require-signer and --allowed-signers must be used together",
            hint="specify both: --require-signer ID --allowed-signers FILE",
        )
    if not arguments.base:
        hint = "add --base for golden images; to require signatures on running hosts, set trust in the specification"
        raise UsageError("--require-signer requires --base", hint=hint)
    try:
        return validate_signer_name(name), read_allowed_signers(file, name)
    except InvalidValueError as error:
        raise UsageError(f"--require-signer: {error.message}", hint=error.hint) from error


def _report_result(result: BuildResult, arguments: Arguments, console: Console) -> None:
    """Print the warnings and the result of a build, as JSON or as a summary with the next steps."""
    warnings = [*result.warnings, *_warn_about_repeated_command(result, arguments)]
    if arguments.json:
        print_warnings(result, warnings, console)
        console.print_json(build_json_output(result, [*warnings, *filter(None, [result.rejection])]))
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


def build_json_output(result: BuildResult, warnings: list[str]) -> BuildOutput:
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
