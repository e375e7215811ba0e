"""Maintenance and a clean shutdown of the leader, on three real members. test_maintain.py has the longer cases."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.e2e.rig.host import Host
from tests.support.e2e.running_cluster import HEALTH, RunningCluster
from tests.support.e2e.shutdown import shut_down, stop_network_at_shutdown

MAINTAIN = "/usr/local/sbin/bundlegen-maintain"
ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("cared")


def count_log_lines(hosts: list[Host], text: str) -> int:
    return sum(log.read_text().count(text) for host in hosts for log in host.path("/var/log/pods").glob("*/etcd/*.log"))


@pytest.mark.long("needs its own cluster; tests/shell/test_maintenance.py covers the lock and the quorum")
def test_maintenance_of_the_leader_hands_over_defragments_and_leaves_no_lock(running: RunningCluster) -> None:
    """Another member's run was killed long ago, and left its claim behind."""
    other, _, leader = (running.hosts[name] for name in running.hosts_leader_last())
    other.exec([ETCDCTL, "role", "add", f"bundlegen-lock-maintenance-1700000000.1.1-{other.name}"])
    with running.background_writer() as writer:
        leader.exec([MAINTAIN], timeout=300)
    assert writer.report.lost == []
    assert running.leader() != leader.name
    assert count_log_lines([leader], "finished defragmenting directory") == 1
    assert other.exec([ETCDCTL, "role", "list"]).stdout == ""


@pytest.mark.long("needs its own cluster; tests/shell/test_reboot.py covers the quorum and the shutdown")
def test_leader_is_ready_to_reboot_and_hands_over_before_its_network_goes_down(running: RunningCluster) -> None:
    *others, leader = (running.hosts[name] for name in running.hosts_leader_last())
    stop_network_at_shutdown(leader)
    leader.exec([HEALTH, "--before-reboot", "--no-hash"])
    handovers = count_log_lines(others, "received MsgTimeoutNow")
    shut_down(leader)
    assert count_log_lines(others, "received MsgTimeoutNow") > handovers
    assert others[0].exec([ETCDCTL, "role", "list"]).stdout.startswith("bundlegen-lock-rebooting-")
