"""Command-line parsing with docopt. :mod:`bundlegen.commands.usage` explains a command line that is rejected here."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from docopt import DocoptExit, DocoptLanguageError, docopt

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, CommandDefinition, list_options
from bundlegen.commands.options import OPTIONS, OPTIONS_ALLOWING_EMPTY_VALUE


class ParsedCommandLine(NamedTuple):
    """A valid command line.

    Attributes:
        command: The name of the command.
        values: docopt's result, keyed by operand name (``SPEC``) or option name (``--pki``).
    """

    command: str
    values: Mapping[str, Any]


def parse_command_line(words: Sequence[str]) -> ParsedCommandLine | None:
    """Parse a command line with the grammar of the command that it names. Return None if it is invalid."""
    argv = resolve_separator(words)
    definition = _find_command(argv)
    if definition is None:
        return None
    try:
        values = dict(docopt(_render_grammar(definition), argv=argv, default_help=False))
    except (DocoptExit, DocoptLanguageError):  # docopt raises the latter for an ambiguous abbreviation.
        return None
    if not _meets_additional_rules(definition, values, argv):
        return None
    return ParsedCommandLine(definition.command, values)


def resolve_separator(words: Sequence[str]) -> list[str]:
    """Remove ``--``, and prefix later words that start with a dash with ``./`` so that they are read as paths."""
    if "--" not in words:
        return list(words)
    position = words.index("--")
    operands = (f"./{word}" if word.startswith("-") else word for word in words[position + 1 :])
    return [*words[:position], *operands]


def _find_command(argv: Sequence[str]) -> CommandDefinition | None:
    """Return the definition of the first command name in ``argv`` that is not the value of an option, if any."""
    for previous, word in zip(["", *argv], argv, strict=False):
        is_option_value = previous in OPTIONS and OPTIONS[previous].metavar
        if word in COMMAND_DEFINITIONS and not is_option_value:
            return COMMAND_DEFINITIONS[word]
    return None


def _render_grammar(definition: CommandDefinition) -> str:
    """Render a command's docopt grammar. It omits the help text, in which docopt could mistake prose for options."""
    options = [f"  {OPTIONS[name].syntax}" for name in list_options(definition)]
    usage = f"{definition.command} {definition.grammar or definition.operands} [options]"
    return "\n".join([f"Usage: bundlegen {usage}", "", "Options:", *options, ""])


def _meets_additional_rules(definition: CommandDefinition, values: Mapping[str, Any], argv: Sequence[str]) -> bool:
    """Return whether docopt's result also satisfies the rules that its grammar cannot express."""
    given = {name for name, value in values.items() if name.startswith("--") and value not in (None, False, [])}
    # docopt accepts abbreviations, but a script that uses one could change its meaning when an option is added.
    if not given <= {word.partition("=")[0] for word in argv}:
        return False
    if any(values[name] == "" for name in given if name not in OPTIONS_ALLOWING_EMPTY_VALUE):
        return False
    if len(given.intersection(definition.paired_options)) == 1:
        return False
    # docopt reads a negative number as an operand, where bundlegen reports an unknown option.
    operand_values = [value for name, value in values.items() if name.isupper() and value]
    operands = [word for value in operand_values for word in ([value] if isinstance(value, str) else value)]
    return not any(word.startswith("-") and word != "-" for word in operands)
