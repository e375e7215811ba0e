"""Golden images of real hosts: how they are baked, booted, given their bundles and looked at."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

import pytest

from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import run_bundle

FIRSTBOOT_UNIT = "bundlegen-firstboot.service"


FIRSTBOOT_DIR = "/var/lib/bundlegen-firstboot"


FIRSTBOOT_CONF_PATH = "/etc/bundlegen/firstboot.conf"


HEALTH = "/usr/local/sbin/bundlegen-health"


MEMBER = ("/etc/kubernetes/pki", "/etc/kubernetes/manifests", "/var/lib/etcd", "/var/lib/bundlegen")


def bake_host(host: Host, bundle: Path, wait: str = "0") -> None:
    """Make the running host an image, as in a builder machine, and see that nothing came to run by that."""
    before = _processes(host)
    run_bundle(host, bundle, "bake")
    assert _processes(host) == before
    assert host.exec(["systemctl", "show", "--value", "-p", "ActiveState", FIRSTBOOT_UNIT]).stdout == "inactive\n"
    host.exec(["rm", "-rf", "/root/stick"])
    host.write(FIRSTBOOT_CONF_PATH, f"WAIT='{wait}'\n")


def _processes(host: Host) -> set[str]:
    """kubelet, in the rig, is restarted for ever until it is configured, so it is asked for apart."""
    names = host.exec(["ps", "-e", "-o", "comm="]).stdout.split()
    return set(names) & {"etcd", "kubeadm", "pause", "containerd-shim"}


def put_firstboot_bundles(host: Host, *bundles: Path) -> None:
    """Put bundles into the folder, as cloud-init or a provisioner would."""
    for number, bundle in enumerate(bundles):
        inside = host.put(bundle, f"{FIRSTBOOT_DIR}/{number}-{bundle.name}")
        host.exec(["chmod", "0600", inside])
        host.exec(["chown", "root:root", inside])
    if bundles:
        host.exec(["chmod", "0700", FIRSTBOOT_DIR])


def power_cycle(host: Host) -> None:
    host.exec(["sync"])
    host.power_off()
    host.boot()


def assert_is_member(host: Host) -> None:
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT], check=False).stdout == "disabled\n"
    assert host.exec(["systemctl", "is-failed", FIRSTBOOT_UNIT], check=False).stdout == "inactive\n"
    assert list(host.path(FIRSTBOOT_DIR).glob("*.run")) == []


def read_firstboot_journal(host: Host) -> str:
    return host.exec(["journalctl", "--boot", "--unit", FIRSTBOOT_UNIT, "--output", "cat", "--no-pager"]).stdout


def assert_firstboot_failed(host: Host, *said: str) -> None:
    """The first boot has failed for all to see; nothing of a member is there, and kubelet runs no etcd."""
    assert host.exec(["systemctl", "is-failed", FIRSTBOOT_UNIT], check=False).stdout == "failed\n"
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT]).stdout == "enabled\n"
    shown = host.exec(["systemctl", "status", FIRSTBOOT_UNIT], check=False).stdout
    assert "Active: failed" in shown
    told = read_firstboot_journal(host)
    for words in said:
        assert words in told, told
        assert words.split()[0] in host.console()
    assert "systemctl start bundlegen-firstboot" in told
    assert [path for path in MEMBER if host.path(path).exists() and any(host.path(path).iterdir())] == []
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1


@contextmanager
def make_bundle_disk(disk: Path, *files: Path) -> Iterator[str]:
    """A disk with the label that is looked for, and these files on it, in order: a device of the testing machine."""
    with disk.open("wb") as stream:
        stream.truncate(4 << 20)
    run(["mkfs.ext4", "-q", "-L", "BUNDLEGEN", "-O", "^has_journal", disk])
    for file in files:
        run(["debugfs", "-w", "-R", f"write {file} {file.name}", disk])
    made = run(["losetup", "--find", "--show", "--read-only", disk], check=False)
    if made.returncode != 0:
        pytest.skip(f"no loop device here: {made.stderr}")
    device = made.stdout.strip()
    try:
        yield device
    finally:
        run(["losetup", "--detach", device], check=False)


def attach_disk(host: Host, device: str) -> None:
    """As udev shows it."""
    number = Path(device).name.removeprefix("loop")
    host.exec(["mknod", device, "b", "7", number], check=False)
    host.exec(["mkdir", "-p", "/dev/disk/by-label"])
    host.exec(["ln", "-s", device, "/dev/disk/by-label/BUNDLEGEN"])
    if host.exec(["head", "-c", "1", device], check=False).returncode != 0:
        pytest.skip("a host in a container may not use that device here")


class BackgroundBoot:
    """Boots the host beside the test, which meanwhile looks at it; leaving it waits until the host is up."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._stopped = False
        self._fault: BaseException | None = None
        self._thread = threading.Thread(target=self._boot, daemon=True)

    def _boot(self) -> None:
        try:
            self._host.boot()
        except BaseException as fault:
            self._fault = fault

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def wait_until(self, true: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline:
            try:
                if true():
                    return
            except (AssertionError, OSError):
                # the host has no process yet to look through
                pass
            time.sleep(0.01)
        raise AssertionError(f"it never came to that:\n{self._host.console()}")

    def expect_failure(self) -> None:
        """The boot will not end well, as is meant."""
        self._stopped = True

    def __exit__(self, *_: object) -> None:
        self._thread.join(timeout=180)
        if self._fault is not None and not self._stopped:
            raise self._fault
