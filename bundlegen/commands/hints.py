"""Construction of the bundlegen commands that messages suggest, with the user's own paths filled in.

Code outside ``commands`` does not know the command line, so its messages use placeholders, which
:func:`expand_placeholders` replaces:

* ``bundlegen COMMAND SPEC`` gets the path of the specification, followed by ``--output`` and ``--pki`` where needed.
* ``OUTPUT/`` at the start of ``bundlegen reconcile``'s first operand becomes the output directory.
* ``--pki PKI`` gets the directory of the PKI stores.
"""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Final

from bundlegen.commands.arguments import DEFAULT_OUTPUT, DEFAULT_PKI, Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options

_PLACEHOLDERS: Final = (
    r"\bbundlegen (?P<command>[a-z-]+) SPEC\b|(?<=bundlegen reconcile )(?P<output>OUTPUT)(?=/)|(?<=--pki )PKI\b"
)


def quote_path(path: Path | str) -> str:
    """Quote a path for use as an argument in bash and zsh.

    A relative path gets the prefix ``./`` if it could be mistaken for an option (``-x``), for one of zsh's command
    expansions (``=x``), or for a remote path by scp (``x:y``).
    """
    text = str(path)
    if text.startswith(("-", "=")) or ":" in text.partition("/")[0]:
        text = f"./{text}"
    return shlex.quote(text)


def format_command(command: str, *words: str, output: Path = DEFAULT_OUTPUT, pki: Path = DEFAULT_PKI) -> str:
    """Format a bundlegen command, adding ``--output`` and ``--pki`` if it accepts them and they are not the defaults.

    Args:
        command: The name of the command.
        *words: Operands and options, already quoted for the shell.
        output: The user's output directory.
        pki: The user's directory of PKI stores.
    """
    accepted = list_options(COMMAND_DEFINITIONS[command])
    parts = ["bundlegen", command, *words]
    for option, path, default in (("--output", output, DEFAULT_OUTPUT), ("--pki", pki, DEFAULT_PKI)):
        if option in accepted and path != default:
            parts += [option, quote_path(path)]
    return " ".join(parts)


def format_spec_command(arguments: Arguments, command: str, *words: str) -> str:
    """Format a bundlegen command for the user's specification and directories, with the quoted ``words`` added."""
    return format_command(command, quote_path(arguments.spec), *words, output=arguments.output, pki=arguments.pki)


def format_receipt_import_hint(change_dir: Path, pki: Path) -> str:
    """Return the instruction for importing the receipts of the change in ``change_dir``. It ends with the command."""
    # reconcile imports receipts only if --pki is given, so the option is needed even for the default directory.
    command = f"bundlegen reconcile {quote_path(change_dir)} receipts --pki {quote_path(pki)}"
    return f"copy the hosts' receipts to receipts/ and run: {command}"


def expand_placeholders(text: str, arguments: Arguments) -> str:
    """Fill the user's specification and directories into the bundlegen commands in a message.

    ``SPEC`` is left as it is if the command line does not name a specification.
    """

    def expand(match: re.Match[str]) -> str:
        command = match["command"]
        if command is None:
            return quote_path(arguments.output if match["output"] else arguments.pki)
        if command not in COMMAND_DEFINITIONS:
            return match[0]
        spec = quote_path(arguments.spec) if arguments.specs else "SPEC"
        return format_command(command, spec, output=arguments.output, pki=arguments.pki)

    return re.sub(_PLACEHOLDERS, expand, text)
