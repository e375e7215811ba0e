"""Golden images on real hosts: baked, started, interrupted, given the wrong bundle, or none.

The image is the host's own disk: baked while it runs as a builder machine, then booted again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import BuiltCluster, run_bundlegen
from tests.support.e2e.image_baking import (
    FIRSTBOOT_CONF_PATH,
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
    read_firstboot_journal,
)

pytestmark = pytest.mark.long("tests/shell/test_bake.py, test_firstboot.py")


GOLDEN = "/usr/local/lib/bundlegen"


@pytest.fixture(scope="session")
def golden(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """One host, and the bundle for images."""
    options = {"pki": {"encryptionAlgorithm": "ECDSA-P256"}, "build_options": ["--base"]}
    return make_cluster("golden", addresses=["10.0.0.6"], **options)


@pytest.fixture(scope="session")
def strange(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """A cluster that this host does not belong to."""
    return make_cluster("strange", addresses=["10.0.0.66"], pki={"encryptionAlgorithm": "ECDSA-P256"})


@pytest.fixture(scope="session")
def other(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """Another cluster whose first member has this host's address."""
    return make_cluster("other", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"})


def test_the_first_boot_makes_a_member(golden: BuiltCluster, host: Host) -> None:
    bake_host(host, golden.change_dir / "base.run")
    checked = host.exec(["bash", f"{GOLDEN}/bundle/install.sh", "hygiene", "--ignore", "machine-id"])
    assert "This image may be shared" in checked.stdout
    put_firstboot_bundles(host, golden.bundle(0))
    power_cycle(host)
    assert_is_member(host)
    told = read_firstboot_journal(host)
    assert "is for this machine" in told
    assert "The first boot is done." in told
    assert "The first boot is done." in host.console()
    assert host.exec(["systemctl", "is-active", "kubelet"]).stdout == "active\n"
    # the next boot has nothing to do, and the member is there again
    power_cycle(host)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert "The first boot is done." not in read_firstboot_journal(host)


CASES: dict[str, tuple[Sequence[str], Sequence[str]]] = {
    "none": ((), ("no bundle for this machine (infra0) was found in", "No *.run file was found")),
    "wrong": (("strange",), ("0-infra0.run is for infra0", "no bundle for this machine")),
    "two": (("golden", "other"), ("there are two different bundles for this machine",)),
}


@pytest.mark.parametrize("case", CASES)
def test_without_its_bundle_nothing_is_half_installed(
    golden: BuiltCluster, strange: BuiltCluster, other: BuiltCluster, host: Host, case: str
) -> None:
    """And when it is put right, it can be triggered again."""
    clusters = {"golden": golden, "strange": strange, "other": other}
    given, said = CASES[case]
    bake_host(host, golden.change_dir / "base.run")
    put_firstboot_bundles(host, *(clusters[name].bundle(0) for name in given))
    power_cycle(host)
    assert_firstboot_failed(host, *said)
    assert host.exec(["systemctl", "is-active", "kubelet"]).stdout == "active\n"
    host.exec(["sh", "-c", f"rm -rf {FIRSTBOOT_DIR}/*"])
    put_firstboot_bundles(host, golden.bundle(0))
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
    assert_is_member(host)


def test_sealed_keys(make_cluster: Callable[..., BuiltCluster], host: Host) -> None:
    """The unlock code comes beside the bundle, by another way, and goes with it."""
    options = {"pki": {"encryptionAlgorithm": "ECDSA-P256"}, "build_options": ["--base", "--seal"]}
    cluster = make_cluster("sealed", addresses=["10.0.0.6"], **options)
    bake_host(host, cluster.change_dir / "base.run")
    put_firstboot_bundles(host, cluster.bundle(0))
    power_cycle(host)
    assert_firstboot_failed(host, "the keys in this bundle are sealed and require the unlock code for infra0")
    assert f"set UNLOCK_FILE in {FIRSTBOOT_CONF_PATH}" in read_firstboot_journal(host)
    run_bundlegen(["unlock-codes", "sealed", "--file", "codes"], cluster.folder)
    [code] = [line.split()[1] for line in (cluster.folder / "codes").read_text().splitlines() if "infra0" in line]
    host.write(f"{FIRSTBOOT_DIR}/code", f"{code}\n", 0o600)
    host.write(FIRSTBOOT_CONF_PATH, "WAIT='0'\nUNLOCK_FILE='code'\n")
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
    assert_is_member(host)
    assert not host.path(f"{FIRSTBOOT_DIR}/code").exists()
    assert code not in read_firstboot_journal(host) + host.console()


def test_it_waits_while_the_machine_boots(golden: BuiltCluster, host: Host) -> None:
    """The folder is filled while the unit waits: nothing else of the boot is held up, and kubelet starts after it."""
    bake_host(host, golden.change_dir / "base.run", wait="forever")
    host.exec(["sync"])
    host.power_off()
    with BackgroundBoot(host) as booting:
        booting.wait_until(
            lambda: "no bundle for" not in host.console() and "Looking for this machine" in host.console()
        )
        assert host.exec(["systemctl", "is-active", FIRSTBOOT_UNIT], check=False).stdout == "activating\n"
        assert host.exec(["systemctl", "is-active", "kubelet"], check=False).stdout == "inactive\n"
        put_firstboot_bundles(host, golden.bundle(0))
    assert_is_member(host)


MOMENTS = ["/etc/kubernetes/manifests/etcd.yaml", "/var/lib/bundlegen/golden/transaction/journal", HEALTH]


@pytest.mark.parametrize("moment", MOMENTS)
def test_power_loss_in_the_first_boot_and_the_next_one_finishes(golden: BuiltCluster, host: Host, moment: str) -> None:
    """The plug is pulled as soon as this file is there; the last one is there before anything is done."""
    bake_host(host, golden.change_dir / "base.run")
    put_firstboot_bundles(host, golden.bundle(0))
    host.exec(["sync"])
    host.power_off()
    with BackgroundBoot(host) as booting:
        booting.wait_until(lambda: host.path(moment).exists() and "Installing from" in host.console())
        booting.expect_failure()
        host.power_off()
    host.boot()
    assert_is_member(host)


def test_an_image_of_one_host(golden: BuiltCluster, host: Host) -> None:
    before = host.snapshot(without=["/root/stick"])
    bake_host(host, golden.bundle(0))
    placed = {path for path in host.snapshot() if path not in before}
    assert "/etc/kubernetes/pki/etcd/server.key" in placed
    assert not any(path.startswith(("/etc/kubernetes/manifests", "/var/lib/etcd")) for path in placed)
    assert host.exec(["bash", "/var/lib/bundlegen/golden/bundle/install.sh", "hygiene"], check=False).returncode == 11
    power_cycle(host)
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert host.exec(["systemctl", "is-enabled", FIRSTBOOT_UNIT], check=False).stdout == "disabled\n"
    assert "The first boot is done." in read_firstboot_journal(host)


@pytest.fixture
def stick(golden: BuiltCluster, tmp_path: Path) -> Iterator[str]:
    with make_bundle_disk(tmp_path / "stick.img", golden.bundle(0)) as device:
        yield device


def test_a_medium_with_the_label(golden: BuiltCluster, host: Host, stick: str) -> None:
    """It is read, not written to and not kept mounted; the bundle on it stays."""
    bake_host(host, golden.change_dir / "base.run")
    power_cycle(host)
    assert_firstboot_failed(host, "no bundle for this machine")
    attach_disk(host, stick)
    started = host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert started.returncode == 0, read_firstboot_journal(host)
    assert_is_member(host)
    assert "/run/bundlegen-firstboot" not in host.exec(["cat", "/proc/self/mounts"]).stdout
    assert list(host.path("/run").glob("bundlegen-firstboot*")) == []
