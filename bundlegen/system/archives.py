"""In-memory unpacking of the archives, compressed files and saved e-mails that small files travel in."""

from __future__ import annotations

import bz2
import email
import gzip
import io
import lzma
import re
import tarfile
import zipfile
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from bundlegen.system.file_types import detect_compression
from bundlegen.system.text import format_size

_MAX_DEPTH: Final = 4
_MAX_MEMBERS: Final = 10_000
_MAX_TOTAL_BYTES: Final = 128 << 20
_ZIP_ENCRYPTED_FLAG: Final = 1
_OFFICE_MEMBERS: Final = frozenset({"[Content_Types].xml", "META-INF/manifest.xml"})
_DECOMPRESSORS: Final[dict[str, Callable[[io.BytesIO], Any]]] = {
    "gunzip": gzip.open,
    "bunzip2": bz2.open,
    "unxz": lzma.open,
}
_MIME_HEADER: Final = re.compile(
    rb"(From .*\n)?([!-9;-~]+:.*\n([ \t].*\n)*)*?(MIME-Version|Content-Transfer-Encoding):", re.IGNORECASE
)
_MAX_HEADER_BYTES: Final = 1 << 16


class ArchiveMember(NamedTuple):
    """An unpacked file.

    Attributes:
        name: Its path, which continues the name of the archive, as in ``reports.zip/a.report.txt``.
        content: Its bytes.
        problem: Why it could not be unpacked, worded to follow the name, or an empty string.
    """

    name: str
    content: bytes = b""
    problem: str = ""


class _UnpackError(Exception):
    """An archive cannot be unpacked. The message is worded to follow its name."""


def unpack(name: str, content: bytes, max_bytes: int) -> Iterator[ArchiveMember]:
    """Yield the files in ``content``, or ``content`` itself if it is not an archive.

    Args:
        name: The name of the file.
        content: Its bytes, which are untrusted.
        max_bytes: The size limit of each unpacked file.
    """
    total_bytes = member_count = 0

    def walk(member: ArchiveMember, depth: int) -> Iterator[ArchiveMember]:
        nonlocal total_bytes, member_count
        if len(member.content) > max_bytes:
            yield ArchiveMember(member.name, problem=f"is larger than {format_size(max_bytes)} when unpacked")
            return
        members = _list_members(member, max_bytes + 1)
        if members is None:
            yield member
            return
        try:
            if depth == _MAX_DEPTH:
                raise _UnpackError("is nested in too many archives; unpack it first")  # noqa: TRY301
            count_before = member_count
            for inner in members:
                total_bytes, member_count = total_bytes + len(inner.content), member_count + 1
                if total_bytes > _MAX_TOTAL_BYTES or member_count > _MAX_MEMBERS:
                    raise _UnpackError("holds too much to be read in full; unpack it first")  # noqa: TRY301
                yield from walk(inner, depth + 1)
            if member_count == count_before:
                yield ArchiveMember(member.name, problem="is an empty archive")
        except _UnpackError as error:
            yield ArchiveMember(member.name, problem=str(error))
        except Exception:  # noqa: BLE001 - The decompressors and parsers raise more types than they document.
            yield ArchiveMember(member.name, problem="is an incomplete or damaged archive")

    return walk(ArchiveMember(name, content), 0)


def _list_members(archive: ArchiveMember, read_size: int) -> Iterator[ArchiveMember] | None:
    """Return the files directly in an archive, each cut off after ``read_size`` bytes, or None for any other file."""
    if compression := detect_compression(archive.content):
        return _read_archive(archive, *compression, read_size)
    if _MIME_HEADER.match(archive.content[:_MAX_HEADER_BYTES]):
        return _read_mail(archive)
    return None


def _read_archive(archive: ArchiveMember, description: str, command: str, read_size: int) -> Iterator[ArchiveMember]:
    stream = io.BytesIO(archive.content)
    if command in _DECOMPRESSORS:
        with _DECOMPRESSORS[command](stream) as file:
            yield ArchiveMember(archive.name, file.read(read_size))
    elif command == "unzip":
        yield from _read_zip(archive.name, stream, read_size)
    elif command == "tar xf":
        with tarfile.open(fileobj=stream, mode="r:") as tar:
            for entry in tar:
                name = f"{archive.name}/{entry.name.removeprefix('./')}"
                if entry.isfile() and (file := tar.extractfile(entry)):
                    yield ArchiveMember(name, file.read(read_size))
                elif not entry.isdir():
                    yield ArchiveMember(name, problem="is not a regular file")
    else:
        raise _UnpackError(f"is {description}; unpack it first with {command}")


def _read_zip(name: str, stream: io.BytesIO, read_size: int) -> Iterator[ArchiveMember]:
    with zipfile.ZipFile(stream) as archive:
        if _OFFICE_MEMBERS.intersection(archive.namelist()):
            raise _UnpackError("is an office document; save it as plain text")
        for entry in archive.infolist():
            if entry.flag_bits & _ZIP_ENCRYPTED_FLAG:
                raise _UnpackError("is a ZIP archive with a password; unpack it first")
            # The zipfile module cannot limit how much it decompresses at once with the other methods.
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise _UnpackError("is a ZIP archive with an unusual compression method; unpack it first")
            if not entry.is_dir():
                with archive.open(entry) as file:
                    # Windows PowerShell separates directories with backslashes.
                    yield ArchiveMember(f"{name}/" + entry.filename.replace("\\", "/"), file.read(read_size))


def _read_mail(mail: ArchiveMember) -> Iterator[ArchiveMember]:
    parts = (part for part in email.message_from_bytes(mail.content).walk() if not part.is_multipart())
    for number, part in enumerate(parts, start=1):
        content = part.get_payload(decode=True)
        name = part.get_filename() or f"part-{number}"
        yield ArchiveMember(f"{mail.name}/{name}", content if isinstance(content, bytes) else b"")
