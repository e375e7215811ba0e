"""In-memory unpacking of the archives and compressed files that small files travel in."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from bundlegen.system.file_types import detect_compression
from bundlegen.system.text import format_size

_MAX_MEMBERS: Final = 10_000
_MAX_TOTAL_BYTES: Final = 128 << 20
_ZIP_ENCRYPTED_FLAG: Final = 1
_OFFICE_MEMBERS: Final = frozenset({"[Content_Types].xml", "META-INF/manifest.xml"})
_DECOMPRESSORS: Final[dict[str, Callable[[io.BytesIO], Any]]] = {
    "gunzip": gzip.open,
    "bunzip2": bz2.open,
    "unxz": lzma.open,
}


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


def unpack(name: str, content: bytes, max_bytes: int) -> Iterator[ArchiveMember]:
    """Yield the files in ``content``, or ``content`` itself if it is not an archive. An inner archive is a problem.

    Args:
        name: The name of the file.
        content: Its bytes, which are untrusted.
        max_bytes: The size limit of each unpacked file.
    """
    total_bytes = count = 0
    try:
        for count, member in enumerate(_list_members(name, content, max_bytes + 1), start=1):
            total_bytes += len(member.content)
            if total_bytes > _MAX_TOTAL_BYTES or count > _MAX_MEMBERS:
                yield ArchiveMember(name, problem="holds too much to be read in full; unpack it first")
                return
            if len(member.content) > max_bytes:
                yield ArchiveMember(member.name, problem=f"is larger than {format_size(max_bytes)} when unpacked")
            elif compression := detect_compression(member.content):
                yield ArchiveMember(member.name, problem="is {}; unpack it first with {}".format(*compression))
            else:
                yield member
        if not count:
            yield ArchiveMember(name, problem="is an empty archive")
    except Exception:  # noqa: BLE001 - The decompressors and parsers raise more types than they document.
        yield ArchiveMember(name, problem="is an incomplete or damaged archive")


def _list_members(name: str, content: bytes, read_size: int) -> Iterator[ArchiveMember]:
    """Yield the files of an archive, or else the file itself, each cut off after ``read_size`` bytes."""
    if decompress := _DECOMPRESSORS.get(_name_unpacker(content)):
        with decompress(io.BytesIO(content)) as file:
            content = file.read(read_size)
    unpacker = _name_unpacker(content) if len(content) < read_size else ""
    if unpacker == "unzip":
        yield from _read_zip(name, content, read_size)
    elif unpacker == "tar xf":
        yield from _read_tar(name, content, read_size)
    else:
        yield ArchiveMember(name, content)


def _name_unpacker(content: bytes) -> str:
    return (detect_compression(content) or ("", ""))[1]


def _read_tar(name: str, content: bytes, read_size: int) -> Iterator[ArchiveMember]:
    with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
        for entry in archive:
            path = f"{name}/{entry.name.removeprefix('./')}"
            if entry.isfile() and (file := archive.extractfile(entry)):
                yield ArchiveMember(path, file.read(read_size))
            elif not entry.isdir():
                yield ArchiveMember(path, problem="is not a regular file")


def _read_zip(name: str, content: bytes, read_size: int) -> Iterator[ArchiveMember]:
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        entries = [entry for entry in archive.infolist() if not entry.is_dir()]
        if _OFFICE_MEMBERS.intersection(archive.namelist()):
            yield ArchiveMember(name, problem="is an office document; save it as plain text")
        elif any(entry.flag_bits & _ZIP_ENCRYPTED_FLAG for entry in entries):
            yield ArchiveMember(name, problem="is a ZIP archive with a password; unpack it first")
        # The zipfile module cannot limit how much it decompresses at once with the other methods.
        elif any(entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for entry in entries):
            yield ArchiveMember(name, problem="is a ZIP archive with an unusual compression method; unpack it first")
        else:
            for entry in entries:
                with archive.open(entry) as file:
                    # Windows PowerShell separates directories with backslashes.
                    yield ArchiveMember(f"{name}/" + entry.filename.replace("\\", "/"), file.read(read_size))
