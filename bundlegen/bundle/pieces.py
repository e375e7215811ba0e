"""From a plan to the compressed tar pieces that a bundle carries after its stub.

A gzip stream may consist of members, and a makeself archive of pieces. So what many bundles share is compressed once:
install.sh and image.sh as the first members of every bundle's first piece, each container image as a piece of its own.
The bytes depend on the plan and on zlib alone: no times, owners, names or folders of this machine.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import tarfile
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, make_entry, render_manifest

MTIME: Final = 315532800
"""1980-01-01: GNU tar warns of times at or before 1970, and of times ahead of a host's late clock."""

GZIP_MEMBER_SIZE: Final = 4 << 20
"""Bytes of an image's tar in one gzip member: small enough to hold some, large enough to compress as well as one."""

SHARED_SCRIPTS: Final = (layout.INSTALLER, layout.IMAGE_SCRIPT)
"""What all bundles of a change begin with, a gzip member each."""

_SHARED_LEVEL: Final = 9  # once per change
_LEVEL: Final = 6  # 9 takes four times as long, and gains next to nothing with a host's own files
_THREADS_MAX: Final = 8
_BLOCK: Final = 1 << 20
_END: Final = bytes(2 * tarfile.BLOCKSIZE)


class PayloadPiece(NamedTuple):
    """One compressed tar: its bytes, or the file that holds them. ``unpacked`` is what it grows to, in bytes."""

    size: int
    sha256: str
    unpacked_size: int
    content: bytes | None = None
    path: Path | None = None

    def blocks(self) -> Iterator[bytes]:
        """The bytes, in blocks of at most 1 MiB."""
        if self.content is not None:
            yield self.content
        elif self.path is not None:
            with self.path.open("rb") as stream:
                while block := stream.read(_BLOCK):
                    yield block


def build_configuration_piece(files: Sequence[BundleEntry]) -> PayloadPiece:
    """The piece with everything of a bundle that is at hand: all but the images. ``files``: sorted by destination."""
    listed = make_entry(layout.MANIFEST, render_manifest(files), layout.MODE_PLAIN, "")
    entries = [each for each in files if each.content is not None]
    shared = [each for each in entries if each.destination in SHARED_SCRIPTS]
    own = [each for each in entries if each.destination not in SHARED_SCRIPTS] + [listed]
    content = b"".join(_compress_shared_script(each.destination, each.content or b"") for each in shared)
    body = io.BytesIO()
    for name in _folders(own):
        body.write(build_tar_header(name, 0, folder=True))
    for each in sorted(own, key=lambda one: layout.payload_path(one.destination)):
        body.write(_member(layout.payload_path(each.destination), each.content or b""))
    body.write(_END)
    content += gzip.compress(body.getvalue(), _LEVEL, mtime=0)
    unpacked = sum(each.size for each in entries) + listed.size
    return PayloadPiece(len(content), hashlib.sha256(content).hexdigest(), unpacked, content=content)


def write_image_piece(image: BundleEntry, source: Iterable[bytes], target: Path) -> PayloadPiece:
    """The piece with one container image, the blocks of ``source``, compressed into ``target`` as they come.

    The gzip members of :data:`MEMBER_SIZE` are compressed side by side, and the same on any number of processors.
    Raises OSError if the disk refuses, ValueError if the image is no longer the one that was planned.
    """
    before = hashlib.sha256()

    def tar() -> Iterator[bytes]:
        yield build_tar_header(layout.payload_path(image.destination), image.size)
        for block in source:
            before.update(block)
            yield block
        if before.hexdigest() != image.sha256:
            raise ValueError("it changed while it was read")
        yield bytes(-image.size % tarfile.BLOCKSIZE) + _END

    digest = hashlib.sha256()
    with target.open("xb") as raw:
        for packed in _side_by_side(_compress_gzip_member, _rechunk(tar(), GZIP_MEMBER_SIZE)):
            digest.update(packed)
            raw.write(packed)
        size = raw.tell()
    return PayloadPiece(size, digest.hexdigest(), image.size, path=target)


def render_image_index(pieces: Iterable[tuple[str, PayloadPiece]]) -> bytes:
    """The content of images/PIECES: a line per archive, by name in the order in which the pieces follow one another."""
    lines, offset = [], 0
    for name, piece in pieces:
        lines.append(f"{name} {offset} {piece.size} {piece.sha256}\n")
        offset += piece.size
    return "".join(lines).encode("ascii")


def _compress_gzip_member(content: bytes) -> bytes:
    """One gzip member; zlib writes its header, without name or time, as gzip's own module does not in every Python."""
    packer = zlib.compressobj(_LEVEL, zlib.DEFLATED, 31)
    return packer.compress(content) + packer.flush()


def _rechunk(blocks: Iterable[bytes], size: int) -> Iterator[bytes]:
    """The same bytes in blocks of just ``size``, the last one apart."""
    waiting = bytearray()
    for block in blocks:
        waiting += block
        while len(waiting) >= size:
            yield bytes(waiting[:size])
            del waiting[:size]
    if waiting:
        yield bytes(waiting)


def _side_by_side(work: Callable[[bytes], bytes], items: Iterable[bytes]) -> Iterator[bytes]:
    """``work`` of each item, in order, on as many threads as there are processors; only so many are held at once."""
    threads = min(os.cpu_count() or 1, _THREADS_MAX)
    running: deque[Future[bytes]] = deque()
    with ThreadPoolExecutor(threads) as pool:
        for item in items:
            running.append(pool.submit(work, item))
            if len(running) > threads:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()


@lru_cache(maxsize=4)
def _compress_shared_script(name: str, content: bytes) -> bytes:
    return gzip.compress(_member(name, content), _SHARED_LEVEL, mtime=0)


def _member(name: str, content: bytes) -> bytes:
    return build_tar_header(name, len(content)) + content + bytes(-len(content) % tarfile.BLOCKSIZE)


@lru_cache(maxsize=256)
def build_tar_header(name: str, size: int, *, folder: bool = False) -> bytes:
    """The tar header of one file or folder: nothing in it depends on more than its name and size."""
    info = tarfile.TarInfo(f"./{name}")
    info.size, info.mtime = size, MTIME
    info.mode = layout.MODE_PRIVATE_DIR if folder else layout.MODE_SECRET
    info.uname = info.gname = "root"
    info.type = tarfile.DIRTYPE if folder else tarfile.REGTYPE
    return info.tobuf(tarfile.GNU_FORMAT, "utf-8", "strict")


def _folders(entries: list[BundleEntry]) -> list[str]:
    paths = (PurePosixPath(layout.payload_path(each.destination)) for each in entries)
    return sorted({str(folder) for path in paths for folder in path.parents} - {"."})
