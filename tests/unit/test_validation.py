"""The checks that keep a damaged or foreign key or certificate from being used."""

from __future__ import annotations

import textwrap
from base64 import b64encode
from dataclasses import replace
from datetime import timedelta

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from bundlegen.pki import key_encryption, validation
from bundlegen.pki.catalog import ca_request, host_cert_requests
from bundlegen.pki.issuance import CertKeyPair, certificate_pem, issue_certificate, key_pem
from tests.support.pki import NOW, load_fixture_key, make_pki_cluster

MINUTE = timedelta(minutes=1)


def make_ca(key_name: str, *, name: str = "etcd-ca", issuer: CertKeyPair | None = None) -> CertKeyPair:
    request, key = replace(ca_request(make_pki_cluster()), common_name=name), load_fixture_key(key_name)
    if issuer is not None:
        request = replace(request, validity=request.validity / 2)
    return CertKeyPair(issue_certificate(request, key=key, serial=7, issued_at=NOW, issuer=issuer), key)


def flip_rsa_bit(component: str) -> bytes:
    """Return a well-formed key file in which one number is wrong."""
    key = load_fixture_key("leaf")
    assert isinstance(key, rsa.RSAPrivateKey)
    numbers = key.private_numbers()
    number = getattr(numbers.public_numbers if component in ("n", "e") else numbers, component)
    old, new = (value.to_bytes((number.bit_length() + 7) // 8) for value in (number, number ^ 2))
    der = key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption()).replace(old, new, 1)
    header, *_, footer = key_pem(key).decode().splitlines()
    return "\n".join([header, *textwrap.wrap(b64encode(der).decode(), 64), footer, ""]).encode()


@pytest.mark.parametrize("name", ["leaf", "ecdsa"])
def test_intact_key_is_accepted_and_an_edited_file_is_not(name: str) -> None:
    content = key_pem(load_fixture_key(name))
    assert key_pem(validation.parse_private_key(content)) == content
    for edited in (content + b"\n", content[:-40]):
        with pytest.raises(validation.DamagedPemError):
            validation.parse_private_key(edited)


@pytest.mark.parametrize("component", ["n", "e", "p", "q", "d", "dmp1", "dmq1", "iqmp"])
def test_rsa_key_with_one_flipped_bit_is_refused(component: str) -> None:
    with pytest.raises(validation.DamagedPemError, match="contains a damaged key"):
        validation.parse_private_key(flip_rsa_bit(component))


def test_key_of_an_unsupported_type_is_refused() -> None:
    content = ed25519.Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    with pytest.raises(validation.DamagedPemError, match="unsupported key type"):
        validation.parse_private_key(content)


def test_certificate_file_must_contain_nothing_else() -> None:
    certificate = make_ca("ecdsa").certificate
    content = certificate_pem(certificate)
    assert validation.parse_certificate(content) == certificate
    assert validation.parse_chain(content * 2) == [certificate] * 2
    for edited in (content * 2, content + b"\n", b""):
        with pytest.raises(validation.DamagedPemError):
            validation.parse_certificate(edited)


def test_certificates_are_the_same_ca_only_if_both_subject_and_key_match() -> None:
    ca, other_key, other_name = make_ca("ecdsa"), make_ca("ca"), make_ca("ecdsa", name="other")
    assert validation.has_same_subject_and_key(ca.certificate, make_ca("ecdsa", issuer=other_key).certificate)
    assert not validation.has_same_subject_and_key(ca.certificate, other_key.certificate)
    assert not validation.has_same_subject_and_key(ca.certificate, other_name.certificate)
    assert validation.is_key_for_certificate(load_fixture_key("ecdsa"), ca.certificate)
    assert not validation.is_key_for_certificate(load_fixture_key("ca"), ca.certificate)


@pytest.mark.parametrize(
    ("is_cross_signed", "minutes", "is_valid"),
    [(False, 5, True), (False, 3, False), (True, 6, False), (True, 5, True), (True, 3, True), (True, 0, True)],
)
def test_shorter_backdating_is_accepted_only_under_a_cross_certificate(
    is_cross_signed: bool, minutes: int, is_valid: bool
) -> None:
    ca = make_ca("ecdsa", issuer=make_ca("ca") if is_cross_signed else None)
    request = replace(
        host_cert_requests(make_pki_cluster(), make_pki_cluster().hosts[0])[0], backdate_margin=5 * MINUTE
    )
    leaf = issue_certificate(
        replace(request, backdate_margin=minutes * MINUTE),
        key=load_fixture_key("leaf"), serial=1, issued_at=NOW + timedelta(days=1), issuer=ca,
    )  # fmt: skip
    mismatches = validation.find_certificate_mismatches(request, leaf, ca.certificate)
    assert any("validity period" in text for text in mismatches) != is_valid


def test_encrypted_key_uses_enough_iterations_to_slow_down_guessing() -> None:
    """The integration tests use far fewer, to save time."""
    assert key_encryption.ITERATIONS >= 600_000
