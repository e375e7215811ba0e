"""What is wrong with a command line, said in the words of the command: what is missing, unknown or misspelt. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen.commands.definitions import (
    COMMAND_DEFINITIONS,
    CommandDefinition,
    list_operands,
    list_options,
    list_required_operands,
)
from bundlegen.commands.options import OPERANDS, OPTIONS
from bundlegen.errors import UsageError
from bundlegen.spec.finding import did_you_mean

_MAY_BE_EMPTY = ("--name",)
"""What the command itself judges in full."""

ON_HOSTS: Final = ("health", "install", "preflight", "rollback", "snapshot", "stop", "uninstall")
"""What people look for here, and bundles do."""


def split_command_line(words: Sequence[str]) -> tuple[list[str], list[tuple[str, str | None]]]:
    """Plain words, and options with their values: after ``=``, or in the next word.

    After ``--`` all words are plain; one with a dash gets ``./`` in front, so that nothing takes it for an option.
    Raises UsageError for an unknown option, a missing value, and a value too many.
    """
    plain: list[str] = []
    options: list[tuple[str, str | None]] = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            plain += (f"./{each}" if each.startswith("-") else each for each in rest)
            break
        if not word.startswith("-") or word == "-":
            plain.append(word)
            continue
        name, equals, value = word.partition("=")
        if name not in OPTIONS:
            raise _unknown_option(name)
        if not OPTIONS[name].metavar:
            if equals:
                raise UsageError(f"{name} takes no value, and is given {value!r}", hint=f"write {name} alone")
            options.append((name, None))
            continue
        given = value if equals else next(rest, None)
        if given is None:
            raise UsageError(f"{name} needs {OPTIONS[name].metavar} after it", hint=_meaning(name))
        if not given and name not in _MAY_BE_EMPTY:
            raise UsageError(f"{name} is given an empty {OPTIONS[name].metavar}", hint=_meaning(name))
        options.append((name, given))
    return plain, options


def resolve_command(plain: Sequence[str]) -> str:
    """The command that the plain words begin with. Raises UsageError where there is none."""
    if not plain:
        raise UsageError("no command is given", hint="bundlegen --help lists them")
    if plain[0] in COMMAND_DEFINITIONS:
        return plain[0]
    from bundlegen.plan.operations.registry import get_operation

    if plain[0] in ON_HOSTS:
        hint = f"that is done on a host: sh HOST.run -- {plain[0]}"
    elif get_operation(plain[0]).is_known:
        hint = "edit the specification, then run `bundlegen build SPEC`: it sees what has to be done"
    else:
        hint = did_you_mean(plain[0], COMMAND_DEFINITIONS, "bundlegen --help lists them")
    raise UsageError(f"unknown command {plain[0]!r}", hint=hint)


def validate_usage(page: CommandDefinition, plain: Sequence[str], options: Sequence[tuple[str, str | None]]) -> None:
    """Raises UsageError where the command does not take these options, or these operands."""
    known = {*list_options(page), *(old for old, _ in page.option_aliases)}
    for name, _ in options:
        if name not in known:
            others = [other.command for other in COMMAND_DEFINITIONS.values() if name in list_options(other)]
            raise UsageError(f"{page.command} has no {name}", hint=f"taken by {', '.join(others)}")
    names = [name for name, _ in options]
    for name in names:
        if names.count(name) > 1:
            raise UsageError(f"{name} is given {names.count(name)} times", hint="once is enough")
    given = {*names}
    if len(given & {*page.paired_options}) == 1:
        [here], [missing] = given & {*page.paired_options}, {*page.paired_options} - given
        raise UsageError(f"{here} needs {missing} {OPTIONS[missing].metavar} beside it", hint=_meaning(missing))
    _check_operands(page, plain)


def _check_operands(page: CommandDefinition, plain: Sequence[str]) -> None:
    wanted = list_operands(page)
    repeats = "..." in page.operands
    needed = list_required_operands(page)
    if len(plain) < len(needed):
        missing = needed[len(plain) :]
        said = " and ".join(f"{name} ({OPERANDS[name]})" for name in missing)
        raise UsageError(f"{page.command} needs {said}", hint=f"bundlegen {page.command} --help")
    if not repeats and len(plain) > len(wanted):
        surplus = " ".join(map(repr, plain[len(wanted) :]))
        raise UsageError(
            f"{page.command} takes {' '.join(wanted)} and not also {surplus}", hint=f"bundlegen {page.command} --help"
        )


def _meaning(name: str) -> str:
    return OPTIONS[name].description.partition(" [default: ")[0].removesuffix(" (default: pki)")


def _unknown_option(name: str) -> UsageError:
    begun = [option for option in OPTIONS if option.startswith(name)] if len(name) > 2 else []
    if begun:
        return UsageError(f"unknown option {name}", hint=f"options are written out: {' or '.join(begun)}")
    hint = did_you_mean(name, OPTIONS, "bundlegen COMMAND --help lists the options")
    return UsageError(f"unknown option {name}", hint=hint)
