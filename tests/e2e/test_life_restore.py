"""A cluster begins anew from a snapshot while every run, of both halves, is struck down again and again."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import run_bundle
from tests.support.e2e.fault_recovery import cut_power, kill_installer, run_bundle_with_faults
from tests.support.e2e.restore import copy_snapshot_to_hosts as carry_snapshot
from tests.support.e2e.restore import read_all_keys, read_member_ids, read_revision, run_etcdctl, take_snapshot
from tests.support.e2e.running_cluster import HEALTH, RunningCluster

pytestmark = pytest.mark.long("takes the better part of an hour; tests/shell kills at each step")

DATA = "/var/lib/etcd"
COUNT = 50


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("restored")


def status(database: Path) -> dict[str, Any]:
    """What etcd's own tool says of a member's database."""
    told = run([images.etcd_programs() / "usr/bin/etcdutl", "snapshot", "status", "-w", "json", database])
    found: dict[str, Any] = json.loads(told.stdout)
    return found


def whole(host: Host, scratch: Path) -> int:
    """The revision of the data that etcd would start with; 0 where there is none. Nothing of it is missing."""
    if host.exec(["test", "-e", f"{DATA}/member"], check=False).returncode:
        assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
        return 0
    assert host.exec(["sh", "-c", f"ls {DATA}/member/wal/*.wal"]).stdout
    scratch.write_bytes(host.path(f"{DATA}/member/snap/db").read_bytes())
    told = status(scratch)
    assert told["totalKey"] >= COUNT, told
    return int(told["revision"])


def test_both_halves(running: RunningCluster, tmp_path: Path) -> None:
    for number in range(COUNT):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before, old = read_all_keys(running), read_member_ids(running)
    file = take_snapshot(running, tmp_path)
    run_etcdctl(running, "put", "later", "yes")
    reached = read_revision(running)
    change = running.cluster.restore(file)
    carry_snapshot(running.hosts, file)
    scratch = tmp_path / "scratch"
    for words in (("stop",), ()):
        for name, host in running.hosts.items():
            # nothing is asked of others but whether they are stopped: cut off, a run gets through
            points = run_bundle_with_faults(
                host,
                change.bundle(name),
                *words,
                strikes=(kill_installer, cut_power),
                look=lambda each: whole(each, scratch),
            )
            print(f"{name} {words}: struck {len(points)} times\n  " + "\n  ".join(points))
            assert points
            if words:
                assert whole(host, scratch) >= reached
                assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    for name, host in running.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "120"], timeout=150)
        assert "Already installed; nothing changed." in run_bundle(host, change.bundle(name)).stdout
        # what was written after the snapshot is there still, beside
        asides = host.exec(["sh", "-c", f"ls -d {DATA}/member.bundlegen-*"]).stdout.split()
        assert max(status(host.path(f"{aside}/snap/db"))["revision"] for aside in asides) >= reached
        print(f"{name}: {asides}")
        assert host.exec(["ls", "-A", DATA]).stdout.count("member") == 1 + len(asides)
    assert [read_all_keys(running, index) for index in range(3)] == [before] * 3
    assert not set(read_member_ids(running).values()) & set(old.values())
