"""The duration of a report, compared with a health check, on a healthy member and with both peers unreachable.

To run it alone: ``python -m tests.bench.reports``.
"""

from __future__ import annotations

import statistics
import tempfile
from pathlib import Path

from tests.bench import real_host
from tests.bench.timing import spread, timed
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.move import ETCDCTL
from tests.support.e2e.running_cluster import HEALTH, install_all

RUNS = 3
GOAL = 2.0
# A report verifies the last 2.5 MiB of the WAL. Every cluster in use has that much.
FILL_WAL = f"for number in 1 2 3; do head -c 1M /dev/urandom | {ETCDCTL} put /filler/$number; done"


def main(work: Path, runs: int = RUNS) -> None:
    """Print the median times and their ratio."""
    programs = real_host.find_binaries("a report")
    if programs is None:
        return
    directory = work / "reports"
    directory.mkdir()
    cluster = BuiltCluster.make(directory, "bench", programs.version, pki={"encryptionAlgorithm": "ECDSA-P256"})
    run_bundlegen(directory, "report", "cluster.yaml")
    with Session() as session:
        hosts = real_host.boot_prepared_hosts(session, programs, cluster)
        install_all(cluster, hosts)
        host, *peers = hosts.values()
        host.put(directory / "out/bench/report/report.run")
        compare(host, "a new member", runs)
        host.exec(["sh", "-ec", FILL_WAL])
        compare(host, "a member with 3 MiB of WAL", runs)
        for peer in peers:
            # The peers drop their replies, so every connection to them lasts until its time limit.
            peer.exec(["ip", "route", "add", "blackhole", str(cluster.hosts[0].address)])
        print(f"  with both peers unreachable: {time_report(host):.1f} s; one request may take 6 s", flush=True)


def compare(host: Host, label: str, runs: int) -> None:
    """Time reports and health checks in alternating runs."""
    reports, checks = [], []
    for _ in range(runs):
        checks.append(timed(lambda: host.exec([HEALTH, "--cluster"])))
        reports.append(time_report(host))
    report, check = statistics.median(reports), statistics.median(checks)
    print(
        f"a report on {label}: {report:.1f} s ({spread(reports)}); bundlegen-health --cluster {check:.1f} s "
        f"({spread(checks)}); ratio {report / check:.2f} (goal {GOAL})",
        flush=True,
    )


def time_report(host: Host) -> float:
    return timed(lambda: host.exec(["sh", "report.run"], cwd="/root", timeout=400))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        main(Path(name))
