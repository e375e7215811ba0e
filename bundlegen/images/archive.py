"""Streaming access to container image archives, which are treated as untrusted input."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import io
import lzma
import re
import tarfile
import zlib
from collections.abc import Container, Iterator, Mapping, Sequence
from concurrent.futures import wait
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import IO, Final, NamedTuple

from bundlegen import layout
from bundlegen.bundle import pieces
from bundlegen.bundle.entry import ImageFile
from bundlegen.errors import Problem, SpecError
from bundlegen.images import contents
from bundlegen.images.contents import ArchiveEntry, Image, ImageError, find_common_architecture
from bundlegen.system.prose import mark_command
from bundlegen.system.threads import open_thread_pool

_BLOCK_SIZE: Final = 1 << 20
_MAX_ENTRIES: Final = 20000
_MAX_INDEX_NAME_LENGTH: Final = 100
_MAX_HEADER_BYTES: Final = 1 << 20
_MAX_BUFFERED_BYTES: Final = 32 << 20
_MAX_UNPACKED_BYTES: Final = 64 << 30
_XZ_MEMORY_LIMIT: Final = 96 << 20
_EXTENDED_HEADER_TYPES: Final = (tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK, tarfile.XHDTYPE, tarfile.XGLTYPE)
_DAMAGED: Final = "is truncated, damaged or not an image archive"


class Archive(NamedTuple):
    """An image archive and its images. ``size`` and ``sha256`` refer to ``prefix`` and the uncompressed tar file."""

    path: Path
    size: int
    sha256: str
    images: tuple[Image, ...]
    prefix: bytes = b""
    is_unfit_for_podman: bool = False


@dataclass(frozen=True)
class ImageArchives:
    """The image archives that bundles carry, and the images in each.

    ``unfit_for_podman`` has the paths of the archives that podman would have to import, but cannot.
    """

    files: tuple[ImageFile, ...]
    images_by_archive: Mapping[str, tuple[Image, ...]]
    unfit_for_podman: tuple[Path, ...] = ()


def read_tar_blocks(path: Path, prefix: bytes = b"") -> Iterator[bytes]:
    """Yield an archive or OCI layout directory as blocks of an uncompressed tar file, after the members in ``prefix``.

    Raises:
        ImageError: The archive is damaged or uses an unsupported compression.
        OSError: The archive cannot be read.
    """
    if prefix:
        yield prefix
    try:
        yield from _decompress(path)
    except (EOFError, zlib.error, lzma.LZMAError) as error:
        raise ImageError(_DAMAGED) from error
    except OSError as error:
        if error.errno is None:  # gzip and bz2 report corrupt data as an OSError without errno.
            raise ImageError(_DAMAGED) from error
        raise


def _decompress(path: Path) -> Iterator[bytes]:
    """Detect the archive's format and yield its uncompressed blocks."""
    if path.is_dir():
        yield from _tar_oci_layout(path)
        return
    with path.open("rb") as raw:
        start = raw.read(6)
        raw.seek(0)
        if start.startswith(b"\x1f\x8b"):
            with gzip.GzipFile(fileobj=raw) as packed:
                yield from _read_blocks(packed)
        elif start.startswith(b"BZh"):
            with bz2.BZ2File(raw) as packed_bz2:
                yield from _read_blocks(packed_bz2)
        elif start == b"\xfd7zXZ\0":
            yield from _decompress_xz(raw)
        elif start.startswith(b"\x28\xb5\x2f\xfd"):
            raise ImageError("is compressed with zstd", "decompress it first: " + mark_command(f"zstd -d {path.name}"))
        else:
            yield from _read_blocks(raw)


def require_archive_outline(path: Path) -> None:
    """Refuse what is evidently no image archive, in a time that does not depend on its size.

    That takes the tar headers of an uncompressed file, and the first header of any other.

    Raises:
        ImageError: The file is not an image archive.
        OSError: The file cannot be read.
    """
    names = set()
    try:
        with tarfile.open(path, "r:", tarinfo=BoundedTarInfo) as tar:
            for member in islice(iter(tar.next, None), _MAX_ENTRIES):
                tar.members = []  # type: ignore[attr-defined]
                names.add(member.name[:_MAX_INDEX_NAME_LENGTH].removeprefix("./"))
            if tar.next() is not None:
                return
    except (IsADirectoryError, tarfile.TarError, ValueError, OverflowError, RecursionError):
        try:
            tarfile.TarInfo.frombuf(_HashingStream(read_tar_blocks(path)).read(tarfile.BLOCKSIZE), "utf-8", "replace")
        except tarfile.HeaderError as error:
            raise ImageError(_DAMAGED) from error
    else:
        contents.require_image_index(names)


def read_archive(path: Path, *, for_podman: bool = False) -> Archive:
    """Read an archive and verify the checksums of its content.

    podman imports several images only from a Docker archive. With ``for_podman``, an OCI layout of several images
    therefore gets a manifest.json as its prefix.

    Raises:
        ImageError: The archive is not a valid image archive.
        OSError: The archive cannot be read.
    """
    require_archive_outline(path)
    stream = _HashingStream(read_tar_blocks(path))
    images, entries = _read_images(stream)
    if not for_podman or not contents.is_multi_image_layout(entries):
        return Archive(path, stream.size, stream.digest.hexdigest(), images)
    manifest = contents.render_docker_manifest(entries)
    if manifest is None:
        return Archive(path, stream.size, stream.digest.hexdigest(), images, is_unfit_for_podman=True)
    padding = bytes(-len(manifest) % tarfile.BLOCKSIZE)
    prefix = pieces.build_tar_header("manifest.json", len(manifest)) + manifest + padding
    stream = _HashingStream(read_tar_blocks(path, prefix))
    images, _ = _read_images(stream)
    return Archive(path, stream.size, stream.digest.hexdigest(), images, prefix)


def read_images_from_blocks(source: Iterator[bytes]) -> tuple[Image, ...]:
    """Consume an uncompressed archive and return its images, raising ImageError if it is invalid."""
    return _read_images(_HashingStream(source))[0]


def _read_images(stream: _HashingStream) -> tuple[tuple[Image, ...], dict[str, ArchiveEntry]]:
    """Parse the images in a tar stream, and read the stream to its end so that its checksum is complete.

    Returns:
        The images, and the archive's files by path.
    """
    try:
        entries, links = _read_entries(stream)
    except ImageError:
        raise
    except (EOFError, tarfile.TarError, ValueError, RecursionError) as error:
        # tarfile raises ValueError for malformed numbers and RecursionError for endless chains of headers.
        raise ImageError(_DAMAGED) from error
    images = contents.parse_images(entries, links)
    while stream.read(_BLOCK_SIZE):
        pass
    return images, entries


def read_archives(paths: Sequence[Path], spec: Path, *, for_podman: bool = False) -> ImageArchives:
    """Read and verify the image archives that the specification at ``spec`` lists.

    Raises:
        SpecError: Archives are invalid, or have no architecture in common. All problems are reported at once.
    """
    archives: dict[str, Archive] = {}
    problems = []
    with open_thread_pool() as pool:
        results = [pool.submit(read_archive, path, for_podman=for_podman) for path in paths]
        wait(results)
    for path, result in zip(paths, results, strict=True):
        try:
            archive = result.result()
        except ImageError as error:
            problems.append(Problem(str(spec), "images", f"{path} {error.message}", error.hint))
        except OSError as error:
            problems.append(Problem(str(spec), "images", f"{path} cannot be read: {error.strerror}", "check the disk"))
        else:
            archives[_name_in_bundle(path, archives)] = archive
    if problems:
        raise SpecError(problems)
    try:
        find_common_architecture({str(archive.path): archive.images for archive in archives.values()})
    except ValueError as error:
        raise SpecError(
            [Problem(str(spec), "images", str(error), "download all images for the same architecture")]
        ) from error
    return ImageArchives(
        tuple(
            ImageFile(name, archive.path, archive.sha256, archive.size, archive.prefix)
            for name, archive in sorted(archives.items())
        ),
        {name: archive.images for name, archive in archives.items()},
        tuple(archive.path for archive in archives.values() if archive.is_unfit_for_podman),
    )


def _name_in_bundle(path: Path, taken: Container[str]) -> str:
    """Return an unused file name, ending in ``.tar``, for the uncompressed archive inside a bundle."""
    stem = re.sub(r"\.(gz|xz|bz2|tgz|txz|tbz2?)$", "", path.name)
    name = stem if stem.endswith(".tar") else f"{stem}.tar"
    return name if name not in taken else f"{path.name}.tar"


class _HashingStream(io.RawIOBase):
    """A stream of blocks that is hashed and counted while it is read."""

    def __init__(self, source: Iterator[bytes]) -> None:
        super().__init__()
        self._source = source
        self._rest = b""
        self.digest = hashlib.sha256()
        self.size = 0

    def read(self, count: int) -> bytes:  # type: ignore[override]  # Reading to the end could exhaust memory.
        """Return up to ``count`` bytes, and add them to ``digest`` and ``size``.

        Raises:
            ImageError: The stream has exceeded the limit on the unpacked size.
        """
        while len(self._rest) < count and (block := next(self._source, b"")):
            self._rest += block
        result, self._rest = self._rest[:count], self._rest[count:]
        self.digest.update(result)
        self.size += len(result)
        if self.size > _MAX_UNPACKED_BYTES:
            raise ImageError(f"unpacks to more than {_MAX_UNPACKED_BYTES >> 30} GiB")
        return result


class BoundedTarInfo(tarfile.TarInfo):
    """A tar header that rejects oversized extended headers, which tarfile would load into memory."""

    # Overriding frombuf is the documented way, but Python's security fixes (as in Debian's 3.11.2) bypass it.
    def _proc_member(self, archive: tarfile.TarFile) -> tarfile.TarInfo:
        if self.type in _EXTENDED_HEADER_TYPES and self.size > _MAX_HEADER_BYTES:
            raise ImageError("has a header of more than 1 MiB")
        if self.type == tarfile.GNUTYPE_SPARSE:
            self._reject_sparse()
        info: tarfile.TarInfo = super()._proc_member(archive)  # type: ignore[misc]
        return info

    def _reject_sparse(self, *_: object) -> None:
        """Reject a sparse file, because both its size and its sparse map can be arbitrarily large."""
        raise ImageError("contains a sparse file, which is not valid in an image archive")

    # Extended headers can describe a sparse file in three formats.
    _proc_gnusparse_00 = _proc_gnusparse_01 = _proc_gnusparse_10 = _reject_sparse


def _read_entries(stream: _HashingStream) -> tuple[dict[str, ArchiveEntry], dict[str, str]]:
    """Return the regular files and the link targets of a tar stream, each keyed by path."""
    entries: dict[str, ArchiveEntry] = {}
    links: dict[str, str] = {}
    buffered = 0
    with tarfile.open(fileobj=stream, mode="r|", bufsize=_BLOCK_SIZE, tarinfo=BoundedTarInfo, errorlevel=1) as tar:
        while (member := tar.next()) is not None:
            tar.members = []  # type: ignore[attr-defined]
            if len(entries) + len(links) >= _MAX_ENTRIES:
                raise ImageError(f"contains more than {_MAX_ENTRIES} files")
            name = member.name.removeprefix("./")
            if member.isfile():
                entry = _read_entry(tar, member, hold=buffered < _MAX_BUFFERED_BYTES)
                buffered += len(entry.content or b"")
                entries[name] = entry
            elif member.issym():
                links[name] = f"{name.rpartition('/')[0]}/{member.linkname}"
            elif member.islnk():
                links[name] = member.linkname.removeprefix("./")
    return entries, links


def _read_entry(tar: tarfile.TarFile, member: tarfile.TarInfo, *, hold: bool) -> ArchiveEntry:
    """Hash one file of a tar stream, and keep its content if ``hold`` is set and it looks like small JSON."""
    digest, start, content, remaining = hashlib.sha256(), b"", b"", member.size
    # The first bytes identify JSON regardless of the file name, so layers are never kept in memory.
    keep = hold and member.size <= contents.MAX_JSON_BYTES
    source = tar.extractfile(member)
    while source is not None and remaining:
        block = source.read(min(remaining, _BLOCK_SIZE))
        if not block:
            raise EOFError
        start = start or block[:4]
        keep = keep and start.lstrip()[:1] in (b"{", b"[")
        digest.update(block)
        remaining -= len(block)
        if keep:
            content += block
    return ArchiveEntry(member.size, digest.hexdigest(), start, content if keep else None)


def _read_blocks(stream: IO[bytes] | gzip.GzipFile | bz2.BZ2File) -> Iterator[bytes]:
    while block := stream.read(_BLOCK_SIZE):
        yield block


def _decompress_xz(raw: IO[bytes]) -> Iterator[bytes]:
    """Decompress an xz stream with a memory limit, which lzma's file objects do not support."""
    inflater = lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=_XZ_MEMORY_LIMIT)
    while True:
        data = raw.read(_BLOCK_SIZE) if inflater.needs_input else b""
        if inflater.needs_input and not data:
            raise EOFError
        if block := inflater.decompress(data, _BLOCK_SIZE):
            yield block
        if inflater.eof:
            rest = inflater.unused_data.lstrip(b"\0") or raw.read(_BLOCK_SIZE).lstrip(b"\0")
            if not rest:
                return
            raise ImageError("consists of several xz streams", "decompress it first: " + mark_command("xz -d"))


def _tar_oci_layout(path: Path) -> Iterator[bytes]:
    """Yield an OCI layout directory as a tar file that depends only on the file names and contents."""
    for file in sorted(member for member in path.rglob("*") if member.is_file() and not member.is_symlink()):
        name = file.relative_to(path).as_posix()
        if not layout.is_safe_path(name):
            raise ImageError(f"contains a file name that is not valid in an OCI layout: {ascii(name)[:120]}")
        size = file.stat().st_size
        yield pieces.build_tar_header(name, size)
        remaining = size
        with file.open("rb") as stream:
            while remaining and (block := stream.read(min(remaining, _BLOCK_SIZE))):
                remaining -= len(block)
                yield block
        if remaining:
            raise EOFError
        yield bytes(-size % tarfile.BLOCKSIZE)
    yield bytes(2 * tarfile.BLOCKSIZE)
