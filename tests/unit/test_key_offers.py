"""The checks of the keys that hosts offer."""

from __future__ import annotations

from base64 import b64encode

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from bundlegen.pki.host_keys import (
    OfferedKey,
    OfferError,
    OfferSubject,
    decode_public_key,
    encode_public_key,
    validate_offer,
)
from tests.support.enrollment import MEMBER_KEYS, generate_keys, make_enrollment

SUBJECT = OfferSubject("prod", "cp0", "control-plane", "RSA-2048", "enroll")


@pytest.fixture(scope="module")
def key() -> rsa.RSAPrivateKey:
    [generated] = generate_keys("cp0", "RSA-2048").values()
    assert isinstance(generated, rsa.RSAPrivateKey)
    return generated


def test_sound_rsa_key_with_proof_is_accepted(key: rsa.RSAPrivateKey) -> None:
    [item] = make_enrollment("cp0", {"apiserver-etcd-client": key})["keys"]
    assert validate_offer(SUBJECT, [OfferedKey(*item.values())]) == {item["name"]: item["publicKey"]}


@pytest.mark.parametrize("weakness", ["exponent", "small factor", "too close"])
def test_weak_rsa_key_is_refused(key: rsa.RSAPrivateKey, weakness: str) -> None:
    numbers = key.private_numbers()
    modulus = numbers.public_numbers.n
    exponent, modulus = {
        "exponent": (3, modulus),
        "small factor": (65537, modulus * 9973),
        "too close": (65537, max(numbers.p, numbers.q) ** 2),
    }[weakness]
    public_key = encode_public_key(rsa.RSAPublicNumbers(exponent, modulus).public_key())
    with pytest.raises(OfferError, match=f"weak key.*{weakness}"):
        validate_offer(SUBJECT, [OfferedKey("apiserver-etcd-client", public_key, "AAAA")])


@pytest.mark.parametrize("field", ["cluster", "host", "context"])
def test_rsa_proof_for_another_subject_is_refused(key: rsa.RSAPrivateKey, field: str) -> None:
    [item] = make_enrollment("cp0", {"apiserver-etcd-client": key})["keys"]
    with pytest.raises(OfferError, match="invalid proof of possession"):
        validate_offer(SUBJECT._replace(**{field: "other"}), [OfferedKey(*item.values())])


def test_one_key_for_several_certificates_is_refused(key: rsa.RSAPrivateKey) -> None:
    items = make_enrollment("infra0", dict.fromkeys(MEMBER_KEYS, key))["keys"]
    with pytest.raises(OfferError, match="same key for several certificates"):
        validate_offer(SUBJECT._replace(host="infra0", role="member"), [OfferedKey(*item.values()) for item in items])


def test_other_encodings_and_key_types_are_refused(key: rsa.RSAPrivateKey) -> None:
    """Keys are compared as text, so a stolen key in a second encoding would pass for a new one."""
    other_type = ed25519.Ed25519PrivateKey.generate().public_key()
    for der in (
        key.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1),
        other_type.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
    ):
        with pytest.raises(ValueError, match="unsupported key type"):
            decode_public_key(b64encode(der).decode())
