"""The manual's procedure that moves a member's data to its own disk, while a client writes."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.e2e.image_baking import attach_disk, create_loop_device
from tests.support.e2e.packer_builds import generate_ssh_key
from tests.support.e2e.running_cluster import HEALTH, RunningCluster
from tests.support.manual import read_code_blocks

pytestmark = pytest.mark.long("test_guard.py covers the guard, on which the procedure relies")

DATA = "/var/lib/etcd"
STOP, MOUNT, COPY, START = (
    block.text for block in read_code_blocks("routine-care.md", "Move the data to its own disk")
)


@pytest.fixture
def device(tmp_path: Path) -> Iterator[str]:
    disk = tmp_path / "disk.img"
    disk.touch()
    os.truncate(disk, 6 << 30)
    run(["mkfs.ext4", "-q", "-L", "etcd", disk])
    with create_loop_device(disk) as path:
        yield path


def run_step(host: Host, commands: str) -> int:
    result = host.exec(["bash", "-ec", commands], timeout=400, check=False)
    print(result.stdout, result.stderr)
    return result.returncode


def assert_kubelet_cannot_start(host: Host) -> None:
    """Start kubelet as a watchdog would. systemd keeps trying afterward."""
    assert host.exec(["systemctl", "restart", "kubelet"], check=False).returncode != 0


def read_member_id(host: Host) -> str:
    return host.exec(["bundlegen-etcdctl", "endpoint", "status"]).stdout.split(", ")[1]


def test_leader_moves_to_a_new_disk_although_kubelet_is_restarted_and_the_disk_fills_up(
    run_three: Callable[..., RunningCluster], device: str, tmp_path: Path
) -> None:
    key = generate_ssh_key(tmp_path / "signing-key")
    trust = {"signer": "ops", "signers": [f"ops {key.with_suffix('.pub').read_text().strip()}"]}
    running = run_three("prod-etcd", profile="cis", trust=trust, build_options=["--sign-key", str(key)])
    host = running.hosts[running.leader()]
    attach_disk(host, device, "etcd")
    identity = ["stat", "--format", "%U:%G %a", DATA]
    member_id, permissions = read_member_id(host), host.exec(identity).stdout
    with running.background_writer() as writer:
        assert run_step(host, STOP) == 0
        assert_kubelet_cannot_start(host)
        assert run_step(host, MOUNT) == 0
        host.exec(["fallocate", "--length", "7G", f"{DATA}/filler"], check=False)
        assert run_step(host, COPY) != 0
        assert_kubelet_cannot_start(host)
        host.exec(["rm", f"{DATA}/filler"])
        assert run_step(host, COPY) == 0
        assert run_step(host, START) == 0
        # A repeated step must not bring the outdated data back.
        assert run_step(host, COPY) != 0
        host.exec(["rm", "-r", f"{DATA}.old"])
    assert writer.report.lost == [], writer.report
    assert (read_member_id(host), host.exec(identity).stdout) == (member_id, permissions)
    assert host.exec(["findmnt", "-no", "SOURCE", "--target", f"{DATA}/member/wal"]).stdout == f"{device}\n"
    host.exec([HEALTH, "--cluster", "--full-hash"])
    # Test hosts mask the generator that reads /etc/fstab. In a container, it ignores labels and paths in /dev.
    host.exec(["rm", "/etc/systemd/system-generators/systemd-fstab-generator"])
    host.exec(["cp", "--archive", device, "/srv/device"])
    host.write("/etc/fstab", host.read("/etc/fstab").replace("LABEL=etcd", "/srv/device"))
    host.exec(["systemctl", "daemon-reload"])
    report = host.exec([HEALTH, "--before-reboot"]).stdout
    assert [line for line in report.splitlines() if "warning" in line and DATA in line] == []
