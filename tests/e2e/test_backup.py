"""Scheduled and manual snapshots on a real host, verified with etcd's own tools."""

from __future__ import annotations

import json
import random
import shlex
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from tests.e2e.rig import etcd_image, images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import HEALTH
from tests.support.shell.hints import read_report_file

pytestmark = pytest.mark.long("tests/shell/test_backup.py and test_snapshot.py cover snapshots with stubs")


BACKUP_DIR = "/srv/snapshots"
OUTPUT_DIR = "/root/taken"
TIMER = "bundlegen-snapshot.timer"


def test_timer_is_enabled_and_its_service_keeps_the_newest_snapshots(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]
) -> None:
    # The test starts the service itself. A run by the timer would replace the snapshots that it compares.
    schedule = f"{datetime.now(UTC) + timedelta(hours=12):%H:%M} UTC"
    backup = {"schedule": schedule, "keep": 2, "directory": BACKUP_DIR}
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = make_cluster("kept", addresses=("10.0.0.6",), backup=backup, pki=pki)
    (host,) = boot(cluster)
    run_bundle(host, cluster.bundle(0))
    assert host.exec(["systemctl", "is-enabled", TIMER]).stdout == "enabled\n"
    assert host.exec(["systemctl", "is-active", TIMER]).stdout == "active\n"
    seen: set[str] = set()
    for _ in range(3):
        host.exec(["systemctl", "start", "bundlegen-snapshot.service"])
        seen |= set(host.exec(["ls", BACKUP_DIR]).stdout.split())
        time.sleep(1.1)
    kept = host.exec(["ls", BACKUP_DIR]).stdout.split()
    assert len(seen) >= 3
    assert kept == sorted(seen)[-2:]
    output = host.exec([HEALTH]).stdout
    assert "the newest snapshot is 0 min old" in output
    without_backup = cluster.edit_and_build(backup=False)
    result = run_bundle(host, without_backup.bundle(0))
    assert f"disable --now {TIMER}" in result.stdout
    assert host.exec(["systemctl", "is-enabled", TIMER], check=False).returncode != 0
    assert host.exec(["ls", BACKUP_DIR]).stdout.split() == kept
    run_bundle(host, without_backup.bundle(0), "rollback")
    assert host.exec(["systemctl", "is-active", TIMER]).stdout == "active\n"


MEGABYTES = 60


@dataclass(frozen=True)
class LargeMember:
    """A member with a large database. ``client`` is an etcdctl command line that connects to it."""

    cluster: BuiltCluster
    host: Host
    session: Session
    client: str

    def snapshot_argv(self, *args: str) -> list[str]:
        return ["bash", "/var/lib/bundlegen/large/bundle/install.sh", "snapshot", *args]

    def status(self, name: str) -> dict[str, Any]:
        """Return etcdutl's status of a snapshot on the host. Raises CommandError if it is corrupt."""
        tool = etcd_image.programs() / "usr/bin/etcdutl"
        result = self.session.run([tool, "snapshot", "status", "-w", "json", self.host.shared_path(name)])
        status: dict[str, Any] = json.loads(result.stdout)
        return status

    def read_raft_index(self) -> int:
        result = self.session.run(["bash", "-c", f"{self.client} endpoint status -w json"])
        return int(json.loads(result.stdout)[0]["Status"]["raftIndex"])

    def list_output_files(self) -> list[str]:
        return self.host.exec(["sh", "-c", f"ls -A {OUTPUT_DIR}"]).stdout.split()

    def snapshot_with_fault(self, fault: str, delay: float) -> int:
        """Take a snapshot, run the shell command ``fault`` after ``delay`` seconds, and return the exit status."""
        script = (
            f"{shlex.join(self.snapshot_argv('--output', f'{OUTPUT_DIR}/x.db'))} & sleep {delay:.2f}; {fault}; wait $!"
        )
        return self.host.exec(["bash", "-c", script], check=False, timeout=100).returncode

    def recover(self) -> None:
        """Restart kubelet to reset its restart backoff, and wait until etcd is healthy."""
        self.host.exec(["systemctl", "restart", "kubelet"])
        self.host.exec([HEALTH, "--wait", "60"])


@pytest.fixture(scope="module")
def large(make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session) -> LargeMember:
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = make_cluster("large", addresses=("10.0.0.7",), pki=pki)
    (host,) = boot(cluster)
    run_bundle(host, cluster.bundle(0))
    directory, binary = host.shared_path("/etc/kubernetes/pki/etcd"), images.etcd_programs() / "usr/bin/etcdctl"
    client = f"{binary} --cacert {directory}/ca.crt --cert {directory}/healthcheck-client.crt --key"
    client += f" {directory}/healthcheck-client.key --endpoints {cluster.endpoint(0)}"
    script = f"for i in $(seq {MEGABYTES}); do head -c 750000 /dev/urandom | base64 -w 0 | {client} put large/$i; done"
    session.run(["bash", "-c", script], timeout=300)
    host.exec(["mkdir", OUTPUT_DIR])
    return LargeMember(cluster, host, session, client)


def test_large_snapshot_matches_the_one_from_etcdctl(large: LargeMember) -> None:
    start = time.monotonic()
    result = large.host.exec(large.snapshot_argv("--output", "/root/own.db"), timeout=100)
    seconds = time.monotonic() - start
    assert "HTTP gateway" not in result.stderr, "a database of this size is saved with etcdctl"
    save_command = f"{large.client} snapshot save {large.host.shared_path('/root')}/theirs.db"
    large.session.run(["bash", "-c", save_command], timeout=100)
    actual, expected = (large.status(f"/root/{name}.db") for name in ("own", "theirs"))
    print(f"a snapshot of {actual['totalSize'] / 1e6:.0f} MB: {seconds:.1f} s; {actual}, {expected}")
    assert actual["totalSize"] > 900_000 * MEGABYTES
    fields = ("hash", "revision", "totalKey")
    assert [actual[field] for field in fields] == [expected[field] for field in fields]


def test_report_finds_the_position_in_a_wal_of_which_it_reads_only_the_end(large: LargeMember) -> None:
    run_bundlegen(large.cluster.directory, "report", "cluster.yaml")
    script = large.host.put(large.cluster.change_dir.parent / "report/report.run")
    before = large.read_raft_index()
    large.host.exec(["sh", script, "--", "--output", "/root"], timeout=100)
    data = read_report_file(large.host.path("/root/infra0.report.txt"), "large").data
    assert data is not None
    assert MEGABYTES < before <= data.index <= large.read_raft_index()


def test_interrupted_snapshot_never_leaves_an_incomplete_file(large: LargeMember) -> None:
    """Depends on the first test of the large member."""
    start = time.monotonic()
    large.host.exec(large.snapshot_argv("--output", f"{OUTPUT_DIR}/complete.db"))
    seconds, outcomes = time.monotonic() - start, Counter[str]()

    def check_outcome(fault_name: str, code: int) -> None:
        snapshots = [name for name in large.list_output_files() if name.endswith(".db") and not name.startswith(".")]
        assert set(snapshots) <= {"complete.db", "x.db"}
        for name in snapshots:
            # The directory may be a mount that is visible only inside the host.
            large.host.exec(["cp", f"{OUTPUT_DIR}/{name}", "/root/seen.db"])
            assert large.status("/root/seen.db")["totalKey"] > 0
        assert ("x.db" in snapshots) or code != 0
        outcomes[f"{fault_name}: {'complete' if 'x.db' in snapshots else 'no file'}"] += 1
        large.host.exec(["rm", "-f", f"{OUTPUT_DIR}/x.db"])

    for _ in range(40):
        check_outcome(
            "killed", large.snapshot_with_fault("kill -9 $!; pkill -9 -P $!", random.uniform(0, seconds * 1.1))
        )
    for _ in range(10):
        check_outcome("etcd killed", large.snapshot_with_fault("pkill -9 -x etcd", random.uniform(0.2, seconds)))
        large.recover()
    check_outcome("power", _snapshot_with_power_failure(large, random.uniform(0.2, seconds)))
    large.recover()
    # The next snapshot removes the temporary files of the killed runs.
    large.host.exec(large.snapshot_argv("--output", f"{OUTPUT_DIR}/x.db"))
    assert sorted(large.list_output_files()) == ["complete.db", "x.db"]
    large.host.exec(["rm", f"{OUTPUT_DIR}/x.db"])
    large.host.exec(["mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", OUTPUT_DIR])
    check_outcome(
        "disk filled meanwhile",
        large.snapshot_with_fault(f"head -c 390M /dev/zero > {OUTPUT_DIR}/fill", random.uniform(0.1, 0.5)),
    )
    assert large.list_output_files() == ["fill"]
    print(dict(outcomes))


def _snapshot_with_power_failure(large: LargeMember, delay: float) -> int:
    run = large.host.start(
        large.snapshot_argv("--output", f"{OUTPUT_DIR}/x.db"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    time.sleep(delay)
    large.host.power_off()
    run.wait()
    large.host.boot()
    return run.returncode
