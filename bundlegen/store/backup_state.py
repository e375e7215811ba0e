"""The state of a store, and the notes in ``backups/`` of the states that have been backed up.

A state is a digest of the files' names and contents, so it is the same in every clone. Each backup adds a note with a
name of its own, ``STATE-RANDOM``, so the notes of two workstations never conflict in Git.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Final

from bundlegen.errors import BundlegenError, StoreError
from bundlegen.pki import entropy
from bundlegen.store import key_pairs
from bundlegen.store.backup_format import MAX_BYTES, make_size_error
from bundlegen.store.private_files import STORE_JSON, StagedFiles, translate_os_errors
from bundlegen.store.storage_states import normalize_text
from bundlegen.system.files import FileTooLargeError, read_small_file
from bundlegen.system.invocation import format_backup_command
from bundlegen.system.prose import mark_command

NOTES_DIR: Final = "backups"
_STATE_DIGITS: Final = 32


def read_store_files(store: Path) -> dict[str, bytes]:
    """Return the files of a store by their paths in it, without the notes and what a killed run has left.

    Raises:
        ConflictError: A file cannot be read, or the store is too large.
    """
    files, room = {}, MAX_BYTES
    for path in _walk_files(store):
        with translate_os_errors("read", path):
            try:
                content = read_small_file(path, room)
            except FileTooLargeError:
                raise make_size_error(store) from None
        files[str(path.relative_to(store))] = content
        room -= len(content)
    return files


def _walk_files(store: Path) -> Iterator[Path]:
    skipped = {store / name for name in (NOTES_DIR, StagedFiles.STAGING_DIR, key_pairs.LOCK_FILE)}
    pending = [store]
    while pending:
        directory = pending.pop()
        with translate_os_errors("read", directory):
            paths = sorted(directory.iterdir())
        for path in paths:
            if path in skipped or path.match(".*.new"):
                continue
            if not path.is_dir():
                yield path
            elif path.is_symlink():
                raise StoreError(f"{path} is a symbolic link", hint="replace the link with the directory itself")
            else:
                pending.append(path)


def select_contents(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return what is the same in every copy of a store: no notes, no hidden files and no line ends of Windows."""
    return {
        name: normalize_text(content)
        for name, content in files.items()
        if not name.startswith(f"{NOTES_DIR}/") and "/." not in f"/{name}"
    }


def compute_state(files: Mapping[str, bytes]) -> str:
    """Return the state of the store that consists of ``files``."""
    digest = sha256()
    for name, content in sorted(select_contents(files).items()):
        digest.update(os.fsencode(name) + b"\0" + sha256(content).digest())
    return digest.hexdigest()[:_STATE_DIGITS]


def make_note(files: Mapping[str, bytes], time: str) -> tuple[str, bytes]:
    """Return the path in the store and the content of the note for a new backup of ``files``."""
    name = f"{NOTES_DIR}/{compute_state(files)}-{entropy.generate_token()}"
    return name, f"This state of the store was backed up at {time}.\n".encode()


def has_current_backup(store: Path) -> bool:
    """Return whether a store has been backed up as it is now. Raise ConflictError if it cannot be read."""
    return any((store / NOTES_DIR).glob(f"{compute_state(read_store_files(store))}-*"))


def get_backup_reminder(store: Path) -> str | None:
    """Return the reminder that a store has changed since its last backup, or None.

    There is none where ``bundlegen backup`` could not clear it: in a copy of only the history or the public key, and in
    a store that is read-only or unreadable. This raises no error, and writes nothing.

    Args:
        store: The directory of one cluster's store.
    """
    try:
        if not (store / STORE_JSON).is_file() or not os.access(store, os.W_OK) or has_current_backup(store):
            return None
        problem = "has changed since its last backup" if (store / NOTES_DIR).is_dir() else "has no recorded backup"
    except (BundlegenError, OSError):
        return None
    return f"{store} {problem}; run: {mark_command(format_backup_command(store.name))}"
