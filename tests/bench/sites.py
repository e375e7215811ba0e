"""What many specifications cost in one run, against making their keys alone."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.bench.timing import peak_memory, run, timed
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

SITES = 40
KEYS = """
from bundlegen.pki import making
for key in making.make_keys(["RSA-2048"] * {count}): pass
"""


def main(work: Path) -> None:
    """Print a row for each command: new clusters of three hosts with RSA-2048."""
    folder = work / "sites"
    folder.mkdir()
    names = [f"site{number}" for number in range(SITES)]
    specs = [write_spec(folder, make_spec_data(name=name, pki={}), f"{name}.yaml").name for name in names]
    # of a cluster: its CA, and four pairs for each host
    keys = timed(lambda: run([sys.executable, "-c", KEYS.format(count=SITES * 13)], folder))
    peak = 0.0

    def build() -> None:
        nonlocal peak
        peak = peak_memory([*BUNDLEGEN_ARGV, "build", *specs], folder)

    took = timed(build)
    print(
        f"{SITES} specifications, new: {took:.1f} s, their keys alone {keys:.1f} s; but for 2 s, the ratio is "
        f"{(took - 2) / keys:.2f} (goal 1.30); largest memory {peak:.0f} MiB (goal 200)"
    )
    for command, goal in (("plan", 3), ("verify", 2)):
        took = timed(lambda words=(command, *specs): run([*BUNDLEGEN_ARGV, *words], folder))
        print(f"{command} of {SITES} specifications: {took:.2f} s (goal {goal})", flush=True)
