"""Certificate issuance: parity with kubeadm, validity periods and request digests."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from bundlegen.errors import StoreError, UsageError
from bundlegen.pki import entropy
from bundlegen.pki.catalog import ca_request, host_cert_requests
from bundlegen.pki.issuance import (
    CURVES,
    CertKeyPair,
    PrivateKey,
    issue_certificate,
    key_algorithm,
    key_pem,
    request_digest,
)
from bundlegen.pki.validation import find_certificate_mismatches, issue_time
from bundlegen.system import clock
from tests.support.pki import (
    FIXTURES,
    NOW,
    YEAR,
    assert_is_ca,
    assert_is_leaf,
    get_extension,
    load_fixture_key,
    make_pki_cluster,
)

REFERENCE = json.loads((FIXTURES / "kubeadm-v1.22-certs.json").read_text(encoding="utf-8"))


def make_ca(key: PrivateKey, when: datetime = NOW, **changes: Any) -> CertKeyPair:
    request = replace(ca_request(make_pki_cluster()), **changes)
    return CertKeyPair(issue_certificate(request, key=key, serial=7, issued_at=when), key)


@pytest.fixture(scope="module")
def ca() -> CertKeyPair:
    return make_ca(load_fixture_key("ca"), algorithm="RSA-2048")


def describe_certificate(certificate: x509.Certificate, ca: x509.Certificate) -> dict[str, Any]:
    """Return a certificate in the format of kubeadm-v1.22-certs.json."""
    lifetime = certificate.not_valid_after_utc - NOW
    assert certificate.signature_hash_algorithm is not None
    return {
        "subject": ", ".join(certificate.subject.rfc4514_string().split(",")[::-1]),
        "issuer": certificate.issuer.rfc4514_string(),
        "signature": certificate.signature_hash_algorithm.name,
        "key": key_algorithm(certificate.public_key()),
        "days": lifetime // timedelta(days=1),
        "extensions": [[e.oid._name, e.critical, describe_extension(e.value, ca)] for e in certificate.extensions],
    }


def describe_extension(value: x509.ExtensionType, ca: x509.Certificate) -> object:
    match value:
        case x509.KeyUsage():
            names = (
                "digital_signature",
                "content_commitment",
                "key_encipherment",
                "data_encipherment",
                "key_agreement",
            )
            return [name for name in (*names, "key_cert_sign", "crl_sign") if getattr(value, name)]
        case x509.ExtendedKeyUsage():
            return [usage._name for usage in value]
        case x509.BasicConstraints():
            assert value.path_length is None
            return "CA:TRUE" if value.ca else "CA:FALSE"
        case x509.SubjectKeyIdentifier():
            point = ca.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1)
            return "sha1" if value.digest == hashlib.sha1(point, usedforsecurity=False).digest() else "?"
        case x509.AuthorityKeyIdentifier():
            assert value.authority_cert_issuer is None
            return describe_extension(x509.SubjectKeyIdentifier(value.key_identifier or b""), ca)
        case x509.SubjectAlternativeName():
            return [f"{'DNS' if isinstance(name, x509.DNSName) else 'IP'}:{name.value}" for name in value]
    raise AssertionError(value)


def test_certificates_match_those_of_kubeadm_1_22(ca: CertKeyPair) -> None:
    cluster = make_pki_cluster(version="v1.22.3", encryptionAlgorithm="RSA-2048")
    key = load_fixture_key("leaf")
    by_host = {}
    for host in cluster.hosts:
        certificates = {"etcd/ca.crt": describe_certificate(ca.certificate, ca.certificate)}
        for request in host_cert_requests(cluster, host):
            leaf = issue_certificate(request, key=key, serial=1, issued_at=NOW, issuer=ca)
            certificates[f"{request.base_name}.crt"] = describe_certificate(leaf, ca.certificate)
        by_host[host.name] = certificates
    assert by_host == REFERENCE


@pytest.mark.parametrize("algorithm", [*CURVES, "RSA-2048"])
def test_invariants_hold_for_every_algorithm(algorithm: str) -> None:
    cluster = make_pki_cluster(version="v1.34.0", encryptionAlgorithm=algorithm)
    key = entropy.generate_key(algorithm)
    ca = CertKeyPair(
        issue_certificate(ca_request(cluster), key=key, serial=entropy.generate_serial(), issued_at=NOW), key
    )
    assert_is_ca(ca.certificate)
    assert key_algorithm(key) == algorithm
    for request in host_cert_requests(cluster, cluster.hosts[0]):
        leaf = issue_certificate(request, key=key, serial=entropy.generate_serial(), issued_at=NOW, issuer=ca)
        assert_is_leaf(leaf, ca.certificate, server=len(request.usages) == 2)
        assert find_certificate_mismatches(request, leaf, ca.certificate) == ()
        hash_algorithm = leaf.signature_hash_algorithm
        assert hash_algorithm is not None
        assert hash_algorithm.name == ("sha384" if algorithm.endswith("P384") else "sha256")


def test_keys_use_the_same_pem_format_as_kubeadm() -> None:
    assert key_pem(load_fixture_key("leaf")) == (FIXTURES / "keys" / "leaf.key").read_bytes()
    assert key_pem(load_fixture_key("ecdsa")) == (FIXTURES / "keys" / "ecdsa.key").read_bytes()
    assert key_pem(load_fixture_key("leaf")).startswith(b"-----BEGIN RSA PRIVATE KEY-----\n")
    assert key_pem(load_fixture_key("ecdsa")).startswith(b"-----BEGIN EC PRIVATE KEY-----\n")


def test_leaf_is_backdated_by_the_margin(ca: CertKeyPair) -> None:
    request = host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])[0]
    later = NOW + timedelta(days=9, microseconds=999_999)
    leaf = issue_certificate(request, key=load_fixture_key("leaf"), serial=1, issued_at=later, issuer=ca)
    assert leaf.not_valid_before_utc == NOW + timedelta(days=9) - timedelta(minutes=5)
    assert leaf.not_valid_after_utc == NOW + timedelta(days=9) + YEAR
    assert issue_time(request, leaf) == NOW + timedelta(days=9)


def test_leaf_is_not_backdated_beyond_its_ca(ca: CertKeyPair) -> None:
    request = replace(
        host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])[0], backdate_margin=timedelta(hours=2)
    )
    leaf = issue_certificate(request, key=load_fixture_key("leaf"), serial=1, issued_at=NOW, issuer=ca)
    assert leaf.not_valid_before_utc == ca.certificate.not_valid_before_utc == NOW - timedelta(minutes=5)


def test_leaf_that_would_outlive_its_ca_is_refused(ca: CertKeyPair) -> None:
    request = host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])[0]
    when = ca.certificate.not_valid_after_utc - timedelta(hours=100, minutes=30)
    with pytest.raises(StoreError, match=r"infra0 etcd-server would be valid until .*, but its CA expires") as caught:
        issue_certificate(request, key=load_fixture_key("leaf"), serial=1, issued_at=when, issuer=ca)
    assert "at most 100h" in caught.value.hint
    longest_allowed = replace(request, validity=timedelta(hours=100, minutes=30))
    leaf = issue_certificate(longest_allowed, key=load_fixture_key("leaf"), serial=1, issued_at=when, issuer=ca)
    assert leaf.not_valid_after_utc == ca.certificate.not_valid_after_utc


@pytest.mark.parametrize("when", [datetime(9999, 6, 1, tzinfo=UTC), datetime(1950, 1, 1, tzinfo=UTC)])
def test_dates_outside_the_x509_range_are_refused(when: datetime) -> None:
    with pytest.raises(StoreError, match="outside the years 1950 to 9999"):
        make_ca(load_fixture_key("ca"), when)


def test_leaf_has_no_authority_key_id_when_ca_has_no_subject_key_id() -> None:
    key = load_fixture_key("ca")
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "bare")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 3, NOW, NOW + 2 * YEAR)
    bare = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    signed = bare.sign(key, hashes.SHA256())
    request = host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])[0]
    leaf = issue_certificate(
        request, key=load_fixture_key("leaf"), serial=1, issued_at=NOW, issuer=CertKeyPair(signed, key)
    )
    assert get_extension(leaf, x509.AuthorityKeyIdentifier) is None
    leaf.verify_directly_issued_by(signed)


def test_every_request_field_changes_the_digest(ca: CertKeyPair) -> None:
    request = host_cert_requests(make_pki_cluster(version="v1.22.0"), make_pki_cluster().hosts[0])[2]
    changed = [
        replace(request, host="other"),
        replace(request, name="other"),
        replace(request, common_name="other"),
        replace(request, organization=None),
        replace(request, usages=()),
        replace(request, dns_names=("other",)),
        replace(request, ip_addresses=("192.0.2.1",)),
        replace(request, algorithm="RSA-3072"),
        replace(request, validity=timedelta(hours=1)),
        replace(request, backdate_margin=timedelta(hours=1)),
        replace(request, generation=1),
        replace(request, generation=2),
    ]
    digests = {request_digest(variant, ca.fingerprint) for variant in (request, *changed)} | {request_digest(request)}
    assert len(digests) == len(changed) + 2


def test_first_generation_digest_matches_release_0_1() -> None:
    """Otherwise the certificates in a 0.1 store would not be found."""
    first, *_, last = host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])
    assert request_digest(first) == "6cdabe6dfc9813604742c121fa9177e71906f21fe6d26bb392bf689a82c797c7"
    assert request_digest(last) == "2407287222b6e3d87f5ff0113973bd362b59e610d7bb92f2b7e6106ed21a4640"


def test_mismatch_names_the_field_that_differs_from_the_request(ca: CertKeyPair) -> None:
    request = host_cert_requests(make_pki_cluster(version="v1.22.0"), make_pki_cluster().hosts[0])[0]
    leaf = issue_certificate(request, key=load_fixture_key("leaf"), serial=1, issued_at=NOW, issuer=ca)
    request = replace(request, algorithm="RSA-2048")
    assert find_certificate_mismatches(request, leaf, ca.certificate) == ()
    for changes, word in (
        ({"common_name": "other"}, "subject"),
        ({"dns_names": ("other",)}, "subject alternative names"),
        ({"usages": ("clientAuth",)}, "usages"),
        ({"algorithm": "RSA-4096"}, "key algorithm"),
        ({"backdate_margin": timedelta(minutes=1)}, "validity period"),
        ({"is_ca": True}, "unexpected extensions"),
    ):
        mismatches = find_certificate_mismatches(replace(request, **changes), leaf, ca.certificate)
        assert any(word in text for text in mismatches), (changes, mismatches)
    other = make_ca(load_fixture_key("ecdsa"))
    assert any("not signed by" in text for text in find_certificate_mismatches(request, leaf, other.certificate))


def test_unsupported_key_has_no_algorithm_name() -> None:
    assert key_algorithm(ec.generate_private_key(ec.SECP521R1())) is None
    assert key_algorithm("text") is None


@pytest.mark.parametrize("text", ["yesterday", "-1", "1.5", "253402300800", "\uff19", "1" * 5000, " 1"])
def test_invalid_source_date_epoch_is_refused(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SOURCE_DATE_EPOCH", text)
    with pytest.raises(UsageError, match="SOURCE_DATE_EPOCH is not a number of seconds") as caught:
        clock.issuing_time(allow_skew=True)
    assert len(caught.value.message) < 120


@pytest.mark.parametrize("seconds", [-86390, -1, 0, 3600, 86400])
def test_source_date_epoch_within_a_day_sets_the_issuing_time(seconds: int, monkeypatch: pytest.MonkeyPatch) -> None:
    moment = clock.now() + timedelta(seconds=seconds)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(moment.timestamp())))
    assert clock.issuing_time() == moment
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "")
    assert abs(clock.issuing_time() - datetime.now(UTC)) < timedelta(minutes=1)
