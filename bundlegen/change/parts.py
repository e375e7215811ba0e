"""Split and renamed copies of bundles (``--split``, ``--extension``), for systems that restrict attachments."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import UsageError
from bundlegen.output.directory import StagingDirectory
from bundlegen.record.schema import RecordPart
from bundlegen.store.entries import Request

MIN_PART_SIZE: Final = 1024
MAX_PARTS: Final = 999

_SIZE_PATTERN: Final = re.compile(r"([0-9]{1,12})(|[kKMG]|[KMG]i)(|B)", re.ASCII)
_EXTENSION_PATTERN: Final = re.compile(r"[A-Za-z0-9]{1,16}", re.ASCII)
# A limit of "10 MB" may be decimal or binary. The decimal unit is smaller, so its parts fit either way.
_UNITS: Final = {"": 1, "k": 10**3, "K": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}
_BLOCK_SIZE: Final = 1 << 20


def write_parts(staging: StagingDirectory, name: str, request: Request) -> tuple[RecordPart, ...]:
    """Write the split or renamed copies of the staged file ``name`` that ``request`` asks for, if any.

    Raises:
        UsageError: There would be too many parts.
        OutputError: A part could not be written.
    """
    if request.split is None and not request.extension:
        return ()
    path = staging.path / name
    file_size = path.stat().st_size
    part_size = file_size if request.split is None else request.split
    count = _divide_rounding_up(file_size, part_size)
    if count > MAX_PARTS:
        raise UsageError(
            f"--split: {name} would have {count} parts, but the limit is {MAX_PARTS}",
            hint=f"use a size of at least {_divide_rounding_up(file_size, MAX_PARTS)} bytes",
        )
    parts = []
    for index in range(count):
        part_name = name if request.split is None else f"{name}.{index + 1:03d}"
        if request.extension:
            part_name += f".{request.extension}"
        size, digest = staging.write(part_name, _read_range(path, index * part_size, part_size), layout.MODE_SECRET)
        parts.append(RecordPart(name=part_name, size=size, sha256=digest))
    return tuple(parts)


def parse_split_size(argument: str) -> int:
    """Return the value of ``--split`` in bytes, or raise UsageError if it is invalid or too small."""
    match = _SIZE_PATTERN.fullmatch(argument)
    size = int(match[1]) * _UNITS[match[2]] if match else 0
    if size < MIN_PART_SIZE:
        raise UsageError(
            f"--split {argument}: expected a size of at least {MIN_PART_SIZE} bytes", hint="for example, 10M or 9500K"
        )
    return size


def parse_extension(argument: str) -> str:
    """Return the value of ``--extension`` without a leading dot, or raise UsageError if it is invalid."""
    extension = argument.removeprefix(".")
    if argument and not _EXTENSION_PATTERN.fullmatch(extension):
        raise UsageError(
            f"--extension {argument}: not a valid file name extension", hint="use letters and digits, such as txt"
        )
    if extension == layout.BUNDLE_SUFFIX.removeprefix("."):
        raise UsageError(
            f"--extension {argument}: bundles already end in {layout.BUNDLE_SUFFIX}", hint="choose another extension"
        )
    return extension


def _divide_rounding_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)


def _read_range(path: Path, start: int, length: int) -> Iterator[bytes]:
    """Yield up to ``length`` bytes of ``path`` in blocks, starting at offset ``start``."""
    with path.open("rb") as stream:
        stream.seek(start)
        while length > 0 and (block := stream.read(min(length, _BLOCK_SIZE))):
            length -= len(block)
            yield block
