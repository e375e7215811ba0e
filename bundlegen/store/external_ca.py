"""The CA that a specification brings along: checked from its place, and never copied into a store."""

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

_LEAST_RSA_BITS: Final = 2048
_LARGEST_FILE: Final = 1 << 20
_OTHER_KIND: Final = (
    "is of a kind that kubeadm cannot use",
    "name a CA with a plain RSA key (not RSA-PSS), or ECDSA on P-256 or P-384 as a named curve",
)


def load_external_ca(files: CaFiles) -> CertKeyPair:
    """The CA in the files that a specification names. Raises StoreError: which file is unfit, why, and what to do.

    Hosts get both files in kubeadm's form, so that the same CA gives the same bundles whatever its files look like.
    """
    certificate_path, key_path = Path(files.certificate), Path(files.key)
    for path in (certificate_path, key_path):
        if (store := key_pairs.find_enclosing_store(path)) is not None:
            hint = "a store's CA is that cluster's alone: bring a CA of your own, or leave pki.ca out"
            raise _unfit(path, f"is in {store}, the store of a cluster", hint)
    unfit: list[StoreError] = []
    with key_pairs.collect_store_errors(unfit):
        certificate = _certificate(certificate_path)
    with key_pairs.collect_store_errors(unfit):
        key = _key(key_path)
    key_pairs.raise_store_errors(unfit)
    if not is_key_for_certificate(key, certificate):
        raise _unfit(key_path, f"is not the key of {certificate_path}", "name the two files that belong together")
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size < _LEAST_RSA_BITS:
        raise _unfit(key_path, f"is RSA of {key.key_size} bits", f"at least {_LEAST_RSA_BITS} are needed")
    return CertKeyPair(certificate, key)


def require_ca_valid_at(certificate: x509.Certificate, where: str, now: datetime) -> None:
    """Raises StoreError if the CA is not valid now."""
    if now > certificate.not_valid_after_utc:
        raise StoreError(
            f"the CA {where} expired on {format_timestamp(certificate.not_valid_after_utc)}",
            hint="hosts trust it no longer; a cluster that has it gets another one: bundlegen rotate-ca SPEC --now",
        )
    if now < certificate.not_valid_before_utc:
        raise StoreError(
            f"the CA {where} is not valid before {format_timestamp(certificate.not_valid_before_utc)}",
            hint=f"check this machine's clock, which says {format_timestamp(now)}; if that is right, it was ahead when the CA was "
            "made: if no host has that CA yet, move it away with its store, and begin again",
        )


def _unfit(path: Path, why: str, hint: str) -> StoreError:
    return StoreError(f"{path} {why}", hint=hint)


def _certificate(path: Path) -> x509.Certificate:
    content, _ = _read(path)
    try:
        certificate, *more = x509.load_pem_x509_certificates(content)
        _ = certificate.extensions
        public = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except Exception as error:  # more kinds than are documented
        hint = f"openssl makes one of most other forms: openssl x509 -in {shlex.quote(str(path))} -out ca-plain.crt"
        raise _unfit(path, "is not a PEM certificate", hint) from error
    if more:
        hint = "leave only the self-signed CA in it; etcd would trust every certificate of the file"
        raise _unfit(path, f"holds {len(more) + 1} certificates", hint)
    if public not in certificate.tbs_certificate_bytes:  # an RSA-PSS key, or a curve's parameters: Go reads neither
        raise _unfit(path, *_OTHER_KIND)
    _check_is_ca(certificate, path)
    return certificate


def _check_is_ca(certificate: x509.Certificate, path: Path) -> None:
    constraints = get_extension(certificate, x509.BasicConstraints)
    if constraints is None or not constraints.ca:
        raise _unfit(path, "is not a CA (no basicConstraints CA:TRUE)", "name a CA's certificate")
    if not certificate.subject.rdns:
        raise _unfit(path, "has no subject", "certificates name their CA by its subject; name a CA that has one")
    usage = get_extension(certificate, x509.KeyUsage)
    if usage is not None and not usage.key_cert_sign:
        raise _unfit(path, "may not sign certificates (keyUsage without keyCertSign)", "name a CA that may")
    purposes = {*(get_extension(certificate, x509.ExtendedKeyUsage) or [ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])}
    both = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
    if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in purposes and not both <= purposes:
        message = "is not for servers and clients (extendedKeyUsage without serverAuth or clientAuth)"
        raise _unfit(path, message, "name a CA without extendedKeyUsage")
    if get_extension(certificate, x509.NameConstraints) is not None:
        hint = "the client certificates' names cannot satisfy that; name a CA without name constraints"
        raise _unfit(path, "is limited to certain names (nameConstraints)", hint)
    if certificate.serial_number < 0:
        raise _unfit(path, "has a negative serial number", "newer etcd refuses it; name a CA with a positive one")
    if not _is_self_signed(certificate):
        hint = "tools on the hosts do not trust a CA without its root; name a self-signed CA made for this cluster"
        issuer = certificate.issuer.rfc4514_string() or "another CA"
        raise _unfit(path, f"is not a root: {issuer} issued it, with another key", hint)


def _is_self_signed(certificate: x509.Certificate) -> bool:
    """Whether its own key signed it: an old one with SHA-1 too, because hosts do not look at a root's signature."""
    key = certificate.public_key()
    with suppress(InvalidSignature, UnsupportedAlgorithm):
        if isinstance(key, rsa.RSAPublicKey) and (algorithm := certificate.signature_hash_algorithm):
            key.verify(certificate.signature, certificate.tbs_certificate_bytes, PKCS1v15(), algorithm)
            return certificate.issuer == certificate.subject
    return is_signed_by(certificate, certificate)


def _key(path: Path) -> PrivateKey:
    content, status = _read(path)
    mode = stat.S_IMODE(status.st_mode)
    if mode & 0o027:
        raise insecure_mode_error(path, mode, f"chmod 0600 {shlex.quote(str(path))}")
    require_no_hard_links(path, status)
    plain = f"in a private place: (umask 077; openssl pkey -in {shlex.quote(str(path))} -out ca-plain.key)"
    try:
        key = load_pem_private_key(content, password=None)
    except TypeError:
        raise _unfit(path, "is encrypted", f"make a copy that is not, {plain}") from None
    except (ValueError, UnsupportedAlgorithm):
        raise _unfit(path, "is not a private key in PEM", f"make one of most other forms, {plain}") from None
    if isinstance(key, rsa.RSAPrivateKey):
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, tuple(CURVES.values())):
        return key
    raise _unfit(path, *_OTHER_KIND)


def _read(path: Path) -> tuple[bytes, os.stat_result]:
    with translate_os_errors("read", path), open_regular_file(path) as stream:
        status = os.fstat(stream.fileno())
        if status.st_size > _LARGEST_FILE:
            raise _unfit(path, "is not a PEM file", "name the CA's file itself")
        content = stream.read(_LARGEST_FILE)
    if other := diagnose_non_text(content):
        raise _unfit(path, *other)
    if content.startswith(b64encode(b"-----B")):
        hint = f"decode it, in a private place: (umask 077; base64 -d {shlex.quote(str(path))} > ca-plain.pem)"
        raise _unfit(path, "is in base64, as in a Secret", hint)
    return content, status
