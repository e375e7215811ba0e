"""The time that ``bundlegen status`` takes on a store with many clusters."""

from __future__ import annotations

import shutil
import statistics
from pathlib import Path

from tests.bench.timing import run, spread, timed
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

CLUSTERS = 40
RUNS = 5
GOAL = 2.0


def main(work: Path) -> None:
    """Print the time for three-host clusters. They are copies of one cluster, but each is read separately."""
    directory = work / "stores"
    directory.mkdir()
    write_spec(directory, make_spec_data())
    run([*BUNDLEGEN_ARGV, "build", "cluster.yaml", "--quiet"], directory)
    for number in range(1, CLUSTERS):
        store = shutil.copytree(directory / "pki/prod", directory / f"pki/c{number}")
        metadata = store / "store.json"
        metadata.write_text(metadata.read_text().replace('"cluster": "prod"', f'"cluster": "c{number}"'))
    times = [timed(lambda: run([*BUNDLEGEN_ARGV, "status"], directory)) for _ in range(RUNS)]
    print(
        f"status of {CLUSTERS} clusters with 3 hosts each: {statistics.median(times):.2f} s "
        f"({spread(times)}; goal {GOAL:.0f})",
        flush=True,
    )
