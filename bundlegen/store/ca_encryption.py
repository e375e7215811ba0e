"""Encryption of the CA keys in an existing store."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from bundlegen.errors import StoreError, UsageError
from bundlegen.pki.authority import Authority
from bundlegen.store import generated_ca
from bundlegen.store.authorities import EXTERNAL_CA_FILE
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.generated_ca import KEY_FILE
from bundlegen.store.history_file import load_history, record_encrypted_ca_key
from bundlegen.store.passphrases import get_passphrases
from bundlegen.store.private_files import STORE_JSON, replace_private_file
from bundlegen.store.store import Store
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import mark_command


class EncryptionResult(NamedTuple):
    """The outcome of encrypting a store's CA keys.

    Attributes:
        encrypted: The key files that now have the new passphrase.
        skipped: The key files of retired CAs that keep an earlier passphrase, because it was not given.
        latest_change: The latest change of the cluster, if any.
        is_passphrase_unchanged: Whether the keys of the active CAs already had the new passphrase.
    """

    encrypted: tuple[Path, ...]
    skipped: tuple[Path, ...]
    latest_change: HistoryEntry | None
    is_passphrase_unchanged: bool


def encrypt_ca_keys(pki: Path, name: str) -> EncryptionResult:
    """Encrypt the key of every CA in the store of the cluster ``name`` with a new passphrase.

    Each file is replaced atomically, and only after all passphrases have been checked. After a crash, the same command
    completes the work.

    Raises:
        StoreError: The store is missing or damaged, or the current passphrase is wrong.
        UsageError: The store has no CA key, or the new passphrase is unusable.
    """
    if not os.path.lexists(pki / name / STORE_JSON):
        raise StoreError(
            f"there is no store in {pki / name}",
            hint="use --pki to select the directory that contains it; for a new cluster, run: "
            f"{Command('build', SPEC, '--encrypt-ca-key')}",
        )
    with Store.open(pki, name) as store:
        history = load_history(store.path)
        cas = _load_generated_cas(store.path)
        keys = {
            directory: ca.key
            for directory, ca in cas.items()
            if not ca.is_encrypted or history.latest is None or ca.fingerprint in history.latest.cas
        }
        if get_passphrases().first_line_has_opened_key:
            # A repeated command keeps the passphrase, although the old one on the second line no longer opens a key.
            passphrase = get_passphrases().choose_new(lambda _passphrase: True)
        else:
            passphrase = generated_ca.choose_new_passphrase(store.path)
        is_unchanged = bool(keys) and all(
            cas[directory].is_encrypted and generated_ca.decrypt_ca_key(directory)[1] == passphrase
            for directory in keys
        )
        # A retired CA is often one whose passphrase was lost, so it must not block the others.
        for directory in cas.keys() - keys.keys():
            with suppress(StoreError):
                keys[directory], _ = generated_ca.decrypt_ca_key(directory, may_prompt=False)
        contents = {
            directory / KEY_FILE: generated_ca.serialize_ca(cas[directory].certificate, key, passphrase)[KEY_FILE]
            for directory, key in sorted(keys.items())
        }
        record_encrypted_ca_key(store.path, history)
        for path, content in contents.items():
            replace_private_file(path, content)
    skipped = tuple(directory / KEY_FILE for directory in cas if directory not in keys)
    return EncryptionResult(tuple(contents), skipped, history.latest, is_unchanged)


def _load_generated_cas(store: Path) -> dict[Path, Authority]:
    """Return the CAs whose keys are in the store, by directory. Raise UsageError if there are none."""
    cas = {}
    for directory in generated_ca.list_ca_dirs(store):
        if not os.path.lexists(directory / EXTERNAL_CA_FILE) and (ca := generated_ca.load_generated_ca(directory)):
            cas[directory] = ca
    if not cas:
        raise UsageError(
            f"{store} contains no CA key, because the cluster uses an external CA",
            hint="encrypt the file in pki.ca.key instead: "
            + mark_command("openssl pkey -aes256 -in ca.key -out ca-encrypted.key"),
        )
    return cas
