"""The files of the CAs that bundlegen generated, whose keys may be encrypted with a passphrase."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki import entropy
from bundlegen.pki.authority import Authority
from bundlegen.pki.issuance import PrivateKey, certificate_pem, key_pem
from bundlegen.pki.key_encryption import decrypt_key, encrypt_key, require_intact_key
from bundlegen.pki.validation import is_key_for_certificate, parse_certificate
from bundlegen.store import external_ca, key_pairs
from bundlegen.store.passphrases import get_passphrases, require_secret_passphrase
from bundlegen.store.private_files import read_private_file, require_private_dir

if TYPE_CHECKING:
    from bundlegen.spec.model import Pki
    from bundlegen.spec.sections import CaFiles

CERTIFICATE_FILE, KEY_FILE = key_pairs.CA_FILES
_CA_DIR_PATTERN: Final = re.compile(rf"{key_pairs.CA_DIR}(?:-([1-9][0-9]{{0,6}}))?", re.ASCII)
_ENCRYPTED_KEY_LABEL: Final = b"ENCRYPTED PRIVATE KEY"


def list_ca_dirs(store: Path) -> list[Path]:
    """Return the directories of a store's CAs, newest first. The store need not exist."""
    matches = (_CA_DIR_PATTERN.fullmatch(path.name) for path in store.glob(f"{key_pairs.CA_DIR}*"))
    numbered = sorted((int(match[1] or 0), match[0]) for match in matches if match)
    return [store / name for _, name in reversed(numbered)]


def find_encrypted_ca_dir(store: Path) -> Path | None:
    """Return the directory of the newest CA whose key is encrypted, or None."""
    return next((directory for directory in list_ca_dirs(store) if _read_encrypted_key(directory)), None)


def load_generated_ca(directory: Path) -> Authority | None:
    """Load the CA in ``directory`` without decrypting its key. Return None if the directory does not exist.

    Raises:
        StoreError: A file is damaged or missing.
    """
    content = _read_encrypted_key(directory)
    if not content:
        pair = key_pairs.load_key_pair(directory, key_pairs.CA_FILES)
        return None if pair is None else make_generated_ca(pair.certificate, pair.key)

    require_private_dir(directory)
    hint = key_pairs.restore_hint(directory, None)
    with key_pairs.translate_damage_errors(directory / CERTIFICATE_FILE, hint):
        certificate = parse_certificate(read_private_file(directory / CERTIFICATE_FILE))
    with key_pairs.translate_damage_errors(directory / KEY_FILE, hint):
        require_intact_key(content, certificate)

    def load_key() -> PrivateKey:
        key, _ = decrypt_ca_key(directory)
        if not is_key_for_certificate(key, certificate):
            message = f"{directory / KEY_FILE} does not match {CERTIFICATE_FILE} in the same directory"
            raise StoreError(message, hint=hint)
        return key

    return Authority(certificate, load_key, is_encrypted=True)


def make_generated_ca(certificate: x509.Certificate, key: PrivateKey, *, is_encrypted: bool = False) -> Authority:
    """Return a generated CA whose key is already in memory."""
    return Authority(certificate, lambda: key, is_encrypted=is_encrypted)


def decrypt_ca_key(directory: Path, *, may_prompt: bool = True) -> tuple[PrivateKey, bytes]:
    """Return the encrypted key in ``directory`` and its passphrase. Raise StoreError without the right passphrase."""
    path = directory / KEY_FILE
    return get_passphrases().decrypt(path, read_private_file(path), decrypt_key, may_prompt=may_prompt)


def choose_new_passphrase(store: Path, external_cas: Sequence[CaFiles] = ()) -> bytes:
    """Return the user's new passphrase. A passphrase file may also list those of the store's and these external CAs."""

    def opens_existing_key(passphrase: bytes) -> bool:
        keys = filter(None, map(_read_encrypted_key, list_ca_dirs(store)))
        return any(decrypt_key(content, passphrase) for content in keys) or any(
            external_ca.is_opened_by(files, passphrase) for files in external_cas
        )

    return get_passphrases().choose_new(opens_existing_key)


def select_new_ca_passphrase(store: Path, pki: Pki) -> bytes | None:
    """Return the passphrase for the key of a new CA, or None if nothing calls for one.

    Unless the user asks for a new passphrase, the current one is used. Decrypting a key with it rules out a typo.
    """
    directory = find_encrypted_ca_dir(store)
    if get_passphrases().encrypts_new_key or (pki.encrypt_ca_key and directory is None):
        return choose_new_passphrase(store, pki.all_ca_files)
    return None if directory is None else require_secret_passphrase(directory / KEY_FILE, decrypt_ca_key(directory)[1])


def serialize_ca(certificate: x509.Certificate, key: PrivateKey, passphrase: bytes | None) -> dict[str, bytes]:
    """Return the content of a CA's files by name, with the key encrypted if there is a passphrase."""
    if passphrase is None:
        return {CERTIFICATE_FILE: certificate_pem(certificate), KEY_FILE: key_pem(key)}

    content = encrypt_key(key, certificate, passphrase, salt=entropy.generate_nonce(), iv=entropy.generate_nonce())
    # This file becomes the only copy of the key, so prove that it can be read back.
    decrypted = decrypt_key(content, passphrase)
    if decrypted is None or not is_key_for_certificate(decrypted, certificate):
        raise StoreError("cannot encrypt the CA key with this passphrase", hint="choose a shorter passphrase")
    return {CERTIFICATE_FILE: certificate_pem(certificate), KEY_FILE: content}


def _read_encrypted_key(directory: Path) -> bytes:
    """Return the content of the key file if it is encrypted. Problems with the file are left to the key pair loader."""
    try:
        content = read_private_file(directory / KEY_FILE)
    except (FileNotFoundError, StoreError):
        return b""
    return content if _ENCRYPTED_KEY_LABEL in content else b""
