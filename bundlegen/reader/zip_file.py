"""Unpacking of a ZIP file in which every byte is accounted for.

Unpackers disagree about any archive that says a thing twice: some read the local headers, some the index, and some a
second name in an extra field. The zipfile module silently picks one reading. This one accepts an archive only if it is
a gapless sequence of files, followed by an index that repeats their headers, and nothing else.

The format is that of PKWARE's APPNOTE.TXT, sections 4.3 to 4.6.
"""

from __future__ import annotations

import os
import re
import stat
import struct
import zlib
from collections.abc import Iterator
from typing import IO, Final, NamedTuple

from bundlegen.system.text import format_size

_END: Final = struct.Struct("<4s4H2IH")
_END64: Final = struct.Struct("<4sQ2H2I4Q4sIQI")
"""The Zip64 end record, and the locator that follows it."""
_INDEX_ENTRY: Final = struct.Struct("<4s6H3I5H2I")
_LOCAL_HEADER: Final = struct.Struct("<4s5H3I2H")
_IN_ZIP64: Final = 0xFFFFFFFF
_STORED, _DEFLATED = 0, 8
_IS_ENCRYPTED, _HAS_DESCRIPTOR, _HARMLESS_FLAGS = 0x1, 0x8, 0x806
_DOS_LABEL, _DOS_DIRECTORY = 0x8, 0x10
_ZIP64_FIELD, _SECOND_NAME_FIELD = 0x0001, 0x7075
_MAX_FIELD_BYTES: Final = {_ZIP64_FIELD: 24, 0x000A: 32, 0x5455: 13, 0x5855: 12, 0x7855: 4, 0x7875: 19, 0xCAFE: 0}
"""The extra fields that hold only sizes, times or owners, as Windows, macOS, 7-Zip, Info-ZIP and Java write them."""
_MAX_VERSION: Final = 45
_MAX_INDEX_BYTES: Final = 2 << 20
"""The limit of the archive's list of files, which has room for more than 20,000."""
_MAX_DEPTH: Final = 8
_MAX_GROWTH: Final = 4
_GROWTH_ALLOWANCE: Final = 64 << 20
"""Bundles are already compressed, so only the change record grows much when it is unpacked."""
_BLOCK_SIZE: Final = 1 << 20


class ZipError(ValueError):
    """The archive is refused. The message is worded to follow its name."""


class DamagedZipError(ZipError):
    """The archive is incomplete, or contradicts itself."""

    def __init__(self) -> None:
        super().__init__("is an incomplete or damaged ZIP archive")


class _Entry(NamedTuple):
    offset: int
    name: bytes
    flags: int
    method: int
    crc: int
    packed_size: int
    size: int
    attributes: int


def read_zip_files(stream: IO[bytes]) -> Iterator[tuple[str, Iterator[bytes]]]:
    """Yield the path and the blocks of each file. The caller must read all blocks before it takes the next file.

    Raises:
        ZipError: The archive is damaged, unsafe or too large, or has bytes that belong to no file.
    """
    max_bytes = _GROWTH_ALLOWANCE + _MAX_GROWTH * stream.seek(0, os.SEEK_END)
    index_offset, index = _read_index(stream)
    entries = sorted(_parse_index(index))
    if sum(entry.size for entry in entries) > max_bytes:
        raise ZipError(f"would be larger than {format_size(max_bytes)} when unpacked")
    paths = [_parse_path(entry) for entry in entries]
    files = [path for path in paths if not path.endswith("/")]
    parents = {path[: match.end()] for path in files for match in re.finditer("/", path)}
    if empty := next((path for path in paths if path.endswith("/") and path not in (*parents, "/")), ""):
        raise ZipError(f"contains the empty directory {empty[:100]!r}")
    stream.seek(0)
    for entry, path in zip(entries, paths, strict=True):
        _read_local_header(stream, entry)
        blocks = _read_content(stream, entry)
        if not path.endswith("/"):
            yield path, blocks
        if any(blocks):
            raise ZipError(f"contains data in the directory {path[:100]!r}")
        if entry.flags & _HAS_DESCRIPTOR:
            _read_descriptor(stream, entry)
    _require_position(stream, index_offset)


def _unpack(layout: struct.Struct, data: bytes, magic: bytes) -> tuple[int, ...]:
    if len(data) != layout.size or not data.startswith(magic):
        raise DamagedZipError
    return layout.unpack(data)[1:]


def _require_position(stream: IO[bytes], offset: int) -> None:
    if stream.tell() != offset:
        raise ZipError("has data that belongs to none of its files")


def _read_index(stream: IO[bytes]) -> tuple[int, list[bytes]]:
    """Return the offset of the index and its entries, given the end records."""
    end = stream.seek(0, os.SEEK_END)
    stream.seek(max(0, end - (1 << 16) - _END.size))
    tail = stream.read()
    if tail.rfind(b"PK\5\6") in range(len(tail) - _END.size):
        raise ZipError("has a comment or other data after its files")
    *values, comment_size = _unpack(_END, tail[-_END.size :], b"PK\5\6")
    end -= _END.size
    if tail[-_END.size - 20 :].startswith(b"PK\6\7"):
        end -= _END64.size
        length, _, _, *large, _, disk, offset, disks = _unpack(
            _END64, tail[-_END.size - _END64.size : -_END.size], b"PK\6\6"
        )
        is_same = all(short in (long, 0xFFFF, _IN_ZIP64) for short, long in zip(values, large, strict=True))
        if not is_same or (length, disk, offset, disks) != (44, 0, end, 1):
            raise DamagedZipError
        values = large
    disk, index_disk, count_here, count, size, offset = values
    if disk or index_disk or comment_size or count_here != count or offset + size > end:
        raise DamagedZipError
    if size > _MAX_INDEX_BYTES:
        raise ZipError("has too many files")
    stream.seek(offset)
    data, entries, start = stream.read(size), [], 0
    _require_position(stream, end)
    while start < size:
        lengths = _unpack(_INDEX_ENTRY, data[start : start + _INDEX_ENTRY.size], b"PK\1\2")[9:12]
        entries.append(data[start : (start := start + _INDEX_ENTRY.size + sum(lengths))])
    if start != size or len(entries) != count:
        raise DamagedZipError
    return offset, entries


def _parse_index(index: list[bytes]) -> Iterator[_Entry]:
    for data in index:
        _, version, flags, method, _, _, crc, packed, size, name_size, _, comment_size, disk, _, attributes, offset = (
            _INDEX_ENTRY.unpack_from(data)[1:]
        )
        name, extra = data[_INDEX_ENTRY.size :][:name_size], data[_INDEX_ENTRY.size + name_size :]
        if flags & _IS_ENCRYPTED:
            raise ZipError("has a password")
        if method not in (_STORED, _DEFLATED):
            raise ZipError("has an unusual compression method")
        if comment_size:
            raise ZipError("has a comment on one of its files")
        if disk or flags & ~(_HARMLESS_FLAGS | _HAS_DESCRIPTOR) or version & 0xFF > _MAX_VERSION:
            raise DamagedZipError
        size, packed, offset = _parse_extra_fields(extra, name, [size, packed, offset])
        yield _Entry(offset, name, flags, method, crc, packed, size, attributes)


def _parse_extra_fields(extra: bytes, name: bytes, values: list[int]) -> list[int]:
    """Check the extra fields of a header, and return ``values`` with those that are too large for the header."""
    fields: dict[int, bytes] = {}
    while extra:
        kind, size = int.from_bytes(extra[:2], "little"), int.from_bytes(extra[2:4], "little")
        if len(extra) < 4 + size or kind in fields:
            raise DamagedZipError
        fields[kind], extra = extra[4 : 4 + size], extra[4 + size :]
        if kind == _SECOND_NAME_FIELD:
            # Windows tools repeat a name in UTF-8. Only the directory around a change can have other characters.
            if len({re.sub(rb"[\x80-\xff]{1,64}", b"\x80", text) for text in (name, fields[kind][5:])}) > 1:
                raise ZipError(f"has a second name for {_quote(name)}, so some tools would unpack other files")
        elif size > _MAX_FIELD_BYTES.get(kind, -1):
            raise ZipError(f"has unknown data in the header of {_quote(name)}")
    data = fields.get(_ZIP64_FIELD, b"")
    large = [int.from_bytes(data[start : start + 8], "little") for start in range(0, len(data) - 7, 8)]
    if len(large) < values.count(_IN_ZIP64):
        raise DamagedZipError
    return [large.pop(0) if value == _IN_ZIP64 else value for value in values]


def _quote(name: bytes) -> str:
    return repr(name[:100].decode(errors="replace"))


def _parse_path(entry: _Entry) -> str:
    """Return the relative path of an entry. That of a directory ends with a slash."""
    # Windows PowerShell separates directories with backslashes.
    path = entry.name.decode(errors="replace").replace("\\", "/").removeprefix("./") or "/"
    parts, is_directory = path.removesuffix("/").split("/"), path.endswith("/")
    if entry.name != b"./" and (
        len(parts) > _MAX_DEPTH or {"", ".", ".."} & {*parts} or re.search(r"[\0-\x1f]|^.:", path)
    ):
        raise ZipError(f"contains the unsafe path {_quote(entry.name)}")
    mode = entry.attributes >> 16
    is_special = entry.attributes & (_DOS_LABEL if is_directory else _DOS_LABEL | _DOS_DIRECTORY)
    if is_special or stat.S_IFMT(mode) not in (0, stat.S_IFDIR if is_directory else stat.S_IFREG):
        raise ZipError(f"contains {_quote(entry.name)}, which is not a regular file")
    return path


def _read_local_header(stream: IO[bytes], entry: _Entry) -> None:
    """Read the header before a file, and require that it agrees with the index."""
    _require_position(stream, entry.offset)
    version, flags, method, _, _, crc, packed, size, name_size, extra_size = _unpack(
        _LOCAL_HEADER, stream.read(_LOCAL_HEADER.size), b"PK\3\4"
    )
    name = stream.read(name_size)
    values = (crc, *_parse_extra_fields(stream.read(extra_size), name, [size, packed]))
    # A tool that writes to a pipe leaves these values to the descriptor after the file.
    may_be_zero = flags & _HAS_DESCRIPTOR
    pairs = zip(values, (entry.crc, entry.size, entry.packed_size), strict=True)
    if name != entry.name:
        raise ZipError(f"has a second name for {_quote(entry.name)}, so some tools would unpack other files")
    if (flags, method) != (entry.flags, entry.method) or version & 0xFF > _MAX_VERSION:
        raise DamagedZipError
    if any(value != expected and (value or not may_be_zero) for value, expected in pairs):
        raise DamagedZipError


def _read_content(stream: IO[bytes], entry: _Entry) -> Iterator[bytes]:
    """Yield the blocks of a file, whose compressed data must end exactly where the index says."""
    inflater = zlib.decompressobj(-zlib.MAX_WBITS) if entry.method == _DEFLATED else None
    remaining, size, crc, data = entry.packed_size, 0, 0, b""
    while not (inflater.eof if inflater else remaining == 0):
        if not data:
            data = stream.read(min(remaining, _BLOCK_SIZE))
            remaining -= len(data)
        try:
            block = inflater.decompress(data, _BLOCK_SIZE) if inflater else data
        except zlib.error as error:
            raise DamagedZipError from error
        size, crc = size + len(block), zlib.crc32(block, crc)
        if size > entry.size or not (data or block):
            raise DamagedZipError
        data = inflater.unconsumed_tail if inflater else b""
        yield block
    if remaining or (inflater and inflater.unused_data):
        raise ZipError("has data that belongs to none of its files")
    if (size, crc) != (entry.size, entry.crc):
        raise DamagedZipError


def _read_descriptor(stream: IO[bytes], entry: _Entry) -> None:
    """Read the copy of the checksum and the sizes after a file. The sizes have eight bytes or four."""
    start, data = stream.tell(), stream.read(28)
    for width in (8, 4):
        sizes = (size.to_bytes(8, "little")[:width] for size in (entry.packed_size, entry.size))
        expected = b"".join((b"PK\7\x08", entry.crc.to_bytes(4, "little"), *sizes))
        if data.startswith(expected + b"PK"):
            stream.seek(start + len(expected))
            return
    raise DamagedZipError
