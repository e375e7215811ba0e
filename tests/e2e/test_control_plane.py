"""From an empty folder to two control planes, by the commands that bundlegen prints; and what comes later."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle, run_bundlegen
from tests.support.e2e.control_planes import KubernetesCluster
from tests.support.e2e.record_commands import read_record_commands, run_as_printed
from tests.support.e2e.running_cluster import HEALTH

SIGNER = "ops@example.net"
PAIR = "/etc/kubernetes/pki/apiserver-etcd-client.crt"


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What changes are signed with."""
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


def failed(running: KubernetesCluster, name: str) -> list[str]:
    """The checks that refuse this control plane."""
    said = run_bundle(running.hosts[name], running.cluster.bundle(name), "preflight", "--json", expect=11).stdout
    return [each["name"] for each in json.loads(said)["checks"] if each["verdict"] == "failed"]


def test_a_new_host_is_told_what_it_lacks(running: KubernetesCluster) -> None:
    assert failed(running, "cp0") == ["forwarding", "endpoint", "etcd"]


def test_from_an_empty_folder_to_two_nodes(running: KubernetesCluster) -> None:
    control_planes.install_first_bundles(running)
    own = running.hosts["cp1"].read(PAIR)
    control_planes.init_and_join_control_planes(running)
    assert running.node_roles() == {"cp0": "control-plane", "cp1": "control-plane"}
    assert running.hosts["cp1"].read(PAIR) == own, "kubeadm has written the pair of cp0 over that of cp1"


def test_health_knows_the_way_to_etcd(running: KubernetesCluster) -> None:
    for host in running.control_planes:
        said = host.exec([HEALTH, "--wait", "60"]).stdout
        assert "reaches etcd" in said
        assert re.search(r"ok +expiry", said)


def test_a_second_run_changes_nothing(running: KubernetesCluster) -> None:
    host, bundle = running.hosts["cp0"], running.cluster.bundle("cp0")
    assert "Nothing would change" in run_bundle(host, bundle, "plan").stdout
    assert "Already installed; nothing changed." in run_bundle(host, bundle).stdout


def test_a_host_that_has_run_etcd_is_refused(running: KubernetesCluster) -> None:
    host, left = running.hosts["cp1"], "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
    host.write(left, "")
    assert failed(running, "cp1") == ["member"]
    host.path(left).unlink()


def test_renewed_pairs_are_taken_without_a_restart(running: KubernetesCluster, key: Path) -> None:
    """They come sealed and signed, as these hosts demand since their first bundles."""
    change = running.cluster.renew("cp0", "cp1", "--seal", "--sign-key", str(key))
    run_bundlegen(["unlock-codes", "state", "--file", "codes"], change.folder)
    codes, before = (change.folder / "codes").read_text(), running.api_server_pids()
    for host in running.control_planes:
        for name in (f"{host.name}.run", "SHA256SUMS", "SHA256SUMS.sig"):
            host.put(change.change_dir / name, f"{USB_DIR}/")
        (command,) = (
            each for each in read_record_commands(change) if each.host == host.name and each.text.endswith(".run")
        )
        run_as_printed(command, change.change_dir, running.hosts, typed=codes)
        host.exec([HEALTH])
    assert running.api_server_pids() == before


def test_what_an_api_server_needs_is_not_taken_away(running: KubernetesCluster) -> None:
    host = running.hosts["cp0"]
    assert "needs" in run_bundle(host, running.cluster.bundle("cp0"), "uninstall", expect=11).stderr
    host.exec([HEALTH])


def test_the_bundle_of_another_host(running: KubernetesCluster) -> None:
    for name in ("cp1", "infra0"):
        run_bundle(running.hosts[name], running.cluster.bundle("cp0"), expect=10)
