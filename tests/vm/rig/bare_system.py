"""A system disk with Debian 13 and no container runtime. Kernel arguments turn on its SELinux or its fapolicyd."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.e2e.rig.commands import run
from tests.vm.rig.system_disk import SystemDisk, build_disk, write_file

SUITE = "trixie"
PACKAGES = (
    *("systemd", "systemd-sysv", "udev", "dbus", "iproute2", "procps", "kmod", "openssl", "openssh-server"),
    *("busybox-static", "linux-image-amd64", "tiny-initramfs", "e2fsprogs"),
    *("selinux-policy-default", "policycoreutils-python-utils", "fapolicyd"),
    # The rig of the end-to-end tests needs these.
    *("systemd-container", "python3-pytest", "mmdebstrap"),
)

# Without auditd, the kernel logs the denials, and by default it drops all but ten in five seconds.
WITH_SELINUX = "security=selinux enforcing=1 log_buf_len=8M sysctl.kernel.printk_ratelimit=0"
WITH_FAPOLICYD = "systemd.wants=fapolicyd.service"

# Debian enables no rules. These are the set "known-libs" of sample-rules/README-rules, which RHEL enables.
FAPOLICYD_RULES = (
    *("10-languages", "20-dracut", "21-updaters", "30-patterns", "40-bad-elf", "41-shared-obj", "42-trusted-elf"),
    *("70-trusted-lang", "72-shell", "90-deny-execute", "95-allow-open"),
)


def build_bare_system_disk() -> SystemDisk:
    """Return the disk, building it first if it is not cached."""
    return build_disk(SUITE, PACKAGES, _enable_policies, Path(__file__).read_text())


def _enable_policies(root: Path) -> None:
    rules = root / "etc/fapolicyd/rules.d"
    rules.mkdir(exist_ok=True)
    for name in FAPOLICYD_RULES:
        shutil.copy(root / f"usr/share/fapolicyd/sample-rules/{name}.rules", rules)
    write_file(root / "etc/resolv.conf", "")
    write_file(root / "etc/selinux/config", "SELINUX=enforcing\nSELINUXTYPE=default\n")
    run(["chroot", root, "setfiles", "-F", "/etc/selinux/default/contexts/files/file_contexts", "/"], timeout=900)
