"""The ZIP archive of a change, OUTPUT/CLUSTER-CHANGE.zip, which is attached to its ticket.

The files are not compressed, so that the archive has the same bytes with every zlib. It never has a secret: only the
files in SHA256SUMS go into it, and of those only the change record if the bundles' keys are readable.
"""

from __future__ import annotations

import io
import os
import re
import shutil
import stat
import tempfile
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from hashlib import file_digest, sha256
from pathlib import Path
from typing import IO, Final

from bundlegen import layout
from bundlegen.output.directory import StagingDirectory
from bundlegen.output.ownership import Build, make_obstacle_error, parse_checksums
from bundlegen.store.entries import Request
from bundlegen.system.files import file_sha256, open_regular_file, translate_write_errors

_UNIX: Final = 3
_BLOCK_SIZE: Final = 1 << 20


def choose_archive_path(directory: Path, request: Request, builds: Sequence[Build]) -> Path | None:
    """Return the path of a change's archive, without a part number or an extension, or None if it has no archive.

    Raises:
        ConflictError: A file that none of the earlier ``builds`` has written is in the way.
    """
    if not (request.ticket.id or request.extension):
        return None
    written, paths = find_written_archive(directory, builds), _list_archive_paths(directory)
    obstacles: list[Path] = []
    # A change keeps the name that it has.
    for path in [path for path in paths if written and written[0].name.startswith(path.name)] or paths:
        whole, parts = _list_existing_files(path, request)
        if not (obstacles := [file for file in (*whole, *parts) if file not in written]):
            return path
    raise make_obstacle_error(obstacles)


def find_written_archive(directory: Path, builds: Sequence[Build]) -> tuple[Path, ...]:
    """Return the files of the archive that one of ``builds`` has written for a change directory."""
    checksums = {build.checksums_digest for build in builds}
    requests = [build.request for build in builds if build.request.ticket.id or build.request.extension]
    candidates = {
        files
        for path in _list_archive_paths(directory)
        for request in requests
        for files in _list_existing_files(path, request)
        if files
    }
    return tuple(file for files in sorted(candidates) if _identify_archive(files) in checksums for file in files)


def remove_archive(files: Sequence[Path]) -> None:
    """Delete an archive that a build has written, and whose bundles must no longer be run."""
    for path in files:
        with translate_write_errors(path):
            path.unlink()


def stage_archive(
    staging: StagingDirectory, scratch: Path, path: Path, request: Request, *, has_readable_keys: bool
) -> dict[Path, Path]:
    """Write the archive of a staged change into ``scratch``, and return the file for each of its final paths."""
    suffix = f".{request.extension}" if request.extension else ""
    archive = scratch / path.name
    with translate_write_errors(path):
        with zipfile.ZipFile(archive, "w") as output:
            for name in sorted(_select_files(staging.checksums, has_readable_keys=has_readable_keys)):
                with (staging.path / name).open("rb") as source:
                    _add_file(output, name, source)
            if has_readable_keys:
                _add_file(output, layout.BUNDLES_NOT_ATTACHED, io.BytesIO())
        is_split = request.split is not None and archive.stat().st_size > request.split
        files = list(_split_file(archive, request.split or 0)) if is_split else [archive]
    return {path.with_name(f"{file.name}{suffix}"): file for file in files}


def require_free_paths(files: Mapping[Path, Path], written: Sequence[Path]) -> None:
    """Raise ConflictError if a staged archive would replace other bytes than its own or those of ``written``."""
    taken = [path for path in files if os.path.lexists(path) and path not in written]
    if obstacles := [path for path in taken if file_sha256(path) != file_sha256(files[path])]:
        raise make_obstacle_error(obstacles)


def publish_archive(files: dict[Path, Path]) -> None:
    """Move a staged archive into place, where every user can read it."""
    # The first part comes last, so that a killed build leaves nothing that looks like an incomplete archive.
    for path, file in reversed(files.items()):
        with translate_write_errors(path):
            # FAT has no file modes and rejects some of them.
            with suppress(PermissionError):
                file.chmod(layout.MODE_PLAIN)
            shutil.move(file, path)


def _list_archive_paths(directory: Path) -> list[Path]:
    """Return the usual path and, if that can also be the path of another cluster's archive, one that cannot."""
    cluster, change = directory.parent.name, directory.name
    names = [f"{cluster}-{change}"]
    if re.search(rf"-[0-9]+-{layout.FIRST_CHANGE}$", names[0]):
        names.append(f"{cluster}_{change}")
    return [directory.parent.with_name(f"{name}{layout.TICKET_ARCHIVE_SUFFIX}") for name in names]


def _list_existing_files(path: Path, request: Request) -> tuple[tuple[Path, ...], tuple[Path, ...]]:
    """Return what exists under the name of the unsplit archive, and under the names of its parts."""
    suffix = f".{request.extension}" if request.extension else ""
    whole, parts = Path(f"{path}{suffix}"), list[Path]()
    while request.split is not None and os.path.lexists(part := Path(f"{path}.{len(parts) + 1:03d}{suffix}")):
        parts.append(part)
    return (whole,) if os.path.lexists(whole) else (), tuple(parts)


def _identify_archive(files: Sequence[Path]) -> str | None:
    """Return the checksum of the SHA256SUMS in an archive, or None if that does not cover all its files."""
    with suppress(OSError, KeyError, RuntimeError, zipfile.BadZipFile), ExitStack() as stack:
        if len(files) == 1:
            joined = stack.enter_context(open_regular_file(files[0]))
        else:
            joined = stack.enter_context(tempfile.TemporaryFile(dir=files[0].parent))
            for path in files:
                with open_regular_file(path) as stream:
                    shutil.copyfileobj(stream, joined)
        with zipfile.ZipFile(joined) as archive:
            if archive.comment or any(entry.compress_type != zipfile.ZIP_STORED for entry in archive.infolist()):
                return None
            content = archive.read(layout.CHECKSUMS_FILE)
            listed = parse_checksums(content)
            unlisted = {*layout.CHECKSUM_FILES, layout.BUNDLES_NOT_ATTACHED}
            for name in set(archive.namelist()) - unlisted:
                with archive.open(name) as member:
                    if file_digest(member, "sha256").hexdigest() != listed[name]:  # type: ignore[arg-type]
                        return None
            return sha256(content).hexdigest()
    return None


def _select_files(checksums: Mapping[str, str], *, has_readable_keys: bool) -> set[str]:
    names = checksums.keys() - {layout.TESTED_SNAPSHOT_FILE}
    if has_readable_keys:
        return names & {*layout.CHECKSUM_FILES, *layout.RECORD_FILES, layout.RECORD_ANNEX}
    # A bundle's parts stand for it, so that the archive does not have it twice.
    bundles = {name for name in names if name.endswith(layout.BUNDLE_SUFFIX)}
    return names - {bundle for bundle in bundles if any(name.startswith(f"{bundle}.") for name in names - bundles)}


def _add_file(archive: zipfile.ZipFile, name: str, source: IO[bytes]) -> None:
    entry = zipfile.ZipInfo(name)  # Its time is the fixed start of 1980.
    mode = layout.MODE_BUNDLE if name.endswith(layout.BUNDLE_SUFFIX) else layout.MODE_PLAIN
    entry.create_system, entry.external_attr = _UNIX, (stat.S_IFREG | mode) << 16
    entry.file_size = source.seek(0, os.SEEK_END)
    source.seek(0)
    with archive.open(entry, "w") as stream:
        shutil.copyfileobj(source, stream)


def _split_file(path: Path, part_size: int) -> Iterator[Path]:
    with path.open("rb") as source:
        for number, start in enumerate(range(0, path.stat().st_size, part_size), start=1):
            part = Path(f"{path}.{number:03d}")
            with part.open("wb") as stream:
                while block := source.read(min(_BLOCK_SIZE, start + part_size - source.tell())):
                    stream.write(block)
            yield part
