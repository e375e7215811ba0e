"""The outage of a move-in with the production setup, compared with the same move by hand on the same hosts.

``python -m tests.bench.move_in [MIB [RUNS]]`` runs only this benchmark. The outage is the longest time in which the API
server acknowledges no write. Between the moves, the cluster returns to its stacked etcd.
"""

from __future__ import annotations

import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path

from bundlegen import layout
from tests.bench import real_host
from tests.bench.hosts import SERVES
from tests.bench.timing import spread
from tests.e2e.rig import images
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session, at_once
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts
from tests.support.e2e.move import MEMBERS, ROLLBACK_AFTER_SWITCH, Move, describe_site_with_every_feature
from tests.support.e2e.old_cluster import OldCluster

DATABASE_MIB = 200
RUNS = 3
GOAL = 1.15
STEPS = ("stop the API server, take and copy the snapshot", "restore and start the members", "start the API server")
PKI = layout.PKI_DIR
MANIFEST = f"{layout.STATIC_POD_DIR}/kube-apiserver.yaml"
CLIENT_FILES = ("etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key")
ETCDCTL = (
    f"/root/etcdctl --endpoints https://127.0.0.1:2379 --command-timeout 5m --cacert {PKI}/etcd/ca.crt "
    f"--cert {PKI}/apiserver-etcd-client.crt --key {PKI}/apiserver-etcd-client.key"
)
# kubelet lets an API server with open watches run for 30 seconds. This operator does not wait for that, as the bundle
# does not, so that the comparison does not rest on that pause.
STOP = f"""mv {MANIFEST} /root/
while ss -Hltn sport = 6443 | grep -q .; do sleep 0.2; done
pkill -KILL -x kube-apiserver || true
"""
RESTORE = f"""/root/etcdutl snapshot restore /root/manual.db --data-dir /var/lib/etcd --name "$1" \\
  --initial-advertise-peer-urls "https://$2:2380" --bump-revision 1000000000 --mark-compacted \\
  --initial-cluster {",".join(f"{name}=https://{address}:2380" for name, address in MEMBERS.items())}
"""
# etcd answers its peers, and opens its metrics port, only after its initial corruption check has asked them. Members
# that start together therefore wait 7 seconds for each other. This operator knows that, and starts them in turn.
START = f"""{BINARY_DIR}/kubeadm init phase etcd local --config {layout.KUBEADM_CONFIG}
until (: <> /dev/tcp/127.0.0.1/2381) 2> /dev/null; do sleep 0.1; done
"""
SWITCH = f"""sed -E -e '/--etcd-(ca|cert|key)file=/s|{PKI}|{PKI}/new|' \\
  -e 's|(--etcd-servers=).*|\\1{",".join(f"https://{address}:2379" for address in MEMBERS.values())}|' \\
  /root/kube-apiserver.yaml > /root/switched.yaml
mv /root/switched.yaml {MANIFEST}
"""
CLEAR_MEMBER = f"""rm {layout.STATIC_POD_MANIFEST}
while pgrep -x etcd; do sleep 0.5; done
rm -r /var/lib/etcd /root/manual.db
"""


def main(work: Path, database_mib: int = DATABASE_MIB, runs: int = RUNS) -> None:
    """Print the median outage of both moves, and their ratio."""
    programs = real_host.find_binaries("a move-in")
    if programs is None:
        return
    directory = work / "move-in"
    directory.mkdir()
    ours, theirs = [], []
    with Session() as session:
        old = OldCluster.boot(session, programs, (programs.layer(), rootfs()), directory / "kubectl", 1)
        old.start_with_stacked_etcd()
        move = Move(old, boot_bare_hosts(session, list(MEMBERS.items())), session, directory)
        describe_site_with_every_feature(move, programs)
        move.operator.enroll(*move.hosts)
        move.build("restore", "--thin")
        move.follow(move.read_commands("## Pre-change checks"))
        prepare_manual_move(move)
        fill = f"head -c {1 << 20} /dev/urandom | {ETCDCTL} put /filler/$number"
        old.on("cp0", f"for number in $(seq {database_mib}); do {fill}; done")
        stop, *restore, switch = move.read_commands("## Implementation plan")
        our_steps = [partial(move.follow, commands) for commands in ([stop], restore, [switch])]
        their_steps = [partial(step, move) for step in (stop_by_hand, restore_by_hand, switch_by_hand)]
        for run in range(runs):
            if run:
                move.follow(move.read_commands(ROLLBACK_AFTER_SWITCH))
                for member in move.members.values():
                    member.exec(["sh", "-c", "rm -rf /var/lib/etcd /var/lib/etcd.bundlegen-*"])
            theirs.append(measure_outage(move, their_steps))
            return_by_hand(move)
            ours.append(measure_outage(move, our_steps))
    print_results(database_mib, ours, theirs)


def print_results(database_mib: int, ours: list[list[float]], theirs: list[list[float]]) -> None:
    """Print the medians of the outage and of each step's share. ``ours`` and ``theirs`` have one item for each run."""
    our_totals, their_totals = [sum(run) for run in ours], [sum(run) for run in theirs]
    our_median, their_median = statistics.median(our_totals), statistics.median(their_totals)
    print(
        f"the outage of a move-in with {database_mib} MiB: {our_median:.1f} s ({spread(our_totals)}); by hand "
        f"{their_median:.1f} s ({spread(their_totals)}); ratio {our_median / their_median:.2f} (goal {GOAL})"
    )
    for index, step in enumerate(STEPS):
        our_share, their_share = (statistics.median(run[index] for run in runs) for runs in (ours, theirs))
        print(
            f"  {step}: {our_share:.1f} s; by hand {their_share:.1f} s; ratio {our_share / their_share:.2f}", flush=True
        )


def measure_outage(move: Move, steps: Sequence[Callable[[], None]]) -> list[float]:
    """Return each step's share of the outage in seconds. Fail if an acknowledged write is lost.

    The first share begins with the last write before the outage, and the last share ends with the first one after it.
    """
    move.kubectl("get --raw /readyz")
    ends = []
    with move.writing() as report:
        for step in steps:
            step()
            ends.append(time.monotonic())
        move.kubectl("get --raw /readyz")
        # The outage ends with a write.
        time.sleep(3)
    print_member_starts(move)
    start = report["gapStart"]
    return [later - earlier for earlier, later in pairwise([start, *ends[:-1], start + report["longestGap"]])]


def print_member_starts(move: Move) -> None:
    """Print how long each member has waited for kubelet and for its peers. These waits vary most between runs."""
    for name, member in move.members.items():
        log = max(member.path("/var/log/pods").glob("*/etcd/*.log"), key=lambda file: file.stat().st_mtime).read_text()
        started, checking, checked = (
            datetime.fromisoformat(re.findall(rf'"ts":"([^"]+)".*"msg":"{message}', log)[0]).timestamp()
            for message in ("Running: ", "starting initial corruption check", "initial corruption checking passed")
        )
        written = member.path(layout.STATIC_POD_MANIFEST).stat().st_mtime
        print(
            f"  {name}: etcd started {started - written:.1f} s after its manifest was written, opened its data in "
            f"{checking - started:.1f} s, and spent {checked - checking:.1f} s in the initial corruption check"
        )


def prepare_manual_move(move: Move) -> None:
    """Put etcd's tools on the hosts, and a prepared member's client certificate on the control plane."""
    tools, control_plane = images.etcd_programs() / "usr/bin", move.hosts["cp0"]
    control_plane.put(tools / "etcdctl")
    for member in move.members.values():
        member.put(tools / "etcdutl")
    for name in CLIENT_FILES:
        control_plane.put(move.members["infra0"].path(f"{PKI}/{name}"), f"{PKI}/new/{name}")


def stop_by_hand(move: Move) -> None:
    """Stop the API server, take a snapshot, and copy it to the members."""
    move.old.on("cp0", f"{STOP}{ETCDCTL} snapshot save /root/manual.db")
    for member in move.members.values():
        member.put(move.hosts["cp0"].path("/root/manual.db"))


def restore_by_hand(move: Move) -> None:
    """Restore the snapshot on all members at the same time, start them in turn, and wait until they serve."""
    at_once(
        [
            partial(move.members[name].exec, ["bash", "-euc", RESTORE, "restore", name, address], timeout=400)
            for name, address in MEMBERS.items()
        ]
    )
    for script in (START, f"{SERVES}until serves; do sleep 0.1; done"):
        for member in move.members.values():
            member.exec(["bash", "-euc", script], timeout=400)


def switch_by_hand(move: Move) -> None:
    """Start the API server with the members as its etcd."""
    move.old.on("cp0", SWITCH)


def return_by_hand(move: Move) -> None:
    """Undo the move by hand."""
    stop = STOP.replace("/root/", "/root/switched.yaml")
    move.old.on("cp0", f"{stop}rm /root/manual.db; mv /root/kube-apiserver.yaml {MANIFEST}; systemctl restart kubelet")
    at_once([partial(member.exec, ["bash", "-euc", CLEAR_MEMBER], timeout=400) for member in move.members.values()])


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="bundlegen-bench.") as temporary:
        main(Path(temporary), *map(int, sys.argv[1:]))
