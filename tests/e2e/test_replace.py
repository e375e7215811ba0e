"""Replacing a member that lost its disk, and moving one to a new address, under a write load."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
import yaml

from tests.e2e.rig.writer import TICK, Writer
from tests.support.e2e.clusters import etcdctl, run_bundle
from tests.support.e2e.running_cluster import HEALTH, KILL_INSTALLER_SCRIPT, RunningCluster, assert_clean

PREFLIGHT_FAILED = 11
DATA = "/var/lib/etcd"
ELECTION_SECONDS = 10  # The time that a leader election may take on a busy machine.


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("replaced")


def members(running: RunningCluster, via: int = 0) -> dict[str, dict[str, Any]]:
    argv = ("--endpoints", running.cluster.endpoint(via), "member", "list", "--write-out=json")
    output = etcdctl(running.session, running.cluster, *argv, keys_of=running.hosts["infra0"])
    return {member.get("name", "unborn"): member for member in json.loads(output)["members"]}


def assert_healthy(running: RunningCluster) -> None:
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "90"], timeout=120)


@pytest.mark.long("tests/shell/test_members.py covers a replacement with stubs")
def test_member_with_a_lost_disk_is_replaced_despite_a_kill(running: RunningCluster) -> None:
    """The bundle refuses while the member responds, and resumes when killed between the removal and the addition."""
    lost = running.hosts["infra1"]
    change = running.cluster.replace_member("infra1")
    assert change.change_name == "2-replace"
    assert sorted(path.name for path in change.change_dir.glob("*.run")) == ["infra1.run"]
    refused = run_bundle(lost, change.bundle("infra1"), expect=PREFLIGHT_FAILED)
    assert "replaceable: infra1 (10.0.0.7) still responds, so it is not considered lost" in refused.stderr
    old_id, was_leader = members(running)["infra1"]["ID"], running.leader() == "infra1"
    with running.background_writer() as writer:
        lost.exec(["sh", "-c", f"rm -rf {DATA}/member; kill -9 $(pgrep -x etcd)"])
        health = lost.exec([HEALTH], check=False)
        assert "bundlegen diagnose" in health.stdout
        remote_path = lost.put(change.bundle("infra1"), "/root/stick/")
        # Without the redirection, a background command would not get the new unlock code.
        script = (
            f"sh {remote_path} <&0 > /root/output 2>&1 & "
            f"until grep -q 'was removed from the cluster' /root/output; do sleep 0.02; done; {KILL_INSTALLER_SCRIPT}"
        )
        lost.exec(["bash", "-c", script], check=False, timeout=120)
        result = run_bundle(lost, change.bundle("infra1"))
        assert "was interrupted; resuming it" in result.stdout
        assert "infra1 is a voting member" in result.stdout
    print(f"a lost disk, {'of the leader' if was_leader else 'of a follower'}: {writer.report}")
    assert writer.report.lost == [], writer.report
    # Losing the leader causes an election.
    assert len(writer.report.idle) <= (ELECTION_SECONDS / TICK if was_leader else 0), writer.report
    current_members = members(running)
    assert sorted(current_members) == ["infra0", "infra1", "infra2"]
    assert current_members["infra1"]["ID"] != old_id
    assert_healthy(running)
    assert "Already installed; nothing changed." in run_bundle(lost, change.bundle("infra1")).stdout
    assert_clean(running.hosts.values())


@pytest.mark.long("tests/shell/test_members.py covers moving a member")
def test_moved_member_keeps_its_id_and_others_do_not_restart(running: RunningCluster) -> None:
    moving = running.hosts["infra2"]
    before = members(running)["infra2"]["ID"]
    file = running.cluster.directory / "cluster.yaml"
    spec = yaml.safe_load(file.read_text())
    spec["hosts"][2]["address"] = "10.0.0.18"
    file.write_text(yaml.safe_dump(spec, sort_keys=False))
    change = running.cluster.replace_member("infra2")
    assert sorted(path.name for path in change.change_dir.glob("*.run")) == ["infra0.run", "infra1.run", "infra2.run"]
    pids = {name: running.pids()[name] for name in ("infra0", "infra1")}
    was_leader = running.leader() == "infra2"
    # The writer leaves out the moving member, because it could not read back from the old address.
    with Writer(running.session, running.cluster.endpoints.split(",")[:2], running.credentials) as writer:
        script = (
            "d=$(ip -o -4 addr show to 10.0.0.8 | awk '{ print $2 }'); "
            "ip addr del 10.0.0.8/24 dev $d; ip addr add 10.0.0.18/24 dev $d"
        )
        moving.exec(["sh", "-c", script])
        result = run_bundle(moving, change.bundle("infra2"))
        assert "the peer URL of infra2 is now https://10.0.0.18:2380" in result.stdout
        for name in ("infra0", "infra1"):
            run_bundle(running.hosts[name], change.bundle(name))
    print(f"another address, {'of the leader' if was_leader else 'of a follower'}: {writer.report}")
    assert writer.report.lost == [], writer.report
    # Changing the leader's address causes an election.
    assert len(writer.report.idle) <= (ELECTION_SECONDS / TICK if was_leader else 0), writer.report
    current_members = members(running)
    assert (current_members["infra2"]["ID"], current_members["infra2"]["peerURLs"]) == (
        before,
        ["https://10.0.0.18:2380"],
    )
    assert {name: running.pids()[name] for name in ("infra0", "infra1")} == pids
    assert_healthy(replace(running, cluster=change))
    # The test has added the address by hand, so no boot would assign it.
    assert_clean(running.hosts.values(), ignored=("lock", "address"))
