"""Golden images on real hosts: baking, the first boot, interruptions, and missing or wrong bundles.

The host's own disk serves as the image. It is baked while the host runs, and then booted again.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.image_baking import (
    FIRSTBOOT_DIR,
    FIRSTBOOT_UNIT,
    HEALTH,
    BackgroundBoot,
    assert_firstboot_failed,
    assert_is_member,
    attach_disk,
    bake_host,
    make_bundle_disk,
    power_cycle,
    put_firstboot_bundles,
    put_firstboot_code,
    read_firstboot_journal,
)
from tests.support.e2e.running_cluster import wait_until
from tests.support.operator import Operator

pytestmark = pytest.mark.long("it takes minutes, and shows the first boot under a real systemd")


GOLDEN = "/usr/local/lib/bundlegen"


@pytest.fixture(scope="session")
def golden(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """Build a one-host cluster with a base bundle."""
    options = {"pki": {"encryptionAlgorithm": "ECDSA-P256"}, "build_options": ["--base"]}
    return make_cluster("golden", addresses=["10.0.0.6"], **options)


@pytest.fixture(scope="session")
def foreign(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """Build a cluster that the test host does not belong to."""
    return make_cluster("foreign", addresses=["10.0.0.66"], pki={"encryptionAlgorithm": "ECDSA-P256"})


def test_first_boot_installs_the_member(golden: BuiltCluster, host: Host) -> None:
    bake_host(host, golden.change_dir / "base.run")
    checked = host.exec(["bash", f"{GOLDEN}/bundle/install.sh", "hygiene", "--ignore", "machine-id"])
    assert "No check forbids sharing this image" in checked.stdout
    put_firstboot_bundles(host, golden.bundle(0))
    power_cycle(host)
    assert_is_member(host)
    journal = read_firstboot_journal(host)
    assert "is for this machine" in journal
    assert "First-boot setup is complete." in journal
    assert "First-boot setup is complete." in host.console()
    assert host.exec(["systemctl", "is-active", "kubelet"]).stdout == "active\n"
    # On the next boot, the member starts without the first-boot unit.
    power_cycle(host)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert "First-boot setup is complete." not in read_firstboot_journal(host)


def test_first_boot_with_another_hosts_bundle_installs_nothing_and_can_be_retried(
    golden: BuiltCluster, foreign: BuiltCluster, host: Host
) -> None:
    bake_host(host, golden.change_dir / "base.run")
    put_firstboot_bundles(host, foreign.bundle(0))
    power_cycle(host)
    assert_firstboot_failed(host, "0-infra0.run is for infra0", "no bundle for this machine")
    assert host.exec(["systemctl", "is-active", "kubelet"]).stdout == "active\n"
    host.exec(["sh", "-c", f"rm -rf {FIRSTBOOT_DIR}/*"])
    put_firstboot_bundles(host, golden.bundle(0))
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
    assert_is_member(host)


def test_first_boot_waits_for_the_unlock_code_that_the_printed_step_delivers(golden: BuiltCluster, host: Host) -> None:
    steps = run_bundlegen(golden.directory, "packer").stdout
    fetch, deliver, *_, clean_up = re.findall(r"^ +(\S.*unlock-codes\.txt.*)", steps, re.MULTILINE)
    bake_host(host, golden.change_dir / "base.run", wait="300")
    put_firstboot_bundles(host, golden.bundle(0))
    host.path(f"{FIRSTBOOT_DIR}/unlock-code").unlink()
    host.exec(["systemctl", "start", "--no-block", FIRSTBOOT_UNIT])
    wait_until(lambda: f"unlock code in {FIRSTBOOT_DIR}/unlock-code" in read_firstboot_journal(host))
    on_workstation, on_host = re.split(r" \| ssh \S+ ", deliver)
    row = Operator(golden.directory).type(f"set -e; {fetch} > /dev/null; {on_workstation}; {clean_up}")
    host.exec(shlex.split(on_host), stdin=row)
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
    assert_is_member(host)
    assert list(host.path(FIRSTBOOT_DIR).iterdir()) == []
    assert row.split()[1] not in read_firstboot_journal(host) + host.console()
    assert host.read("/var/lib/bundlegen/golden/unlock-codes").split() == [row.split()[1]]


def test_first_boot_waits_for_the_bundle_without_delaying_the_boot(golden: BuiltCluster, host: Host) -> None:
    bake_host(host, golden.change_dir / "base.run", wait="forever")
    host.exec(["sync"])
    host.power_off()
    host.boot()
    wait_until(lambda: "Looking for this machine" in read_firstboot_journal(host))
    assert host.exec(["systemctl", "is-active", FIRSTBOOT_UNIT], check=False).stdout == "activating\n"
    put_firstboot_bundles(host, golden.bundle(0))
    assert_is_member(host)


TRIGGER_FILES = ["/etc/kubernetes/manifests/etcd.yaml", "/var/lib/bundlegen/golden/transaction/journal", HEALTH]


@pytest.mark.parametrize("trigger_file", TRIGGER_FILES)
def test_next_boot_finishes_a_first_boot_that_lost_power(golden: BuiltCluster, host: Host, trigger_file: str) -> None:
    """Power is cut as soon as ``trigger_file`` exists. The last file exists before the install begins."""
    bake_host(host, golden.change_dir / "base.run")
    put_firstboot_bundles(host, golden.bundle(0))
    host.exec(["sync"])
    host.power_off()
    with BackgroundBoot(host) as booting:
        booting.wait_until(lambda: host.path(trigger_file).exists() and "Installing from" in host.console())
        booting.expect_failure()
        host.power_off()
    host.boot()
    assert_is_member(host)


def test_image_baked_from_a_host_bundle_becomes_that_member(golden: BuiltCluster, host: Host) -> None:
    before = host.snapshot(without=["/root/stick"])
    bake_host(host, golden.bundle(0))
    placed = {path for path in host.snapshot() if path not in before}
    assert "/etc/kubernetes/pki/etcd/server.key" in placed
    assert not any(path.startswith(("/etc/kubernetes/manifests", "/var/lib/etcd")) for path in placed)
    assert host.exec(["bash", "/var/lib/bundlegen/golden/bundle/install.sh", "hygiene"], check=False).returncode == 11
    power_cycle(host)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT], check=False).stdout == "disabled\n"
    assert "First-boot setup is complete." in read_firstboot_journal(host)


@pytest.fixture
def usb_drive(golden: BuiltCluster, tmp_path: Path) -> Iterator[str]:
    with make_bundle_disk(tmp_path / "stick.img", golden.bundle(0)) as device:
        yield device


def test_first_boot_installs_from_a_labeled_drive_and_unmounts_it(
    golden: BuiltCluster, host: Host, usb_drive: str
) -> None:
    bake_host(host, golden.change_dir / "base.run")
    power_cycle(host)
    assert_firstboot_failed(host, "no bundle for this machine")
    attach_disk(host, usb_drive)
    put_firstboot_code(host)
    started = host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert started.returncode == 0, read_firstboot_journal(host)
    assert_is_member(host)
    assert "/run/bundlegen-firstboot" not in host.exec(["cat", "/proc/self/mounts"]).stdout
    assert list(host.path("/run").glob("bundlegen-firstboot*")) == []
