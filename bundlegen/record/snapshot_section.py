"""The wording for what a snapshot contains, which the change record and the terminal share."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC
from typing import Final

from bundlegen.record.blocks import Block, Paragraph, Table
from bundlegen.record.formatting import make_verbatim
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.snapshots import RestoredSnapshot, SnapshotSummary
from bundlegen.system.text import format_size, pluralize, truncate_line, truncate_list

_MAX_NAMED_MEMBERS: Final = 5
_MAX_LABEL_LENGTH: Final = 80
_MAIN_KINDS: Final = ("namespaces", "nodes", "pods", "secrets")
_ORIGINS: Final = {"own": "this one", "foreign": "another", "unknown": "unknown"}
_UNKNOWN_CONTENTS: Final = (
    "Unknown, because the build had no file that it could read. Describe it with `bundlegen inspect SNAPSHOT`."
)


def format_time(summary: SnapshotSummary) -> str:
    """Return about when the snapshot was taken, or ``unknown``."""
    if summary.taken_at is None:
        return "unknown"
    return f"about {summary.taken_at.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def _list_member_labels(summary: SnapshotSummary) -> list[str]:
    """Return the name and address of each member. One that was added but has never started has no name."""
    return [f"{member.name or 'unnamed'} ({member.address})" for member in summary.members]


def list_facts(summary: SnapshotSummary) -> tuple[tuple[str, str], ...]:
    """Return the label and the value of each fact, apart from the counts by kind."""
    return (
        ("Taken", format_time(summary)),
        ("Members", ", ".join(_list_member_labels(summary)) or "unknown"),
        ("Member IDs", ", ".join(truncate_list(summary.member_ids, _MAX_NAMED_MEMBERS)) or "unknown"),
        ("etcd version", summary.etcd_version or "unknown"),
        ("Revision", str(summary.revision)),
        ("Size", format_size(summary.size)),
        ("Kubernetes objects", str(summary.object_count)),
        ("Other keys", str(summary.other_key_count)),
    )


def summarize_snapshot(summary: RestoredSnapshot) -> str:
    """Describe a snapshot in four sentences."""
    kinds = ", ".join(f"{kind}: {summary.objects[kind]}" for kind in _MAIN_KINDS if kind in summary.objects)
    return (
        f"Taken: {format_time(summary)}. Cluster: {_ORIGINS[summary.origin]}. Members: {format_members(summary)}. "
        f"etcd {summary.etcd_version or '(unknown version)'}, revision {summary.revision}, "
        f"{format_size(summary.size)}, {pluralize(summary.object_count, 'Kubernetes object')}"
        f"{f' ({kinds})' if kinds else ''}, {pluralize(summary.other_key_count, 'other key')}."
    )


def list_doubts(summary: RestoredSnapshot, cluster: str, *, has_control_planes: bool) -> Iterator[str]:
    """Yield the reasons to believe that a restore has the wrong snapshot, worded to follow its name."""
    if summary.origin == "foreign":
        yield f"may be from another cluster, whatever its members are called: none has an ID that {cluster} has had"
    elif summary.has_foreign_members:
        yield f"may be from another cluster: none of its members was ever in the history of {cluster}"
    if has_control_planes and not summary.object_count:
        yield "has no Kubernetes objects, although the specification lists control planes"


def warn_about_snapshot(change: ChangeRecord) -> list[Paragraph]:
    """Return the warning of the approval summary if the snapshot may be the wrong one."""
    if change.snapshot_summary is None:
        return []
    cluster = change.restore_test_of or change.cluster
    doubts = list_doubts(change.snapshot_summary, cluster, has_control_planes=bool(change.control_planes))
    text = ". It ".join(doubts)
    return [Paragraph(f"WARNING: The snapshot {text}.", is_warning=True)] if text else []


def list_summary_rows(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    """Yield the rows of the approval summary that describe and identify the snapshot of a restore."""
    if change.snapshot:
        summary = change.snapshot_summary
        yield "Snapshot", _UNKNOWN_CONTENTS if summary is None else make_verbatim(summarize_snapshot(summary))
        yield "Snapshot SHA-256", f"`{change.snapshot}`"


def build_snapshot_blocks(summary: SnapshotSummary) -> Iterator[Block]:
    """Yield the blocks of the section "Snapshot contents"."""
    facts = tuple((label, make_verbatim(value)) for label, value in list_facts(summary))
    # A row for each kind would fill several printed pages.
    if kinds := ", ".join(f"{kind}: {count}" for kind, count in summary.objects.items()):
        facts += (("Objects by kind", make_verbatim(kinds)),)
    yield Table("The snapshot to restore", ("Item", "Details"), facts)
    yield Paragraph(
        "The time is that of the last renewal of a Kubernetes Lease. To see which objects the restore would remove, "
        "bring back or revert, compare the snapshot with a current one: `bundlegen diff SNAPSHOT CURRENT`."
    )


def format_members(summary: SnapshotSummary) -> str:
    """Return the first few members, with their addresses."""
    labels = [truncate_line(label, _MAX_LABEL_LENGTH) for label in _list_member_labels(summary)]
    return ", ".join(truncate_list(labels, _MAX_NAMED_MEMBERS)) or "unknown"
