"""Files: how a failure to write one is told, and what is in one."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import file_digest
from pathlib import Path
from typing import IO, Final

from bundlegen.errors import ConflictError, OutputError

UNFINISHED_PREFIX: Final = ".unfinished-"
"""What the names of files and folders begin with that are not whole yet."""


@contextmanager
def translate_write_errors(what: Path, choice: str = "with --output") -> Iterator[None]:
    """Turns what the system refuses about ``what`` into an OutputError, or a ConflictError if something else is in its
    place. ``choice``: how the user chooses where is written."""
    try:
        yield
    except OSError as error:
        hint = {
            errno.ENOSPC: f"free some space, or choose another folder {choice}",
            errno.EDQUOT: f"the quota is used up: choose another folder {choice}",
            errno.EROFS: f"choose a writable folder {choice}",
            errno.EACCES: f"choose a writable folder {choice}",
            errno.EPERM: f"choose a writable folder {choice}",
            errno.ENOTDIR: f"a file is where a folder is wanted: choose another {choice}",
            errno.EEXIST: f"a file is where a folder is wanted: choose another {choice}",
        }.get(error.errno or 0, f"choose another folder {choice}")
        # what is written is not there under its name yet
        refused = what if UNFINISHED_PREFIX in str(error.filename or UNFINISHED_PREFIX) else error.filename
        kind = ConflictError if error.errno in (errno.ENOTDIR, errno.EEXIST) else OutputError
        raise kind(f"cannot write {refused}: {error.strerror}", hint=hint) from error


def write_new_file(path: Path, text: str, mode: int = 0o666) -> None:
    """Write the file that ``--file`` names. Raises ConflictError where it is there already, else as
    :func:`reporting_write_failure`."""
    if os.path.lexists(path):
        raise ConflictError(f"{path} exists and is left as it is", hint="choose another name with --file")
    with translate_write_errors(path, "with --file"):
        handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        try:
            with os.fdopen(handle, "w", encoding="utf-8") as stream:
                stream.write(text)
        except BaseException:  # also where a signal ends the run
            path.unlink()
            raise


@contextmanager
def open_regular_file(path: Path) -> Iterator[IO[bytes]]:
    """A regular file for reading. Raises OSError for one that cannot be read, and for a pipe, device or folder."""
    # O_NONBLOCK: a pipe in the place of a file must not be waited for.
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as stream:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(errno.EISDIR, "not a file")
        yield stream


def file_sha256(path: Path) -> str:
    """SHA-256 of a regular file, in hexadecimal; empty for anything else."""
    if path.is_symlink() or not path.is_file():
        return ""
    with path.open("rb") as stream:
        return file_digest(stream, "sha256").hexdigest()
