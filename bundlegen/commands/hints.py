"""The capture of the user's command line, from which suggested commands are completed."""

from __future__ import annotations

from pathlib import Path

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.system.invocation import CONTEXT_OPTIONS, Invocation
from bundlegen.system.invocation import quote_path as quote_path


def capture_invocation(arguments: Arguments) -> Invocation:
    """Return the specification and the context options of a command line."""
    options: dict[str, str | Path | None] = {}
    for option in CONTEXT_OPTIONS:
        field = option.removeprefix("--").replace("-", "_")
        value = getattr(arguments, field)
        if value != Arguments._field_defaults[field]:
            options[option] = None if value is True else value
    return Invocation(
        spec=arguments.spec if arguments.specs else None,
        cluster_specs=arguments.cluster_specs,
        output=arguments.output,
        pki=arguments.pki,
        options=options,
        accepted_options={name: list_options(definition) for name, definition in COMMAND_DEFINITIONS.items()},
        snapshot=arguments.snapshot,
    )
