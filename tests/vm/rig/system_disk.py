"""The system disks: Debian with its own kernel, built without a loop device."""

from __future__ import annotations

import lzma
import os
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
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
    """A raw disk, and the files that boot it without a boot loader.

    Attributes:
        disk: The disk image. Machines write to overlays of it.
        kernel: The kernel.
        initrd: The initial RAM disk.
        ssh_key: The private key that can log in as root.
    """

    disk: Path
    kernel: Path
    initrd: Path
    ssh_key: Path


def build_system_disk(binaries: Binaries) -> SystemDisk:
    """Return a disk with Debian 12, containerd, cloud-init, and the given kubelet and kubeadm."""
    layer = binaries.layer()
    recipe = [str(layer), [file.read_text() for file in sorted(rootfs.FILES.iterdir())]]
    return build_disk(SUITE, PACKAGES, partial(_add_kubelet_and_cloud_init, layer), recipe)


def build_disk(suite: str, packages: Sequence[str], customize: Callable[[Path], None], recipe: object) -> SystemDisk:
    """Return a system disk, building it first if it is not cached.

    Args:
        suite: The Debian suite.
        packages: The packages to install.
        customize: A function that completes the root directory. It must replace files instead of modifying them.
        recipe: JSON-serializable data that determines what ``customize`` does.
    """
    command = ["mmdebstrap", "--variant=minbase", f"--include={','.join(packages)}", suite]
    tree = cache.made_once("vm-packages", [suite, sorted(packages)], lambda path: _install(command, path))
    sources = [source.read_text() for source in (Path(__file__), *sorted(FILES.iterdir()))]
    directory = cache.made_once("vm-disk", [str(tree), recipe, sources], partial(_build, tree, customize))
    return SystemDisk(*(directory / name for name in ("disk.raw", "kernel", "initrd", "key")))


def _install(command: Sequence[str], target: Path) -> None:
    run([*command, target], timeout=1800)


def _build(tree: Path, customize: Callable[[Path], None], target: Path) -> None:
    root = target / "root"
    run(["cp", "--archive", "--link", tree, root])
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", target / "key"])
    _configure(root, (target / "key.pub").read_text())

    (compressed_kernel,) = (root / "boot").glob("vmlinuz-*")
    (target / "kernel").write_bytes(_unpack_kernel(compressed_kernel))
    _write_initrd(root, compressed_kernel.name.removeprefix("vmlinuz-"), target / "initrd")
    shutil.copyfile(target / "initrd", root / "boot/initrd")
    menu = f"linux /boot/{compressed_kernel.name} {KERNEL_ARGUMENTS}\ninitrd /boot/initrd\nboot\n"
    write_file(root / "boot/grub/grub.cfg", menu)

    customize(root)
    root.chmod(0o755)
    _write_disk(root, target / "disk.raw")
    shutil.rmtree(root)


def _unpack_kernel(kernel: Path) -> bytes:
    """Return the kernel, uncompressed if it uses xz, which is slow under emulation."""
    image = kernel.read_bytes()
    if "\nCONFIG_KERNEL_XZ=y" not in kernel.with_name(kernel.name.replace("vmlinuz", "config")).read_text():
        return image
    return lzma.LZMADecompressor().decompress(image[image.index(b"\xfd7zXZ\0") :])


def _configure(root: Path, public_key: str) -> None:
    files = {
        **CONFIGURATION,
        "root/.ssh/authorized_keys": public_key,
        "etc/systemd/system/vm-prepare.service": (FILES / "vm-prepare.service").read_text(),
    }
    for path, text in files.items():
        write_file(root / path, text)
    for unit in MASKED_UNITS:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def _add_kubelet_and_cloud_init(layer: Path, root: Path) -> None:
    """Leave kubelet disabled, so that the installer has to enable it."""
    run(["cp", "--recursive", "--remove-destination", f"{layer}/.", root])
    files = {
        "etc/cloud/cloud.cfg": (FILES / "cloud.cfg").read_text(),
        "usr/lib/systemd/system/kubelet.service": (rootfs.FILES / "kubelet.service").read_text(),
        "usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf": (rootfs.FILES / "10-kubeadm.conf").read_text(),
    }
    for path, text in files.items():
        write_file(root / path, text)
    # Debian's list of data sources would override the one in cloud.cfg.
    (root / "etc/cloud/cloud.cfg.d/90_dpkg.cfg").unlink(missing_ok=True)
    (root / "etc/kubernetes/manifests").mkdir(parents=True)


def write_file(path: Path, text: str) -> None:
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
        data = (root / module.lstrip("/")).read_bytes()
        (staging / f"modules/{index:02}.ko").write_bytes(lzma.decompress(data) if module.endswith(".xz") else data)
    run(["sh", "-c", 'find . | ./busybox cpio -o -H newc > "$0"', initrd], cwd=staging)
    shutil.rmtree(staging)


def _write_disk(root: Path, disk: Path) -> None:
    """Write a disk with one ext4 partition that contains ``root``, and any GRUB in the sectors before it."""
    disk.touch()
    os.truncate(disk, DISK_SIZE)
    run(["sfdisk", "--quiet", disk], stdin=f"start={PARTITION_OFFSET // SECTOR_SIZE}, type=83, bootable\n")
    size = f"{(DISK_SIZE - PARTITION_OFFSET) >> 10}k"
    run(["mke2fs", "-q", "-t", "ext4", "-E", f"offset={PARTITION_OFFSET}", "-d", root, disk, size], timeout=1800)
    if not (root / "usr/lib/grub/i386-pc").exists():
        return
    grub_modules = ("biosdisk", "part_msdos", "ext2", "linux", "normal", "boot")
    options = ("--format=i386-pc", "--prefix=(hd0,msdos1)/boot/grub", "--output=/core.img")
    run(["chroot", root, "grub-mkimage", *options, *grub_modules])
    with disk.open("r+b") as file:
        file.write((root / "usr/lib/grub/i386-pc/boot.img").read_bytes()[:MBR_CODE_SIZE])
        file.seek(SECTOR_SIZE)
        file.write((root / "core.img").read_bytes())
