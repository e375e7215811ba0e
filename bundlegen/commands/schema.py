"""The ``schema`` command, and the types of the JSON output that no other module defines."""

from __future__ import annotations

from importlib import import_module
from typing import Any, Final, Literal, NotRequired

from pydantic import TypeAdapter
from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.multi_spec import MultiSpecOutput
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.host_files.enrollment_import import Enrollment
from bundlegen.record import receipts, schema
from bundlegen.recovery.inputs.report import Report
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.schema import build_json_schema
from bundlegen.store import entries
from bundlegen.store.history_lines import CompactHistoryEntry
from bundlegen.system.console import Console

_DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"


class ErrorOutput(TypedDict):
    """One error. ``code`` is the exit code. ``file``, ``line`` and ``field`` locate the error in a specification."""

    code: int
    file: str | None
    line: int | None
    field: str | None
    message: str
    hint: str | None


class FailureOutput(TypedDict):
    """The ``--json`` output of any command that fails."""

    format: Literal[1]
    errors: list[ErrorOutput]


class HostCheckOutput(TypedDict):
    """The result of one check on a host. Since 0.7, a health check also classifies each warning and failure.

    Since 0.8, ``state`` says whether the check has run. It has passed only if it is ``ok`` and ``checked``.
    """

    name: str
    verdict: Literal["ok", "warning", "failed"]
    text: str
    hint: str
    state: NotRequired[Literal["checked", "not-applicable", "not-checked"]]
    code: NotRequired[str]
    kind: NotRequired[Literal["obstacle", "repairable", "data", "symptom", "note"]]
    paths: NotRequired[list[str]]
    editedPaths: NotRequired[list[str]]


class HygieneOutput(TypedDict):
    """The output of ``hygiene --json`` on a host."""

    format: Literal[1]
    exitCode: int
    checks: list[HostCheckOutput]


class PreflightOutput(HygieneOutput):
    """The output of ``preflight --json`` on a host."""

    cluster: str
    host: str


class HealthOutput(PreflightOutput):
    """The output of ``bundlegen-health --json``. On a member, ``members`` maps each member's name to its state."""

    level: NotRequired[str]
    members: NotRequired[dict[str, str]]


FILE_SCHEMA_TYPES: Final[dict[str, Any]] = {
    "change": schema.ChangeRecord,
    "receipt": receipts.HostReceipt,
    "enrollment": Enrollment,
    "facts": Report,
    "history": entries.HistoryLine | entries.HistoryNote | CompactHistoryEntry,
    "hygiene": HygieneOutput,
    "preflight": PreflightOutput,
    "health": HealthOutput,
}
"""The types of the files that bundlegen writes and of the JSON that hosts produce, by schema name."""
JSON_COMMANDS: Final = tuple(
    command for command, definition in COMMAND_DEFINITIONS.items() if "--json" in list_options(definition)
)


def run(arguments: Arguments, console: Console) -> int:
    """Print the named JSON Schema, or the schema of the specification if no name is given."""
    if arguments.schema:
        console.print_json(build_output_schema(arguments.schema))
    else:
        console.print_json(build_json_schema())
    return EXIT_OK


def build_output_schema(name: str) -> dict[str, Any]:
    """Build the JSON Schema of a file format or of a command's ``--json`` output.

    Raises:
        UsageError: No schema has this name.
    """
    output_type = FILE_SCHEMA_TYPES.get(name)
    if output_type is None:
        if name not in JSON_COMMANDS:
            names = (*FILE_SCHEMA_TYPES, *JSON_COMMANDS)
            hint = f"choose one of {', '.join(names)}, or omit the name for the schema of the specification"
            raise UsageError(f"unknown schema {name!r}", hint=did_you_mean(name, names, hint))
        definition = COMMAND_DEFINITIONS[name]
        output_type = import_module(definition.module_name).JsonOutput | FailureOutput
        if "SPEC..." in definition.operands or name == "reconcile":
            generic_type: Any = MultiSpecOutput  # mypy rejects a type argument that is known only at run time.
            output_type |= generic_type[output_type]
    return {"$schema": _DIALECT, **TypeAdapter(output_type).json_schema()}
