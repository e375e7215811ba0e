"""Validation and use of an external CA."""

from __future__ import annotations

import base64
import subprocess
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.pki.issuance import CertKeyPair, certificate_pem, fingerprint, key_pem
from bundlegen.store.store import preview_issuance
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.pki import NOW, YEAR, issue_missing_certs, load_fixture_key, make_pki_cluster

Extensions = list[tuple[x509.ExtensionType, bool]]
CA_EXTENSIONS: Extensions = [(x509.BasicConstraints(ca=True, path_length=None), True)]


def make_key_usage(*, sign: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=sign,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def make_certificate(
    key: Any, extensions: Extensions, issuer: CertKeyPair | None = None, name: str = "Example CA", years: int = 2
) -> bytes:
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name, _validate=False)] if name else [])
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else subject,
        subject,
        key.public_key(),
        99,
        NOW - timedelta(days=1),
        NOW + years * YEAR,
    )
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    signer = issuer.key if issuer else key
    return certificate_pem(
        builder.sign(signer, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256())
    )


def encode_pkcs8(key: Any, password: bytes | None = None) -> bytes:
    protection = BestAvailableEncryption(password) if password else NoEncryption()
    pem: bytes = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, protection)
    return pem


CA_KEY = load_fixture_key("ca")
CA_PEM = make_certificate(CA_KEY, [*CA_EXTENSIONS, (make_key_usage(sign=True), True)])


@pytest.fixture
def issue_with_ca(tmp_path: Path) -> Callable[..., Any]:
    """Return a function that writes a CA certificate and key, and issues certificates with that CA."""

    def run(
        crt: bytes = CA_PEM, key: bytes = key_pem(CA_KEY), mode: int = 0o600, when: Any = NOW, **changes: Any
    ) -> Any:
        paths = tmp_path / "ca.crt", tmp_path / "ca.key"
        for path, content in zip(paths, (crt, key), strict=True):
            path.write_bytes(content)
            path.chmod(mode)
        files = {"certificate": f"{paths[0]}", "key": f"{paths[1]}"}
        return issue_missing_certs(tmp_path / "pki", make_pki_cluster(2, ca=files, **changes), when)

    return run


def test_valid_ca_signs_leaves_and_its_key_is_not_copied_to_the_store(
    issue_with_ca: Callable[..., Any], tmp_path: Path
) -> None:
    issued = issue_with_ca(b"some text before\n" + CA_PEM, encode_pkcs8(CA_KEY))
    assert issued.ca.certificate_pem == CA_PEM
    assert issued.ca.key_pem == key_pem(CA_KEY)
    ca = x509.load_pem_x509_certificate(CA_PEM)
    assert len(issued.leaves) == 8
    for pair in issued.leaves.values():
        leaf = pair.certificate
        leaf.verify_directly_issued_by(ca)
        with pytest.raises(x509.ExtensionNotFound):
            leaf.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    assert not any(KEY_LINE in path.read_bytes() for path in (tmp_path / "pki").rglob("*") if path.is_file())
    assert issued.issuance_messages[0] == "infra0 etcd-server: new"
    second = issue_with_ca(CA_PEM, key_pem(CA_KEY))
    assert (second.issuance_messages, second.leaves) == ((), issued.leaves)


KEY_LINE = key_pem(CA_KEY).splitlines()[1]


OTHER_KEY = ec.generate_private_key(ec.SECP256R1())
ROOT_CA = CertKeyPair(x509.load_pem_x509_certificate(CA_PEM), CA_KEY)
RSA_1024_KEY = rsa.generate_private_key(65537, 1024)
P521_KEY = ec.generate_private_key(ec.SECP521R1())
ED25519_KEY = ed25519.Ed25519PrivateKey.generate()
LEAF_EXTENSIONS: Extensions = [(x509.BasicConstraints(ca=False, path_length=None), True)]
SERVER_AUTH_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
NAME_CONSTRAINTS = x509.NameConstraints([x509.DNSName("example.net")], None)

INVALID_CAS = {
    "no certificate": (b"nothing", key_pem(CA_KEY), "ca.crt contains no certificate"),
    "empty certificate": (b"", key_pem(CA_KEY), "ca.crt contains no certificate"),
    "truncated DER": (
        x509.load_pem_x509_certificate(CA_PEM).public_bytes(Encoding.DER)[:-1],
        key_pem(CA_KEY),
        "ca.crt contains no certificate",
    ),
    "damaged block": (CA_PEM + CA_PEM[:300], key_pem(CA_KEY), "ca.crt contains an incomplete or damaged PEM block"),
    "base64 certificate": (base64.b64encode(CA_PEM), key_pem(CA_KEY), "ca.crt is base64-encoded"),
    "chain without the key's certificate": (
        CA_PEM + make_certificate(P521_KEY, CA_EXTENSIONS),
        key_pem(OTHER_KEY),
        "ca.key is not the private key for any certificate in .*ca.crt",
    ),
    "not a CA": (make_certificate(CA_KEY, LEAF_EXTENSIONS), key_pem(CA_KEY), "ca.crt is not a CA"),
    "no constraints": (make_certificate(CA_KEY, []), key_pem(CA_KEY), "ca.crt is not a CA"),
    "may not sign": (
        make_certificate(CA_KEY, [*CA_EXTENSIONS, (make_key_usage(sign=False), True)]),
        key_pem(CA_KEY),
        "ca.crt is not allowed to sign",
    ),
    "servers only": (
        make_certificate(CA_KEY, [*CA_EXTENSIONS, (SERVER_AUTH_ONLY, False)]),
        key_pem(CA_KEY),
        "cannot issue server and client certificates",
    ),
    "name constraints": (
        make_certificate(CA_KEY, [*CA_EXTENSIONS, (NAME_CONSTRAINTS, True)]),
        key_pem(CA_KEY),
        "name constraints .* do not allow DNS:infra0",
    ),
    "no subject": (make_certificate(CA_KEY, CA_EXTENSIONS, name=""), key_pem(CA_KEY), "ca.crt has no subject"),
    "leaf with its chain": (
        make_certificate(OTHER_KEY, LEAF_EXTENSIONS, ROOT_CA, "Leaf") + CA_PEM,
        key_pem(OTHER_KEY),
        "ca.crt is not a CA",
    ),
    "other key": (CA_PEM, key_pem(OTHER_KEY), "ca.key is not the private key for .*ca.crt"),
    "base64 key": (CA_PEM, base64.b64encode(key_pem(CA_KEY)), "ca.key is base64-encoded"),
    "no key": (CA_PEM, b"nothing", "ca.key contains no usable private key"),
    "certificate as key": (CA_PEM, CA_PEM, "ca.key contains no usable private key"),
    "encrypted chain": (CA_PEM * 2, encode_pkcs8(CA_KEY, b"secret"), "ca.key is encrypted"),
    "RSA-1024": (
        make_certificate(RSA_1024_KEY, CA_EXTENSIONS),
        encode_pkcs8(RSA_1024_KEY),
        "ca.key is a 1024-bit RSA key",
    ),
    "P-521": (
        make_certificate(P521_KEY, CA_EXTENSIONS),
        encode_pkcs8(P521_KEY),
        "ca.key has a key type that kubeadm does not support",
    ),
    "Ed25519": (
        make_certificate(ED25519_KEY, CA_EXTENSIONS),
        encode_pkcs8(ED25519_KEY),
        "ca.key has a key type that kubeadm does not support",
    ),
}


@pytest.mark.parametrize("case", INVALID_CAS)
def test_invalid_ca_is_refused_with_a_hint(case: str, issue_with_ca: Callable[..., Any], tmp_path: Path) -> None:
    crt, key, message = INVALID_CAS[case]
    with pytest.raises(StoreError, match=message) as excinfo:
        issue_with_ca(crt, key)
    assert excinfo.value.hint
    assert KEY_LINE.decode() not in "".join(excinfo.value.lines())
    assert not list((tmp_path / "pki").rglob("*.key"))


def test_certificate_and_key_errors_are_reported_together(issue_with_ca: Callable[..., Any]) -> None:
    with pytest.raises(StoreError, match=r"ca\.crt contains no certificate; .*ca\.key contains no usable private key"):
        issue_with_ca(b"nothing", b"nothing")


def build_with_ca(directory: Path) -> subprocess.CompletedProcess[str]:
    """Run ``bundlegen build`` with the ca.crt and ca.key in ``directory``."""
    files = {"certificate": "ca.crt", "key": "ca.key"}
    write_spec(directory, make_spec_data(1, pki={"encryptionAlgorithm": "ECDSA-P256", "ca": files}))
    return run_cli_in_process(directory, "build", "cluster.yaml")


RSA_OPTIONS = ("-newkey", "rsa:2048")
# Go 1.26 and OpenSSL 3.0 both trust the first CA. Go rejects the others; OpenSSL rejects the last two.
OPENSSL_CAS: dict[str, tuple[tuple[str, ...], str]] = {
    "serial number 0 as in kubeadm up to 1.27, SHA-1": ((*RSA_OPTIONS, "-set_serial", "0", "-sha1"), ""),
    "negative serial number": ((*RSA_OPTIONS, "-set_serial", "-5"), "has a negative serial number"),
    "RSA-PSS": (
        ("-newkey", "rsa-pss", "-pkeyopt", "rsa_keygen_bits:2048"),
        "has a key type that kubeadm does not support",
    ),
    "explicit curve parameters": (
        ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-pkeyopt", "ec_param_enc:explicit"),
        "has a key type that kubeadm does not support",
    ),
}


@pytest.mark.parametrize("case", OPENSSL_CAS)
def test_ca_is_accepted_only_if_go_would_trust_it(case: str, tmp_path: Path) -> None:
    options, message = OPENSSL_CAS[case]
    ca_options = ("-config", "/dev/null", "-subj", "/CN=etcd-ca", "-addext", "basicConstraints=critical,CA:TRUE")
    command = ("openssl", "req", "-x509", "-days", "3650", "-nodes", *ca_options, "-out", "ca.crt", "-keyout", "ca.key")
    subprocess.run([*command, *options], cwd=tmp_path, check=True, capture_output=True)
    result = build_with_ca(tmp_path)
    assert (result.returncode, message in result.stderr) == (4 if message else 0, True), result.stderr


def test_common_name_longer_than_64_characters_is_accepted(tmp_path: Path) -> None:
    with pytest.warns(UserWarning, match="length"):
        (tmp_path / "ca.crt").write_bytes(make_certificate(CA_KEY, CA_EXTENSIONS, name="Example " * 9, years=99))
    (tmp_path / "ca.key").write_bytes(key_pem(CA_KEY))
    (tmp_path / "ca.key").chmod(0o600)
    result = build_with_ca(tmp_path)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("mode", [0o644, 0o604, 0o620])
def test_ca_key_accessible_to_other_users_is_refused(mode: int, issue_with_ca: Callable[..., Any]) -> None:
    with pytest.raises(StoreError) as excinfo:
        issue_with_ca(mode=mode)
    assert "chmod 0600" in excinfo.value.hint


def test_ca_must_be_valid_now_and_outlive_its_leaves(issue_with_ca: Callable[..., Any]) -> None:
    with pytest.raises(StoreError):
        issue_with_ca(when=NOW + 3 * YEAR)
    with pytest.raises(StoreError):
        issue_with_ca(when=NOW - timedelta(days=2))
    with pytest.raises(StoreError) as excinfo:
        issue_with_ca(certificateValidityPeriod="17521h")
    assert "at most 17520h" in excinfo.value.hint
    assert len(issue_with_ca(certificateValidityPeriod="17520h").leaves) == 8


def test_store_refuses_a_ca_other_than_its_original_one(issue_with_ca: Callable[..., Any], tmp_path: Path) -> None:
    issue_with_ca()
    with pytest.raises(StoreError, match=r"ca\.crt") as excinfo:
        issue_with_ca(make_certificate(OTHER_KEY, CA_EXTENSIONS), key_pem(OTHER_KEY))
    assert "pki.ca" in excinfo.value.hint
    with pytest.raises(StoreError):
        issue_missing_certs(tmp_path / "pki", make_pki_cluster(2))
    assert issue_with_ca().issuance_messages == ()


def test_pinned_fingerprint_must_match_an_existing_ca(issue_with_ca: Callable[..., Any], tmp_path: Path) -> None:
    root = tmp_path / "pki"
    with pytest.raises(StoreError, match=r"pki\.ca\.fingerprint"):
        issue_missing_certs(root, make_pki_cluster(2, ca={"fingerprint": "5c" * 32}))
    assert not (root / "prod" / "ca").exists()
    generated_ca = issue_missing_certs(root, make_pki_cluster(2)).ca.certificate
    pinned = make_pki_cluster(2, ca={"fingerprint": fingerprint(generated_ca)})
    assert issue_missing_certs(root, pinned).issuance_messages == ()
    assert preview_issuance(root, RequiredCertificates(pinned), NOW).issuance_messages == ()
    with pytest.raises(StoreError):
        issue_missing_certs(root, make_pki_cluster(2, ca={"fingerprint": "5c" * 32}))
