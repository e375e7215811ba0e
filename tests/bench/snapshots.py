"""The time and memory that a snapshot of a large database takes on a real host, compared with etcdctl.

To run it alone: ``python -m tests.bench.snapshots``.
Set BUNDLEGEN_BENCH_SNAPSHOT_MIB to use a database of another size than 1 GiB.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
from pathlib import Path

from tests.bench import real_host
from tests.bench.timing import spread, timed
from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import run_bundle

RUNS = 3
OURS = ["bash", "/var/lib/bundlegen/bench/bundle/install.sh", "snapshot", "--output", "/root/bench.db"]
# Until standard input is closed, samples the total proportional set size of the processes that started after this
# script, in KiB. Then prints the maximum.
MEMORY_PROBE = """declare -A old
for process in /proc/[0-9]*; do old[${process}]=yes; done
echo ready
peak=0
until read -r -t 0.1 || (($? <= 128)); do
  total=0
  for process in /proc/[0-9]*; do
    [[ -z ${old[${process}]} && $(< "${process}/smaps_rollup") =~ Pss:\\ +([0-9]+) ]] && ((total += BASH_REMATCH[1]))
  done 2> /dev/null
  ((total <= peak)) || peak=${total}
done
echo "${peak}"
"""


def main(work: Path) -> None:
    """Print the median times, their ratio, and the peak memory."""
    programs = real_host.find_binaries("a snapshot")
    if programs is None:
        return
    size_mib = int(os.environ.get("BUNDLEGEN_BENCH_SNAPSHOT_MIB", "1024"))
    cluster = real_host.build_single_member(work / "snapshots", programs)
    ours: list[float] = []
    theirs: list[float] = []
    with Session() as session:
        host = real_host.boot_prepared_host(session, programs)
        run_bundle(host, cluster.bundle(0))
        pki = host.shared_path("/etc/kubernetes/pki/etcd")
        client = f"{images.etcd_programs()}/usr/bin/etcdctl --endpoints {cluster.endpoint(0)} --cacert {pki}/ca.crt"
        client += f" --cert {pki}/healthcheck-client.crt --key {pki}/healthcheck-client.key"
        put = f"head -c 1M /dev/urandom | {client} --command-timeout 60s put large/$i"
        session.run(["bash", "-ec", f"for i in $(seq {size_mib}); do {put}; done"], timeout=3600)
        save = ["bash", "-c", f"{client} snapshot save {host.shared_path('/root')}/bench.db"]
        for _ in range(RUNS):
            theirs.append(timed(lambda: session.run(save, timeout=900)))
            host.exec(["rm", "/root/bench.db"])
            ours.append(timed(lambda: host.exec(OURS, timeout=900)))
            host.exec(["rm", "/root/bench.db"])
        peak_mib = measure_memory(host)
    our_median, their_median = statistics.median(ours), statistics.median(theirs)
    print(
        f"a snapshot of {size_mib} MiB: {our_median:.1f} s ({spread(ours)}); etcdctl {their_median:.1f} s "
        f"({spread(theirs)}); ratio {our_median / their_median:.2f} (goal 1.15 at 1024 MiB); "
        f"peak memory {peak_mib:.0f} MiB (goal 100)",
        flush=True,
    )


def measure_memory(host: Host) -> float:
    """Take a snapshot and return the peak memory of all its processes, including the container's, in MiB."""
    probe = host.start(["bash", "-c", MEMORY_PROBE], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert probe.stdout
    probe.stdout.readline()
    host.exec(OURS, timeout=900)
    output, _ = probe.communicate()
    return int(output) / 1024


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        main(Path(name))
