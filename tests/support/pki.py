"""Clusters, CAs and certificate assertions for PKI tests."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import MappingProxyType
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.pki.issuance import CertKeyPair, PrivateKey
from bundlegen.spec.model import Cluster
from bundlegen.store.issuer import IssuanceProgress
from bundlegen.store.store import IssuedCertificates, Store
from tests.support.specs import parse_spec

FIXTURES = Path(__file__).parents[1] / "fixtures"
NOW = datetime(2026, 11, 22, 20, 0, 0, tzinfo=UTC)


def make_pki_cluster(hosts: int = 3, version: str = "v1.31.4", **changes: Any) -> Cluster:
    """Return the cluster of the kubeadm guide with fast ECDSA keys. ``changes`` are fields of its pki section."""
    names = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(hosts)]
    pki = {"encryptionAlgorithm": "ECDSA-P256", **changes}
    return parse_spec({"name": "prod", "kubernetesVersion": version, "hosts": names, "pki": pki})


def make_cluster_with_hosts(*hosts: Mapping[str, Any], **changes: Any) -> Cluster:
    """Return a cluster like that of ``make_pki_cluster``, with the given hosts."""
    pki = {"encryptionAlgorithm": "ECDSA-P256", **changes}
    return parse_spec({"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": [*hosts], "pki": pki})


def load_fixture_key(name: str) -> PrivateKey:
    key = load_pem_private_key((FIXTURES / "keys" / f"{name}.key").read_bytes(), None)
    assert isinstance(key, PrivateKey)
    return key


def make_external_ca(
    key: PrivateKey, name: str, identifier: x509.SubjectKeyIdentifier | None, path_length: int | None = None
) -> CertKeyPair:
    """Return a currently valid CA that was not created by bundlegen."""
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    start = datetime.now(UTC) - timedelta(days=1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 99, start, start + 5 * YEAR)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
    if identifier is not None:
        builder = builder.add_extension(identifier, critical=False)
    return CertKeyPair(builder.sign(key, hashes.SHA256()), key)


def issue_missing_certs(
    root: Path,
    cluster: Cluster,
    now: datetime = NOW,
    *,
    issues: Mapping[str, int] = MappingProxyType({}),
    jobs: int | None = None,
    progress: IssuanceProgress = lambda _done, _total: None,
) -> IssuedCertificates:
    """Open the cluster's store under ``root`` and issue the certificates that it lacks."""
    with Store.open(root, cluster.name) as store:
        return store.issue_missing(RequiredCertificates(cluster, issues), now, jobs=jobs, progress=progress)


def get_extension(certificate: x509.Certificate, kind: type[x509.ExtensionType]) -> x509.Extension[Any] | None:
    try:
        return certificate.extensions.get_extension_for_class(kind)
    except x509.ExtensionNotFound:
        return None


def assert_is_ca(certificate: x509.Certificate) -> None:
    """Check that a certificate has the extensions of a kubeadm CA, including their criticality."""
    constraints = get_extension(certificate, x509.BasicConstraints)
    assert constraints is not None
    assert constraints.critical
    assert (constraints.value.ca, constraints.value.path_length) == (True, None)
    usage = get_extension(certificate, x509.KeyUsage)
    assert usage is not None
    assert usage.critical
    assert (usage.value.key_cert_sign, usage.value.crl_sign, usage.value.digital_signature) == (True, False, True)
    assert get_extension(certificate, x509.ExtendedKeyUsage) is None
    assert get_extension(certificate, x509.AuthorityKeyIdentifier) is None
    assert get_extension(certificate, x509.SubjectKeyIdentifier) is not None
    certificate.verify_directly_issued_by(certificate)


def assert_is_leaf(certificate: x509.Certificate, ca: x509.Certificate, *, server: bool) -> None:
    """Check that a certificate is signed by ``ca`` and has the extensions of a kubeadm server or client certificate."""
    constraints = get_extension(certificate, x509.BasicConstraints)
    assert constraints is not None
    assert constraints.critical
    assert not constraints.value.ca
    usage = get_extension(certificate, x509.KeyUsage)
    assert usage is not None
    assert usage.critical
    assert (usage.value.key_cert_sign, usage.value.digital_signature, usage.value.key_encipherment) == (
        False,
        True,
        True,
    )
    purposes = get_extension(certificate, x509.ExtendedKeyUsage)
    assert purposes is not None
    assert not purposes.critical
    both = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    assert list(purposes.value) == (both if server else both[1:])
    identifier, issuer = (
        get_extension(certificate, x509.AuthorityKeyIdentifier),
        get_extension(ca, x509.SubjectKeyIdentifier),
    )
    assert identifier is not None
    assert issuer is not None
    assert identifier.value == x509.AuthorityKeyIdentifier(issuer.value.digest, None, None)
    assert get_extension(certificate, x509.SubjectKeyIdentifier) is None
    names = get_extension(certificate, x509.SubjectAlternativeName)
    assert (names is not None) == server
    assert certificate.serial_number >= 1
    assert certificate.not_valid_before_utc >= ca.not_valid_before_utc
    assert certificate.not_valid_after_utc <= ca.not_valid_after_utc
    certificate.verify_directly_issued_by(ca)


YEAR = timedelta(hours=8760)
