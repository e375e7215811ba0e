"""Reconfiguring a running cluster, one host at a time, under a continuous write load."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable
from functools import partial

import pytest

from tests.e2e.rig.session import at_once
from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import USB_DIR, etcdctl
from tests.support.e2e.record_commands import COMMAND_TIMEOUT
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, wait_until

PREFLIGHT_FAILED, FAILED = 11, 13
# The specification accepts this path, but etcd cannot create the file because its directory does not exist.
INVALID_LOG_FILE = "/var/lib/etcd/nonexistent/etcd.log"
SKIP_TRIAL = ("--ignore", "restart")  # The trial Pod would find that before the stop.


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("configured")


def test_invalid_flag_is_rolled_back_on_the_first_host(running: RunningCluster) -> None:
    """While that member is down, the next host's bundle refuses to run, and clients are unaffected."""
    change = running.build_with_etcd_flags(**{"log-outputs": INVALID_LOG_FILE})
    first, second = running.hosts["infra0"], running.hosts["infra1"]
    second.put(change.bundle("infra1"), f"{USB_DIR}/")
    before, results = running.snapshot("infra1", times=True), []
    with running.background_writer() as writer:
        thread = threading.Thread(
            target=lambda: results.append(running.run(change, "infra0", *SKIP_TRIAL, expect=None))
        )
        thread.start()
        wait_until(lambda: first.exec(["pgrep", "--exact", "etcd"], check=False).returncode != 0)
        # Pause the installer so that it cannot roll back before the second host has checked the quorum.
        first.exec(["pkill", "--signal=STOP", "--full", "[i]nstall.sh"])
        try:
            # The paused run holds the lock, for which this one would wait.
            argv = ["sh", f"{USB_DIR}/infra1.run", "--", "--ignore", "lock"]
            refused = second.exec(argv, check=False, timeout=COMMAND_TIMEOUT)
        finally:
            first.exec(["pkill", "--signal=CONT", "--full", "[i]nstall.sh"])
        thread.join()
    assert refused.returncode == PREFLIGHT_FAILED, refused.stdout + refused.stderr
    assert (
        "quorum: without this member the cluster would lose its quorum: infra0 (10.0.0.6) is silent" in refused.stderr
    )
    assert difference(before, running.snapshot("infra1", times=True)) == []
    (failed,) = results
    assert failed.returncode == FAILED, failed.stdout + failed.stderr
    assert f'etcd keeps crashing: failed to verify flags: open sink "{INVALID_LOG_FILE}"' in failed.stderr
    assert "etcd is running with its previous configuration." in failed.stdout
    assert "rolled back: this host's previous configuration has been restored" in failed.stderr
    # The cluster must be healthy immediately, so this does not use --wait.
    first.exec([HEALTH, "--cluster"])
    assert writer.report.harm() == "", writer.report


@pytest.mark.long("it restarts three members, and shows that a real host includes a change that it has skipped")
def test_leader_first_loses_no_writes_and_includes_the_skipped_change(running: RunningCluster) -> None:
    change = running.build_with_etcd_flags(**{"snapshot-count": "30000"})
    leader = running.leader()
    order = [leader, *sorted(set(running.hosts) - {leader}, reverse=True)]
    with running.background_writer() as writer:
        for name in order:
            result = running.run(change, name)
            assert re.search(r"\d-configure was skipped on this host, so this run also applies it\.", result.stdout)
    assert writer.report.harm() == "", writer.report
    for name, host in running.hosts.items():
        assert "--snapshot-count=30000" in running.etcd_flags(name)
        host.exec([HEALTH, "--cluster"])


@pytest.mark.long("tests/shell/test_stop_protocol.py covers waiting for the cluster lock")
def test_parallel_runs_lose_no_writes(running: RunningCluster) -> None:
    """Each run either waits for its turn to restart etcd, or fails its preflight checks."""
    change = running.build_with_etcd_flags(**{"snapshot-count": "40000"})
    with running.background_writer() as writer:
        results = at_once([partial(running.run, change, name, expect=None) for name in running.hosts])
    assert writer.report.harm() == "", writer.report
    assert {result.returncode for result in results} <= {0, PREFLIGHT_FAILED}, [
        result.stdout + result.stderr for result in results
    ]
    for name in running.hosts:
        running.run(change, name)
        assert "--snapshot-count=40000" in running.etcd_flags(name)


@pytest.mark.long("tests/shell/test_quorum_tables.py covers the check after the handover")
@pytest.mark.parametrize("verb", ["install", "stop --local", "maintain", "rejoin"])
def test_leader_keeps_running_if_the_others_cannot_reach_each_other(running: RunningCluster, verb: str) -> None:
    first, second, leader = (running.hosts[name] for name in running.hosts_leader_last())
    address = second.spec.addresses[0].partition("/")[0]
    pid = leader.exec(["pgrep", "--exact", "etcd"]).stdout
    first.exec(["ip", "route", "add", "blackhole", address])
    try:
        if verb == "install":
            change = running.build_with_etcd_flags(**{"snapshot-count": "50000"})
            result = running.run(change, leader.name, expect=FAILED)
        else:
            script = f"/var/lib/bundlegen/{running.cluster.name}/bundle/install.sh"
            result = leader.exec(["bash", script, *verb.split()], check=False, timeout=COMMAND_TIMEOUT)
            assert result.returncode == PREFLIGHT_FAILED, result.stdout + result.stderr
    finally:
        first.exec(["ip", "route", "del", "blackhole", address])
    assert re.search("no quorum (of their own|without it)", result.stderr), result.stderr
    leader.exec([HEALTH, "--cluster", "--wait", "90"], timeout=COMMAND_TIMEOUT)
    assert leader.exec(["pgrep", "--exact", "etcd"]).stdout == pid


@pytest.mark.long("tests the write load generator, not the product")
def test_writer_detects_downtime_and_lost_writes(running: RunningCluster) -> None:
    hosts = [running.hosts["infra0"], running.hosts["infra1"]]
    with running.background_writer(may_lose_writes=True) as writer:
        time.sleep(1)
        for host in hosts:
            host.exec(["pkill", "-STOP", "--exact", "etcd"])
        time.sleep(12)
        for host in hosts:
            host.exec(["pkill", "-CONT", "--exact", "etcd"])
        time.sleep(5)
        argv = (f"--endpoints={running.cluster.endpoint(2)}", "del", "--prefix", "writer/")
        etcdctl(running.session, running.cluster, *argv, keys_of=running.hosts["infra2"])
    assert "acknowledged writes lost" in writer.report.harm()
    assert "ticks without an acknowledged write" in writer.report.harm()
