"""A certificate authority, whose private key is loaded only when it is needed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15

from bundlegen.pki.issuance import PrivateKey, certificate_pem, fingerprint, issuer_key_identifier, key_pem
from bundlegen.pki.validation import is_signed_by


@dataclass(frozen=True)
class Authority:
    """A CA. Two CAs are equal if they have the same certificate.

    Attributes:
        load_key: Returns the private key. For an encrypted key, it may prompt for a passphrase or raise StoreError.
        is_external: Whether the CA is in files that the specification names.
        is_encrypted: Whether the key is encrypted on disk.
        files_digest: For an encrypted external CA, the SHA-256 checksum that identifies the content of its files.
    """

    certificate: x509.Certificate
    load_key: Callable[[], PrivateKey] = field(repr=False, compare=False)
    is_external: bool = field(default=False, compare=False)
    is_encrypted: bool = field(default=False, compare=False)
    files_digest: str = field(default="", compare=False)

    @cached_property
    def key(self) -> PrivateKey:
        """The private key. Use it only to sign or to fill a bundle, because it may need a passphrase."""
        return self.load_key()

    @property
    def certificate_pem(self) -> bytes:
        """The certificate in PEM format."""
        return certificate_pem(self.certificate)

    @property
    def key_pem(self) -> bytes:
        """The unencrypted private key in PEM format."""
        return key_pem(self.key)

    @property
    def fingerprint(self) -> str:
        """The SHA-256 fingerprint of the certificate."""
        return fingerprint(self.certificate)

    @property
    def is_intermediate(self) -> bool:
        """Whether another CA issued the certificate."""
        return self.is_external and not is_self_signed(self.certificate)

    def has_same_key(self, other: Authority) -> bool:
        """Return whether both CAs have the same key."""
        return self.certificate.public_key() == other.certificate.public_key()

    def is_renewal_of(self, other: Authority) -> bool:
        """Return whether this is another certificate for the same CA, so that each verifies what the other issued.

        Go compares the encoded subjects. OpenSSL also compares the key identifiers if both certificates have one.
        """
        identifiers = {issuer_key_identifier(ca.certificate) for ca in (self, other)} - {None}
        return (
            self != other
            and self.has_same_key(other)
            and self.certificate.subject.public_bytes() == other.certificate.subject.public_bytes()
            and len(identifiers) <= 1
        )


def is_self_signed(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is self-signed. SHA-1 is accepted, as hosts ignore a root's signature."""
    key = certificate.public_key()
    with suppress(InvalidSignature, UnsupportedAlgorithm):
        if isinstance(key, rsa.RSAPublicKey) and (algorithm := certificate.signature_hash_algorithm):
            key.verify(certificate.signature, certificate.tbs_certificate_bytes, PKCS1v15(), algorithm)
            return certificate.issuer == certificate.subject
    return is_signed_by(certificate, certificate)
