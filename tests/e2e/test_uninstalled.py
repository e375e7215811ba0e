"""All hosts are uninstalled and come back, each with the bundle that was there last, with their data and identities."""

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
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all

MOVED = "10.0.0.17"
DATA_MOVED_BACK = re.compile(r"moved this member's previous data from \S+ back to /var/lib/etcd/member")

pytestmark = pytest.mark.long("tests/shell/test_uninstalled.py")


@pytest.fixture(scope="module")
def running(run_one: Callable[[str], RunningCluster]) -> RunningCluster:
    """One has become three."""
    begun = run_one("returned")
    for name in ("infra1", "infra2", "infra0"):
        begun.run(begun.cluster, name)
    return begun


def is_well(running: RunningCluster, change: BuiltCluster, name: str) -> None:
    running.hosts[name].exec([HEALTH, "--cluster", "--wait", "60"])
    assert "Already installed; nothing changed." in running.run(change, name).stdout


def come_back(running: RunningCluster, last: BuiltCluster, older: Mapping[str, str]) -> None:
    """All are uninstalled, one after the other, and come back; older: the change whose bundle a host refuses then."""
    held, known = read_all_keys(running), read_member_ids(running)
    for name, host in running.hosts.items():
        running.run_installed_script(name, "uninstall")
        assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    for name, change in older.items():
        refused = running.run(running.cluster.with_change(change), name, expect=PREFLIGHT_FAILED)
        said = (
            f"history: this bundle is for change {change}, but the newer change {last.change_name} has already run here"
        )
        assert said in refused.stderr, refused.stderr
        assert f"Run the bundle of change {last.change_name}, which brings back the newest data." in refused.stderr
    for name in running.hosts:
        done = running.run(last, name)
        assert DATA_MOVED_BACK.search(done.stdout), done.stdout
    at_once([partial(is_well, running, last, name) for name in running.hosts])
    assert (read_all_keys(running), read_member_ids(running)) == (held, known)
    assert len(known) == len(running.hosts)


def test_who_was_added(running: RunningCluster) -> None:
    run_etcdctl(running, "put", "key", "of three")
    come_back(running, running.cluster, {})


def test_who_has_moved(running: RunningCluster) -> None:
    """After the test above. The host has its former address still, so that the bundle for that would run there."""
    script = (
        "d=$(ip -o -4 addr show to 10.0.0.7 | awk '{ print $2 }'); "
        f"ip addr del 10.0.0.7/24 dev $d; ip addr add {MOVED}/24 dev $d; ip addr add 10.0.0.7/24 dev $d"
    )
    running.hosts["infra1"].exec(["sh", "-c", script])
    running.cluster.edit(
        hosts=[
            {"name": each.name, "address": MOVED if each.name == "infra1" else each.address}
            for each in running.cluster.hosts
        ]
    )
    change = running.cluster.replace_member("infra1")
    running.run(change, "infra1")
    at_once([partial(running.run, change, name) for name in ("infra0", "infra2")])
    run_etcdctl(running, "put", "key", "of one that has moved")
    come_back(running, change, {"infra1": "2-add"})


def test_what_was_restored(running: RunningCluster, tmp_path: Path) -> None:
    """After the tests above. Only what was written since the restore serves again, and what that began with."""
    file = take_snapshot(running, tmp_path)
    run_etcdctl(running, "put", "wrong", "yes")
    change = running.cluster.restore(file)
    copy_snapshot_to_hosts(running.hosts, file)
    at_once([partial(running.run, change, name, "stop") for name in running.hosts])
    install_all(change, running.hosts)
    run_etcdctl(running, "put", "right", "yes")
    for host in running.hosts.values():
        host.exec(["sh", "-c", f"rm {USB_DIR}/*.db"])
    come_back(running, change, {"infra0": "create", "infra1": "3-replace", "infra2": "2-add"})
    assert read_all_keys(running) == {"key": "of one that has moved", "right": "yes"}


def test_who_were_replaced(running: RunningCluster) -> None:
    """After the tests above. Each bundle of `replace` waits until the other member serves, so neither may leave."""
    last = dict.fromkeys(running.hosts, running.cluster.with_change("4-restore"))
    for name in ("infra1", "infra2"):
        host = running.hosts[name]
        host.exec(["sh", "-c", "rm -rf /var/lib/etcd/member; kill -9 $(pgrep -x etcd)"])
        last[name] = running.cluster.replace_member(name)
        assert f"{name} is a voting member" in running.run(last[name], name).stdout
    run_etcdctl(running, "put", "key", "of two that were replaced")
    held, known = read_all_keys(running), read_member_ids(running)
    for name in ("infra1", "infra2", "infra0"):
        running.run_installed_script(name, "uninstall")
    for name, change in last.items():
        done = running.run(change, name)
        assert DATA_MOVED_BACK.search(done.stdout), done.stdout
    at_once([partial(is_well, running, change, name) for name, change in last.items()])
    assert (read_all_keys(running), read_member_ids(running)) == (held, known)
