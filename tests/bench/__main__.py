"""Benchmarks that compare bundlegen with doing the same work manually: ``make bench``.

Usage:
  tests.bench [PART...]

Without a PART, all parts run. Arguments of a part follow a colon, as in kubernetes:power-cut,reboot or move-in:200,1.

Most comparisons are the median of several alternating runs, so that a busy machine slows both sides. Ratios are given
for wall-clock time and for CPU time, which is more reliable on a busy machine. Nothing is asserted.
"""

from __future__ import annotations

import compileall
import os
import platform
import shutil
import statistics
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

from docopt import docopt

from bundlegen.reader import bundle_file
from tests.bench import (
    bare_host,
    binaries,
    commands,
    enrolled_sites,
    growth,
    hosts,
    images,
    kubernetes,
    move_in,
    one_file,
    playbook,
    reports,
    restarts,
    restores,
    sites,
    snapshot_description,
    snapshots,
    stores,
)
from tests.bench.timing import Cost, cost, peak_memory, run, spread, timed
from tests.support.builds import BUNDLEGEN_ARGV, ROOT, make_spec_data, write_spec

BY_HAND = Path(__file__).parent / "byhand.sh"


def main() -> int:
    """Run the requested benchmarks and print their results. Return 1 if one of them has failed."""
    arguments = docopt(__doc__)
    parts = list_parts()
    requested = [part.partition(":") for part in arguments["PART"] or parts]
    if unknown := [name for name, _, _ in requested if name not in parts]:
        sys.exit(f"unknown part {', '.join(unknown)}; choose from {', '.join(parts)}")
    compileall.compile_dir(ROOT / "bundlegen", quiet=1)
    version = run([*BUNDLEGEN_ARGV, "--version"], ROOT).strip()
    python = f"{platform.python_implementation()} {platform.python_version()}"
    print(f"{version}, {python}, {os.cpu_count()} CPUs, load {os.getloadavg()[0]:.1f}", flush=True)
    status = 0
    for name, _, words in requested:
        part_arguments = [int(word) if word.isdecimal() else word for word in words.split(",") if word]
        with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as directory:
            try:
                parts[name](Path(directory), *part_arguments)
            except Exception:  # A run takes long, so the other benchmarks go on.
                traceback.print_exc()
                status = 1
    return status


def list_parts() -> dict[str, Callable[..., None]]:
    """Return the benchmarks by name. Each takes an empty directory."""
    return {
        "kubernetes": kubernetes.main,
        "restarts": restarts.main,
        "build-3": partial(compare, hosts=3, algorithm="RSA-2048", runs=3, goal=0.25),
        "build-40": partial(compare, hosts=40, algorithm="ECDSA-P256", runs=3, goal=0.20),
        "startup": measure_startup,
        "commands": commands.main,
        "stores": stores.main,
        "growth": growth.main,
        "sites": sites.main,
        "enrolled-sites": enrolled_sites.main,
        "one-file": one_file.main,
        "memory": partial(measure_memory, hosts=300),
        "images": images.main,
        "binaries": binaries.main,
        "install": hosts.main,
        "bare-host": bare_host.main,
        "snapshots": snapshots.main,
        "snapshot-description": snapshot_description.main,
        "reports": reports.main,
        "move-in": move_in.main,
        "restores": restores.main,
        "playbook": playbook.main,
    }


def compare(work: Path, *, hosts: int, algorithm: str, runs: int, goal: float) -> None:
    """Build a new cluster with bundlegen and with byhand.sh, in alternating runs."""
    ours: list[Cost] = []
    theirs: list[Cost] = []
    for number in range(runs):
        directory = work / str(number)
        directory.mkdir(parents=True)
        write_hosts_spec(directory, hosts, algorithm)
        ours.append(cost([*BUNDLEGEN_ARGV, "build", "cluster.yaml"], directory))
        trees = prepare_manual_trees(directory, hosts)
        pairs = [f"h{host}={address(host)}" for host in range(hosts)]
        theirs.append(cost([str(BY_HAND), str(trees), str(directory / "byhand"), algorithm, *pairs], directory))
        shutil.rmtree(directory)
    print(f"{hosts} hosts, {algorithm} (goal {goal:.2f}):")
    for metric, label in (("wall", "wall"), ("cpu", "CPU")):
        our_times, manual_times = ([getattr(sample, metric) for sample in costs] for costs in (ours, theirs))
        our_median, manual_median = statistics.median(our_times), statistics.median(manual_times)
        print(
            f"  {label} time: bundlegen {our_median:.2f} s ({spread(our_times)}), "
            f"by hand {manual_median:.2f} s ({spread(manual_times)}), ratio {our_median / manual_median:.3f}",
            flush=True,
        )


def write_hosts_spec(directory: Path, hosts: int, algorithm: str) -> None:
    """Write a specification with ``hosts`` hosts."""
    names = [{"name": f"h{host}", "address": address(host)} for host in range(hosts)]
    write_spec(directory, make_spec_data() | {"hosts": names, "pki": {"encryptionAlgorithm": algorithm}})


def address(host: int) -> str:
    """Return the address of the host with this index."""
    return f"10.1.{host // 200}.{host % 200 + 1}"


def prepare_manual_trees(directory: Path, hosts: int) -> Path:
    """Unpack the bundles, without keys and certificates, as the input of byhand.sh."""
    trees = directory / "trees"
    for host in range(hosts):
        bundle = bundle_file.read_bundle(directory / f"out/prod/create/h{host}.run")
        for name, content in bundle.files.items():
            if "/pki/" not in name:
                path = trees / f"h{host}" / name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content)
        (trees / f"h{host}" / "install.sh").chmod(0o755)
    (directory / "byhand").mkdir()
    return trees


def measure_startup(work: Path) -> None:
    """Print the time that ``bundlegen --version`` takes."""
    times = [timed(lambda: run([*BUNDLEGEN_ARGV, "--version"], work)) for _ in range(21)]
    bare = [timed(lambda: run([sys.executable, "-c", "pass"], work)) for _ in range(21)]
    ours, python = statistics.median(times), statistics.median(bare)
    print(f"bundlegen --version: {ours:.3f} s (goal 0.150); Python alone {python:.3f} s", flush=True)


def measure_memory(work: Path, *, hosts: int) -> None:
    """Print the peak resident memory of a build with ``hosts`` hosts."""
    write_hosts_spec(work, hosts, "ECDSA-P256")
    before = time.perf_counter()
    peak = peak_memory([*BUNDLEGEN_ARGV, "build", "cluster.yaml"], work)
    took = time.perf_counter() - before
    print(f"{hosts} hosts, ECDSA-P256: peak memory {peak:.0f} MiB (goal 200), {took:.2f} s")


if __name__ == "__main__":
    sys.exit(main())
