"""The pieces that carry binaries and image archives, in a bundle and in the shared payload file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Final

from bundlegen import layout
from bundlegen.bundle import pieces
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.layout import Compressor
from bundlegen.store.stored_payload import StoredFile

PAYLOAD_FILE_INDEX: Final = "PIECES"
"""The file in the first piece of the shared payload file that lists the other pieces."""

_UNPACKED: Final = PayloadPiece(0, "", 0)


def build_item_entry(item: PayloadItem) -> BundleEntry:
    """Return the entry of an item, which has no content."""
    if item.is_binary:
        return BundleEntry(item.path, layout.MODE_EXECUTABLE, item.sha256, item.size, "binary")
    return BundleEntry(item.path, layout.MODE_PLAIN, item.sha256, item.size, "container image")


def build_carrier_entries(
    items: Sequence[PayloadItem], pieces_by_path: Mapping[str, PayloadPiece]
) -> list[BundleEntry]:
    """Return the entries for the embedded image archives, and the indexes of the pieces that come with a bundle.

    The installer reads only ITEMS. These indexes are for ``verify`` and for other readers of the bundle format.

    Args:
        items: The items that the bundle names.
        pieces_by_path: The compressed items. A preview has none.
    """
    archives = [item for item in items if not item.is_binary and item.place == "bundle"]
    binaries = [item for item in items if item.is_binary and item.place == "bundle"]
    archive_pieces, binary_pieces = (
        {item.name: pieces_by_path.get(item.path, _UNPACKED) for item in group} for group in (archives, binaries)
    )
    entries = [build_item_entry(item) for item in archives]
    indexes = []
    if archives:
        lines = {f"{image_id} {item.name} {name}\n" for item in archives for image_id, name in item.images}
        image_index = pieces.render_image_index(archive_pieces.items())
        indexes.append((layout.IMAGE_LIST, "".join(sorted(lines)).encode(), "list of the images in each archive"))
        indexes.append((layout.IMAGE_PIECES, image_index, "index of the compressed image archives"))
    if binaries:
        offset = sum(piece.size for piece in archive_pieces.values())
        binary_index = pieces.render_binary_index(binary_pieces.items(), offset)
        indexes.append((layout.BINARY_PIECES, binary_index, "index of the compressed binaries"))
    return entries + [make_entry(path, text, layout.MODE_PLAIN, description) for path, text, description in indexes]


def read_payload_file_blocks(
    items: Sequence[PayloadItem], pieces_by_path: Mapping[str, PayloadPiece]
) -> Iterator[bytes]:
    """Yield the content of the shared payload file: an index, followed by one piece for each item.

    The file names no cluster or change, so its bytes depend only on the items and their compressor.
    """
    named_pieces = [(item.name, pieces_by_path[item.path]) for item in items]
    yield from pieces.build_file_piece(PAYLOAD_FILE_INDEX, pieces.render_image_index(named_pieces)).blocks()
    for _, piece in named_pieces:
        yield from piece.blocks()


def measure_payload_file(
    items: Sequence[PayloadItem], pieces_by_path: Mapping[str, PayloadPiece], compressor: Compressor
) -> StoredFile:
    """Describe the shared payload file without writing it."""
    digest, size = sha256(), 0
    for block in read_payload_file_blocks(items, pieces_by_path):
        digest.update(block)
        size += len(block)
    return StoredFile(size=size, sha256=digest.hexdigest(), compressor=compressor)
