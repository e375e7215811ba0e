"""The time and memory that `inspect` needs for a large snapshot, compared with `etcdutl snapshot status`.

To run it alone: ``python -m tests.bench.snapshot_description``.
Set BUNDLEGEN_BENCH_DESCRIPTION_MIB to use snapshots of another size than 2 GiB.
"""

from __future__ import annotations

import json
import os
import statistics
import sys
import tempfile
from pathlib import Path

from tests.bench.timing import peak_memory, run, spread, timed
from tests.e2e.rig import images, machine
from tests.support.builds import BUNDLEGEN_ARGV
from tests.support.e2e.local_kubernetes import ETCD_URL, open_local_kubernetes

RUNS = 5
# The sizes of the values, and the share of the snapshot's size. Small objects take long to write.
CASES = {
    "objects of 0.5 to 12 KiB": ((512, 1024, 2048, 4096, 6144, 12288), 1),
    "objects of 512 KiB": ((512 << 10,), 1),
    "objects of 0.5 KiB": ((512,), 1 / 8),
}
# Writes keys until the database has the given size. Every tenth batch replaces the keys of the previous one.
FILL_DATABASE = """
import base64, itertools, json, os, sys
from urllib.request import urlopen
url, size, *value_sizes = sys.argv[1:]
values = [base64.b64encode(os.urandom(int(value_size))).decode() for value_size in value_sizes]
kinds = ("pods", "replicasets", "secrets", "events", "example.com/widgets")
batch_size = max(1, (1 << 20) * len(values) // sum(map(int, value_sizes)))
def post(path, body):
    return json.load(urlopen(f"{url}/v3/{path}", body.encode()))
def make_put(number):
    key = f"/registry/{kinds[number % 5]}/team-{number % 201}/application-7c9f8d6b5-{number:07}"
    key, value = base64.b64encode(key.encode()).decode(), values[number % len(values)]
    return '{"requestPut":{"key":"%s","value":"%s"}}' % (key, value)
for batch in itertools.count():
    first = (batch - (batch + 1) // 10) * batch_size
    post("kv/txn", '{"success":[%s]}' % ",".join(map(make_put, range(first, first + batch_size))))
    if int(post("maintenance/status", "{}")["dbSize"]) >= int(size):
        break
"""


def main(work: Path) -> None:
    """Print the median times, their ratio, and the peak memory, for objects of several sizes."""
    if reason := machine.reason_against():
        print(f"describing a snapshot: not measured: {reason}")
        return
    size_mib = int(os.environ.get("BUNDLEGEN_BENCH_DESCRIPTION_MIB", "2048"))
    for label, (value_sizes, share) in CASES.items():
        with tempfile.TemporaryDirectory(dir=work) as name:
            measure(make_snapshot(Path(name), int(size_mib * share), value_sizes), label)


def make_snapshot(directory: Path, size_mib: int, value_sizes: tuple[int, ...]) -> Path:
    """Fill a real etcd, and return its snapshot."""
    with open_local_kubernetes(directory) as site:
        site.start_etcd("default", f"--quota-backend-bytes={size_mib << 21}", "--max-txn-ops=10000")
        arguments = map(str, (ETCD_URL, size_mib << 20, *value_sizes))
        site.run(sys.executable, "-c", FILL_DATABASE, *arguments, timeout=3600)
        return site.save_snapshot("large.db")


def measure(snapshot: Path, label: str) -> None:
    """Run both commands alternately on a snapshot that is in the page cache."""
    inspect = [*BUNDLEGEN_ARGV, "inspect", str(snapshot), "--json"]
    status = [str(images.etcd_programs() / "usr/bin/etcdutl"), "snapshot", "status", str(snapshot)]
    count = json.loads(run(inspect, snapshot.parent))["snapshot"]["objectCount"]
    run(status, snapshot.parent)
    ours, theirs = [], []
    for _ in range(RUNS):
        theirs.append(timed(lambda: run(status, snapshot.parent)))
        ours.append(timed(lambda: run(inspect, snapshot.parent)))
    our_median, their_median = statistics.median(ours), statistics.median(theirs)
    print(
        f"describing {snapshot.stat().st_size >> 20} MiB, {count} {label}: {our_median:.2f} s ({spread(ours)}); "
        f"etcdutl {their_median:.2f} s ({spread(theirs)}); ratio {our_median / their_median:.2f} (goal 2 at 2048 MiB); "
        f"peak memory {peak_memory(inspect, snapshot.parent):.0f} MiB",
        flush=True,
    )


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as work_name:
        main(Path(work_name))
