"""The history of a cluster: which changes are in force, and what hosts have run, as far as it is known. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile
from typing import Final

from bundlegen.store.entries import (
    FIRST_CHANGE_NUMBER,
    HistoryEntry,
    HistoryLine,
    NamedAddress,
    ReceiptEntry,
    WithdrawalEntry,
    order_receipts,
)

_UNDONE: Final = frozenset({"rolled-back", "uninstalled"})


@dataclass(frozen=True)
class History:
    """All that is known, in the order in which it was written. ``missing``: there are certificates and no history, as
    in a store of bundlegen 0.1."""

    entries: tuple[HistoryLine, ...] = ()
    is_legacy_store: bool = False

    @property
    def changes(self) -> tuple[HistoryEntry, ...]:
        """The changes in force, by number."""
        found: dict[int, HistoryEntry] = {}
        for entry in self.entries:
            if isinstance(entry, HistoryEntry):
                found[entry.number] = entry
            elif isinstance(entry, WithdrawalEntry):
                found.pop(entry.number, None)
        return tuple(found[number] for number in sorted(found))

    @property
    def latest(self) -> HistoryEntry | None:
        """The change that says how the cluster is to be; None before the first."""
        return self.changes[-1] if self.changes else None

    @property
    def next_number(self) -> int:
        """The number of a change that is new: none is ever used twice, also not of one that was withdrawn."""
        return max((entry.number for entry in self.entries), default=FIRST_CHANGE_NUMBER - 1) + 1

    @property
    def last_withdrawn(self) -> HistoryEntry | None:
        """The change that was taken back last; None if another was made since. Receipts may have come meanwhile."""
        last = next((each for each in reversed(self.entries) if not isinstance(each, ReceiptEntry)), None)
        return self.find_by_number(last.number) if isinstance(last, WithdrawalEntry) else None

    def find_by_number(self, number: int) -> HistoryEntry | None:
        """The change of this number as it was made last, also if it was withdrawn."""
        changes = (each for each in reversed(self.entries) if isinstance(each, HistoryEntry))
        return next((change for change in changes if change.number == number), None)

    def find_by_name(self, name: str) -> HistoryEntry | None:
        """The change in force that is called ``name``."""
        return next((change for change in self.changes if change.name == name), None)

    def is_withdrawn(self, name: str) -> bool:
        """Whether a change of this name was taken back."""
        made = (self.find_by_number(each.number) for each in self.entries if isinstance(each, WithdrawalEntry))
        return any(change is not None and change.name == name for change in made)

    def before_change(self, number: int) -> History:
        """The history as it was when the change ``number`` was made last, receipts included. The same line again only
        says that it counts again."""
        made = self.find_by_number(number)
        earlier = self.entries if made is None else self.entries[: self.entries.index(made)]
        return History(tuple(entry for entry in earlier if entry.number < number))

    def hosts_that_ran(self, change: HistoryEntry) -> tuple[str, ...]:
        """The hosts that have run the change and not undone it, as far as receipts are known."""
        last = {each.host: each for each in self._receipts if each.is_evidence_for(change.number)}
        return tuple(host for host in change.hosts if host in last and last[host].outcome not in _UNDONE)

    @cached_property
    def _receipts(self) -> list[ReceiptEntry]:
        """As one came after the other, whenever they were taken in."""
        found = (entry for entry in self.entries if isinstance(entry, ReceiptEntry))
        return order_receipts(found, lambda each: (each.ended_at, each.file_digest, each.previous_receipt_digest))

    @property
    def possibly_running_members(self) -> tuple[NamedAddress, ...]:
        """Members that a change took out, or a restore left behind, and that may run on: no receipt says otherwise."""
        return self._former_members(())

    @property
    def possibly_listed_members(self) -> tuple[NamedAddress, ...]:
        """Members that etcd may still list though no specification has them: those, and new ones of a withdrawn change
        that had run."""
        counting = {change.number for change in self.changes}
        numbers = {each.number for each in self.entries if isinstance(each, WithdrawalEntry)} - counting
        made = [change for change in map(self.find_by_number, numbers) if change is not None]
        return self._former_members([change for change in made if change.members_before])

    def _former_members(self, withdrawn: Collection[HistoryEntry]) -> tuple[NamedAddress, ...]:
        found: dict[str, NamedAddress] = {}
        for change in sorted((*self.changes, *withdrawn), key=lambda each: each.number):
            if change in withdrawn:
                found |= {
                    each.name: NamedAddress(name=each.name, address=each.address)
                    for each in change.members
                    if each.name in change.new_members
                }
                continue
            ran = self.hosts_that_ran(change)
            for place in change.members_before:
                # its own bundle takes it out, or another host's; and members are restored only when all have stopped
                if place.name in ran or change.request.by in ran or (change.request.snapshot and ran):
                    found.pop(place.name, None)
                else:
                    found[place.name] = place
            for member in change.members:
                found.pop(member.name, None)
        addresses = {member.address for member in self.changes[-1].members} if self.changes else set()
        return tuple(place for place in found.values() if place.address not in addresses)

    @property
    def members_trusting_previous_ca(self) -> tuple[str, ...]:
        """The members that may still trust the CA before the one in force: no receipt says that they ran the second
        round, or a later change."""
        changes = self.changes
        if not changes or len(changes[-1].cas) != 1:
            return ()
        since = [*takewhile(lambda change: change.cas == changes[-1].cas, reversed(changes))]
        if len(since) == len(changes) or len(changes[-len(since) - 1].cas) == 1:
            return ()
        ran = {host for change in since for host in self.hosts_that_ran(change)}
        return tuple(member.name for member in changes[-1].members if member.name not in ran)

    def has_receipt(self, receipt_digest: str) -> bool:
        """Whether the receipt was taken in already."""
        return any(isinstance(entry, ReceiptEntry) and entry.receipt_digest == receipt_digest for entry in self.entries)

    def latest_change_for(self, host: str) -> HistoryEntry | None:
        """The newest change in force that had a bundle for ``host``; None for one that is not of the cluster now."""
        return next(self._of_host(host), None)

    def next_cert_generation(self, host: str) -> int:
        """The number of an issue that no change has used for ``host``, also none that was withdrawn."""
        used = [
            entry.issues[host] for entry in self.entries if isinstance(entry, HistoryEntry) and host in entry.issues
        ]
        return max(used, default=-1) + 1

    def required_change_for(self, host: str, can_be_skipped: Callable[[str], bool]) -> HistoryEntry | None:
        """The newest change that the member ``host`` must have run, because no later bundle includes it.

        ``can_be_skipped``: whether a later bundle includes an operation; never the change that made ``host`` a member,
        or in which it removes others.
        """
        needed = (
            each
            for each in self._of_host(host)
            if host in each.new_members or host == each.request.by or not can_be_skipped(each.operation)
        )
        return next(needed, None)

    def _of_host(self, host: str) -> Iterator[HistoryEntry]:
        """The changes in force that had a bundle for ``host``, newest first, back to where it was not of the cluster.
        The change that removed it need not have had one."""
        for change in reversed(self.changes):
            if host not in change.members_by_name and host not in change.control_planes:
                return
            if host in change.hosts:
                yield change
