"""Random keys, serial numbers and tokens. No other module draws random numbers."""

from __future__ import annotations

import secrets
from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec, rsa

from bundlegen.pki import sealed_keys
from bundlegen.pki.issuance import CURVES, RSA_BITS, PrivateKey

_SERIAL_BITS: Final = 63
_TOKEN_BYTES: Final = 8


def generate_key(algorithm: str) -> PrivateKey:
    """Generate a private key for one of kubeadm's algorithm names, such as ``RSA-2048`` or ``ECDSA-P384``."""
    if algorithm in RSA_BITS:
        return rsa.generate_private_key(public_exponent=65537, key_size=RSA_BITS[algorithm])
    return ec.generate_private_key(CURVES[algorithm]())


def generate_signing_key() -> ec.EllipticCurvePrivateKey:
    """Generate a key for a store's signatures. OpenSSL verifies this curve in FIPS mode too."""
    return ec.generate_private_key(ec.SECP256R1())


def generate_serial() -> int:
    """Generate a positive 63-bit serial number, as kubeadm does.

    RFC 5280 forbids the serial number 0, which kubeadm gave its CA up to Kubernetes 1.27.
    """
    return secrets.randbelow((1 << _SERIAL_BITS) - 1) + 1


def generate_unlock_secret() -> int:
    """Generate the 130 random bits of an unlock code."""
    return secrets.randbits(sealed_keys.UNLOCK_CODE_BITS)


def generate_nonce() -> bytes:
    """Generate 16 random bytes for a salt or an initialization vector."""
    return secrets.token_bytes(16)


def generate_token() -> str:
    """Generate 16 random hexadecimal digits that make an initial cluster token unique."""
    return secrets.token_hex(_TOKEN_BYTES)
