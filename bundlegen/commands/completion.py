"""``bundlegen completion``: what makes a shell complete commands and options, from the tables of the command line.

Operands and the values of most options are files, which shells complete by themselves.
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


def run(arguments: Arguments, console: Console) -> int:
    """Print the script for a shell. Raises UsageError for one that is not known."""
    if arguments.shell not in SHELLS:
        raise UsageError(f"there is no completion for {arguments.shell!r}", hint=f"there is {', '.join(SHELLS)}")
    console.print_result("\n".join(SHELLS[arguments.shell]()))
    return EXIT_OK


def _options(command: str) -> list[Option]:
    return [OPTIONS[name] for name in list_options(COMMAND_DEFINITIONS[command])]


def _bash() -> Iterator[str]:
    words = "|".join(
        option.name for option in OPTIONS.values() if option.metavar and option.metavar not in PATH_METAVARS
    )
    yield "_bundlegen() {"
    yield "  local word=${COMP_WORDS[COMP_CWORD]} words=''"
    yield "  COMPREPLY=()"
    yield f"  case ${{COMP_WORDS[COMP_CWORD - 1]}} in {words}) compopt +o default; return ;; esac"
    yield "  if ((COMP_CWORD == 1)); then"
    yield f"    words={shlex.quote(' '.join(COMMAND_DEFINITIONS))}"
    yield "  elif [[ ${word} == -* ]]; then"
    yield "    case ${COMP_WORDS[1]} in"
    for command in COMMAND_DEFINITIONS:
        yield f"      {command}) words={shlex.quote(' '.join(each.name for each in _options(command)))} ;;"
    yield "    esac"
    yield "  fi"
    yield '  [[ -z ${words} ]] || mapfile -t COMPREPLY < <(compgen -W "${words}" -- "${word}")'
    yield "}"
    yield "complete -o default -F _bundlegen bundlegen"


def _zsh() -> Iterator[str]:
    yield "#compdef bundlegen"
    yield "_bundlegen() {"
    yield "  local -a commands=("
    yield from (f"    {shlex.quote(f'{page.command}:{page.summary}')}" for page in COMMAND_DEFINITIONS.values())
    yield "  )"
    yield "  if ((CURRENT == 2)); then _describe command commands; return; fi"
    yield "  case ${words[2]} in"
    for command in COMMAND_DEFINITIONS:
        specs = " ".join(shlex.quote(_zsh_option(option)) for option in _options(command))
        yield f"    {command}) _arguments {specs} '*:file:_files' ;;"
    yield "  esac"
    yield "}"
    yield "# found in a folder of functions, it is called; otherwise it is read"
    yield 'if [[ ${funcstack[1]} == _bundlegen ]]; then _bundlegen "$@"; else compdef _bundlegen bundlegen; fi'


def _zsh_option(option: Option) -> str:
    value = f":{option.metavar}:{'_files' if option.metavar in PATH_METAVARS else ''}" if option.metavar else ""
    return f"{option.name}[{_meaning(option)}]{value}"


def _fish() -> Iterator[str]:
    for page in COMMAND_DEFINITIONS.values():
        yield f"complete -c bundlegen -f -n __fish_use_subcommand -a {page.command} -d {_fish_text(page.summary)}"
        for option in _options(page.command):
            value = "" if not option.metavar else " -r -F" if option.metavar in PATH_METAVARS else " -x"
            where = f"'__fish_seen_subcommand_from {page.command}'"
            name = option.name.removeprefix("--")
            yield f"complete -c bundlegen -n {where} -l {name}{value} -d {_fish_text(_meaning(option))}"


def _fish_text(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def _meaning(option: Option) -> str:
    return option.description.partition(" [default: ")[0]


SHELLS: Final = {"bash": _bash, "zsh": _zsh, "fish": _fish}
