"""The life of a member with binaries, under an enforcing SELinux and under fapolicyd.

The SELinux policy is Debian's, which is not RHEL's. The host is prepared only by what the preflight prints, as the
manual says. Each test continues with the machine that the previous test left.
"""

from __future__ import annotations

import base64
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from bundlegen import layout
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.keeper import Keeper
from tests.support.e2e.clusters import BuiltCluster
from tests.vm.rig import drives
from tests.vm.rig.bare_system import SUITE, WITH_FAPOLICYD, WITH_SELINUX
from tests.vm.rig.cluster import NAME, Client, build_cluster
from tests.vm.rig.machine import Machine
from tests.vm.rig.system_disk import SystemDisk


@dataclass(frozen=True)
class AccessControl:
    """A mechanism that restricts what runs on a host.

    Attributes:
        kernel_arguments: What turns it on.
        proof: A script that succeeds only while it is enforcing.
        remedy_count: The number of commands that the preflight prints for it.
    """

    kernel_arguments: str
    proof: str
    remedy_count: int


ACCESS_CONTROLS = {
    "selinux": AccessControl(
        WITH_SELINUX,
        "test $(getenforce) = Enforcing; grep :init_t: /proc/1/attr/current",
        remedy_count=0,
    ),
    "fapolicyd": AccessControl(
        WITH_FAPOLICYD,
        "systemctl start fapolicyd; cp /usr/bin/true /var/tmp/untrusted; "
        "until setpriv --reuid=nobody env /var/tmp/untrusted 2>&1 | grep 'not permitted'; do sleep 5; done",
        remedy_count=1,
    ),
}


@dataclass
class Member:
    """The machine, and the keys whose writes etcd has acknowledged."""

    machine: Machine
    control: AccessControl
    cluster: BuiltCluster
    client: Client
    written_keys: set[str] = field(default_factory=set)

    def deliver(self, change: BuiltCluster, *files: Path) -> str:
        """Mount a FAT32 drive with a change's bundle and other files, and return the command that runs the bundle."""
        label = change.change_name.upper()
        drive = change.directory / f"drive-{change.change_name}.raw"
        drives.create_fat32_drive(drive, label, [change.bundle(0), *files])
        self.machine.codes.note_delivery(change.change_dir, "/media", "infra0")
        self.machine.plug(drive, "virtio-blk-pci")
        device = f"/dev/disk/by-label/{label}"
        self.machine.run(f"udevadm wait --timeout=120 {device}; mount --mkdir -o noexec {device} /media/{label}")
        # An emulated clock falls behind, so the new certificates would not be valid yet.
        self.machine.run(f"date --set=@{time.time():.0f}")
        return f"sh /media/{label}/infra0.run"

    def install(self, command: str) -> None:
        self.machine.start(command)
        assert "Installed." in self.machine.finish()

    def check_data_and_write(self) -> None:
        """Check that etcd has every acknowledged write while the restrictions are in effect, and write one more key."""
        self.machine.wait_until(self.client.is_healthy, "etcd", interval=10)
        self.machine.run(self.control.proof)
        assert [name for name in self._list_denied_commands() if not name.startswith("systemd-")] == []
        assert self.client.list_keys("key-") == self.written_keys
        key = f"key-{len(self.written_keys)}"
        self.client.put(key)
        self.written_keys.add(key)

    def _list_denied_commands(self) -> list[str]:
        """Return the commands to which SELinux has denied something. With Debian's policy, systemd's own are there."""
        return re.findall(r'avc: +denied .* comm="(.*?)"', self.machine.run("dmesg"))


@pytest.fixture(scope="module", params=ACCESS_CONTROLS)
def member(
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    keeper: Keeper,
    binaries: Binaries,
    bare_system: SystemDisk,
) -> Iterator[Member]:
    directory, control = tmp_path_factory.mktemp(request.param), ACCESS_CONTROLS[request.param]
    cluster = build_cluster(directory, binaries, runtime_suite=SUITE)
    machine = Machine(keeper, directory / "system.qcow2", bare_system, control.kernel_arguments)
    drives.create_overlay(machine.disk, bare_system.disk)
    machine.boot()
    yield Member(machine, control, cluster, Client(keeper, cluster))
    machine.cut_power()


def test_bundle_installs_after_the_remedies_that_its_preflight_prints(member: Member) -> None:
    member.machine.run(member.control.proof)
    bundle = member.deliver(member.cluster)
    member.machine.start(f"{bundle} -- preflight")
    remedies = re.findall(r"Unless your policy already allows that, run: (.*)", member.machine.finish())
    assert len(remedies) == member.control.remedy_count
    for remedy in remedies:
        member.machine.run(remedy)
    member.machine.run(member.control.proof)
    member.install(bundle)
    member.check_data_and_write()


def test_renewal_replaces_the_certificates(member: Member) -> None:
    read_certificate = f"cat {layout.pki_path('etcd/server.crt')}"
    old_certificate = member.machine.run(read_certificate)
    member.install(member.deliver(member.cluster.renew()))
    assert member.machine.run(read_certificate) != old_certificate
    member.check_data_and_write()


def test_member_starts_by_itself_after_a_reboot(member: Member) -> None:
    member.machine.run(f"{layout.HEALTH_COMMAND} --before-reboot --accept-downtime --ignore address")
    member.machine.reboot()
    member.check_data_and_write()
    # A unit runs in another SELinux domain than a login does.
    member.machine.run("systemctl start bundlegen-health.service")


def test_restore_returns_to_the_snapshot(member: Member) -> None:
    member.machine.run(f"bash {layout.installed_script_path(NAME)} snapshot --output /root/snapshot.db")
    snapshot = member.cluster.directory / "snapshot.db"
    snapshot.write_bytes(base64.b64decode(member.machine.run("base64 /root/snapshot.db")))
    member.client.put("key-after-the-snapshot")

    bundle = member.deliver(member.cluster.restore(snapshot), snapshot)
    member.machine.run(f"{bundle} -- stop")
    member.install(bundle)
    member.check_data_and_write()
    member.machine.run(layout.HEALTH_COMMAND)
