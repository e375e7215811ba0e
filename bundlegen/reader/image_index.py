"""Parsing and validation of a bundle's image indexes, images/PIECES and images/LIST. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.bundle.pieces import PayloadPiece

_PIECES_LINE: Final = re.compile(
    r"([A-Za-z0-9._+@-]+) (0|[1-9][0-9]{0,14}) ([1-9][0-9]{0,14}) ([0-9a-f]{64})", re.ASCII
)
_LIST_LINE: Final = re.compile(r"sha256:[0-9a-f]{64} ([A-Za-z0-9._+@-]+) [A-Za-z0-9][A-Za-z0-9._:/@-]*", re.ASCII)


class ImageIndexEntry(NamedTuple):
    """One line of images/PIECES: the name of an image archive, and the location and checksum of its piece."""

    archive: str
    offset: int
    size: int
    sha256: str


def parse_image_index(
    files: Mapping[str, bytes], conf: Mapping[str, str], embedded_pieces: Sequence[tuple[str, PayloadPiece]]
) -> tuple[ImageIndexEntry, ...]:
    """Parse images/PIECES and check it against images/LIST, bundle.conf and the embedded pieces.

    The shared image file is not read here. See ``shared_images``.

    Args:
        files: The content of the bundle's files, by payload path.
        conf: The values of bundle.conf.
        embedded_pieces: The archive name and piece of each image archive that is embedded in the bundle.

    Raises:
        ValueError: An index is malformed, or these sources contradict each other.
    """
    entries = parse_pieces_file(files.get(layout.IMAGE_PIECES))
    if (layout.IMAGE_PIECES in files) != (layout.IMAGE_LIST in files):
        raise ValueError(f"either {layout.IMAGE_PIECES} or {layout.IMAGE_LIST} is missing")
    listed_archives = _parse_listed_archives(files.get(layout.IMAGE_LIST, b""))
    if unknown_archives := sorted(listed_archives - {entry.archive for entry in entries}):
        raise ValueError(
            f"{layout.IMAGE_LIST} lists an archive that is not in {layout.IMAGE_PIECES}: {unknown_archives[0]}"
        )
    if conf.get("IMAGES_FILE"):
        if conf["IMAGES_FILE"] != layout.SHARED_IMAGES_FILE or embedded_pieces or not entries:
            raise ValueError(f"{layout.BUNDLE_CONF} has an unexpected value for IMAGES_FILE")
    elif [(entry.archive, entry.size, entry.sha256) for entry in entries] != [
        (archive, piece.size, piece.sha256) for archive, piece in embedded_pieces
    ]:
        raise ValueError(f"{layout.IMAGE_PIECES} does not match the embedded images")
    return entries


def parse_pieces_file(content: bytes | None) -> tuple[ImageIndexEntry, ...]:
    """Parse images/PIECES. Raise ValueError for a malformed line, a wrong offset or a duplicate archive."""
    entries: list[ImageIndexEntry] = []
    offset = 0
    for line in _split_lines(content):
        match = _PIECES_LINE.fullmatch(line)
        if match is None or int(match[2]) != offset or any(match[1] == entry.archive for entry in entries):
            raise ValueError(
                f"{layout.IMAGE_PIECES} contains an invalid line (expected: archive, offset, size, SHA-256)"
            )
        entries.append(ImageIndexEntry(match[1], offset, int(match[3]), match[4]))
        offset += entries[-1].size
    return tuple(entries)


def _parse_listed_archives(content: bytes) -> set[str]:
    """Return the archive names in images/LIST. Raise ValueError for a malformed line."""
    archives = set()
    for line in _split_lines(content):
        match = _LIST_LINE.fullmatch(line)
        if match is None:
            raise ValueError(f"{layout.IMAGE_LIST} contains an invalid line (expected: image ID, archive, name)")
        archives.add(match[1])
    return archives


def _split_lines(content: bytes | None) -> list[str]:
    return content.decode("utf-8", "replace").removesuffix("\n").split("\n") if content else []
