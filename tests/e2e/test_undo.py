"""Failures, interruptions, rollback and uninstall on a real host."""

from __future__ import annotations

import json
import signal
import time
from subprocess import DEVNULL

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.tree import Tree, difference
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, run_bundle
from tests.support.e2e.running_cluster import wait_until
from tests.support.parametrization import mark_long_except_sample

PREFLIGHT_FAILED, ROLLED_BACK = 11, 13
HEALTH = "/usr/local/sbin/bundlegen-health"


def _tree(host: Host, *, times: bool = True) -> Tree:
    """Return the host's file tree without the USB drive, bundlegen's state and etcd's data."""
    return host.snapshot(without=[USB_DIR, "/var/lib/bundlegen", "/var/lib/etcd"], times=times)


def _contents(tree: Tree) -> Tree:
    """Drop directories, whose timestamps change, and etcd's data, which is moved aside rather than deleted."""
    kept = {path: entry for path, entry in tree.items() if entry.kind != "folder"}
    return {path: entry for path, entry in kept.items() if not path.startswith("/var/lib/etcd.bundlegen-")}


def _break_etcd_image(host: Host) -> None:
    """Point the etcd image's name at the pause image, which has no etcd binary."""
    names = host.exec(["ctr", "-n", "k8s.io", "images", "list", "-q"]).stdout.split()
    etcd, pause = (next(name for name in names if f"/{kind}:" in name) for kind in ("etcd", "pause"))
    host.exec(["ctr", "-n", "k8s.io", "images", "tag", "--force", pause, etcd])


def _create_existing_files(host: Host) -> None:
    """Create files from a manual setup, which an install replaces and a rollback must restore."""
    host.write(
        "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf", "# written manually\n[Service]\n", 0o640
    )
    host.write("/etc/kubernetes/kubeadmcfg.yaml", "earlier: true\n", 0o644)
    host.exec(["systemctl", "daemon-reload"])


@pytest.mark.long("test_configure.py covers the rollback of an invalid flag")
def test_an_unhealthy_etcd_is_rolled_back(single: BuiltCluster, host: Host) -> None:
    _break_etcd_image(host)
    _create_existing_files(host)
    before = _tree(host)
    result = run_bundle(host, single.bundle(0), "install", "--wait", "15", expect=ROLLED_BACK)
    assert "rolled back: this host's previous configuration has been restored" in result.stderr
    assert difference(_contents(before), _contents(_tree(host))) == []
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1
    receipts = sorted(host.path(f"/var/lib/bundlegen/{single.name}/receipts").iterdir())
    assert json.loads(receipts[-1].read_text())["exitCode"] == ROLLED_BACK


@pytest.mark.long("tests/shell/test_killed.py covers the state after an uninstall")
def test_uninstall_leaves_only_the_data_moved_aside(single: BuiltCluster, host: Host) -> None:
    _create_existing_files(host)
    before = _tree(host)
    run_bundle(host, single.bundle(0))
    run_bundle(host, single.bundle(0), "uninstall")
    assert difference(_contents(before), _contents(_tree(host))) == []
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1
    aside = [path for path in host.path("/var/lib").iterdir() if path.name.startswith("etcd.bundlegen-")]
    assert len(aside) == 1
    assert (aside[0] / "member" / "wal").is_dir()


@pytest.mark.parametrize("seconds", mark_long_except_sample([4.0, 1.0], 1))
def test_install_succeeds_when_rerun_after_a_power_failure(seconds: float, single: BuiltCluster, host: Host) -> None:
    """If etcd died while creating its WAL, it never elects a leader, so the first rerun may roll back."""
    bundle = copy_bundle_to_host(host, single.bundle(0))
    running = host.start(["sh", bundle], stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
    time.sleep(seconds)
    host.power_off()
    running.wait(timeout=30)
    host.boot()
    result = run_bundle(host, single.bundle(0), "install", "--wait", "90", expect=None)
    if result.returncode == ROLLED_BACK:
        assert "moved the etcd data to" in result.stdout + result.stderr
        result = run_bundle(host, single.bundle(0))
    assert result.returncode == 0, result.stdout + result.stderr
    host.exec([HEALTH, "--cluster", "--wait", "60"])
    result = run_bundle(host, single.bundle(0))
    assert "nothing changed" in result.stdout
    _assert_kernel_parameters_stay_on_the_host(host)
    _assert_etcd_does_not_start_without_its_disk(host)


def _assert_kernel_parameters_stay_on_the_host(host: Host) -> None:
    """kubelet has set its parameters, and nothing that the host can write is a parameter of this machine."""
    assert host.read("/proc/sys/kernel/panic").strip() == "10"
    find_writable = ["find", "/proc/sys", "-path", "/proc/sys/net", "-prune", "-o", "-type", "f", "-writable", "-print"]
    writable = host.exec(find_writable).stdout.split()
    assert set(host.exec(["stat", "--file-system", "--format=%T", *writable]).stdout.split()) == {"tmpfs"}


def _assert_etcd_does_not_start_without_its_disk(host: Host) -> None:
    host.exec(["sh", "-c", "mv /var/lib/etcd /var/lib/etcd.away; mkdir -m 0700 /var/lib/etcd; sync"])
    host.power_off()
    host.boot()
    journal_argv = ["journalctl", "--boot", "--unit", "kubelet", "--no-pager", "--output", "cat"]
    wait_until(lambda: "etcd must not start: a member has run on this host" in host.exec(journal_argv).stdout)
    assert not host.path("/var/lib/etcd/member").exists()


@pytest.mark.long("other tests in this module cover a power failure and an uninstall")
def test_rollback_after_a_power_failure_restores_the_host(single: BuiltCluster, host: Host) -> None:
    _create_existing_files(host)
    before = _tree(host)
    bundle = copy_bundle_to_host(host, single.bundle(0))
    running = host.start(["sh", bundle], stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
    time.sleep(2.5)
    host.power_off()
    running.wait(timeout=30)
    host.boot()
    run_bundle(host, single.bundle(0), "rollback")
    assert difference(_contents(before), _contents(_tree(host))) == []


@pytest.mark.long("tests/shell/test_run_failures.py covers the rollback after a signal")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_while_waiting_rolls_back(number: signal.Signals, single: BuiltCluster, host: Host) -> None:
    """The signal arrives in the seconds that kubelet needs to start the Pod."""
    before = _tree(host)
    bundle = copy_bundle_to_host(host, single.bundle(0))
    running = host.start(["setsid", "sh", bundle], stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
    manifest = host.path("/etc/kubernetes/manifests/etcd.yaml")
    deadline = time.monotonic() + 60
    while not manifest.exists():
        assert time.monotonic() < deadline
        time.sleep(0.1)
    # Signal the entire process group, as a terminal does on Ctrl-C.
    group = host.exec(["sh", "-c", "ps -o pgid= -p $(pgrep -of install.sh)"]).stdout.strip()
    host.exec(["kill", f"-{number.value}", "--", f"-{group}"])
    assert running.wait(timeout=120) != 0
    assert difference(_contents(before), _contents(_tree(host))) == []
