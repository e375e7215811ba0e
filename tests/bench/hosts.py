"""The duration of a first install, and a member's downtime during a flag change, on a real host.

Both are compared with running kubeadm and kubelet manually.
"""

from __future__ import annotations

import statistics
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.bench import real_host
from tests.bench.timing import spread, timed
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import copy_bundle_to_host, run_bundle

RUNS = 3
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
SERVES = """serves() {
  line=
  { exec 3<> /dev/tcp/127.0.0.1/2381 && printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; } 2> /dev/null &&
    read -r -t 2 -u 3 line
  [[ ${line} == *200* ]]
}
"""
INSTALL = f"""set -e
{SERVES}
sh "$1" --noexec --target /run/by-hand
chmod 755 /run/by-hand/files/usr/local/sbin/*
cp -r --preserve=mode /run/by-hand/files/. /
kubeadm init phase etcd local --config /etc/kubernetes/kubeadmcfg.yaml
systemctl daemon-reload
systemctl restart kubelet
until serves; do sleep 0.1; done
"""
CHANGE = f"""set -e
{SERVES}
sed -e '/--snapshot-count=/d' -e "s/^ *- etcd$/&\\n    - --snapshot-count=$1/" {MANIFEST} > /run/etcd.yaml
cp /run/etcd.yaml {MANIFEST}
until pgrep --full "etcd --snapshot-count=$1" && serves; do sleep 0.1; done
"""
# Polls etcd until standard input is closed, then prints the longest gap between responses in milliseconds.
DOWNTIME_PROBE = f"""{SERVES}
last=${{EPOCHREALTIME/./}} longest=0
until read -r -t 0.03 || (($? <= 128)); do
  ! serves || {{
    now=${{EPOCHREALTIME/./}}
    ((now - last <= longest)) || longest=$((now - last))
    last=${{now}}
  }}
done
echo "$((longest / 1000))"
"""


def main(work: Path) -> None:
    """Print the median of each measurement."""
    programs = real_host.find_binaries("a real host")
    if programs is None:
        return
    cluster = real_host.build_single_member(work / "hosts", programs)
    ours: dict[str, list[float]] = {"a first install": [], "member downtime during a flag change": []}
    theirs: dict[str, list[float]] = {label: [] for label in ours}
    with Session() as session:
        host = real_host.boot_prepared_host(session, programs)
        for number in range(RUNS):
            count = str(20000 + number)
            change = cluster.edit_and_build(etcd={"extraArgs": {"snapshot-count": count}})
            bundle = copy_bundle_to_host(host, cluster.bundle(0))
            by_hand = (
                lambda bundle=bundle: host.exec(["bash", "-c", INSTALL, "install", bundle]),
                lambda count=count: host.exec(["bash", "-c", CHANGE, "change", count]),
            )
            with_bundles = (
                lambda: run_bundle(host, cluster.bundle(0)),
                lambda change=change: run_bundle(host, change.bundle(0)),
            )
            for seconds, (install, configure) in ((theirs, by_hand), (ours, with_bundles)):
                first, second = seconds.values()
                first.append(timed(install))
                second.append(measure_downtime(host, configure))
                host.reset()
    print(f"a real host, with kubelet {programs.version}:")
    for label, our_times in ours.items():
        print(
            f"  {label}: {statistics.median(our_times):.1f} s ({spread(our_times)}); "
            f"by hand {statistics.median(theirs[label]):.1f} s ({spread(theirs[label])})",
            flush=True,
        )


def measure_downtime(host: Host, work: Callable[[], object]) -> float:
    """Call ``work`` and return the longest time, in seconds, for which etcd did not serve."""
    probe = host.start(["bash", "-c", DOWNTIME_PROBE], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    work()
    output, _ = probe.communicate()
    return int(output) / 1000
