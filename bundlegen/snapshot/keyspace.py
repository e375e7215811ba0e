"""The keys that etcd would serve from a database.

The bucket ``key`` maps each revision to a KeyValue message, and keeps earlier values until they are compacted (etcd,
server/storage/mvcc/kvstore.go and api/mvccpb/kv.proto).
"""

from __future__ import annotations

import re
from hashlib import sha256
from typing import Final

from bundlegen.snapshot import protobuf
from bundlegen.snapshot.etcd_database import Database, DatabaseError

_REVISION_SIZE: Final = 17
"""The main revision, an underscore and the sub-revision. The revision of a deletion has another byte."""
_KEY_TAG: Final = 0x0A
_MOD_REVISION_FIELD: Final = 3
_VALUE_FIELD: Final = 5
_HEAD_SIZE: Final = 256
"""Enough for most keys, so that they need no second read."""
_MAX_NUMBERS_SIZE: Final = 64
"""The space that the tags, lengths and revisions before a value can take."""
_BLOCK_SIZE: Final = 1 << 20
_FIELDS_AFTER_KEY: Final = re.compile(rb"\x10[\x80-\xff]{0,9}[\x00-\x7f]\x18")
_COMPACTION_KEYS: Final = (b"finishedCompactRev", b"scheduledCompactRev")


def strip_overrun(key: bytes) -> bytes:
    """Return a key that is safe to print. If its length is damaged, it continues with its revisions and its value."""
    return _FIELDS_AFTER_KEY.split(key, maxsplit=1)[0]


class Keyspace:
    """The current keys of a database. Values stay in the file until they are asked for.

    Attributes:
        keys: The offset and size of each key's KeyValue message.
        revision: The revision that etcd would report.
    """

    def __init__(self, database: Database) -> None:
        """Replay the revisions, or raise DatabaseError."""
        self._database = database
        keys: dict[bytes, tuple[int, int]] = {}
        revision = b""
        for revision, head, offset, size in database.list_bucket(b"key", _HEAD_SIZE):
            # A restore that raises the revision leaves an empty entry (etcd, etcdutl/snapshot/v3_snapshot.go).
            if not size:
                continue
            # Most keys are shorter than 128 bytes, so that their length is a single byte.
            if size > 0x81 and head[0] == _KEY_TAG and head[1] < 0x80:
                key = head[2 : 2 + head[1]]
            else:
                key = self._read_key(head, offset, size)
            if len(revision) == _REVISION_SIZE:
                keys[key] = (offset, size)
            else:
                keys.pop(key, None)
        self.keys = keys
        # A compaction can remove the entry of the latest revision.
        compactions = [value for key, value, _, _ in database.list_bucket(b"meta", 8) if key in _COMPACTION_KEYS]
        self.revision = max(1, *(int.from_bytes(value[:8]) for value in (revision, *compactions)))

    def read_mod_revision(self, key: bytes) -> int:
        """Return the revision at which a key was last written, or 0 if its entry names none."""
        try:
            return protobuf.find_field(self._read_head(key), _MOD_REVISION_FIELD)[0]
        except ValueError:
            return 0

    def read_value(self, key: bytes, limit: int) -> bytes:
        """Return at most ``limit`` bytes of a key's value."""
        offset, size = self._locate_value(key)
        return self._database.read(offset, min(size, limit))

    def hash_value(self, key: bytes) -> bytes:
        """Return the SHA-256 of a key's value."""
        offset, size = self._locate_value(key)
        digest = sha256()
        for start in range(0, size, _BLOCK_SIZE):
            digest.update(self._database.read(offset + start, min(_BLOCK_SIZE, size - start)))
        return digest.digest()

    def _read_key(self, head: bytes, offset: int, size: int) -> bytes:
        try:
            length, start = protobuf.read_varint(head, 1)
        except ValueError as error:
            raise DatabaseError("a revision has no key") from error
        if head[0] != _KEY_TAG or start + length > size:
            raise DatabaseError("a revision has no key")
        return (
            head[start : start + length] if start + length <= len(head) else self._database.read(offset + start, length)
        )

    def _read_head(self, key: bytes) -> bytes:
        offset, size = self.keys[key]
        return self._database.read(offset, min(size, len(key) + _MAX_NUMBERS_SIZE))

    def _locate_value(self, key: bytes) -> tuple[int, int]:
        offset, size = self.keys[key]
        head = self._read_head(key)
        try:
            length, start = protobuf.find_field(head, _VALUE_FIELD)
        except ValueError:  # An empty value is omitted.
            return offset, 0
        if start + length > size:
            raise DatabaseError("a value does not fit into its entry")
        return offset + start, length
