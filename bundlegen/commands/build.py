"""``bundlegen build``, and the operations that are asked for by name: make the change, and say what comes next."""

from __future__ import annotations

import os
import shlex
from contextlib import closing
from dataclasses import fields
from typing import Literal, TypeAlias

from typing_extensions import TypedDict

from bundlegen import __version__, layout
from bundlegen.addresses import InvalidValueError, format_url_host
from bundlegen.change import build as recipe
from bundlegen.change import parts, snapshot
from bundlegen.change.build import BuildResult
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.operations.registry import get_operation
from bundlegen.plan.request import BuildSettings
from bundlegen.record import bundle_commands
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.tables import format_date
from bundlegen.spec import signers as allowed
from bundlegen.spec.referenced_files import read_allowed_signers
from bundlegen.store import ledger
from bundlegen.store.entries import Request, Ticket
from bundlegen.system.console import Console
from bundlegen.system.text import format_size, format_table, pluralize


class Made(TypedDict):
    """A change that was made, or was there already."""

    format: Literal[1]
    folder: str
    written: bool
    madeBy: str
    operation: str
    caRound: str
    differences: list[SpecEdit]
    issued: list[str]
    warnings: list[str]
    change: ChangeRecord


class NothingDueAnswer(TypedDict):
    """No host needs what was asked for; ``nothingDue`` says why."""

    format: Literal[1]
    operation: str
    written: Literal[False]
    new: Literal[False]
    nothingDue: str


Answer: TypeAlias = Made | NothingDueAnswer


def run(arguments: Arguments, console: Console) -> int:
    """Build, and say what was built and what comes next. Raises what :func:`bundlegen.change.build.build` raises."""
    operation = "" if arguments.command == "build" else arguments.command
    if get_operation(operation).restores_cluster and arguments.snapshot is None:
        raise UsageError(
            f"{operation} needs --snapshot FILE",
            hint=f"its bundles take that snapshot alone; of one that is on the hosts: --snapshot {snapshot.DIGEST_PREFIX}SUM",
        )
    request = build_request(arguments, operation)
    try:
        return _make(arguments, request, console)
    except NothingDueError as reason:
        return report_nothing_due(reason, arguments, operation, console)


def report_nothing_due(reason: NothingDueError, arguments: Arguments, operation: str, console: Console) -> int:
    """Say why there is nothing to do."""
    if arguments.json:
        answer: NothingDueAnswer = {
            "format": 1,
            "operation": operation,
            "written": False,
            "new": False,
            "nothingDue": str(reason),
        }
        console.print_json(answer)
    else:
        (console.print_result if arguments.command == "plan" else console.print_summary)(
            f"Nothing to {operation}: {reason}."
        )
    return EXIT_OK


def build_settings(arguments: Arguments) -> BuildSettings:
    """Where and how the change is made, which options of the same names say."""
    return BuildSettings(**{each.name: getattr(arguments, each.name) for each in fields(BuildSettings)})


def build_request(arguments: Arguments, operation: str) -> Request:
    """What the command line asks for; ``operation``: empty for what the specification leads to. Raises UsageError."""
    signer, signers = _demanded(arguments)
    return Request(
        operation=operation,
        hosts=arguments.hosts,
        within=None if arguments.within is None else int(arguments.within.total_seconds()),
        by=arguments.by,
        now=arguments.now,
        snapshot="" if arguments.snapshot is None else snapshot.resolve_snapshot_digest(arguments.snapshot),
        seal=arguments.seal,
        base=arguments.base,
        shared_images=arguments.shared_images,
        split=None if arguments.split is None else parts.parse_split_size(arguments.split),
        extension=parts.parse_extension(arguments.extension),
        signed=arguments.sign_key is not None,
        signer=signer,
        signers=signers,
        ticket=Ticket(
            id=arguments.ticket, reason=arguments.reason, requester=arguments.requester, window=arguments.window
        ),
    )


def _make(arguments: Arguments, request: Request, console: Console) -> int:
    def tell(sentences: tuple[str, ...]) -> None:
        for sentence in _issued(sentences):
            console.info(sentence)

    with closing(console.progress_bars()) as steps:
        built = recipe.build_change(arguments.spec, request, build_settings(arguments), steps, steps.close, tell)
    for warning in built.warnings:
        console.warn(warning)
    if arguments.json:
        console.print_json(_data(built))
        return EXIT_OK
    if built.kept_from_version:
        console.info(f"{built.directory} was made by bundlegen {built.kept_from_version}, and is left as it is")
        console.print_summary(f"{built.plan.name} of {built.plan.cluster.name} is in {built.directory}")
        return EXIT_OK
    if built.unconfirmed_previous_change:
        console.info(
            f"no receipt says that a host has run {built.unconfirmed_previous_change}: its bundles come first, or take it back (withdraw)"
        )
    if request.operation and built.plan.existing_entry is not None:
        console.info(
            f"{built.plan.name} was made within a day, and no receipt says that a host has run it: this is that "
            "change again. For another one, take in a receipt (reconcile --pki) or take it back (withdraw)"
        )
    if not built.written:
        console.info(f"{built.directory} is there already, byte for byte; nothing was changed")
    console.print_summary("\n".join([*_what(built), *_built(built)]))
    return EXIT_OK


def _demanded(arguments: Arguments) -> tuple[str, tuple[str, ...]]:
    """Whose signature images are to demand, and the lines that say by which key. Raises UsageError."""
    name, file = arguments.require_signer, arguments.allowed_signers
    if not name and file is None:
        return "", ()
    if not name or file is None:
        raise UsageError("--require-signer and --allowed-signers belong together", hint="give the name, and the file")
    if not arguments.base:
        hint = "give --base; hosts demand a signature by `trust` in the specification"
        raise UsageError("--require-signer is of images", hint=hint)
    try:
        return allowed.validate_signer_name(name), read_allowed_signers(file, name)
    except InvalidValueError as error:
        raise UsageError(f"--require-signer: {error.message}", hint=error.hint) from error


def _data(built: BuildResult) -> Made:
    plan = built.plan
    return {
        "format": 1,
        "folder": str(built.directory),
        "written": built.written,
        "madeBy": built.kept_from_version or __version__,
        "operation": plan.operation.name,
        "caRound": plan.ca_round,
        "differences": [
            SpecEdit(field=each.field, old=each.old, new=each.new).to_json_data() for each in plan.differences
        ],
        "issued": list(built.issuance_messages),
        "warnings": list(built.warnings),
        "change": built.record.to_json_data(),
    }


def _what(built: BuildResult) -> list[str]:
    """What the change does, unless it is the first, which makes everything."""
    plan = built.plan
    newest = plan.prior_history.latest
    if newest is None:
        return []
    lines = [f"Change {plan.name} of {plan.cluster.name}, after {newest.name}:"]
    if plan.operation.is_explicit:
        lines.append(f"  {plan.operation.name} {', '.join(host.name for host in built.record.hosts)}{_round(built)}")
    lines += [f"  {each}" for each in plan.differences]
    spared = [host.name for host in plan.cluster.all_hosts if host.name not in plan.hosts]
    if spared:
        why = "nothing is asked for there" if plan.operation.is_explicit else "nothing is different there"
        lines.append(f"  no bundle for {', '.join(spared)}: {why}")
    return [*lines, ""]


def _round(built: BuildResult) -> str:
    which = built.plan.ca_round
    return {"": "", "now": ", all at once"}.get(which, f", round {which} of 2")


def _built(built: BuildResult) -> list[str]:
    shared, hosts, base = built.record.images, built.record.hosts, built.record.base
    rows = [(host.name, host.bundle, format_size(host.size), format_date(host.first_expiry)) for host in hosts]
    if base is not None:
        rows.append(("(images)", base.bundle, format_size(base.size), "-"))
    if shared is not None:
        rows.append(("(all)", shared.file, format_size(shared.size), "-"))
    folder = str(built.directory)
    lines = [
        format_table(("HOST", "BUNDLE", "SIZE", "FIRST EXPIRY"), rows),
        "",
        f"All of it is in {folder}{os.sep}; {_secrecy(built)}",
        "",
        built.plan.operation.run_instructions,
        f"  (cd {shlex.quote(folder)} && sha256sum -c {layout.CHECKSUMS_FILE})",
    ]
    confirmed = built.plan.operation.confirmation_options.get(built.plan.ca_round, "")
    shown = hosts[:_SHOWN_HOSTS]
    commands = [
        bundle_commands.format_run_command(built.record, host, confirmed if host.role == layout.ROLE_MEMBER else "")
        for host in shown
    ]
    for host, command in zip(shown, commands, strict=True):
        names = [
            host.bundle,
            *([shared.file] if shared else []),
            *bundle_commands.list_signature_files(built.record, host),
        ]
        files = " ".join(shlex.quote(str(built.directory / name)) for name in names)
        by_stick = f"# or carry {({1: 'it', 2: 'both'}).get(len(names), 'all')} on a stick"
        lines.append(f"  scp {files} root@{format_url_host(host.address)}:    {by_stick}")
        lines.append(f"  on {host.name}:  {command.ljust(max(map(len, commands)))}    # as root")
    if len(hosts) > _SHOWN_HOSTS:
        lines.append(f"  … and so on for {pluralize(len(hosts) - _SHOWN_HOSTS, 'more host')}")
    return lines


def _secrecy(built: BuildResult) -> str:
    if built.record.sealed:
        return f"its keys are sealed. For the codes: bundlegen unlock-codes {built.record.cluster}"
    return "every bundle holds private keys: treat it as a secret."


_SHOWN_HOSTS = 7
_PLAINLY_NEW = tuple(f": {each}" for each in (ledger.REASON_NEW, ledger.REASON_RENEWED, ledger.REASON_OTHER_CA))


def _issued(sentences: tuple[str, ...]) -> list[str]:
    """What was issued: those with a reason each in its own words, those that were simply not there yet as a number."""
    plain = [sentence for sentence in sentences if sentence.endswith(_PLAINLY_NEW)]
    told = [f"issued {sentence}" for sentence in sentences if not sentence.endswith(_PLAINLY_NEW)]
    if len(plain) <= 1:
        return [f"issued {sentence.partition(': ')[0]}" for sentence in plain] + told
    return [f"issued {len(plain)} certificates and their keys", *told]
