"""The process count and CPU time of installer runs, in the sandbox of ``tests/shell``."""

from __future__ import annotations

import os
import shutil
import statistics
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from tests.bench.processes import everything, seconds, traced
from tests.support.shell.sandbox import Sandbox

RUNS = 3
VERBS = {"preflight": ("preflight",), "install": (), "second run": (), "health": ("health",)}

T = TypeVar("T")


def main(work: Path) -> None:
    """Print the results for each verb."""
    if os.geteuid() != 0 or shutil.which("strace") is None:
        print("the installer: not measured, because it requires root and strace")
        return
    counts = measure_verbs(work / "counted", lambda host, directory, args: traced(host, directory, *args).processes)
    times = [measure_verbs(work / f"timed-{number}", measure_cpu_time) for number in range(RUNS)]
    print("the installer, with etcd and kubelet as stubs:")
    for verb in VERBS:
        used = [sample[verb] for sample in times]
        print(
            f"  {verb}: {counts[verb]} processes, {statistics.median(used):.2f} s of CPU time "
            f"({min(used):.2f} to {max(used):.2f})",
            flush=True,
        )


def measure_cpu_time(host: Sandbox, directory: str, args: tuple[str, ...]) -> float:
    return seconds(host, directory, *args)


def measure_verbs(directory: Path, measure: Callable[[Sandbox, str, tuple[str, ...]], T]) -> dict[str, T]:
    """Run the verbs in order on a new sandbox host, and return the measurement for each."""
    with Sandbox(directory) as host:
        payload = everything(host)
        return {verb: measure(host, host.unpack(payload), argv) for verb, argv in VERBS.items()}
