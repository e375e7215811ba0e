"""What people want to know of a certificate, read from its PEM. Pure; never sees a key."""

from __future__ import annotations

from datetime import datetime
from functools import lru_cache
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from bundlegen.pki.issuance import USAGE_OIDS, fingerprint, get_extension, key_algorithm

_REMEMBERED: Final = 64
"""Certificates: those of a host are read when its bundle is planned, and again when it is packed."""
_USAGES: Final = {oid: usage for usage, oid in USAGE_OIDS.items()}


class CertInfo(NamedTuple):
    """One certificate in words. ``serial`` and ``fingerprint`` (SHA-256 of the DER form) are hexadecimal."""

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


@lru_cache(maxsize=_REMEMBERED)
def describe_pem(pem: bytes) -> CertInfo:
    """What the one certificate in ``pem`` says. Raises ValueError if there is none that can be read."""
    return describe_certificate(x509.load_pem_x509_certificate(pem))


def describe_certificate(certificate: x509.Certificate) -> CertInfo:
    """What a certificate says that was read already. Raises ValueError where something in it cannot be."""
    try:
        constraints = get_extension(certificate, x509.BasicConstraints)
        return CertInfo(
            subject=_name(certificate.subject),
            issuer=_name(certificate.issuer),
            serial=f"{certificate.serial_number:x}",
            not_before=certificate.not_valid_before_utc,
            not_after=certificate.not_valid_after_utc,
            sans=tuple(map(_san, get_extension(certificate, x509.SubjectAlternativeName) or ())),
            usages=tuple(
                _USAGES.get(each, each.dotted_string)
                for each in get_extension(certificate, x509.ExtendedKeyUsage) or ()
            ),
            is_ca=constraints is not None and constraints.ca,
            algorithm=_algorithm(certificate),
            fingerprint=fingerprint(certificate),
        )
    except (x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise ValueError("a certificate with extensions that cannot be read") from error


def _name(name: x509.Name) -> str:
    """As openssl prints it: in the order of the certificate."""
    return ", ".join(f"{part.rfc4514_attribute_name}={part.value!s}" for rdn in name.rdns for part in rdn)


def _san(name: x509.GeneralName) -> str:
    kind = {x509.DNSName: "DNS", x509.IPAddress: "IP"}.get(type(name), type(name).__name__)
    return f"{kind}:{name.value}"


def _algorithm(certificate: x509.Certificate) -> str:
    try:
        key = certificate.public_key()
    except Exception as error:
        raise ValueError("a certificate with a public key that cannot be read") from error
    if isinstance(key, rsa.RSAPublicKey):
        return f"RSA-{key.key_size}"
    curve = key.curve.name if isinstance(key, ec.EllipticCurvePublicKey) else type(key).__name__
    return key_algorithm(key) or curve
