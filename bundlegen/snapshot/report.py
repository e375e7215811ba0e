"""The output of ``bundlegen inspect`` and ``bundlegen diff`` for snapshots. It has names and counts, but no values."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Literal

from typing_extensions import TypedDict

from bundlegen.record.snapshot_section import format_time, list_facts
from bundlegen.snapshot.comparison import Effect, SnapshotComparison
from bundlegen.snapshot.contents import SECTOR_SIZE
from bundlegen.store.snapshots import SnapshotSummary
from bundlegen.system.text import format_table, pluralize, sanitize_line

_EFFECT_HEADINGS: Final[Mapping[Effect, str]] = {"remove": "Remove", "bringBack": "Bring back", "revert": "Revert"}


class DescribedSnapshot(TypedDict):
    """A snapshot file and what it contains."""

    path: str
    snapshot: SnapshotSummary


class SnapshotOutput(DescribedSnapshot):
    """The description of a snapshot."""

    format: Literal[1]
    warnings: list[str]


class AffectedObjects(TypedDict):
    """The objects of one kind in one namespace, which may be empty. Leases and Events have no ``names``."""

    kind: str
    namespace: str
    count: int
    names: list[str]


class SnapshotDiffOutput(TypedDict):
    """The effect of restoring ``old`` on a cluster that has the data of ``new``.

    ``otherKeyCount`` is the number of differing keys that are not Kubernetes objects. ``sameCluster`` follows from the
    member IDs.
    """

    format: Literal[1]
    changed: bool
    sameCluster: Literal["yes", "no", "unknown"]
    old: DescribedSnapshot
    new: DescribedSnapshot
    remove: list[AffectedObjects]
    bringBack: list[AffectedObjects]
    revert: list[AffectedObjects]
    otherKeyCount: int
    warnings: list[str]


def has_checksum(summary: SnapshotSummary) -> bool:
    """Return whether the file ends with a checksum. A copy that was cut off after a page does not."""
    return bool(summary.size % SECTOR_SIZE)


def list_file_warnings(path: Path, summary: SnapshotSummary) -> list[str]:
    """Return a warning if a restore would refuse the file because it has no checksum."""
    if has_checksum(summary):
        return []
    return [f"{path} is etcd's database file or an incomplete snapshot; it has no checksum, so a restore refuses it"]


def description_to_json(path: Path, summary: SnapshotSummary) -> SnapshotOutput:
    """Return the output of ``bundlegen inspect --json``."""
    return {"format": 1, "path": str(path), "snapshot": _dump(summary), "warnings": list_file_warnings(path, summary)}


def format_description(path: Path, summary: SnapshotSummary) -> str:
    """Return the text output of ``bundlegen inspect``."""
    lines = [sanitize_line(f"{path}: an etcd snapshot")]
    lines += (f"{f'{label}:':<20}{value}" for label, value in list_facts(summary))
    lines.append(f"{'Checksum:':<20}{'verified' if has_checksum(summary) else 'none'}")
    if summary.objects:
        rows = [(str(count), kind) for kind, count in summary.objects.items()]
        lines += ["", format_table(("OBJECTS", "KIND"), rows)]
    return "\n".join(lines)


def list_comparison_warnings(comparison: SnapshotComparison) -> list[str]:
    """Return the warnings about files that the user may have mixed up."""
    old, new = comparison.old, comparison.new
    warnings = [*list_file_warnings(old.path, old.summary), *list_file_warnings(new.path, new.summary)]
    old_members, new_members = ({member.address for member in side.summary.cluster_members} for side in (old, new))
    if comparison.same_cluster == "no":
        warnings.append(
            f"{old.path} and {new.path} have no member ID in common, so they are from different clusters, or from "
            "before and after a restore"
        )
        return warnings
    if comparison.same_cluster == "unknown" and old_members and new_members and old_members.isdisjoint(new_members):
        warnings.append(f"{old.path} and {new.path} have no member in common, so they may be from different clusters")
        return warnings
    if comparison.same_cluster == "unknown":
        path = new.path if old.summary.member_ids else old.path
        warnings.append(f"it is unknown whether the snapshots are from the same cluster: {path} has no member IDs")
    if old.summary.revision > new.summary.revision:
        warnings.append(f"{old.path} has a later revision than {new.path}; name the snapshot to restore first")
    return warnings


def comparison_to_json(comparison: SnapshotComparison) -> SnapshotDiffOutput:
    """Return the output of ``bundlegen diff --json``."""

    def list_groups(effect: Effect) -> list[AffectedObjects]:
        return [
            {"kind": group.kind, "namespace": group.namespace, "count": group.size, "names": list(group.names)}
            for group in comparison.groups[effect]
        ]

    return {
        "format": 1,
        "changed": comparison.changed,
        "sameCluster": comparison.same_cluster,
        "old": {"path": str(comparison.old.path), "snapshot": _dump(comparison.old.summary)},
        "new": {"path": str(comparison.new.path), "snapshot": _dump(comparison.new.summary)},
        "remove": list_groups("remove"),
        "bringBack": list_groups("bringBack"),
        "revert": list_groups("revert"),
        "otherKeyCount": comparison.other_key_count,
        "warnings": list_comparison_warnings(comparison),
    }


def format_comparison(comparison: SnapshotComparison) -> str:
    """Return the text output of ``bundlegen diff``."""
    return "\n".join(map(sanitize_line, _list_comparison_lines(comparison)))


def _list_comparison_lines(comparison: SnapshotComparison) -> Iterator[str]:
    for side in (comparison.old, comparison.new):
        objects = pluralize(side.summary.object_count, "Kubernetes object")
        yield f"{side.path}: revision {side.summary.revision}, {objects}, taken: {format_time(side.summary)}"
    if not comparison.changed:
        yield "The snapshots have the same keys and values."
        return
    yield f"A restore of {comparison.old.path} would do this to the data in {comparison.new.path}:"
    for effect, heading in _EFFECT_HEADINGS.items():
        groups = comparison.groups[effect]
        yield ""
        yield f"{heading} {pluralize(sum(group.size for group in groups), 'object')}{':' if groups else '.'}"
        for group in groups:
            yield f"  {group.kind}{f' in {group.namespace}' if group.namespace else ''}: {group.size}"
            yield from (f"    {name}" for name in group.names)
    if comparison.other_key_count:
        yield ""
        yield f"Change {pluralize(comparison.other_key_count, 'key')} outside Kubernetes objects."


def _dump(summary: SnapshotSummary) -> Any:
    return summary.model_dump(mode="json", by_alias=True)
