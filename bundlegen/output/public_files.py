"""Atomic replacement of single files that every user can read, such as metrics and reports."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from bundlegen import layout
from bundlegen.errors import OutputError


@contextmanager
def replace_public_file(path: Path) -> Iterator[IO[bytes]]:
    """Provide a stream whose content then replaces ``path`` atomically, and which every user can read.

    Raises:
        OSError: The file cannot be written.
    """
    descriptor, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as stream:
            yield stream
            # FAT has no file modes and rejects some of them.
            with suppress(PermissionError):
                os.fchmod(descriptor, layout.MODE_PLAIN)
        Path(name).replace(path)
    finally:
        with suppress(OSError):
            Path(name).unlink()


def write_metrics(path: Path, text: str) -> None:
    """Write a metrics file atomically and make it readable by node-exporter.

    Raises:
        OutputError: The file cannot be written.
    """
    try:
        with replace_public_file(path) as stream:
            stream.write(text.encode())
    except OSError as error:
        raise OutputError(
            f"cannot write {path}: {error.strerror}", hint="specify a writable path with --metrics"
        ) from error
