"""Measuring the time and memory that a command uses."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.builds import make_environment

# A process inherits the peak memory of the one that starts it, so the benchmark must not start the command itself.
_PRINT_USAGE = """
import resource, subprocess, sys, time
start = time.perf_counter()
status = subprocess.run(sys.argv[1:], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL).returncode
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(time.perf_counter() - start, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)
sys.exit(status)
"""


class Usage(NamedTuple):
    """The wall-clock and CPU seconds of a command and its children, and the peak memory of the largest of them."""

    wall: float
    cpu: float
    mebibytes: float


class Cost(NamedTuple):
    """The wall-clock and CPU seconds that a command and its children used."""

    wall: float
    cpu: float


def cost(argv: Sequence[str], directory: Path) -> Cost:
    """Run a command and return its cost."""
    before, used = time.perf_counter(), os.times()
    run(argv, directory)
    after = os.times()
    cpu = after.children_user + after.children_system - used.children_user - used.children_system
    return Cost(time.perf_counter() - before, cpu)


def timed(work: Callable[[], object]) -> float:
    """Call ``work`` and return the elapsed seconds."""
    before = time.perf_counter()
    work()
    return time.perf_counter() - before


def run(argv: Sequence[str], directory: Path) -> str:
    """Run a command and return its standard output. Raises CalledProcessError if it fails."""
    return subprocess.run(
        argv, cwd=directory, env=make_environment(), check=True, capture_output=True, text=True
    ).stdout


def spread(times: list[float]) -> str:
    """Format the range from the fastest to the slowest time."""
    return f"{min(times):.2f} to {max(times):.2f}"


def peak_memory(argv: Sequence[str], directory: Path) -> float:
    """Run a command and return the peak resident memory of its largest process, in MiB."""
    return measure(argv, directory).mebibytes


def measure(argv: Sequence[str], directory: Path, statuses: Collection[int] = (0,)) -> Usage:
    """Run a command and return what it has used. Raise RuntimeError unless it exits with one of ``statuses``."""
    wrapped = [sys.executable, "-S", "-c", _PRINT_USAGE, *argv]
    result = subprocess.run(wrapped, cwd=directory, env=make_environment(), check=False, capture_output=True, text=True)
    if result.returncode not in statuses:
        raise RuntimeError(f"{shlex.join(argv)} exited with status {result.returncode}:\n{result.stderr}")
    return Usage(*map(float, result.stdout.split()))
