"""Formerly bare hosts through a Kubernetes upgrade, a rollback and an uninstall, with faults injected on the way."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig import tree
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host
from tests.e2e.rig.kubernetes import UnavailableError
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import keys_of
from tests.support import fault_injection
from tests.support.e2e.bare_hosts import BINARY_DIR, bare_layers, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, run_bundle
from tests.support.e2e.fault_recovery import kill_installer, redirect_unlock_codes
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all

pytestmark = pytest.mark.long("takes several minutes; test_bare_host.py covers the first install")

OLD, NEW = "v1.33.4", "v1.34.3"
# Kubernetes 1.34 defaults to etcd 3.6, which Debian does not have. A fixed tag lets only the binaries change.
ETCD_TAG = "3.5.21-0"
ETCD_IMAGE = f"registry.k8s.io/etcd:{ETCD_TAG}"
PKI = {"encryptionAlgorithm": "ECDSA-P256"}
KUBELET_RENAME = f".kubelet.bundlegen {BINARY_DIR}/kubelet"
INSTALL_STEPS = (
    "chmod 0755 -- /opt/bundlegen-unpack", KUBELET_RENAME, "systemctl enable --no-reload containerd",
    "systemctl restart containerd", "systemctl enable --no-reload kubelet",
)  # fmt: skip
UPGRADE_STEPS = (KUBELET_RENAME, "systemctl restart kubelet")
UNINSTALL_STEPS = (
    "systemctl disable kubelet", "systemctl stop containerd", f"rm -f -- {BINARY_DIR}/ctr",
    "rm -rf --one-file-system -- /var/lib/containerd",
)  # fmt: skip
# An uninstall keeps the receipts and etcd's data.
KEPT_PREFIXES = (USB_DIR, "/var/lib/bundlegen", "/var/lib/etcd.bundlegen-")


def kill_at_each_step(host: Host, bundle: Path, verb: str, steps: Sequence[str]) -> None:
    """Run a bundle once per step, and kill it just before that step."""
    argv = ["sh", copy_bundle_to_host(host, bundle), "--", verb]
    for step in steps:
        result = fault_injection.run_with_fault(host, redirect_unlock_codes(host, argv), step, kill_installer)
        assert result.fault_injected, f"{verb} never ran: {step}\n{result.output}"


def list_files(host: Host) -> tree.Tree:
    """Return the host's changes to its root file system, except directories that overlayfs has copied up."""
    return {
        path: entry
        for path, entry in host.snapshot(times=False).items()
        if not path.startswith(KEPT_PREFIXES) and not (entry.kind == "folder" and is_base_directory(path))
    }


def is_base_directory(path: str) -> bool:
    whiteouts, system = (layer / path.lstrip("/") for layer in bare_layers())
    return system.is_dir() and not whiteouts.is_char_device()


def read_etcd_pid(host: Host) -> str:
    return host.exec(["pgrep", "--exact", "etcd"]).stdout


def read_running_kubelet_version(host: Host) -> str:
    pid = host.exec(["pgrep", "--exact", "kubelet"]).stdout.strip()
    return host.exec([f"/proc/{pid}/exe", "--version"]).stdout.split()[-1]


@pytest.fixture
def running(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCluster]:
    """Start a three-member cluster with the older Kubernetes version."""
    try:
        fields = release_spec_fields(rig_binaries.of_version(OLD), tmp_path_factory.mktemp("old"), ETCD_IMAGE)
    except UnavailableError as reason:
        pytest.skip(str(reason))
    directory = tmp_path_factory.mktemp("life")
    cluster = BuiltCluster.make(directory, "life", OLD, pki=PKI, etcd={"imageTag": ETCD_TAG}, **fields)
    hosts = boot_bare_hosts(session, [(host.name, host.address) for host in cluster.hosts])
    install_all(cluster, hosts)
    yield RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))
    session.discard(list(hosts.values()))


@pytest.fixture
def bare_host(session: Session) -> Iterator[Host]:
    host = boot_bare_hosts(session, [("infra0", "10.0.0.6")])["infra0"]
    yield host
    session.discard([host])


def test_kubelet_upgrade_and_rollback_lose_no_write(running: RunningCluster, tmp_path: Path) -> None:
    fields = release_spec_fields(rig_binaries.of_version(NEW), tmp_path, ETCD_IMAGE)
    change = running.cluster.edit_and_build(kubernetesVersion=NEW, **fields)
    first, second, _ = running.hosts_leader_last()
    before = running.snapshot(first, times=False)
    with running.background_writer() as writer:
        running.run(change, first)
        assert read_running_kubelet_version(running.hosts[first]) == NEW
        kill_at_each_step(running.hosts[second], change.bundle(second), "install", UPGRADE_STEPS)
        running.run(change, second)
        assert read_running_kubelet_version(running.hosts[second]) == NEW
        kill_at_each_step(running.hosts[first], change.bundle(first), "rollback", [KUBELET_RENAME])
        running.run(change, first, "rollback")
        assert read_running_kubelet_version(running.hosts[first]) == OLD
    assert writer.report.acknowledged > 0
    assert writer.report.lost == [], writer.report
    running.hosts[first].exec([HEALTH, "--cluster", "--wait", "60"])
    # The snapshot that an upgrade takes is kept.
    after = running.snapshot(first, times=False)
    assert [line for line in tree.difference(before, after) if "/snapshots" not in line] == []


def test_host_is_as_it_was_after_interrupted_install_change_and_uninstall(
    make_cluster: Callable[..., BuiltCluster], binaries: Binaries, bare_host: Host, tmp_path: Path
) -> None:
    host, tag = bare_host, "3.5.24-0"  # A new cluster of Kubernetes 1.34 needs at least this version.
    fields = release_spec_fields(binaries, tmp_path, f"registry.k8s.io/etcd:{tag}")
    cluster = make_cluster("alone", addresses=["10.0.0.6"], pki=PKI, etcd={"imageTag": tag}, **fields)
    original_files = list_files(host)
    kill_at_each_step(host, cluster.bundle(0), "install", INSTALL_STEPS)
    run_bundle(host, cluster.bundle(0))

    # A new runc leaves the Pod manifest unchanged, so the installer has to restart etcd itself.
    runc, pid = tmp_path / "runc", read_etcd_pid(host)
    runc.write_bytes(Path(fields["binaries"]["runc"]).read_bytes() + b"\0")
    change = cluster.edit_and_build(binaries=fields["binaries"] | {"runc": str(runc)})
    run_bundle(host, change.bundle(0))
    assert read_etcd_pid(host) != pid

    kill_at_each_step(host, change.bundle(0), "uninstall", UNINSTALL_STEPS)
    run_bundle(host, change.bundle(0), "uninstall")
    assert tree.difference(original_files, list_files(host)) == []
    for directory in ("/var/lib/containerd", "/var/lib/kubelet"):
        assert list(host.path(directory).iterdir()) == []
    for directory in ("/run/containerd", "/var/log/pods", "/var/log/containers"):
        assert not host.path(directory).exists()
    assert host.exec(["pgrep", "-a", "containerd|kubelet|etcd|pause"], check=False).stdout == ""
