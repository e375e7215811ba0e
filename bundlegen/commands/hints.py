"""The capture of the user's command line, from which suggested commands are completed."""

from __future__ import annotations

from pathlib import Path

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.system.invocation import CONTEXT_OPTIONS, Invocation
from bundlegen.system.invocation import quote_path as quote_path


def capture_invocation(arguments: Arguments, default_key: Path | None = None) -> Invocation:
    """Return the specification and the context options of a command line.

    ``default_key`` is the signing key that the command has found by itself. It counts as given, but a suggested command
    does not name it, because that command finds it too.
    """
    options: dict[str, str | Path | None] = {}
    for option in CONTEXT_OPTIONS:
        field = option.removeprefix("--").replace("-", "_")
        value = getattr(arguments, field)
        if value != Arguments._field_defaults[field]:
            options[option] = None if value is True else value
    accepted = {name: set(list_options(definition)) for name, definition in COMMAND_DEFINITIONS.items()}
    if default_key is not None:
        options["--sign-key"] = default_key
        accepted = {name: names - {"--sign-key"} for name, names in accepted.items()}
    return Invocation(
        spec=arguments.spec if arguments.specs else None,
        cluster_specs=arguments.cluster_specs,
        output=arguments.output,
        pki=arguments.pki,
        options=options,
        accepted_options=accepted,
        snapshot=arguments.snapshot,
    )
