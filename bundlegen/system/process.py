"""Subprocess execution. No other module starts external tools.

A tool is started without a shell, in a minimal environment, and with standard input closed unless the caller supplies
some. Callers must never pass a secret as an argument.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.errors import ToolError
from bundlegen.system.activity import pause_activity
from bundlegen.system.text import pluralize

_DEFAULT_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_MAX_ERROR_LINES: Final = 20


class ProcessOutput(NamedTuple):
    """The captured output of a tool that exited with status 0."""

    stdout: bytes
    stderr: bytes


def find_executable(program: str, *, hint: str) -> str:
    """Return the path of ``program`` in ``PATH``.

    Raises:
        ToolError: The program was not found. The error carries ``hint``, which should explain how to install it.
    """
    path = shutil.which(program, path=_get_search_path())
    if path is None:
        raise ToolError(f"the required tool {program} is missing", hint=hint)
    return path


def run(
    argv: Sequence[str],
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: bytes | None = None,
    hint: str = "",
    interactive: bool = False,
) -> ProcessOutput:
    """Run a tool, wait for it to exit, and return its output.

    Args:
        argv: The tool and its arguments.
        cwd: The working directory.
        env: Variables to add to the minimal environment.
        stdin: The tool's standard input.
        hint: The hint to show if the tool fails.
        interactive: Let the tool write to bundlegen's standard error, so that the user sees its prompts.

    Raises:
        ToolError: The tool is missing, was killed, or failed. For a failure, the message includes its last output.
    """
    name = Path(argv[0]).name
    try:
        with pause_activity() if interactive else nullcontext():
            result = subprocess.run(
                list(argv),
                cwd=cwd,
                env=_build_environment() | dict(env or {}),
                input=stdin,
                stdin=subprocess.DEVNULL if stdin is None else None,
                stdout=subprocess.PIPE,
                stderr=None if interactive else subprocess.PIPE,
                check=False,
            )
    except FileNotFoundError as error:
        raise ToolError(f"the required tool {name} is missing", hint=hint) from error
    except OSError as error:
        raise ToolError(f"{name} cannot be started: {error.strerror}", hint=hint) from error
    if result.returncode < 0:
        raise ToolError(f"{name} was killed by {_format_signal(-result.returncode)}", hint=hint)
    if result.returncode > 0:
        message = f"{name} failed with exit code {result.returncode}"
        output = _format_last_lines(result.stderr or b"") or _format_last_lines(result.stdout)
        raise ToolError(f"{message}: {output}" if output else message, hint=hint)
    return ProcessOutput(result.stdout, result.stderr or b"")


@contextmanager
def start(argv: Sequence[str], *, env: Mapping[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """Run a tool during the block, with bundlegen's standard error. It is terminated if it outlasts the block.

    Raises:
        ToolError: The tool cannot be started.
    """
    try:
        child = subprocess.Popen(
            list(argv), env=_build_environment() | dict(env), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
    except OSError as error:
        raise ToolError(f"{Path(argv[0]).name} cannot be started: {error.strerror}") from error
    with child:
        try:
            yield child
        finally:
            child.terminate()


def run_on_terminal(argv: Sequence[str], stdin: bytes) -> bool:
    """Run a program of the user's choice, such as a pager, with their terminal and environment.

    Returns:
        Whether the program could be started.
    """
    env = {name: value for name, value in os.environ.items() if name != "LD_LIBRARY_PATH"} | _get_library_path()
    try:
        child = subprocess.Popen(list(argv), stdin=subprocess.PIPE, env=env)
    except OSError:
        return False
    # Ctrl-C is meant for the program. If bundlegen exited first, the program and the shell would share the terminal.
    previous_handler = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        with pause_activity():
            child.communicate(stdin)
    finally:
        signal.signal(signal.SIGINT, previous_handler)
    return True


def _build_environment() -> dict[str, str]:
    """Return the environment for tools: C locale, UTC, and the user's PATH, HOME, TMPDIR and LD_LIBRARY_PATH."""
    env = {"PATH": _get_search_path(), "LC_ALL": "C", "LANG": "C", "TZ": "UTC"}
    for name in ("HOME", "TMPDIR"):
        if value := os.environ.get(name):
            env[name] = value
    return env | _get_library_path()


def _get_library_path() -> dict[str, str]:
    """Return the user's LD_LIBRARY_PATH as an environment, which is empty if that variable is not set."""
    # PyInstaller's bootloader points the loader at its own libraries, but system tools need the system's.
    value = os.environ.get("LD_LIBRARY_PATH_ORIG" if getattr(sys, "frozen", False) else "LD_LIBRARY_PATH")
    return {"LD_LIBRARY_PATH": value} if value else {}


def _get_search_path() -> str:
    return os.environ.get("PATH") or _DEFAULT_PATH


def _format_signal(number: int) -> str:
    """Return the name of a signal, such as ``SIGKILL``, or ``signal N`` if it has none."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def _format_last_lines(output: bytes) -> str:
    """Return the last non-blank lines of a tool's output, preceded by a note if earlier lines were omitted."""
    lines = [line for line in output.decode("utf-8", "replace").splitlines() if line.strip()]
    omitted_count = len(lines) - _MAX_ERROR_LINES
    if omitted_count > 0:
        lines = [f"[{pluralize(omitted_count, 'earlier line')} omitted]", *lines[-_MAX_ERROR_LINES:]]
    return "\n".join(lines)
