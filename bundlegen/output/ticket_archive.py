"""The ZIP archive of a change, OUTPUT/CLUSTER-CHANGE.zip, which is attached to its ticket.

The files are not compressed, so that the archive has the same bytes with every zlib. It never has a secret: only the
files in SHA256SUMS go into it, and of those only the change record if the bundles' keys are readable.
"""

from __future__ import annotations

import io
import os
import shutil
import stat
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from bundlegen import layout
from bundlegen.output.public_files import replace_public_file
from bundlegen.reader.change_files import is_split_part, load_change_files
from bundlegen.store.entries import Request
from bundlegen.system.files import translate_write_errors

_UNIX: Final = 3
_BLOCK_SIZE: Final = 1 << 20


def list_archive_files(directory: Path) -> list[Path]:
    """Return the existing archive of a change directory, or its parts in order."""
    archive = _get_archive_path(directory)
    with suppress(FileNotFoundError, NotADirectoryError):
        paths = [path for path in archive.parent.iterdir() if _is_archive_file(path.name, archive.name)]
        return sorted(paths, key=lambda path: (len(path.name), path.name))
    return []


def remove_ticket_archive(directory: Path) -> None:
    """Delete the archive of a change directory, whose bundles must no longer be run."""
    with translate_write_errors(_get_archive_path(directory)):
        for path in list_archive_files(directory):
            path.unlink()


def write_ticket_archive(directory: Path, request: Request, *, has_readable_keys: bool) -> None:
    """Write the archive of a change directory, split and renamed as ``request`` says.

    Raises:
        OutputError: A file could not be written.
    """
    archive = _get_archive_path(directory)
    suffix = f".{request.extension}" if request.extension else ""
    remove_ticket_archive(directory)
    with translate_write_errors(archive):
        with replace_public_file(archive) as stream, zipfile.ZipFile(stream, "w") as output:
            for name in sorted(_select_files(directory, has_readable_keys=has_readable_keys)):
                with (directory / name).open("rb") as source:
                    _add_file(output, name, source)
            if has_readable_keys:
                _add_file(output, layout.BUNDLES_NOT_ATTACHED, io.BytesIO())
        if request.split is not None and archive.stat().st_size > request.split:
            _split_file(archive, request.split, suffix)
            archive.unlink()
        else:
            archive.rename(f"{archive}{suffix}")


def _get_archive_path(directory: Path) -> Path:
    return directory.parent.with_name(f"{directory.parent.name}-{directory.name}{layout.TICKET_ARCHIVE_SUFFIX}")


def _is_archive_file(name: str, archive_name: str) -> bool:
    """Return whether a file is the archive, a part of it, or the temporary file that a killed build has left."""
    return name == archive_name or name.startswith((f"{archive_name}.", f".{archive_name}."))


def _select_files(directory: Path, *, has_readable_keys: bool) -> Iterator[str]:
    yield layout.CHECKSUMS_FILE
    if (directory / layout.SIGNATURE_FILE).exists():
        yield layout.SIGNATURE_FILE
    names = load_change_files(directory).checksums.keys() - {layout.TESTED_SNAPSHOT_FILE}
    if has_readable_keys:
        yield from names & {*layout.RECORD_FILES, layout.RECORD_ANNEX}
        return
    for name in names:
        # A bundle's parts stand for it, so that the archive does not have it twice.
        is_splittable = name.endswith((layout.BUNDLE_SUFFIX, layout.SHARED_IMAGES_FILE))
        if not (is_splittable and any(other != name and is_split_part(other, name) for other in names)):
            yield name


def _add_file(archive: zipfile.ZipFile, name: str, source: IO[bytes]) -> None:
    entry = zipfile.ZipInfo(name)  # Its time is the fixed start of 1980.
    mode = layout.MODE_BUNDLE if name.endswith(layout.BUNDLE_SUFFIX) else layout.MODE_PLAIN
    entry.create_system, entry.external_attr = _UNIX, (stat.S_IFREG | mode) << 16
    entry.file_size = source.seek(0, os.SEEK_END)
    source.seek(0)
    with archive.open(entry, "w") as stream:
        shutil.copyfileobj(source, stream)


def _split_file(path: Path, part_size: int, suffix: str) -> None:
    with path.open("rb") as source:
        for number, start in enumerate(range(0, path.stat().st_size, part_size), start=1):
            with replace_public_file(Path(f"{path}.{number:03d}{suffix}")) as part:
                while block := source.read(min(_BLOCK_SIZE, start + part_size - source.tell())):
                    part.write(block)
