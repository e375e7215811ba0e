"""Growing a cluster from one member to three under a continuous write load."""

from __future__ import annotations

import json
from collections.abc import Callable
from subprocess import CompletedProcess

import pytest

from tests.e2e.rig.writer import Writer
from tests.support.e2e.clusters import USB_DIR, etcdctl, run_bundlegen
from tests.support.e2e.running_cluster import HEALTH, KILL_INSTALLER_SCRIPT, RunningCluster
from tests.support.e2e.site_preparation import has_received_snapshot

PREFLIGHT_FAILED = 11


class GrowingCluster(RunningCluster):
    """A running cluster whose current change adds two members."""

    def add(self, name: str, *args: str, expect: int | None = 0) -> CompletedProcess[str]:
        return self.run(self.cluster, name, *args, expect=expect)

    def learner_flags(self) -> dict[str, bool]:
        """Return whether each member is a learner, by name."""
        output = etcdctl(
            self.session,
            self.cluster,
            *("--endpoints", self.cluster.endpoint(0), "member", "list", "--write-out=json"),
            keys_of=self.hosts["infra0"],
        )
        return {
            member.get("name", member["peerURLs"][0]): member.get("isLearner", False)
            for member in json.loads(output)["members"]
        }

    def first_member_writer(self) -> Writer:
        return Writer(self.session, [self.cluster.endpoint(0)], self.credentials)


@pytest.fixture(scope="module")
def growing(run_one: Callable[[str], RunningCluster]) -> GrowingCluster:
    running = run_one("grown")
    return GrowingCluster(running.cluster, running.hosts, running.session, running.credentials)


@pytest.mark.long("test_host_keys.py adds a member under the same write load")
def test_members_join_in_order_without_lost_writes(growing: GrowingCluster) -> None:
    """A bundle refuses to run out of order, and resumes after it is killed."""
    assert growing.cluster.change_name == "2-add"
    run_bundlegen(["verify", str(growing.cluster.change_dir)], growing.cluster.directory)
    with growing.first_member_writer() as writer:
        early = growing.add("infra2", expect=PREFLIGHT_FAILED)
        assert "run the change on infra1 (10.0.0.7) next" in early.stderr
        result = growing.add("infra1")
        assert "infra1 is in the member list as a learner" in result.stdout
        assert "infra1 is a voting member" in result.stdout
        assert growing.learner_flags() == {"infra0": False, "infra1": False}
        health = growing.hosts["infra0"].exec([HEALTH])
        assert "member that is not in this bundle: infra1 (https://10.0.0.7:2380)" in health.stdout
        _kill_bundle_at(growing, "infra2", "is in the member list")
        rerun = growing.add("infra2")
        assert "was interrupted; resuming it" in rerun.stdout
        growing.add("infra0")
    print(f"adding two members: {writer.report}")
    assert writer.report.harm() == "", writer.report
    assert has_received_snapshot(growing.hosts["infra1"])
    assert growing.learner_flags() == {"infra0": False, "infra1": False, "infra2": False}
    for name, host in growing.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        assert "Already installed; nothing changed." in growing.add(name).stdout


@pytest.mark.long("tests/shell/test_killed.py covers the state after a rollback")
def test_rollback_removes_member_and_rerun_adds_it_again(growing: GrowingCluster) -> None:
    """Depends on the previous test."""
    host = growing.hosts["infra2"]
    growing.add("infra2", "rollback")
    assert growing.learner_flags() == {"infra0": False, "infra1": False}
    assert [path for path in ("pki", "manifests/etcd.yaml") if host.path(f"/etc/kubernetes/{path}").exists()] == []
    growing.add("infra2")
    host.exec([HEALTH, "--cluster", "--wait", "60"])


def _kill_bundle_at(growing: GrowingCluster, name: str, message: str) -> None:
    """Run a host's bundle and kill it as soon as it prints ``message``."""
    host = growing.hosts[name]
    remote_path = host.put(growing.cluster.bundle(name), f"{USB_DIR}/")
    wait = f"until grep -q '{message}' /root/output; do sleep 0.05; done"
    script = f"sh {remote_path} > /root/output 2>&1 & {wait}; {KILL_INSTALLER_SCRIPT}"
    host.exec(["bash", "-c", script], check=False, timeout=200)
