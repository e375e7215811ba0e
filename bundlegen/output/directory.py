"""Atomic creation, replacement and removal of change directories.

A change is written to a staging directory next to its destination and then renamed, so that it is either complete or
absent.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import ConflictError, UsageError
from bundlegen.store import key_pairs
from bundlegen.store.entries import EarlierBuild, HistoryEntry
from bundlegen.system import git
from bundlegen.system.files import UNFINISHED_PREFIX, file_sha256, translate_write_errors
from bundlegen.system.text import truncate_list

_AT_FDCWD: Final = -100
_RENAME_EXCHANGE: Final = 2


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

    def needs_publishing(self, *, replace: bool, alternative: str = "") -> bool:
        """Return whether the destination is missing or differs from the staged files.

        Args:
            replace: Whether a differing destination may be replaced.
            alternative: Another remedy for the error to suggest.

        Raises:
            ConflictError: The destination differs and ``replace`` is false.
        """
        with translate_write_errors(self.destination):
            if not os.path.lexists(self.destination):
                return True
            differences = describe_differences(self.destination, self.checksums)
        if differences and not replace:
            raise ConflictError(
                f"{self.destination} already exists with different contents: {'; '.join(differences)}",
                hint=f"move it elsewhere; or, {alternative}" if alternative else "move it elsewhere",
            )
        # An optional file that is missing or damaged is replaced without a conflict.
        with translate_write_errors(self.destination):
            return bool(differences) or any(
                file_sha256(self.path / name) not in ("", file_sha256(self.destination / name))
                for name in layout.OPTIONAL_FILES
            )

    def publish(self) -> None:
        """Atomically move the staged directory to its destination, replacing an existing one."""
        with translate_write_errors(self.destination):
            _sync_directory(self.path)
            if os.path.lexists(self.destination):
                _swap_paths(self.path, self.destination)
            else:
                self.path.rename(self.destination)
            _sync_directory(self.destination.parent)

    def publish_files(self, *, replace: bool, replaceable: Collection[str] = ()) -> bool:
        """Move the staged files into the destination one by one, leaving the user's other files there untouched.

        Args:
            replace: Whether any differing file may be overwritten.
            replaceable: The files that may be overwritten in any case.

        Returns:
            False if every file was already up to date.

        Raises:
            ConflictError: A file differs and ``replace`` is false, or something else occupies its path.
        """
        if not os.path.lexists(self.destination):
            self.publish()
            return True
        with translate_write_errors(self.destination):
            if self.destination.is_symlink() or not self.destination.is_dir():
                raise ConflictError(f"{self.destination} exists and is not a directory", hint="move it away")
            outdated = [
                name for name, digest in self.checksums.items() if file_sha256(self.destination / name) != digest
            ]
            differing = sorted(
                name for name in outdated if name not in replaceable and os.path.lexists(self.destination / name)
            )
            if differing and not replace:
                details = "; ".join(truncate_list([f"{name} differs" for name in differing]))
                raise ConflictError(
                    f"{self.destination} already exists with different contents: {details}",
                    hint="move your edits elsewhere, or add --replace to overwrite them",
                )
            for name in outdated:
                if (obstacle := _find_obstacle(self.destination, name)) is not None:
                    kind = "directory" if obstacle.is_dir() else "file"
                    raise ConflictError(f"cannot write {name}: {obstacle} is a {kind}", hint="move it away")
            for name in outdated:
                (self.destination / name).parent.mkdir(parents=True, exist_ok=True)
                (self.path / name).replace(self.destination / name)
            _sync_directory(self.destination)
        return bool(outdated)


@contextmanager
def staging_directory(destination: Path) -> Iterator[StagingDirectory]:
    """Provide a staging directory for ``destination``, and remove it afterward unless it was published.

    Staging directories left behind by killed builds are removed first.

    Raises:
        OutputError: The directory could not be created.
    """
    with translate_write_errors(destination.parent):
        _create_cluster_output(destination.parent)
        remove_stale_staging_dirs(destination)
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


def remove_stale_staging_dirs(destination: Path) -> None:
    """Remove the staging directories that killed builds left next to ``destination``."""
    for path in destination.parent.glob(f"{UNFINISHED_PREFIX}{destination.name}-*"):
        shutil.rmtree(path, ignore_errors=True)


def remove_unfinished_changes(cluster_output: Path) -> None:
    """Remove what killed builds of any change left, which includes private keys. The caller must lock the store."""
    for path in cluster_output.glob(f"{UNFINISHED_PREFIX}*"):
        if layout.parse_change_number(path.name.removeprefix(UNFINISHED_PREFIX).rpartition("-")[0]):
            shutil.rmtree(path, ignore_errors=True)


def remove_directory(directory: Path) -> None:
    """Atomically remove ``directory``, and its parent if that is then empty.

    Raises:
        OutputError: The directory could not be removed.
    """
    with translate_write_errors(directory):
        trash = _make_temporary_sibling(directory)
        directory.rename(trash / directory.name)
        _sync_directory(directory.parent)
    shutil.rmtree(trash, ignore_errors=True)
    _remove_unused_cluster_output(directory.parent)


def has_original_bundles(cluster_output: Path, change: HistoryEntry) -> bool:
    """Return whether the directory of ``change`` in ``cluster_output`` has every host bundle of one of its builds."""
    directory = cluster_output / change.name
    return has_bundles(directory, change) or any(has_bundles(directory, build) for build in change.earlier_builds)


def has_bundles(directory: Path, build: HistoryEntry | EarlierBuild) -> bool:
    """Return whether ``directory`` has every host bundle of ``build``, unmodified."""
    return not directory.is_symlink() and all(
        file_sha256(directory / layout.bundle_name(host)) == bundle.sha256 for host, bundle in build.hosts.items()
    )


def list_changes_since(cluster_output: Path, first_number: int) -> list[str]:
    """Return the names of the changes in ``cluster_output`` that are numbered ``first_number`` or higher, in order."""
    if not cluster_output.is_dir():
        return []
    changes = []
    for path in cluster_output.iterdir():
        number = layout.parse_change_number(path.name)
        if number is not None and number >= first_number:
            changes.append((number, path.name))
    return [name for _, name in sorted(changes)]


def describe_differences(directory: Path, checksums: Mapping[str, str]) -> list[str]:
    """Return a short list of messages about the files in ``directory`` that do not match ``checksums``."""
    if directory.is_symlink() or not directory.is_dir():
        return ["it is not a directory"]
    subdirectories = {name.partition("/")[0] for name in checksums if "/" in name}
    present = set(_list_file_names(directory, subdirectories)) - set(layout.OPTIONAL_FILES)
    problems = [(name, "is missing") for name in sorted(checksums.keys() - present)]
    problems += [(name, "is not part of this change") for name in sorted(present - checksums.keys())]
    for name in sorted(checksums.keys() & present):
        if file_sha256(directory / name) != checksums[name]:
            problems.append((name, "differs"))
    # Bundles come first, because the record differs whenever one of them does.
    problems.sort(key=lambda problem: layout.BUNDLE_SUFFIX not in problem[0])
    return truncate_list([f"{name} {problem}" for name, problem in problems])


def _make_temporary_sibling(path: Path) -> Path:
    """Create a private directory next to ``path``, with a name that marks it as unfinished."""
    return Path(tempfile.mkdtemp(prefix=f"{UNFINISHED_PREFIX}{path.name}-", dir=path.parent))


def _find_obstacle(directory: Path, name: str) -> Path | None:
    """Return what blocks writing ``name`` in ``directory``: a directory at its path, or a file in place of a parent."""
    path = directory / name
    if path.is_dir() and not path.is_symlink():
        return path
    parents = [directory.joinpath(*parent.parts) for parent in Path(name).parents if parent.parts]
    return next((parent for parent in parents if os.path.lexists(parent) and not parent.is_dir()), None)


def _list_file_names(directory: Path, subdirectories: Collection[str]) -> Iterator[str]:
    """Yield the relative names of the entries in ``directory``, descending only into ``subdirectories``."""
    for path in directory.iterdir():
        if path.name in subdirectories and path.is_dir() and not path.is_symlink():
            yield from (f"{path.name}/{child.name}" for child in path.iterdir())
        else:
            yield path.name


def _swap_paths(new: Path, old: Path) -> None:
    """Exchange ``new`` and ``old``, atomically if the file system supports that."""
    libc = ctypes.CDLL(None, use_errno=True)
    renameat2 = getattr(libc, "renameat2", None)
    if renameat2 is not None:
        status = renameat2(_AT_FDCWD, os.fsencode(new), _AT_FDCWD, os.fsencode(old), _RENAME_EXCHANGE)
        if status == 0:
            return
    # FAT and some network file systems lack RENAME_EXCHANGE, so the destination is briefly absent.
    temporary = new.with_name(f"{new.name}.replaced")
    old.rename(temporary)
    new.rename(old)
    temporary.rename(new)


def _sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
