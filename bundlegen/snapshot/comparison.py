"""The comparison of two snapshots: what a restore of the old one would do to the data in the new one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen.snapshot import kubernetes_keys
from bundlegen.snapshot.contents import SnapshotFile, open_snapshot, translate_read_errors
from bundlegen.snapshot.keyspace import strip_overrun

Effect: TypeAlias = Literal["remove", "bringBack", "revert"]
_COUNTED_RESOURCES: Final = ("events", "leases")
"""These change all the time, and their names would hide the others."""


class AffectedGroup(NamedTuple):
    """The affected objects of one kind in one namespace. ``names`` is empty if they are only counted."""

    kind: str
    namespace: str
    size: int
    names: tuple[str, ...]


class SnapshotComparison(NamedTuple):
    """The result of a comparison. ``other_key_count`` counts the differing keys that are not Kubernetes objects."""

    old: SnapshotFile
    new: SnapshotFile
    groups: Mapping[Effect, list[AffectedGroup]]
    other_key_count: int

    @property
    def changed(self) -> bool:
        """Whether any key or value differs."""
        return bool(self.other_key_count or any(self.groups.values()))

    @property
    def same_cluster(self) -> Literal["yes", "no", "unknown"]:
        """Whether the member IDs show that both snapshots are from one cluster. A restore starts a new cluster."""
        old_ids, new_ids = set(self.old.summary.member_ids), set(self.new.summary.member_ids)
        if not (old_ids and new_ids):
            return "unknown"
        return "no" if old_ids.isdisjoint(new_ids) else "yes"


def compare_snapshots(old_path: Path, new_path: Path) -> SnapshotComparison:
    """Compare two snapshots.

    The values decide, because the same revision can stand for different writes in two clusters.

    Raises:
        VerificationError: A file is not an intact snapshot.
    """
    with open_snapshot(old_path, verify=True) as old, open_snapshot(new_path, verify=True) as new:
        old_keys, new_keys = old.keyspace.keys, new.keyspace.keys
        keys: dict[Effect, list[bytes]] = {
            "remove": [key for key in new_keys if key not in old_keys],
            "bringBack": [key for key in old_keys if key not in new_keys],
            "revert": [key for key in old_keys if key in new_keys and _hash_value(old, key) != _hash_value(new, key)],
        }
    groups = {effect: _group_keys(affected_keys, old, new) for effect, affected_keys in keys.items()}
    object_count = sum(group.size for affected in groups.values() for group in affected)
    return SnapshotComparison(old, new, groups, sum(map(len, keys.values())) - object_count)


def _hash_value(snapshot: SnapshotFile, key: bytes) -> bytes:
    with translate_read_errors(snapshot.path):
        return snapshot.keyspace.hash_value(key)


def _group_keys(keys: Iterable[bytes], old: SnapshotFile, new: SnapshotFile) -> list[AffectedGroup]:
    """Return the groups of those keys that are Kubernetes objects, sorted by kind and namespace."""
    names_by_directory = defaultdict(list)
    for key in keys:
        directory, _, name = strip_overrun(key).rpartition(b"/")
        names_by_directory[directory].append(name)
    prefixes, with_prefix = old.prefixes | new.prefixes, len(old.used_prefixes | new.used_prefixes) > 1
    groups = []
    for directory, names in names_by_directory.items():
        if group := kubernetes_keys.parse_directory(directory, prefixes):
            listed = () if group.resource in _COUNTED_RESOURCES else map(kubernetes_keys.decode_name, sorted(names))
            kind = kubernetes_keys.format_kind(group, with_prefix=with_prefix)
            groups.append(AffectedGroup(kind, group.namespace, len(names), tuple(listed)))
    return sorted(groups)
