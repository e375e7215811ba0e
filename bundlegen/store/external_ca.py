"""Loading of an external CA. Its key is read in place, decrypted only in memory and never copied into a store."""

from __future__ import annotations

import hashlib
import os
import shlex
from base64 import b64encode
from collections.abc import Iterable, Sequence
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki import ca_requirements
from bundlegen.pki.authority import Authority
from bundlegen.pki.ca_formats import merge_ca_contents, needs_legacy_provider, parse_ca_file
from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.issuance import PrivateKey, fingerprint, get_extension
from bundlegen.pki.name_constraints import list_violations
from bundlegen.store import ca_copies, key_pairs
from bundlegen.store.history_file import load_history_or_inherit
from bundlegen.store.passphrases import MissingPassphraseError, get_passphrases
from bundlegen.store.private_files import require_no_hard_links, require_private_secret, translate_os_errors
from bundlegen.system.archives import ArchiveMember, unpack
from bundlegen.system.file_types import detect_compression, diagnose_non_text
from bundlegen.system.files import MAX_KEY_FILE_BYTES, open_regular_file
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_timestamp, sanitize_line, truncate_list

if TYPE_CHECKING:
    from bundlegen.pki.ca_formats import CaFileContent
    from bundlegen.spec.sections import CaFiles

_MAX_LISTED_NAMES: Final = 40


class _CaFile(NamedTuple):
    """A file of an external CA, with the part of its content that is readable without a passphrase."""

    path: Path
    data: bytes
    status: os.stat_result
    content: CaFileContent


def load_external_ca(files: CaFiles, store: Path) -> Authority:
    """Load and validate the CA in the files that the specification names.

    Hosts receive the CA in kubeadm's format and without its chain, so the bundles do not depend on the input format.
    Encrypted files are decrypted now only if no earlier build has recorded their certificate in ``store``.

    Raises:
        MissingPassphraseError: The certificate cannot be determined without a passphrase, and none is available.
        StoreError: A file is unusable, or the passphrase is wrong.
    """
    certificate_file, key_file = _read_ca_files(files)
    if not certificate_file.content.is_encrypted and not key_file.content.is_encrypted:
        certificate, key = _select_key_pair(certificate_file, key_file, store)
        return Authority(certificate, lambda: key, is_external=True)

    digest = hashlib.sha256(certificate_file.data + key_file.data).hexdigest()
    known_certificate = ca_copies.load_copy_for_files(store, digest) or _identify_certificate(
        certificate_file, key_file, store
    )

    def load_key() -> PrivateKey:
        actual_certificate, key = _select_key_pair(certificate_file, key_file, store)
        if actual_certificate != known_certificate:
            raise StoreError(
                f"the copy of {certificate_file.path} in {store / ca_copies.COPIES_DIR} has another certificate",
                hint="delete the copy: "
                + mark_command(f"rm {shlex.quote(str(store / ca_copies.COPIES_DIR / digest))}.crt"),
            )
        return key

    return Authority(known_certificate, load_key, is_external=True, is_encrypted=True, files_digest=digest)


def load_readable_ca(files: CaFiles, store: Path) -> Authority | None:
    """Do the same as :func:`load_external_ca`, but return None if a command that never prompts lacks the passphrase."""
    try:
        return load_external_ca(files, store)
    except MissingPassphraseError:
        if get_passphrases().is_optional:
            return None
        raise


def has_encrypted_file(files: CaFiles) -> bool:
    """Return whether a file of the CA is encrypted. Unusable files are reported when the CA is loaded."""
    try:
        return any(_read_ca_file(Path(path)).content.is_encrypted for path in {files.certificate, files.key_file})
    except StoreError:
        return False


def is_opened_by(files: CaFiles, passphrase: bytes) -> bool:
    """Return whether ``passphrase`` decrypts a file of the CA."""
    ca_files = (_read_ca_file(Path(path)) for path in {files.certificate, files.key_file})
    return any(file.content.is_encrypted and _parse_with_passphrase(file.data, passphrase) for file in ca_files)


def require_permitted_names(ca: Authority, requests: Iterable[CertRequest]) -> None:
    """Raise StoreError if the CA has name constraints that the requested certificates would violate."""
    constraints = get_extension(ca.certificate, x509.NameConstraints)
    violations = [] if constraints is None else list_violations(constraints, requests)
    if not violations:
        return
    names = ", ".join(truncate_list(list(dict.fromkeys(item.name for item in violations)), _MAX_LISTED_NAMES))
    lines = ["ask your PKI team for a CA certificate with these changes to its name constraints:"]
    edits = dict.fromkeys(f"{'remove' if item.is_excluded else 'add'} {item.constraint}" for item in violations)
    lines += truncate_list(list(edits), _MAX_LISTED_NAMES)
    lines.append("A domain or network that contains several of these names works too")
    raise StoreError(
        f"the name constraints of the CA {ca.certificate.subject.rfc4514_string()} do not allow {names}",
        hint="\n".join(lines),
    )


def require_ca_valid_at(certificate: x509.Certificate, label: str, now: datetime) -> None:
    """Raise StoreError if the CA is expired or not yet valid. ``label`` names the CA in the message."""
    if now > certificate.not_valid_after_utc:
        raise StoreError(
            f"the CA {label} expired on {format_timestamp(certificate.not_valid_after_utc)}",
            hint="hosts no longer trust it; replace the CA of an existing cluster with: "
            f"{Command('rotate-ca', SPEC, '--now')}",
        )
    if now < certificate.not_valid_before_utc:
        raise StoreError(
            f"the CA {label} is not valid before {format_timestamp(certificate.not_valid_before_utc)}",
            hint=f"check this machine's clock, which reads {format_timestamp(now)}; if the clock is correct, the CA's "
            "start date is wrong. If no host uses the CA yet, move the CA and its store aside and start again",
        )


def _unusable_file_error(path: Path, problem: str, hint: str) -> StoreError:
    return StoreError(f"{path} {problem}", hint=hint)


def _read_ca_files(files: CaFiles) -> tuple[_CaFile, _CaFile]:
    """Read the certificate file and the key file, which may be the same, and report the problems of both."""
    certificate_path, key_path = Path(files.certificate), Path(files.key_file)
    for path in (certificate_path, key_path):
        if (store := key_pairs.find_enclosing_store(path)) is not None:
            hint = "a store's CA belongs to one cluster; use a separate CA, or remove pki.ca"
            raise _unusable_file_error(path, f"is inside the PKI store {store}", hint)
    errors: list[StoreError] = []
    with key_pairs.collect_store_errors(errors):
        certificate_file = _read_ca_file(certificate_path)
        if not certificate_file.content.is_encrypted:
            _require_certificates(certificate_file, certificate_file.content)
    if certificate_path == key_path:
        key_pairs.raise_store_errors(errors)
    with key_pairs.collect_store_errors(errors):
        key_file = _read_ca_file(key_path)
        if not key_file.content.is_encrypted:
            _require_keys(key_file, key_file.content)
            _require_private_file(key_file)
    key_pairs.raise_store_errors(errors)
    return certificate_file, key_file


def _read_ca_file(path: Path) -> _CaFile:
    with translate_os_errors("read", path), open_regular_file(path) as stream:
        status = os.fstat(stream.fileno())
        if status.st_size > MAX_KEY_FILE_BYTES:
            raise _unusable_file_error(path, "is too large to be a certificate or key", "specify the CA's file")
        data = stream.read(MAX_KEY_FILE_BYTES)
    # A part that cannot be read might hold a later generation of the CA.
    if unreadable := next((file for file in _list_files(data) if file.problem), None):
        hint = "unpack it in a private directory, or copy it again, and specify the certificate and the key in pki.ca"
        raise StoreError(sanitize_line(f"{path}{unreadable.name} {unreadable.problem}"), hint=hint)
    return _CaFile(path, data, status, _parse_without_passphrase(data))


@lru_cache(maxsize=4)
def _parse_without_passphrase(data: bytes) -> CaFileContent:
    """Parse a CA file. The result is cached, because a build loads its CA often and checking an RSA key is slow."""
    return _parse_files(data, None)


def _list_files(data: bytes) -> list[ArchiveMember]:
    """Return the files in an archive, or else the file itself. The name of each continues that of the archive."""
    return list(unpack("", data, MAX_KEY_FILE_BYTES))


def _parse_files(data: bytes, passphrase: bytes | None) -> CaFileContent:
    return merge_ca_contents([parse_ca_file(file.content, passphrase) for file in _list_files(data)])


def _parse_with_passphrase(data: bytes, passphrase: bytes) -> CaFileContent | None:
    """Parse an encrypted CA file, or return None if the passphrase is wrong."""
    content = _parse_files(data, passphrase)
    return None if content.is_encrypted else content


def _decrypt_file(file: _CaFile) -> CaFileContent:
    """Return the complete content of a file, decrypting it if necessary."""
    if not file.content.is_encrypted:
        return file.content
    if any(needs_legacy_provider(member.content) for member in _list_files(file.data)):
        raise _unusable_file_error(
            file.path,
            "is encrypted with RC2 or RC4, which need OpenSSL's legacy provider, and bundlegen has not loaded it",
            "unset CRYPTOGRAPHY_OPENSSL_NO_LEGACY if it is set, or convert the file and specify the result in pki.ca: "
            f"(umask 077; openssl pkcs12 -legacy -in {shlex.quote(str(file.path))} -out etcd-ca.pem)",
        )
    content, _ = get_passphrases().decrypt(file.path, file.data, _parse_with_passphrase)
    return content


def _identify_certificate(certificate_file: _CaFile, key_file: _CaFile, store: Path) -> x509.Certificate:
    """Return the CA certificate in encrypted files. ``plan`` can do without the passphrase if there is only one."""
    try:
        return _select_key_pair(certificate_file, key_file, store)[0]
    except MissingPassphraseError:
        if not get_passphrases().is_optional or len(certificate_file.content.certificates) != 1:
            raise
    _require_usable_certificate(certificate_file.path, certificate_file.content.certificates[0])
    return certificate_file.content.certificates[0]


def _select_key_pair(certificate_file: _CaFile, key_file: _CaFile, store: Path) -> tuple[x509.Certificate, PrivateKey]:
    """Return the key and the certificate that matches it. If several certificates do, the last to expire is used."""
    key_content, certificate_content = _decrypt_file(key_file), _decrypt_file(certificate_file)
    _require_certificates(certificate_file, certificate_content)
    _require_keys(key_file, key_content)
    certificates = certificate_content.certificates
    pairs = [
        (certificate, key)
        for certificate in certificates
        for key in key_content.keys
        if ca_requirements.is_certificate_for_key(certificate, key)
    ]
    if not pairs:
        if len(certificates) == 1:
            _require_usable_certificate(certificate_file.path, certificates[0])
        subject = "any certificate in " if len(certificates) > 1 else ""
        problem = f"is not the private key for {subject}{certificate_file.path}"
        raise _unusable_file_error(key_file.path, problem, "specify a matching certificate and key")
    certificate, key = max(pairs, key=lambda pair: pair[0].not_valid_after_utc)
    ambiguity = _find_ambiguity(certificate_file.path, certificate_content, key_file.path, key_content, pairs)
    # Earlier releases did not ask, and a cluster must keep the CA that they chose.
    if ambiguity is not None and not _is_in_use(store, certificate):
        raise ambiguity
    _require_usable_certificate(certificate_file.path, certificate)
    try:
        return certificate, ca_requirements.require_usable_key(key)
    except ca_requirements.UnusableCaError as error:
        raise _unusable_file_error(key_file.path, error.problem, error.hint) from None


def _find_ambiguity(
    certificate_path: Path,
    certificate_content: CaFileContent,
    key_path: Path,
    key_content: CaFileContent,
    pairs: Sequence[tuple[x509.Certificate, object]],
) -> StoreError | None:
    """Return an error if the files may hold another CA than the last of ``pairs`` to expire, or else None."""
    for path, content in ((certificate_path, certificate_content), (key_path, key_content)):
        if content.has_damaged_block:
            hint = "copy the file again, or remove that block if it is not this CA"
            return _unusable_file_error(path, "contains an incomplete or damaged PEM block", hint)
    # A certificate file with one certificate says which key is meant.
    if key_content.has_unread_key and len(certificate_content.certificates) > 1:
        return _unusable_file_error(
            key_path,
            "contains more than one private key or generation of the CA, so it is unclear which to use",
            "export only the CA for etcd, or convert the file to PEM, from which the last to expire is used: "
            f"(umask 077; openssl pkcs12 -in {shlex.quote(str(key_path))} -out etcd-ca.pem)",
        )
    subjects = sorted({certificate.subject.rfc4514_string() for certificate, _ in pairs})
    if len(subjects) > 1:
        problem = f"has keys for more than one certificate in {certificate_path}: {'; '.join(truncate_list(subjects))}"
        hint = (
            "set pki.ca.certificate to a file with only the certificate of the CA for etcd, and pki.ca.key to its key"
        )
        return _unusable_file_error(key_path, problem, hint)
    return None


def _is_in_use(store: Path, certificate: x509.Certificate) -> bool:
    """Return whether a change of the cluster uses this CA."""
    history = load_history_or_inherit(store)
    # An inherited cluster has had only one CA, which store.json pins.
    return history.is_inherited or any(fingerprint(certificate) in change.cas for change in history.changes)


def _require_usable_certificate(path: Path, certificate: x509.Certificate) -> None:
    try:
        ca_requirements.require_usable_certificate(certificate)
    except ca_requirements.UnusableCaError as error:
        raise _unusable_file_error(path, error.problem, error.hint) from None


def _require_certificates(file: _CaFile, content: CaFileContent) -> None:
    if not content.certificates:
        hint = "specify a certificate in PEM, DER, PKCS #7 or PKCS #12 format"
        raise _unusable_file_error(file.path, *(_diagnose_encoding(file) or ("contains no certificate", hint)))


def _require_keys(file: _CaFile, content: CaFileContent) -> None:
    if not content.keys:
        hint = "set key to the CA's RSA or ECDSA key, in PEM, DER or PKCS #12 format"
        raise _unusable_file_error(file.path, *(_diagnose_encoding(file) or ("contains no usable private key", hint)))


def _diagnose_encoding(file: _CaFile) -> tuple[str, str] | None:
    """Return the problem and the remedy if a file is wrapped in another format, such as a PDF or base64."""
    if file.data.startswith((b64encode(b"-----B"), b"MII")):
        command = f"(umask 077; base64 -d {shlex.quote(str(file.path))} > ca-decoded)"
        return "is base64-encoded, as in a Kubernetes Secret", f"decode it in a private directory: {command}"
    if file.content.has_damaged_block:
        return "has a PEM block that is incomplete, indented or quoted", "use the file as the CA's tool wrote it"
    return None if detect_compression(file.data) else diagnose_non_text(file.data)


def _require_private_file(file: _CaFile) -> None:
    """Raise StoreError if other users could read the unencrypted key in ``file``."""
    alternative = f"specify a private copy in pki.ca: install -b -m 600 {shlex.quote(str(file.path))} ~/"
    require_private_secret(file.path, file.status, 0o027, alternative)
    require_no_hard_links(file.path, file.status)
