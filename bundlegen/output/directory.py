"""Atomic creation, replacement and removal of change directories.

A change is written to a staging directory next to its destination and then renamed, so that it is either complete or
absent. Only a destination that has other files too is updated one file at a time.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from itertools import chain
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import ConflictError, UsageError
from bundlegen.output.ownership import Inventory, make_obstacle_error
from bundlegen.pki import entropy
from bundlegen.store import key_pairs
from bundlegen.system import git
from bundlegen.system.files import UNFINISHED_PREFIX, file_sha256, open_regular_file, translate_write_errors

_AT_FDCWD: Final = -100
_RENAME_EXCHANGE: Final = 2
_CHECK_DIGITS: Final = 8
_HEAD_BYTES: Final = 1 << 14
_CHANGE_NAME_IN_HEAD: Final = re.compile(rb'(?:"change": ?"|\nlabel="etcd [^ ]+, )([0-9a-z-]+)[":]')
"""The name of the change in a record, or in the label of a bundle, as every release has written it."""


class StagingDirectory:
    """A private directory that is filled and then published. The store's lock keeps other builds out.

    Attributes:
        destination: The path that the directory gets when it is published.
        path: The temporary path of the directory.
        checksums: The SHA-256 of each file written so far, by name.
    """

    def __init__(self, destination: Path, path: Path) -> None:
        self.destination = destination
        self.path = path
        self.checksums: dict[str, str] = {}

    def write(self, name: str, blocks: Iterable[bytes], mode: int = layout.MODE_PLAIN) -> tuple[int, str]:
        """Write the file ``name`` with exactly ``mode``, and return its size and SHA-256.

        Raises:
            OutputError: The file could not be written.
        """
        path, digest, size = self.path / name, sha256(), 0
        with translate_write_errors(self.destination / name):
            path.parent.mkdir(parents=True, exist_ok=True)
            # Create the file exclusively and with a private mode, regardless of the umask.
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, layout.MODE_SECRET)
            with os.fdopen(descriptor, "wb") as stream:
                for block in blocks:
                    stream.write(block)
                    digest.update(block)
                    size += len(block)
                stream.flush()
                # FAT has no file modes and rejects some of them. On a USB drive, the mount options control access.
                with suppress(PermissionError):
                    os.fchmod(descriptor, mode)
                os.fsync(descriptor)
        self.checksums[name] = digest.hexdigest()
        return size, digest.hexdigest()

    def make_public(self) -> None:
        """Let every user list the directory, on the workstation and on a drive. Call this only if it has no secrets."""
        # FAT has no file modes and rejects some of them.
        with translate_write_errors(self.destination), suppress(PermissionError):
            self.path.chmod(layout.MODE_EXECUTABLE)

    @contextmanager
    def scratch_dir(self) -> Iterator[Path]:
        """Provide a private temporary directory on the same file system, and remove it afterward."""
        with translate_write_errors(self.destination.parent):
            path = _make_temporary_sibling(self.destination)
        try:
            yield path
        finally:
            shutil.rmtree(path, ignore_errors=True)

    def differs(self, inventory: Inventory) -> bool:
        """Return whether the destination lacks a staged file, or has it in another version."""
        return any(self._read_checksum(name, inventory) != checksum for name, checksum in self.checksums.items())

    def _read_checksum(self, name: str, inventory: Inventory) -> str:
        return inventory.written.get(name) or file_sha256(self.destination / name)

    def list_outdated(self, inventory: Inventory) -> list[str]:
        """Return the staged files that the destination lacks, or has in another version.

        Raises:
            ConflictError: Something that ``inventory`` does not list as written is in the way.
        """
        require_directory(self.destination)
        staged = dict(self.checksums)
        staged |= {name: checksum for name in layout.OPTIONAL_FILES if (checksum := file_sha256(self.path / name))}
        outdated = [name for name, checksum in staged.items() if self._read_checksum(name, inventory) != checksum]
        require_free_names(self.destination, outdated, inventory)
        return outdated

    def publish(self, inventory: Inventory) -> bool:
        """Put the staged files in place of those that ``inventory`` lists as written, and keep all others.

        Returns:
            False if the destination was up to date.

        Raises:
            ConflictError: Another file is in the way. Nothing was changed.
        """
        with translate_write_errors(self.destination):
            outdated = self.list_outdated(inventory)
            obsolete = [name for name in inventory.written if not (self.path / name).exists()]
            if not outdated and set(obsolete) <= set(layout.OPTIONAL_FILES):
                return False
            _sync_directory(self.path)
            if not os.path.lexists(self.destination):
                self.path.rename(self.destination)
            elif inventory.written and not inventory.foreign:
                _swap_paths(self.path, self.destination)
            else:
                # The old records go last, so that a repetition can still tell whose the remaining files are.
                _remove_files(self.destination, obsolete)
                for name in sorted(outdated, key=_sort_records_last):
                    (self.destination / name).parent.mkdir(parents=True, exist_ok=True)
                    (self.path / name).replace(self.destination / name)
                _sync_directory(self.destination)
            _sync_directory(self.destination.parent)
        return True


@contextmanager
def staging_directory(destination: Path) -> Iterator[StagingDirectory]:
    """Provide a staging directory for ``destination``, and remove it afterward unless it was published.

    Staging directories left behind by killed builds are removed first.

    Raises:
        OutputError: The directory could not be created.
    """
    with translate_write_errors(destination.parent):
        _create_cluster_output(destination.parent)
        _remove_temporary_dirs(destination.parent, lambda name: name == destination.name)
        path = _make_temporary_sibling(destination)
    try:
        yield StagingDirectory(destination, path)
    finally:
        with suppress(OSError):
            shutil.rmtree(path)
        _remove_unused_cluster_output(destination.parent)


def _create_cluster_output(cluster_output: Path) -> None:
    """Create a cluster's output directory if it is missing, and keep it out of Git.

    The rule goes into the parent directory, so that it covers later clusters too, unless that has other contents.
    """
    if cluster_output.is_dir() and any(cluster_output.iterdir()):
        return
    cluster_output.mkdir(parents=True, exist_ok=True)
    root = cluster_output.parent
    if not _is_ignored(root):
        is_shared = any(path != cluster_output for path in root.iterdir())
        ((cluster_output if is_shared else root) / git.IGNORE_FILE).write_bytes(git.IGNORE_EVERYTHING)


def _remove_unused_cluster_output(cluster_output: Path) -> None:
    """Undo ``_create_cluster_output`` if the directory has nothing else. Errors are ignored."""
    with suppress(OSError):
        _remove_unused_ignore_file(cluster_output)
        cluster_output.rmdir()
        _remove_unused_ignore_file(cluster_output.parent)


def _remove_unused_ignore_file(directory: Path) -> None:
    if [path.name for path in directory.iterdir()] == [git.IGNORE_FILE] and _is_ignored(directory):
        (directory / git.IGNORE_FILE).unlink()


def _is_ignored(directory: Path) -> bool:
    """Return whether ``directory`` has the ignore file that bundlegen writes."""
    return file_sha256(directory / git.IGNORE_FILE) == sha256(git.IGNORE_EVERYTHING).hexdigest()


def require_output_outside_store(destination: Path, pki: Path) -> None:
    """Raise UsageError if ``destination`` is inside a store, or if ``pki`` is inside the cluster's output directory."""
    # The last component is not resolved, because publishing refuses a symbolic link there.
    real_destination = destination.parent.resolve() / destination.name
    real_pki = pki.resolve()
    store = real_pki if real_destination.is_relative_to(real_pki) else key_pairs.find_enclosing_store(real_destination)
    if store is not None:
        raise UsageError(
            f"{destination} would be inside {store}, which contains private keys",
            hint="use --output to select a directory outside the PKI store",
        )
    if real_pki.is_relative_to(real_destination.parent):
        raise UsageError(
            f"{pki} is inside {destination.parent}, whose contents are copied to hosts",
            hint="use --pki and --output to keep the PKI store outside the output directory",
        )


def require_directory(destination: Path) -> None:
    """Raise ConflictError if something other than a directory is at ``destination``."""
    if destination.is_symlink() or (destination.exists() and not destination.is_dir()):
        raise ConflictError(f"{destination} exists and is not a directory", hint="move it away")


def require_free_names(directory: Path, names: Iterable[str], inventory: Inventory) -> None:
    """Raise ConflictError if writing one of ``names`` would replace a file that is not bundlegen's."""
    obstacles = []
    for name in names:
        parents = (directory / parent for parent in Path(name).parents if parent.parts)
        obstacles += [path for path in parents if path.is_symlink() or (path.exists() and not path.is_dir())]
        if name not in inventory.written and os.path.lexists(directory / name):
            obstacles.append(directory / name)
    if obstacles:
        raise make_obstacle_error(sorted(set(obstacles)))


def remove_unfinished_changes(cluster_output: Path) -> None:
    """Remove what killed builds of any change left, which includes private keys. The caller must lock the store."""
    _remove_temporary_dirs(cluster_output, layout.parse_change_number)


def remove_written_files(directory: Path, inventory: Inventory) -> None:
    """Remove what a build has written to ``directory``, and then that and its parent if they are empty.

    Raises:
        OutputError: A file could not be removed.
    """
    if not inventory.written:
        return
    with translate_write_errors(directory):
        if inventory.foreign:
            _remove_files(directory, inventory.written)
            return
        trash = _make_temporary_sibling(directory)
        directory.rename(trash / directory.name)
        _sync_directory(directory.parent)
    shutil.rmtree(trash, ignore_errors=True)
    _remove_unused_cluster_output(directory.parent)


def _sort_records_last(name: str) -> tuple[bool, bool]:
    return name == layout.CHECKSUMS_FILE, name == layout.RECORD_JSON


def _remove_files(directory: Path, names: Iterable[str]) -> None:
    for name in sorted(names, key=_sort_records_last):
        (directory / name).unlink()
        if "/" in name:
            with suppress(OSError):
                (directory / name).parent.rmdir()


def list_changes_since(cluster_output: Path, first_number: int) -> list[str]:
    """Return the names of the changes in ``cluster_output`` that are numbered ``first_number`` or higher, in order.

    A name proves nothing: ``2026-archive``, a renamed copy and the files that a withdrawal has kept are not changes.
    """
    if not cluster_output.is_dir():
        return []
    changes = []
    for path in cluster_output.iterdir():
        number = layout.parse_change_number(path.name)
        if number is not None and number >= first_number and _has_own_change(path):
            changes.append((number, path.name))
    return [name for _, name in sorted(changes)]


def _has_own_change(directory: Path) -> bool:
    """Return whether the record or a bundle in ``directory`` is that of the change that it is named after.

    Only the start of a file is read, because a record can have hundreds of megabytes.
    """
    for path in chain([directory / layout.RECORD_JSON], directory.glob(f"*{layout.BUNDLE_SUFFIX}")):
        try:
            with open_regular_file(path) as stream:
                match = _CHANGE_NAME_IN_HEAD.search(stream.read(_HEAD_BYTES))
        except PermissionError:
            return True  # It may be a colleague's change, whose files are private.
        except OSError:
            continue
        if match:
            return match[1].decode() == directory.name
    return False


def _make_temporary_sibling(path: Path) -> Path:
    """Create a private directory next to ``path``, with a name that proves that bundlegen has created it."""
    sibling = path.with_name(_add_check_digits(f"{UNFINISHED_PREFIX}{path.name}-{entropy.generate_token()}"))
    sibling.mkdir(layout.MODE_PRIVATE_DIR)
    return sibling


def _add_check_digits(name: str) -> str:
    return f"{name}{sha256(os.fsencode(name)).hexdigest()[:_CHECK_DIGITS]}"


def _remove_temporary_dirs(parent: Path, is_selected: Callable[[str], object]) -> None:
    """Remove the temporary siblings that killed commands left in ``parent``, for the selected destination names."""
    for path in parent.glob(f"{UNFINISHED_PREFIX}*"):
        destination, _, _ = path.name.removeprefix(UNFINISHED_PREFIX).rpartition("-")
        if path.name == _add_check_digits(path.name[:-_CHECK_DIGITS]) and is_selected(destination):
            shutil.rmtree(path, ignore_errors=True)


def _swap_paths(new: Path, old: Path) -> None:
    """Exchange ``new`` and ``old``, atomically if the file system supports that."""
    libc = ctypes.CDLL(None, use_errno=True)
    renameat2 = getattr(libc, "renameat2", None)
    if renameat2 is not None:
        status = renameat2(_AT_FDCWD, os.fsencode(new), _AT_FDCWD, os.fsencode(old), _RENAME_EXCHANGE)
        if status == 0:
            return
    # FAT and some network file systems lack RENAME_EXCHANGE, so the destination is briefly absent.
    temporary = _make_temporary_sibling(old)
    temporary.rmdir()
    old.rename(temporary)
    new.rename(old)
    temporary.rename(new)


def _sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
