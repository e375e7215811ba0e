"""Uninstalling all hosts and reinstalling them from their last bundles, with their data and member IDs.

The tests share one cluster, and each depends on the previous ones.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.rig.session import at_once
from tests.support.e2e.clusters import USB_DIR, BuiltCluster
from tests.support.e2e.restore import (
    PREFLIGHT_FAILED,
    copy_snapshot_to_hosts,
    read_all_keys,
    read_member_ids,
    run_etcdctl,
    take_snapshot,
)
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, install_all

MOVED = "10.0.0.17"
MOVED_HOST_CHECKS = ("lock", "address")  # A test adds that address by hand, so no boot would assign it.
DATA_MOVED_BACK = re.compile(r"moved this member's previous data from \S+ back to /var/lib/etcd/member")

pytestmark = pytest.mark.long("tests/shell/test_uninstalled.py covers reinstalling with stubs")


@pytest.fixture(scope="module")
def running(run_one: Callable[[str], RunningCluster]) -> RunningCluster:
    """Start a one-member cluster and grow it to three."""
    running = run_one("returned")
    for name in ("infra1", "infra2", "infra0"):
        running.run(running.cluster, name)
    return running


def assert_installed_and_healthy(running: RunningCluster, change: BuiltCluster, name: str) -> None:
    running.hosts[name].exec([HEALTH, "--cluster", "--wait", "60"])
    assert "Already installed; nothing changed." in running.run(change, name).stdout


def uninstall_and_reinstall(running: RunningCluster, last: BuiltCluster, older: Mapping[str, str]) -> None:
    """Uninstall every host and reinstall ``last``. ``older`` maps hosts to earlier changes that they must reject."""
    keys, member_ids = read_all_keys(running), read_member_ids(running)
    for name, host in running.hosts.items():
        running.run_installed_script(name, "uninstall")
        host.codes.look_up(last.change_dir, name)
        assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    for name, change in older.items():
        refused = running.run(running.cluster.with_change(change), name, expect=PREFLIGHT_FAILED)
        message = (
            f"history: this bundle is for change {change}, but the newer change {last.change_name} has already run here"
        )
        assert message in refused.stderr, refused.stderr
        assert f"Run the bundle from change {last.change_name}, which restores the most recent data." in refused.stderr
    for name in running.hosts:
        result = running.run(last, name)
        assert DATA_MOVED_BACK.search(result.stdout), result.stdout
    at_once([partial(assert_installed_and_healthy, running, last, name) for name in running.hosts])
    assert (read_all_keys(running), read_member_ids(running)) == (keys, member_ids)
    assert len(member_ids) == len(running.hosts)


def test_added_members_can_be_reinstalled(running: RunningCluster) -> None:
    run_etcdctl(running, "put", "key", "after add")
    uninstall_and_reinstall(running, running.cluster, {})
    assert_clean(running.hosts.values())


def test_moved_member_can_be_reinstalled(running: RunningCluster) -> None:
    """The host keeps its previous address too, so that only the history check can reject the older bundle."""
    script = (
        "d=$(ip -o -4 addr show to 10.0.0.7 | awk '{ print $2 }'); "
        f"ip addr del 10.0.0.7/24 dev $d; ip addr add {MOVED}/24 dev $d; ip addr add 10.0.0.7/24 dev $d"
    )
    running.hosts["infra1"].exec(["sh", "-c", script])
    running.cluster.edit(
        hosts=[
            {"name": member.name, "address": MOVED if member.name == "infra1" else member.address}
            for member in running.cluster.hosts
        ]
    )
    change = running.cluster.replace_member("infra1")
    running.run(change, "infra1")
    at_once([partial(running.run, change, name) for name in ("infra0", "infra2")])
    run_etcdctl(running, "put", "key", "after move")
    uninstall_and_reinstall(running, change, {"infra1": "2-add"})
    assert_clean(running.hosts.values(), ignored=MOVED_HOST_CHECKS)


def test_restored_cluster_is_reinstalled_with_its_data_since_the_restore(
    running: RunningCluster, tmp_path: Path
) -> None:
    file = take_snapshot(running, tmp_path)
    run_etcdctl(running, "put", "wrong", "yes")
    change = running.cluster.restore(file)
    copy_snapshot_to_hosts(running.hosts, file)
    at_once([partial(running.run, change, name, "stop") for name in running.hosts])
    install_all(change, running.hosts)
    run_etcdctl(running, "put", "right", "yes")
    for host in running.hosts.values():
        host.exec(["sh", "-c", f"rm {USB_DIR}/*.db"])
    uninstall_and_reinstall(running, change, {"infra0": "create", "infra1": "3-replace", "infra2": "2-add"})
    assert read_all_keys(running) == {"key": "after move", "right": "yes"}
    assert_clean(running.hosts.values(), ignored=MOVED_HOST_CHECKS)


def test_replaced_members_can_be_reinstalled(running: RunningCluster) -> None:
    """A reinstall from a ``replace`` bundle must not wait for a quorum or remove the member."""
    last = dict.fromkeys(running.hosts, running.cluster.with_change("4-restore"))
    for name in ("infra1", "infra2"):
        host = running.hosts[name]
        host.exec(["sh", "-c", "rm -rf /var/lib/etcd/member; kill -9 $(pgrep -x etcd)"])
        last[name] = running.cluster.replace_member(name)
        assert f"{name} is a voting member" in running.run(last[name], name).stdout
    run_etcdctl(running, "put", "key", "after replace")
    keys, member_ids = read_all_keys(running), read_member_ids(running)
    for name in ("infra1", "infra2", "infra0"):
        running.run_installed_script(name, "uninstall")
    for name, change in last.items():
        running.hosts[name].codes.look_up(change.change_dir, name)
        result = running.run(change, name)
        assert DATA_MOVED_BACK.search(result.stdout), result.stdout
    at_once([partial(assert_installed_and_healthy, running, change, name) for name, change in last.items()])
    assert (read_all_keys(running), read_member_ids(running)) == (keys, member_ids)
    assert_clean(running.hosts.values(), ignored=MOVED_HOST_CHECKS)
