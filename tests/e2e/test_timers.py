"""The timers' services on three real members with more than 100 MiB of data, while the site disturbs them.

The tests depend on each other.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.watcher import etcdctl_argv
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, start_cluster, wait_until

pytestmark = pytest.mark.long("fills a cluster; tests/shell covers the decisions, the locks and the dead share")

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
DATABASE = "/var/lib/etcd/member/snap/db"
BACKUP_DIR = "/srv/etcd-snapshots"
LIVE_MIB = 110
# Each service, and a condition that holds while it is at work.
AT_WORK = {
    "bundlegen-maintain": f"compgen -G '{DATABASE}.tmp*'",
    "bundlegen-snapshot": f"compgen -G '{BACKUP_DIR}/.*-scheduled.db.[0-9]*'",
    "bundlegen-health": "pgrep -f '[i]nstall.sh health'",
}


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> RunningCluster:
    cluster = make_cluster(
        "nightly",
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        maintenance={"timer": True},
        health={"timer": True},
        backup={"schedule": "*-*-* 02:00:00", "keep": 1, "directory": BACKUP_DIR},
        # A member that serves from a replaced database cannot start once it has taken a Raft snapshot.
        etcd={"extraArgs": {"snapshot-count": "200"}},
    )
    return start_cluster(cluster, boot, session, tmp_path_factory.mktemp("client"))


def list_etcd_pids(running: RunningCluster) -> dict[str, str]:
    return {name: host.exec(["pgrep", "--exact", "etcd"]).stdout for name, host in running.hosts.items()}


def fragment_database(running: RunningCluster, rounds: int) -> None:
    """Overwrite the same keys, and compact after each round."""
    etcdctl = etcdctl_argv(images.etcd_programs() / "usr/bin/etcdctl", running.cluster.endpoint(0), running.credentials)
    put = 'head -c 1048576 /dev/zero | tr \\\\0 a | "$@" --command-timeout=30s put "big/$key"'
    for _ in range(rounds):
        running.session.run(["bash", "-ec", f"for key in $(seq {LIVE_MIB}); do {put}; done", "fill", *etcdctl])
        status = json.loads(running.session.run([*etcdctl, "put", "last", "", "-w", "json"]).stdout)
        compact = ["compact", "--physical", "--command-timeout=60s", str(status["header"]["revision"])]
        running.session.run([*etcdctl, *compact])


def read_property(host: Host, service: str, name: str) -> str:
    return host.exec(["systemctl", "show", "--value", "-p", name, service]).stdout.strip()


def read_check(host: Host, name: str, *options: str) -> dict[str, str]:
    report = json.loads(host.exec([HEALTH, "--json", *options], check=False).stdout)
    return next(check for check in report["checks"] if check["name"] == name)


def test_routine_check_compares_a_large_database_without_a_scan(running: RunningCluster) -> None:
    fragment_database(running, 2)
    host = running.hosts["infra0"]
    host.exec([ETCDCTL, "put", "after", "the compaction"])
    metrics = "exec 3<>/dev/tcp/127.0.0.1/2381; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"

    def count_scans() -> list[str]:
        pages = (member.exec(["bash", "-c", metrics]).stdout for member in running.hosts.values())
        return [re.search(r"^etcd_mvcc_hash_rev_duration_seconds_count (.*)", page, re.M)[1] for page in pages]

    scans = count_scans()
    wait_until(lambda: read_check(host, "hash", "--cluster")["state"] == "checked", timeout=60)
    assert (read_check(host, "hash", "--cluster")["verdict"], count_scans()) == ("ok", scans)
    assert read_check(host, "hash", "--full-hash")["verdict"] == "ok"
    assert count_scans() != scans


@pytest.mark.parametrize("service", AT_WORK)
@pytest.mark.parametrize(("index", "disturbance"), list(enumerate(["kubelet restarts", "canceled", "power cut"])))
def test_disturbed_service_ends_no_etcd_and_leaves_no_lock(
    running: RunningCluster, service: str, index: int, disturbance: str
) -> None:
    """Each disturbance meets another member, which has not been defragmented yet."""
    host = running.hosts[f"infra{index}"]
    # The leader's power cut would stall the writes by itself, so the test would show nothing.
    victim = next(running.hosts[name] for name in running.hosts_leader_last() if name != host.name)
    command = {"kubelet restarts": "systemctl restart kubelet", "canceled": f"systemctl stop {service}"}
    wait = f"systemctl start --no-block {service}; until {AT_WORK[service]} > /dev/null; do sleep 0.01; done"
    pids, earlier_claims = list_etcd_pids(running), host.exec([ETCDCTL, "role", "list"]).stdout.split()
    with running.background_writer():
        host.exec(["timeout", "150", "bash", "-c", f"{wait}; {command.get(disturbance, 'true')}"], timeout=200)
        if disturbance == "power cut":
            victim.power_off()
        wait_until(lambda: read_property(host, service, "ActiveState") in ("inactive", "failed"), timeout=200)
        assert read_property(host, service, "Result") != "timeout"
        wait_until(lambda: host.exec([ETCDCTL, "put", "after", disturbance], check=False).returncode == 0)
        # etcd goes on defragmenting after a cancellation, so that claim has to stay. The next maintenance ends it.
        if (service, disturbance) != ("bundlegen-maintain", "canceled"):
            assert set(host.exec([ETCDCTL, "role", "list"]).stdout.split()) <= set(earlier_claims)
        assert host.exec([ETCDCTL, "get", "--prefix", "bundlegen/"]).stdout == ""
        if disturbance == "power cut":
            victim.boot()
        host.exec([HEALTH, "--cluster", "--wait", "120"], timeout=200)
    restarted = [name for name, pid in list_etcd_pids(running).items() if pid != pids[name]]
    assert set(restarted) <= ({victim.name} if disturbance == "power cut" else set())


def test_next_nights_jobs_work_without_help(running: RunningCluster) -> None:
    fragment_database(running, 1)
    pids = list_etcd_pids(running)
    with running.background_writer():
        for host in running.hosts.values():
            size = host.path(DATABASE).stat().st_size
            for service in AT_WORK:
                host.exec(["systemctl", "start", service], timeout=300)
            assert host.path(DATABASE).stat().st_size < size - (100 << 20)
            assert read_check(host, "backup")["verdict"] == "ok"
            assert len([*host.path(BACKUP_DIR).glob("*.db")]) == 1
    assert list_etcd_pids(running) == pids


def test_members_that_all_serve_from_replaced_databases_fail_and_keep_every_write(running: RunningCluster) -> None:
    hosts = running.hosts.values()
    with running.background_writer():
        for host in hosts:
            host.exec(["bash", "-c", f"cp -p {DATABASE} {DATABASE}.copy && mv {DATABASE}.copy {DATABASE}"])
        for host in hosts:
            check = read_check(host, "data")
            assert (check["verdict"], check["code"]) == ("failed", "replaced-data")
            for command in re.findall(r"\S+/bundlegen-apply (?:snapshot|rejoin)$", check["hint"], re.M):
                host.exec(shlex.split(command), timeout=400)
            host.exec([HEALTH, "--cluster", "--wait", "120"], timeout=200)
        for host in hosts:
            host.power_off()
        for host in hosts:
            host.boot()
        running.hosts["infra0"].exec([HEALTH, "--full-hash", "--wait", "180"], timeout=300)
    assert_clean(running.hosts.values())
