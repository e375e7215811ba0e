"""Adding, replacing and removing members under a write load, with faults injected into the runs.

The tests share one cluster, and each depends on the previous ones.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Report, Writer, keys_of
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import (
    BuiltCluster,
    ClusterHost,
    copy_bundle_to_host,
    etcdctl,
    run_bundle,
)
from tests.support.e2e.fault_recovery import INJECTED_FAULTS, InjectedFault, kill_installer, run_bundle_with_faults
from tests.support.e2e.running_cluster import HEALTH, assert_clean

pytestmark = pytest.mark.long("tests/shell injects faults at each step")

PREFLIGHT_FAILED = 11
ACCEPTED_STATUSES = {0, PREFLIGHT_FAILED}
ADDRESSES = {f"infra{number}": f"10.0.0.{6 + number}" for number in range(5)}
DATA = "/var/lib/etcd"
OUTPUT_FILE = "/root/output"
ELECTION_TICKS = 50  # The number of writer ticks that a leader election may take.


@dataclass
class HostPool:
    """Five hosts, some of which are members of the cluster."""

    cluster: BuiltCluster
    hosts: dict[str, Host]
    session: Session
    credentials: Path

    def set_spec_hosts(self, members: dict[str, str]) -> None:
        """Set the hosts of the specification from a mapping of names to addresses."""
        self.cluster.edit(hosts=[{"name": name, "address": address} for name, address in members.items()])
        self.cluster = BuiltCluster(
            self.cluster.name,
            self.cluster.directory,
            tuple(ClusterHost(name, address) for name, address in members.items()),
            self.cluster.client_port,
            self.cluster.change_name,
        )

    def spec_hosts(self) -> dict[str, str]:
        return {member.name: member.address for member in self.cluster.hosts}

    def query(self, via: str, *args: str) -> Any:
        """Run etcdctl against the member on ``via``, and return its JSON output."""
        endpoint = f"https://{self.spec_hosts()[via]}:2379"
        output = etcdctl(self.session, self.cluster, "--endpoints", endpoint, *args, "--write-out=json",
                       keys_of=self.hosts[via])  # fmt: skip
        return json.loads(output)

    def members(self, via: str) -> dict[str, dict[str, Any]]:
        """Return the members by name, and assert that there are no duplicates or learners."""
        listing = self.query(via, "member", "list")["members"]
        members = {member.get("name", "unborn"): member for member in listing}
        assert len(members) == len(listing), listing
        assert not any(member.get("isLearner") for member in listing), listing
        return members

    def leader(self, via: str) -> str:
        leader_id = self.query(via, "endpoint", "status")[0]["Status"]["leader"]
        return next(name for name, member in self.members(via).items() if member["ID"] == leader_id)

    @contextmanager
    def assert_no_lost_writes(self, label: str, via: list[str], idle: int = 0) -> Iterator[None]:
        """Write through the hosts ``via`` during the block, allowing ``idle`` ticks without a successful write."""
        endpoints = [f"https://{self.spec_hosts()[name]}:2379" for name in via]
        with Writer(self.session, endpoints, self.credentials) as writer:
            yield
        report: Report = writer.report
        print(f"{label}: {report.acknowledged} acknowledged, {len(report.lost)} lost, {len(report.idle)} idle ticks, "
              f"slowest {report.slowest} s")  # fmt: skip
        assert report.lost == [], report
        assert len(report.idle) <= idle, report

    def assert_healthy(self) -> None:
        """Assert that the hosts in the specification are healthy and are exactly the members."""
        for name in self.spec_hosts():
            self.hosts[name].exec([HEALTH, "--cluster", "--wait", "120"], timeout=150)
        assert set(self.members(next(iter(self.spec_hosts())))) == set(self.spec_hosts())

    def finish_change(self) -> None:
        """Run every bundle of the change, even if it has already run, and import the receipts."""
        bundles = sorted(self.cluster.change_dir.glob("*.run"))
        for bundle in bundles:
            run_bundle(self.hosts[bundle.stem], bundle)
        self.cluster.import_receipts({bundle.stem: self.hosts[bundle.stem] for bundle in bundles})
        self.assert_healthy()

    def run_with_faults(self, name: str, *faults: InjectedFault) -> None:
        """Run a host's bundle with injected faults until it succeeds."""
        fault_points = run_bundle_with_faults(
            self.hosts[name], self.cluster.bundle(name), faults=faults or INJECTED_FAULTS
        )
        print(f"{self.cluster.change_name} on {name}: {len(fault_points)} faults\n  " + "\n  ".join(fault_points))
        assert fault_points

    def run_in_parallel(self, *names: str) -> dict[str, int]:
        """Start the bundles of these hosts at the same time, and return their exit statuses."""
        runs = {}
        for name in names:
            remote_path = copy_bundle_to_host(self.hosts[name], self.cluster.bundle(name))
            argv = ["sh", "-c", f"exec sh {remote_path} > {OUTPUT_FILE} 2>&1"]
            runs[name] = self.hosts[name].start(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        codes = {name: run.wait(timeout=400) for name, run in runs.items()}
        print(f"{self.cluster.change_name} at once: {codes}")
        output = "\n".join(self.hosts[name].read(OUTPUT_FILE) for name in names)
        assert set(codes.values()) <= ACCEPTED_STATUSES, output
        assert 0 in codes.values(), output
        return codes


@pytest.fixture(scope="module")
def pool(
    session: Session,
    layers: tuple[Path, ...],
    archives: tuple[Path, ...],
    kubernetes_version: str,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[HostPool]:
    specs = [HostSpec(name, (f"{address}/24",)) for name, address in ADDRESSES.items()]
    booted = session.boot(specs, layers, archives)
    hosts = {host.name: host for host in booted}
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    directory = tmp_path_factory.mktemp("life")
    cluster = BuiltCluster.make(directory, "life", kubernetes_version, [ADDRESSES["infra0"]], pki=pki)
    run_bundle(hosts["infra0"], cluster.bundle(0))
    yield HostPool(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))
    session.discard(booted)


def add_members(pool: HostPool, *names: str, with_faults: bool = False) -> None:
    """Add members by starting their bundles in parallel, and then rerunning those that refused."""
    before = list(pool.spec_hosts())
    pool.set_spec_hosts(pool.spec_hosts() | {name: ADDRESSES[name] for name in names})
    pool.cluster = pool.cluster.build_next()
    with pool.assert_no_lost_writes(f"{len(before)} become {len(before) + len(names)}", before):
        codes = pool.run_in_parallel(*names)
        for name, code in codes.items():
            if code and with_faults:
                pool.run_with_faults(name)
            elif code:
                run_bundle(pool.hosts[name], pool.cluster.bundle(name))
        pool.finish_change()


def test_one_member_grows_to_three(pool: HostPool) -> None:
    add_members(pool, "infra1", "infra2", with_faults=True)


def test_three_members_grow_to_five(pool: HostPool) -> None:
    add_members(pool, "infra3", "infra4")


def test_two_dead_members_must_be_removed_and_added_again(pool: HostPool) -> None:
    """etcd accepts no new member while another one is down, so ``replace`` refuses."""
    ids = {name: member["ID"] for name, member in pool.members("infra0").items()}
    remaining = ["infra0", "infra1", "infra2"]
    with pool.assert_no_lost_writes("two dead of five", remaining, ELECTION_TICKS):
        for name in ("infra3", "infra4"):
            pool.hosts[name].power_off()
        early = pool.cluster.replace_member("infra3")
        pool.hosts["infra3"].reset()
        refused = run_bundle(pool.hosts["infra3"], early.bundle("infra3"), expect=PREFLIGHT_FAILED)
        assert "infra4 (10.0.0.10) does not respond" in refused.stderr
        assert "bundlegen diagnose" in refused.stderr
        run_bundlegen(pool.cluster.directory, "withdraw", "cluster.yaml")
        pool.set_spec_hosts({name: ADDRESSES[name] for name in remaining})
        pool.cluster = pool.cluster.build_next("--by", "infra0")
        pool.run_with_faults("infra0", kill_installer)
        assert {name: member["ID"] for name, member in pool.members("infra0").items()} == {
            name: ids[name] for name in remaining
        }
        pool.finish_change()
    pool.hosts["infra4"].reset()
    add_members(pool, "infra3", "infra4")
    assert_clean(pool.hosts[member] for member in pool.spec_hosts())


def test_five_members_shrink_to_three_when_the_leader_leaves(pool: HostPool) -> None:
    leader = pool.leader("infra0")
    if leader not in ("infra3", "infra4"):
        target_id = pool.members("infra0")["infra4"]["ID"]
        endpoint = f"--endpoints=https://{ADDRESSES[leader]}:2379"
        etcdctl(pool.session, pool.cluster, endpoint, "move-leader", f"{target_id:x}", keys_of=pool.hosts["infra0"])
        leader = "infra4"
    assert pool.leader("infra0") == leader
    remaining = ["infra0", "infra1", "infra2"]
    pool.set_spec_hosts({name: ADDRESSES[name] for name in remaining})
    pool.cluster = pool.cluster.build_next()
    with pool.assert_no_lost_writes("five become three, the leader leaves", remaining, ELECTION_TICKS):
        for name in ("infra3", "infra4"):
            if name == leader:
                pool.run_with_faults(name)
            else:
                run_bundle(pool.hosts[name], pool.cluster.bundle(name))
        pool.finish_change()


def test_removed_host_cannot_rejoin_with_its_old_data_and_bundle(pool: HostPool) -> None:
    removed_host = pool.hosts["infra4"]
    added = [path.name for path in pool.cluster.change_dir.parent.glob("*-add")][-1]
    # The removal moved the member's data aside.
    aside = removed_host.exec(["sh", "-c", f"ls -d {DATA}.bundlegen-*"]).stdout.split()
    assert aside
    with pool.assert_no_lost_writes("old data started again", list(pool.spec_hosts())):
        removed_host.exec(["sh", "-c", f"rm -rf {DATA} && cp -a {aside[-1]} {DATA}"])
        old = pool.cluster.with_change(added).bundle("infra4")
        refused = run_bundle(removed_host, old, expect=None)
        assert refused.returncode not in (0, 1), refused.stdout + refused.stderr
        print(refused.stderr.splitlines()[-3:])
        assert removed_host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
        removed_host.exec(["rm", "-rf", DATA])
        pool.assert_healthy()


@pytest.mark.parametrize(
    ("name", "scenario"),
    [("infra1", "machine"), ("infra2", "moved"), ("infra2", "back, without data")],
)
def test_replace_recovers_each_kind_of_loss(pool: HostPool, name: str, scenario: str) -> None:
    """test_replace.py covers a lost disk at the same address."""
    host, others = pool.hosts[name], [other for other in pool.spec_hosts() if other != name]
    old_id, was_leader = pool.members(others[0])[name]["ID"], pool.leader(others[0]) == name
    address = {"moved": "10.0.0.30", "back, without data": ADDRESSES[name]}.get(scenario, pool.spec_hosts()[name])
    with pool.assert_no_lost_writes(
        f"{name}, {scenario}, {'the leader' if was_leader else 'a follower'}", others, ELECTION_TICKS
    ):
        if address != pool.spec_hosts()[name]:
            before = pool.spec_hosts()[name]
            pool.set_spec_hosts(pool.spec_hosts() | {name: address})
            host.spec = HostSpec(name, (f"{address}/24",), host.spec.machine)
            host.exec(["ip", "address", "delete", f"{before}/24", "dev", "host0"])
            host.power_off()
            host.boot()
        if scenario == "back, without data":
            host.exec(["sh", "-c", f"kill -9 $(pgrep -x etcd); rm -rf {DATA}/member"])
        elif scenario == "machine":
            host.spec = HostSpec(name, host.spec.addresses, "another")
            host.reset()
        pool.cluster = pool.cluster.replace_member(name)
        pool.run_with_faults(name)
        pool.finish_change()
    member = pool.members(others[0])[name]
    assert (member["ID"] == old_id) == (scenario == "moved")
    assert member["peerURLs"] == [f"https://{address}:2380"]
    assert_clean(pool.hosts[member] for member in pool.spec_hosts())


def test_replace_refuses_while_another_member_hangs(pool: HostPool) -> None:
    """With one member lost and another one hanging, a removal would break the quorum."""
    pool.hosts["infra2"].exec(["sh", "-c", f"rm -rf {DATA}/member; kill -9 $(pgrep -x etcd)"])
    pool.cluster = pool.cluster.replace_member("infra2")
    before = pool.members("infra0")
    hung = pool.hosts["infra1"]
    hung.exec(["pkill", "-STOP", "-x", "etcd"])
    try:
        refused = run_bundle(pool.hosts["infra2"], pool.cluster.bundle("infra2"), expect=PREFLIGHT_FAILED)
    finally:
        hung.exec(["pkill", "-CONT", "-x", "etcd"])
    print(refused.stderr[-600:])
    assert "infra1" in refused.stderr
    assert pool.members("infra0") == before
    # A slow member must not be mistaken for the lost one.
    slow = "while :; do pkill -STOP -x etcd; sleep 0.3; pkill -CONT -x etcd; sleep 0.3; done"
    process = hung.start(["timeout", "--foreground", "300", "sh", "-c", slow])
    try:
        result = run_bundle(pool.hosts["infra2"], pool.cluster.bundle("infra2"), expect=None)
        assert result.returncode in ACCEPTED_STATUSES, result.stdout + result.stderr
        print(f"with a slow member: exit {result.returncode}")
    finally:
        process.kill()
        process.wait()
        hung.exec(["pkill", "-CONT", "-x", "etcd"], check=False)
    listing = pool.query("infra0", "member", "list")["members"]
    assert {member.get("name"): member["ID"] for member in listing}["infra1"] == before["infra1"]["ID"]
    # If the run above refused, it succeeds now.
    pool.finish_change()
    assert_clean(pool.hosts[member] for member in pool.spec_hosts())
