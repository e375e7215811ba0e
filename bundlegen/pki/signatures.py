"""The signatures that a store puts on the SHA256SUMS of everything that it builds.

A signature file has one line for each key of the store: the public key in DER and its ECDSA signature with SHA-256,
both in Base64. A host finds the line for the key that it has, and verifies it with ``openssl dgst``.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable
from typing import Final

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

KEY_PATTERN: Final = "[A-Za-z0-9+/]{122}=="
"""A public key of the curve P-256, as :func:`encode_public_key` returns it."""


def encode_public_key(key: ec.EllipticCurvePublicKey) -> str:
    """Return the form in which bundles, records and the history name a key."""
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return b64encode(der).decode()


def sign_checksums(checksums: bytes, keys: Iterable[ec.EllipticCurvePrivateKey], earlier: bytes = b"") -> bytes:
    """Return the signature file. It is the same at every call if OpenSSL can sign deterministically (RFC 6979).

    Args:
        checksums: The content of SHA256SUMS.
        keys: The keys that sign.
        earlier: The signature file of an earlier build. It is returned if the same keys have signed the same content,
            so that a repeated build changes no file even if one of the two signatures is randomized.
    """
    keys_by_name = {encode_public_key(key.public_key()): key for key in keys}
    if list_signers(checksums, earlier) == tuple(keys_by_name):
        return earlier
    try:
        algorithm = ec.ECDSA(hashes.SHA256(), deterministic_signing=True)
    except UnsupportedAlgorithm:  # In FIPS mode, and with an OpenSSL before 3.2.
        algorithm = ec.ECDSA(hashes.SHA256())
    return b"".join(_format_line(name, key.sign(checksums, algorithm)) for name, key in keys_by_name.items())


def list_signers(checksums: bytes, signatures: bytes) -> tuple[str, ...]:
    """Return the public keys that have signed ``checksums``, or none unless every byte of the file is valid."""
    signers = []
    for line in signatures.splitlines(keepends=True):
        try:
            der, signature = map(b64decode, line.split())
            key = serialization.load_der_public_key(der)
            if not isinstance(key, ec.EllipticCurvePublicKey) or line != _format_line(
                encode_public_key(key), signature
            ):
                return ()
            key.verify(signature, checksums, ec.ECDSA(hashes.SHA256()))
        except (ValueError, InvalidSignature, UnsupportedAlgorithm):
            return ()
        signers.append(encode_public_key(key))
    return tuple(signers)


def _format_line(public_key: str, signature: bytes) -> bytes:
    return f"{public_key} {b64encode(signature).decode()}\n".encode()
