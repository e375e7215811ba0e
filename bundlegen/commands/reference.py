"""The generated pages of the manual. The command reference has the same source as ``--help``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final

from bundlegen.bundle import install_script
from bundlegen.commands.definitions import (
    BUILD_OPTIONS,
    COMMAND_DEFINITIONS,
    CommandDefinition,
    list_options,
)
from bundlegen.commands.help import format_usage
from bundlegen.commands.options import OPERANDS, OPTIONS
from bundlegen.manual.checks import render_checks_page
from bundlegen.manual.fields import render_fields_page
from bundlegen.manual.markdown import escape_text, render_table

_INTRODUCTION: Final = """\
# Command reference

This page contains the help of every command [on the workstation](#on-the-workstation) and
[on an etcd host](#on-an-etcd-host). For the exit codes, see [Exit codes](scripting.md#exit-codes)."""


@cache
def render_generated_pages() -> Mapping[str, str]:
    """Return each generated page as Markdown, by name."""
    return {"checks": render_checks_page(), "command-reference": _render_commands(), "fields": render_fields_page()}


def _render_commands() -> str:
    blocks = [_INTRODUCTION, "## On the workstation"]
    for definition in COMMAND_DEFINITIONS.values():
        blocks += _render_command(definition)
    blocks += ["### Operands", _render_descriptions("Operand", OPERANDS.items())]
    options = sorted((option.syntax, option.help_text) for option in OPTIONS.values())
    build_options = f"The *build options* are {_join_options(BUILD_OPTIONS)}."
    blocks += ["### Options", build_options, _render_descriptions("Option", options), "## On an etcd host"]
    for title, text in _list_installer_help():
        blocks += [f"### {title}", f"```text\n{text}\n```"]
    return "\n\n".join(blocks) + "\n"


def _render_command(definition: CommandDefinition) -> list[str]:
    names = list_options(definition)
    options = _join_options(names)
    if set(BUILD_OPTIONS) <= set(names):
        own_options = _join_options(name for name in names if name not in BUILD_OPTIONS)
        options = f"{own_options}, and the build options" if own_options else "the build options"
    return [
        f"### {definition.command}",
        f"```text\nbundlegen {format_usage(definition)}\n```",
        _format_sentence(f"{definition.summary}. {definition.description}".strip()),
        f"[Options](#options): {options}",
    ]


def _join_options(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _render_descriptions(heading: str, rows: Iterable[tuple[str, str]]) -> str:
    cells = ((escape_text(f"`{name}`"), f"{_format_sentence(description)}.") for name, description in rows)
    return render_table((heading, "Description"), cells)


def _format_sentence(text: str) -> str:
    return escape_text(text[:1].upper() + text[1:])


def _list_installer_help() -> Iterator[tuple[str, str]]:
    """Yield a title and the text for each help text in the installer."""
    script = install_script.build_install_script().decode()
    for text in re.findall(r"^readonly \w+_HELP='([^']+)'$", script, re.MULTILINE):
        command = re.match(r"NAME\n +(\S+)", text)
        yield (command[1] if command else "Bundles"), text
