"""Creation and reading of files that only their owner can access, with atomic and durable writes."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import shlex
import shutil
import stat
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, Self

from bundlegen.errors import BundlegenError, OutputError, StoreError
from bundlegen.store.filesystems import can_change_mode, describe_filesystem_without_modes, is_secret_mount
from bundlegen.store.storage_states import (
    StoreNotReadyError,
    normalize_text,
    require_checked_out,
    require_no_encrypted_copy,
)
from bundlegen.system.files import MAX_KEY_FILE_BYTES
from bundlegen.system.prose import mark_command

MAX_LOG_BYTES: Final = 512 << 20
STORE_JSON: Final = "store.json"
LEDGER_FILE: Final = "issued.jsonl"
"""This file and store.json identify a directory as a store."""
PRIVATE_DIR_MODE: Final = 0o700
PRIVATE_FILE_MODE: Final = 0o600
_DISK_FULL_ERRNOS: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
_CREATE_FLAGS: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC | os.O_NOFOLLOW


@contextmanager
def translate_os_errors(action: str, path: Path) -> Iterator[None]:
    """Convert an OSError into an OutputError if the disk is full, and into a StoreError otherwise."""
    try:
        yield
    except OSError as error:
        raise _translate_os_error(error, action, path) from error


@contextmanager
def private_umask() -> Iterator[None]:
    """Set the umask to 077 for the block, so that new files are private from the moment they are created."""
    previous = os.umask(0o077)
    try:
        yield
    finally:
        os.umask(previous)


@contextmanager
def hold_lock(lock: Path) -> Iterator[None]:
    """Hold an exclusive lock on a file for the block. The kernel releases it however the process exits.

    The file exists only meanwhile. Git cannot merge a repository in which git-crypt has encrypted an empty file
    (AGWA/git-crypt#53), and a PID would conflict between any two copies of the store.

    Raises:
        StoreError: Another process holds the lock.
    """
    descriptor = _acquire_lock(lock)
    try:
        # The PID is only used in a message, so a full disk must not prevent reading the store.
        with suppress(OSError):
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        yield
    finally:
        with suppress(OSError):
            lock.unlink()
        os.close(descriptor)


def _acquire_lock(lock: Path) -> int:
    """Return a locked descriptor of the file that is at the path ``lock``."""
    while True:
        with translate_os_errors("lock", lock), ExitStack() as cleanup:
            descriptor = os.open(lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, PRIVATE_FILE_MODE)
            cleanup.callback(os.close, descriptor)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                holder = os.pread(descriptor, 20, 0).decode("ascii", "replace").strip() or "unknown"
                raise StoreError(
                    f"{lock.parent} is in use by another bundlegen process (PID {holder})",
                    hint="wait for that process to finish, then run the command again",
                ) from error
            # The previous holder may have removed the file since it was opened.
            with suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(descriptor), lock.lstat()):
                    cleanup.pop_all()
                    return descriptor


def make_private_dir(path: Path) -> None:
    """Create a private directory if it does not exist. The caller must have set a private umask."""
    with translate_os_errors("create", path), suppress(FileExistsError):
        path.mkdir(mode=PRIVATE_DIR_MODE)


def require_private_dir(path: Path) -> None:
    """Raise StoreError unless the path is a real directory that only the current user can access."""
    with translate_os_errors("inspect", path):
        status = path.lstat()
    if stat.S_ISLNK(status.st_mode):
        raise StoreError(f"{path} is a symbolic link", hint="specify the directory that the link points to")
    if not stat.S_ISDIR(status.st_mode):
        raise StoreError(f"{path} is not a directory", hint="move it away, or specify a different directory")
    _require_private_owner_and_mode(path, status)


def require_secure_pki_root(path: Path) -> None:
    """Raise StoreError if other users could replace the stores in this directory."""
    with translate_os_errors("inspect", path):
        status = path.stat()
    if not stat.S_ISDIR(status.st_mode):
        raise StoreError(f"{path} is not a directory", hint="move it away, or specify a different directory")
    is_shared = status.st_mode & 0o022 and not status.st_mode & stat.S_ISVTX
    if is_shared:
        _require_mode_support(path, path)
    if status.st_uid not in (os.geteuid(), 0):
        raise StoreError(f"{path} belongs to another user (uid {status.st_uid})", hint="use a directory that you own")
    if is_shared:
        raise StoreError(
            f"the PKI directory {path} is writable by other users", hint=f"chmod go-w {shlex.quote(str(path))}"
        )


def read_private_file(path: Path, *, dir_fd: int | None = None) -> bytes:
    """Read a text file that only the current user can access, whatever its line ends are.

    Args:
        path: The file.
        dir_fd: A descriptor of the file's directory. If given, the file is opened relative to it.

    Raises:
        FileNotFoundError: The file does not exist.
        StoreError: The file is not a private regular file, or cannot be read.
    """
    name = path if dir_fd is None else path.name
    try:
        # Without O_NONBLOCK, opening a named pipe would block forever.
        descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=dir_fd)
    except FileNotFoundError:
        require_no_encrypted_copy(path)
        raise
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise StoreError(f"{path} is a symbolic link", hint="replace the link with the file itself") from error
        raise _translate_os_error(error, "read", path) from error
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise StoreError(f"{path} is not a regular file", hint="restore it from a backup")
        _require_private_owner_and_mode(path, status)
        require_no_hard_links(path, status)
        if status.st_size > (MAX_LOG_BYTES if path.suffix == ".jsonl" else MAX_KEY_FILE_BYTES):
            raise StoreError(f"{path} is too large to be this file of a store", hint="restore it from a backup")
        with translate_os_errors("read", path), os.fdopen(descriptor, "rb", buffering=0, closefd=False) as stream:
            content = normalize_text(stream.read())
    finally:
        os.close(descriptor)
    require_checked_out(path, content)
    return content


class StagedFiles:
    """New files and directories that appear in a store complete and durable, or not at all.

    They are written below ``<root>/.new``, flushed with a single ``syncfs`` (milliseconds instead of seconds for 300
    hosts), and then renamed into place in order. The next run removes anything that a killed run left in ``.new``.
    """

    STAGING_DIR: Final = ".new"

    def __init__(self, root: Path) -> None:
        self._root = root
        self._staging = root / self.STAGING_DIR
        self._pending: list[tuple[str, Path]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(BundlegenError):
            remove_staged_files(self._root)

    def add_directory(self, destination: Path, files: Mapping[str, bytes]) -> None:
        """Stage a directory with the given files, to be moved to ``destination`` on commit."""
        with translate_os_errors("write", destination):
            staged = self._stage()
            os.mkdir(staged, PRIVATE_DIR_MODE)  # noqa: PTH102 - pathlib takes twice as long, thousands of times
            for name, content in files.items():
                _write_new(f"{staged}/{name}", content)
        self._pending.append((staged, destination))

    def add_file(self, destination: Path, content: bytes) -> None:
        """Stage a file, to be moved to ``destination`` on commit."""
        with translate_os_errors("write", destination):
            staged = self._stage()
            _write_new(staged, content)
        self._pending.append((staged, destination))

    def _stage(self) -> str:
        if not self._pending:
            self._staging.mkdir(mode=PRIVATE_DIR_MODE)
        return f"{self._staging}/{len(self._pending)}"

    def commit(self) -> None:
        """Flush the staged files and move them into place, raising StoreError if a destination exists."""
        with translate_os_errors("write", self._root):
            sync_filesystem(self._root)
        for staged, destination in self._pending:
            # rename() would silently replace a file or an empty directory.
            if os.path.lexists(destination):
                raise StoreError(
                    f"{destination} already exists", hint="move it away; bundlegen never overwrites files in a store"
                )
            with translate_os_errors("create", destination):
                os.rename(staged, destination)  # noqa: PTH104 - see add_directory
        with translate_os_errors("write", self._root):
            sync_filesystem(self._root)


def replace_private_file(path: Path, content: bytes) -> None:
    """Create or replace a file atomically and durably. The caller must hold the store's lock."""
    staged = path.with_name(f".{path.name}.new")
    with translate_os_errors("write", path):
        try:
            staged.unlink(missing_ok=True)
            _write_new(str(staged), content)
            sync_filesystem(path.parent)
            staged.replace(path)
        finally:
            staged.unlink(missing_ok=True)
        sync_filesystem(path.parent)


def remove_staged_files(root: Path) -> None:
    """Remove the staging directory left by an earlier run. The caller must hold the store's lock."""
    with translate_os_errors("remove", root / StagedFiles.STAGING_DIR), suppress(FileNotFoundError):
        shutil.rmtree(root / StagedFiles.STAGING_DIR)


def sync_filesystem(directory: Path) -> None:
    """Flush the whole file system that contains ``directory``, raising OSError on failure."""
    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, "syncfs"):  # macOS lacks it.
        os.sync()
        return
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        if libc.syncfs(descriptor) != 0:
            code = ctypes.get_errno()
            raise OSError(code, os.strerror(code))
    finally:
        os.close(descriptor)


def _write_new(path: str, content: bytes) -> None:
    descriptor = os.open(path, _CREATE_FLAGS, PRIVATE_FILE_MODE)
    try:
        write_all(descriptor, content)
    finally:
        os.close(descriptor)


def write_all(descriptor: int, content: bytes) -> None:
    """Write all of ``content``, continuing after short writes so that a full disk raises an error."""
    view = memoryview(content)
    while view:
        view = view[os.write(descriptor, view) :]


def _require_private_owner_and_mode(path: Path, status: os.stat_result) -> None:
    if status.st_uid != os.geteuid():
        raise StoreError(
            f"{path} belongs to another user (uid {status.st_uid})", hint="run bundlegen as the owner of that file"
        )
    if stat.S_IMODE(status.st_mode) & 0o077:
        # A store restored from an archive or USB drive has lost all its modes, so the remedy covers the whole store.
        stores = (
            parent
            for parent in (path, *path.parents)
            if any(map(os.path.lexists, (parent / STORE_JSON, parent / LEDGER_FILE)))
        )
        store = next(stores, path)
        _require_mode_support(path, store.parent if store.is_dir() else store.parent.parent)
        raise insecure_mode_error(path, stat.S_IMODE(status.st_mode), f"chmod -R go-rwx {shlex.quote(str(store))}")


def _require_mode_support(path: Path, pki_root: Path) -> None:
    """Raise StoreError if ``path`` is on a file system where the usual remedy, ``chmod``, has no effect."""
    if filesystem := describe_filesystem_without_modes(path):
        target = "~/bundlegen-pki"
        copy = f"mkdir -m 700 {target} && cp -R {shlex.quote(f'{pki_root}/.')} {target} && chmod -R go-rwx {target}"
        raise StoreError(
            f"{path} is on {filesystem}, which cannot protect private keys from other users",
            hint=f"move the PKI directory to a Linux file system: run {copy}, delete the original, and from then on "
            f"add --pki {target}",
        )


def require_no_hard_links(path: Path, status: os.stat_result) -> None:
    """Raise StoreError if a file has another hard link, through which it could be exposed."""
    if status.st_nlink > 1:
        raise StoreError(
            f"{path} has more than one hard link",
            hint="remove the other links; to find them, run: "
            + mark_command(f"find / -xdev -samefile {shlex.quote(str(path))}"),
        )


def require_private_secret(path: Path, status: os.stat_result, forbidden_bits: int, alternative: str) -> None:
    """Raise StoreError if other users can access a secret that the user provides, unless a platform has mounted it.

    Args:
        path: The file.
        status: Its status.
        forbidden_bits: The permissions that it must not have.
        alternative: The remedy if its mode cannot be changed.
    """
    mode = stat.S_IMODE(status.st_mode)
    if not mode & forbidden_bits or is_secret_mount(path):
        return
    if can_change_mode(path, status) or describe_filesystem_without_modes(path):
        raise insecure_mode_error(path, mode, f"chmod 0600 {shlex.quote(str(path))}")
    raise StoreError(
        f"{path} is accessible to other users (mode {mode:04o}), and you cannot change its mode",
        hint=f"have it provided with mode 0400 or 0440; if no other user can reach it, {alternative}",
    )


def insecure_mode_error(path: Path, mode: int, remedy: str) -> StoreError:
    """Return the error for a file that others can access. ``remedy`` is the command that fixes its mode."""
    if filesystem := describe_filesystem_without_modes(path):
        return StoreError(
            f"{path} is on {filesystem}, which cannot protect private keys from other users",
            hint="copy it to a Linux file system and use that path: "
            + mark_command(f"install -b -m 600 {shlex.quote(str(path))} ~/"),
        )
    return StoreNotReadyError(
        f"{path} is accessible to other users (mode {mode:04o})",
        hint=f"check whether anyone has read it, then run: {mark_command(remedy)}",
    )


def _translate_os_error(error: OSError, action: str, path: Path) -> StoreError | OutputError:
    """Convert a failed file access into an OutputError if the disk is full, and into a StoreError otherwise."""
    reason = os.strerror(error.errno).lower() if error.errno else str(error)
    if error.errno in _DISK_FULL_ERRNOS:
        return OutputError(
            f"cannot {action} {path}: {reason}",
            hint="free some disk space and run the command again; the store is intact",
        )
    hint = "check that path, or select a different directory with --pki"
    if error.errno == errno.EACCES:
        hint = "run bundlegen as the owner of the store, or select a different directory with --pki"
    return StoreError(f"cannot {action} {path}: {reason}", hint=hint)
