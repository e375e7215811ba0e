"""The copies of external CA certificates in a store's ``external/`` directory. They contain no keys.

A copy identifies the CA in an encrypted file without the passphrase, and preserves a certificate that the user later
overwrites with a renewed one. It is named after the checksum of the encrypted files, or else after its fingerprint.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from cryptography import x509

from bundlegen.pki.authority import Authority
from bundlegen.pki.issuance import fingerprint
from bundlegen.pki.validation import parse_certificate
from bundlegen.store import key_pairs
from bundlegen.store.private_files import make_private_dir, read_private_file, replace_private_file

COPIES_DIR: Final = "external"


def save_copy(store: Path, ca: Authority) -> None:
    """Keep a copy of an external CA's certificate, unless there is one. The caller must hold the store's lock."""
    path = store / COPIES_DIR / f"{ca.files_digest or ca.fingerprint}.crt"
    if not path.exists():
        make_private_dir(path.parent)
        replace_private_file(path, ca.certificate_pem)


def load_copy_for_files(store: Path, files_digest: str) -> x509.Certificate | None:
    """Return the certificate that an earlier build found in the encrypted files with this checksum, or None."""
    path = store / COPIES_DIR / f"{files_digest}.crt"
    return _read_copy(path) if path.exists() else None


def find_copy(store: Path, ca_fingerprint: str) -> Path | None:
    """Return the path of a copy of the certificate with this fingerprint, or None."""
    paths = sorted((store / COPIES_DIR).glob("*.crt"))
    return next((path for path in paths if fingerprint(_read_copy(path)) == ca_fingerprint), None)


def _read_copy(path: Path) -> x509.Certificate:
    with key_pairs.translate_damage_errors(path, "restore it from a backup, or delete it, because it is only a copy"):
        return parse_certificate(read_private_file(path))
