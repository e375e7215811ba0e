"""A change as it comes from a ticket: in a ZIP archive, which is untrusted input, or with its bundles in parts."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, takewhile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import BundlegenError, VerificationError
from bundlegen.reader.change_files import ChangeFiles, is_split_part
from bundlegen.reader.zip_file import DamagedZipError, ZipError, read_zip_files
from bundlegen.system.files import open_regular_file, translate_write_errors

_ZIP_MAGIC: Final = b"PK\x03\x04"
_FIRST_PART: Final = re.compile(r"(.*\.zip)\.001(\.[A-Za-z0-9]{1,16})?")
_TEMPORARY_HINT: Final = "with the variable TMPDIR"


class Attachments(NamedTuple):
    """Files that can be read as usual.

    Attributes:
        path: The bundle or the change directory. It is a temporary one if the original had to be unpacked.
        original: The path that the user knows it by.
        root: The temporary directory with everything that was unpacked, or else ``path``.
        source: The archive that ``root`` was made from, or else ``path``.
        stack: Deletes the temporary files.
    """

    path: Path
    original: Path
    root: Path
    source: Path
    stack: ExitStack

    @property
    def is_archive(self) -> bool:
        """Whether the files come from a ZIP archive."""
        return self.root != self.source

    def restore_names(self, text: str) -> str:
        """Replace the temporary paths in a message with those that the user knows."""
        if not self.is_archive:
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
    """Provide the content of a ZIP archive, or one file in it. Any other path is provided as it is.

    Raises:
        VerificationError: The archive is damaged, unsafe or too large, or has no change.
        OutputError: The temporary directory is full.
    """
    with ExitStack() as stack:
        attachments = Attachments(path, path, path, path, stack)
        if archive := _find_archive(path):
            temporary = _create_temporary_directory(attachments)
            root, inner = temporary / "attachments", path.relative_to(archive)
            _extract_archive(_join_archive(archive, temporary / "joined"), root, archive)
            is_real_path = inner.parts and os.path.lexists(root / inner.parts[0])
            target = (root if is_real_path else _find_change_directory(root, archive)) / inner
            attachments = Attachments(target, path, root, archive, stack)
        try:
            yield attachments
        except BundlegenError as error:
            error.message = attachments.restore_names(error.message)
            error.problems = tuple(
                problem._replace(message=attachments.restore_names(problem.message)) for problem in error.problems
            )
            raise


def join_parts(files: ChangeFiles, attachments: Attachments, only: str = "") -> None:
    """Add each listed file that is present only as its parts to ``files.joined``, or only the one with that name."""
    names = sorted(name for name in files.checksums if name.startswith(only))
    for index, name in enumerate(names):
        if name.endswith((layout.BUNDLE_SUFFIX, layout.SHARED_IMAGES_FILE)) and not os.path.lexists(files.locate(name)):
            followers = takewhile(lambda other: other.startswith(name), names[index + 1 :])  # noqa: B023
            parts = [other for other in followers if is_split_part(other, name)]
            if parts and all(files.locate(part).is_file() and not files.is_too_large(part) for part in parts):
                files.joined[name] = _create_temporary_directory(attachments) / name
                _concatenate([*map(files.locate, parts)], files.joined[name])


def _create_temporary_directory(attachments: Attachments) -> Path:
    with translate_write_errors(attachments.original, _TEMPORARY_HINT):
        return Path(attachments.stack.enter_context(TemporaryDirectory(prefix="bundlegen-")))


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


def _extract_archive(archive: Path, root: Path, name: Path) -> None:
    """Unpack ``archive`` into the new directory ``root``. Errors call it ``name``."""
    root.mkdir()
    try:
        with open_regular_file(archive) as stream:
            for path, blocks in read_zip_files(stream):
                _extract_file(root, path, blocks)
    except (DamagedZipError, OSError) as error:
        hint = "download it again; if it has parts, put all of them into one directory"
        raise VerificationError(f"{name} {DamagedZipError()}", hint=hint) from error
    except ZipError as error:
        raise VerificationError(f"{name} {error}", hint="ask for the file that bundlegen wrote") from error


def _extract_file(root: Path, name: str, blocks: Iterator[bytes]) -> None:
    try:
        output = _create_private_file(root / name)
    except (FileExistsError, NotADirectoryError) as error:
        raise ZipError(f"contains {name[:100]!r} twice") from error
    with translate_write_errors(root / name, _TEMPORARY_HINT), output:
        output.writelines(blocks)


def _find_change_directory(root: Path, archive: Path) -> Path:
    """Return the directory that has all changes of an archive. Raise VerificationError if there is none."""
    for pattern in (layout.CHECKSUMS_FILE, f"[!.]*{layout.BUNDLE_SUFFIX}"):
        if directories := {path.parent for path in root.rglob(pattern)}:
            return Path(os.path.commonpath(directories))
    raise VerificationError(
        f"{archive} is a ZIP archive without a change or a bundle", hint="decompress it first with unzip"
    )
