"""QEMU's settings for this machine: hardware virtualization where it is available, and emulation elsewhere."""

from __future__ import annotations

import os
import platform
import re
import shutil
from pathlib import Path

COMMANDS = (
    *("qemu-system-x86_64", "qemu-img", "mmdebstrap", "packer", "ssh", "xorriso", "ip", "nsenter", "unshare"),
    *("mke2fs", "sfdisk", "mkfs.vfat", "mkfs.exfat", "mcopy"),
)


def find_obstacle() -> str | None:
    """Return the reason why this machine cannot run the tests, or None if it can."""
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        return "the tests need root on an x86-64 machine"
    if missing := [name for name in COMMANDS if shutil.which(name) is None]:
        return f"not installed: {', '.join(missing)}; to install them, run: .ci/setup vm"
    return None


def choose_accelerator() -> str:
    """Return BUNDLEGEN_VM_ACCELERATOR, or else `kvm` if it is usable and `tcg` if it is not.

    /dev/kvm alone is not enough. Without the CPU's support it may be PVM, on which Debian's kernel does not boot.
    """
    if configured := os.environ.get("BUNDLEGEN_VM_ACCELERATOR"):
        return configured
    has_cpu_support = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return "kvm" if has_cpu_support and os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg"


def get_clock_options() -> list[list[str]]:
    """Return QEMU's options for the guest's clock, each as an option and its value.

    An emulated CPU counts one nanosecond per instruction. The guest's time limits then do not depend on the speed or
    the load of this machine, so the tests can leave the limits of the installer, kubelet and etcd at their defaults.
    """
    return [["-icount", "shift=0"]] if choose_accelerator() == "tcg" else []
