"""Verification of the shared payload file against the items that bundles name, without extracting it."""

from __future__ import annotations

import hashlib
import os
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import PAYLOAD_FILE_INDEX
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.images.contents import list_image_references
from bundlegen.reader.bundle_file import Bundle
from bundlegen.reader.change_files import VerifyFinding
from bundlegen.reader.image_index import parse_pieces_file
from bundlegen.reader.piece_scan import PieceChecksumError, scan_items
from bundlegen.reader.unpack import PayloadContents, PayloadError, PieceReader, unpack_piece
from bundlegen.system.files import open_regular_file

_MAX_INDEX_BYTES: Final = 1 << 20


def check_payload_file(directory: Path, bundles: Sequence[Bundle]) -> Iterator[VerifyFinding]:
    """Check that the shared payload file in ``directory`` has the items of ``bundles`` and nothing but items.

    A site stores that file once and not with each change, so its absence is only a warning.
    """
    path = directory / layout.PAYLOAD_FILE
    if not os.path.lexists(path):
        if any(bundle.is_thin for bundle in bundles):
            message = "is not in the same directory, so the binaries and images were not verified"
            yield VerifyFinding(path.name, message, "skipped")
        return
    try:
        contents = _scan_pieces(path)
    except OSError as error:
        yield VerifyFinding(path.name, f"cannot be read: {error.strerror or error}")
    except PayloadError as error:
        yield VerifyFinding(path.name, f"is damaged: it {error}")
    else:
        items = {item._replace(place="file", earlier_change="") for bundle in bundles for item in bundle.items}
        yield from (
            VerifyFinding(path.name, problem) for item in sorted(items) if (problem := _find_mismatch(item, contents))
        )


def list_pieces(path: Path) -> list[tuple[str, PayloadPiece]]:
    """Return the name and the piece of each item that the index of a shared payload file lists.

    Raises:
        OSError: The file cannot be read.
        PayloadError: The index is invalid, or does not match the size of the file.
    """
    with open_regular_file(path) as stream:
        size = os.fstat(stream.fileno()).st_size
        contents = PayloadContents(0)
        index_size = _measure_first_gzip_member(stream.read(_MAX_INDEX_BYTES))
        stream.seek(0)
        unpack_piece(PieceReader(stream, index_size, contents), contents)
    try:
        entries = parse_pieces_file(contents.files.get(PAYLOAD_FILE_INDEX))
    except ValueError as error:
        raise PayloadError("has an invalid index") from error
    if contents.sizes.keys() != {PAYLOAD_FILE_INDEX} or size != index_size + sum(entry.size for entry in entries):
        raise PayloadError("does not match its index")
    return [
        (entry.archive, PayloadPiece(entry.size, entry.sha256, 0, path=path, offset=index_size + entry.offset))
        for entry in entries
    ]


def _scan_pieces(path: Path) -> PayloadContents:
    """Unpack every piece in memory. Raise PayloadError if the file has anything but binaries and image archives."""
    names = {piece: name for name, piece in list_pieces(path)}
    with open_regular_file(path) as stream:
        contents = PayloadContents(os.fstat(stream.fileno()).st_size, look_into_images=True)
        stream.seek(contents.size - sum(piece.size for piece in names))
        try:
            scan_items(stream, list(names), contents, hashlib.sha256())
        except PieceChecksumError as error:
            raise PayloadError(f"has the wrong checksum for {names[error.piece]}") from error
    if contents.directories or len(contents.sizes) != len(contents.images) + len(contents.binaries):
        raise PayloadError("contains files other than binaries and image archives")
    return contents


def _measure_first_gzip_member(head: bytes) -> int:
    inflater = zlib.decompressobj(31)
    try:
        inflater.decompress(head, _MAX_INDEX_BYTES)
    except zlib.error as error:
        raise PayloadError("cannot be decompressed") from error
    if not inflater.eof:
        raise PayloadError("does not start with an index")
    return len(head) - len(inflater.unused_data)


def _find_mismatch(item: PayloadItem, contents: PayloadContents) -> str:
    """Return why the file cannot supply ``item``, or an empty string if it can."""
    if contents.checksums.get(layout.payload_path(item.path)) != item.sha256:
        return f"does not contain the {item.name} that the bundles name"
    result = contents.binaries[item.name] if item.is_binary else contents.images[item.path]
    if isinstance(result, str):
        return f"contains {item.name}, which {result}"
    images = contents.images.get(item.path, ())
    if not isinstance(images, str) and list_image_references(images) != item.images:
        return f"contains other images in {item.name} than {layout.ITEMS} states"
    return ""
