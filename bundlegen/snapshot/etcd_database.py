"""Lookup of single values in etcd's database file, which is untrusted input.

The file is a B+tree of pages (etcd-io/bbolt, internal/common/page.go, meta.go and bucket.go). The installer has the
same lookup in ``database.sh``.
"""

from __future__ import annotations

import os
import re
import struct
from typing import BinaryIO, Final

_MAGIC: Final = 0xED0CDAED
_META: Final = struct.Struct("<16xI4xI4xQ24xQ")  # Magic, page size, root page, transaction.
_PAGE_HEADER: Final = struct.Struct("<8xHH4x")  # Flags, number of elements.
_BRANCH_ELEMENT: Final = struct.Struct("<IIQ")  # Distance to the key, key size, child page.
_LEAF_ELEMENT: Final = struct.Struct("<4xIII")  # Distance to the key, key size, value size.
_BUCKET_HEADER: Final = struct.Struct("<Q8x")  # Root page, or 0 if the bucket's only page follows inline.
_BRANCH_FLAG: Final = 1
_MAX_DEPTH: Final = 16
_MAX_TEXT_SIZE: Final = 64


def is_database(stream: BinaryIO) -> bool:
    """Return whether the file starts like an etcd database."""
    try:
        return _unpack(stream, _META, 0)[0] == _MAGIC
    except ValueError:
        return False


def read_cluster_version(stream: BinaryIO) -> tuple[int, int] | None:
    """Return the major and minor etcd version of the cluster that wrote the file, or None if it cannot be read."""
    try:
        magic, page_size, *_ = first_meta = _unpack(stream, _META, 0)
        if magic != _MAGIC:
            return None
        _, _, root, _ = max(first_meta, _unpack(stream, _META, page_size), key=lambda meta: meta[-1])
        bucket, _ = _find_value(stream, page_size, root * page_size, b"cluster")
        [root] = _unpack(stream, _BUCKET_HEADER, bucket)
        page = root * page_size if root else bucket + _BUCKET_HEADER.size
        text = _read_text(stream, *_find_value(stream, page_size, page, b"clusterVersion"))
    except ValueError:
        return None
    match = re.fullmatch(rb"(\d{1,3})\.(\d{1,3})\.\d+", text)
    return (int(match[1]), int(match[2])) if match else None


def _find_value(stream: BinaryIO, page_size: int, page: int, key: bytes) -> tuple[int, int]:
    """Return the offset and size of the value of ``key`` in the tree at the offset ``page``, or raise ValueError."""
    for _ in range(_MAX_DEPTH):
        flags, count = _unpack(stream, _PAGE_HEADER, page)
        first = page + _PAGE_HEADER.size
        for element in range(first, first + count * _LEAF_ELEMENT.size, _LEAF_ELEMENT.size):
            if flags & _BRANCH_FLAG:
                distance, key_size, child = _unpack(stream, _BRANCH_ELEMENT, element)
                if element == first or _read_text(stream, element + distance, key_size) <= key:
                    page = child * page_size
            else:
                distance, key_size, value_size = _unpack(stream, _LEAF_ELEMENT, element)
                if _read_text(stream, element + distance, key_size) == key:
                    return element + distance + key_size, value_size
        if not flags & _BRANCH_FLAG:
            break
    raise ValueError(f"no key {key!r}")


def _read_text(stream: BinaryIO, offset: int, size: int) -> bytes:
    return _read(stream, offset, min(size, _MAX_TEXT_SIZE))


def _unpack(stream: BinaryIO, layout: struct.Struct, offset: int) -> tuple[int, ...]:
    return layout.unpack(_read(stream, offset, layout.size))


def _read(stream: BinaryIO, offset: int, size: int) -> bytes:
    if offset + size > stream.seek(0, os.SEEK_END):
        raise ValueError("the offset is outside the file")
    stream.seek(offset)
    return stream.read(size)
