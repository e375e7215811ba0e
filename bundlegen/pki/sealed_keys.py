"""Unlock codes, and the encryption of private keys in sealed bundles.

An unlock code is 130 random bits, written as 26 characters of Crockford's base32 (no I, L, O or U) plus a check
character, in groups of three. It can be read aloud, and a typing error is detected before decryption is attempted.

A sealed key is an encrypted PKCS #8 key in DER format, with the 26 characters as the passphrase. ``openssl pkcs8``
reads it from OpenSSL 1.1.1 on, also in FIPS mode, whereas ``openssl enc`` has no salt size that works everywhere. It
needs no authentication of its own, because MANIFEST contains the checksums of both the sealed and the installed file.
"""

from __future__ import annotations

import hmac
import math
from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from bundlegen.pki import pkcs8
from bundlegen.pki.issuance import PrivateKey, key_pem

ALPHABET: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
UNLOCK_CODE_BITS: Final = 130
_LENGTH: Final = UNLOCK_CODE_BITS // 5
_GROUP: Final = 3
_ITERATIONS: Final = 2048
"""OpenSSL's default. 130 random bits need no key stretching, but FIPS mode requires at least 1,000."""
_NORMALIZATION: Final = str.maketrans("OILU", "011V", " -\t\r\n")
_PKCS8_OVERHEAD: Final = range(17, 27)
"""How much longer a key is in PKCS #8 than in its traditional format: from 17 bytes for P-256 to 26 for RSA."""
_PEM_ARMOR_SIZE: Final = range(60, 63)
"""The size of the first and last lines of a PEM key: 60 bytes for ECDSA, and 62 for RSA."""


def format_unlock_code(number: int) -> str:
    """Format a 130-bit number as an unlock code: nine groups of three characters, such as ``7ZK-Q2M-...``."""
    text = "".join(ALPHABET[number >> shift & 31] for shift in range(UNLOCK_CODE_BITS - 5, -1, -5))
    text += ALPHABET[_check_value(text)]
    return "-".join(text[start : start + _GROUP] for start in range(0, len(text), _GROUP))


def parse_unlock_code(text: str) -> str:
    """Return the 26-character password in an unlock code, ignoring case and separators.

    Raises:
        ValueError: The code is malformed, or its check character does not match.
    """
    plain = text.upper().translate(_NORMALIZATION)
    if len(plain) != _LENGTH + 1 or set(plain) - set(ALPHABET):
        raise ValueError("an unlock code consists of 27 letters and digits")
    if ALPHABET[_check_value(plain[:-1])] != plain[-1]:
        raise ValueError("the unlock code contains an incorrect or misplaced character")
    return plain[:-1]


def seal(content: bytes, unlock_code: str, name: str) -> bytes:
    """Encrypt a private key with an unlock code, deterministically.

    The salt and the IV are derived from the code, the file name and the content, so no two files share them.

    Raises:
        ValueError: ``content`` is not a key as ``key_pem`` writes it, so a host could not restore the same bytes.
    """
    key = load_pem_private_key(content, None, unsafe_skip_rsa_key_validation=True)
    if not isinstance(key, PrivateKey) or key_pem(key) != content:
        raise ValueError(f"{name} is not an RSA or ECDSA key in the traditional PEM format")
    secret = parse_unlock_code(unlock_code).encode()
    seed = hmac.digest(secret, b"bundlegen seal pkcs8\0" + name.encode() + b"\0" + content, "sha256")
    salt, iv = seed[: pkcs8.SALT_SIZE], seed[pkcs8.SALT_SIZE :]
    return pkcs8.encrypt_private_key(key, secret, salt=salt, iv=iv, iterations=_ITERATIONS)


def can_be_sealed_key(sealed: bytes, public_key: object) -> bool:
    """Return whether ``sealed`` can be the result of :func:`seal` for the private key of ``public_key``.

    Without the code, only the structure, the parameters and the size can be checked, and that the key is not simply
    stored in place of the ciphertext. A private key contains its public key, which would then be readable.
    """
    if isinstance(public_key, rsa.RSAPublicKey):
        # The modulus, the private exponent, and five numbers of half their size.
        public_number, numbers = public_key.public_numbers().n, 4.5
    elif isinstance(public_key, ec.EllipticCurvePublicKey):
        # The private value and two coordinates.
        public_number, numbers = public_key.public_numbers().x, 3
    else:
        return False
    try:
        ciphertext = pkcs8.read_ciphertext(sealed, _ITERATIONS)
    except ValueError:
        return False
    number_size = (public_key.key_size + 7) // 8
    encoding_size = len(ciphertext) - numbers * number_size
    return 24 < encoding_size < 96 and public_number.to_bytes(number_size) not in ciphertext


def list_possible_key_sizes(sealed: bytes) -> range:
    """Return the sizes that the PEM file of a sealed key can have. Raise ValueError if it is not a sealed key."""
    size = len(pkcs8.read_ciphertext(sealed, _ITERATIONS))
    # The padding is between one byte and one block long.
    smallest = _measure_pem_body(size - pkcs8.BLOCK_SIZE - _PKCS8_OVERHEAD[-1]) + _PEM_ARMOR_SIZE[0]
    largest = _measure_pem_body(size - 1 - _PKCS8_OVERHEAD[0]) + _PEM_ARMOR_SIZE[-1]
    return range(smallest, largest + 1)


def _measure_pem_body(size: int) -> int:
    """Return the length of ``size`` bytes in Base64, with a newline after every 64 characters and at the end."""
    return 4 * math.ceil(size / 3) + math.ceil(size / 48)


def _check_value(text: str) -> int:
    """Compute a checksum that detects any single wrong character and any swap of two adjacent characters."""
    total = 0
    for character in text:
        total = _gf32_double(total) ^ ALPHABET.index(character)
    return _gf32_double(total)


def _gf32_double(value: int) -> int:
    """Multiply by x in GF(32), modulo x^5 + x^2 + 1."""
    return (value << 1) ^ (37 if value & 16 else 0)
