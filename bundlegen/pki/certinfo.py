"""Human-readable certificate summaries. This module never handles private keys."""

from __future__ import annotations

from datetime import datetime
from functools import lru_cache
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from bundlegen.pki.issuance import USAGE_OIDS, fingerprint, get_extension, key_algorithm

_CACHE_SIZE: Final = 64
"""A host's certificates are parsed once to plan its bundle and again to pack it, so results are cached."""
_USAGES: Final = {oid: usage for usage, oid in USAGE_OIDS.items()}


class CertInfo(NamedTuple):
    """A summary of one certificate. ``serial`` and ``fingerprint`` (SHA-256 of the DER form) are hexadecimal."""

    subject: str
    issuer: str
    serial: str
    not_before: datetime
    not_after: datetime
    sans: tuple[str, ...]
    usages: tuple[str, ...]
    is_ca: bool
    algorithm: str
    fingerprint: str


@lru_cache(maxsize=_CACHE_SIZE)
def describe_pem(pem: bytes) -> CertInfo:
    """Summarize the first certificate in PEM data.

    Raises:
        ValueError: The data contains no readable certificate.
    """
    return describe_certificate(x509.load_pem_x509_certificate(pem))


def describe_certificate(certificate: x509.Certificate) -> CertInfo:
    """Summarize a parsed certificate.

    Raises:
        ValueError: An extension or the public key cannot be parsed.
    """
    try:
        constraints = get_extension(certificate, x509.BasicConstraints)
        return CertInfo(
            subject=_format_name(certificate.subject),
            issuer=_format_name(certificate.issuer),
            serial=f"{certificate.serial_number:x}",
            not_before=certificate.not_valid_before_utc,
            not_after=certificate.not_valid_after_utc,
            sans=tuple(map(_format_san, get_extension(certificate, x509.SubjectAlternativeName) or ())),
            usages=tuple(
                _USAGES.get(oid, oid.dotted_string) for oid in get_extension(certificate, x509.ExtendedKeyUsage) or ()
            ),
            is_ca=constraints is not None and constraints.ca,
            algorithm=_describe_key_algorithm(certificate),
            fingerprint=fingerprint(certificate),
        )
    except (x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise ValueError("a certificate with malformed extensions") from error


def _format_name(name: x509.Name) -> str:
    """Format a distinguished name in certificate order, as OpenSSL prints it."""
    return ", ".join(f"{part.rfc4514_attribute_name}={part.value!s}" for rdn in name.rdns for part in rdn)


def _format_san(name: x509.GeneralName) -> str:
    kind = {x509.DNSName: "DNS", x509.IPAddress: "IP"}.get(type(name), type(name).__name__)
    return f"{kind}:{name.value}"


def _describe_key_algorithm(certificate: x509.Certificate) -> str:
    try:
        key = certificate.public_key()
    except Exception as error:
        raise ValueError("a certificate with a malformed public key") from error
    if isinstance(key, rsa.RSAPublicKey):
        return f"RSA-{key.key_size}"
    curve = key.curve.name if isinstance(key, ec.EllipticCurvePublicKey) else type(key).__name__
    return key_algorithm(key) or curve
