"""Parsing of untrusted certificates and keys from a bundle. Every parsing failure is raised as ValueError."""

from __future__ import annotations

import hashlib
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from bundlegen.pki.certinfo import CertInfo, describe_certificate
from bundlegen.pki.validation import has_same_subject_and_key, is_signed_by

X509: TypeAlias = x509.Certificate
_MAX_PEM_BYTES: Final = 64 * 1024


class ParsedCertificate(NamedTuple):
    """The contents of a certificate file.

    Attributes:
        x509: The first certificate in the file.
        info: The fields of that certificate.
        key_fingerprint: The SHA-256 of its public key (DER, SubjectPublicKeyInfo).
        chain: The remaining certificates in the file.
        has_only_certificates: Whether the file contains nothing but PEM certificates.
    """

    x509: X509
    info: CertInfo
    key_fingerprint: str
    chain: tuple[X509, ...]
    has_only_certificates: bool

    def has_cross_certificate_for(self, ca: X509) -> bool:
        """Return whether the chain is a single certificate that ``ca`` signed or that has its subject and key."""
        return len(self.chain) == 1 and (is_signed_by(self.chain[0], ca) or has_same_subject_and_key(self.chain[0], ca))


@lru_cache(maxsize=1024)
def parse_certificate(pem: bytes) -> ParsedCertificate:
    """Parse a PEM certificate and its chain. Raise ValueError if the data is invalid or too large."""
    _reject_oversized_pem(pem)
    try:
        certificate, *chain = x509.load_pem_x509_certificates(pem)
        info = describe_certificate(certificate)
        public_der = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        has_only_certificates = b"".join(item.public_bytes(Encoding.PEM) for item in (certificate, *chain)) == pem
    # The parsers raise more exception types than they document.
    except Exception as error:
        raise ValueError("not a valid certificate") from error
    return ParsedCertificate(
        certificate, info, hashlib.sha256(public_der).hexdigest(), tuple(chain), has_only_certificates
    )


@lru_cache(maxsize=1024)
def fingerprint_private_key(pem: bytes) -> str:
    """Return the SHA-256 of the public key (DER, SubjectPublicKeyInfo) that belongs to a PEM private key.

    Raises:
        ValueError: The data is not an unencrypted private key, or is too large.
    """
    _reject_oversized_pem(pem)
    try:
        key = load_pem_private_key(pem, password=None, unsafe_skip_rsa_key_validation=True)
        public_der = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except Exception as error:
        raise ValueError("not a valid private key") from error
    return hashlib.sha256(public_der).hexdigest()


def _reject_oversized_pem(pem: bytes) -> None:
    if len(pem) > _MAX_PEM_BYTES:
        raise ValueError("too large for a certificate or key")
