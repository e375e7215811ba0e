"""Helpers for reading and writing files, and for reporting write errors."""

from __future__ import annotations

import errno
import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import file_digest
from pathlib import Path
from typing import IO, Final

from bundlegen.errors import ConflictError, OutputError
from bundlegen.system.text import format_size

UNFINISHED_PREFIX: Final = ".unfinished-"
"""The name prefix of files and directories that are still being written."""
MAX_KEY_FILE_BYTES: Final = 1 << 20
"""The size limit of a file with keys, certificates, a signature or checksums."""


@contextmanager
def translate_write_errors(destination: Path, option_hint: str = "with --output") -> Iterator[None]:
    """Convert an OSError raised while writing ``destination`` into an error with a hint.

    Args:
        destination: The path to report if the OSError names no file or names a temporary one.
        option_hint: The end of the hint, which tells the user how to choose another location.

    Raises:
        ConflictError: A file exists where a directory is needed.
        OutputError: Any other OSError occurred.
    """
    try:
        yield
    except OSError as error:
        hint = {
            errno.ENOSPC: "free some space, or choose another directory",
            errno.EDQUOT: "the disk quota is exhausted; choose another directory",
            errno.EROFS: "choose a writable directory",
            errno.EACCES: "choose a writable directory",
            errno.EPERM: "choose a writable directory",
            errno.ENOTDIR: "a file exists where a directory is needed; choose another path",
            errno.EEXIST: "a file exists where a directory is needed; choose another path",
        }.get(error.errno or 0, "choose another directory")
        # A temporary name would mean nothing to the user.
        has_useful_name = error.filename and UNFINISHED_PREFIX not in str(error.filename)
        path = error.filename if has_useful_name else destination
        error_class = ConflictError if error.errno in (errno.ENOTDIR, errno.EEXIST) else OutputError
        raise error_class(f"cannot write {path}: {error.strerror}", hint=f"{hint} {option_hint}") from error


def write_new_file(path: Path, text: str, mode: int = 0o666) -> None:
    """Create the file given with ``--file``. It appears only once it has all of ``text``.

    Raises:
        ConflictError: ``path`` already exists.
        OutputError: The file cannot be written.
    """
    if os.path.lexists(path):
        raise ConflictError(f"{path} already exists and was not overwritten", hint="choose another name with --file")
    with (
        translate_write_errors(path, "with --file"),
        tempfile.TemporaryDirectory(prefix=UNFINISHED_PREFIX, dir=path.parent) as directory,
    ):
        temporary = Path(directory, path.name)
        temporary.touch(mode)
        temporary.write_text(text, encoding="utf-8")
        rename_without_replacing(temporary, path)


def rename_without_replacing(source: Path, destination: Path) -> None:
    """Rename a file. Raise FileExistsError if ``destination`` has appeared meanwhile."""
    try:
        os.link(source, destination)
    except FileExistsError:
        raise
    except OSError:  # FAT and some shares have no hard links.
        source.rename(destination)
    else:
        source.unlink()


@contextmanager
def open_regular_file(path: Path) -> Iterator[IO[bytes]]:
    """Open a regular file for binary reading.

    Raises:
        OSError: ``path`` cannot be read, or is a pipe, a device or a directory.
    """
    # Without O_NONBLOCK, opening a named pipe would wait for a writer.
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(descriptor, "rb") as stream:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EISDIR, "not a file")
        yield stream


class FileTooLargeError(OSError):
    """A file exceeds the size limit for its kind. ``strerror`` is worded like "larger than 1 MiB"."""


def read_small_file(path: Path, max_bytes: int) -> bytes:
    """Return the content of a regular file, whose size is checked before it is read.

    Raises:
        FileTooLargeError: The file is larger than ``max_bytes``.
        OSError: ``path`` cannot be read, or is not a regular file.
    """
    with open_regular_file(path) as stream:
        if (size := os.fstat(stream.fileno()).st_size) <= max_bytes:
            # A read allocates all that it asks for. The file may grow, and those in /proc report a size of 0.
            content = stream.read(size + 1)
            if len(content) > size:
                content += stream.read(max_bytes - size)
            if len(content) <= max_bytes:
                return content
    raise FileTooLargeError(errno.EFBIG, f"larger than {format_size(max_bytes)}", str(path))


def file_sha256(path: Path) -> str:
    """Return the hexadecimal SHA-256 of a file, or "" if ``path`` is missing, a symlink or not a regular file."""
    if path.is_symlink() or not path.is_file():
        return ""
    with path.open("rb") as stream:
        return file_digest(stream, "sha256").hexdigest()


def get_path_variable(name: str) -> str:
    """Return the path in an environment variable, or "". A leading ``~`` is expanded, as CI systems do not do that."""
    return os.path.expanduser(os.environ.get(name, ""))  # noqa: PTH111 - Path would turn "" into "."
