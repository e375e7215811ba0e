"""Loading and validation of an external CA. Its key is read in place and never copied into a store."""

from __future__ import annotations

import os
import shlex
import stat
from base64 import b64encode
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from bundlegen.errors import StoreError
from bundlegen.pki.issuance import CURVES, CertKeyPair, PrivateKey, get_extension
from bundlegen.pki.validation import is_key_for_certificate, is_signed_by
from bundlegen.store import key_pairs
from bundlegen.store.private_files import insecure_mode_error, require_no_hard_links, translate_os_errors
from bundlegen.system.file_types import diagnose_non_text
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import format_timestamp

if TYPE_CHECKING:
    from bundlegen.spec.sections import CaFiles

_MIN_RSA_BITS: Final = 2048
_MAX_FILE_SIZE: Final = 1 << 20
_UNSUPPORTED_KEY: Final = (
    "has a key type that kubeadm does not support",
    "use a CA with a plain RSA key (not RSA-PSS), or an ECDSA key on the named curve P-256 or P-384",
)


def load_external_ca(files: CaFiles) -> CertKeyPair:
    """Load and validate the CA in the files that the specification names.

    Hosts receive both files in kubeadm's format, so the bundles do not depend on how the input files are formatted.

    Raises:
        StoreError: A file is unusable.
    """
    certificate_path, key_path = Path(files.certificate), Path(files.key)
    for path in (certificate_path, key_path):
        if (store := key_pairs.find_enclosing_store(path)) is not None:
            hint = "a store's CA belongs to one cluster; use a separate CA, or remove pki.ca"
            raise _unusable_file_error(path, f"is inside the PKI store {store}", hint)
    errors: list[StoreError] = []
    with key_pairs.collect_store_errors(errors):
        certificate = _load_ca_certificate(certificate_path)
    with key_pairs.collect_store_errors(errors):
        key = _load_ca_key(key_path)
    key_pairs.raise_store_errors(errors)
    if not is_key_for_certificate(key, certificate):
        raise _unusable_file_error(
            key_path, f"is not the private key for {certificate_path}", "specify a matching certificate and key"
        )
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size < _MIN_RSA_BITS:
        raise _unusable_file_error(
            key_path, f"is a {key.key_size}-bit RSA key", f"use a key of at least {_MIN_RSA_BITS} bits"
        )
    return CertKeyPair(certificate, key)


def require_ca_valid_at(certificate: x509.Certificate, label: str, now: datetime) -> None:
    """Raise StoreError if the CA is expired or not yet valid. ``label`` names the CA in the message."""
    if now > certificate.not_valid_after_utc:
        raise StoreError(
            f"the CA {label} expired on {format_timestamp(certificate.not_valid_after_utc)}",
            hint="hosts no longer trust it; replace the CA of an existing cluster with: bundlegen rotate-ca SPEC --now",
        )
    if now < certificate.not_valid_before_utc:
        raise StoreError(
            f"the CA {label} is not valid before {format_timestamp(certificate.not_valid_before_utc)}",
            hint=f"check this machine's clock, which reads {format_timestamp(now)}; if the clock is correct, the CA's "
            "start date is wrong. If no host uses the CA yet, move the CA and its store aside and start again",
        )


def _unusable_file_error(path: Path, problem: str, hint: str) -> StoreError:
    return StoreError(f"{path} {problem}", hint=hint)


def _load_ca_certificate(path: Path) -> x509.Certificate:
    """Read a CA certificate, raising StoreError if etcd or kubeadm could not use it."""
    content, _ = _read_pem_file(path)
    try:
        certificate, *more = x509.load_pem_x509_certificates(content)
        _ = certificate.extensions
        public = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except Exception as error:  # cryptography raises more exception types than it documents.
        hint = f"convert it with: openssl x509 -in {shlex.quote(str(path))} -out ca-plain.crt"
        raise _unusable_file_error(path, "is not a PEM certificate", hint) from error
    if more:
        hint = "keep only the self-signed CA certificate, because etcd would trust every certificate in the file"
        raise _unusable_file_error(path, f"contains {len(more) + 1} certificates", hint)
    # RSA-PSS keys and explicit curve parameters are re-encoded differently, and Go supports neither.
    if public not in certificate.tbs_certificate_bytes:
        raise _unusable_file_error(path, *_UNSUPPORTED_KEY)
    _require_usable_ca(certificate, path)
    return certificate


def _require_usable_ca(certificate: x509.Certificate, path: Path) -> None:
    """Raise StoreError unless the certificate is a root CA that may issue all of etcd's certificates."""
    constraints = get_extension(certificate, x509.BasicConstraints)
    if constraints is None or not constraints.ca:
        raise _unusable_file_error(path, "is not a CA (no basicConstraints CA:TRUE)", "specify a CA certificate")
    if not certificate.subject.rdns:
        raise _unusable_file_error(
            path, "has no subject", "use a CA with a subject, because certificates identify their issuer by its subject"
        )
    usage = get_extension(certificate, x509.KeyUsage)
    if usage is not None and not usage.key_cert_sign:
        raise _unusable_file_error(
            path, "is not allowed to sign certificates (keyUsage without keyCertSign)", "use a CA with keyCertSign"
        )
    purposes = {*(get_extension(certificate, x509.ExtendedKeyUsage) or [ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])}
    both = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
    if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in purposes and not both <= purposes:
        message = "cannot issue server and client certificates (extendedKeyUsage without serverAuth or clientAuth)"
        raise _unusable_file_error(path, message, "use a CA without extendedKeyUsage")
    if get_extension(certificate, x509.NameConstraints) is not None:
        hint = "the client certificates cannot satisfy these constraints; use a CA without name constraints"
        raise _unusable_file_error(path, "has name constraints (nameConstraints)", hint)
    if certificate.serial_number < 0:
        raise _unusable_file_error(
            path,
            "has a negative serial number",
            "newer etcd versions reject such certificates; use a CA with a positive serial number",
        )
    if not _is_self_signed(certificate):
        hint = "use a self-signed CA that is dedicated to this cluster"
        issuer = certificate.issuer.rfc4514_string() or "another CA"
        raise _unusable_file_error(path, f"is not a root CA: it was issued by {issuer}", hint)


def _is_self_signed(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is self-signed. SHA-1 is accepted, as hosts ignore a root's signature."""
    key = certificate.public_key()
    with suppress(InvalidSignature, UnsupportedAlgorithm):
        if isinstance(key, rsa.RSAPublicKey) and (algorithm := certificate.signature_hash_algorithm):
            key.verify(certificate.signature, certificate.tbs_certificate_bytes, PKCS1v15(), algorithm)
            return certificate.issuer == certificate.subject
    return is_signed_by(certificate, certificate)


def _load_ca_key(path: Path) -> PrivateKey:
    """Read a CA key, raising StoreError if it is exposed to other users, encrypted or unsupported."""
    content, status = _read_pem_file(path)
    mode = stat.S_IMODE(status.st_mode)
    if mode & 0o027:
        raise insecure_mode_error(path, mode, f"chmod 0600 {shlex.quote(str(path))}")
    require_no_hard_links(path, status)
    command = f"(umask 077; openssl pkey -in {shlex.quote(str(path))} -out ca-plain.key)"
    try:
        key = load_pem_private_key(content, password=None)
    except TypeError:
        raise _unusable_file_error(path, "is encrypted", f"decrypt it in a private directory: {command}") from None
    except (ValueError, UnsupportedAlgorithm):
        raise _unusable_file_error(
            path, "is not a PEM private key", f"convert it in a private directory: {command}"
        ) from None
    if isinstance(key, rsa.RSAPrivateKey):
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, tuple(CURVES.values())):
        return key
    raise _unusable_file_error(path, *_UNSUPPORTED_KEY)


def _read_pem_file(path: Path) -> tuple[bytes, os.stat_result]:
    """Return the content and status of a file, raising StoreError if it clearly is not PEM text."""
    with translate_os_errors("read", path), open_regular_file(path) as stream:
        status = os.fstat(stream.fileno())
        if status.st_size > _MAX_FILE_SIZE:
            raise _unusable_file_error(path, "is too large to be a PEM file", "specify the CA's PEM file")
        content = stream.read(_MAX_FILE_SIZE)
    if diagnosis := diagnose_non_text(content):
        raise _unusable_file_error(path, *diagnosis)
    if content.startswith(b64encode(b"-----B")):
        hint = f"decode it in a private directory: (umask 077; base64 -d {shlex.quote(str(path))} > ca-plain.pem)"
        raise _unusable_file_error(path, "is base64-encoded, as in a Kubernetes Secret", hint)
    return content, status
