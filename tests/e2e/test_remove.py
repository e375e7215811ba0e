"""Removing the leader and an unreachable member under a continuous write load."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.rig.writer import Writer
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.running_cluster import HEALTH, KILL_INSTALLER_SCRIPT, RunningCluster

PREFLIGHT_FAILED = 11
RECEIPTS = "/var/lib/bundlegen/shrunk/receipts"


@pytest.fixture(scope="module")
def running(run_three: Callable[..., RunningCluster]) -> RunningCluster:
    return run_three("shrunk", manifest="rendered")


def query(running: RunningCluster, *args: str) -> Any:
    output = etcdctl(
        running.session,
        running.cluster,
        *("--endpoints", running.cluster.endpoint(0), *args, "--write-out=json"),
        keys_of=running.hosts["infra0"],
    )
    return json.loads(output)


def member_names(running: RunningCluster) -> list[str]:
    return sorted(member["name"] for member in query(running, "member", "list")["members"])


def move_leader(running: RunningCluster, name: str) -> None:
    """Make the member on ``name`` the leader."""
    member_id = next(member["ID"] for member in query(running, "member", "list")["members"] if member["name"] == name)
    if query(running, "endpoint", "status")[0]["Status"]["leader"] != member_id:
        endpoints = ("--endpoints", running.cluster.endpoints)
        args = (*endpoints, "move-leader", f"{member_id:x}")
        etcdctl(running.session, running.cluster, *args, keys_of=running.hosts["infra0"], check=False)
    assert query(running, "endpoint", "status")[0]["Status"]["leader"] == member_id


def build_removal(running: RunningCluster, host: str, *args: str) -> BuiltCluster:
    file: Path = running.cluster.directory / "cluster.yaml"
    spec = yaml.safe_load(file.read_text())
    spec["hosts"] = [member for member in spec["hosts"] if member["name"] != host]
    file.write_text(yaml.safe_dump(spec, sort_keys=False))
    return running.cluster.build_next(*args)


def test_removal_of_the_leader_resumes_after_a_kill_and_cleans_the_host(running: RunningCluster) -> None:
    change = build_removal(running, "infra1")
    assert change.change_name == "2-remove"
    leaving = running.hosts["infra1"]
    move_leader(running, "infra1")
    remote_path = leaving.put(change.bundle("infra1"), "/root/stick/")
    with Writer(running.session, [running.cluster.endpoint(0)], running.credentials) as writer:
        script = (
            f"sh {remote_path} > /root/output 2>&1 & "
            f"until grep -q 'is no longer a member' /root/output; do sleep 0.02; done; {KILL_INSTALLER_SCRIPT}"
        )
        leaving.exec(["bash", "-c", script], check=False, timeout=120)
        assert member_names(running) == ["infra0", "infra2"]
        result = run_bundle(leaving, change.bundle("infra1"))
        assert "Done: the changes were undone on this host." in result.stdout
        for name in ("infra0", "infra2"):
            run_bundle(running.hosts[name], change.bundle(name))
    print(f"the leader leaves: {writer.report}")
    assert writer.report.lost == [], writer.report
    print(f"idle ticks: {len(writer.report.idle)}")
    running.hosts["infra0"].exec([HEALTH, "--cluster", "--wait", "60"])
    assert '"outcome": "removed"' in sorted(leaving.path(RECEIPTS).glob("*.json"))[-1].read_text()
    assert leaving.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    assert not leaving.path("/etc/kubernetes/manifests/etcd.yaml").exists()
    rerun = run_bundle(leaving, change.bundle("infra1"))
    assert "Already removed; nothing changed" in rerun.stdout


@pytest.mark.long("tests/shell/test_members.py covers removing an unreachable host")
def test_another_member_removes_a_host_only_once_it_is_unreachable(run_three: Callable[..., RunningCluster]) -> None:
    """The removed host does no harm when it boots again."""
    running = run_three("gone", manifest="rendered")
    change = build_removal(running, "infra2", "--by", "infra0")
    assert change.change_name == "2-remove"
    assert sorted(path.name for path in change.change_dir.glob("*.run")) == ["infra0.run", "infra1.run"]
    refused = run_bundle(running.hosts["infra0"], change.bundle("infra0"), expect=PREFLIGHT_FAILED)
    assert "gone: these members still respond, so they cannot be removed" in refused.stderr
    assert "infra2 (10.0.0.8)" in refused.stderr
    move_leader(running, "infra0")
    running.hosts["infra2"].power_off()
    pids = running.hosts["infra1"].exec(["pgrep", "-x", "etcd|kubelet"]).stdout
    endpoints = running.cluster.endpoints.split(",")[:2]
    with Writer(running.session, endpoints, running.credentials) as writer:
        result = run_bundle(running.hosts["infra0"], change.bundle("infra0"))
        assert "infra2 is no longer a member" in result.stdout
        assert member_names(running) == ["infra0", "infra1"]
        health = running.hosts["infra1"].exec([HEALTH], check=False)
        assert "etcd does not list the peer URL of: infra2" in health.stdout
        run_bundle(running.hosts["infra1"], change.bundle("infra1"))
        running.hosts["infra2"].boot()
        running.hosts["infra2"].exec([HEALTH, "--wait", "3"], check=False)
        for name in ("infra0", "infra1"):
            running.hosts[name].exec([HEALTH, "--cluster", "--wait", "60"])
    print(f"unreachable host: {writer.report}")
    assert writer.report.lost == [], writer.report
    # Idle ticks are allowed, because etcd may change its leader when it drops the connections to a dead host.
    print(f"idle ticks: {len(writer.report.idle)}")
    assert member_names(running) == ["infra0", "infra1"]
    assert running.hosts["infra1"].exec(["pgrep", "-x", "etcd|kubelet"]).stdout == pids
    assert "Already installed; nothing changed." in run_bundle(running.hosts["infra0"], change.bundle("infra0")).stdout
