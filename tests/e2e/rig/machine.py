"""Checks for whether this machine can boot test hosts."""

from __future__ import annotations

import ctypes
import os
import shutil
from functools import cache
from pathlib import Path

from tests.e2e.rig import cgroups
from tests.e2e.rig.commands import CommandError, run

PROGRAMS = ("mmdebstrap", "systemd-nspawn", "ip", "nsenter", "unshare", "mount", "setsid")
INOTIFY_LIMIT = Path("/proc/sys/fs/inotify/max_user_instances")
INOTIFY_INSTANCES = 12  # Per host: 7 for systemd, dbus and containerd, plus a reserve for the test.


@cache
def reason_against() -> str | None:
    """Return the reason why this machine cannot boot test hosts, or None if it can."""
    if os.geteuid() != 0:
        return "test hosts need root"
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        return f"not installed: {', '.join(missing)} (tests/e2e/packages.txt lists the packages)"
    try:
        run(["unshare", "--mount", "--net", "--pid", "--ipc", "--fork", "--mount-proc", "true"])
    except CommandError as refused:
        return f"cannot create namespaces: {refused}"
    if shortage := inotify_shortage(hosts=1):
        return shortage
    if not Path("/dev/kmsg").exists():
        return "/dev/kmsg does not exist, but kubelet needs it"
    return cgroups.find_obstacle()


def inotify_shortage(hosts: int) -> str | None:
    """Return an error message if too few inotify instances are free for ``hosts`` hosts. systemd requires them."""
    required = hosts * INOTIFY_INSTANCES
    available, reason = _inotify_instances(required)
    if not reason:
        return None
    return (
        f"{hosts} test hosts need {required} inotify instances, but only {available} are available ({reason}): "
        f"raise fs.inotify.max_user_instances, which is {INOTIFY_LIMIT.read_text().strip()}"
    )


def _inotify_instances(required: int) -> tuple[int, str]:
    """Try to allocate inotify instances, release them, and return the count reached and the error, if any."""
    libc = ctypes.CDLL(None, use_errno=True)
    descriptors: list[int] = []
    try:
        while len(descriptors) < required:
            if (descriptor := libc.inotify_init1(os.O_CLOEXEC)) < 0:
                return len(descriptors), os.strerror(ctypes.get_errno())
            descriptors.append(descriptor)
    finally:
        for descriptor in descriptors:
            os.close(descriptor)
    return len(descriptors), ""
