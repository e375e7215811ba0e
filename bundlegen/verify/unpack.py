"""Unpacks a bundle's pieces in memory, believing nothing: only what :mod:`bundlegen.bundle.pieces` writes is accepted.

A hostile archive works by what a general reader is willing to do: links, devices, sparse files, extended headers,
endless gzip members, sizes that are not true. Here every tar header has to be, byte for byte, the one bundlegen would
write for that name and size, and what is unpacked is counted.
"""

from __future__ import annotations

import hashlib
import tarfile
import zlib
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from typing import IO, Final, TypeAlias

from bundlegen import layout
from bundlegen.bundle import pieces
from bundlegen.images.archive import read_images_from_blocks
from bundlegen.images.contents import Image, ImageError

_BLOCK: Final = 1 << 20
_NAME_MAX: Final = 4096
_MEMBERS_MAX: Final = 4096
_GZIP_MEMBERS_MAX: Final = 8
_HELD_MAX: Final = 64 << 20
_FILE_MAX: Final = 8 << 20
_GROWTH_BASE: Final = 256 << 20
_GROWTH_FACTOR: Final = 64

ImageFileOpener: TypeAlias = Callable[[str], IO[bytes]]
"""Opens the file that an image, by its path in the payload, is to be written to."""
ImageScanResult: TypeAlias = tuple[Image, ...] | str
"""The images in an archive, or why they cannot be told, in words that continue the archive's name."""
_shared: Final[dict[int, tuple[bytes, bytes]]] = {}
"""The first gzip members, compressed and not, by their number: all bundles of a change begin with the same ones."""


class PayloadError(ValueError):
    """Why the payload is none of bundlegen's, in words that continue "its payload"."""


@dataclass
class PayloadContents:
    """What the pieces of a file of ``size`` bytes hold.

    ``files`` has the small files by their path in the payload, image archives are only hashed; ``sizes`` and ``sums``
    have all. A file whose piece was not read to its end has no sum. ``look_into_images``: what is in image archives is
    then in ``images`` by their path.
    """

    size: int
    look_into_images: bool = False
    images: dict[str, ImageScanResult] = field(default_factory=dict)
    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    sizes: dict[str, int] = field(default_factory=dict)
    sums: dict[str, str] = field(default_factory=dict)
    folders: set[str] = field(default_factory=set)
    unpacked: int = 0
    held: int = 0

    def counted(self, block: bytes) -> bytes:
        """``block``, once it is counted. Raises PayloadError if that is more than a file of this size ever holds."""
        self.unpacked += len(block)
        if self.unpacked > _GROWTH_BASE + _GROWTH_FACTOR * self.size:
            raise PayloadError("unpacks to far more than any bundle of its size")
        return block


class PieceReader:
    """One compressed piece of a file: hashed as it is read, and unpacked as its bytes are asked for.

    ``whole``: the hash of the whole file. ``contents`` counts what is unpacked.
    """

    def __init__(self, stream: IO[bytes], size: int, whole: hashlib._Hash, contents: PayloadContents) -> None:
        self._stream = stream
        self._left = size
        self._whole = whole
        self._unpacked = self._inflate(contents)
        self._rest = b""
        self._taken = 0  # of the rest: to cut it for each small file would copy it each time
        self.digest = hashlib.sha256()

    def take(self, count: int) -> bytes:
        """Just so many unpacked bytes, at most a block; fewer at the end."""
        while len(self._rest) < self._taken + count and (block := next(self._unpacked, b"")):
            self._rest, self._taken = self._rest[self._taken :] + block, 0
        result = self._rest[self._taken : self._taken + count]
        self._taken += len(result)
        return result

    def drain(self) -> None:
        """Reads on to the end of the piece."""
        while self._read():
            pass

    def _read(self) -> bytes:
        block = self._stream.read(min(_BLOCK, self._left))
        self._left -= len(block)
        self.digest.update(block)
        self._whole.update(block)
        return block

    def _inflate(self, contents: PayloadContents) -> Iterator[bytes]:
        """Gzip member after gzip member."""
        number, before = 0, contents.unpacked
        data = self._read()
        while data or not number:
            number += 1
            if number > _GZIP_MEMBERS_MAX + (contents.unpacked - before) // pieces.GZIP_MEMBER_SIZE:
                raise PayloadError("is compressed in more parts than any bundle's")
            packed, content = _shared.get(number, (b"", b""))
            if packed and data.startswith(packed):
                data = data[len(packed) :]
                yield contents.counted(content)
            else:
                data = yield from self._member(number, data, contents)
            data = data or self._read()

    def _member(self, number: int, start: bytes, contents: PayloadContents) -> Generator[bytes, None, bytes]:
        """One gzip member, which begins with ``start``. Returns what was read beyond it."""
        data, inflater = start, zlib.decompressobj(31)
        while not inflater.eof:
            data = data or self._read()
            if not data:
                raise PayloadError("ends early")
            block = inflater.decompress(data, _BLOCK)
            if number <= len(pieces.SHARED_SCRIPTS) and data is start and inflater.unused_data:
                _shared[number] = (data[: -len(inflater.unused_data)], block)
            if block:
                yield contents.counted(block)
            data = inflater.unconsumed_tail
        return inflater.unused_data


def unpack_piece(
    piece: PieceReader, contents: PayloadContents, *, headers_only: bool = False, save: ImageFileOpener | None = None
) -> int:
    """Adds what is in the piece to ``contents``; returns how many bytes of files there are in it.

    ``save``: images are written there. ``headers_only``: stops where the first file's bytes begin. Raises PayloadError
    for anything bundlegen does not write.
    """
    total = 0
    try:
        while header := _header(piece):
            name, size, folder = header
            if len(contents.sizes) + len(contents.folders) >= _MEMBERS_MAX:
                raise PayloadError("holds more files than any bundle")
            if name in contents.sizes or name in contents.folders:
                raise PayloadError(f"holds {name[:200]!r} twice")
            if folder:
                contents.folders.add(name)
                continue
            contents.sizes[name] = size
            total += size
            if headers_only:
                return total
            contents.sums[name] = _file(piece, contents, name, size, save)
            if any(piece.take(-size % tarfile.BLOCKSIZE)):
                raise PayloadError("holds something between its files")
    except zlib.error as error:
        raise PayloadError("cannot be decompressed") from error
    return total


def _header(piece: PieceReader) -> tuple[str, int, bool] | None:
    """Name and size of what comes next, and whether it is a folder; None at the end."""
    raw = piece.take(tarfile.BLOCKSIZE)
    if len(raw) < tarfile.BLOCKSIZE:
        raise PayloadError("ends early")
    if not any(raw):
        if piece.take(tarfile.BLOCKSIZE) != bytes(tarfile.BLOCKSIZE) or piece.take(1):
            raise PayloadError("goes on after its end")
        return None
    try:
        own, name = raw, raw[:100].partition(b"\0")[0].decode("ascii")
        if raw[156:157] == tarfile.GNUTYPE_LONGNAME:
            size = tarfile.nti(raw[124:136])  # type: ignore[attr-defined]
            if not 0 < size <= _NAME_MAX:
                raise PayloadError("names a file in more characters than any bundle")
            text = piece.take(size + -size % tarfile.BLOCKSIZE)
            name = text[: size - 1].decode("ascii")
            own = piece.take(tarfile.BLOCKSIZE)
            raw += text + own
        size = tarfile.nti(own[124:136])  # type: ignore[attr-defined]
    except (tarfile.HeaderError, UnicodeError) as error:
        raise PayloadError("holds a header that cannot be read") from error
    folder = own[156:157] == tarfile.DIRTYPE
    plain = name.removeprefix("./").rstrip("/") if folder else name.removeprefix("./")
    if (
        not layout.is_safe_path(plain)
        or plain.startswith("/")
        or raw != pieces.build_tar_header(plain, size, folder=folder)
    ):
        raise PayloadError(f"holds something that does not belong in a bundle: {name[:200]!r}")
    return plain, size, folder


def _file(piece: PieceReader, contents: PayloadContents, name: str, size: int, save: ImageFileOpener | None) -> str:
    """Takes one file, and returns its SHA-256."""
    digest = hashlib.sha256()
    blocks = _blocks(piece, size, digest)
    if not layout.is_image_archive(name):
        if size > _FILE_MAX:
            raise PayloadError(f"holds a file that is too large: {name[:200]}")
        contents.held += size
        if contents.held > _HELD_MAX:
            raise PayloadError("is larger than any bundle's, images apart")
        contents.files[name] = b"".join(blocks)
    elif contents.look_into_images:
        contents.images[name] = _images(blocks)
    elif save is not None:
        with save(name) as target:
            target.writelines(blocks)
    for _ in blocks:
        pass
    return digest.hexdigest()


def _blocks(piece: PieceReader, size: int, digest: hashlib._Hash) -> Iterator[bytes]:
    while size:
        block = piece.take(min(size, _BLOCK))
        if not block:
            raise PayloadError("ends early")
        size -= len(block)
        digest.update(block)
        yield block


def _images(blocks: Iterator[bytes]) -> ImageScanResult:
    """What is in an archive. Whoever reads it takes what fails here for a fault of the archive: it is raised later."""
    failed: list[Exception] = []

    def source() -> Iterator[bytes]:
        try:
            yield from blocks
        except (PayloadError, zlib.error) as error:
            failed.append(error)

    taken = source()
    try:
        found: ImageScanResult = read_images_from_blocks(taken)
    except ImageError as error:
        found = error.message
    for _ in taken:
        pass
    if failed:
        raise failed[0]
    return found
