"""The ``build`` command, which also implements ``renew``, ``replace``, ``adopt``, ``restore`` and ``rotate-ca``."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import fields
from typing import Literal, TypeAlias

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.addresses import InvalidValueError
from bundlegen.change import build as change_build
from bundlegen.change import parts
from bundlegen.change.build import BuildResult
from bundlegen.change.settings import BuildSettings
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.hints import CLONE_BUNDLE_HINT
from bundlegen.commands.next_steps import format_next_steps
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.plan.decision import REPLACE_PERIOD
from bundlegen.plan.hints import format_import_hint, list_output_options, make_rebuild_command, make_withdraw_command
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.outcome import OutcomeName
from bundlegen.plan.request import format_options
from bundlegen.record.bundle_commands import get_signer
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.tables import format_date
from bundlegen.snapshot.validation import resolve_snapshot_digest
from bundlegen.spec.referenced_files import read_allowed_signers
from bundlegen.spec.signers import validate_signer_name
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, HistoryEntry, ReceiptEntry, Request, Ticket
from bundlegen.store.ledger import IssuanceMessage
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command, get_invocation
from bundlegen.system.text import format_size, format_table


class BuildOutput(TypedDict):
    """A change that was built. ``written`` is false if its directory was already up to date."""

    format: Literal[1]
    folder: str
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
    request = build_request(arguments, operation)

    def report_issuance(messages: tuple[str, ...]) -> None:
        for line in _summarize_issuance(messages):
            console.info(line)

    try:
        with (
            closing(console.progress_bars()) as progress,
            use_passphrases(
                arguments.ca_passphrase_file, encrypts_new_key=arguments.encrypt_ca_key, before_prompt=progress.close
            ),
        ):
            result = change_build.build_change(
                arguments.spec, request, build_settings(arguments), progress, progress.close, report_issuance
            )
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
    """Create the request for a change from the command line.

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
    if arguments.thin + arguments.embed_payload + arguments.shared_images > 1:
        raise UsageError(
            "--thin, --embed-payload and --shared-images each decide where the images go", hint="keep only one of them"
        )
    signer, signer_keys = _load_required_signer(arguments)
    digest = "" if arguments.snapshot is None else resolve_snapshot_digest(arguments.snapshot, arguments.spec)
    return Request(
        operation=operation,
        hosts=arguments.hosts,
        within=None if arguments.within is None else int(arguments.within.total_seconds()),
        by=arguments.by,
        now=arguments.now,
        replace=arguments.replace,
        new=arguments.new,
        snapshot=digest,
        seal=arguments.seal,
        base=arguments.base,
        shared_images=arguments.shared_images,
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


def _summarize_issuance(messages: Sequence[str]) -> list[str]:
    """Return the lines that report new certificates: one line for all routine ones, and one for each of the others."""
    routine_labels, other_lines = [], []
    for message in messages:
        if isinstance(message, IssuanceMessage) and message.is_routine:
            routine_labels.append(message.label)
        else:
            other_lines.append(f"issued {message}")
    if len(routine_labels) > 1:
        has_host_keys = any(isinstance(message, IssuanceMessage) and not message.has_new_key for message in messages)
        return [f"issued {len(routine_labels)} certificates{'' if has_host_keys else ' and their keys'}", *other_lines]
    return [*(f"issued {label}" for label in routine_labels), *other_lines]


def _report_result(result: BuildResult, arguments: Arguments, console: Console) -> None:
    """Print the warnings and the result of a build, as JSON or as a summary with the next steps."""
    warnings = [*result.warnings, *_warn_about_repeated_command(result, arguments)]
    for warning in warnings:
        console.warn(warning)
    if result.withdrawn:
        console.info(f"withdrew {', '.join(result.withdrawn)}; delete every copy of the withdrawn bundles")
    if arguments.json:
        console.print_json(_build_json_output(result, [*warnings, *filter(None, [result.rejection])]))
        return
    if result.plan.outcome.name == "keep":
        version = result.record.versions["bundlegen"]
        console.info(f"{result.directory} was built by bundlegen {version} and was left unchanged")
        console.info(f"outcome: {result.plan.outcome}")
        console.print_summary(f"Change {result.plan.name} of {result.plan.cluster.name} is in {result.directory}")
        return
    for note in (*_list_history_notes(result, arguments), *result.notes, *_list_setup_notes(result)):
        console.info(note)
    if not result.written:
        console.info(f"{result.directory} is up to date; nothing was written")
    lines = [
        *_describe_change(result),
        _format_bundle_table(result.record),
        "",
        f"Outcome: {result.plan.outcome}",
        f"The change is in {result.directory}{os.sep}",
        *_describe_key_protection(result.record),
        *_describe_attachments(result),
        *_describe_next_steps(result, arguments),
    ]
    console.print_summary("\n".join(lines))


def _describe_attachments(result: BuildResult) -> Iterator[str]:
    """Yield what to attach, if the options show that the change goes into a ticket."""
    plan, record = result.plan, result.record
    if not plan.request.ticket.id and not plan.request.extension:
        return
    yield f"Attach the change record to the ticket: {layout.RECORD_HTML} or {layout.RECORD_TEXT}. It has no secrets."
    if record.has_host_keys or record.sealed:
        return
    if plan.existing_entry is not None and not plan.request.replace:
        # Hosts may have run this change, or it may no longer be the latest one.
        yield "Attach bundles only if they were built with --seal."
        return
    options = list_output_options(plan.request.model_copy(update={"seal": True}))
    has_key_option = "--sign-key" in get_invocation().options
    key = ("--sign-key", "KEY") if record.signed and not has_key_option else ()
    yield "To attach the bundles too, seal their keys before any host runs one:"
    yield f"  {Command('build', SPEC, *options, *key, '--replace')}"


def _describe_next_steps(result: BuildResult, arguments: Arguments) -> list[str]:
    """Return the steps that carry out a change or, if the hosts would refuse it as unsigned, how to sign it."""
    if result.rejection and not result.record.signed and get_signer(result.record):
        return ["", f"Do not copy the files yet: {result.rejection}"]
    lines = format_next_steps(result, arguments.snapshot)
    if result.record.base:
        lines += ["", f"For a golden image, {Command('packer', SPEC)} prints the steps.", CLONE_BUNDLE_HINT]
    return lines


def _warn_about_repeated_command(result: BuildResult, arguments: Arguments) -> Iterator[str]:
    """Yield a warning if the user may have meant another change, or another comparison, than the result has."""
    plan, previous = result.plan, result.plan.prior_history.latest
    if arguments.previous is not None and previous is not None and arguments.previous.name != previous.name:
        yield f"--previous had no effect: {plan.name} is compared with its predecessor, {previous.name}"
    if plan.existing_entry is not None:
        has_same_options = plan.request == plan.existing_entry.request
        if arguments.replace and has_same_options and arguments.command not in ("build", "adopt"):
            yield f"--replace rebuilt {plan.name} and created no new change; to build the next one, remove --replace"
    elif previous is not None and arguments.replace and not result.withdrawn:
        yield f"--replace had no effect: this command does not repeat {previous.name}, so {plan.name} is a new change"


def _list_history_notes(result: BuildResult, arguments: Arguments) -> Iterator[str]:
    """Yield notes about changes that no imported receipt confirms.

    Importing receipts is optional. If the store has none, the lack of one does not suggest that a change was not run,
    so these notes never propose to withdraw it.
    """
    plan = result.plan
    if plan.operation.name == "create" and plan.outcome.name == "new" and plan.cluster.pki.ca_files is None:
        yield f"{plan.cluster.name} is a new cluster, with a new CA in {arguments.pki / plan.cluster.name}"
    uses_receipts = any(isinstance(entry, ReceiptEntry) for entry in plan.prior_history.entries)
    previous = result.unconfirmed_previous_change
    previous_change = plan.prior_history.latest
    is_new_second_round = plan.ca_round == "2" and plan.outcome.name == "new" and not arguments.new
    # Round 1 can be rebuilt only while it is the latest change once round 2 is withdrawn.
    if previous and is_new_second_round and previous_change and previous_change.operation == plan.operation.name:
        yield (
            f"{plan.name} is round 2 of the CA rotation, because round 1 has already been built\n"
            f"If you meant to rebuild round 1, run: {make_withdraw_command(plan.name)} && "
            f"{_make_replace_command(previous_change)}"
        )
    # A restore does not depend on any earlier change.
    if previous and not plan.operation.restores_cluster:
        note = f"if the hosts have not run the previous change ({previous}), run its bundles first"
        if uses_receipts:
            note += f"\nIf they have, {format_import_hint(plan.cluster.name, previous)}"
        yield note
    if arguments.command != "build" and plan.outcome.name != "new" and not arguments.replace:
        note = (
            f"no new change was created, because {plan.name} is less than a day old and no receipt for it has been "
            "imported\n"
            "If the hosts have run it and you need another change, "
            + format_import_hint(plan.cluster.name, plan.name)
            + ("" if plan.operation.adopts_cluster else "\nWithout the receipts, repeat the command with --new")
        )
        if uses_receipts:
            command = make_withdraw_command(plan.name)
            note += f"\nIf you are sure that no host has run it, you can withdraw it instead: {command}"
        yield note


def _list_setup_notes(result: BuildResult) -> Iterator[str]:
    """Yield what the cluster lacks for production. Only its very first build says so."""
    plan, cluster = result.plan, result.plan.cluster
    if plan.number != FIRST_CHANGE_NUMBER or plan.outcome.name != "new":
        return
    if cluster.backup is None:
        yield f"{cluster.name} has no snapshots scheduled; for nightly ones, add to the specification: backup: {{}}"
    if cluster.pki.has_host_keys and result.has_unencrypted_ca_key:
        yield f"the CA key in the store is not encrypted; to encrypt it, run: {Command('encrypt-ca-key', SPEC)}"


def _make_replace_command(change: HistoryEntry) -> Command:
    """Return the command that builds ``change`` again with its own options, or that rewrites it if it is too old."""
    if clock.now() - change.time > REPLACE_PERIOD:
        return make_rebuild_command(change)
    options = format_options(change.request.model_copy(update={"signed": False}))
    return Command(change.operation, SPEC, "--replace", *shlex.split(options))


def _describe_change(result: BuildResult) -> list[str]:
    """Return the lines that say what a change does and which hosts it skips, unless that is obvious."""
    plan = result.plan
    previous = plan.prior_history.latest
    if result.record.moves_in:
        return [
            f"Change {plan.name} starts {plan.cluster.name} as a NEW cluster, because its store has no earlier change.",
            "To restore a cluster that bundlegen built, select its store with --pki instead.",
            "",
        ]
    if previous is None:
        return []
    lines = [f"Change {plan.name} of {plan.cluster.name}, after {previous.name}:"]
    if plan.operation.is_explicit:
        host_names = ", ".join(host.name for host in result.record.hosts)
        lines.append(f"  {plan.operation.name} {host_names}{format_ca_round(plan.ca_round)}")
    lines += [f"  {difference}" for difference in plan.differences]
    if skipped := [host.name for host in plan.cluster.all_hosts if host.name not in plan.hosts]:
        reason = "not part of this operation" if plan.operation.is_explicit else "nothing changes there"
        lines.append(f"  no bundle for {', '.join(skipped)}: {reason}")
    return [*lines, ""]


def format_ca_round(ca_round: str) -> str:
    """Return a suffix that names the round of a CA rotation, such as ``, round 1 of 2``, or "" for other changes."""
    suffixes = {"": "", "now": ", in a single round", "renewal": ", renewing the CA certificate in a single round"}
    return suffixes.get(ca_round, f", round {ca_round} of 2")


def _format_bundle_table(record: ChangeRecord) -> str:
    """Format a table of a change's bundles and its shared files."""
    rows = [(host.name, host.bundle, format_size(host.size), format_date(host.first_expiry)) for host in record.hosts]
    if record.base is not None:
        rows.append(("(images)", record.base.bundle, format_size(record.base.size), "-"))
    if record.images is not None:
        rows.append(("(all)", record.images.file, format_size(record.images.size), "-"))
    if record.payload is not None:
        size = "-" if record.payload.size is None else format_size(record.payload.size)
        rows.append(("(shared)", record.payload.file, size, "-"))
    header = ("HOST", "BUNDLE", "SIZE", "FIRST EXPIRY")
    if not record.has_host_keys:
        return format_table(header, rows)
    fingerprints = {host.name: host.key_fingerprint for host in record.hosts}
    return format_table((*header, "KEY FINGERPRINT"), [(*row, fingerprints.get(row[0], "-")) for row in rows])


def _describe_key_protection(record: ChangeRecord) -> list[str]:
    """Return whether the bundles contain keys and, if they are sealed, the command that shows the codes."""
    if record.has_host_keys:
        return ["The bundles contain no secrets: the private keys are on the hosts."]
    if not record.sealed:
        return ["Each host's bundle contains private keys. Treat it as a secret."]
    return [
        "The private keys in the bundles are sealed. To show the unlock codes, run:",
        f"  {Command('unlock-codes', record.cluster)}",
    ]


def _build_json_output(result: BuildResult, warnings: list[str]) -> BuildOutput:
    plan = result.plan
    return {
        "format": 1,
        "folder": str(result.directory),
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
