"""``bundlegen schema``: the JSON Schemas of the specification, of files, and of what commands say with --json."""

from __future__ import annotations

from importlib import import_module
from typing import Any, Final, Literal, NotRequired

from pydantic import TypeAdapter
from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.multi_spec import MultiSpecAnswer
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.record import receipts, schema
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.schema import build_json_schema
from bundlegen.store import entries
from bundlegen.system.console import Console

DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"


class Error(TypedDict):
    """One thing that is wrong. ``code``: the exit code; ``file`` and ``line``: of a specification."""

    code: int
    file: str | None
    line: int | None
    field: str | None
    message: str
    hint: str | None


class Failure(TypedDict):
    """What every command says with --json where it fails."""

    format: Literal[1]
    errors: list[Error]


class Check(TypedDict):
    """One check of a host."""

    name: str
    verdict: Literal["ok", "warning", "failed"]
    text: str
    hint: str


class Checks(TypedDict):
    """What a host says to ``hygiene --json``."""

    format: Literal[1]
    exitCode: int
    checks: list[Check]


class Preflight(Checks):
    """What a host says to ``preflight --json``."""

    cluster: str
    host: str


class HealthAnswer(Preflight):
    """What a host says to ``bundlegen-health --json``. A member also says how all are: ``members``, by name."""

    level: NotRequired[str]
    members: NotRequired[dict[str, str]]


FILE_SCHEMA_TYPES: Final[dict[str, Any]] = {
    "change": schema.ChangeRecord,
    "receipt": receipts.HostReceipt,
    "history": entries.HistoryLine | entries.HistoryHeader,
    "hygiene": Checks,
    "preflight": Preflight,
    "health": HealthAnswer,
}
"""The record of a change, a line of the store's changes.jsonl, and what hosts write."""
JSON_COMMANDS: Final = tuple(name for name, page in COMMAND_DEFINITIONS.items() if "--json" in list_options(page))


def run(arguments: Arguments, console: Console) -> int:
    """Print the JSON Schema that is asked for; without a name, that of the specification. Raises UsageError."""
    console.print_json(build_output_schema(arguments.schema) if arguments.schema else build_json_schema())
    return EXIT_OK


def build_output_schema(name: str) -> dict[str, Any]:
    """The schema of what is called ``name``. Raises UsageError where there is none."""
    kind = FILE_SCHEMA_TYPES.get(name)
    if kind is None:
        if name not in JSON_COMMANDS:
            known = (*FILE_SCHEMA_TYPES, *JSON_COMMANDS)
            hint = did_you_mean(name, known, f"there is {', '.join(known)}; and without a name, SPEC")
            raise UsageError(f"there is no schema {name!r}", hint=hint)
        page = COMMAND_DEFINITIONS[name]
        kind = import_module(f"bundlegen.commands.{page.module or name}").Answer | Failure
        if page.operands.startswith("SPEC..."):
            sites: Any = MultiSpecAnswer
            kind |= sites[kind]
    return {"$schema": DIALECT, **TypeAdapter(kind).json_schema()}
