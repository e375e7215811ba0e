"""A CA brought along: what is refused and why, and what comes of a good one."""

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
CA: Extensions = [(x509.BasicConstraints(ca=True, path_length=None), True)]


def usage(*, sign: bool) -> x509.KeyUsage:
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


def certificate(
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


def pkcs8(key: Any, password: bytes | None = None) -> bytes:
    protection = BestAvailableEncryption(password) if password else NoEncryption()
    pem: bytes = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, protection)
    return pem


KEY = load_fixture_key("ca")
GOOD = certificate(KEY, [*CA, (usage(sign=True), True)])


@pytest.fixture
def bring(tmp_path: Path) -> Callable[..., Any]:
    """Writes a CA's two files and runs over a store with it."""

    def run(crt: bytes = GOOD, key: bytes = key_pem(KEY), mode: int = 0o600, when: Any = NOW, **changes: Any) -> Any:
        paths = tmp_path / "ca.crt", tmp_path / "ca.key"
        for path, content in zip(paths, (crt, key), strict=True):
            path.write_bytes(content)
            path.chmod(mode)
        files = {"certificate": f"{paths[0]}", "key": f"{paths[1]}"}
        return issue_missing_certs(tmp_path / "pki", make_pki_cluster(2, ca=files, **changes), when)

    return run


def test_a_good_one_signs_and_stays_in_its_place(bring: Callable[..., Any], tmp_path: Path) -> None:
    issued = bring(b"some text before\n" + GOOD, pkcs8(KEY))
    assert issued.ca.certificate_pem == GOOD
    assert issued.ca.key_pem == key_pem(KEY)
    ca = x509.load_pem_x509_certificate(GOOD)
    assert len(issued.leaves) == 8
    for pair in issued.leaves.values():
        leaf = pair.certificate
        leaf.verify_directly_issued_by(ca)
        with pytest.raises(x509.ExtensionNotFound):
            leaf.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    assert not any(KEY_LINE in path.read_bytes() for path in (tmp_path / "pki").rglob("*") if path.is_file())
    assert issued.issuance_messages[0] == "infra0 etcd-server: new"
    again = bring(GOOD, key_pem(KEY))
    assert (again.issuance_messages, again.leaves) == ((), issued.leaves)


KEY_LINE = key_pem(KEY).splitlines()[1]


OTHER = ec.generate_private_key(ec.SECP256R1())
ROOT = CertKeyPair(x509.load_pem_x509_certificate(GOOD), KEY)
SMALL = rsa.generate_private_key(65537, 1024)
P521 = ec.generate_private_key(ec.SECP521R1())
ED = ed25519.Ed25519PrivateKey.generate()
LEAF: Extensions = [(x509.BasicConstraints(ca=False, path_length=None), True)]
SERVERS = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
NAMES = x509.NameConstraints([x509.DNSName("example.net")], None)

BAD = {
    "no certificate": (b"nothing", key_pem(KEY), "ca.crt is not a PEM certificate"),
    "empty certificate": (b"", key_pem(KEY), "ca.crt is not a PEM certificate"),
    "DER": (
        x509.load_pem_x509_certificate(GOOD).public_bytes(Encoding.DER),
        key_pem(KEY),
        "ca.crt is not a PEM certificate",
    ),
    "UTF-16": (GOOD.decode().encode("utf-16"), key_pem(KEY), "ca.crt is UTF-16, not UTF-8"),
    "a Secret's data": (base64.b64encode(GOOD), key_pem(KEY), "ca.crt is base64-encoded"),
    "chain": (GOOD + certificate(OTHER, CA), key_pem(KEY), "ca.crt contains 2 certificates"),
    "no CA": (certificate(KEY, LEAF), key_pem(KEY), "ca.crt is not a CA"),
    "no constraints": (certificate(KEY, []), key_pem(KEY), "ca.crt is not a CA"),
    "may not sign": (certificate(KEY, [*CA, (usage(sign=False), True)]), key_pem(KEY), "ca.crt may not sign"),
    "servers only": (certificate(KEY, [*CA, (SERVERS, False)]), key_pem(KEY), "cannot issue server and client certificates"),
    "limited": (certificate(KEY, [*CA, (NAMES, True)]), key_pem(KEY), "has name constraints"),
    "nameless": (certificate(KEY, CA, name=""), key_pem(KEY), "ca.crt has no subject"),
    "intermediate": (certificate(OTHER, CA, ROOT, "Sub"), key_pem(OTHER), "ca.crt is not a root CA: it was issued by CN=Example CA"),
    "other key": (GOOD, key_pem(OTHER), "ca.key is not the key of .*ca.crt"),
    "a Secret's key": (GOOD, base64.b64encode(key_pem(KEY)), "ca.key is base64-encoded"),
    "no key": (GOOD, b"nothing", "ca.key is not a PEM private key"),
    "certificate as key": (GOOD, GOOD, "ca.key is not a PEM private key"),
    "encrypted": (GOOD, pkcs8(KEY, b"secret"), "ca.key is encrypted"),
    "small": (certificate(SMALL, CA), pkcs8(SMALL), "ca.key is a 1024-bit RSA key"),
    "P-521": (certificate(P521, CA), pkcs8(P521), "ca.key has a key type that kubeadm does not support"),
    "Ed25519": (certificate(ED, CA), pkcs8(ED), "ca.key has a key type that kubeadm does not support"),
}


@pytest.mark.parametrize("case", BAD)
def test_an_unfit_one_is_refused_with_a_hint(case: str, bring: Callable[..., Any], tmp_path: Path) -> None:
    crt, key, message = BAD[case]
    with pytest.raises(StoreError, match=message) as refused:
        bring(crt, key)
    assert refused.value.hint
    assert KEY_LINE.decode() not in "".join(refused.value.lines())
    assert not list((tmp_path / "pki").rglob("*.key"))


def test_faults_of_both_files_are_said_at_once(bring: Callable[..., Any]) -> None:
    with pytest.raises(StoreError, match=r"ca\.crt is not a PEM certificate; .*ca\.key is encrypted"):
        bring(b"nothing", pkcs8(KEY, b"secret"))


def build_with_ca(folder: Path) -> subprocess.CompletedProcess[str]:
    """The command's own run, with ca.crt and ca.key in ``folder``."""
    files = {"certificate": "ca.crt", "key": "ca.key"}
    write_spec(folder, make_spec_data(1, pki={"encryptionAlgorithm": "ECDSA-P256", "ca": files}))
    return run_cli_in_process(folder, "build", "cluster.yaml")


RSA = ("-newkey", "rsa:2048")
# Of these, Go 1.26 and OpenSSL 3.0 trust the first and refuse the others; a negative serial number, only Go.
BY_OPENSSL: dict[str, tuple[tuple[str, ...], str]] = {
    "kubeadm's until 1.27, SHA-1": ((*RSA, "-set_serial", "0", "-sha1"), ""),
    "negative serial number": ((*RSA, "-set_serial", "-5"), "has a negative serial number"),
    "RSA-PSS": (("-newkey", "rsa-pss", "-pkeyopt", "rsa_keygen_bits:2048"), "has a key type that kubeadm does not support"),
    "curve without its name": (
        ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-pkeyopt", "ec_param_enc:explicit"),
        "has a key type that kubeadm does not support",
    ),
}


@pytest.mark.parametrize("case", BY_OPENSSL)
def test_what_go_trusts_is_taken(case: str, tmp_path: Path) -> None:
    words, refusal = BY_OPENSSL[case]
    about = ("-config", "/dev/null", "-subj", "/CN=etcd-ca", "-addext", "basicConstraints=critical,CA:TRUE")
    made = ("openssl", "req", "-x509", "-days", "3650", "-nodes", *about, "-out", "ca.crt", "-keyout", "ca.key")
    subprocess.run([*made, *words], cwd=tmp_path, check=True, capture_output=True)
    done = build_with_ca(tmp_path)
    assert (done.returncode, refusal in done.stderr) == (4 if refusal else 0, True), done.stderr


def test_a_name_longer_than_the_standard_allows_is_taken(tmp_path: Path) -> None:
    with pytest.warns(UserWarning, match="length"):
        (tmp_path / "ca.crt").write_bytes(certificate(KEY, CA, name="Example " * 9, years=99))
    (tmp_path / "ca.key").write_bytes(key_pem(KEY))
    (tmp_path / "ca.key").chmod(0o600)
    done = build_with_ca(tmp_path)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("mode", [0o644, 0o604, 0o620])
def test_a_key_others_can_read_is_refused(mode: int, bring: Callable[..., Any]) -> None:
    with pytest.raises(StoreError) as refused:
        bring(mode=mode)
    assert "chmod 0600" in refused.value.hint


def test_dates_are_checked(bring: Callable[..., Any]) -> None:
    with pytest.raises(StoreError):
        bring(when=NOW + 3 * YEAR)
    with pytest.raises(StoreError):
        bring(when=NOW - timedelta(days=2))
    with pytest.raises(StoreError) as refused:
        bring(certificateValidityPeriod="17521h")
    assert "at most 17520h" in refused.value.hint
    assert len(bring(certificateValidityPeriod="17520h").leaves) == 8


def test_a_store_keeps_to_the_ca_it_was_made_with(bring: Callable[..., Any], tmp_path: Path) -> None:
    bring()
    with pytest.raises(StoreError, match=r"ca\.crt") as refused:
        bring(certificate(OTHER, CA), key_pem(OTHER))
    assert "pki.ca" in refused.value.hint
    with pytest.raises(StoreError):
        issue_missing_certs(tmp_path / "pki", make_pki_cluster(2))
    assert bring().issuance_messages == ()


def test_a_pinned_ca_has_to_be_there(bring: Callable[..., Any], tmp_path: Path) -> None:
    root = tmp_path / "pki"
    with pytest.raises(StoreError, match=r"pki\.ca\.fingerprint"):
        issue_missing_certs(root, make_pki_cluster(2, ca={"fingerprint": "5c" * 32}))
    assert not (root / "prod" / "ca").exists()
    own = issue_missing_certs(root, make_pki_cluster(2)).ca.certificate
    pinned = make_pki_cluster(2, ca={"fingerprint": fingerprint(own)})
    assert issue_missing_certs(root, pinned).issuance_messages == ()
    assert preview_issuance(root, RequiredCertificates(pinned), NOW).issuance_messages == ()
    with pytest.raises(StoreError):
        issue_missing_certs(root, make_pki_cluster(2, ca={"fingerprint": "5c" * 32}))
