"""Baking, booting and inspecting golden images on test hosts."""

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
from tests.support.e2e.running_cluster import wait_until

FIRSTBOOT_UNIT = "bundlegen-firstboot.service"


FIRSTBOOT_DIR = "/var/lib/bundlegen-firstboot"


FIRSTBOOT_CONF_PATH = "/etc/bundlegen/firstboot.conf"


HEALTH = "/usr/local/sbin/bundlegen-health"


MEMBER_PATHS = ("/etc/kubernetes/pki", "/etc/kubernetes/manifests", "/var/lib/etcd", "/var/lib/bundlegen")


def bake_host(host: Host, bundle: Path, wait: str = "0") -> None:
    """Bake a bundle into a running host, and assert that this starts no services."""
    before = _pod_processes(host)
    run_bundle(host, bundle, "bake")
    assert _pod_processes(host) == before
    assert host.exec(["systemctl", "show", "--value", "-p", "ActiveState", FIRSTBOOT_UNIT]).stdout == "inactive\n"
    host.exec(["rm", "-rf", "/root/stick"])
    host.write(FIRSTBOOT_CONF_PATH, f"WAIT='{wait}'\n")


def _pod_processes(host: Host) -> set[str]:
    """Return the names of running Pod-related processes. kubelet is excluded: it restarts until it is configured."""
    names = host.exec(["ps", "-e", "-o", "comm="]).stdout.split()
    return set(names) & {"etcd", "kubeadm", "pause", "containerd-shim"}


def put_firstboot_bundles(host: Host, *bundles: Path) -> None:
    """Put bundles and the unlock code in the first-boot directory, as cloud-init or a provisioner would."""
    for number, bundle in enumerate(bundles):
        remote_path = host.put(bundle, f"{FIRSTBOOT_DIR}/{number}-{bundle.name}")
        host.exec(["chmod", "0600", remote_path])
        host.exec(["chown", "root:root", remote_path])
    if bundles:
        host.exec(["chmod", "0700", FIRSTBOOT_DIR])
        put_firstboot_code(host)


def put_firstboot_code(host: Host) -> None:
    """Put the host's unlock code in the first-boot directory, if it has one."""
    if codes := host.codes.text:
        host.write(f"{FIRSTBOOT_DIR}/unlock-code", codes, 0o600)


def power_cycle(host: Host) -> None:
    host.exec(["sync"])
    host.power_off()
    host.boot()
    wait_for_firstboot(host)


def wait_for_firstboot(host: Host) -> None:
    """Wait until the first-boot service has finished or given up. The boot does not wait for it."""
    wait_until(lambda: FIRSTBOOT_UNIT not in host.exec(["systemctl", "list-jobs"]).stdout, timeout=400)


def assert_is_member(host: Host) -> None:
    wait_for_firstboot(host)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT], check=False).stdout == "disabled\n"
    assert host.exec(["systemctl", "is-failed", FIRSTBOOT_UNIT], check=False).stdout == "inactive\n"
    assert list(host.path(FIRSTBOOT_DIR).glob("*.run")) == []


def read_firstboot_journal(host: Host) -> str:
    return host.exec(["journalctl", "--boot", "--unit", FIRSTBOOT_UNIT, "--output", "cat", "--no-pager"]).stdout


def assert_firstboot_failed(host: Host, *messages: str) -> None:
    """Assert that the first boot failed visibly with ``messages``, and installed and started nothing."""
    assert host.exec(["systemctl", "is-failed", FIRSTBOOT_UNIT], check=False).stdout == "failed\n"
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT]).stdout == "enabled\n"
    status = host.exec(["systemctl", "status", FIRSTBOOT_UNIT], check=False).stdout
    assert "Active: failed" in status
    journal = read_firstboot_journal(host)
    for message in messages:
        assert message in journal, journal
        assert message.split()[0] in host.console()
    assert "systemctl start bundlegen-firstboot" in journal
    assert [path for path in MEMBER_PATHS if host.path(path).exists() and any(host.path(path).iterdir())] == []
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1


@contextmanager
def make_bundle_disk(disk: Path, *files: Path) -> Iterator[str]:
    """Provide a loop device with the label BUNDLEGEN that contains ``files``, written in order."""
    with disk.open("wb") as stream:
        stream.truncate(4 << 20)
    run(["mkfs.ext4", "-q", "-L", "BUNDLEGEN", "-O", "^has_journal", disk])
    for file in files:
        run(["debugfs", "-w", "-R", f"write {file} {file.name}", disk])
    with create_loop_device(disk, "--read-only") as device:
        yield device


@contextmanager
def create_loop_device(disk: Path, *options: str) -> Iterator[str]:
    """Provide a loop device for the file ``disk``."""
    created = run(["losetup", "--find", "--show", *options, disk], check=False)
    if created.returncode != 0:
        pytest.skip(f"no loop device here: {created.stderr}")
    device = created.stdout.strip()
    try:
        yield device
    finally:
        run(["losetup", "--detach", device], check=False)


def attach_disk(host: Host, device: str, label: str = "BUNDLEGEN") -> None:
    """Create the device node and the by-label link on the host, as udev would."""
    number = Path(device).name.removeprefix("loop")
    host.exec(["mknod", device, "b", "7", number], check=False)
    host.exec(["mkdir", "-p", "/dev/disk/by-label"])
    host.exec(["ln", "-s", device, f"/dev/disk/by-label/{label}"])
    if host.exec(["head", "-c", "1", device], check=False).returncode != 0:
        pytest.skip("a host in a container may not use that device here")


class BackgroundBoot:
    """A context manager that boots a host in a thread, and waits for the boot to end on exit."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._failure_expected = False
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._boot, daemon=True)

    def _boot(self) -> None:
        try:
            self._host.boot()
        except BaseException as error:
            self._error = error

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline:
            try:
                if condition():
                    return
            except (AssertionError, OSError):
                # The host's files are not accessible until its init process has started.
                pass
            time.sleep(0.01)
        raise AssertionError(f"timed out waiting for the condition:\n{self._host.console()}")

    def expect_failure(self) -> None:
        """Ignore a failure of the boot."""
        self._failure_expected = True

    def __exit__(self, *_: object) -> None:
        self._thread.join(timeout=180)
        if self._error is not None and not self._failure_expected:
            raise self._error
