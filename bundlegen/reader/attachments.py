"""A change as it comes from a ticket: in a ZIP archive, which is untrusted input, or with its bundles in parts."""

from __future__ import annotations

import io
import os
import re
import shutil
import stat
import zipfile
import zlib
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, takewhile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import BundlegenError, VerificationError
from bundlegen.reader.change_files import is_split_part, load_change_files
from bundlegen.system.files import open_regular_file, translate_write_errors
from bundlegen.system.text import format_size

_ZIP_MAGIC: Final = b"PK\x03\x04"
_FIRST_PART: Final = re.compile(r"(.*\.zip)\.001(\.[A-Za-z0-9]{1,16})?")
_MAX_INDEX_BYTES: Final = 2 << 20
"""The limit of the archive's list of files, which has room for more than 20,000."""
_MAX_DEPTH: Final = 8
_MAX_GROWTH: Final = 4
_GROWTH_ALLOWANCE: Final = 64 << 20
"""Bundles are already compressed, so only the change record grows much when it is unpacked."""
_ENCRYPTED_FLAG: Final = 1
_MACOS_METADATA: Final = "__MACOSX"
_TEMPORARY_HINT: Final = "with the variable TMPDIR"


class Attachments(NamedTuple):
    """Files that can be read as usual.

    Attributes:
        path: The bundle or the change directory. It is a temporary one if the original had to be unpacked or joined.
        original: The path that the user knows it by.
        root: The temporary directory with everything that was unpacked, or else ``path``.
        source: The archive or the directory that ``root`` was made from.
    """

    path: Path
    original: Path
    root: Path
    source: Path

    def restore_names(self, text: str) -> str:
        """Replace the temporary paths in a message with those that the user knows."""
        if self.path == self.original:
            return text
        return text.replace(str(self.path), str(self.original)).replace(str(self.root), str(self.source))


def is_zip_archive(path: Path) -> bool:
    """Return whether ``path`` starts like a ZIP archive, whatever its name is."""
    with suppress(OSError), open_regular_file(path) as stream:
        return stream.read(len(_ZIP_MAGIC)) == _ZIP_MAGIC
    return False


def _find_archive(path: Path) -> Path | None:
    """Return the ZIP archive, possibly a damaged one, that ``path`` names or leads into."""
    file = next(filter(os.path.isfile, (path, *path.parents)), None)
    if file is None or ".." in path.relative_to(file).parts:
        return None
    if file.stat().st_size == 0 and layout.TICKET_ARCHIVE_SUFFIX in file.name.lower():
        raise VerificationError(f"{file} is empty", hint="download it again")
    return file if is_zip_archive(file) or file.suffix.lower() == layout.TICKET_ARCHIVE_SUFFIX else None


@contextmanager
def open_attachments(path: Path) -> Iterator[Attachments]:
    """Provide the content of a ZIP archive, one file in it, or a directory whose bundles are joined from their parts.

    Any other path is provided as it is.

    Raises:
        VerificationError: The archive is damaged, unsafe or too large, or has no change.
        OutputError: The temporary directory is full.
    """
    archive = _find_archive(path)
    if archive is None and not _list_joinable_files(path):
        yield Attachments(path, path, path, path)
        return
    with translate_write_errors(path, _TEMPORARY_HINT):
        temporary = TemporaryDirectory(prefix="bundlegen-")
    with temporary:
        root = target = Path(temporary.name, "attachments")
        if archive is None:
            _copy_directory(path, root)
        else:
            _extract_archive(_join_archive(archive, Path(temporary.name, "joined")), root, archive)
            inner = path.relative_to(archive)
            is_real_path = inner.parts and os.path.lexists(root / inner.parts[0])
            target = (root if is_real_path else _find_change_directory(root, archive)) / inner
        directory = target if target.is_dir() else target.parent
        for name, parts in _list_joinable_files(directory):
            _concatenate([directory / part for part in parts], directory / name)
        attachments = Attachments(target, path, root, archive or path)
        try:
            yield attachments
        except BundlegenError as error:
            error.message = attachments.restore_names(error.message)
            error.problems = tuple(
                problem._replace(message=attachments.restore_names(problem.message)) for problem in error.problems
            )
            raise


def _list_joinable_files(directory: Path) -> list[tuple[str, list[str]]]:
    """Return each file that SHA256SUMS lists and that is present only as its parts, with the names of those."""
    try:
        names = sorted(load_change_files(directory).checksums)
    except VerificationError:
        return []
    joinable = []
    for index, name in enumerate(names):
        if name.endswith((layout.BUNDLE_SUFFIX, layout.SHARED_IMAGES_FILE)) and not os.path.lexists(directory / name):
            followers = takewhile(lambda other: other.startswith(name), names[index + 1 :])  # noqa: B023
            parts = [other for other in followers if is_split_part(other, name)]
            if parts and all((directory / part).is_file() for part in parts):
                joinable.append((name, parts))
    return joinable


def _copy_directory(source: Path, destination: Path) -> None:
    try:
        shutil.copytree(source, destination, symlinks=True, copy_function=_copy_file)
        destination.chmod(layout.MODE_PRIVATE_DIR)
    except OSError as error:
        raise VerificationError(
            f"cannot copy {source} to join its parts", hint="join the parts of each bundle in order with cat"
        ) from error


def _copy_file(source: str, destination: str) -> None:
    _concatenate([Path(source)], Path(destination))


def _concatenate(sources: Sequence[Path], destination: Path) -> None:
    with _create_private_file(destination) as output:
        for source in sources:
            with open_regular_file(source) as stream, translate_write_errors(destination, _TEMPORARY_HINT):
                shutil.copyfileobj(stream, output)
                output.flush()


def _create_private_file(path: Path) -> IO[bytes]:
    path.parent.mkdir(parents=True, exist_ok=True)
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, layout.MODE_SECRET), "wb")


def _join_archive(archive: Path, joined: Path) -> Path:
    """Return the complete archive, given itself or its first part."""
    if not (match := _FIRST_PART.fullmatch(archive.name)):
        return archive
    parts = (archive.with_name(f"{match[1]}.{number:03d}{match[2] or ''}") for number in count(1))
    _concatenate([*takewhile(Path.is_file, parts)], joined)
    return joined


class _BoundedReader(io.BufferedReader):
    """A file that refuses large reads. The zipfile module reads and parses an archive's whole index at once."""

    def read(self, size: int | None = -1) -> bytes:
        if size is not None and size > _MAX_INDEX_BYTES:
            raise VerificationError("has too many files")
        return super().read(size)


def _extract_archive(archive: Path, root: Path, name: Path) -> None:
    """Unpack ``archive`` into the new directory ``root``. Errors call it ``name``."""
    root.mkdir()
    try:
        with _BoundedReader(io.FileIO(archive)) as stream, zipfile.ZipFile(stream) as source:
            entries = [entry for entry in source.infolist() if not entry.filename.endswith(("/", "\\"))]
            _require_plain_entries(entries, _GROWTH_ALLOWANCE + _MAX_GROWTH * archive.stat().st_size)
            for entry in entries:
                _extract_entry(source, entry, root)
    except VerificationError as error:
        raise VerificationError(f"{name} {error.message}", hint="ask for the file that bundlegen wrote") from error
    except (zipfile.BadZipFile, zlib.error, EOFError, NotImplementedError, OSError, ValueError) as error:
        hint = "download it again; if it has parts, put all of them into one directory"
        raise VerificationError(f"{name} is an incomplete or damaged ZIP archive", hint=hint) from error


def _require_plain_entries(entries: Sequence[zipfile.ZipInfo], max_bytes: int) -> None:
    """Raise VerificationError, worded to follow the name of the archive, unless it is safe to unpack."""
    # The zipfile module yields no more of a file than its declared size.
    if sum(entry.file_size for entry in entries) > max_bytes:
        raise VerificationError(f"would be larger than {format_size(max_bytes)} when unpacked")
    for entry in entries:
        parts = _split_name(entry)
        if entry.flag_bits & _ENCRYPTED_FLAG:
            raise VerificationError("has a password")
        # The zipfile module cannot limit how much it decompresses at once with the other methods.
        if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
            raise VerificationError("has an unusual compression method")
        if len(parts) > _MAX_DEPTH or {"", ".", ".."} & {*parts} or entry.orig_filename != entry.filename:
            raise VerificationError(f"contains the unsafe path {entry.orig_filename[:100]!r}")
        if stat.S_IFMT(entry.external_attr >> 16) not in (0, stat.S_IFREG):
            raise VerificationError(f"contains {entry.filename[:100]!r}, which is not a regular file")


def _split_name(entry: zipfile.ZipInfo) -> list[str]:
    # Windows PowerShell separates directories with backslashes.
    return re.split(r"[/\\]", entry.filename.removeprefix("./"))


def _extract_entry(source: zipfile.ZipFile, entry: zipfile.ZipInfo, root: Path) -> None:
    path = root.joinpath(*_split_name(entry))
    with ExitStack() as stack:
        try:
            output = stack.enter_context(_create_private_file(path))
        except (FileExistsError, NotADirectoryError) as error:
            raise VerificationError(f"contains {entry.filename[:100]!r} twice") from error
        stream = stack.enter_context(source.open(entry))
        while block := stream.read(1 << 20):
            with translate_write_errors(path, _TEMPORARY_HINT):
                output.write(block)
                output.flush()


def _find_change_directory(root: Path, archive: Path) -> Path:
    """Return the directory that has all files of an archive. Raise VerificationError if it has no change."""
    directory = root
    while len(entries := [*directory.glob("*")]) - (directory / _MACOS_METADATA).is_dir() == 1:
        [entry] = (entry for entry in entries if entry.name != _MACOS_METADATA or not entry.is_dir())
        if not entry.is_dir():
            break
        directory = entry
    if not any(root.rglob(layout.CHECKSUMS_FILE)) and not any(root.rglob(f"*{layout.BUNDLE_SUFFIX}")):
        raise VerificationError(
            f"{archive} is a ZIP archive without a change or a bundle", hint="decompress it first with unzip"
        )
    return directory
