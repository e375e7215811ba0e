"""One member becomes three, one after the other, while a client writes without a pause."""

from __future__ import annotations

import json
from collections.abc import Callable
from subprocess import CompletedProcess

import pytest

from tests.e2e.rig.writer import Writer
from tests.support.e2e.clusters import USB_DIR, etcdctl, run_bundlegen
from tests.support.e2e.running_cluster import HEALTH, KILL_INSTALLER_SCRIPT, RunningCluster

PREFLIGHT_FAILED = 11


class Growing(RunningCluster):
    """Its cluster is that of three, with the bundles that make it so."""

    def add(self, name: str, *words: str, expect: int | None = 0) -> CompletedProcess[str]:
        return self.run(self.cluster, name, *words, expect=expect)

    def members(self) -> dict[str, bool]:
        """By name, as etcd lists them: is it a learner?"""
        told = etcdctl(
            self.session,
            self.cluster,
            *("--endpoints", self.cluster.endpoint(0), "member", "list", "--write-out=json"),
            keys_of=self.hosts["infra0"],
        )
        return {
            each.get("name", each["peerURLs"][0]): each.get("isLearner", False) for each in json.loads(told)["members"]
        }

    def writing(self) -> Writer:
        return Writer(self.session, [self.cluster.endpoint(0)], self.credentials)


@pytest.fixture(scope="module")
def growing(run_one: Callable[[str], RunningCluster]) -> Growing:
    begun = run_one("grown")
    return Growing(begun.cluster, begun.hosts, begun.session, begun.credentials)


def test_one_becomes_three(growing: Growing) -> None:
    """Out of order it is refused; killed, the same bundle goes on."""
    assert growing.cluster.change_name == "2-add"
    run_bundlegen(["verify", str(growing.cluster.change_dir)], growing.cluster.folder)
    with growing.writing() as writer:
        early = growing.add("infra2", expect=PREFLIGHT_FAILED)
        assert "run infra1.run on infra1 (10.0.0.7) next" in early.stderr
        done = growing.add("infra1")
        assert "infra1 is in the member list, as a learner" in done.stdout
        assert "infra1 is a voting member" in done.stdout
        assert growing.members() == {"infra0": False, "infra1": False}
        told = growing.hosts["infra0"].exec([HEALTH])
        assert "member that is not in this bundle: infra1 (https://10.0.0.7:2380)" in told.stdout
        _killed_at(growing, "infra2", "is in the member list")
        again = growing.add("infra2")
        assert "was interrupted; resuming it" in again.stdout
        growing.add("infra0")
    print(f"one becomes three: {writer.report}")
    assert writer.report.harm() == "", writer.report
    assert growing.members() == {"infra0": False, "infra1": False, "infra2": False}
    for name, host in growing.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        assert "Already installed; nothing changed." in growing.add(name).stdout


@pytest.mark.long("tests/shell/test_killed.py: what rollback leaves")
def test_taken_back(growing: Growing) -> None:
    """After the test above: it is no member any more, and then one again."""
    host = growing.hosts["infra2"]
    growing.add("infra2", "rollback")
    assert growing.members() == {"infra0": False, "infra1": False}
    assert [path for path in ("pki", "manifests/etcd.yaml") if host.path(f"/etc/kubernetes/{path}").exists()] == []
    growing.add("infra2")
    host.exec([HEALTH, "--cluster", "--wait", "60"])


def _killed_at(growing: Growing, name: str, words: str) -> None:
    """The run of this host's bundle is killed as soon as it says so."""
    host = growing.hosts[name]
    inside = host.put(growing.cluster.bundle(name), f"{USB_DIR}/")
    wait = f"until grep -q '{words}' /root/said; do sleep 0.05; done"
    script = f"sh {inside} > /root/said 2>&1 & {wait}; {KILL_INSTALLER_SCRIPT}"
    host.exec(["bash", "-c", script], check=False, timeout=200)
