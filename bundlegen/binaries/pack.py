"""Compression of a change's binaries, done once for all of its bundles."""

from __future__ import annotations

import tarfile
import zlib
from collections.abc import Callable, Collection
from pathlib import Path

from bundlegen import layout
from bundlegen.binaries.sources import read_release_file
from bundlegen.bundle.entry import BundleEntry
from bundlegen.bundle.pieces import PayloadPiece, write_image_piece
from bundlegen.errors import ConflictError, OutputError
from bundlegen.layout import Compressor
from bundlegen.spec.sections import Binaries
from bundlegen.spec.types import Executable


def compress_binaries(
    binaries: Binaries,
    names: Collection[str],
    scratch: Path,
    compressor: Compressor,
    step: Callable[[str, int, int], None],
) -> dict[str, PayloadPiece]:
    """Compress the binaries called ``names`` into the ``scratch`` directory, and return their pieces by name.

    Raises:
        ConflictError: A release file does not contain the expected binary. That happens when an earlier change is
            rebuilt after an upgrade, or when the file is replaced during the build.
        OutputError: A file cannot be read or written.
    """
    files = {file.name: file for file in binaries.executables}
    pending = {name: file for name, file in files.items() if name in names}
    pieces: dict[str, PayloadPiece] = {}
    for field, path in binaries.select_paths(names).items():
        step("compressing binaries", len(pieces), len(names))
        try:
            for name, blocks in read_release_file(field, Path(path)):
                file = pending[name]
                entry = BundleEntry(layout.binary_path(name), layout.MODE_EXECUTABLE, file.sha256, file.size, "")
                pieces[name] = write_image_piece(entry, blocks, scratch / name, compressor)
                del pending[name]
        except OSError as error:
            raise OutputError(
                f"cannot pack {path}: {error.strerror or error}", hint="free up disk space and try again"
            ) from error
        except (ValueError, EOFError, zlib.error, tarfile.TarError) as error:
            expected = (file for file in pending.values() if layout.BINARY_FIELDS[file.name] == field)
            raise _missing_binary_error(next(expected, files[field])) from error
    if pending:
        raise _missing_binary_error(next(iter(pending.values())))
    step("compressing binaries", len(pieces), len(names))
    return pieces


def _missing_binary_error(file: Executable) -> ConflictError:
    return ConflictError(
        f"this change carries {file.name} {file.label}, but binaries.{layout.BINARY_FIELDS[file.name]} no longer "
        "provides that file",
        hint="to rebuild an earlier change, use the specification and the downloads that it was built from",
    )
