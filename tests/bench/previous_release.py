"""The CPU time of a build and of an install, compared with release 0.3.

Each version installs its own sandbox payload with its own stubs, because the stubs imitate the commands that this
version of the installer runs.
"""

from __future__ import annotations

import compileall
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.bench.timing import run, spread
from tests.older import RELEASE_COMMITS
from tests.support.builds import ROOT, make_spec_data, write_spec

VERSION = "0.3.0"
GOAL = 1.05
# Single runs vary by far more than the goal allows.
BUILD_RUNS = 60
INSTALL_RUNS = 30
BUILD_PROGRAM = """
import sys
sys.path.insert(0, sys.argv[1])
from bundlegen.cli import main
sys.exit(main(["build", "cluster.yaml", "--quiet"]))
"""
INSTALL_PROGRAM = """
import importlib, pathlib, sys
from tests.bench.processes import everything, seconds
with importlib.import_module(sys.argv[1]).Sandbox(pathlib.Path(sys.argv[2], "sandbox")) as host:
    print(seconds(host, host.unpack(everything(host))))
"""


def main(work: Path) -> None:
    """Print both comparisons."""
    archive = subprocess.run(["git", "archive", RELEASE_COMMITS[VERSION]], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode != 0:
        print(f"release {VERSION}: not measured, because it is not in this clone's history")
        return
    release = work / "previous-release"
    release.mkdir()
    subprocess.run(["tar", "--extract", f"--directory={release}"], input=archive.stdout, check=True)
    for tree in (release, ROOT):
        compileall.compile_dir(tree / "bundlegen", quiet=1)
    print(f"CPU time compared with release {VERSION} (goal {GOAL}):")
    compare("a build of 3 hosts, ECDSA-P256", measure_build, release, BUILD_RUNS)
    if os.geteuid() == 0:
        compare("an install, with etcd and kubelet as stubs", measure_install, release, INSTALL_RUNS)
    else:
        print("  an install: not measured, because it requires root")


def compare(label: str, measure: Callable[[Path], float], release: Path, runs: int) -> None:
    """Measure the release and the checkout in turns, and print the median of the ratios of neighboring runs."""
    before: list[float] = []
    now: list[float] = []
    turns = [(release, before), (ROOT, now)]
    for _ in range(runs):
        for tree, times in turns:
            times.append(measure(tree))
        # Neither version always goes first.
        turns.reverse()
    ratio = statistics.median(ours / theirs for theirs, ours in zip(before, now, strict=True))
    print(
        f"  {label}: {statistics.median(now):.2f} s ({spread(now)}); "
        f"{VERSION} {statistics.median(before):.2f} s ({spread(before)}); ratio {ratio:.3f}",
        flush=True,
    )


def measure_build(tree: Path) -> float:
    """Return the CPU seconds that the bundlegen in ``tree`` uses to build a new cluster."""
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        directory = Path(name, "site")
        directory.mkdir()
        write_spec(directory, make_spec_data())
        # os.times() counts in steps of 10 ms, which is too coarse for this comparison.
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        run([sys.executable, "-c", BUILD_PROGRAM, str(tree)], directory)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_install(tree: Path) -> float:
    """Return the CPU seconds that the installer in ``tree`` uses for a first install."""
    sandbox_module = "tests.support.shell.sandbox" if tree == ROOT else "tests.shell.sandbox"
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        return float(run([sys.executable, "-c", INSTALL_PROGRAM, sandbox_module, name], tree))
