"""In-memory unpacking of a bundle's pieces, treating the input as untrusted.

Only what ``bundlegen.bundle.pieces`` writes is accepted. Malicious archives exploit features that a general-purpose
reader supports: links, devices, sparse files, extended headers, unlimited gzip members and false sizes. Here, every tar
header must be byte-identical to the one that bundlegen would write for that name and size, and the amount of
decompressed data is limited.
"""

from __future__ import annotations

import hashlib
import tarfile
import zlib
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import IO, Final, TypeAlias

from bundlegen import layout
from bundlegen.addresses import InvalidValueError
from bundlegen.binaries.elf import identify_executable
from bundlegen.bundle import pieces
from bundlegen.images.archive import read_images_from_blocks
from bundlegen.images.contents import Image, ImageError
from bundlegen.spec.types import Executable

_BLOCK_SIZE: Final = 1 << 20
_MAX_INFLATED_BLOCK_SIZE: Final = 2 << 20  # The installer is cached only if it fits in one block.
_HEADER_READ_SIZE: Final = 4096
_MAX_NAME_LENGTH: Final = 4096
_MAX_TAR_MEMBERS: Final = 4096
_MAX_EXTRA_GZIP_MEMBERS: Final = 8
_MAX_BUFFERED_BYTES: Final = 64 << 20
_MAX_FILE_BYTES: Final = 8 << 20
_UNPACK_ALLOWANCE_BYTES: Final = 256 << 20
_MAX_COMPRESSION_RATIO: Final = 64

ImageFileOpener: TypeAlias = Callable[[str], IO[bytes]]
"""A callback that takes the payload path of an image archive or binary and opens the file to write it to."""
ImageScanResult: TypeAlias = tuple[Image, ...] | str
"""The images in an archive, or an error message to be printed after the archive's name."""
_gzip_member_cache: Final[dict[int, tuple[bytes, bytes]]] = {}
"""The compressed and decompressed form of the leading gzip members, by position. The bundles of a change share them."""
_last_scripts: Final[dict[str, tuple[bytes, str]]] = {}
"""The content and the checksum of each large script that was read last, so that bundles share one copy of it."""


class PayloadError(ValueError):
    """The payload was not written by bundlegen. The message lacks a subject, as in "is truncated". Callers add it."""


@dataclass
class PayloadContents:
    """The accumulated contents of the pieces in one file.

    Attributes:
        size: The size of the compressed file, which limits how much data may be decompressed.
        look_into_images: Whether to parse image archives and binaries, and fill ``images`` and ``binaries``.
        images: The scan result for each image archive, by payload path.
        binaries: The identity of each binary, or an error message to be printed after its path, by name.
        files: The content of every file except image archives and binaries, by payload path.
        sizes: The size of every file, by payload path.
        checksums: The SHA-256 of every file that was read completely, by payload path.
        directories: The directories in the payload.
        unpacked_bytes: The number of bytes decompressed so far.
        buffered_bytes: The total size of ``files``.
    """

    size: int
    look_into_images: bool = False
    images: dict[str, ImageScanResult] = field(default_factory=dict)
    binaries: dict[str, Executable | str] = field(default_factory=dict)
    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    sizes: dict[str, int] = field(default_factory=dict)
    checksums: dict[str, str] = field(default_factory=dict)
    directories: set[str] = field(default_factory=set)
    unpacked_bytes: int = 0
    buffered_bytes: int = 0

    def add(self, other: PayloadContents) -> None:
        """Add the contents of a further piece, except for ``files``. Raise PayloadError at a duplicate or a limit."""
        for name in (*other.directories, *other.sizes):
            self.require_new_entry(name)
        self.directories |= other.directories
        self.sizes |= other.sizes
        self.checksums |= other.checksums
        self.images |= other.images
        self.binaries |= other.binaries
        self.unpacked_bytes += other.unpacked_bytes
        self.count_unpacked(b"")

    def require_new_entry(self, name: str) -> None:
        """Raise PayloadError if a file or directory called ``name`` would be a duplicate, or one too many."""
        if len(self.sizes) + len(self.directories) >= _MAX_TAR_MEMBERS:
            raise PayloadError("contains too many files")
        if name in self.sizes or name in self.directories:
            raise PayloadError(f"contains {name[:200]!r} twice")

    def count_unpacked(self, block: bytes) -> bytes:
        """Add ``block`` to the decompressed total and return it. Raise PayloadError if the limit is exceeded."""
        self.unpacked_bytes += len(block)
        if self.unpacked_bytes > _UNPACK_ALLOWANCE_BYTES + _MAX_COMPRESSION_RATIO * self.size:
            raise PayloadError("exceeds the decompression limit for a file of this size")
        return block


class PieceReader:
    """A reader that decompresses one piece on demand and hashes the compressed data as it goes.

    Args:
        stream: The file, positioned at the start of the piece.
        size: The compressed size of the piece.
        contents: The accumulator that enforces the limit on decompressed data.
        headers_only: Whether only the first tar header will be read, so that reading ahead would be wasted.

    Attributes:
        digest: The running hash of the compressed piece.
    """

    def __init__(self, stream: IO[bytes], size: int, contents: PayloadContents, *, headers_only: bool = False) -> None:
        self._read_size = _HEADER_READ_SIZE if headers_only else _BLOCK_SIZE
        self._stream = stream
        self._remaining = size
        self._decompressed_blocks = self._inflate(contents)
        self._buffer = b""
        self._offset = 0  # Trimming the buffer after every small file would copy it each time.
        self.digest = hashlib.sha256()

    def take(self, count: int) -> bytes:
        """Return the next ``count`` decompressed bytes, or fewer at the end. ``count`` must be a few MiB at most."""
        while len(self._buffer) < self._offset + count and (block := next(self._decompressed_blocks, b"")):
            self._buffer, self._offset = self._buffer[self._offset :] + block, 0
        result = self._buffer[self._offset : self._offset + count]
        self._offset += len(result)
        return result

    def _read_compressed(self) -> bytes:
        """Read and hash the next block of compressed data. Return empty bytes at the end of the piece."""
        block = self._stream.read(min(self._read_size, self._remaining))
        self._remaining -= len(block)
        self.digest.update(block)
        return block

    def _inflate(self, contents: PayloadContents) -> Iterator[bytes]:
        """Yield the decompressed blocks of all gzip members in the piece."""
        number, unpacked_at_start = 0, contents.unpacked_bytes
        data = self._read_compressed()
        while data or not number:
            number += 1
            if (
                number
                > _MAX_EXTRA_GZIP_MEMBERS + (contents.unpacked_bytes - unpacked_at_start) // pieces.GZIP_MEMBER_SIZE
            ):
                raise PayloadError("has too many gzip members")
            compressed, content = _gzip_member_cache.get(number, (b"", b""))
            if compressed and data.startswith(compressed):
                data = data[len(compressed) :]
                yield contents.count_unpacked(content)
            else:
                data = yield from self._inflate_member(number, data, contents)
            data = data or self._read_compressed()

    def _inflate_member(self, number: int, start: bytes, contents: PayloadContents) -> Generator[bytes, None, bytes]:
        """Yield the decompressed blocks of the gzip member that begins in ``start``, and return the unused input."""
        data, inflater = start, zlib.decompressobj(31)
        if len(data) < 4:
            data += self._read_compressed()
        # The flags announce a name, a comment or an extra field, which could hold anything (RFC 1952 section 2.3).
        if data.startswith(b"\x1f\x8b\x08") and any(data[3:4]):
            raise PayloadError("has unexpected data in a gzip header")
        while not inflater.eof:
            data = data or self._read_compressed()
            if not data:
                raise PayloadError("is truncated")
            block = inflater.decompress(data, _MAX_INFLATED_BLOCK_SIZE)
            if number <= len(pieces.SHARED_SCRIPTS) and data is start and block and inflater.unused_data:
                _gzip_member_cache[number] = (data[: -len(inflater.unused_data)], block)
            if block:
                yield contents.count_unpacked(block)
            data = inflater.unconsumed_tail
        return inflater.unused_data


def unpack_piece(
    piece: PieceReader, contents: PayloadContents, *, headers_only: bool = False, save: ImageFileOpener | None = None
) -> None:
    """Add the files in a piece to ``contents``.

    Args:
        piece: The piece to read.
        contents: The accumulator to update.
        headers_only: Stop after the header of the first file, without reading its content.
        save: If given, opens the files to which image archives and binaries are written.

    Raises:
        PayloadError: The piece contains anything that bundlegen does not write.
    """
    try:
        while header := _read_tar_header(piece):
            name, size, is_directory = header
            contents.require_new_entry(name)
            if is_directory:
                contents.directories.add(name)
                continue
            contents.sizes[name] = size
            if headers_only:
                return
            contents.checksums[name] = _read_file(piece, contents, name, size, save)
            if any(piece.take(-size % tarfile.BLOCKSIZE)):
                raise PayloadError("contains unexpected data between files")
    except zlib.error as error:
        raise PayloadError("cannot be decompressed") from error


def _read_tar_header(piece: PieceReader) -> tuple[str, int, bool] | None:
    """Read and validate the next tar header. Return (path, size, is_directory), or None at the end of the archive."""
    raw = piece.take(tarfile.BLOCKSIZE)
    if len(raw) < tarfile.BLOCKSIZE:
        raise PayloadError("is truncated")
    if not any(raw):
        if piece.take(tarfile.BLOCKSIZE) != bytes(tarfile.BLOCKSIZE) or piece.take(1):
            raise PayloadError("contains data after the end of the archive")
        return None
    try:
        if raw[156:157] == tarfile.GNUTYPE_LONGNAME:
            size = tarfile.nti(raw[124:136])  # type: ignore[attr-defined]
            if not 0 < size <= _MAX_NAME_LENGTH:
                raise PayloadError("contains a file name that is too long")
            raw += piece.take(size + -size % tarfile.BLOCKSIZE + tarfile.BLOCKSIZE)
        return _parse_tar_header(raw)
    except (tarfile.HeaderError, UnicodeError) as error:
        raise PayloadError("contains an invalid tar header") from error


@lru_cache(maxsize=512)
def _parse_tar_header(raw: bytes) -> tuple[str, int, bool]:
    """Parse the header of a file, which a long name may precede. Most headers are the same in all bundles."""
    file_header, long_name = raw[-tarfile.BLOCKSIZE :], raw[tarfile.BLOCKSIZE : -tarfile.BLOCKSIZE]
    name = (long_name or raw[:100]).partition(b"\0")[0].decode("ascii")
    size = tarfile.nti(file_header[124:136])  # type: ignore[attr-defined]
    is_directory = file_header[156:157] == tarfile.DIRTYPE
    path = name.removeprefix("./").rstrip("/") if is_directory else name.removeprefix("./")
    if (
        not layout.is_safe_path(path)
        or path.startswith("/")
        or raw != pieces.build_tar_header(path, size, is_directory=is_directory)
    ):
        raise PayloadError(f"contains an entry that is not allowed in a bundle: {name[:200]!r}")
    return path, size, is_directory


def _read_file(
    piece: PieceReader, contents: PayloadContents, name: str, size: int, save: ImageFileOpener | None
) -> str:
    """Consume one file and return its SHA-256. An image archive or a binary is scanned, saved or only hashed."""
    binary = layout.parse_binary_name(name)
    digest = hashlib.sha256()
    blocks = _read_blocks(piece, size, digest)
    if not binary and not layout.is_image_archive(name):
        if size > _MAX_FILE_BYTES:
            raise PayloadError(f"contains a file that is too large: {name[:200]}")
        contents.buffered_bytes += size
        if contents.buffered_bytes > _MAX_BUFFERED_BYTES:
            raise PayloadError("is too large, even without its images")
        content = contents.files[name] = piece.take(size)
        if len(content) < size:
            raise PayloadError("is truncated")
        if name not in pieces.SHARED_SCRIPTS:
            return hashlib.sha256(content).hexdigest()
        if (script := _last_scripts.get(name)) is None or script[0] != content:
            script = _last_scripts[name] = content, hashlib.sha256(content).hexdigest()
        contents.files[name] = script[0]
        return script[1]
    if contents.look_into_images and binary:
        contents.binaries[binary] = _scan_binary(binary, blocks)
    elif contents.look_into_images:
        contents.images[name] = _scan_image_archive(blocks)
    elif save is not None:
        with save(name) as target:
            target.writelines(blocks)
    for _ in blocks:
        pass
    return digest.hexdigest()


def _read_blocks(piece: PieceReader, size: int, digest: hashlib._Hash) -> Iterator[bytes]:
    """Yield the next ``size`` bytes of the piece in blocks, adding each block to ``digest``."""
    while size:
        block = piece.take(min(size, _BLOCK_SIZE))
        if not block:
            raise PayloadError("is truncated")
        size -= len(block)
        digest.update(block)
        yield block


def _scan_binary(name: str, blocks: Iterator[bytes]) -> Executable | str:
    """Return the identity of a binary, or a message that explains why it is invalid."""
    try:
        return identify_executable(name, blocks)
    except InvalidValueError as error:
        return error.message


def _scan_image_archive(blocks: Iterator[bytes]) -> ImageScanResult:
    """Return the images in an image archive, or a message that explains why the archive is invalid.

    The archive parser would blame the archive for an error in the surrounding payload. Such an error is therefore
    held back and raised after the parser has finished.
    """
    payload_errors: list[Exception] = []

    def defer_errors() -> Iterator[bytes]:
        try:
            yield from blocks
        except (PayloadError, zlib.error) as error:
            payload_errors.append(error)

    stream = defer_errors()
    try:
        result: ImageScanResult = read_images_from_blocks(stream)
    except ImageError as error:
        result = error.message
    for _ in stream:
        pass
    if payload_errors:
        raise payload_errors[0]
    return result
