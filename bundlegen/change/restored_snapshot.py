"""Description of the snapshot that a restore uses.

Nothing here refuses a snapshot, because moving data between clusters is allowed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from bundlegen.addresses import parse_ip
from bundlegen.errors import VerificationError
from bundlegen.plan.model import Plan
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.record import snapshot_section
from bundlegen.snapshot.contents import open_snapshot
from bundlegen.store.entries import RestoredSnapshot, SnapshotMember
from bundlegen.store.history import History
from bundlegen.system.console import UrgentWarning


class SnapshotReview(NamedTuple):
    """The summary for the record and the history, if there is one, and the messages for the terminal."""

    recorded: RestoredSnapshot | None = None
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def review_snapshot(plan: Plan, history: History, argument: str | None) -> SnapshotReview:
    """Describe the snapshot of a restore, from the file that ``--snapshot`` names or else from an earlier build."""
    if not plan.request.snapshot:
        return SnapshotReview()
    summary, name = _find_earlier_summary(plan, history), "the snapshot"
    warnings = []
    if argument is not None and not argument.startswith(DIGEST_PREFIX):
        name = argument
        try:
            summary = _read_summary(Path(argument), plan)
        except VerificationError as error:
            warnings.append(f"the snapshot has the right checksum, but cannot be described: {error.message}")
    notes = []
    if summary is not None:
        summary = summary.model_copy(update={"has_foreign_members": _has_foreign_members(summary, plan.prior_history)})
        notes.append(f"{name}: {snapshot_section.summarize_snapshot(summary)}")
        warnings += _warn_about_doubts(summary, name, plan)
    # A repeated build writes the same record, whether or not either build had the file.
    if plan.existing_entry is not None and plan.outcome.name == "reproduce":
        summary = plan.existing_entry.snapshot_summary
    return SnapshotReview(summary, tuple(notes), tuple(warnings))


def _find_earlier_summary(plan: Plan, history: History) -> RestoredSnapshot | None:
    control_planes = {host.name for host in plan.cluster.control_planes}
    for build in reversed(history.builds):
        is_same_input = build.request.snapshot == plan.request.snapshot and build.control_planes == control_planes
        if is_same_input and build.snapshot_summary is not None:
            return build.snapshot_summary
    return None


def _read_summary(path: Path, plan: Plan) -> RestoredSnapshot:
    with open_snapshot(path) as snapshot:
        unknown = tuple(host.name for host in plan.cluster.control_planes if not snapshot.has_node(host.name))
        return RestoredSnapshot(**dict(snapshot.summary), unknown_control_planes=unknown)


def _has_foreign_members(summary: RestoredSnapshot, history: History) -> bool:
    """Return whether the history and the snapshot both name members, but have none in common."""
    known = {(member.name, member.address) for build in history.builds for member in build.members}
    known |= {(member.name, member.address) for build in history.builds for member in build.members_before}
    members = summary.cluster_members
    return bool(known and members) and not any(_is_known_member(member, known) for member in members)


def _is_known_member(member: SnapshotMember, known: Collection[tuple[str, str]]) -> bool:
    """Return whether the name and the address of ``member`` are a known pair, as far as it has them."""
    ip = parse_ip(member.address)
    if ip is None:  # Before its adoption, a cluster may have had DNS names in its URLs.
        return any(name == member.name for name, _ in known)
    if not member.name or member.is_temporary:
        return str(ip) in {address for _, address in known}
    return (member.name, str(ip)) in known


def _warn_about_doubts(summary: RestoredSnapshot, name: str, plan: Plan) -> Iterator[str]:
    has_control_planes = bool(plan.cluster.control_planes)
    if doubts := list(snapshot_section.list_doubts(summary, plan.cluster.name, has_control_planes=has_control_planes)):
        yield UrgentWarning(
            f"{name} {'; it '.join(doubts)}. Its members are: {snapshot_section.format_members(summary)}. If it is the "
            f"wrong file, repeat the command with the right one; once {plan.name} is built, add --amend {plan.name}"
        )
