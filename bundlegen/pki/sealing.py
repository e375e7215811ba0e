"""Unlock codes, and the encryption of private keys in sealed bundles.

An unlock code is 130 random bits, written as 26 characters of Crockford's base32 (no I, L, O or U) plus a check
character, in groups of three. It can be read aloud, and a typing error is detected before decryption is attempted.

The encryption is that of ``openssl enc -aes-256-cbc -pbkdf2 -iter 10000 -md sha256`` with the 26 characters as the
password, so OpenSSL 1.1.1 and 3 can decrypt it on a host. It needs no authentication of its own, because MANIFEST
contains the SHA-256 checksums of both the ciphertext and the plaintext.

No single salt size works on every host. OpenSSL before 3.2 reads only 8 bytes, and OpenSSL 4 in FIPS mode requires at
least 16 (NIST SP 800-132). A bundle therefore contains each key once with each size.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7

ALPHABET: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
UNLOCK_CODE_BITS: Final = 130
SALT_SIZE: Final = 8
FIPS_SALT_SIZE: Final = 16
_LENGTH: Final = UNLOCK_CODE_BITS // 5
_GROUP: Final = 3
_ITERATIONS: Final = 10000
"""OpenSSL's default. 130 random bits need no key stretching, and more iterations would slow down the install."""
_NORMALIZATION: Final = str.maketrans("OIL", "011", " -\t\r\n")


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


def seal(content: bytes, unlock_code: str, name: str, salt_size: int = SALT_SIZE) -> bytes:
    """Encrypt ``content`` with an unlock code, deterministically.

    The salt is derived from the code, the file name and the content, so no two files share a key and IV.
    """
    secret = parse_unlock_code(unlock_code).encode()
    salt = hmac.digest(secret, b"bundlegen seal\0" + name.encode() + b"\0" + content, "sha256")[:salt_size]
    derived = hashlib.pbkdf2_hmac("sha256", secret, salt, _ITERATIONS, 48)
    padder = PKCS7(128).padder()
    padded = padder.update(content) + padder.finalize()
    encryptor = Cipher(algorithms.AES256(derived[:32]), modes.CBC(derived[32:])).encryptor()
    return b"Salted__" + salt + encryptor.update(padded) + encryptor.finalize()


def _check_value(text: str) -> int:
    """Compute a checksum that detects any single wrong character and any swap of two adjacent characters."""
    total = 0
    for character in text:
        total = _gf32_double(total) ^ ALPHABET.index(character)
    return _gf32_double(total)


def _gf32_double(value: int) -> int:
    """Multiply by x in GF(32), modulo x^5 + x^2 + 1."""
    return (value << 1) ^ (37 if value & 16 else 0)
