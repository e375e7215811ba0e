"""The migration of the history entries of earlier releases. No other module asks which release wrote an entry.

It takes place in memory whenever a history is loaded. The file is never rewritten, so two copies of a store still
merge, and each computes the same IDs. Migrating an entry again does not alter it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache
from typing import Any, Final

from bundlegen.store.entries import FIRST_CODE, HistoryEntry, HistoryLine, Quirk, StoredStep, WithdrawalEntry
from bundlegen.store.formats import parse_release
from bundlegen.store.history import History
from bundlegen.store.lineage import compute_change_id, list_payload_digests

UNRECORDED_STEPS: Final = StoredStep(
    where="any host",
    description="Any steps besides the bundles, which an earlier release did not record.",
)
_RELEASES_BY_QUIRK: Final = {
    Quirk.UNRECORDED_IMAGES: ((0, 1), (0, 4)),
    Quirk.UNRECORDED_PREDECESSOR: ((0, 5), (0, 7)),
    Quirk.UNSAFE_MAINTENANCE: ((0, 9), (0, 9)),
    Quirk.NO_SAFE_MAINTENANCE: ((0, 1), (0, 9)),
    Quirk.OPTIONAL_PROTECTIONS: ((0, 1), (0, 10)),
}
"""The first and the last release with each quirk."""
_FIRST_RELEASE_WITH_STEPS: Final = (0, 8)


def migrate_entries(entries: Iterable[HistoryLine]) -> tuple[HistoryLine, ...]:
    """Return the entries of a history with everything that this version would have recorded."""
    migrated: list[HistoryLine] = []
    active_ids: dict[int, str] = {}
    builds: dict[int, list[HistoryEntry]] = {}
    for entry in entries:
        if isinstance(entry, HistoryEntry):
            namesakes = builds.setdefault(entry.number, [])
            identity = {} if entry.id else _identify(entry, namesakes, active_ids, migrated)
            build = entry.model_copy(update=_derive_fields(entry) | identity)
            active_ids[build.number] = build.id
            namesakes.append(build)
            migrated.append(build)
            continue
        if isinstance(entry, WithdrawalEntry):
            active_ids.pop(entry.number, None)
        migrated.append(entry)
    return tuple(migrated)


def _derive_fields(build: HistoryEntry) -> dict[str, Any]:
    """Return the values that follow from the release of a build, and from the fields that it lacks."""
    fields: dict[str, Any] = {
        "quirks": _list_quirks(build.bundlegen),
        "earlier_builds": tuple(
            earlier.model_copy(update={"quirks": _list_quirks(earlier.bundlegen)}) for earlier in build.earlier_builds
        ),
    }
    # In no release has a new cluster without control planes needed more than its bundles.
    may_have_steps = build.operation != "create" or build.control_planes
    if parse_release(build.bundlegen) < _FIRST_RELEASE_WITH_STEPS and may_have_steps:
        fields["further_steps"] = (UNRECORDED_STEPS,)
    if build.request.seal and not build.code_numbers:
        # Up to 0.10, a host had only its first code, and asked for it every time.
        fields |= {"code_numbers": dict.fromkeys(build.hosts, FIRST_CODE), "hosts_forget_codes": True}
    return fields


@cache
def _list_quirks(version: str) -> frozenset[Quirk]:
    release = parse_release(version)[:2]
    return frozenset(quirk for quirk, (first, last) in _RELEASES_BY_QUIRK.items() if first <= release <= last)


def _identify(
    build: HistoryEntry, namesakes: Sequence[HistoryEntry], active_ids: dict[int, str], above: Sequence[HistoryLine]
) -> dict[str, Any]:
    """Return the identity of a build of 0.6 or earlier. Later changes and hosts name it, so it must never change.

    Args:
        build: The build.
        namesakes: The builds above it that have its number.
        active_ids: The IDs of the changes that were active at that point, by number.
        above: All entries above it.
    """
    for first in namesakes:
        if _is_rebuild(build, [other for other in namesakes if other.id == first.id], above):
            return {"id": first.id, "parent": first.parent, "has_computed_id": True}
    earlier_numbers = (number for number in active_ids if number < build.number)
    parent = active_ids.get(build.number - 1) or active_ids.get(max(earlier_numbers, default=0), "")
    change_id = compute_change_id(parent, build.name, sorted(list_payload_digests(build)))
    return {"id": change_id, "parent": parent, "has_computed_id": True}


def _is_rebuild(build: HistoryEntry, builds_of_change: Sequence[HistoryEntry], above: Sequence[HistoryLine]) -> bool:
    """Return whether ``build`` belongs to a change. Only what no rebuild does rules that out."""
    if any(list_payload_digests(build) & list_payload_digests(other) for other in builds_of_change):
        return True
    latest = builds_of_change[-1]
    if any(getattr(latest, name) != getattr(build, name) for name in ("name", "cas", "cert_generations", "token")):
        return False
    if latest.bundlegen != build.bundlegen:
        return True
    return not History(tuple(above)).hosts_touched_by(latest) and _list_settings(latest) == _list_settings(build)


def _list_settings(build: HistoryEntry) -> dict[str, Any]:
    """Return the recorded specification without the parts that a rebuild takes from the workstation."""
    pki = build.spec.get("pki")
    return {**build.spec, "binaries": None, "pki": {**pki, "ca": None} if isinstance(pki, dict) else None}
