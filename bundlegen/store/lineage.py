"""The identity of a change, and the comparison of a history with the changes that are observed elsewhere.

Two copies of a store can each hold a change 2, so a number identifies nothing. As in Git, the ID of a change covers its
content and its parent. Every rebuild keeps it.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import pairwise
from typing import NamedTuple

from bundlegen import layout
from bundlegen.store.entries import (
    FIRST_CHANGE_NUMBER,
    ID_LENGTH,
    EarlierBuild,
    HistoryEntry,
    ReceiptEntry,
    WithdrawalEntry,
)
from bundlegen.store.history import History
from bundlegen.system.text import format_timestamp


class Relation(Enum):
    """The result of comparing an observed change with a history."""

    AGREES = auto()
    """It shows the latest change."""
    BEHIND = auto()
    """It shows an earlier change, or one that was withdrawn."""
    SUPERSEDED = auto()
    """It shows a change of the store that this one was rebuilt to replace."""
    AHEAD = auto()
    """It shows a change whose number the history has not reached."""
    FORKED = auto()
    """It shows another change than the one that has its number in the history."""

    @property
    def is_contrary(self) -> bool:
        """Whether the history lacks the change."""
        return self in (Relation.AHEAD, Relation.FORKED)


class ObservedChange(NamedTuple):
    """A change as a change directory, a receipt or a report shows it.

    Attributes:
        name: The name of the change. It decides only if there is neither an ID nor a digest.
        id: Its ID, or an empty string if the bundles have none.
        payload_digests: The payload digests of any of its bundles.
    """

    name: str
    id: str = ""
    payload_digests: Collection[str] = ()

    @property
    def number(self) -> int:
        """The number of the change, or 0 if its name is invalid."""
        return layout.parse_change_number(self.name) or 0

    @property
    def may_predate_history(self) -> bool:
        """Whether it is a first change without an ID, whose build a store may never have recorded."""
        return self.number == FIRST_CHANGE_NUMBER and not self.id

    def __str__(self) -> str:
        return f"{self.name} (ID {self.id})" if self.id else self.name


@dataclass(eq=False)
class TracedChange:
    """A change in a history, with its ID, the ID of its parent, and all its builds and their payload digests."""

    id: str
    parent: str
    builds: list[HistoryEntry] = field(default_factory=list)
    payload_digests: set[str] = field(default_factory=set)

    @property
    def entry(self) -> HistoryEntry:
        """The latest build."""
        return self.builds[-1]

    def is_shown_by(self, observed: ObservedChange) -> bool:
        """Return whether ``observed`` shows this change, in any of its builds."""
        if not observed.id and not observed.payload_digests:
            return observed.name == self.entry.name
        has_same_id = bool(observed.id) and observed.id == self.id
        return has_same_id or not self.payload_digests.isdisjoint(observed.payload_digests)

    def __str__(self) -> str:
        return f"{self.entry.name} (ID {self.id}, built {format_timestamp(self.builds[0].time)})"


class ChangeGraph:
    """The changes of a history by their identity. Unlike the history's own queries, it keeps both sides of a fork.

    Attributes:
        history: The history.
        changes: All its changes, including withdrawn ones, in the order of their first builds.
        active: The changes that correspond to ``history.changes``.
    """

    def __init__(self, history: History) -> None:
        self.history = history
        self.changes: list[TracedChange] = []
        self._by_number: dict[int, list[TracedChange]] = {}
        active: dict[int, TracedChange] = {}
        for entry in history.entries:
            if isinstance(entry, WithdrawalEntry):
                active.pop(entry.number, None)
            elif isinstance(entry, HistoryEntry):
                active[entry.number] = self._add_build(entry)
        self.active = [active[number] for number in sorted(active)]
        self._active_set = frozenset(self.active)

    def is_active(self, change: TracedChange | None) -> bool:
        """Return whether ``change`` is one of the active changes."""
        return change in self._active_set

    def _add_build(self, build: HistoryEntry) -> TracedChange:
        namesakes = self._by_number.setdefault(build.number, [])
        change = next((other for other in namesakes if other.id == build.id), None)
        if change is None:
            change = TracedChange(build.id, build.parent)
            namesakes.append(change)
            self.changes.append(change)
        change.builds.append(build)
        change.payload_digests |= list_payload_digests(build)
        return change

    def list_by_number(self, number: int) -> list[TracedChange]:
        """Return the changes with this number. Only a history that merges a fork has several."""
        return self._by_number.get(number, [])

    def find_change(self, observed: ObservedChange) -> TracedChange | None:
        """Return the change that ``observed`` shows, or None if the history lacks it."""
        return next((change for change in self.list_by_number(observed.number) if change.is_shown_by(observed)), None)

    def find_change_of(self, receipt: ReceiptEntry) -> TracedChange | None:
        """Return the change that a stored receipt shows, or None if the history lacks it."""
        observed = ObservedChange("", receipt.change_id, (receipt.payload_digest,))
        return next((change for change in self.list_by_number(receipt.number) if change.is_shown_by(observed)), None)

    def compare(self, observed: ObservedChange) -> Relation:
        """Return how ``observed`` relates to the history."""
        if change := self.find_change(observed):
            return Relation.AGREES if change in self.active[-1:] else Relation.BEHIND
        if 0 < observed.number <= self.history.superseded_number:
            return Relation.SUPERSEDED
        return Relation.AHEAD if observed.number >= self.history.next_number else Relation.FORKED

    def find_fork(self) -> tuple[TracedChange, TracedChange] | None:
        """Return two changes that one store cannot have both built and kept, which shows a merge of two copies."""
        for namesakes in self._by_number.values():
            if len(namesakes) > 1:
                return namesakes[0], namesakes[1]
        by_id = {change.id: change for change in self.changes}
        for previous, change in pairwise([None, *self.active]):
            # A change that was built without an ID could be reinstated without its parent.
            if change is None or change.builds[0].has_computed_id or change.parent == (previous.id if previous else ""):
                continue
            parent = by_id.get(change.parent)
            if other := previous if parent is None or self.is_active(parent) else parent:
                return other, change
        return None

    def list_descendants(self, change: TracedChange) -> list[TracedChange]:
        """Return ``change`` and the changes that were built on it."""
        descendants = {change.id: change}
        for other in self.changes:
            if other.parent in descendants:
                descendants[other.id] = other
        return list(descendants.values())

    def list_ancestors(self, change: TracedChange) -> set[TracedChange]:
        """Return ``change`` and the changes that it was built on."""
        ancestors, ids = {change}, {change.parent}
        for other in reversed(self.changes):
            if other.id in ids:
                ancestors.add(other)
                ids.add(other.parent)
        return ancestors

    def check_installed_change(self, host: str, name: str, change_id: str = "", payload_digest: str = "") -> str:
        """Return how a host's report contradicts the history, worded to follow the store's path, or an empty string."""
        observed = ObservedChange(name, change_id, tuple(filter(None, [payload_digest])))
        if observed.may_predate_history:
            # The CA shows whether a first change is from another store.
            observed = ObservedChange(name)
        relation = self.compare(observed)
        if relation is Relation.SUPERSEDED:
            return (
                f"was rebuilt, but {host} still has the earlier store's change {observed} instead of its newest bundle"
            )
        if not relation.is_contrary:
            return ""
        rivals = "".join(f", but has {change} in its place" for change in self.list_by_number(observed.number)[:1])
        return f"does not have the change {observed}, which {host} has run{rivals}"


def compute_change_id(parent: str, name: str, content: object) -> str:
    """Return the ID of the change ``name``, given the ID of its parent and its content as JSON data."""
    return hashlib.sha256(json.dumps([parent, name, content], sort_keys=True).encode()).hexdigest()[:ID_LENGTH]


def list_regenerations(build: HistoryEntry) -> list[HistoryEntry | EarlierBuild]:
    """Return the builds that ``build`` regenerates, oldest first, followed by itself."""
    return [*build.earlier_builds, build]


def list_payload_digests(build: HistoryEntry) -> set[str]:
    """Return the payload digests of a build and of the builds that it regenerates."""
    return {bundle.payload_digest for other in list_regenerations(build) for bundle in other.hosts.values()}


def list_current_builds(history: History) -> list[HistoryEntry]:
    """Return the builds of the active changes. A build that was repeated with the same bundles still counts."""
    digests = {change.number: list_payload_digests(change) for change in history.changes}
    return [build for build in history.builds if list_payload_digests(build) <= digests.get(build.number, set())]
