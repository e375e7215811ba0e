"""A member's absence while one of its flags changes: with and without a watch, and with the manifest edited by hand."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.bench import real_host
from tests.bench.hosts import SERVES
from tests.bench.timing import spread
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Writer, keys_of
from tests.support.e2e.clusters import run_bundle

RUNS = 3
TICK = 0.05  # Seconds. This is the resolution of the measurement.
GOALS = {"without a watch": 1.3, "by hand": 0.25}
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
CHANGE = f"""set -e
{SERVES}
sed -e '/--snapshot-count=/d' -e "s/^ *- etcd$/&\\n    - --snapshot-count=$1/" {MANIFEST} > /run/etcd.yaml
cp /run/etcd.yaml {MANIFEST}
until pgrep --full "etcd --snapshot-count=$1" && serves; do sleep 0.1; done
"""


def main(work: Path) -> None:
    """Print the median of the longest time in which a single member acknowledges no write."""
    programs = real_host.find_binaries("a restart")
    if programs is None:
        return
    cluster = real_host.build_single_member(work / "restarts", programs)
    seconds: dict[str, list[float]] = {"with a watch": [], "without a watch": [], "by hand": []}
    with Session() as session:
        host = real_host.boot_prepared_host(session, programs)
        run_bundle(host, cluster.bundle(0))
        credentials = keys_of(host, work / "client")

        def measure(label: str, restart: Callable[[], object]) -> None:
            endpoints, watches = [cluster.endpoint(0)], label != "without a watch"
            with Writer(session, endpoints, credentials, TICK, watches=watches) as writer:
                restart()
                time.sleep(1)
            seconds[label].append(writer.report.longest_gap)

        for number, label in enumerate(("with a watch", "without a watch") * RUNS):
            change = cluster.edit_and_build(etcd={"extraArgs": {"snapshot-count": str(20000 + number)}})
            measure(label, partial(run_bundle, host, change.bundle(0)))
        # These come last, because a bundle refuses to replace an edited manifest.
        for number in range(RUNS):
            measure("by hand", partial(host.exec, ["bash", "-c", CHANGE, "change", str(30000 + number)]))
    medians = {label: statistics.median(values) for label, values in seconds.items()}
    print("a member's absence while one of its flags changes:")
    for label, median in medians.items():
        ratio = f"; ratio {medians['with a watch'] / median:.2f} (goal {GOALS[label]})" if label in GOALS else ""
        print(f"  {label}: {median:.1f} s ({spread(seconds[label])}){ratio}", flush=True)
