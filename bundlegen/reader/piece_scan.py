"""Reading of the pieces in a file. Each is hashed wherever it occurs, but unpacked only once.

The bundles of a change carry the same binaries and images. The result of unpacking a piece is therefore remembered by
the checksum of its bytes, and stands for a piece in another file only after that one has been hashed too.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import IO, Final

from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.reader.unpack import ImageFileOpener, PayloadContents, PayloadError, PieceReader, unpack_piece
from bundlegen.system.files import open_regular_file
from bundlegen.system.threads import open_thread_pool

_BLOCK_SIZE: Final = 2 << 20
_scans_by_checksum: Final[dict[str, PayloadContents]] = {}


class PieceChecksumError(PayloadError):
    """The bytes of ``piece`` do not have the checksum that its file declares."""

    def __init__(self, piece: PayloadPiece) -> None:
        super().__init__("has a section that does not match its checksum")
        self.piece = piece


def read_piece(
    piece: PayloadPiece, contents: PayloadContents, *, headers_only: bool = False, save: ImageFileOpener | None = None
) -> PayloadContents:
    """Unpack a piece that is on disk into ``contents``, and return that. ``unpack_piece`` describes the options.

    Raises:
        OSError: The file cannot be read.
        PayloadError: The piece contains anything that bundlegen does not write, or does not match its checksum.
    """
    if piece.path is None:
        raise PayloadError("is not on disk")
    with open_regular_file(piece.path) as stream:
        stream.seek(piece.offset)
        reader = PieceReader(stream, piece.size, contents, headers_only=headers_only)
        unpack_piece(reader, contents, headers_only=headers_only, save=save)
    if not headers_only and reader.digest.hexdigest() != piece.sha256:
        raise PieceChecksumError(piece)
    return contents


def scan_items(
    stream: IO[bytes],
    pieces: Sequence[PayloadPiece],
    contents: PayloadContents,
    file_digest: hashlib._Hash,
    save: ImageFileOpener | None = None,
) -> list[PayloadContents]:
    """Check the pieces with binaries and image archives, add them to ``contents``, and return what each contains.

    Args:
        stream: The file, positioned at the first of ``pieces``.
        pieces: Consecutive pieces of that file.
        contents: The accumulator for the entire file. It gets no file's content.
        file_digest: The running hash of the entire file, which is updated with the bytes that were checked.
        save: See ``unpack_piece``.

    Raises:
        OSError: The file cannot be read.
        PayloadError: A piece contains anything that bundlegen does not write, or does not match its checksum.
    """
    results = []
    with open_thread_pool() as pool:
        scans = pool.map(partial(_scan_item, contents.size, contents.look_into_images, save), pieces)
        for piece in pieces:
            require_piece_checksum(stream, piece, file_digest)
            results.append(next(scans))
            contents.add(results[-1])
    return results


def require_piece_checksum(stream: IO[bytes], piece: PayloadPiece, file_digest: hashlib._Hash) -> None:
    """Read ``piece`` from ``stream``, add it to ``file_digest``, and raise PieceChecksumError unless it is intact."""
    digest, remaining = hashlib.sha256(), piece.size
    with ThreadPoolExecutor(1) as second_thread:
        while block := stream.read(min(remaining, _BLOCK_SIZE)):
            remaining -= len(block)
            update = second_thread.submit(file_digest.update, block)
            digest.update(block)
            update.result()
    if digest.hexdigest() != piece.sha256:
        raise PieceChecksumError(piece)


def _scan_item(
    file_size: int, look_into_images: bool, save: ImageFileOpener | None, piece: PayloadPiece
) -> PayloadContents:
    """Return what a piece with the checksum of ``piece`` contains. The caller must verify that checksum."""
    scan = _scans_by_checksum.get(piece.sha256)
    if scan is None or save is not None or (look_into_images and not scan.look_into_images):
        scan = read_piece(piece, PayloadContents(file_size, look_into_images), save=save)
        scan.files.clear()
        _scans_by_checksum[piece.sha256] = scan
    return scan if look_into_images else replace(scan, images={}, binaries={})
