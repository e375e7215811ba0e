"""The startup time of the single-file executable, compared with the checkout."""

from __future__ import annotations

import os
import shutil
import statistics
import subprocess
from pathlib import Path

from tests.bench.timing import Cost, cost, spread
from tests.support.builds import BUNDLEGEN_ARGV, ROOT

RUNS = 15
GOAL = 1.0


def main(work: Path) -> None:
    """Print the startup time of a trivial command and of one that reads a specification."""
    program = find_or_build_executable()
    shutil.copy(ROOT / "examples/three-hosts.yaml", work / "cluster.yaml")
    print(f"{program.name}, {program.stat().st_size / 2**20:.1f} MiB (goal {GOAL:.1f} s):")
    for argv in (["--version"], ["plan", "cluster.yaml"]):
        ours: list[Cost] = []
        theirs: list[Cost] = []
        for _ in range(RUNS):
            ours.append(cost([str(program), *argv], work))
            theirs.append(cost([*BUNDLEGEN_ARGV, *argv], work))
        wall, cpu = ([getattr(sample, metric) for sample in ours] for metric in ("wall", "cpu"))
        print(
            f"  {' '.join(argv)}: {statistics.median(wall):.2f} s ({spread(wall)}), "
            f"CPU {statistics.median(cpu):.2f} s; "
            f"the checkout {statistics.median(sample.wall for sample in theirs):.2f} s",
            flush=True,
        )


def find_or_build_executable() -> Path:
    """Return the executable in dist/, building it if necessary."""
    pattern = f"bundlegen-*-linux-{os.uname().machine}"
    if not list((ROOT / "dist").glob(pattern)):
        subprocess.run([ROOT / ".ci/dist"], check=True, capture_output=True)
    (program,) = (ROOT / "dist").glob(pattern)
    return program
