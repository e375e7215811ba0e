"""Unlock codes and deterministic sealing."""

from __future__ import annotations

import random

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_der_private_key
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.pki import pkcs8, sealed_keys
from bundlegen.pki.issuance import key_pem

numbers = st.integers(0, (1 << sealed_keys.UNLOCK_CODE_BITS) - 1)


@given(numbers)
def test_unlock_code_has_nine_groups_and_encodes_its_number(number: int) -> None:
    code = sealed_keys.format_unlock_code(number)
    assert [len(group) for group in code.split("-")] == [3] * 9
    password = sealed_keys.parse_unlock_code(code)
    assert len(password) == 26
    assert (
        sum(sealed_keys.ALPHABET.index(character) << 5 * place for place, character in enumerate(reversed(password)))
        == number
    )


@given(numbers, st.integers(0, 1 << 32))
def test_unlock_code_ignores_case_separators_and_lookalikes(number: int, seed: int) -> None:
    code = sealed_keys.format_unlock_code(number)
    typed = code.lower().replace("-", random.Random(seed).choice(["", " ", "-", " - "]))
    typed = typed.replace("0", "o").replace("v", "u").replace("1", random.Random(seed).choice("iIlL"))
    assert sealed_keys.parse_unlock_code(f" {typed}\n") == sealed_keys.parse_unlock_code(code)


@pytest.mark.parametrize("number", [0, 1, (1 << 130) - 1, 0x2DEADBEEF0123456789ABCDEF01234567])
def test_every_single_typo_is_detected(number: int) -> None:
    """This covers a wrong character, swapped neighbors, and a missing or doubled character."""
    plain = sealed_keys.format_unlock_code(number).replace("-", "")
    typos = [
        plain[:index] + other + plain[index + 1 :]
        for index in range(27)
        for other in sealed_keys.ALPHABET
        if other != plain[index]
    ]
    typos += [
        plain[:index] + plain[index + 1] + plain[index] + plain[index + 2 :]
        for index in range(26)
        if plain[index] != plain[index + 1]
    ]
    typos += [plain[:-1], plain + plain[-1], "", "?" * 27]
    assert len(typos) > 27 * 31
    for typo in typos:
        with pytest.raises(ValueError, match="unlock code"):
            sealed_keys.parse_unlock_code(typo)


CODE = sealed_keys.format_unlock_code(7)
KEYS = {
    "P-256": ec.derive_private_key(1, ec.SECP256R1()),
    "P-384": ec.derive_private_key(1, ec.SECP384R1()),
    "RSA": rsa.generate_private_key(65537, 2048),
}


def test_sealing_is_deterministic_and_salted_by_all_inputs() -> None:
    key, other_key = (key_pem(ec.derive_private_key(number, ec.SECP256R1())) for number in (1, 2))
    sealed = sealed_keys.seal(key, CODE, "a")
    assert sealed_keys.seal(key, CODE.lower(), "a") == sealed
    outputs = [
        sealed,
        sealed_keys.seal(key, CODE, "b"),
        sealed_keys.seal(other_key, CODE, "a"),
        sealed_keys.seal(key, sealed_keys.format_unlock_code(8), "a"),
    ]
    salts = {output.partition(b"\x04\x10")[2][:16] for output in outputs}
    assert len(salts) == 4


@pytest.mark.parametrize("kind", KEYS)
def test_sealed_key_is_standard_pkcs8_and_fits_only_its_kind_of_key(kind: str) -> None:
    content = key_pem(KEYS[kind])
    sealed = sealed_keys.seal(content, CODE, "a")
    opened = load_der_private_key(sealed, sealed_keys.parse_unlock_code(CODE).encode())
    assert opened.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()) == content
    assert len(content) in sealed_keys.list_possible_key_sizes(sealed)
    assert len(sealed_keys.list_possible_key_sizes(sealed)) < 48
    assert [name for name, key in KEYS.items() if sealed_keys.can_be_sealed_key(sealed, key.public_key())] == [kind]


def test_key_in_another_layout_is_not_sealed() -> None:
    with pytest.raises(ValueError, match="traditional"):
        sealed_keys.seal(KEYS["RSA"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), CODE, "a")


def test_imitations_of_a_sealed_key_are_recognized() -> None:
    key = KEYS["P-256"]
    sealed = sealed_keys.seal(key_pem(key), CODE, "a")
    plain = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    imitations = [
        plain,
        key_pem(key),
        sealed[:-144] + plain.ljust(144, b"\x06"),
        sealed + b"\x05\x00",
        pkcs8.encrypt_private_key(key, b"x", salt=bytes(8), iv=bytes(16), iterations=2048),
        pkcs8.encrypt_private_key(key, b"x", salt=bytes(16), iv=bytes(16), iterations=1),
        *(sealed[:length] for length in range(len(sealed))),
    ]
    assert not any(sealed_keys.can_be_sealed_key(imitation, key.public_key()) for imitation in imitations)
