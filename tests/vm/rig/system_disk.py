"""The system disk: Debian with its own kernel, containerd, kubelet and cloud-init, built without a loop device."""

from __future__ import annotations

import lzma
import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.rig import cache, rootfs
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run

FILES = Path(__file__).parent / "files"
SUITE = "bookworm"

# tiny-initramfs only satisfies a dependency of the kernel, which would otherwise install the slow initramfs-tools.
PACKAGES = (
    *("systemd", "systemd-sysv", "udev", "dbus", "iproute2", "procps", "kmod", "containerd", "runc", "openssl"),
    *("iptables", "ethtool", "conntrack", "socat", "apparmor", "openssh-server", "sudo", "busybox-static"),
    *("linux-image-amd64", "tiny-initramfs", "grub-pc-bin", "e2fsprogs"),
    *("cloud-init", "netplan.io", "cloud-guest-utils"),
)
BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4", "xhci_pci", "ata_piix", "sr_mod")

# These turn off what is slow under emulation: hardening, self-tests, five-level paging and byte-wise string copies.
KERNEL_ARGUMENTS = (
    "console=ttyS0 quiet panic=-1 net.ifnames=0 mitigations=off cryptomgr.notests no5lvl clearcpuid=erms,fsrm "
    "init_on_alloc=0 norandmaps systemd.show_status=no"
)

# These units only cost time. containerd loads its own AppArmor profile.
MASKED_UNITS = (
    *("apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer", "fstrim.timer"),
    *("e2scrub_reap.service", "apparmor.service", "getty.target", "modprobe@.service"),
    *("systemd-pstore.service", "systemd-binfmt.service", "sys-kernel-debug.mount", "sys-kernel-tracing.mount"),
)

CONFIGURATION = {
    "etc/hostname": "infra0\n",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 infra0\n",
    "etc/fstab": "/dev/vda1 / ext4 defaults 0 0\n",
    "etc/machine-id": f"{'5' * 32}\n",
    "etc/systemd/journald.conf.d/volatile.conf": "[Journal]\nStorage=volatile\n",
    # Replaying the events of all devices takes longer than the rest of the boot.
    "etc/systemd/system/systemd-udev-trigger.service.d/disks-and-network.conf": (
        "[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=block --subsystem-match=net\n"
    ),
}

SECTOR_SIZE = 512
PARTITION_OFFSET = 1 << 20
DISK_SIZE = 4 << 30
MBR_CODE_SIZE = 440


@dataclass(frozen=True)
class SystemDisk:
    """A raw disk that boots with GRUB, and the files that boot it faster without a boot loader.

    Attributes:
        disk: The disk image. Machines write to overlays of it.
        kernel: The uncompressed kernel.
        initrd: The initial RAM disk.
        ssh_key: The private key that can log in as root.
    """

    disk: Path
    kernel: Path
    initrd: Path
    ssh_key: Path


def build_system_disk(binaries: Binaries) -> SystemDisk:
    """Return the system disk with the given kubelet and kubeadm, building it first if it is not cached."""
    packages = cache.made_once("vm-packages", [SUITE, sorted(PACKAGES)], _install_packages)
    layer = binaries.layer()
    sources = [Path(__file__), *sorted(FILES.iterdir()), *sorted(rootfs.FILES.iterdir())]
    recipe = [str(packages), str(layer), [source.read_text() for source in sources]]
    directory = cache.made_once("vm-disk", recipe, lambda target: _build(packages, layer, target))
    return SystemDisk(*(directory / name for name in ("disk.raw", "vmlinux", "initrd", "key")))


def _install_packages(target: Path) -> None:
    run(["mmdebstrap", "--variant=minbase", f"--include={','.join(PACKAGES)}", SUITE, target], timeout=1800)


def _build(packages: Path, layer: Path, target: Path) -> None:
    root = target / "root"
    run(["cp", "--archive", "--link", packages, root])
    run(["cp", "--recursive", "--remove-destination", f"{layer}/.", root])
    root.chmod(0o755)
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", target / "key"])
    _configure(root, (target / "key.pub").read_text())

    (compressed_kernel,) = (root / "boot").glob("vmlinuz-*")
    image = compressed_kernel.read_bytes()
    (target / "vmlinux").write_bytes(lzma.LZMADecompressor().decompress(image[image.index(b"\xfd7zXZ\0") :]))
    _write_initrd(root, compressed_kernel.name.removeprefix("vmlinuz-"), target / "initrd")
    shutil.copyfile(target / "initrd", root / "boot/initrd")
    menu = f"linux /boot/{compressed_kernel.name} {KERNEL_ARGUMENTS}\ninitrd /boot/initrd\nboot\n"
    _write_file(root / "boot/grub/grub.cfg", menu)

    _write_disk(root, target / "disk.raw")
    shutil.rmtree(root)


def _configure(root: Path, public_key: str) -> None:
    """Add the configuration. kubelet is left disabled, so that the installer has to enable it."""
    files = {
        **CONFIGURATION,
        "root/.ssh/authorized_keys": public_key,
        "etc/cloud/cloud.cfg": (FILES / "cloud.cfg").read_text(),
        "etc/systemd/system/vm-prepare.service": (FILES / "vm-prepare.service").read_text(),
        "usr/lib/systemd/system/kubelet.service": (rootfs.FILES / "kubelet.service").read_text(),
        "usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf": (rootfs.FILES / "10-kubeadm.conf").read_text(),
    }
    for path, text in files.items():
        _write_file(root / path, text)
    # Debian's list of data sources would override the one in cloud.cfg.
    (root / "etc/cloud/cloud.cfg.d/90_dpkg.cfg").unlink(missing_ok=True)
    (root / "etc/kubernetes/manifests").mkdir(parents=True)
    for unit in MASKED_UNITS:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def _write_file(path: Path, text: str) -> None:
    """Write a new file. An existing one is a hard link into the cached packages and must not be modified."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_text(text)


def _write_initrd(root: Path, kernel_version: str, initrd: Path) -> None:
    staging = initrd.with_suffix(".staging")
    for name in ("dev", "modules", "root"):
        (staging / name).mkdir(parents=True)
    shutil.copy(root / "bin/busybox", staging)
    shutil.copy(FILES / "init", staging)
    (staging / "init").chmod(0o755)
    modprobe = ["chroot", root, "modprobe", "--all", "--show-depends", f"--set-version={kernel_version}"]
    lines = run([*modprobe, *BOOT_MODULES]).stdout.splitlines()
    modules = dict.fromkeys(line.split()[1] for line in lines if line.startswith("insmod "))
    for index, module in enumerate(modules):
        shutil.copy(root / module.lstrip("/"), staging / f"modules/{index:02}.ko")
    run(["sh", "-c", 'find . | ./busybox cpio -o -H newc > "$0"', initrd], cwd=staging)
    shutil.rmtree(staging)


def _write_disk(root: Path, disk: Path) -> None:
    """Write a disk with one ext4 partition that contains ``root``, and GRUB in the sectors before it."""
    disk.touch()
    os.truncate(disk, DISK_SIZE)
    run(["sfdisk", "--quiet", disk], stdin=f"start={PARTITION_OFFSET // SECTOR_SIZE}, type=83, bootable\n")
    size = f"{(DISK_SIZE - PARTITION_OFFSET) >> 10}k"
    run(["mke2fs", "-q", "-t", "ext4", "-E", f"offset={PARTITION_OFFSET}", "-d", root, disk, size], timeout=1800)
    grub_modules = ("biosdisk", "part_msdos", "ext2", "linux", "normal", "boot")
    options = ("--format=i386-pc", "--prefix=(hd0,msdos1)/boot/grub", "--output=/core.img")
    run(["chroot", root, "grub-mkimage", *options, *grub_modules])
    with disk.open("r+b") as file:
        file.write((root / "usr/lib/grub/i386-pc/boot.img").read_bytes()[:MBR_CODE_SIZE])
        file.seek(SECTOR_SIZE)
        file.write((root / "core.img").read_bytes())
