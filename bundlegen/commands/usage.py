"""Diagnosis of a command line that the parser rejected: what is missing, unknown or misspelled."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final, NoReturn

from bundlegen.commands.definitions import (
    COMMAND_DEFINITIONS,
    CommandDefinition,
    list_operands,
    list_options,
    list_required_operands,
)
from bundlegen.commands.operands import DEFAULT_SPEC, is_spec_path
from bundlegen.commands.options import (
    OPERANDS,
    OPTIONS,
    OPTIONS_ALLOWING_EMPTY_VALUE,
    REPEATABLE_OPTIONS,
)
from bundlegen.commands.parser import resolve_separator
from bundlegen.errors import UsageError
from bundlegen.spec.finding import did_you_mean
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import mark_command

_BUNDLE_VERBS: Final = ("health", "install", "preflight", "rollback", "snapshot", "stop", "uninstall")
"""Verbs of a bundle that users mistake for commands of bundlegen."""
_LIST_COMMANDS_HINT: Final = "to list the commands, run: bundlegen --help"


def raise_usage_error(words: Sequence[str]) -> NoReturn:
    """Raise a UsageError that explains what is wrong with an invalid command line."""
    operands, option_names = _split_words(resolve_separator(words))
    definition = COMMAND_DEFINITIONS[resolve_command(operands)]
    _check_options(definition, option_names)
    _check_operands(definition, operands[1:])
    raise UsageError(f"invalid arguments for {definition.command}", hint=_format_help_hint(definition))


def resolve_command(operands: Sequence[str]) -> str:
    """Return the first of ``operands`` as a command name.

    Raises:
        UsageError: ``operands`` is empty, or does not start with a command.
    """
    if not operands:
        raise UsageError("no command given", hint=_LIST_COMMANDS_HINT)
    name = operands[0]
    if name in COMMAND_DEFINITIONS:
        return name
    from bundlegen.plan.operations.registry import get_operation  # Imported here to keep --help instant.

    if name in _BUNDLE_VERBS:
        hint = "run this on the host, with its bundle: " + mark_command(f"sh HOST.run -- {name}")
        hint += "; on a host that requires signatures, use bundlegen-apply instead of sh"
    elif name == "import":
        hint = f"to import the hosts' receipts, run: {Command('reconcile', SPEC, 'RECEIPT')}"
    elif get_operation(name).is_known:
        hint = f"the operation follows from your edits; edit the specification, then run: {Command('build', SPEC)}"
    else:
        hint = did_you_mean(name, COMMAND_DEFINITIONS, _LIST_COMMANDS_HINT)
    raise UsageError(f"unknown command {name!r}", hint=hint)


def _split_words(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split a command line into its operands and the names of its options.

    Raises:
        UsageError: An option is unknown, or its value is missing, empty or unexpected.
    """
    operands: list[str] = []
    option_names: list[str] = []
    remaining = iter(words)
    for word in remaining:
        if not word.startswith("-") or word == "-":
            operands.append(word)
            continue
        name, has_value, inline_value = word.partition("=")
        if name not in OPTIONS:
            raise UsageError(f"unknown option {name}", hint=_suggest_option(name))
        option_names.append(name)
        option = OPTIONS[name]
        if not option.metavar:
            if has_value:
                raise UsageError(f"{name} takes no value, but got {inline_value!r}", hint=f"write just {name}")
            continue
        value = inline_value if has_value else next(remaining, None)
        if value is None:
            raise UsageError(f"{name} needs a value", hint=_describe_option(name))
        if not value and name not in OPTIONS_ALLOWING_EMPTY_VALUE:
            raise UsageError(f"the value of {name} is empty", hint=_describe_option(name))
    return operands, option_names


def _check_options(definition: CommandDefinition, names: Sequence[str]) -> None:
    """Raise UsageError if an option belongs to another command, is repeated, or lacks its paired option."""
    for name in names:
        if name not in list_options(definition):
            commands = [other.command for other in COMMAND_DEFINITIONS.values() if name in list_options(other)]
            hint = f"this option is accepted by {', '.join(commands)}"
            if name == "--output" and "--file" in definition.options:
                hint = "to write to a file, use --file"
            raise UsageError(f"{definition.command} does not accept {name}", hint=hint)
    for name in names:
        if names.count(name) > 1 and name not in REPEATABLE_OPTIONS:
            raise UsageError(f"{name} is given {names.count(name)} times", hint="specify the option only once")
    missing = [name for name in definition.paired_options if name not in names]
    if len(missing) == 1:
        [given] = (name for name in definition.paired_options if name in names)
        raise UsageError(f"{given} requires {missing[0]}", hint=_describe_option(missing[0]))


def _check_operands(definition: CommandDefinition, operands: Sequence[str]) -> None:
    """Raise UsageError if the command got too few or too many operands."""
    command, hint = definition.command, _format_help_hint(definition)
    if missing := list_required_operands(definition)[len(operands) :]:
        if definition.operands.startswith("SPEC") and _omits_default_spec(operands):
            raise UsageError(
                f"{command} needs SPEC: it never uses a default, because it would be costly on the wrong cluster",
                hint=f"name the specification: {Command(command, DEFAULT_SPEC, *operands)}",
            )
        described = " and ".join(f"{name} ({OPERANDS[name]})" for name in missing)
        raise UsageError(f"{command} needs {described}", hint=hint)
    accepted = list_operands(definition)
    if "..." not in definition.operands and len(operands) > len(accepted):
        surplus = " ".join(map(repr, operands[len(accepted) :]))
        expected = f"only {' '.join(accepted)}" if accepted else "no arguments"
        raise UsageError(f"unexpected {surplus}: {command} takes {expected}", hint=hint)


def _omits_default_spec(operands: Sequence[str]) -> bool:
    return os.path.lexists(DEFAULT_SPEC) and not any(map(is_spec_path, operands))


def _format_help_hint(definition: CommandDefinition) -> str:
    return f"see: bundlegen {definition.command} --help"


def _describe_option(name: str) -> str:
    """Return an option's syntax and description, for use as a hint."""
    return f"{OPTIONS[name].syntax}: {OPTIONS[name].description}"


def _suggest_option(name: str) -> str:
    """Return a hint that names the options that the unknown option ``name`` abbreviates or resembles."""
    completions = [option for option in OPTIONS if option.startswith(name)] if len(name) > 2 else []
    if completions:
        return f"options cannot be abbreviated; write {' or '.join(completions)}"
    return did_you_mean(name, OPTIONS, "add --help to list the command's options")
