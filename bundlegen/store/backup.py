"""The writing of a backup, which replaces an earlier one only if nothing in that is lost."""

from __future__ import annotations

import glob
import json
import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Final

from bundlegen import __version__, layout
from bundlegen.errors import BundlegenError, ConflictError, OutputError, StoreError, UsageError
from bundlegen.spec.load import LoadedSpec
from bundlegen.spec.spec_file import find_allowed_signers_file
from bundlegen.store import backup_format, backup_state, generated_ca, history_file, key_pairs, store_json
from bundlegen.store.authorities import EXTERNAL_CA_FILE
from bundlegen.store.backup_format import Backup, BackupIndex
from bundlegen.store.discovery import has_enrollments, is_store
from bundlegen.store.ledger import split_json_lines
from bundlegen.store.passphrases import Passphrases
from bundlegen.store.private_files import (
    STORE_JSON,
    hold_lock,
    make_private_dir,
    private_umask,
    replace_private_file,
    require_private_dir,
    sync_filesystem,
    write_all,
)
from bundlegen.system import clock
from bundlegen.system.files import (
    MAX_KEY_FILE_BYTES,
    UNFINISHED_PREFIX,
    read_small_file,
    rename_without_replacing,
    translate_write_errors,
)
from bundlegen.system.text import format_timestamp

_DERIVED_FILES: Final = (layout.STORE_PUBLIC_KEY, "makeself-stub")
"""The files of a store that a build rewrites, and that hold nothing of their own."""
_RELOCATED_DIR: Final = "relocated"
_KEEP_HINT: Final = "keep that file, and give the new backup another name"


def collect_backup(spec: LoadedSpec, pki: Path) -> Backup:
    """Read what the backup of a cluster consists of.

    Raises:
        ConflictError: The store is missing, in use, damaged, or still encrypted by another tool.
    """
    store = pki / spec.cluster.name
    if not is_store(store) and not has_enrollments(store):
        raise StoreError(f"there is no store in {store}", hint="use --pki to select the directory that contains it")
    require_private_dir(store)
    # No build can alter a read-only store, and it cannot be locked.
    with hold_lock(store / key_pairs.LOCK_FILE) if os.access(store, os.W_OK) else nullcontext():
        # A backup that cannot bring the cluster's CA or history back would give false confidence.
        history_file.load_history_or_inherit(store)
        store_json.load_store_info(store / STORE_JSON, store.name)
        for directory in generated_ca.list_ca_dirs(store)[:1]:
            if not os.path.lexists(directory / EXTERNAL_CA_FILE):
                generated_ca.load_generated_ca(directory)
        store_files = backup_state.read_store_files(store)
    created = format_timestamp(clock.now())
    note, text = backup_state.make_note(store_files, created)
    site_files, relocated, unreadable = _read_site_files(spec)
    index = BackupIndex(
        cluster=store.name,
        created=created,
        bundlegen=__version__,
        spec=next(iter(site_files)),
        relocated=relocated,
        omitted=[*unreadable, *_list_omissions(spec, store)],
    )
    return Backup(index, {**store_files, note: text}, site_files)


def _read_site_files(spec: LoadedSpec) -> tuple[dict[str, bytes], dict[str, str], list[str]]:
    """Read the specification, its allowed signers and its external CAs, in that order.

    Returns:
        The contents by their names in the archive, the original paths of the relocated files, and a description of each
        file that cannot be read.
    """
    directory = _normalize(spec.path.parent)
    root = Path.cwd() if directory.is_relative_to(Path.cwd()) else directory
    ca_paths = [Path(name) for ca in spec.cluster.pki.all_ca_files for name in (ca.certificate, ca.key) if name]
    files: dict[str, bytes] = {}
    relocated: dict[str, str] = {}
    unreadable = []
    for path in dict.fromkeys(filter(None, (spec.path, find_allowed_signers_file(spec.path), *ca_paths))):
        try:
            content = read_small_file(path, 16 * MAX_KEY_FILE_BYTES)
        except OSError as error:
            if path == spec.path:
                raise
            unreadable.append(f"{path} ({str(error.strerror).lower()})")
            continue
        name = os.path.relpath(_normalize(path), root)
        if name.startswith(("../", f"pki/{spec.cluster.name}/")) or name == backup_format.INDEX_FILE:
            name = f"{_RELOCATED_DIR}/{spec.cluster.name}/{len(relocated) + 1}/{path.name}"
            relocated[name] = str(_normalize(path))
        files[name] = content
    return files, relocated, unreadable


def _normalize(path: Path) -> Path:
    return Path(os.path.normpath(path.absolute()))


def _list_omissions(spec: LoadedSpec, store: Path) -> Iterator[str]:
    """Yield what else the next change needs."""
    cluster = spec.cluster
    if cluster.binaries is not None or cluster.images:
        yield "the downloaded binaries and images"
    if cluster.trust is not None:
        yield f"the signing key of {cluster.trust.signer}"
    if cluster.pki.all_ca_files:
        yield "any passphrase of the external CA"
    if generated_ca.find_encrypted_ca_dir(store):
        yield "the CA key's passphrase"


def write_backup(path: Path, backup: Backup, store: Path, passphrases: Passphrases) -> None:
    """Write a backup to ``path``. The file appears only after it has been read back and decrypted.

    Raises:
        UsageError: ``path`` is unsuitable, or there is no usable passphrase.
        ConflictError: ``path`` exists, and is not an earlier backup of this store with this passphrase.
        OutputError: The file cannot be written.
    """
    target = Path(os.path.realpath(path))
    if target.is_dir():
        example = path / f"{store.name}.backup"
        raise UsageError(f"{path} is a directory", hint=f"name the file to write, such as {example}")
    if target.is_relative_to(store.resolve()):
        raise UsageError(f"{path} is inside the store", hint="name a file in another directory")
    previous = None
    if os.path.lexists(target):
        previous, passphrase = _open_replaceable_backup(path, backup, store, passphrases)
    else:
        passphrase = passphrases.choose_new()
    content = backup_format.encrypt_backup(backup, passphrase)
    prefix = f"{UNFINISHED_PREFIX}{target.name[:100]}-"
    with translate_write_errors(path, "for the backup"):
        for leftover in target.parent.glob(f"{glob.escape(prefix)}????????"):
            with suppress(OSError):
                leftover.unlink()
        descriptor, name = tempfile.mkstemp(prefix=prefix, dir=target.parent)
        staged = Path(name)
        try:
            _flush_to_disk(descriptor, content)
            if not _has_contents(staged, backup, passphrase):
                raise OutputError(f"cannot write {path}: the disk returns other data", hint="choose another disk")
            if previous is None:
                rename_without_replacing(staged, target)
            elif read_small_file(target, backup_format.MAX_BYTES) == previous:
                staged.replace(target)
            else:
                raise ConflictError(f"{path} has changed meanwhile, and was not replaced", hint="run the command again")
        finally:
            staged.unlink(missing_ok=True)
        sync_filesystem(target.parent)


def _flush_to_disk(descriptor: int, content: bytes) -> None:
    """Write and close a file, and drop it from the page cache, so that the next read reaches the disk."""
    try:
        write_all(descriptor, content)
        os.fsync(descriptor)
        if hasattr(os, "posix_fadvise"):  # macOS lacks it.
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(descriptor)


def _has_contents(path: Path, backup: Backup, passphrase: bytes) -> bool:
    with suppress(BundlegenError):
        archive = backup_format.decrypt_archive(backup_format.read_backup_file(path), passphrase)
        return archive is not None and backup_format.unpack_archive(path, archive) == backup
    return False


def _open_replaceable_backup(path: Path, new: Backup, store: Path, passphrases: Passphrases) -> tuple[bytes, bytes]:
    """Return the content and the passphrase of the file ``path``. Raise ConflictError unless ``new`` may replace it."""
    try:
        content = backup_format.read_backup_file(path)
        archive, passphrase = passphrases.decrypt(path, content, backup_format.decrypt_archive)
        old = backup_format.unpack_archive(path, archive)
    except BundlegenError as error:
        hint = f"{error.hint}; or {_KEEP_HINT}" if isinstance(error, StoreError) else _KEEP_HINT
        raise ConflictError(f"cannot replace an existing file: {error.message}", hint=hint) from error
    old_files, new_files = map(backup_state.select_contents, (old.store_files, new.store_files))
    if old.index.cluster != new.index.cluster or _identify(old_files) not in (None, _identify(new_files)):
        raise ConflictError(
            f"{path} is the backup of another store, for the cluster {old.index.cluster}, and was not replaced",
            hint=_KEEP_HINT,
        )
    # Only a store that has the old backup's note is known to have changed a passphrase after it, and not before.
    notes = [name for name in old.store_files if name.startswith(f"{backup_state.NOTES_DIR}/")]
    is_descendant = any(os.path.lexists(store / name) for name in notes)
    if lost := next(_list_lost_files(old_files, new_files, store, is_descendant=is_descendant), None):
        raise ConflictError(
            f"{path} has a version of {lost} that {store} lacks, and was not replaced: the store is older than that "
            f"backup of {old.index.created}, or has forked or been damaged since",
            hint=_KEEP_HINT,
        )
    return content, passphrase


def _identify(files: Mapping[str, bytes]) -> str | None:
    """Return the random token of a store, which it gets with its first change."""
    return str(json.loads(files[STORE_JSON]).get("initialClusterToken")) if STORE_JSON in files else None


def _list_lost_files(
    old: Mapping[str, bytes], new: Mapping[str, bytes], store: Path, *, is_descendant: bool
) -> Iterator[str]:
    """Yield the files of an earlier backup that have anything that the store no longer has."""
    for name, content in old.items():
        if new.get(name) == content or name in _DERIVED_FILES:
            continue
        if name not in new:
            yield name
        elif name.endswith(".jsonl"):
            if not {*split_json_lines(content)} <= {*split_json_lines(new[name]), b""}:
                yield name
        elif is_descendant and name.endswith(f"/{generated_ca.KEY_FILE}"):
            # A new passphrase rewrites the file. This raises an error unless it still has the certificate's key.
            generated_ca.load_generated_ca((store / name).parent)
        else:
            yield name


def note_backup(store: Path, backup: Backup) -> None:
    """Note in a store that ``backup`` was written. No other run writes the same file, so this needs no lock.

    Raises:
        BundlegenError: The store is not writable, or its disk is full.
    """
    with private_umask():
        make_private_dir(store / backup_state.NOTES_DIR)
        for name, content in backup.store_files.items():
            if name.startswith(f"{backup_state.NOTES_DIR}/"):
                replace_private_file(store / name, content)
