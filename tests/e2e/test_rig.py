"""Guarantees of the test rig that the other end-to-end tests rely on."""

from __future__ import annotations

import fcntl
import os
import re
import resource
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.rig import cgroups, machine
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, sweep
from tests.e2e.rig.tree import difference

pytestmark = pytest.mark.long("the other tests fail if hosts do not boot or reset correctly")

ORPHAN_SESSION_SCRIPT = """
import sys, time
from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session
opened = Session(limited=False)
opened.boot([HostSpec("orphan", ("10.9.9.9/24",))], [rootfs()])
print(opened.id, opened.folder, flush=True)
time.sleep(600)
"""


def test_killed_session_leaves_no_processes_and_is_swept(session: Session) -> None:
    assert session.folder.exists()  # The fixture has shown that this machine can boot hosts.
    argv = [sys.executable, "-c", ORPHAN_SESSION_SCRIPT]
    root = Path(__file__).parents[2]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, cwd=root) as process:
        assert process.stdout is not None
        name, directory = process.stdout.readline().split()
        assert _processes(name)
        os.kill(process.pid, signal.SIGKILL)
    deadline = time.monotonic() + 20
    while _processes(name):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    assert directory not in Path("/proc/self/mounts").read_text()
    sweep()
    assert not Path(directory).exists()
    assert cgroups.of_session(name) == ()


def test_reset_discards_all_changes(host: Host) -> None:
    pristine = host.snapshot(times=False)
    debian_version = host.read("/etc/debian_version")
    host.write("/etc/mark", "here")
    host.path("/etc/debian_version").unlink()
    host.power_off()
    host.boot()
    changed = difference(pristine, host.snapshot(times=False))
    assert [line.split(":")[0] for line in changed] == ["/etc/debian_version", "/etc/mark"]
    host.reset()
    assert difference(pristine, host.snapshot(times=False)) == []
    assert host.read("/etc/debian_version") == debian_version


def test_host_boots_while_the_lock_of_its_previous_boot_is_still_held(host: Host) -> None:
    host.power_off()
    with host.shared_path("/").with_name(".#root.lck").open("w") as lock_file:
        fcntl.lockf(lock_file, fcntl.LOCK_EX)
        host.boot()
    assert host.exec(["hostname"]).stdout == f"{host.name}\n"


FREEZE_SCRIPT = """
cd /sys/fs/cgroup/freezer 2> /dev/null || cd /sys/fs/cgroup
mkdir frozen
exec > /dev/null 2>&1 # A frozen process would keep the caller's pipes open.
sleep 1000 &
echo $! > frozen/cgroup.procs
if [[ -e frozen/freezer.state ]]; then echo FROZEN > frozen/freezer.state; else echo 1 > frozen/cgroup.freeze; fi
"""


def test_power_off_ends_frozen_processes(host: Host, session: Session) -> None:
    """runc briefly freezes containers, so this can happen in any test."""
    host.exec(["bash", "-ec", FREEZE_SCRIPT])
    assert any((group / host.name / "frozen").exists() for group in cgroups.of_session(session.id))
    host.power_off()
    assert not any((group / host.name).exists() for group in cgroups.of_session(session.id))
    host.boot()


def test_set_clock_shifts_the_time_on_a_host(host: Host) -> None:
    real = int(host.exec(["date", "+%s"]).stdout)
    host.set_clock("-3d")
    for argv in (["date", "+%s"], ["bash", "-c", "printf '%(%s)T' -1"], ["bash", "-c", "echo $EPOCHSECONDS"]):
        assert abs(int(host.exec(argv).stdout) + 3 * 86400 - real) < 600
    host.set_clock("+0")
    assert abs(int(host.exec(["date", "+%s"]).stdout) - real) < 600


def test_inotify_shortage_is_reported_with_a_remedy() -> None:
    """Lowering this process's file limit simulates the shortage without affecting other processes."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (20, hard))
    try:
        message = machine.inotify_shortage(hosts=3)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert message is not None
    assert re.match(
        r"3 test hosts need 36 inotify instances, but only \d+ are available \(Too many open files\): ", message
    )
    assert re.search(r"raise fs\.inotify\.max_user_instances, which is \d+$", message)


def _processes(session: str) -> set[str]:
    return cgroups.processes(cgroups.of_session(session))
