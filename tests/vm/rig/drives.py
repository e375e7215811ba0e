"""Images of removable drives and data disks, and offline access to a system disk."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from tests.e2e.rig.commands import run
from tests.vm.rig.system_disk import PARTITION_OFFSET

DRIVE_SIZE = 1 << 30


def create_fat32_drive(image: Path, label: str, contents: Sequence[Path]) -> None:
    """Create a FAT32 drive that contains the given files and directories."""
    run(["mkfs.vfat", "-F", "32", "-n", label, _allocate(image)])
    run(["mcopy", "-s", "-i", image, *contents, "::"])


def create_exfat_drive(image: Path, label: str) -> None:
    """Create an empty exFAT drive. No tool can fill it without mounting it, so the guest has to do that."""
    run(["mkfs.exfat", "-L", label, _allocate(image)])


def create_ext4_disk(image: Path, label: str) -> None:
    """Create an empty ext4 disk."""
    run(["mke2fs", "-q", "-t", "ext4", "-L", label, _allocate(image)])


def create_overlay(image: Path, base: Path, base_format: str = "raw") -> None:
    """Create a qcow2 image that starts with the contents of ``base`` and never writes to it."""
    run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", base_format, "-b", base, image])


def _allocate(image: Path) -> Path:
    image.touch()
    os.truncate(image, DRIVE_SIZE)
    return image


def read_file_sizes(disk: Path, paths: Sequence[str]) -> list[int]:
    """Return the sizes that the next boot would see for those of the given files that exist on a system disk.

    The journal is replayed on a copy, so the disk stays as a power cut left it.
    """
    copy = disk.with_suffix(".inspected")
    source = f"driver=raw,offset={PARTITION_OFFSET},file.driver=qcow2,file.file.filename={disk}"
    run(["qemu-img", "convert", "--image-opts", source, "-O", "raw", copy], timeout=900)
    run(["e2fsck", "-y", "-E", "journal_only", copy])
    listing = run(["debugfs", "-f", "-", copy], stdin="".join(f"stat {path}\n" for path in paths)).stdout
    copy.unlink()
    return [int(line.split("Size:")[1]) for line in listing.splitlines() if line.startswith("User:")]
