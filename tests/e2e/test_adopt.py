"""Adopting a cluster that was set up with the kubeadm guide, without restarts or lost writes."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.rig import etcd_image
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.firewall import open_ports
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import difference
from tests.e2e.rig.writer import keys_of
from tests.support.cli import run_bundlegen
from tests.support.e2e.changed_files import comparing_files
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import CONTROL_PLANES_READY, HEALTH, RunningCluster

pytestmark = pytest.mark.long("tests/shell/test_adopt.py covers adoption with stubs")

PREFLIGHT_FAILED = 11
DROP_INS = "/etc/systemd/system/kubelet.service.d"
CA_FILES = {"certificate": "ca-certificate", "key": "ca-key"}
KEYS = {"encryptionAlgorithm": "ECDSA-P256"}
OMITTED_FLAGS = ("initial-cluster-token", "listen-client-urls")
LISTEN = {"listenOn": "loopback-too"}


def use_kubeadm_defaults(text: str) -> str:
    """Remove the cluster token and the client listen URLs from a kubeadm configuration."""
    documents = list(yaml.safe_load_all(text))
    for document in documents:
        local = document.get("etcd", {}).get("local", {})
        arguments = local.get("extraArgs", {})
        if isinstance(arguments, list):
            local["extraArgs"] = [argument for argument in arguments if argument["name"] not in OMITTED_FLAGS]
        else:
            for name in OMITTED_FLAGS:
                arguments.pop(name, None)
    return yaml.safe_dump_all(documents)


def install_manually(host: Host, files: Path) -> None:
    """Follow the kubeadm guide: install the certificates and the drop-in, and generate the static Pod."""
    shutil.copytree(files / "etc/kubernetes/pki", host.path("/etc/kubernetes/pki"))
    host.write("/root/kubeadmcfg.yaml", use_kubeadm_defaults((files / "etc/kubernetes/kubeadmcfg.yaml").read_text()))
    host.exec(["mkdir", "-p", DROP_INS])
    for file in (files / DROP_INS[1:]).iterdir():
        lines = [line for line in file.read_text().splitlines(keepends=True) if "ExecStartPre" not in line]
        host.write(f"{DROP_INS}/{file.name}", "".join(lines))
    host.exec(["systemctl", "daemon-reload"])
    host.exec(["systemctl", "enable", "kubelet"])
    host.exec(["systemctl", "restart", "kubelet"])
    host.exec(["kubeadm", "init", "phase", "etcd", "local", "--config=/root/kubeadmcfg.yaml"])


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> RunningCluster:
    """Start a cluster manually, with certificates from a PKI store that the adoption does not use."""
    # The guide leaves kubeadm's default etcd, and the CA key on the first host. `extract` does not decrypt sealed keys.
    etcd = {} if etcd_image.find_chosen_image() else {"imageTag": binaries.etcd_image.rpartition(":")[2]}
    cluster = make_cluster("adopted", pki={**KEYS, "seal": False, "caKeyHost": "infra0"}, etcd=etcd)
    hosts = {host.name: host for host in boot(cluster)}
    for name, host in hosts.items():
        directory = cluster.directory / f"files-{name}"
        run_bundlegen(cluster.directory, "extract", str(cluster.bundle(name)), str(directory))
        open_ports(host, (2379, 2380))
        install_manually(host, directory / "files")
    for host in hosts.values():
        host.exec(["bash", "-c", "until pgrep -x etcd; do sleep 0.5; done"])
    return RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))


def build_adoption(
    running: RunningCluster, make_cluster: Callable[..., BuiltCluster], etcd: dict[str, Any] | None = None
) -> BuiltCluster:
    """Build the adoption in a new PKI store that is given only the CA's certificate and key."""
    ca = {
        part: str(running.cluster.directory / f"pki/adopted/ca/ca.{suffix}")
        for part, suffix in (("certificate", "crt"), ("key", "key"))
    }

    def adopt(_words: Sequence[str], directory: Path) -> None:
        for part, path in ca.items():
            shutil.copyfile(path, directory / f"ca-{part}")
            (directory / f"ca-{part}").chmod(0o600)
        run_bundlegen(directory, "adopt", "cluster.yaml")

    cluster = make_cluster("adopted", pki={**KEYS, "ca": CA_FILES}, built_by=adopt, etcd=LISTEN | (etcd or {}))
    return cluster.with_change("1-adopt")


def etcd_pids(running: RunningCluster) -> dict[str, str]:
    return {name: host.exec(["pgrep", "--exact", "etcd"]).stdout for name, host in running.hosts.items()}


def test_adopt_refuses_and_changes_nothing_when_a_flag_differs(
    running: RunningCluster, make_cluster: Callable[..., BuiltCluster]
) -> None:
    change = build_adoption(running, make_cluster, etcd={"extraArgs": {"heartbeat-interval": "200"}})
    before, pids = running.snapshot("infra0", times=False), running.pids()
    refused = run_bundle(running.hosts["infra0"], change.bundle("infra0"), expect=PREFLIGHT_FAILED)
    assert "--heartbeat-interval is unset in the running etcd, but 200 in the specification" in refused.stderr
    assert difference(before, running.snapshot("infra0", times=False)) == []
    assert running.pids() == pids


def test_adopted_cluster_supports_rollback_and_later_changes(
    running: RunningCluster, make_cluster: Callable[..., BuiltCluster]
) -> None:
    """Adoption, its rollback and a renewal do not restart etcd."""
    change = build_adoption(running, make_cluster)
    pids, mismatches = etcd_pids(running), []
    before = running.snapshot("infra1", times=False)
    with running.background_writer() as writer:
        with comparing_files(change.change_dir, running.hosts, mismatches, new=running.hosts):
            for name, host in running.hosts.items():
                result = run_bundle(host, change.bundle(name))
                assert "etcd presents the new certificates on ports 2379 and 2380, and accepts them" in result.stdout
        assert mismatches == []
        run_bundle(running.hosts["infra1"], change.bundle("infra1"), "rollback")
        changes = difference(before, running.snapshot("infra1", times=False))
        # Receipts are kept.
        assert [line for line in changes if not line.startswith("/var/lib/bundlegen")] == []
        run_bundle(running.hosts["infra1"], change.bundle("infra1"))
        for name, host in running.hosts.items():
            host.exec([HEALTH, "--cluster", "--wait", "60"])
            assert "Already installed; nothing changed." in run_bundle(host, change.bundle(name)).stdout
        renewed = change.renew()
        for name, host in running.hosts.items():
            run_bundle(host, renewed.bundle(name))
        assert etcd_pids(running) == pids
    assert writer.report.harm() == "", writer.report
    configured = renewed.edit_and_build(etcd={**LISTEN, "extraArgs": {"snapshot-count": "9999"}})
    with running.background_writer() as writer:
        for name in running.hosts:
            result = run_bundle(running.hosts[name], configured.bundle(name))
            assert "healthy: all members answer" in result.stdout
    assert writer.report.harm() == "", writer.report
    assert "--snapshot-count=9999" in running.etcd_flags("infra2")
    rotate_to_generated_ca(running, configured)


def rotate_to_generated_ca(running: RunningCluster, change: BuiltCluster) -> None:
    """Rotate from the external CA, which the specification lists as the previous CA, to a generated one."""
    change.edit(pki={**KEYS, "ca": {"previous": CA_FILES}})
    first = change.rotate_ca()
    with running.background_writer() as writer:
        for name, host in running.hosts.items():
            run_bundle(host, first.bundle(name))
        running.update_client_credentials(first)
        second = first.rotate_ca()
        for name in running.hosts_leader_last():
            run_bundle(running.hosts[name], second.bundle(name), CONTROL_PLANES_READY)
    assert writer.report.harm() == "", writer.report
    change.edit(pki=KEYS)
    last = change.renew()
    with running.background_writer() as writer:
        for name, host in running.hosts.items():
            run_bundle(host, last.bundle(name))
            host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert writer.report.harm() == "", writer.report
