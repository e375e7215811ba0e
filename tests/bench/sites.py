"""The cost of building many specifications in one run, compared with only generating their keys."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.bench.timing import peak_memory, run, timed
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

SITES = 40
KEYS = """
from bundlegen.store import key_generation
for key in key_generation.generate_keys(["RSA-2048"] * {count}): pass
"""


def main(work: Path) -> None:
    """Print the time of each command for new three-host clusters with RSA-2048 keys."""
    directory = work / "sites"
    directory.mkdir()
    names = [f"site{number}" for number in range(SITES)]
    specs = [write_spec(directory, make_spec_data(name=name, pki={}), f"{name}.yaml").name for name in names]
    # Each cluster has one CA key, and four keys for each host.
    keys = timed(lambda: run([sys.executable, "-c", KEYS.format(count=SITES * 13)], directory))
    peak = 0.0

    def build() -> None:
        nonlocal peak
        peak = peak_memory([*BUNDLEGEN_ARGV, "build", *specs], directory)

    took = timed(build)
    print(
        f"{SITES} specifications, new: {took:.1f} s, their keys alone {keys:.1f} s; ratio after subtracting 2 s: "
        f"{(took - 2) / keys:.2f} (goal 1.30); peak memory {peak:.0f} MiB (goal 200)"
    )
    for command, goal in (("plan", 3), ("verify", 2)):
        took = timed(lambda args=(command, *specs): run([*BUNDLEGEN_ARGV, *args], directory))
        print(f"{command} of {SITES} specifications: {took:.2f} s (goal {goal})", flush=True)
