"""The duration of a first install on a real host, compared with running kubeadm and kubelet manually."""

from __future__ import annotations

import statistics
from functools import partial
from pathlib import Path

from tests.bench import real_host
from tests.bench.timing import spread, timed
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import copy_bundle_to_host, run_bundle

RUNS = 3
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


def main(work: Path) -> None:
    """Print the median of both durations."""
    programs = real_host.find_binaries("a real host")
    if programs is None:
        return
    cluster = real_host.build_single_member(work / "hosts", programs)
    ours, theirs = [], []
    with Session() as session:
        host = real_host.boot_prepared_host(session, programs)
        for _ in range(RUNS):
            bundle = copy_bundle_to_host(host, cluster.bundle(0))
            theirs.append(timed(partial(host.exec, ["bash", "-c", INSTALL, "install", bundle])))
            host.reset()
            ours.append(timed(partial(run_bundle, host, cluster.bundle(0))))
            host.reset()
    print(
        f"a first install with kubelet {programs.version}: {statistics.median(ours):.1f} s ({spread(ours)}); "
        f"by hand {statistics.median(theirs):.1f} s ({spread(theirs)})",
        flush=True,
    )
