"""Setting up and maintaining two control planes with the commands that bundlegen prints."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.record.bundle_commands import SIGNERS_FILE
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle
from tests.support.e2e.control_planes import KubernetesCluster
from tests.support.e2e.record_commands import read_record_commands, run_as_printed
from tests.support.e2e.running_cluster import HEALTH

SIGNER = "ops@example.net"
CLIENT_CERT = "/etc/kubernetes/pki/apiserver-etcd-client.crt"


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the path of the signing key."""
    return tmp_path_factory.mktemp("key") / "key"


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    layers: tuple[Path, ...],
    binaries: Binaries,
    key: Path,
    tmp_path_factory: pytest.TempPathFactory,
) -> KubernetesCluster:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", key], check=True)
    cluster = make_cluster(
        "state",
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        **control_planes.control_plane_spec_fields(binaries),
        trust={"signer": SIGNER, "signers": [f"{SIGNER} {key.with_suffix('.pub').read_text().strip()}"]},
        build_options=["--sign-key", str(key)],
    )
    return control_planes.boot_kubernetes_hosts(session, cluster, layers, binaries, tmp_path_factory.mktemp("kubectl"))


def failed_checks(running: KubernetesCluster, name: str) -> list[str]:
    """Return the names of the preflight checks that fail on a control plane, including those that need its keys."""
    host = running.hosts[name]
    code = host.put(running.cluster.directory / "pki/state/unlock" / name)
    output = run_bundle(
        host, running.cluster.bundle(name), "preflight", "--json", "--unlock-file", code, expect=11
    ).stdout
    return [check["name"] for check in json.loads(output)["checks"] if check["verdict"] == "failed"]


def test_preflight_lists_what_an_unprepared_host_lacks(running: KubernetesCluster) -> None:
    assert failed_checks(running, "cp0") == ["forwarding", "endpoint", "etcd"]


def test_printed_commands_create_two_control_plane_nodes(running: KubernetesCluster, key: Path) -> None:
    for host in running.hosts.values():
        host.write(SIGNERS_FILE, f"{SIGNER} {key.with_suffix('.pub').read_text()}")
        for name in ("SHA256SUMS", "SHA256SUMS.sig"):
            host.put(running.cluster.change_dir / name, f"{USB_DIR}/")
    control_planes.install_first_bundles(running)
    original_cert = running.hosts["cp1"].read(CLIENT_CERT)
    control_planes.init_and_join_control_planes(running)
    assert running.node_roles() == {"cp0": "control-plane", "cp1": "control-plane"}
    assert running.hosts["cp1"].read(CLIENT_CERT) == original_cert, "kubeadm overwrote cp1's certificate with cp0's"


def test_health_reports_that_the_api_server_reaches_etcd(running: KubernetesCluster) -> None:
    for host in running.control_planes:
        output = host.exec([HEALTH, "--wait", "60"]).stdout
        assert "can reach etcd" in output
        assert re.search(r"ok +expiry", output)


def test_second_run_changes_nothing(running: KubernetesCluster) -> None:
    host, bundle = running.hosts["cp0"], running.cluster.bundle("cp0")
    assert "Nothing would change" in run_bundle(host, bundle, "plan").stdout
    assert "Already installed; nothing changed." in run_bundle(host, bundle).stdout


def test_preflight_rejects_a_host_with_member_files(running: KubernetesCluster) -> None:
    host, drop_in = running.hosts["cp1"], "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
    host.write(drop_in, "")
    assert failed_checks(running, "cp1") == ["member"]
    host.path(drop_in).unlink()


def test_sealed_and_signed_renewal_does_not_restart_api_servers(running: KubernetesCluster, key: Path) -> None:
    change = running.cluster.renew("cp0", "cp1", "--sign-key", str(key))
    run_bundlegen(change.directory, "unlock-codes", "state", "--file", "codes")
    codes, before = (change.directory / "codes").read_text(), running.api_server_pids()
    for host in running.control_planes:
        for name in (f"{host.name}.run", "SHA256SUMS", "SHA256SUMS.sig"):
            host.put(change.change_dir / name, f"{USB_DIR}/")
        (command,) = (
            step
            for step in read_record_commands(change)
            if step.host == host.name and step.text.endswith((".run", "-apply ."))
        )
        run_as_printed(command, change.change_dir, running.hosts, typed=codes)
        host.exec([HEALTH])
    assert running.api_server_pids() == before


def test_uninstall_refuses_while_the_api_server_needs_the_files(running: KubernetesCluster) -> None:
    host = running.hosts["cp0"]
    assert "needs" in run_bundle(host, running.cluster.bundle("cp0"), "uninstall", expect=11).stderr
    host.exec([HEALTH])


def test_bundle_refuses_to_run_on_another_host(running: KubernetesCluster) -> None:
    for name in ("cp1", "infra0"):
        run_bundle(running.hosts[name], running.cluster.bundle("cp0"), expect=10)
