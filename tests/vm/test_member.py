"""One member on a real kernel: USB drives, power cuts during create, renew and upgrade, and an absent data disk.

Booting is slow under emulation, so the tests share one machine, and each continues from the disks that the previous
test left. Every boot follows a power cut. The guest never writes its page cache back by itself, so a cut loses
everything that was not explicitly flushed. etcd's data is on a second disk, so that its flushes do not help.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.keeper import Keeper
from tests.vm.rig import drives
from tests.vm.rig.cluster import NAME, NEW_ETCD, OLD_ETCD, Client, build_cluster, get_image_fields
from tests.vm.rig.machine import Machine
from tests.vm.rig.system_disk import SystemDisk

EXIT_PREFLIGHT = 11
EXIT_ROLLED_BACK = 13

DATA_DIR = "/var/lib/etcd"
PKI_DIR = "/etc/kubernetes/pki/etcd"
STATE_DIR = f"/var/lib/bundlegen/{NAME}"
SNAPSHOTS_DIR = "/var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots"
GUARD_NOTICE = f"ETCD MUST NOT START HERE: a member has run on this host, but {DATA_DIR} is listed in /etc/fstab"

CREATE = "sh /media/FAT32/create/infra0.run"
RENEW = "sh /media/FAT32/2-renew/infra0.run"
UPGRADE = "sh /media/EXFAT/infra0.run"


@dataclass
class Member:
    """The machine, its drives, and the keys whose writes etcd has acknowledged."""

    machine: Machine
    client: Client
    directory: Path
    written_keys: set[str] = field(default_factory=set)

    @property
    def data_disk(self) -> Path:
        return self.directory / "data.raw"

    def get_drive(self, label: str) -> Path:
        return self.directory / f"{label}.raw"

    def boot(self, *labels: str) -> None:
        """Boot with the data disk, and mount the USB drives with the given labels."""
        self.machine.boot(self.data_disk)
        for label in labels:
            self.mount_drive(label)

    def mount_drive(self, label: str) -> None:
        """Plug in a USB drive and mount it at /media/LABEL, without permission to execute its files."""
        self.machine.plug(self.get_drive(label))
        device = f"/dev/disk/by-label/{label}"
        options = self.machine.run(
            f"udevadm wait --timeout=120 {device}; mount --mkdir -o noexec {device} /media/{label}; "
            f"findmnt --noheadings --output FSTYPE,OPTIONS /media/{label}"
        )
        assert options.split()[0] == {"FAT32": "vfat", "EXFAT": "exfat"}[label]
        assert "noexec" in options

    def check_data_and_write(self) -> None:
        """Wait until etcd serves, check that it has every acknowledged write, and write one more key."""
        self.machine.wait_until(self.client.is_healthy, "etcd", interval=10)
        assert self.client.list_keys("key-") == self.written_keys
        key = f"key-{len(self.written_keys)}"
        self.client.put(key)
        self.written_keys.add(key)

    def read_unpacked_etcd_sizes(self) -> list[int]:
        """Return the size of the etcd binary in each image that containerd has unpacked. The power must be off."""
        paths = [f"{SNAPSHOTS_DIR}/{number}/fs/usr/bin/etcd" for number in range(1, 100)]
        return drives.read_file_sizes(self.machine.disk, paths)


def prepare_member(directory: Path, keeper: Keeper, binaries: Binaries, system: SystemDisk) -> Member:
    """Build the three changes, and create the disks and drives of a machine that has never booted."""
    create = build_cluster(directory, binaries)
    renew = create.renew()
    upgrade = renew.edit_and_build(**get_image_fields(directory, binaries, NEW_ETCD))
    member = Member(Machine(keeper, directory / "system.qcow2", system), Client(keeper, create), directory)
    drives.create_overlay(member.machine.disk, system.disk)
    drives.create_ext4_disk(member.data_disk, "etcd")
    changes = [change.change_dir for change in (create, renew, upgrade)]
    drives.create_fat32_drive(member.get_drive("FAT32"), "FAT32", changes)
    member.machine.codes.note_delivery(create.change_dir, "/media/FAT32/create", "infra0")
    drives.create_exfat_drive(member.get_drive("EXFAT"), "EXFAT")
    return member


@pytest.fixture(scope="module")
def member(
    tmp_path_factory: pytest.TempPathFactory, keeper: Keeper, binaries: Binaries, system: SystemDisk
) -> Iterator[Member]:
    prepared = prepare_member(tmp_path_factory.mktemp("member"), keeper, binaries, system)
    yield prepared
    prepared.machine.cut_power()


def _get_etcd_binary(etcd: tuple[str, str]) -> Path:
    return images.etcd_programs(etcd[1]) / "usr/bin/etcd"


def _get_etcd_version(etcd: tuple[str, str]) -> str:
    root = images.etcd_programs(etcd[1])
    return run(["chroot", root, "/usr/bin/etcd", "--version"]).stdout.splitlines()[0].split()[-1]


def _cut_power_before_import_is_flushed(member: Member, command: str, etcd: tuple[str, str]) -> None:
    """Cut the power when containerd has finished an import, and check that this really damaged the image."""
    member.machine.pause_after("ctr", "*images?import*")
    member.machine.start(command)
    member.machine.wait_for_pause()
    member.machine.cut_power()
    assert member.read_unpacked_etcd_sizes()[-1] < _get_etcd_binary(etcd).stat().st_size


def test_drive_pulled_during_create_causes_a_complete_rollback(member: Member) -> None:
    machine = member.machine
    member.boot("FAT32")
    machine.run(
        f"echo 'LABEL=etcd {DATA_DIR} ext4 nofail 0 0' >> /etc/fstab; systemctl daemon-reload; "
        f"systemctl start var-lib-etcd.mount; chmod 700 {DATA_DIR}; sync"
    )
    # The installer lists the leases after it has installed its files, and before it reads the first image.
    machine.pause_after("ctr", "*leases?list*")
    machine.start(CREATE)
    machine.wait_for_pause()
    machine.run(f"test -f {PKI_DIR}/server.key")
    machine.unplug(member.get_drive("FAT32"))
    machine.run(
        "udevadm wait --timeout=120 --removed /dev/disk/by-label/FAT32; "
        "dd if=/media/FAT32/create/infra0.run iflag=nocache count=0 status=none || echo 1 > /proc/sys/vm/drop_caches"
    )
    machine.resume()

    output = machine.finish(expect=EXIT_ROLLED_BACK)
    assert "cannot read an intact copy of images/etcd.tar from /media/FAT32/create/infra0.run" in output
    assert machine.run("find /etc/kubernetes /usr/local/sbin -type f; ctr --namespace k8s.io images list --quiet") == ""
    machine.run("umount /media/FAT32")
    member.mount_drive("FAT32")


def test_create_imports_again_after_a_power_cut_damaged_the_image(member: Member) -> None:
    """The second run is cut as soon as it reports the import, by which time the image must be on disk."""
    _cut_power_before_import_is_flushed(member, CREATE, OLD_ETCD)
    member.boot("FAT32")
    member.machine.start(CREATE)
    member.machine.wait_for_output("imported images/etcd.tar")
    member.machine.cut_power()
    assert member.read_unpacked_etcd_sizes() == [_get_etcd_binary(OLD_ETCD).stat().st_size]


def test_create_resumes_from_a_fat32_drive(member: Member) -> None:
    member.boot("FAT32")
    member.machine.start(CREATE)
    assert "imported images/etcd.tar" not in member.machine.finish()
    member.check_data_and_write()
    assert member.client.get_version() == _get_etcd_version(OLD_ETCD)
    member.machine.cut_power()


def test_member_starts_by_itself_when_its_data_disk_is_late(member: Member) -> None:
    """This boot also follows a power cut right after the first install, which can empty kubelet's certificate."""
    machine = member.machine
    machine.boot(data_disk=None)
    machine.wait_until(lambda: GUARD_NOTICE in machine.console, "the guard")
    machine.plug(member.data_disk, "virtio-blk-pci")
    member.check_data_and_write()


def test_renew_resumes_after_a_power_cut_between_certificate_and_key(member: Member) -> None:
    machine = member.machine
    member.mount_drive("FAT32")
    read_key_pair = f"sha256sum {PKI_DIR}/server.crt {PKI_DIR}/server.key"
    old_certificate, old_key = machine.run(read_key_pair).splitlines()
    machine.pause_after("mv", f"*{PKI_DIR}/server.crt")
    machine.start(RENEW)
    machine.wait_for_pause()
    # The file system may commit the first rename at any time. Force that worst case.
    machine.run(f"sync {PKI_DIR}")
    machine.cut_power()

    member.boot("FAT32")
    certificate, key = machine.run(read_key_pair).splitlines()
    assert (certificate == old_certificate, key == old_key) == (False, True)
    machine.start(RENEW)
    machine.finish()
    new_certificate, new_key = machine.run(read_key_pair).splitlines()
    assert (new_certificate == certificate, new_key == old_key) == (True, False)
    member.check_data_and_write()


def test_upgrade_imports_again_after_a_power_cut_damaged_the_image(member: Member) -> None:
    """The second run is cut as soon as it has replaced the Pod manifest, before etcd restarts."""
    machine = member.machine
    member.mount_drive("EXFAT")
    machine.run("cp /media/FAT32/3-upgrade/infra0.run /media/EXFAT/; sync --file-system /media/EXFAT")
    _cut_power_before_import_is_flushed(member, UPGRADE, NEW_ETCD)

    member.boot("EXFAT")
    member.check_data_and_write()
    assert member.client.get_version() == _get_etcd_version(OLD_ETCD)
    machine.start(UPGRADE)
    machine.wait_for_output("placed /etc/kubernetes/manifests/etcd.yaml")
    machine.run("sync /etc/kubernetes/manifests")
    machine.cut_power()
    assert "imported images/etcd.tar" in machine.output
    assert member.read_unpacked_etcd_sizes() == [_get_etcd_binary(etcd).stat().st_size for etcd in (OLD_ETCD, NEW_ETCD)]


def test_upgrade_resumes_from_an_exfat_drive(member: Member) -> None:
    member.boot("EXFAT")
    member.check_data_and_write()
    member.machine.start(UPGRADE)
    assert "Installed." in member.machine.finish()
    assert member.client.get_version() == _get_etcd_version(NEW_ETCD)
    member.check_data_and_write()
    member.machine.cut_power()


def test_member_stays_down_until_its_missing_data_disk_is_mounted(member: Member) -> None:
    machine = member.machine
    machine.boot(data_disk=None)
    machine.wait_until(lambda: GUARD_NOTICE in machine.console, "the guard")
    # Give up on the disk now, as systemd does after 90 seconds.
    machine.run("systemctl stop var-lib-etcd.mount")
    member.mount_drive("EXFAT")
    assert "If the data disk is not mounted, mount it" in machine.run(f"{UPGRADE} -- preflight", expect=EXIT_PREFLIGHT)
    assert machine.run(f"ls -A {DATA_DIR}; ! pgrep -x 'etcd|kubelet'") == ""

    machine.plug(member.data_disk, "virtio-blk-pci")
    machine.run(f"udevadm wait --timeout=120 /dev/disk/by-label/etcd; mount {DATA_DIR}")
    member.check_data_and_write()
    assert member.client.get_version() == _get_etcd_version(NEW_ETCD)
    machine.run("/usr/local/sbin/bundlegen-health --wait 120")
    receipts = machine.run(f'grep -l \'"outcome": "installed"\' {STATE_DIR}/receipts/*.json')
    assert len(receipts.splitlines()) == 3
