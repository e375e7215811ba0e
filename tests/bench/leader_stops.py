"""Benchmark of the gap in writes when the leader stops: after a power cut, a clean shutdown and a restart by a bundle.

To run it alone: ``python -m tests.bench.leader_stops [RUNS]``.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.bench import real_host
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Report, Writer, keys_of
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all
from tests.support.e2e.shutdown import shut_down, stop_network_at_shutdown

RUNS = 3
GOAL = 0.25
TICK = 0.04  # Seconds. This is the resolution of the measurement.
SETTLE_SECONDS = 3  # Long enough for an election, so that the writer sees the end of the gap.


def main(work: Path, runs: int = RUNS) -> None:
    """Print the median of the longest gap for each way of stopping the leader."""
    programs = real_host.find_binaries("stopping the leader")
    if programs is None:
        return
    directory = work / "leader-stops"
    directory.mkdir()
    cluster = BuiltCluster.make(directory, "bench", programs.version, pki={"encryptionAlgorithm": "ECDSA-P256"})
    with Session() as session:
        hosts = real_host.boot_prepared_hosts(session, programs, cluster)
        for host in hosts.values():
            stop_network_at_shutdown(host)
        install_all(cluster, hosts)
        running = RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], directory / "client"))
        rounds = [measure_round(running, number) for number in range(runs)]
    gaps = {name: [reports[name].longest_gap for reports in rounds] for name in rounds[0]}
    print(f"longest gap in writes when the leader stops (goal {GOAL:.2f} of a power cut):")
    for name, values in gaps.items():
        ratio = statistics.median(values) / statistics.median(gaps["power cut"])
        failed = sum(reports[name].failed for reports in rounds)
        print(
            f"  {name}: {statistics.median(values):.2f} s ({min(values):.2f} to {max(values):.2f}), "
            f"ratio {ratio:.2f}, {failed} failed writes",
            flush=True,
        )


def measure_round(running: RunningCluster, number: int) -> dict[str, Report]:
    """Stop the current leader once in each way."""
    change = running.build_with_etcd_flags(**{"max-txn-ops": str(200 + number)})
    return {
        "power cut": measure_stop(running, Host.power_off, boots_again=True),
        "clean shutdown": measure_stop(running, shut_down, boots_again=True),
        "restart by a bundle": measure_stop(running, lambda host: running.run(change, host.name), boots_again=False),
    }


def measure_stop(running: RunningCluster, stop: Callable[[Host], object], *, boots_again: bool) -> Report:
    """Call ``stop`` on the leader's host while a client writes through the other members."""
    leader = running.hosts[running.leader()]
    endpoints = [running.cluster.endpoint(index) for index, name in enumerate(running.hosts) if name != leader.name]
    with Writer(running.session, endpoints, running.credentials, TICK) as writer:
        stop(leader)
        time.sleep(SETTLE_SECONDS)
    if boots_again:
        leader.boot()
    leader.exec([HEALTH, "--cluster", "--no-hash", "--wait", "100"])
    return writer.report


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        main(Path(name), *map(int, sys.argv[1:]))
