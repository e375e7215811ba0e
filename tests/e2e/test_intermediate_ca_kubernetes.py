"""Kubernetes on an etcd cluster whose only trust anchor is a name-constrained intermediate CA in a PKCS #12 file."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from ipaddress import ip_network
from pathlib import Path

import pytest
from cryptography import x509

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.company_pki import PASSPHRASE, ROOT_CA, WITH_PASSPHRASE, make_ca, write_pkcs12, write_private_file
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("tests/integration/test_intermediate_ca.py covers the builds")

PKI = "/etc/kubernetes/pki/etcd"
PERMITTED_NAMES = [
    *map(x509.DNSName, ("infra0", "localhost")),
    *(x509.IPAddress(ip_network(network)) for network in ("10.0.0.0/24", "127.0.0.1", "::1")),
]
CONSTRAINTS = ((x509.NameConstraints(PERMITTED_NAMES, [x509.DNSName("example.net")]), True),)
CA = make_ca("etcd CA", ROOT_CA, days=400, extensions=CONSTRAINTS)
RENEWED_CA = make_ca("etcd CA", ROOT_CA, key=CA.key, extensions=CONSTRAINTS)


def build_under_intermediate(arguments: Sequence[str], directory: Path) -> None:
    write_pkcs12(directory / "ca.pfx", CA)
    write_private_file(directory / "passphrase", PASSPHRASE)
    run_bundlegen(directory, *arguments, *WITH_PASSPHRASE)


def test_create_kubeadm_init_renew_and_health_succeed(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    layers: tuple[Path, ...],
    binaries: Binaries,
    tmp_path: Path,
) -> None:
    cluster = make_cluster(
        "company",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "ca.pfx"}},
        built_by=build_under_intermediate,
        **control_planes.control_plane_spec_fields(binaries),
    )
    running = control_planes.boot_kubernetes_hosts(session, cluster, layers, binaries, tmp_path / "kubectl")
    control_planes.install_first_bundles(running)
    control_planes.init_and_join_control_planes(running)
    assert running.node_roles() == {"cp0": "control-plane", "cp1": "control-plane"}

    running.follow(cluster.renew(*WITH_PASSPHRASE))
    for host in running.hosts.values():
        host.exec([HEALTH, "--wait", "60"])

    write_pkcs12(cluster.directory / "ca.pfx", RENEWED_CA)
    running.follow(cluster.rotate_ca(*WITH_PASSPHRASE))
    for host in running.hosts.values():
        host.exec([HEALTH, "--wait", "60"])
        assert host.path(f"{PKI}/ca.crt").read_bytes() == RENEWED_CA.certificate_pem
        assert not host.path(f"{PKI}/ca.key").exists()
