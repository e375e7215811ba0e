"""The ``plan`` command."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias, final

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle import member
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.change.inputs import read_inputs
from bundlegen.change.planning import plan_build
from bundlegen.change.preview import ChangePreview, preview_change
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.build_request import NothingDueOutput, build_request, build_settings, report_nothing_due
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.plan_report import format_plan, preview_procedure
from bundlegen.commands.restore_test import prepare_test_arguments
from bundlegen.durations import format_duration
from bundlegen.errors import EXIT_CHANGES, EXIT_OK, UsageError
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.outcome import OutcomeName
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.procedure import Procedure
from bundlegen.record.schema import RecordHostAddress
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command

_OPTIONS_OF_SOME_COMMANDS: Final = (
    *("--change", "--now", "--new", "--previous", "--encrypt-ca-key"),
    *("--snapshot", "--accept-loss", "--test-on"),
)


class PlanFileOutput(TypedDict):
    """A file in a bundle: its destination, its octal mode and its purpose (``what``)."""

    path: str
    mode: str
    what: str


class PlanBundleOutput(TypedDict):
    """A bundle and the files in it."""

    bundle: str
    files: list[PlanFileOutput]


class PlanHostOutput(PlanBundleOutput):
    """A host's bundle, the services that it restarts and the files that it removes."""

    name: str
    restarts: list[str]
    removes: list[str]


@final
class PlanOutput(TypedDict):
    """The change that would be built. ``new`` is false if it has been built before.

    ``issue`` lists the certificates that would be issued. It is null if they are unknown because only the history is
    available, not the rest of the store. ``archive`` is the path of the ZIP file for the ticket, without a part number
    or an extension.
    """

    format: Literal[1]
    cluster: str
    change: str
    folder: str
    archive: str | None
    operation: str
    new: bool
    outcome: OutcomeName
    outcomeReason: str
    differences: list[SpecEdit]
    members: list[RecordHostAddress]
    etcdImage: str
    hosts: list[PlanHostOutput]
    base: PlanBundleOutput | None
    issue: list[str] | None
    warnings: list[str]
    procedure: Procedure


JsonOutput: TypeAlias = PlanOutput | NothingDueOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print what the next change would do, without writing anything.

    Returns:
        8 if ``--exit-code`` is given and there is a new change, else 0.
    """
    if not arguments.operation and arguments.within is not None:
        command = Command("plan", SPEC, "renew", "--within", format_duration(arguments.within))
        raise UsageError("--within applies only to renew", hint=f"run: {command}")
    _require_applicable_options(arguments)
    arguments = prepare_test_arguments(arguments)
    request = build_request(arguments, arguments.operation)
    try:
        with use_passphrases(arguments.ca_passphrase_file, is_optional=True, encrypts_new_key=arguments.encrypt_ca_key):
            preview = preview_change(plan_build(read_inputs(arguments.spec, request, build_settings(arguments))))
    except NothingDueError as reason:
        return report_nothing_due(reason, arguments, arguments.operation, console)
    for note in preview.notes:
        console.info(note)
    warnings = list(preview.warnings)
    for warning in warnings:
        console.warn(warning)
    if arguments.json:
        console.print_json(_build_json_output(preview, warnings))
    elif preview.plan.outcome.name == "new":
        console.print_report(format_plan(preview, detailed=arguments.files))
    else:
        console.info(f"outcome: {preview.plan.outcome}")
        if arguments.change or arguments.replace:
            console.print_report(f"No new change: the command selects {preview.plan.name}.")
        else:
            console.print_report(f"No changes: nothing differs from the latest change, {preview.plan.name}.")
    return EXIT_CHANGES if arguments.exit_code and preview.plan.outcome.name == "new" else EXIT_OK


def _require_applicable_options(arguments: Arguments) -> None:
    """Raise UsageError if the previewed command does not accept one of the given options."""
    previewed = COMMAND_DEFINITIONS.get(arguments.operation or "build")
    for option in _OPTIONS_OF_SOME_COMMANDS:
        is_given = getattr(arguments, option.removeprefix("--").replace("-", "_"))
        if previewed and is_given and option not in list_options(previewed):
            raise UsageError(f"{previewed.command} does not accept {option}", hint=f"remove {option}")


def _build_bundle_json(bundle: BundlePlan) -> PlanBundleOutput:
    return {
        "bundle": layout.bundle_name(bundle.host),
        "files": [
            {"path": entry.destination, "mode": f"{entry.mode:04o}", "what": entry.description}
            for entry in bundle.entries
        ],
    }


def _build_json_output(preview: ChangePreview, warnings: list[str]) -> PlanOutput:
    plan = preview.plan
    return {
        "format": 1,
        "cluster": plan.cluster.name,
        "change": plan.name,
        "folder": str(plan.directory),
        "archive": None if plan.archive is None else str(plan.archive),
        "operation": plan.operation.name,
        "new": plan.outcome.name == "new",
        "outcome": plan.outcome.name,
        "outcomeReason": plan.outcome.reason,
        "differences": [
            SpecEdit(field=edit.field, old=edit.old, new=edit.new).to_json_data() for edit in plan.differences
        ],
        "members": [
            RecordHostAddress(name=host.name, address=host.address).to_json_data() for host in plan.cluster.hosts
        ],
        "etcdImage": member.etcd_image(plan.cluster),
        "hosts": [
            {
                "name": bundle.host,
                **_build_bundle_json(bundle),
                "restarts": list(preview.restarts[bundle.host]),
                "removes": [entry.destination for entry in preview.removed_files[bundle.host]],
            }
            for bundle in preview.bundles
        ],
        "base": None if preview.base is None else _build_bundle_json(preview.base),
        "issue": None if preview.issuance_messages is None else list(preview.issuance_messages),
        "warnings": warnings,
        "procedure": preview_procedure(preview).to_json_data(),
    }
