"""Runs a command. Whatever goes wrong in it is said, and becomes an exit code."""

from __future__ import annotations

import gc
import os
import pwd
import shlex
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import Final

from bundlegen import __version__
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.errors import (
    EXIT_BUG,
    BundlegenError,
    OutputError,
    Problem,
    StoreError,
    UsageError,
    VerificationError,
)
from bundlegen.system.console import Console
from bundlegen.system.signals import raise_if_interrupted

_BUG: Final = f"this is a bug in bundlegen {__version__}"
_JUDGING: Final = ("audit", "diff", "extract", "inspect", "verify")
_THRESHOLDS: Final = (200_000, 20, 50)
"""Of Python's garbage collection. With its own, a build of 300 hosts spends a tenth of its time there for nothing."""


def run_and_report(work: Callable[[], int], console: Console, *, verbose: bool) -> int:
    """The exit code that ``work`` ends with. Raises Stopped where a signal came, whatever became of that."""
    try:
        return work()
    except BundlegenError as error:
        raise_if_interrupted()
        if verbose:
            console.print_stderr(traceback.format_exc())
        console.print_errors(error.exit_code, error.problems)
        return error.exit_code
    except Exception:  # noqa: BLE001 - the boundary: whatever else happens is a bug, and is reported as one
        raise_if_interrupted()
        console.print_stderr(traceback.format_exc())
        hint = "please report it with the lines above, which hold no key, and the command you ran"
        console.print_errors(EXIT_BUG, [Problem("", "", _BUG, hint)])
        return EXIT_BUG


def run_command(arguments: Arguments, console: Console) -> int:
    """Run the command of ``arguments``. Raises BundlegenError, also for what the system refuses of a file."""
    name = COMMAND_DEFINITIONS[arguments.command].module or arguments.command.replace("-", "_")
    if len(arguments.specs) > 1:
        name = "multi_spec"
    with _rare_garbage_collection():
        command = import_module(f"bundlegen.commands.{name}")
        try:
            code: int = command.run(arguments, console)
        except OSError as error:
            if (shown := _explain(error, arguments)) is None:
                raise
            raise shown from error
    return code


@contextmanager
def _rare_garbage_collection() -> Iterator[None]:
    """A command ends soon, and needs what it makes until then. Python would collect once more as it ends."""
    before = gc.get_threshold()
    gc.freeze()
    gc.set_threshold(*_THRESHOLDS)
    try:
        yield
    finally:
        gc.set_threshold(*before)
        gc.freeze()


def _explain(error: OSError, arguments: Arguments) -> BundlegenError | None:
    """What the system refuses of a file, as an error to show; None where no file is to blame."""
    if error.filename is None:
        return None if _has_folder() else UsageError("the working folder is gone", hint="go to another one")
    path = Path(os.fsdecode(error.filename))
    around = (each for each in reversed(path.parents) if os.path.lexists(each) and not os.access(each, os.X_OK))
    closed = next(around, path)
    kind: type[BundlegenError] = UsageError
    if arguments.command in _JUDGING:
        kind = VerificationError
    elif _is_in(path, arguments.pki):
        kind = StoreError
    elif _is_in(path, arguments.output):
        kind = OutputError
    return kind(f"cannot use {closed}: {(error.strerror or str(error)).lower()}", hint=_what_to_do(error, closed))


def _is_in(path: Path, folder: Path) -> bool:
    return path.absolute().is_relative_to(folder.absolute())


def _has_folder() -> bool:
    with suppress(OSError):
        return bool(Path.cwd())
    return False


def _what_to_do(error: OSError, path: Path) -> str:
    if isinstance(error, PermissionError):
        with suppress(OSError, KeyError):
            owner = path.stat().st_uid
            if owner == os.geteuid():
                return f"it is yours: chmod u+rwX {shlex.quote(str(path))}"
            return f"it is {pwd.getpwuid(owner).pw_name}'s: run this as that user, or ask for a copy"
    return "name another one"
