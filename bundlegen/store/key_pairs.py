"""The places in a store and what is found there: every pair is checked against what was asked for before it is used."""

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
from bundlegen.pki.issuance import CertKeyPair, fingerprint, request_digest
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

LOCK_FILE: Final = ".lock"
CA_DIR: Final = "ca"
HOSTS_DIR: Final = "hosts"
CA_FILES: Final = ("ca.crt", "ca.key")
LEAF_FILES: Final = ("tls.crt", "tls.key")
_DIGITS: Final = 16  # of the request's digest in a folder's name: plenty, as a host has few of each certificate
_SHOWN: Final = 5


def raise_store_errors(damage: Sequence[StoreError]) -> None:
    """Raises one StoreError for everything that is wrong with a store; none where nothing is."""
    if damage:
        more = [f"and {len(damage) - _SHOWN} more"] if len(damage) > _SHOWN else []
        hints = dict.fromkeys(error.hint for error in damage[:_SHOWN] if error.hint)
        raise StoreError("; ".join([*(error.message for error in damage[:_SHOWN]), *more]), hint="; ".join(hints))


@contextmanager
def collect_store_errors(damage: list[StoreError]) -> Iterator[None]:
    """Adds a StoreError to ``damage``, so that others are found too."""
    try:
        yield
    except StoreError as error:
        damage.append(error)


def find_enclosing_store(path: Path) -> Path | None:
    """The store that the file or folder at ``path`` is or would be in, links followed; None if it is in none."""
    real = path.resolve()
    for folder in (real, *real.parents):
        if (folder / LEDGER_FILE).is_file() or ((folder / STORE_JSON).is_file() and (folder / HOSTS_DIR).is_dir()):
            return folder
    return None


def leaf_dir(store: Path, request: CertRequest, issuer: x509.Certificate) -> Path:
    """Where the pair for this request is: its name tells it from every other request of the host."""
    return leaf_dir_for_digest(store, str(request.host), request.name, request_digest(request, fingerprint(issuer)))


def leaf_dir_for_digest(store: Path, host: str, name: str, digest: str) -> Path:
    """The same where only the digest of the request is at hand."""
    return store / HOSTS_DIR / host / f"{name}-{digest[:_DIGITS]}"


def serialize_key_pair(pair: CertKeyPair, names: tuple[str, str]) -> dict[str, bytes]:
    """A pair as the two files that a store keeps of it."""
    return dict(zip(names, (pair.certificate_pem, pair.key_pem), strict=True))


def has_leaf_certificates(store: Path) -> bool:
    """Whether anything was issued for a host."""
    with translate_os_errors("read", store / HOSTS_DIR):
        try:
            return any(any(host.iterdir()) for host in (store / HOSTS_DIR).iterdir() if host.is_dir())
        except FileNotFoundError:
            return False


def load_leaf_pairs(
    store: Path, requests: Sequence[CertRequest], issuer: x509.Certificate, damage: list[StoreError]
) -> dict[CertRequest, CertKeyPair]:
    """The pairs the store has for these requests. What is wrong with any of them is added to ``damage``."""
    found = {}
    for place in sorted({store / HOSTS_DIR, *(store / HOSTS_DIR / str(request.host) for request in requests)}):
        if os.path.lexists(place):
            require_private_dir(place)
    for request in requests:
        with collect_store_errors(damage):
            pair = load_key_pair(leaf_dir(store, request, issuer), LEAF_FILES, request, issuer)
            if pair is not None:
                found[request] = pair
    return found


def restore_hint(folder: Path, request: CertRequest | None) -> str:
    """What to do about a damaged pair; ``request`` None: about the CA."""
    if request is None:
        return f"restore {folder} from a backup: without its CA this cluster cannot be added to or renewed"
    renewing = f"bundlegen renew SPEC {request.host}"
    return f"restore {folder} from a backup, or move it out of the store and have a new one made: {renewing}"


@contextmanager
def translate_damage_errors(path: Path, hint: str) -> Iterator[None]:
    """Turns what is wrong with the file at ``path`` into a StoreError that names it, and says what to do."""
    try:
        yield
    except FileNotFoundError:
        raise StoreError(f"{path} is missing", hint=hint) from None
    except DamagedPemError as error:
        raise StoreError(f"{path} {error}", hint=hint) from None


def load_key_pair(
    folder: Path,
    names: tuple[str, str],
    request: CertRequest | None = None,
    issuer: x509.Certificate | None = None,
) -> CertKeyPair | None:
    """The pair in ``folder``, checked against ``request``; None if there is none. Raises StoreError if it is
    damaged."""
    hint, contents = restore_hint(folder, request), []
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        if error.errno in (errno.ENOTDIR, errno.ELOOP):
            raise StoreError(f"{folder} is not a folder", hint=hint) from error
        with translate_os_errors("read", folder):
            raise
    try:
        for name in names:
            with translate_damage_errors(folder / name, hint):
                contents.append(read_private_file(folder / name, folder=descriptor))
    finally:
        os.close(descriptor)
    with translate_damage_errors(folder / names[0], hint):
        certificate, *chain = parse_chain(contents[0])
        wrong = find_certificate_mismatches(request, certificate, issuer) if request else ()
        if len(chain) > 1 or any(issuer is None or not has_same_subject_and_key(each, issuer) for each in chain):
            wrong += ("is followed by a certificate that is not its CA's",)
        if wrong:
            raise DamagedPemError("; ".join(wrong))
    with translate_damage_errors(folder / names[1], hint):
        key = parse_private_key(contents[1])
        if not is_key_for_certificate(key, certificate):
            raise DamagedPemError(f"is not the key of {names[0]} beside it")
    return CertKeyPair(certificate, key, tuple(chain))
