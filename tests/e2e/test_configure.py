"""A cluster that runs is configured, host by host, while a client writes without a pause."""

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
NOWHERE = "/var/lib/etcd/nonexistent/etcd.log"


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("configured")


def test_a_wrong_flag_is_found_on_the_first_host(running: RunningCluster) -> None:
    """It is undone there; while that member is away, the next host's bundle refuses, and nobody notices a thing."""
    change = running.build_with_etcd_flags(**{"log-outputs": NOWHERE})
    first, second = running.hosts["infra0"], running.hosts["infra1"]
    second.put(change.bundle("infra1"), f"{USB_DIR}/")
    before, done = running.snapshot("infra1", times=True), []
    with running.background_writer() as writer:
        thread = threading.Thread(target=lambda: done.append(running.run(change, "infra0", expect=None)))
        thread.start()
        wait_until(lambda: first.exec(["pgrep", "--exact", "etcd"], check=False).returncode != 0)
        # it undoes nothing until the other host has answered, however slow this machine is
        first.exec(["pkill", "--signal=STOP", "--full", "[i]nstall.sh"])
        try:
            refused = second.exec(["sh", f"{USB_DIR}/infra1.run"], check=False, timeout=COMMAND_TIMEOUT)
        finally:
            first.exec(["pkill", "--signal=CONT", "--full", "[i]nstall.sh"])
        thread.join()
    assert refused.returncode == PREFLIGHT_FAILED, refused.stdout + refused.stderr
    assert (
        "quorum: without this member the cluster would lose its quorum: infra0 (10.0.0.6) is silent" in refused.stderr
    )
    assert difference(before, running.snapshot("infra1", times=True)) == []
    (failed,) = done
    assert failed.returncode == FAILED, failed.stdout + failed.stderr
    assert f'etcd keeps crashing: failed to verify flags: open sink "{NOWHERE}"' in failed.stderr
    assert "etcd is running with its previous configuration." in failed.stdout
    assert "rolled back: this host is as it was before" in failed.stderr
    # at once, not after a while
    first.exec([HEALTH, "--cluster"])
    assert writer.report.harm() == "", writer.report


@pytest.mark.long("test_rotate_ca.py restarts each member under the same writer")
def test_any_order_of_hosts(running: RunningCluster) -> None:
    """The leader first, which is the worst one; what the hosts skipped is made up for."""
    change = running.build_with_etcd_flags(**{"snapshot-count": "30000"})
    leader = running.leader()
    order = [leader, *sorted(set(running.hosts) - {leader}, reverse=True)]
    with running.background_writer() as writer:
        for name in order:
            done = running.run(change, name)
            assert re.search(r"\d-configure was skipped on this host, so this run includes it\.", done.stdout)
    assert writer.report.harm() == "", writer.report
    for name, host in running.hosts.items():
        assert "--snapshot-count=30000" in running.etcd_flags(name)
        host.exec([HEALTH, "--cluster"])


@pytest.mark.long("test_quorum.py has one that waits")
def test_all_hosts_at_once(running: RunningCluster) -> None:
    """One restarts after the other, or its preflight refuses as long as another one is away."""
    change = running.build_with_etcd_flags(**{"snapshot-count": "40000"})
    with running.background_writer() as writer:
        done = at_once([partial(running.run, change, name, expect=None) for name in running.hosts])
    assert writer.report.harm() == "", writer.report
    assert {each.returncode for each in done} <= {0, PREFLIGHT_FAILED}, [each.stdout + each.stderr for each in done]
    for name in running.hosts:
        running.run(change, name)
        assert "--snapshot-count=40000" in running.etcd_flags(name)


@pytest.mark.long("about the tests' own writer")
def test_the_writer_would_have_noticed(running: RunningCluster) -> None:
    """Without two members nobody takes a write; a key that is deleted is one that is lost."""
    hosts = [running.hosts["infra0"], running.hosts["infra1"]]
    with running.background_writer() as writer:
        time.sleep(1)
        for host in hosts:
            host.exec(["pkill", "-STOP", "--exact", "etcd"])
        time.sleep(12)
        for host in hosts:
            host.exec(["pkill", "-CONT", "--exact", "etcd"])
        time.sleep(5)
        words = (f"--endpoints={running.cluster.endpoint(2)}", "del", "--prefix", "writer/")
        etcdctl(running.session, running.cluster, *words, keys_of=running.hosts["infra2"])
    assert "acknowledged writes lost" in writer.report.harm()
    assert "ticks in which no endpoint took a write" in writer.report.harm()
