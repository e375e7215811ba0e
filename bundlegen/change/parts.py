"""Bundles in numbered parts, or under another name, for systems that limit what may be attached."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.change.directory import StagingDirectory
from bundlegen.errors import UsageError
from bundlegen.record.schema import RecordPart, SharedImages
from bundlegen.store.entries import Request

_SIZE: Final = re.compile(r"([0-9]{1,12})(|[kKMG]|[KMG]i)(|B)", re.ASCII)
_EXTENSION: Final = re.compile(r"[A-Za-z0-9]{1,16}", re.ASCII)
# A limit of "10 MB" is meant in either way; a part made by the smaller one fits in both.
_UNITS: Final = {"": 1, "k": 10**3, "K": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}
SMALLEST: Final = 1024
MOST_PARTS: Final = 999
_BLOCK: Final = 1 << 20


def write_parts(stage: StagingDirectory, name: str, request: Request) -> tuple[RecordPart, ...]:
    """Write the parts of the staged file ``name`` that are asked for; none where neither a size nor another name is.

    Raises OutputError, and UsageError if they are too many.
    """
    if request.split is None and not request.extension:
        return ()
    path = stage.path / name
    whole = path.stat().st_size
    limit = whole if request.split is None else request.split
    count = -(-whole // limit)
    if count > MOST_PARTS:
        raise UsageError(
            f"--split: {name} would be in {count} parts, at most {MOST_PARTS} are possible",
            hint=f"give at least {-(-whole // MOST_PARTS)} bytes",
        )
    made = []
    for number in range(count):
        pieces = [name, *([f"{number + 1:03d}"] if request.split is not None else []), request.extension]
        part = ".".join(piece for piece in pieces if piece)
        size, digest = stage.write(part, _blocks(path, number * limit, limit), layout.MODE_SECRET)
        made.append(RecordPart(name=part, size=size, sha256=digest))
    return tuple(made)


def write_shared_images(stage: StagingDirectory, pieces: Sequence[PayloadPiece], request: Request) -> SharedImages:
    """Write the file that holds the pieces for all bundles, one after the other, nothing else. Raises OutputError."""
    name = layout.SHARED_IMAGES_FILE
    size, digest = stage.write(name, (block for piece in pieces for block in piece.blocks()))
    return SharedImages(file=name, size=size, sha256=digest, parts=write_parts(stage, name, request))


def parse_split_size(text: str) -> int:
    """How many bytes ``--split`` asks for. Raises UsageError."""
    found = _SIZE.fullmatch(text)
    size = int(found[1]) * _UNITS[found[2]] if found else 0
    if size < SMALLEST:
        raise UsageError(f"--split {text}: not a size of at least {SMALLEST} bytes", hint="write it as 10M or 9500K")
    return size


def parse_extension(text: str) -> str:
    """What ``--extension`` asks names to end in, without a dot. Raises UsageError."""
    bare = text.removeprefix(".")
    if text and not _EXTENSION.fullmatch(bare):
        raise UsageError(f"--extension {text}: not a file name extension", hint="letters and digits, such as txt")
    if bare == layout.BUNDLE_SUFFIX.removeprefix("."):
        raise UsageError(f"--extension {text}: bundles end in {layout.BUNDLE_SUFFIX} already", hint="choose another")
    return bare


def _blocks(path: Path, start: int, limit: int) -> Iterator[bytes]:
    with path.open("rb") as stream:
        stream.seek(start)
        while limit > 0 and (block := stream.read(min(limit, _BLOCK))):
            limit -= len(block)
            yield block
