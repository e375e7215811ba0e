"""How the time and the memory of a restore grow with the database, on one prepared host.

To run it alone: ``python -m tests.bench.restores [MIB...]``.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bundlegen import layout
from tests.bench import real_host
from tests.bench.hosts import Start, describe_starts, time_start
from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.builds import write_spec
from tests.support.cli import run_bundlegen

SIZES_MIB = (200, 2048)
# etcd waits a random time of up to a second before it elects a leader, which matters most for a small database.
SMALL_RUNS, LARGE_RUNS, LARGE_MIB = 7, 3, 1024
QUOTA = 4 << 30
PEER_URL = f"https://{real_host.ADDRESS}:2380"
MAKE_SNAPSHOT = f"""cd /root
./etcd --data-dir source --quota-backend-bytes {QUOTA} > /dev/null 2>&1 &
until ./etcdctl endpoint health; do sleep 0.5; done
head -c 1M /dev/urandom > value
seq "$1" | xargs -P 2 -I NUMBER sh -c './etcdctl --command-timeout 1m put /filler/NUMBER < value'
./etcdctl snapshot save final.db
kill -KILL $!
wait
rm -r source
"""
RESTORE = f"""
/root/etcdutl snapshot restore /root/final.db --data-dir /var/lib/etcd --name infra0 --mark-compacted \\
  --initial-advertise-peer-urls {PEER_URL} --initial-cluster infra0={PEER_URL} --bump-revision 1000000000
kubeadm init phase etcd local --config {layout.KUBEADM_CONFIG}
"""
CLEAR_MEMBER = f"""rm {layout.STATIC_POD_MANIFEST}
while pgrep -x 'etcd|pause'; do sleep 0.5; done
rm -r /var/lib/etcd
"""
# Until standard input is closed, samples the total anonymous memory of this shell's siblings and their children,
# in KiB. Services and containers, such as that of etcdutl, are in other control groups. Then prints the maximum.
MEMORY_PROBE = """own_group=$(< /proc/$$/cgroup) peak=0
until read -r -t 0.2 || (($? <= 128)); do
  total=0
  for process in /proc/[0-9]*; do
    [[ $(< "${process}/cgroup") == "${own_group}" && $(< "${process}/smaps_rollup") =~ Pss_Anon:\\ +([0-9]+) ]] \\
      && ((total += BASH_REMATCH[1]))
  done 2> /dev/null
  ((total <= peak)) || peak=${total}
done
echo "${peak}"
"""


def main(work: Path, *sizes_mib: int) -> None:
    """Print the median times, their ratio, and the installer's memory for each size."""
    programs = real_host.find_binaries("a large restore")
    if programs is None:
        return
    directory = work / "restores"
    directory.mkdir()
    spec = {
        "name": "bench",
        "kubernetesVersion": programs.version,
        "hosts": [{"name": "infra0", "address": real_host.ADDRESS}],
        "pki": {"encryptionAlgorithm": "ECDSA-P256"},
        "etcd": {"extraArgs": {"quota-backend-bytes": str(QUOTA)}},
    }
    write_spec(directory, spec)
    change = directory / json.loads(run_bundlegen(directory, "restore", "cluster.yaml", "--json").stdout)["folder"]
    with Session() as session:
        host = real_host.boot_prepared_host(session, programs)
        for size_mib in sizes_mib or SIZES_MIB:
            snapshot = make_snapshot(host, size_mib, directory)
            runs = range(SMALL_RUNS if size_mib < LARGE_MIB else LARGE_RUNS)
            print_results(size_mib, [compare(host, change / "infra0.run", snapshot) for _ in runs])


def make_snapshot(host: Host, size_mib: int, directory: Path) -> Path:
    """Fill an etcd on the host, and return its snapshot in ``directory``."""
    for tool in ("etcd", "etcdctl"):
        host.put(images.etcd_programs() / "usr/bin" / tool)
    host.exec(["bash", "-ec", MAKE_SNAPSHOT, "fill", str(size_mib)], timeout=1800)
    return Path(shutil.copy(host.path("/root/final.db"), directory))


def compare(host: Host, bundle_file: Path, snapshot: Path) -> tuple[Start, Start, float]:
    """Restore a snapshot by hand and then with the bundle. Return our time, the manual time, and our peak memory."""
    host.reset()
    bundle = host.put(bundle_file)
    host.put(snapshot)
    host.put(images.etcd_programs() / "usr/bin/etcdutl")
    host.exec(["sh", bundle, "--", "prepare"])
    host.exec(["sync", "/root/final.db"])
    theirs, _ = measure(host, ["bash", "-ec", RESTORE])
    host.exec(["bash", "-ec", CLEAR_MEMBER])
    ours, peak_mib = measure(host, ["sh", bundle, "--", "--snapshot", "/root/final.db"])
    return ours, theirs, peak_mib


def print_results(size_mib: int, runs: Sequence[tuple[Start, Start, float]]) -> None:
    ours, theirs, peaks_mib = zip(*runs, strict=True)
    print(
        f"the restore of one member with {size_mib} MiB: {describe_starts(ours, theirs)}; "
        f"the installer's peak memory {max(peaks_mib):.0f} MiB",
        flush=True,
    )


def measure(host: Host, argv: Sequence[str]) -> tuple[Start, float]:
    """Return a command's duration, and its peak memory in MiB. The probe slows both sides equally."""
    probe = host.start(["bash", "-c", MEMORY_PROBE], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    start = time_start(host, argv)
    return start, int(probe.communicate()[0]) / 1024


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as name:
        main(Path(name), *map(int, sys.argv[1:]))
