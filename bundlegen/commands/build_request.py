"""The command line that ``plan`` and the building commands share, and their answer if nothing is due."""

from __future__ import annotations

from dataclasses import fields
from typing import Literal, final

from typing_extensions import TypedDict

from bundlegen.addresses import InvalidValueError
from bundlegen.change import parts
from bundlegen.change.inputs import BuildSettings
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.spec.referenced_files import read_allowed_signers
from bundlegen.spec.signers import validate_signer_name
from bundlegen.store.entries import Request, Ticket
from bundlegen.system.console import Console


@final
class NothingDueOutput(TypedDict):
    """The result when no host needs the requested operation. ``nothingDue`` gives the reason."""

    format: Literal[1]
    operation: str
    written: Literal[False]
    new: Literal[False]
    nothingDue: str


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
