"""The compressed tar archives ("pieces") that follow the stub in a bundle.

A makeself archive can consist of several pieces, and a gzip stream of several members. bundlegen uses both features to
compress shared content only once: install.sh and image.sh are the leading gzip members of every bundle's first piece,
and each container image archive and each binary is a piece of its own.

The output is reproducible. It depends only on the bundle plan and on the versions of zlib and libdeflate, never on the
time, user, paths or CPUs of the build machine.
"""

from __future__ import annotations

import hashlib
import io
import tarfile
import zlib
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

import deflate

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, make_entry, render_manifest
from bundlegen.layout import DEFAULT_COMPRESSOR, Compressor
from bundlegen.system.threads import map_ahead, open_thread_pool

MTIME: Final = 315532800
"""1980-01-01. GNU tar warns about timestamps in or before 1970, and about those ahead of a slow host clock."""

GZIP_MEMBER_SIZE: Final = 4 << 20
"""Uncompressed bytes per gzip member of an image: small enough to buffer several, large enough to compress well."""

SHARED_SCRIPTS: Final = (layout.INSTALLER, layout.IMAGE_SCRIPT)
"""The scripts at the start of the payload. Each is a separate gzip member, so that bundles can share it."""

_SHARED_COMPRESSION_LEVEL: Final = 2  # Level 4 takes half as long again for the installer, and saves only 23 kB.
_COMPRESSION_LEVEL: Final = 6  # Level 9 takes four times as long and barely shrinks the per-host files.
_ITEM_LEVELS: Final = {"libdeflate": (4, 2), "zlib": (6, 4)}
"""The levels for images and for binaries. libdeflate's are at least twice as fast, for 1 to 3 % more bytes.

Its level 1 would add 9 % to kubeadm. Other levels would not give the payload files that histories record.
"""
_BLOCK_SIZE: Final = 1 << 20
_TAR_END_MARKER: Final = bytes(2 * tarfile.BLOCKSIZE)


class PayloadPiece(NamedTuple):
    """One gzip-compressed tar archive in a bundle.

    Attributes:
        size: The compressed size in bytes.
        sha256: The checksum of the compressed data.
        unpacked_size: The total size of the files in the archive, in bytes.
        content: The compressed data, if it is held in memory.
        path: The file that contains the compressed data, if it is on disk.
        offset: The position of the compressed data in that file.
    """

    size: int
    sha256: str
    unpacked_size: int
    content: bytes | None = None
    path: Path | None = None
    offset: int = 0

    def blocks(self) -> Iterator[bytes]:
        """Yield the compressed data. A piece on disk is read in blocks of 1 MiB."""
        if self.content is not None:
            yield self.content
        elif self.path is not None:
            with self.path.open("rb") as stream:
                stream.seek(self.offset)
                remaining = self.size
                while block := stream.read(min(remaining, _BLOCK_SIZE)):
                    remaining -= len(block)
                    yield block


def build_configuration_piece(files: Sequence[BundleEntry], *, has_manifest: bool = True) -> PayloadPiece:
    """Build the first piece of a bundle, which contains MANIFEST and all but the image archives and binaries.

    Args:
        files: All entries of the bundle, sorted by destination.
        has_manifest: False for an archive that is not a bundle.
    """
    entries = [entry for entry in files if entry.content is not None]
    if has_manifest:
        entries.append(make_entry(layout.MANIFEST, render_manifest(files), layout.MODE_PLAIN, ""))
    shared = [entry for entry in entries if entry.destination in SHARED_SCRIPTS]
    per_host = [entry for entry in entries if entry.destination not in SHARED_SCRIPTS]
    content = b"".join(_compress_shared_script(entry.destination, entry.content or b"") for entry in shared)
    body = io.BytesIO()
    for name in _list_directories(per_host):
        body.write(build_tar_header(name, 0, is_directory=True))
    for entry in sorted(per_host, key=lambda entry: layout.payload_path(entry.destination)):
        body.write(_build_tar_member(layout.payload_path(entry.destination), entry.content or b""))
    body.write(_TAR_END_MARKER)
    content += _compress_gzip_member(body.getvalue())
    unpacked_size = sum(entry.size for entry in entries)
    return PayloadPiece(len(content), hashlib.sha256(content).hexdigest(), unpacked_size, content=content)


def build_file_piece(name: str, content: bytes) -> PayloadPiece:
    """Build a piece that contains one small file."""
    compressed = _compress_gzip_member(_build_tar_member(name, content) + _TAR_END_MARKER)
    return PayloadPiece(len(compressed), hashlib.sha256(compressed).hexdigest(), len(content), content=compressed)


def write_image_piece(
    image: BundleEntry, source: Iterable[bytes], target: Path, compressor: Compressor = DEFAULT_COMPRESSOR
) -> PayloadPiece:
    """Compress one container image archive or binary into the new file ``target`` and return the resulting piece.

    Chunks of ``GZIP_MEMBER_SIZE`` bytes are compressed in parallel. The output does not depend on the number of CPUs.

    Args:
        image: The planned entry, with the expected size and checksum.
        source: The content of the image archive, in blocks.
        target: The file to create.
        compressor: The library to compress with.

    Raises:
        OSError: The file cannot be written.
        ValueError: ``source`` does not have the planned checksum.
    """
    source_digest = hashlib.sha256()

    def generate_tar() -> Iterator[bytes]:
        yield build_tar_header(layout.payload_path(image.destination), image.size)
        for block in source:
            source_digest.update(block)
            yield block
        if source_digest.hexdigest() != image.sha256:
            raise ValueError("the file changed while it was being read")
        yield bytes(-image.size % tarfile.BLOCKSIZE) + _TAR_END_MARKER

    digest = hashlib.sha256()
    image_level, binary_level = _ITEM_LEVELS[compressor]
    level = image_level if layout.is_image_archive(image.destination) else binary_level

    def compress(chunk: bytes) -> bytes | bytearray:
        return _compress_gzip_member(chunk, level) if compressor == "zlib" else deflate.gzip_compress(chunk, level)

    with target.open("xb") as stream, open_thread_pool() as pool:
        for compressed in map_ahead(pool, compress, _rechunk(generate_tar(), GZIP_MEMBER_SIZE)):
            digest.update(compressed)
            stream.write(compressed)
        size = stream.tell()
    return PayloadPiece(size, digest.hexdigest(), image.size, path=target)


def render_image_index(pieces: Iterable[tuple[str, PayloadPiece]]) -> bytes:
    """Return the content of images/PIECES: the name, offset, size and checksum of each piece, in the given order."""
    lines, offset = [], 0
    for name, piece in pieces:
        lines.append(f"{name} {offset} {piece.size} {piece.sha256}\n")
        offset += piece.size
    return "".join(lines).encode("ascii")


def render_binary_index(pieces: Iterable[tuple[str, PayloadPiece]], offset: int) -> bytes:
    """Return the content of binaries/PIECES: the name, offset, size, checksum and unpacked size of each piece.

    ``offset`` is the total size of the embedded image pieces, which come first.
    """
    lines = []
    for name, piece in pieces:
        lines.append(f"{name} {offset} {piece.size} {piece.sha256} {piece.unpacked_size}\n")
        offset += piece.size
    return "".join(lines).encode("ascii")


def _compress_gzip_member(content: bytes, level: int = _COMPRESSION_LEVEL) -> bytes:
    """Compress data as one gzip member without a file name or timestamp.

    This calls zlib directly because the header that the gzip module writes varies between Python versions.
    """
    compressor = zlib.compressobj(level, zlib.DEFLATED, 31)
    return compressor.compress(content) + compressor.flush()


def _rechunk(blocks: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Regroup a stream of blocks into blocks of exactly ``size`` bytes. The last block may be shorter."""
    buffer = bytearray()
    for block in blocks:
        buffer += block
        while len(buffer) >= size:
            yield bytes(memoryview(buffer)[:size])
            del buffer[:size]
    if buffer:
        yield bytes(buffer)


@lru_cache(maxsize=4)
def _compress_shared_script(name: str, content: bytes) -> bytes:
    """Return a script's tar member as a gzip member. The result is cached because every bundle contains it."""
    return _compress_gzip_member(_build_tar_member(name, content), _SHARED_COMPRESSION_LEVEL)


def _build_tar_member(name: str, content: bytes) -> bytes:
    """Return the tar header, content and padding of one file."""
    return build_tar_header(name, len(content)) + content + bytes(-len(content) % tarfile.BLOCKSIZE)


@lru_cache(maxsize=256)
def build_tar_header(name: str, size: int, *, is_directory: bool = False) -> bytes:
    """Return the tar header of a file or directory, with a fixed timestamp, owner and mode."""
    info = tarfile.TarInfo(f"./{name}")
    info.size, info.mtime = size, MTIME
    info.mode = layout.MODE_PRIVATE_DIR if is_directory else layout.MODE_SECRET
    info.uname = info.gname = "root"
    info.type = tarfile.DIRTYPE if is_directory else tarfile.REGTYPE
    return info.tobuf(tarfile.GNU_FORMAT, "utf-8", "strict")


def _list_directories(entries: list[BundleEntry]) -> list[str]:
    """Return the sorted payload directories that contain the entries, including intermediate directories."""
    paths = (layout.payload_path(entry.destination).split("/") for entry in entries)
    return sorted({"/".join(parts[:depth]) for parts in paths for depth in range(1, len(parts))})
