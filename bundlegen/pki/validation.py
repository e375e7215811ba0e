"""Validation of stored certificates and keys against their requests."""

from __future__ import annotations

from datetime import datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.issuance import PrivateKey, build_extensions, certificate_pem, key_algorithm, key_pem, subject_name
from bundlegen.system.text import format_timestamp


class DamagedPemError(ValueError):
    """A PEM file is not what bundlegen wrote. The message describes the damage and contains no key material."""


def parse_certificate(content: bytes) -> x509.Certificate:
    """Parse a file that bundlegen wrote and that must contain exactly one PEM certificate.

    Raises:
        DamagedPemError: The file contains anything else.
    """
    certificate, *more = parse_chain(content)
    if more:
        raise DamagedPemError("was modified after bundlegen wrote it")
    return certificate


def parse_chain(content: bytes) -> list[x509.Certificate]:
    """Parse a file that bundlegen wrote and that must contain only PEM certificates, at least one.

    Raises:
        DamagedPemError: The file contains anything else.
    """
    try:
        certificates = x509.load_pem_x509_certificates(content)
    except ValueError:
        raise DamagedPemError("is not a PEM certificate") from None
    if not certificates or b"".join(map(certificate_pem, certificates)) != content:
        raise DamagedPemError("was modified after bundlegen wrote it")
    return certificates


def parse_private_key(content: bytes) -> PrivateKey:
    """Parse a private key file that bundlegen wrote, and check the key for corruption.

    Raises:
        DamagedPemError: The file was modified, or the key is corrupt.
    """
    try:
        # OpenSSL's validation repeats the primality tests, which takes 45 ms per key. bundlegen generated this key,
        # so the cheaper consistency check below is enough to detect corruption.
        key = load_pem_private_key(content, password=None, unsafe_skip_rsa_key_validation=True)
    except (ValueError, TypeError):
        raise DamagedPemError("is not a PEM private key") from None
    if not isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
        raise DamagedPemError("has an unsupported key type")
    if key_pem(key) != content:
        raise DamagedPemError("was modified after bundlegen wrote it")
    if isinstance(key, rsa.RSAPrivateKey) and not _is_consistent_rsa_key(key):
        raise DamagedPemError("contains a damaged key")
    return key


def find_certificate_mismatches(
    request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate | None
) -> tuple[str, ...]:
    """Describe each way in which a certificate differs from its request.

    Args:
        request: The expected content.
        certificate: The certificate to check.
        issuer: The expected issuer, or None for a self-signed certificate.

    Returns:
        Phrases that complete a sentence about the certificate file. The tuple is empty if the certificate matches.
    """
    key = certificate.public_key()
    if not isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey):
        return ("has an unsupported key type",)
    mismatches = []
    if certificate.subject != subject_name(request):
        mismatches.append(f"has the subject {certificate.subject.rfc4514_string()} instead of {request.subject}")
    if key_algorithm(key) != request.algorithm:
        mismatches.append(f"has the key algorithm {key_algorithm(key)} instead of {request.algorithm}")
    mismatches += _extension_differences(certificate, build_extensions(request, key, issuer))
    if not is_signed_by(certificate, issuer or certificate):
        mismatches.append("is not signed by this cluster's CA")
    elif issuer is not None:
        mismatches += _date_differences(request, certificate, issuer)
    return tuple(mismatches)


def is_signed_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Return whether the certificate names ``issuer`` as its issuer and carries its valid signature."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def has_same_subject_and_key(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Return whether two certificates have the same subject and public key, whoever signed them."""
    return certificate.subject == issuer.subject and certificate.public_key() == issuer.public_key()


def is_key_for_certificate(key: PrivateKey, certificate: x509.Certificate) -> bool:
    """Return whether the private key matches the certificate's public key."""
    return key.public_key() == certificate.public_key()


def issue_time(request: CertRequest, certificate: x509.Certificate) -> datetime:
    """Return the time at which a certificate was issued, computed from its expiry because its start is backdated."""
    return certificate.not_valid_after_utc - request.validity


def _extension_differences(
    certificate: x509.Certificate, expected: tuple[tuple[x509.ExtensionType, bool], ...]
) -> list[str]:
    try:
        actual = tuple((extension.value, extension.critical) for extension in certificate.extensions)
    except ValueError:
        return ["has malformed extensions"]
    if actual == expected:
        return []
    labels: dict[type[x509.ExtensionType], str] = {
        x509.SubjectAlternativeName: "subject alternative names",
        x509.ExtendedKeyUsage: "extended key usages",
    }
    for kind, label in labels.items():
        actual_value, expected_value = (
            next((pair for pair in pairs if isinstance(pair[0], kind)), None) for pairs in (actual, expected)
        )
        if actual_value != expected_value:
            return [f"has unexpected {label}"]
    return ["has unexpected extensions"]


def _date_differences(request: CertRequest, certificate: x509.Certificate, issuer: x509.Certificate) -> list[str]:
    issued_at = issue_time(request, certificate)
    earliest = issued_at - request.backdate_margin
    if certificate.not_valid_before_utc == max(earliest, issuer.not_valid_before_utc):
        return []
    # The start of the CA limits the backdating, and a cross certificate does not reveal when that was.
    if earliest <= certificate.not_valid_before_utc <= issued_at and not is_signed_by(issuer, issuer):
        return []
    window = (
        f"{format_timestamp(certificate.not_valid_before_utc)} to {format_timestamp(certificate.not_valid_after_utc)}"
    )
    return [f"has an unexpected validity period: {window}"]


def _is_consistent_rsa_key(key: rsa.RSAPrivateKey) -> bool:
    """Return whether the components of an RSA key agree (RFC 8017, section 3.2), without testing primality."""
    numbers = key.private_numbers()
    p, q, d, public = numbers.p, numbers.q, numbers.d, numbers.public_numbers
    return (
        p > 1
        and q > 1
        and p * q == public.n
        and d * public.e % (p - 1) == 1
        and d * public.e % (q - 1) == 1
        and numbers.dmp1 == d % (p - 1)
        and numbers.dmq1 == d % (q - 1)
        and numbers.iqmp * q % p == 1
    )
