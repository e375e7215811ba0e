"""Description of the snapshot that a restore uses, and the refusal of one that is known to be another cluster's."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from bundlegen.addresses import parse_ip
from bundlegen.bundle.member import compute_member_ids
from bundlegen.change.inputs import Inputs
from bundlegen.errors import ConflictError, VerificationError
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.record import snapshot_section
from bundlegen.snapshot.contents import open_snapshot
from bundlegen.store import store_json
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.snapshots import RestoredSnapshot, SnapshotMember, SnapshotOrigin, SnapshotSummary
from bundlegen.system.console import UrgentWarning


class SnapshotReview(NamedTuple):
    """The summary for the record and the history, if there is one, and the messages for the terminal."""

    recorded: RestoredSnapshot | None = None
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def review_snapshot(plan: Plan, history: History, inputs: Inputs) -> SnapshotReview:
    """Describe the snapshot of a restore, from the file that ``--snapshot`` names or else from an earlier build.

    Raises:
        ConflictError: A new change would replace the cluster's data with another cluster's, without ``--accept-loss``.
    """
    if not plan.request.snapshot:
        return SnapshotReview()
    settings, store, test = inputs.settings, inputs.real_store, inputs.test
    history = history if test is None else test.history
    summary, name = _find_earlier_summary(plan, history), "the snapshot"
    argument, warnings = settings.snapshot, []
    if argument is not None and not argument.startswith(DIGEST_PREFIX):
        name = argument
        try:
            summary = _read_summary(Path(argument), plan, store)
        except VerificationError as error:
            warnings.append(f"the snapshot has the right checksum, but cannot be described: {error.message}")
    notes = []
    if summary is not None:
        earlier = plan.prior_history if test is None else history
        origin = _find_origin(summary, earlier, store)
        # Unknown names and addresses only raise a doubt. A refusal needs the proof that the IDs give.
        is_doubtful = origin == "foreign" or (origin == "unknown" and _has_foreign_members(summary, earlier))
        summary = summary.model_copy(update={"origin": origin, "has_foreign_members": is_doubtful})
        # A move-in and a restore test replace no data, and a recorded change was decided when it was first built.
        if origin == "foreign" and not (settings.accept_loss or plan.moves_in or plan.existing_entry is not None):
            raise ConflictError(
                f"{name} is from another cluster: none of its members has an ID that {plan.cluster.name} has had. "
                f"{snapshot_section.summarize_snapshot(summary)}",
                hint=f"use a snapshot of {plan.cluster.name}; to replace all of its data with this one, or if you have "
                "restored it without bundlegen, add --accept-loss",
            )
        notes.append(f"{name}: {snapshot_section.summarize_snapshot(summary)}")
        warnings += _warn_about_doubts(summary, name, plan, "" if test is None else test.cluster.name)
    # A repeated build writes the same record, whether or not either build had the file.
    if plan.existing_entry is not None and plan.outcome.name == "reproduce":
        summary = plan.existing_entry.snapshot_summary
    return SnapshotReview(summary, tuple(notes), tuple(warnings))


def is_foreign_snapshot(path: Path, history: History, store: Path) -> bool:
    """Return whether a file is known to be a snapshot of another cluster than that of ``store``."""
    try:
        with open_snapshot(path) as snapshot:
            return _find_origin(snapshot.summary, history, store) == "foreign"
    except VerificationError:
        return False


def _find_earlier_summary(plan: Plan, history: History) -> RestoredSnapshot | None:
    control_planes = {host.name for host in plan.cluster.control_planes}
    for build in reversed(history.builds):
        is_same_input = build.request.snapshot == plan.request.snapshot and build.control_planes == control_planes
        if is_same_input and build.snapshot_summary is not None:
            return build.snapshot_summary
    return None


def _read_summary(path: Path, plan: Plan, store: Path) -> RestoredSnapshot:
    with open_snapshot(path, store=store) as snapshot:
        unknown = tuple(host.name for host in plan.cluster.control_planes if not snapshot.has_node(host.name))
        return RestoredSnapshot(**dict(snapshot.summary), unknown_control_planes=unknown)


def _find_origin(summary: SnapshotSummary, history: History, store: Path) -> SnapshotOrigin:
    """Return ``own`` if a snapshot has the ID of a member with which a change has started or restored the cluster.

    Those IDs follow from the token. Members that join later get IDs that the store cannot know, but etcd remembers the
    first ones even after they were removed. Without such an ID, the snapshot is ``foreign`` only if the history knows
    every start of the cluster. Otherwise, its origin is ``unknown``.
    """
    info = store_json.load_store_info(store / STORE_JSON, store.name)
    if info is None or not summary.member_ids or not history.builds:
        return "unknown"
    is_complete = not (history.superseded_number or history.may_have_unrecorded_predecessor)
    is_complete &= all(build.operation != "adopt" for build in history.builds)
    has_shared_token = False
    # The hosts complete the token of a move-in themselves.
    for build in (build for build in history.builds if build.operation in ("create", "restore")):
        is_complete &= not build.moves_in
        fixed_token = build.spec.get("etcd", {}).get("initialClusterToken")
        member_ids = compute_member_ids(build.members[0].initial_cluster, build.token or fixed_token or info.token)
        if any(f"{int.from_bytes(member_id):x}" in summary.member_ids for member_id in member_ids):
            if not fixed_token:
                return "own"
            # Every site that was built from the same specification has these IDs.
            has_shared_token = True
    return "foreign" if is_complete and not has_shared_token else "unknown"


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


def _warn_about_doubts(summary: RestoredSnapshot, name: str, plan: Plan, restore_test_of: str) -> Iterator[str]:
    has_control_planes = bool(plan.cluster.control_planes)
    cluster = restore_test_of or plan.cluster.name
    correction = "use the right one" if restore_test_of else f"and {format_correction_hint(plan.name)}"
    if doubts := list(snapshot_section.list_doubts(summary, cluster, has_control_planes=has_control_planes)):
        yield UrgentWarning(
            f"{name} {'; it '.join(doubts)}. Its members are: {snapshot_section.format_members(summary)}. If it is the "
            f"wrong file, {correction}"
        )
