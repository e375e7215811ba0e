"""The read-only root file system that all test hosts share: Debian with systemd and containerd."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.cgroups import cgroups_are_v2
from tests.e2e.rig.commands import run

FILES = Path(__file__).parent / "files"

# The packages that any host can be assumed to have, plus those that kubelet and kubeadm need (iptables to socat). curl,
# etcdctl, crictl and Python are left out because the installer must not need them. Tests use busybox for its shell and
# faketime to shift the clock. The SSH server is disabled until a test starts it. Hardened hosts use nftables.
PACKAGES = (
    *("systemd", "systemd-sysv", "dbus", "iproute2", "procps", "kmod", "containerd", "runc", "openssl"),
    *("iptables", "ethtool", "conntrack", "socat"),
    *("busybox-static", "faketime", "openssh-server", "sudo", "nftables"),
)

# These units would start during a test, modify files, or slow down the boot.
MASKED = (
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "console-getty.service",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "systemd-tmpfiles-clean.timer",
    "systemd-random-seed.service",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "modprobe@.service",
    "systemd-logind.service",
    "systemd-update-utmp.service",
    "systemd-update-utmp-runlevel.service",
)

# systemd 258 and later cannot boot with cgroup v1, and the hosts share this machine's cgroups. On a machine with cgroup
# v1, newer suites therefore get Debian 13's systemd 257.
SUITES_THAT_NEED_CGROUP_V2 = ("forky", "sid")
SYSTEMD_PIN = r"Package: src:systemd\nPin: release n=trixie\nPin-Priority: 1001\n"
USE_SYSTEMD_257 = (
    "--setup-hook=sed -i -En '1{p; s/ [a-z]+ main$/ trixie main/p}' \"$1/etc/apt/sources.list\"",
    f"--setup-hook=printf '{SYSTEMD_PIN}' > \"$1/etc/apt/preferences.d/systemd\"",
)


def rootfs(suite: str = "trixie") -> Path:
    """Return the directory of the root file system, building it if necessary (about 20 s)."""
    static_files = {path.name: path.read_text() for path in sorted(FILES.iterdir())}
    # A mirror may lag weeks behind testing and sid.
    options = ["--variant=minbase", '--aptopt=Acquire::Check-Valid-Until "false"', f"--include={','.join(PACKAGES)}"]
    if suite in SUITES_THAT_NEED_CGROUP_V2 and not cgroups_are_v2():
        options += USE_SYSTEMD_257
    recipe = [suite, options, MASKED, static_files, Path(__file__).read_text()]
    return cache.made_once("rootfs", recipe, lambda target: _make(suite, options, target))


def _make(suite: str, options: list[str], target: Path) -> None:
    run(["mmdebstrap", *options, suite, target], timeout=1200)
    target.chmod(0o755)
    units = target / "usr/lib/systemd/system"
    _copy("kubelet.service", units)
    _copy("10-kubeadm.conf", units / "kubelet.service.d")
    _copy("testhost-prepare.service", units)
    _copy("prepare", target / "usr/libexec/testhost", mode=0o755)
    _enable(target, "multi-user.target", "kubelet.service")
    _enable(target, "sysinit.target", "testhost-prepare.service")
    for unit in MASKED:
        (target / "etc/systemd/system" / unit).symlink_to("/dev/null")
    _mask_generators(target)
    default = target / "etc/systemd/system/default.target"
    default.unlink(missing_ok=True)
    default.symlink_to("/lib/systemd/system/multi-user.target")
    journal = target / "etc/systemd/journald.conf.d/volatile.conf"
    journal.parent.mkdir()
    journal.write_text("[Journal]\nStorage=volatile\n")
    (target / "etc/kubernetes").mkdir()
    (target / "etc/kubernetes/manifests").mkdir(mode=0o755)
    _remove_ssh_host_keys(target)


def _copy(name: str, directory: Path, mode: int = 0o644) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(FILES / name, directory / name)
    (directory / name).chmod(mode)


def _enable(target: Path, wanted_by: str, unit: str) -> None:
    link = target / f"etc/systemd/system/{wanted_by}.wants/{unit}"
    link.parent.mkdir(exist_ok=True)
    link.symlink_to(f"/lib/systemd/system/{unit}")


def _mask_generators(target: Path) -> None:
    """Disable systemd's generators, which would run at every boot and every `systemctl daemon-reload`."""
    masks = target / "etc/systemd/system-generators"
    masks.mkdir(exist_ok=True)
    for generator in (target / "lib/systemd/system-generators").iterdir():
        (masks / generator.name).symlink_to("/dev/null")


def _remove_ssh_host_keys(target: Path) -> None:
    """Remove the SSH host keys, which all hosts would share, and disable the server."""
    for key in (target / "etc/ssh").glob("ssh_host_*"):
        key.unlink()
    for link in (target / "etc/systemd/system").rglob("ssh*.service"):
        link.unlink()
