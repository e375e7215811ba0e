"""The locations of key pairs in a store, and their validated loading."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.host_keys import extract_public_key
from bundlegen.pki.issuance import CertKeyPair, HostCertificate, Leaf, fingerprint, request_digest
from bundlegen.pki.validation import (
    DamagedPemError,
    find_certificate_mismatches,
    has_same_subject_and_key,
    is_key_for_certificate,
    parse_chain,
    parse_private_key,
)
from bundlegen.store.private_files import (
    LEDGER_FILE,
    STORE_JSON,
    read_private_file,
    require_private_dir,
    translate_os_errors,
)
from bundlegen.store.ways_out import make_reissue_command

LOCK_FILE: Final = ".lock"
CA_DIR: Final = "ca"
HOSTS_DIR: Final = "hosts"
CA_FILES: Final = ("ca.crt", "ca.key")
LEAF_FILES: Final = ("tls.crt", "tls.key")
DIGEST_PREFIX_LENGTH: Final = 16  # Enough for directory names, because a host has few certificates of each kind.
_MAX_REPORTED_ERRORS: Final = 5


def raise_store_errors(errors: Sequence[StoreError]) -> None:
    """Raise a single StoreError that combines the given errors. Do nothing if there are none."""
    if errors:
        more = [f"and {len(errors) - _MAX_REPORTED_ERRORS} more"] if len(errors) > _MAX_REPORTED_ERRORS else []
        hints = dict.fromkeys(error.hint for error in errors[:_MAX_REPORTED_ERRORS] if error.hint)
        raise StoreError(
            "; ".join([*(error.message for error in errors[:_MAX_REPORTED_ERRORS]), *more]), hint="; ".join(hints)
        )


@contextmanager
def collect_store_errors(errors: list[StoreError]) -> Iterator[None]:
    """Catch a StoreError and append it to ``errors``, so that all problems can be reported at once."""
    try:
        yield
    except StoreError as error:
        errors.append(error)


def find_enclosing_store(path: Path) -> Path | None:
    """Return the store that contains ``path``, following symbolic links, or None. The path need not exist."""
    real = path.resolve()
    for directory in (real, *real.parents):
        if (directory / LEDGER_FILE).is_file() or (
            (directory / STORE_JSON).is_file() and (directory / HOSTS_DIR).is_dir()
        ):
            return directory
    return None


def leaf_dir(store: Path, request: CertRequest, issuer: x509.Certificate) -> Path:
    """Return the directory of the key pair for a request and its issuer."""
    return leaf_dir_for_digest(store, str(request.host), request.name, request_digest(request, fingerprint(issuer)))


def leaf_dir_for_digest(store: Path, host: str, name: str, digest: str) -> Path:
    """Return the directory of a host's key pair, given the certificate's name and its request digest."""
    return store / HOSTS_DIR / host / f"{name}-{digest[:DIGEST_PREFIX_LENGTH]}"


def serialize_key_pair(pair: CertKeyPair, names: tuple[str, str]) -> dict[str, bytes]:
    """Map the certificate and key file names in ``names`` to their PEM content."""
    return dict(zip(names, (pair.certificate_pem, pair.key_pem), strict=True))


def has_leaf_certificates(store: Path) -> bool:
    """Return whether the store contains a certificate for any host."""
    with translate_os_errors("read", store / HOSTS_DIR):
        try:
            return any(any(host.iterdir()) for host in (store / HOSTS_DIR).iterdir() if host.is_dir())
        except FileNotFoundError:
            return False


def load_leaf_pairs(
    store: Path, requests: Sequence[CertRequest], issuer: x509.Certificate, errors: list[StoreError]
) -> dict[CertRequest, Leaf]:
    """Load the stored key pairs that match the requests, and append any damage to ``errors``."""
    pairs = {}
    for directory in sorted({store / HOSTS_DIR, *(store / HOSTS_DIR / str(request.host) for request in requests)}):
        if os.path.lexists(directory):
            require_private_dir(directory)
    for request in requests:
        with collect_store_errors(errors):
            pair = _load_leaf(leaf_dir(store, request, issuer), request, issuer)
            if pair is not None:
                pairs[request] = pair
    return pairs


def _load_leaf(directory: Path, request: CertRequest, issuer: x509.Certificate) -> Leaf | None:
    """Load a leaf certificate and, unless its host generated the key, its private key. Return None if it is absent."""
    if not request.public_key:
        return load_key_pair(directory, LEAF_FILES, request, issuer)
    if not os.path.lexists(directory):
        return None
    require_private_dir(directory)
    with translate_damage_errors(directory / LEAF_FILES[0], restore_hint(directory, request)):
        content = read_private_file(directory / LEAF_FILES[0])
        certificate, chain = _parse_certificate_file(content, request, issuer)
        if extract_public_key(content) != request.public_key:
            raise DamagedPemError(f"does not certify the key of {request.host}")
    return HostCertificate(certificate, chain)


def restore_hint(directory: Path, request: CertRequest | None) -> str:
    """Return the remedy for a damaged key pair. A ``request`` of None stands for the CA."""
    if request is None:
        return (
            f"restore {directory} from a backup; without its CA, the cluster cannot add members or renew certificates"
        )
    renew_command = make_reissue_command([str(request.host)])
    return f"restore {directory} from a backup, or move it out of the store and issue a new key pair: {renew_command}"


@contextmanager
def translate_damage_errors(path: Path, hint: str) -> Iterator[None]:
    """Convert a missing or damaged PEM file into a StoreError with its path and the given hint."""
    try:
        yield
    except FileNotFoundError:
        raise StoreError(f"{path} is missing", hint=hint) from None
    except DamagedPemError as error:
        raise StoreError(f"{path} {error}", hint=hint) from None


def load_key_pair(
    directory: Path,
    names: tuple[str, str],
    request: CertRequest | None = None,
    issuer: x509.Certificate | None = None,
) -> CertKeyPair | None:
    """Load the key pair in a directory, or return None if the directory does not exist.

    Args:
        directory: The key pair's directory.
        names: The names of the certificate file and the key file.
        request: If given, the certificate must match this request.
        issuer: The expected issuer, or None for a CA.

    Raises:
        StoreError: The key pair is damaged.
    """
    hint, contents = restore_hint(directory, request), []
    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        if error.errno in (errno.ENOTDIR, errno.ELOOP):
            raise StoreError(f"{directory} is not a directory", hint=hint) from error
        with translate_os_errors("read", directory):
            raise
    try:
        for name in names:
            with translate_damage_errors(directory / name, hint):
                contents.append(read_private_file(directory / name, dir_fd=descriptor))
    finally:
        os.close(descriptor)
    with translate_damage_errors(directory / names[0], hint):
        certificate, chain = _parse_certificate_file(contents[0], request, issuer)
    with translate_damage_errors(directory / names[1], hint):
        key = parse_private_key(contents[1])
        if not is_key_for_certificate(key, certificate):
            raise DamagedPemError(f"does not match {names[0]} in the same directory")
    return CertKeyPair(certificate, key, chain)


def _parse_certificate_file(
    content: bytes, request: CertRequest | None, issuer: x509.Certificate | None
) -> tuple[x509.Certificate, tuple[x509.Certificate, ...]]:
    """Return the certificate and its chain. Raise DamagedPemError unless they match ``request`` and ``issuer``."""
    certificate, *chain = parse_chain(content)
    problems = find_certificate_mismatches(request, certificate, issuer) if request else ()
    if len(chain) > 1 or any(issuer is None or not has_same_subject_and_key(link, issuer) for link in chain):
        problems += ("contains an additional certificate that does not belong to its CA",)
    if problems:
        raise DamagedPemError("; ".join(problems))
    return certificate, tuple(chain)
