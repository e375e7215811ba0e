"""The requirements that etcd, kubeadm and OpenSSL place on an external CA."""

from __future__ import annotations

from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from bundlegen.pki.authority import is_self_signed
from bundlegen.pki.issuance import CURVES, PrivateKey, get_extension
from bundlegen.pki.name_constraints import find_type_unknown_to_go

_MIN_RSA_BITS: Final = 2048
_UNSUPPORTED_KEY: Final = (
    "has a key type that kubeadm does not support",
    "use a CA with a plain RSA key (not RSA-PSS), or an ECDSA key on the named curve P-256 or P-384",
)
_EXTENSIONS_KNOWN_TO_GO: Final = frozenset(
    {
        ExtensionOID.AUTHORITY_INFORMATION_ACCESS,
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
        ExtensionOID.BASIC_CONSTRAINTS,
        ExtensionOID.CERTIFICATE_POLICIES,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.EXTENDED_KEY_USAGE,
        ExtensionOID.KEY_USAGE,
        ExtensionOID.NAME_CONSTRAINTS,
        ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
        ExtensionOID.SUBJECT_KEY_IDENTIFIER,
    }
)
"""Go's crypto/x509 rejects a chain with a critical extension that it does not handle, even in the trust anchor."""


class UnusableCaError(ValueError):
    """A certificate or key cannot serve as the etcd CA.

    Attributes:
        problem: A phrase that continues the name of the file.
        hint: The remedy.
    """

    def __init__(self, problem: str, hint: str) -> None:
        super().__init__(problem)
        self.problem, self.hint = problem, hint


def is_certificate_for_key(certificate: x509.Certificate, key: PrivateKeyTypes) -> bool:
    """Return whether the certificate contains the key's public half. An unreadable public key matches no key."""
    try:
        return certificate.public_key() == key.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return False


def require_usable_key(key: PrivateKeyTypes) -> PrivateKey:
    """Return ``key``, or raise UnusableCaError if it is weak or of a type that kubeadm does not support."""
    if isinstance(key, rsa.RSAPrivateKey):
        if key.key_size < _MIN_RSA_BITS:
            raise UnusableCaError(f"is a {key.key_size}-bit RSA key", f"use a key of at least {_MIN_RSA_BITS} bits")
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, tuple(CURVES.values())):
        return key
    raise UnusableCaError(*_UNSUPPORTED_KEY)


def require_usable_certificate(certificate: x509.Certificate) -> None:
    """Raise UnusableCaError unless the certificate is a CA that may issue all of etcd's certificates."""
    try:
        _ = certificate.extensions, certificate.subject, certificate.issuer
        public = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except UnsupportedAlgorithm:
        raise UnusableCaError(*_UNSUPPORTED_KEY) from None
    except Exception as error:  # cryptography raises more exception types than it documents.
        raise UnusableCaError("contains a malformed certificate", "ask the issuer for a new certificate") from error
    # RSA-PSS keys and explicit curve parameters are re-encoded differently, and Go supports neither.
    if public not in certificate.tbs_certificate_bytes:
        raise UnusableCaError(*_UNSUPPORTED_KEY)
    _require_permission_to_issue(certificate)
    _require_usable_name_constraints(certificate)
    if not certificate.subject.rdns:
        hint = "use a CA with a subject, because certificates identify their issuer by its subject"
        raise UnusableCaError("has no subject", hint)
    if certificate.serial_number < 0:
        hint = "newer etcd versions reject such certificates; use a CA with a positive serial number"
        raise UnusableCaError("has a negative serial number", hint)
    if not is_self_signed(certificate):
        _require_usable_intermediate(certificate)


def _require_permission_to_issue(certificate: x509.Certificate) -> None:
    constraints = get_extension(certificate, x509.BasicConstraints)
    if constraints is None or not constraints.ca:
        raise UnusableCaError("is not a CA (no basicConstraints CA:TRUE)", "specify a CA certificate")
    usage = get_extension(certificate, x509.KeyUsage)
    if usage is not None and not usage.key_cert_sign:
        problem = "is not allowed to sign certificates (keyUsage without keyCertSign)"
        raise UnusableCaError(problem, "use a CA with keyCertSign")
    purposes = {*(get_extension(certificate, x509.ExtendedKeyUsage) or [ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])}
    both = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
    if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in purposes and not both <= purposes:
        problem = "cannot issue server and client certificates (extendedKeyUsage without serverAuth or clientAuth)"
        raise UnusableCaError(problem, "use a CA without extendedKeyUsage")


def _require_usable_name_constraints(certificate: x509.Certificate) -> None:
    for extension in certificate.extensions:
        is_enforced = extension.critical and isinstance(extension.value, x509.NameConstraints)
        if is_enforced and (name_type := find_type_unknown_to_go(extension.value)):
            raise UnusableCaError(
                f"has a critical name constraint of the type {name_type}, which etcd and the API server reject",
                f"ask the issuer for a certificate without {name_type} constraints",
            )


def _require_usable_intermediate(certificate: x509.Certificate) -> None:
    """Raise UnusableCaError for a critical extension that Go does not know, or a signature that OpenSSL rejects."""
    for extension in certificate.extensions:
        if extension.critical and extension.oid not in _EXTENSIONS_KNOWN_TO_GO:
            raise UnusableCaError(
                f"has the critical extension {extension.oid.dotted_string}, which not every etcd version accepts",
                "ask the issuer for a certificate in which that extension is absent or not critical",
            )
    try:
        algorithm = certificate.signature_hash_algorithm
    except UnsupportedAlgorithm:
        return
    # OpenSSL ignores the signature algorithm only in a self-signed certificate.
    if algorithm is not None and algorithm.name in ("sha1", "md5"):
        raise UnusableCaError(
            f"is signed with {algorithm.name.upper()}, which OpenSSL on the hosts rejects",
            "ask the issuer for a certificate that is signed with SHA-256 or stronger",
        )
