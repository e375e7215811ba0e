"""The file format of an encrypted CA key in a store.

The key is standard PKCS #8 with PBES2 (RFC 8018), so ``openssl pkey`` can read it. The structure is encoded here
because cryptography's own encoder always uses 2,048 PBKDF2 iterations, which barely slows down guessing.

A comment above the PEM block holds a checksum of the block and of the CA certificate. It reveals a damaged or
misplaced file without the passphrase, so that damage is never reported as a wrong passphrase.
"""

from __future__ import annotations

import hashlib
import textwrap
from base64 import b64encode
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from bundlegen.pki.issuance import PrivateKey, certificate_pem
from bundlegen.pki.validation import DamagedPemError

ITERATIONS: Final = 600_000

_SEQUENCE: Final = 0x30
_INTEGER: Final = 0x02
_OCTET_STRING: Final = 0x04
_NULL: Final = bytes.fromhex("0500")
_PBES2_OID: Final = bytes.fromhex("06092a864886f70d01050d")
_PBKDF2_OID: Final = bytes.fromhex("06092a864886f70d01050c")
_HMAC_SHA256_OID: Final = bytes.fromhex("06082a864886f70d0209")
_AES_256_CBC_OID: Final = bytes.fromhex("060960864801650304012a")


def encrypt_key(key: PrivateKey, certificate: x509.Certificate, passphrase: bytes, *, salt: bytes, iv: bytes) -> bytes:
    """Return the content of the encrypted key file. ``salt`` and ``iv`` must each be 16 random bytes."""
    padder = PKCS7(128).padder()
    plaintext = padder.update(key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())) + padder.finalize()
    secret = hashlib.pbkdf2_hmac("sha256", passphrase, salt, ITERATIONS, 32)
    encryptor = Cipher(algorithms.AES256(secret), modes.CBC(iv)).encryptor()
    ciphertext = encryptor.update(plaintext) + encryptor.finalize()

    derivation_parameters = _encode(
        _SEQUENCE,
        _encode(_OCTET_STRING, salt),
        _encode(_INTEGER, ITERATIONS.to_bytes(ITERATIONS.bit_length() // 8 + 1)),
        _encode(_SEQUENCE, _HMAC_SHA256_OID, _NULL),
    )
    derivation = _encode(_SEQUENCE, _PBKDF2_OID, derivation_parameters)
    cipher = _encode(_SEQUENCE, _AES_256_CBC_OID, _encode(_OCTET_STRING, iv))
    algorithm = _encode(_SEQUENCE, _PBES2_OID, _encode(_SEQUENCE, derivation, cipher))
    der = _encode(_SEQUENCE, algorithm, _encode(_OCTET_STRING, ciphertext))

    body = textwrap.fill(b64encode(der).decode(), 64)
    block = f"-----BEGIN ENCRYPTED PRIVATE KEY-----\n{body}\n-----END ENCRYPTED PRIVATE KEY-----\n".encode()
    return _format_checksum_line(block, certificate) + b"\n" + block


def require_intact_key(content: bytes, certificate: x509.Certificate) -> None:
    """Raise DamagedPemError unless :func:`encrypt_key` wrote ``content`` for the key of ``certificate``."""
    checksum_line, _, block = content.partition(b"\n")
    if checksum_line != _format_checksum_line(block, certificate):
        raise DamagedPemError("was modified after bundlegen wrote it, or does not match ca.crt in the same directory")


def decrypt_key(content: bytes, passphrase: bytes) -> PrivateKey | None:
    """Decrypt the content of an intact key file. Return None if the passphrase is wrong."""
    try:
        key = load_pem_private_key(content, passphrase)
    except (ValueError, TypeError):
        return None
    return key if isinstance(key, PrivateKey) else None


def _format_checksum_line(block: bytes, certificate: x509.Certificate) -> bytes:
    return f"# bundlegen checksum: {hashlib.sha256(certificate_pem(certificate) + block).hexdigest()}".encode()


def _encode(tag: int, *parts: bytes) -> bytes:
    """Encode one DER element."""
    content = b"".join(parts)
    if len(content) < 0x80:
        return bytes((tag, len(content))) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8)
    return bytes((tag, 0x80 | len(length))) + length + content
