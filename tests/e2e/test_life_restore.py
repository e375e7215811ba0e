"""Restoring a cluster from a snapshot, with faults injected into both the stop and the restore runs."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import etcd_image
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import run_bundle
from tests.support.e2e.fault_recovery import cut_power, kill_installer, run_bundle_with_faults
from tests.support.e2e.restore import (
    copy_snapshot_to_hosts,
    read_all_keys,
    read_member_ids,
    read_revision,
    run_etcdctl,
    take_snapshot,
)
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean

pytestmark = pytest.mark.long("test_restore.py restores a cluster, and tests/shell injects faults at each step")

DATA = "/var/lib/etcd"
COUNT = 50


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("restored")


def read_database_status(database: Path) -> dict[str, Any]:
    """Return etcdutl's status of a member's database."""
    result = run([etcd_image.programs() / "usr/bin/etcdutl", "snapshot", "status", "-w", "json", database])
    status: dict[str, Any] = json.loads(result.stdout)
    return status


def check_data_intact(host: Host, scratch: Path) -> int:
    """Assert that the member's data is complete, and return its revision, or 0 if there is no data."""
    if host.exec(["test", "-e", f"{DATA}/member"], check=False).returncode:
        assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
        return 0
    assert host.exec(["sh", "-c", f"ls {DATA}/member/wal/*.wal"]).stdout
    scratch.write_bytes(host.path(f"{DATA}/member/snap/db").read_bytes())
    status = read_database_status(scratch)
    assert status["totalKey"] >= COUNT, status
    return int(status["revision"])


def test_restore_survives_faults_and_keeps_the_previous_data(running: RunningCluster, tmp_path: Path) -> None:
    for number in range(COUNT):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before, old_ids = read_all_keys(running), read_member_ids(running)
    file = take_snapshot(running, tmp_path)
    run_etcdctl(running, "put", "later", "yes")
    last_revision = read_revision(running)
    change = running.cluster.restore(file)
    copy_snapshot_to_hosts(running.hosts, file)
    scratch = tmp_path / "scratch"
    # The second member to be restored passes through both phases: waiting for a quorum, and serving.
    for args, faulty_name in ((("stop",), "infra0"), ((), "infra1")):
        for name, host in running.hosts.items():
            if name != faulty_name:
                run_bundle(host, change.bundle(name), *args)
                continue
            # Network outages are left out: a restore only checks that the other members are stopped.
            fault_points = run_bundle_with_faults(
                host,
                change.bundle(name),
                *args,
                faults=(kill_installer, cut_power),
                check_host=lambda faulted_host: check_data_intact(faulted_host, scratch),
            )
            print(f"{name} {args}: {len(fault_points)} faults\n  " + "\n  ".join(fault_points))
            assert fault_points
            if args:
                assert check_data_intact(host, scratch) >= last_revision
                assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    for name, host in running.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "120"], timeout=150)
        assert "Already installed; nothing changed." in run_bundle(host, change.bundle(name)).stdout
        # Writes made after the snapshot are still in the data that was moved aside.
        moved_dirs = host.exec(["sh", "-c", f"ls -d {DATA}/member.bundlegen-*"]).stdout.split()
        assert (
            max(read_database_status(host.path(f"{moved_dir}/snap/db"))["revision"] for moved_dir in moved_dirs)
            >= last_revision
        )
        print(f"{name}: {moved_dirs}")
        assert host.exec(["ls", "-A", DATA]).stdout.count("member") == 1 + len(moved_dirs)
    assert [read_all_keys(running, index) for index in range(3)] == [before] * 3
    assert not set(read_member_ids(running).values()) & set(old_ids.values())
    assert_clean(running.hosts.values())
