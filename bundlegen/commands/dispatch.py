"""Command dispatch, and the conversion of exceptions into error messages and exit codes."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from importlib import import_module
from pathlib import Path
from typing import Final

from bundlegen import __version__
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.hints import capture_invocation
from bundlegen.errors import (
    EXIT_BUG,
    BundlegenError,
    OutputError,
    Problem,
    StoreError,
    ToolError,
    UsageError,
    VerificationError,
)
from bundlegen.system.console import Console
from bundlegen.system.invocation import quote_path, use_invocation
from bundlegen.system.prose import mark_command
from bundlegen.system.signals import raise_if_interrupted

_VERIFYING_COMMANDS: Final = ("audit", "diff", "extract", "inspect", "verify")
"""The commands for which an unreadable file counts as a failed verification."""


def run_and_report(work: Callable[[], int], console: Console, *, verbose: bool) -> int:
    """Call ``work`` and return its exit code. If it raises an exception, print the error and return that error's code.

    Any exception other than a BundlegenError is reported as a bug, with a traceback. With ``verbose``, every error
    gets a traceback.

    Raises:
        SignalInterrupt: A termination signal was received, even if it surfaced as another exception.
    """
    try:
        return work()
    except BundlegenError as error:
        raise_if_interrupted()
        if verbose:
            _print_traceback(console)
        console.print_errors(error.exit_code, error.problems)
        return error.exit_code
    except Exception:  # noqa: BLE001 - this is the top-level handler, and every other exception is a bug
        raise_if_interrupted()
        _print_traceback(console)
        hint = "report the command and the traceback above, which contains no keys, in bundlegen's issue tracker"
        console.print_errors(EXIT_BUG, [Problem("", "", f"this is a bug in bundlegen {__version__}", hint)])
        return EXIT_BUG


def _print_traceback(console: Console) -> None:
    """Print the traceback of the exception that is being handled."""
    console.print_stderr(traceback.format_exc())


def run_command(arguments: Arguments, console: Console) -> int:
    """Import the module of the requested command, run it, and return its exit code.

    Raises:
        BundlegenError: The command failed or could not access a file.
    """
    module_name = COMMAND_DEFINITIONS[arguments.command].module_name
    # On Windows, the modules of the other commands cannot be imported either.
    if module_name == "bundlegen.commands.build" or sys.platform == "win32":
        _require_linux(arguments.command)
    if len(arguments.specs) > 1:
        module_name = "bundlegen.commands.multi_spec"
    default_key = _find_default_signing_key(arguments)
    invocation = capture_invocation(arguments, default_key)
    # Only the plan of a build shows which signers count. When enroll is given a PATH, it only imports files.
    is_planned = "--amend" in list_options(COMMAND_DEFINITIONS[arguments.command]) and arguments.change is None
    if default_key is not None and not is_planned and not arguments.paths:
        arguments = arguments._replace(sign_key=default_key)
    with use_invocation(invocation), console.show_activity(), _prepare_keys(arguments):
        module = import_module(module_name)
        try:
            exit_code: int = module.run(arguments, console)
        except OSError as error:
            translated = _translate_os_error(error, arguments)
            if translated is None:
                raise
            raise translated from error
        except MemoryError as error:
            error_class = VerificationError if arguments.command in _VERIFYING_COMMANDS else ToolError
            raise error_class("out of memory", hint="use a machine with more memory") from error
    return exit_code


def _prepare_keys(arguments: Arguments) -> AbstractContextManager[None]:
    """Return the context in which ``build`` generates a new cluster's keys while its modules are imported."""
    if arguments.command != "build" or len(arguments.specs) != 1:
        return nullcontext()
    from bundlegen.commands.first_keys import prepare_first_keys  # Imported here to keep the other commands fast.

    return prepare_first_keys(arguments)


def _find_default_signing_key(arguments: Arguments) -> Path | None:
    """Return the key that ``init`` created, if the command takes a key and the user has named none."""
    # withdraw prints the command that builds the change again.
    takes_key = "--sign-key" in list_options(COMMAND_DEFINITIONS[arguments.command]) or arguments.command == "withdraw"
    if not takes_key or arguments.sign_key is not None or len(arguments.specs) != 1:
        return None
    from bundlegen.change.signing_key import find_signing_key  # Imported here to keep the other commands fast.

    return find_signing_key(arguments.spec, arguments.pki, arguments.change)


def _require_linux(command: str) -> None:
    """Raise ToolError on other systems, where the tools and system calls that a build relies on differ."""
    if not sys.platform.startswith("linux"):
        raise ToolError(
            f"bundlegen {command} needs Linux, but this system is {sys.platform}",
            hint="run it on a Linux machine, or in a Linux virtual machine or container",
        )


def _translate_os_error(error: OSError, arguments: Arguments) -> BundlegenError | None:
    """Convert a failed file access into an error for the user, or return None if no file is involved.

    The error names the outermost parent directory that cannot be entered, or else the file itself. Its class, and
    therefore the exit code, depends on the command and on where the file is.
    """
    if error.filename is None:
        if _has_working_directory():
            return None
        return UsageError("the working directory no longer exists", hint="change to another directory")
    path = Path(os.fsdecode(error.filename))
    inaccessible_parents = (
        parent for parent in reversed(path.parents) if os.path.lexists(parent) and not os.access(parent, os.X_OK)
    )
    blocking_path = next(inaccessible_parents, path)
    error_class: type[BundlegenError] = UsageError
    if arguments.command in _VERIFYING_COMMANDS:
        error_class = VerificationError
    elif _is_inside(path, arguments.pki):
        error_class = StoreError
    elif _is_inside(path, arguments.output):
        error_class = OutputError
    reason = (error.strerror or str(error)).lower()
    return error_class(f"cannot use {blocking_path}: {reason}", hint=_suggest_remedy(error, blocking_path))


def _is_inside(path: Path, directory: Path) -> bool:
    return path.absolute().is_relative_to(directory.absolute())


def _has_working_directory() -> bool:
    with suppress(OSError):
        return bool(Path.cwd())
    return False


def _suggest_remedy(error: OSError, path: Path) -> str:
    """Return the hint for a failed access to ``path``. For a permission error, it depends on who owns the path."""
    if isinstance(error, PermissionError):
        with suppress(OSError, KeyError):
            owner = path.stat().st_uid
            if owner == os.geteuid():
                return "to give yourself access, run: " + mark_command(f"chmod u+rwX {quote_path(path)}")
            return f"it belongs to {path.owner()}; run the command as that user, or ask for a copy"
    return "choose another path"
