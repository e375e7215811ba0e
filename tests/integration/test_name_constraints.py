"""External CAs with name constraints. OpenSSL is the reference here; tests/e2e has etcd and the API server."""

from __future__ import annotations

import re
import subprocess
from datetime import UTC, datetime
from ipaddress import ip_network
from pathlib import Path

import pytest
from cryptography import x509

from bundlegen.pki import catalog
from bundlegen.pki.issuance import CertKeyPair, certificate_pem, issue_certificate
from bundlegen.pki.name_constraints import list_violations
from bundlegen.spec.load import load_spec
from tests.support.builds import make_spec_data, write_spec
from tests.support.ca_builds import read_pki_file, run_ok, run_refused, write_pki_spec
from tests.support.company_pki import ROOT_CA, make_ca, write_pem

HOSTS = ("DNS:infra0", "DNS:infra1", "DNS:infra2", "IP:10.0.0.0/24")
LOOPBACK = ("DNS:localhost", "IP:127.0.0.0/8", "IP:::1/128")


def parse_subtree(text: str) -> x509.GeneralName:
    kind, _, value = text.partition(":")
    if kind == "IP":
        address, _, mask = value.partition("/")
        return x509.IPAddress(ip_network(address if mask.startswith("ffff") else value))
    if kind == "dirName":
        return x509.DirectoryName(x509.Name.from_rfc4514_string(value))
    return x509.DNSName(value) if kind == "DNS" else x509.RFC822Name(value)


def make_constrained_ca(permitted: tuple[str, ...], excluded: tuple[str, ...] = (), *, critical: bool) -> CertKeyPair:
    subtrees = ([parse_subtree(text) for text in texts] or None for texts in (permitted, excluded))
    return make_ca("etcd CA", ROOT_CA, extensions=((x509.NameConstraints(*subtrees), critical),))


def is_accepted_by_openssl(directory: Path, ca: bytes | None, chain: bytes | None) -> bool:
    (directory / "trusted.pem").write_bytes(ca or b"")
    (directory / "chain.pem").write_bytes(chain or b"")
    command = ["openssl", "verify", "-partial_chain", "-trusted", "trusted.pem", "-untrusted", "chain.pem", "chain.pem"]
    return subprocess.run(command, cwd=directory, capture_output=True, check=False).returncode == 0


@pytest.mark.parametrize(
    ("permitted", "excluded", "violating_names"),
    [
        ((*HOSTS, *LOOPBACK, "DNS:Example.net"), (), []),
        ((*HOSTS, *LOOPBACK, "DNS:.example.net"), ("DNS:ample.net",), []),
        ((*HOSTS, *LOOPBACK, "DNS:.etcd.example.net"), (), ["DNS:etcd.example.net"]),
        ((*HOSTS, *LOOPBACK, "DNS:ample.net"), (), ["DNS:etcd.example.net"]),
        (("IP:0.0.0.0/0",), (), ["IP:::1"]),
        (("email:example.net",), (), []),
        ((), ("DNS:net", "IP:10.0.0.0/8"), ["DNS:etcd.example.net", "IP:10.0.0.6"]),
        (("dirName:O=Example",), (), ["dirName:CN=infra0"]),
        ((), ("dirName:O=Example",), []),
    ],
)
def test_verdict_agrees_with_openssl(
    permitted: tuple[str, ...], excluded: tuple[str, ...], violating_names: list[str], tmp_path: Path
) -> None:
    hosts = [{"name": "infra0", "address": "10.0.0.6", "extraSANs": ["etcd.example.net"]}]
    cluster = load_spec(write_spec(tmp_path, {**make_spec_data(), "hosts": hosts})).cluster
    request = catalog.host_cert_requests(cluster, cluster.hosts[0])[0]
    ca = make_constrained_ca(permitted, excluded, critical=False)
    constraints = ca.certificate.extensions.get_extension_for_class(x509.NameConstraints).value
    assert [item.name for item in list_violations(constraints, [request])] == violating_names
    leaf = issue_certificate(request, key=ROOT_CA.key, serial=1, issued_at=datetime.now(UTC), issuer=ca)
    assert is_accepted_by_openssl(tmp_path, ca.certificate_pem, certificate_pem(leaf)) == (not violating_names)


def test_constraints_from_the_hint_make_the_ca_usable(tmp_path: Path) -> None:
    write_pki_spec(tmp_path, ca=write_pem(tmp_path / "ca.pem", make_constrained_ca(HOSTS, critical=True)))
    assert "do not allow DNS:localhost, IP:127.0.0.1, IP:::1" in run_refused(tmp_path, 4, "plan", "cluster.yaml")
    additions = re.findall(r"add permitted;(\S+)", run_refused(tmp_path, 4, "plan", "cluster.yaml"))
    ca = make_constrained_ca((*HOSTS, *additions), critical=True)
    write_pem(tmp_path / "ca.pem", ca)
    run_ok(tmp_path, "build", "cluster.yaml")

    write_spec(tmp_path, make_spec_data(4, pki={"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "ca.pem"}}))
    assert "add permitted;DNS:infra3" in run_refused(tmp_path, 4, "build", "cluster.yaml")

    # The cross certificate is below the constrained CA too.
    write_pki_spec(tmp_path, ca={"previous": {"certificate": "ca.pem"}})
    run_ok(tmp_path, "rotate-ca", "cluster.yaml")
    for name in ("etcd/peer.crt", "apiserver-etcd-client.crt"):
        assert is_accepted_by_openssl(tmp_path, ca.certificate_pem, read_pki_file(tmp_path, "2-rotate-ca", name))
    run_ok(tmp_path, "rotate-ca", "cluster.yaml")


def test_critical_constraint_of_a_type_that_go_rejects_is_refused(tmp_path: Path) -> None:
    ca = make_constrained_ca((), ("dirName:O=Other",), critical=True)
    write_pki_spec(tmp_path, ca=write_pem(tmp_path / "ca.pem", ca))
    assert "without directoryName constraints" in run_refused(tmp_path, 4, "plan", "cluster.yaml")
