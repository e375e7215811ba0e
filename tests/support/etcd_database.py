"""Small files in the format of etcd's database. The end-to-end tests read files that the real etcd wrote."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Mapping

PAGE_SIZE = 4096
SNAPSHOT_REVISION = 7
_BRANCH, _LEAF, _META = 1, 2, 4


def _make_page(flags: int, items: Mapping[bytes, bytes | int]) -> bytes:
    """Return a leaf page with values, or a branch page with the numbers of its children."""
    elements, data = b"", b""
    for index, (key, value) in enumerate(sorted(items.items())):
        distance = 16 * (len(items) - index) + len(data)
        if isinstance(value, int):
            elements, data = elements + struct.pack("<IIQ", distance, len(key), value), data + key
        else:
            elements, data = elements + struct.pack("<4I", 0, distance, len(key), len(value)), data + key + value
    return struct.pack("<QHHI", 0, flags, len(items), 0) + elements + data


def make_revision(number: int) -> bytes:
    """Return a key of the bucket ``key``."""
    return struct.pack(">Q", number) + b"_" + bytes(8)


def make_database(version: str = "3.5.0", **buckets: Mapping[bytes, bytes]) -> bytes:
    """Return a database of etcd ``version`` that also has the given buckets.

    Its root is a branch page. The older meta page and a user's key both name another version.
    """

    def make_inline_bucket(items: Mapping[bytes, bytes]) -> bytes:
        return bytes(16) + _make_page(_LEAF, items)

    def make_meta(root: int, transaction: int) -> bytes:
        return struct.pack("<QHHI4I5Q", 0, _META, 0, 0, 0xED0CDAED, 2, PAGE_SIZE, 0, root, 0, 0, 7, transaction)

    decoy = {b"clusterVersion": b"3.99.0"}
    keys = {make_revision(SNAPSHOT_REVISION): b"clusterVersion3.99.0"}
    later_buckets = {name.encode(): make_inline_bucket(items) for name, items in {"key": keys, **buckets}.items()}
    pages = (
        make_meta(root=2, transaction=255),
        make_meta(root=3, transaction=256),
        _make_page(_LEAF, {b"cluster": make_inline_bucket(decoy)}),
        _make_page(_BRANCH, {b"alarm": 4, b"key": 5}),
        _make_page(_LEAF, {b"alarm": make_inline_bucket({}), b"cluster": struct.pack("<QQ", 6, 0)}),
        _make_page(_LEAF, later_buckets),
        _make_page(_LEAF, {b"clusterVersion": version.encode(), b"downgrade": b"{}"}),
    )
    return b"".join(page.ljust(PAGE_SIZE, b"\0") for page in pages)


def make_snapshot(version: str, **buckets: Mapping[bytes, bytes]) -> bytes:
    """Return an intact snapshot of etcd ``version``."""
    database = make_database(version, **buckets)
    return database + hashlib.sha256(database).digest()
