"""A reader for etcd's database file, which is untrusted input.

The file is a B+tree of pages (etcd-io/bbolt, internal/common/page.go, meta.go and bucket.go). The installer looks up
single values in the same way, in ``database.sh``.
"""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Callable, Iterator
from typing import IO, Final, TypeAlias

_MAGIC: Final = 0xED0CDAED
_META: Final = struct.Struct("<16xI4xI4xQ24xQ")  # Magic, page size, root page, transaction.
_PAGE_HEADER: Final = struct.Struct("<8xHHI")  # Flags, number of elements, number of overflow pages.
_BRANCH_ELEMENT: Final = struct.Struct("<8xQ")  # Child page.
_LEAF_ELEMENT: Final = struct.Struct("<4xIII")  # Distance to the key, key size, value size.
_BUCKET_HEADER: Final = struct.Struct("<Q8x")  # Root page, or 0 if the bucket's only page follows inline.
_BRANCH_FLAG: Final = 1
_LEAF_FLAG: Final = 2
_PAGE_SIZES: Final = tuple(1 << bits for bits in range(10, 17))
_MAX_DEPTH: Final = 16
_MAX_KEY_SIZE: Final = 1 << 15

Entry: TypeAlias = tuple[bytes, bytes, int, int]
"""A key, the start of its value, and the offset and size of the complete value. There can be millions of them."""


class DatabaseError(ValueError):
    """The file is not an intact database. The message never quotes the file's content."""


class Database:
    """The buckets of a database. Listing one reads no more than the file's size, whatever the file contains."""

    def __init__(self, read_at: Callable[[int, int], bytes], size: int) -> None:
        """Read the meta pages. ``read_at`` takes a size and an offset, like ``os.pread``."""
        self._read_at = read_at
        self.size = size
        magic, page_size, *_ = first_meta = _META.unpack(self.read(0, _META.size))
        if magic != _MAGIC or page_size not in _PAGE_SIZES:
            raise DatabaseError("the file does not start like an etcd database")
        metas = (first_meta, _META.unpack(self.read(page_size, _META.size)))
        self._page_size: int = page_size
        self._root: int = max((meta for meta in metas if meta[0] == _MAGIC), key=lambda meta: meta[-1])[2]

    def read(self, offset: int, size: int) -> bytes:
        """Return a part of the file, or raise DatabaseError if the file ends before it."""
        content = self._read_at(size, offset) if offset + size <= self.size else b""
        if len(content) != size:
            raise DatabaseError("the file ends too early")
        return content

    def list_bucket(self, name: bytes, head_size: int) -> Iterator[Entry]:
        """Yield the entries of a bucket in key order, with at most ``head_size`` bytes of each value.

        Raises:
            DatabaseError: The bucket is missing or damaged.
        """
        for key, header, offset, size in self._list_entries(self._list_leaves(self._root), _BUCKET_HEADER.size):
            if key == name and len(header) == _BUCKET_HEADER.size:
                [root] = _BUCKET_HEADER.unpack(header)
                if root:
                    return self._list_entries(self._list_leaves(root), head_size)
                page = offset + _BUCKET_HEADER.size
                _, count, _ = _PAGE_HEADER.unpack(self.read(page, _PAGE_HEADER.size))
                return self._list_entries(iter([(page, offset + size, count)]), head_size)
        raise DatabaseError(f"the bucket {name.decode()} is missing")

    def read_cluster_version(self) -> tuple[int, int] | None:
        """Return the major and minor etcd version of the cluster that wrote the file, or None if it names none."""
        for key, value, _, _ in self.list_bucket(b"cluster", 64):
            if key == b"clusterVersion" and (match := re.fullmatch(rb"(\d{1,3})\.(\d{1,3})\.\d+", value)):
                return int(match[1]), int(match[2])
        return None

    def _list_leaves(self, root: int) -> Iterator[tuple[int, int, int]]:
        """Yield the start, the end and the number of elements of each leaf page below the page ``root``."""
        # The pages of a tree do not overlap, so together they fit into the file.
        remaining_bytes = self.size
        path: list[Iterator[tuple[int]]] = [iter([(root,)])]
        while path:
            for (page,) in path[-1]:
                start = page * self._page_size
                flags, count, overflow = _PAGE_HEADER.unpack(self.read(start, _PAGE_HEADER.size))
                size = (overflow + 1) * self._page_size
                remaining_bytes -= size
                if remaining_bytes < 0 or len(path) > _MAX_DEPTH or start + size > self.size:
                    raise DatabaseError(f"page {page} does not fit into the tree")
                if flags == _LEAF_FLAG:
                    yield start, start + size, count
                elif flags == _BRANCH_FLAG:
                    path.append(_BRANCH_ELEMENT.iter_unpack(self._read_elements(start, start + size, count)))
                    break
                else:
                    raise DatabaseError(f"page {page} is neither a branch nor a leaf")
            else:
                path.pop()

    def _read_elements(self, start: int, end: int, count: int) -> bytes:
        offset, size = start + _PAGE_HEADER.size, count * _LEAF_ELEMENT.size
        if offset + size > end:
            raise DatabaseError("a page has more elements than fit into it")
        return self.read(offset, size)

    def _list_entries(self, leaves: Iterator[tuple[int, int, int]], head_size: int) -> Iterator[Entry]:
        previous_key, read_at = b"", self._read_at
        for start, end, count in leaves:
            # One read covers all entries of most pages. The offsets below are relative to the page.
            page_size = end - start
            page = self.read(start, min(page_size, self._page_size))
            element = used_until = _PAGE_HEADER.size
            for distance, key_size, value_size in _LEAF_ELEMENT.iter_unpack(self._read_elements(start, end, count)):
                key_offset = element + distance
                value_offset = key_offset + key_size
                if key_offset < used_until or value_offset + value_size > page_size or key_size > _MAX_KEY_SIZE:
                    raise DatabaseError("an entry does not fit into its page")
                head_end = value_offset + (value_size if value_size < head_size else head_size)
                if head_end <= len(page):
                    key, head = page[key_offset:value_offset], page[value_offset:head_end]
                else:
                    content = read_at(head_end - key_offset, start + key_offset)
                    key, head = content[:key_size], content[key_size:]
                if key <= previous_key:
                    raise DatabaseError("the keys are out of order")
                yield key, head, start + value_offset, value_size
                previous_key, used_until = key, value_offset + value_size
                element += _LEAF_ELEMENT.size


def is_database(stream: IO[bytes]) -> bool:
    """Return whether the file starts like an etcd database."""
    stream.seek(0)
    head = stream.read(_META.size)
    return len(head) == _META.size and _META.unpack(head)[0] == _MAGIC


def read_cluster_version(stream: IO[bytes]) -> tuple[int, int] | None:
    """Return the major and minor etcd version of the cluster that wrote the file, or None if it cannot be read."""

    def read_at(size: int, offset: int) -> bytes:
        stream.seek(offset)
        return stream.read(size)

    try:
        return Database(read_at, stream.seek(0, os.SEEK_END)).read_cluster_version()
    except DatabaseError:
        return None
