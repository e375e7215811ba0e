"""The ``completion`` command, which generates shell completion scripts from the table of commands.

The scripts complete command and option names. For operands and most option values, the shell completes file names.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Final

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.options import OPTIONS, PATH_METAVARS, Option
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.system.console import Console

_SUMMARIES: Final = {
    **{command: definition.summary for command, definition in COMMAND_DEFINITIONS.items()},
    "help": "print a topic of the manual",
}


def run(arguments: Arguments, console: Console) -> int:
    """Print the completion script for a shell.

    Raises:
        UsageError: The shell is not supported.
    """
    if arguments.shell not in _RENDERERS:
        raise UsageError(f"unsupported shell {arguments.shell!r}", hint=f"choose one of {', '.join(_RENDERERS)}")
    console.print_result("\n".join(_RENDERERS[arguments.shell]()))
    return EXIT_OK


def _get_options(command: str) -> list[Option]:
    return [OPTIONS[name] for name in list_options(COMMAND_DEFINITIONS[command])]


def _render_bash_script() -> Iterator[str]:
    """Yield the lines of the completion script for bash."""
    non_path_options = "|".join(
        option.name for option in OPTIONS.values() if option.metavar and option.metavar not in PATH_METAVARS
    )
    yield "_bundlegen() {"
    yield "  local word=${COMP_WORDS[COMP_CWORD]} words=''"
    yield "  COMPREPLY=()"
    yield f"  case ${{COMP_WORDS[COMP_CWORD - 1]}} in {non_path_options}) compopt +o default; return ;; esac"
    yield "  if ((COMP_CWORD == 1)); then"
    yield f"    words={shlex.quote(' '.join(_SUMMARIES))}"
    yield "  elif [[ ${word} == -* ]]; then"
    yield "    case ${COMP_WORDS[1]} in"
    for command, definition in COMMAND_DEFINITIONS.items():
        yield f"      {command}) words={shlex.quote(' '.join(list_options(definition)))} ;;"
    yield "    esac"
    yield "  fi"
    yield "  if [[ -n ${words} ]]; then"
    yield '    mapfile -t COMPREPLY < <(compgen -W "${words}" -- "${word}")'
    yield "  fi"
    yield "}"
    yield "complete -o default -F _bundlegen bundlegen"


def _render_zsh_script() -> Iterator[str]:
    """Yield the lines of the completion script for zsh."""
    yield "#compdef bundlegen"
    yield "_bundlegen() {"
    yield "  local -a commands=("
    for command, summary in _SUMMARIES.items():
        yield f"    {shlex.quote(f'{command}:{summary}')}"
    yield "  )"
    yield "  if ((CURRENT == 2)); then _describe command commands; return; fi"
    yield "  case ${words[2]} in"
    for command in COMMAND_DEFINITIONS:
        option_specs = " ".join(shlex.quote(_format_zsh_option(option)) for option in _get_options(command))
        yield f"    {command}) _arguments {option_specs} '*:file:_files' ;;"
    yield "  esac"
    yield "}"
    yield "# Run the function if this file was autoloaded from fpath. Register it if the file was sourced."
    yield 'if [[ ${funcstack[1]} == _bundlegen ]]; then _bundlegen "$@"; else compdef _bundlegen bundlegen; fi'


def _format_zsh_option(option: Option) -> str:
    """Format an option in the syntax of zsh's ``_arguments``."""
    action = "_files" if option.metavar in PATH_METAVARS else ""
    value = f":{option.metavar}:{action}" if option.metavar else ""
    return f"{option.name}[{option.description}]{value}"


def _render_fish_script() -> Iterator[str]:
    """Yield the lines of the completion script for fish."""
    for command, summary in _SUMMARIES.items():
        yield f"complete -c bundlegen -f -n __fish_use_subcommand -a {command} -d {_quote_fish(summary)}"
    for command in COMMAND_DEFINITIONS:
        condition = f"'__fish_seen_subcommand_from {command}'"
        for option in _get_options(command):
            value_flags = ""
            if option.metavar:
                value_flags = " -r -F" if option.metavar in PATH_METAVARS else " -x"
            name = option.name.removeprefix("--")
            yield f"complete -c bundlegen -n {condition} -l {name}{value_flags} -d {_quote_fish(option.description)}"


def _quote_fish(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


_RENDERERS: Final = {"bash": _render_bash_script, "zsh": _render_zsh_script, "fish": _render_fish_script}
