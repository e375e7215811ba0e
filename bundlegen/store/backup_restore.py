"""The restoration of a backup, which overwrites nothing. After a kill, the same command completes it."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.store import backup_format, backup_state, key_pairs
from bundlegen.store.backup_format import Backup
from bundlegen.store.passphrases import Passphrases
from bundlegen.store.private_files import (
    PRIVATE_DIR_MODE,
    hold_lock,
    private_umask,
    require_private_dir,
    require_secure_pki_root,
    sync_filesystem,
)
from bundlegen.store.storage_states import normalize_text
from bundlegen.system import git
from bundlegen.system.files import UNFINISHED_PREFIX, read_small_file, rename_without_replacing, translate_write_errors

_CONFLICT_HINT: Final = "run the command in an empty directory, and then compare the two"
_FILES_OF_A_CLONE: Final = frozenset({layout.STORE_PUBLIC_KEY, git.IGNORE_FILE})
"""What Git may have of a store that it ignores."""


def restore_backup(path: Path, pki: Path, passphrases: Passphrases) -> Backup:
    """Write the store in the backup ``path`` into ``pki``, and its other files into the working directory.

    Raises:
        VerificationError: The backup is damaged.
        ConflictError: The passphrase is wrong, or a file exists with other content.
        OutputError: A file cannot be written.
    """
    archive, _ = passphrases.decrypt(path, backup_format.read_backup_file(path), backup_format.decrypt_archive)
    backup = backup_format.unpack_archive(path, archive)
    store = pki / backup.index.cluster
    missing = [name for name, content in backup.site_files.items() if not _is_present(name, content)]
    has_store = _is_store_present(store, backup.store_files)
    with private_umask(), translate_write_errors(store, "to restore the backup in"):
        pki.mkdir(mode=PRIVATE_DIR_MODE, parents=True, exist_ok=True)
        require_secure_pki_root(pki)
        staging = pki / f"{UNFINISHED_PREFIX}{store.name}"
        staging.mkdir(exist_ok=True)
        require_private_dir(staging)
        with hold_lock(staging / key_pairs.LOCK_FILE):
            try:
                # A killed run leaves keys here.
                (staging / git.IGNORE_FILE).write_bytes(git.IGNORE_EVERYTHING)
                for name, content in backup.site_files.items():
                    # An earlier run may have been killed after it had linked the file.
                    _name_staged_file(Path(name)).unlink(missing_ok=True)
                    if name in missing:
                        _add_site_file(Path(name), content)
                if not has_store:
                    _add_store(store, backup.store_files, staging / "store")
            finally:
                shutil.rmtree(staging, ignore_errors=True)
        sync_filesystem(pki)
    return backup


def _is_present(name: str, content: bytes) -> bool:
    """Return whether a file exists with this content. Raise ConflictError if it has another."""
    if not os.path.lexists(name):
        return False
    with suppress(OSError):
        if normalize_text(read_small_file(Path(name), 2 * len(content) + 3)) == normalize_text(content):
            return True
    raise ConflictError(f"{name} exists and differs from the backup; nothing was written", hint=_CONFLICT_HINT)


def _is_store_present(store: Path, files: Mapping[str, bytes]) -> bool:
    """Return whether the store exists with these files. Raise ConflictError if there is anything else in its place."""
    if not os.path.lexists(store):
        return False
    existing = backup_state.select_contents(backup_state.read_store_files(store))
    expected = backup_state.select_contents(files)
    if existing == expected:
        return True
    is_clone = not store.is_symlink() and {path.name for path in store.iterdir()} <= _FILES_OF_A_CLONE
    if is_clone and existing.items() <= expected.items():
        return False
    raise ConflictError(f"{store} exists and differs from the backup; nothing was written", hint=_CONFLICT_HINT)


def _name_staged_file(path: Path) -> Path:
    return path.with_name(f"{UNFINISHED_PREFIX}{path.name}")


def _add_site_file(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    staged = _name_staged_file(path)
    try:
        staged.write_bytes(content)
        sync_filesystem(path.parent)
        rename_without_replacing(staged, path)
    finally:
        staged.unlink(missing_ok=True)
    sync_filesystem(path.parent)


def _add_store(store: Path, files: Mapping[str, bytes], staged: Path) -> None:
    """Write a store to ``staged``, and move it into place in one step."""
    shutil.rmtree(staged, ignore_errors=True)
    staged.mkdir()
    for name, content in files.items():
        (staged / name).parent.mkdir(parents=True, exist_ok=True)
        (staged / name).write_bytes(content)
    with suppress(FileNotFoundError):
        (staged / git.IGNORE_FILE).write_bytes((store / git.IGNORE_FILE).read_bytes())
    sync_filesystem(staged)
    # The staged store has the same files. A rename replaces only an empty directory.
    for name in _FILES_OF_A_CLONE:
        (store / name).unlink(missing_ok=True)
    staged.rename(store)
