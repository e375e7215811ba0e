"""The strength checks for the RSA keys that hosts offer."""

from __future__ import annotations

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from bundlegen.pki.host_keys import OfferedKey, OfferError, OfferSubject, encode_public_key, validate_offer
from tests.support.enrollment import generate_keys, make_enrollment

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
