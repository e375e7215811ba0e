"""Certificate issuance.

The caller supplies the key, serial number and time, so the same inputs give the same certificate, except that OpenSSL
randomizes ECDSA signatures. The extensions, their order and their criticality match kubeadm's
``pkiutil/pki_helpers.go NewSignedCert`` and ``client-go/util/cert NewSelfSignedCACert``.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import Final, NamedTuple, Protocol, TypeAlias, TypeVar

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import CLIENT_AUTH, SERVER_AUTH, CertRequest
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import format_timestamp

PrivateKey: TypeAlias = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey
PublicKey: TypeAlias = rsa.RSAPublicKey | ec.EllipticCurvePublicKey
_Extension = TypeVar("_Extension", bound=x509.ExtensionType)

RSA_BITS: Final = {"RSA-2048": 2048, "RSA-3072": 3072, "RSA-4096": 4096}
CURVES: Final[dict[str, type[ec.EllipticCurve]]] = {"ECDSA-P256": ec.SECP256R1, "ECDSA-P384": ec.SECP384R1}
USAGE_OIDS: Final = {SERVER_AUTH: ExtendedKeyUsageOID.SERVER_AUTH, CLIENT_AUTH: ExtendedKeyUsageOID.CLIENT_AUTH}

_EARLIEST: Final = datetime(1950, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class CertKeyPair:
    """A certificate and its private key. Comparisons ignore the key.

    Attributes:
        chain: The issuing CA's cross certificate, if the certificate file includes one.
    """

    certificate: x509.Certificate
    key: PrivateKey = field(repr=False, compare=False)
    chain: tuple[x509.Certificate, ...] = ()

    @property
    def certificate_pem(self) -> bytes:
        """The certificate followed by its chain, in PEM format."""
        return b"".join(map(certificate_pem, (self.certificate, *self.chain)))

    @property
    def key_pem(self) -> bytes:
        """The unencrypted private key in PEM format."""
        return key_pem(self.key)

    @property
    def fingerprint(self) -> str:
        """The SHA-256 fingerprint of the certificate."""
        return fingerprint(self.certificate)


class Signer(Protocol):
    """A CA that can sign certificates."""

    @property
    def certificate(self) -> x509.Certificate:
        """The CA's certificate."""

    @property
    def key(self) -> PrivateKey:
        """The CA's private key."""


class HostCertificate(NamedTuple):
    """A certificate whose private key is only on its host. ``chain`` is as in :class:`CertKeyPair`."""

    certificate: x509.Certificate
    chain: tuple[x509.Certificate, ...] = ()

    @property
    def certificate_pem(self) -> bytes:
        """The certificate followed by its chain, in PEM format."""
        return b"".join(map(certificate_pem, (self.certificate, *self.chain)))

    @property
    def key_pem(self) -> bytes:
        """Raise LookupError, because the workstation does not have the private key."""
        raise LookupError("the private key of this certificate is only on its host")


Leaf: TypeAlias = CertKeyPair | HostCertificate
"""A host's certificate, with its private key if the store generated that."""


def issue_certificate(
    request: CertRequest,
    *,
    key: PrivateKey | PublicKey,
    serial: int,
    issued_at: datetime,
    issuer: Signer | None = None,
    subject_ca: x509.Certificate | None = None,
) -> x509.Certificate:
    """Build and sign the requested certificate.

    Args:
        request: The content of the certificate.
        key: The key to certify. A self-signed certificate needs the private key.
        serial: The serial number.
        issued_at: The time from which the validity period is counted.
        issuer: The signing CA, or None for a self-signed certificate.
        subject_ca: For a cross certificate, the CA whose subject and key identifier are copied.

    Raises:
        StoreError: The certificate would outlive its issuer, or its dates cannot be encoded.
    """
    not_before, not_after = validity_window(request, issued_at, issuer.certificate if issuer else None)
    public_key = key.public_key() if isinstance(key, PrivateKey) else key
    subject = subject_ca.subject if subject_ca else subject_name(request)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.certificate.subject if issuer else subject)
        .public_key(public_key)
        .serial_number(serial)
        .not_valid_before(not_before)
        .not_valid_after(not_after)
    )
    for extension, critical in build_extensions(request, public_key, issuer.certificate if issuer else None):
        final_extension: x509.ExtensionType | None = extension
        if subject_ca and isinstance(extension, x509.SubjectKeyIdentifier):
            identifier = issuer_key_identifier(subject_ca)
            final_extension = None if identifier is None else x509.SubjectKeyIdentifier(identifier)
        if final_extension is not None:
            builder = builder.add_extension(final_extension, critical)
    signer = issuer.key if issuer else key
    if not isinstance(signer, PrivateKey):
        raise TypeError("a self-signed certificate needs its private key")
    return builder.sign(signer, signature_hash(signer))


def validity_window(
    request: CertRequest, issued_at: datetime, issuer: x509.Certificate | None = None
) -> tuple[datetime, datetime]:
    """Return the start and end of the certificate's validity period, in whole seconds.

    kubeadm starts a leaf certificate at the start of its CA (kubernetes#113618). Here it starts at the time of issuance
    minus the backdating margin, but never before the CA.

    Raises:
        StoreError: The certificate would outlive its issuer, or its dates cannot be encoded.
    """
    start = issued_at.astimezone(UTC).replace(microsecond=0)
    try:
        not_before, not_after = start - request.backdate_margin, start + request.validity
    except OverflowError as error:
        raise _date_range_error(request) from error
    if not_before < _EARLIEST:
        raise _date_range_error(request)
    if issuer is not None:
        not_before = max(not_before, issuer.not_valid_before_utc)
        if not_after > issuer.not_valid_after_utc:
            hours = (issuer.not_valid_after_utc - start) // timedelta(hours=1)
            hint = f"use a CA that is valid for longer; to replace a cluster's CA, run: {Command('rotate-ca', SPEC)}"
            if hours > 0:
                hint = f"set pki.certificateValidityPeriod to at most {hours}h, or {hint}"
            raise StoreError(
                f"{request.label} would be valid until {format_timestamp(not_after)}, "
                f"but its CA expires on {format_timestamp(issuer.not_valid_after_utc)}",
                hint=hint,
            )
    return not_before.replace(microsecond=0), not_after.replace(microsecond=0)


def request_digest(request: CertRequest, issuer: str = "") -> str:
    """Return a SHA-256 digest that identifies a request and the fingerprint of its issuer, if any."""
    fields: dict[str, object] = {
        "host": request.host,
        "name": request.name,
        "subject": request.subject,
        "sans": request.sans,
        "usages": request.usages,
        "algorithm": request.algorithm,
        "validity": request.validity.total_seconds(),
        "margin": request.backdate_margin.total_seconds(),
        "issuer": issuer,
    }
    # Generation 0 is left out so that the digests in stores of bundlegen 0.1 stay valid.
    if request.generation:
        fields["issue"] = request.generation
    if request.public_key:
        fields["key"] = request.public_key
    return hashlib.sha256(json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()).hexdigest()


def subject_name(request: CertRequest) -> x509.Name:
    """Build the request's X.509 subject, with the organization before the common name as in Go's ``pkix.Name``."""
    attributes = [x509.NameAttribute(NameOID.COMMON_NAME, request.common_name)]
    if request.organization is not None:
        attributes.insert(0, x509.NameAttribute(NameOID.ORGANIZATION_NAME, request.organization))
    return x509.Name(attributes)


def key_usage(*, is_ca: bool) -> x509.KeyUsage:
    """Return kubeadm's key usages, which are the same for RSA and ECDSA and never include cRLSign."""
    return x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        key_cert_sign=is_ca,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def signature_hash(key: PrivateKey) -> hashes.SHA256 | hashes.SHA384:
    """Return the hash that Go's x509 package uses with this key: SHA-384 for P-384, otherwise SHA-256."""
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP384R1):
        return hashes.SHA384()
    return hashes.SHA256()


def key_algorithm(key: object) -> str | None:
    """Return kubeadm's name for the algorithm of a public or private key, or None if it is unsupported."""
    if isinstance(key, rsa.RSAPrivateKey | rsa.RSAPublicKey):
        return next((name for name, bits in RSA_BITS.items() if key.key_size == bits), None)
    if isinstance(key, ec.EllipticCurvePrivateKey | ec.EllipticCurvePublicKey):
        return next((name for name, curve in CURVES.items() if isinstance(key.curve, curve)), None)
    return None


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """Encode a certificate in PEM format."""
    return certificate.public_bytes(Encoding.PEM)


def key_pem(key: PrivateKey) -> bytes:
    """Encode a private key as unencrypted PKCS #1 or SEC 1 PEM, as kubeadm does."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def fingerprint(certificate: x509.Certificate) -> str:
    """Return the certificate's SHA-256 fingerprint as 64 hexadecimal digits."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def get_extension(certificate: x509.Certificate, kind: type[_Extension]) -> _Extension | None:
    """Return the value of the certificate's extension of the given type, or None if it is absent."""
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def issuer_key_identifier(certificate: x509.Certificate) -> bytes | None:
    """Return a CA's subject key identifier, which its leaf certificates refer to, or None if it has none."""
    identifier = get_extension(certificate, x509.SubjectKeyIdentifier)
    return None if identifier is None else identifier.digest


def build_extensions(
    request: CertRequest, key: PublicKey, issuer: x509.Certificate | None
) -> tuple[tuple[x509.ExtensionType, bool], ...]:
    """Return the certificate's extensions in order, each paired with its criticality."""
    extensions: list[tuple[x509.ExtensionType, bool]] = [(key_usage(is_ca=request.is_ca), True)]
    if request.usages:
        extensions.append((x509.ExtendedKeyUsage([USAGE_OIDS[usage] for usage in request.usages]), False))
    extensions.append((x509.BasicConstraints(ca=request.is_ca, path_length=None), True))
    if request.is_ca:
        extensions.append((x509.SubjectKeyIdentifier.from_public_key(key), False))
    if issuer is not None:
        identifier = issuer_key_identifier(issuer)
        if identifier is not None:
            extensions.append((x509.AuthorityKeyIdentifier(identifier, None, None), False))
    addresses = (x509.IPAddress(ip_address(address)) for address in request.ip_addresses)
    if names := [*map(x509.DNSName, request.dns_names), *addresses]:
        extensions.append((x509.SubjectAlternativeName(names), False))
    return tuple(extensions)


def _date_range_error(request: CertRequest) -> StoreError:
    return StoreError(
        f"{request.label} would be valid outside the years 1950 to 9999",
        hint="shorten its validity period or pki.notBeforeMargin",
    )
