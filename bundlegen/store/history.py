"""Queries on a cluster's history: the active changes, and which hosts are known to have run them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise, takewhile
from typing import Final, Literal

from bundlegen.store.entries import (
    ID_LENGTH,
    Feature,
    HistoryEntry,
    HistoryLine,
    HostKeysEntry,
    NamedAddress,
    Quirk,
    ReceiptEntry,
    WithdrawalEntry,
)
from bundlegen.store.receipt_order import order_receipts

SUCCESSFUL_OUTCOMES: Final = frozenset({"installed", "removed"})
UNDONE_OUTCOMES: Final = frozenset({"rolled-back", "uninstalled"})


@dataclass(frozen=True)
class History:
    """The entries of a cluster's history, in the order in which they were written.

    Callers query it once per host or per change, so it builds an index for each such query on first use.

    Attributes:
        features: The features that the store uses or has used.
        key_offers: The public keys that hosts have offered, in the order of their import. They belong to no change.
        stolen_keys: The public keys whose private halves someone else may have.
        thefts: For each host that was reported as stolen, the highest change number at its latest report.
        superseded_number: If the store was rebuilt, the highest number of a change that the hosts had at that time.
            The store supersedes all changes up to it, and continues their numbering. Otherwise 0.
        inherited_bootstraps: In a rebuilt store without changes, the initial cluster and state of running members.
        encrypted_ca: The fingerprint of the CA that was signing when the store first had an encrypted CA key, if any.
        is_inherited: Whether the hosts already have a first change, which the next build must record again.
    """

    entries: tuple[HistoryLine, ...] = ()
    features: frozenset[Feature] = frozenset()
    key_offers: tuple[HostKeysEntry, ...] = ()
    stolen_keys: frozenset[str] = frozenset()
    thefts: Mapping[str, int] = field(default_factory=dict)
    superseded_number: int = 0
    inherited_bootstraps: Mapping[str, tuple[str, Literal["new", "existing"]]] = field(default_factory=dict)
    encrypted_ca: str = ""
    is_inherited: bool = False

    @cached_property
    def changes(self) -> tuple[HistoryEntry, ...]:
        """The changes that have not been withdrawn, in numerical order."""
        by_number: dict[int, HistoryEntry] = {}
        for entry in self.entries:
            if isinstance(entry, HistoryEntry):
                by_number[entry.number] = entry
            elif isinstance(entry, WithdrawalEntry):
                by_number.pop(entry.number, None)
        return tuple(by_number[number] for number in sorted(by_number))

    @property
    def latest(self) -> HistoryEntry | None:
        """The newest active change, which defines the cluster's desired state, or None if there is none."""
        return self.changes[-1] if self.changes else None

    @cached_property
    def next_number(self) -> int:
        """The number of the next change. Numbers are never reused, even after a withdrawal."""
        return max((entry.number for entry in self.entries), default=self.superseded_number) + 1

    @property
    def started_at(self) -> int:
        """When the first change was built, in seconds since 1970, or 0 if there is none."""
        return int(self.builds[0].time.timestamp()) if self.builds else 0

    @property
    def may_have_unrecorded_predecessor(self) -> bool:
        """Whether the store may have taken the place of another one, without recording what it supersedes.

        That is so after an adoption by hand, and after the rebuilds of earlier releases. If those had no CA key, they
        built a first change and then replaced the CA.
        """
        if self.superseded_number or not self.builds:
            return False
        return self.builds[0].operation != "create" or any(
            build.request.now and Quirk.UNRECORDED_PREDECESSOR in build.quirks for build in self.builds[1:2]
        )

    @property
    def has_encrypted_signer(self) -> bool:
        """Whether the history shows that the key of the CA that signs now has been encrypted."""
        return self.latest is not None and self.latest.cas[-1] == self.encrypted_ca

    @property
    def last_withdrawn(self) -> HistoryEntry | None:
        """The most recently withdrawn change, or None if another change has been built since."""
        for entry in reversed(self.entries):
            if isinstance(entry, WithdrawalEntry):
                withdrawn = self.find_by_number(entry.number)
                return None if withdrawn in self.changes else withdrawn
            # Regenerating a change must not make a repeated `withdraw` withdraw that change too.
            if isinstance(entry, HistoryEntry) and not entry.earlier_builds:
                break
        return None

    def find_by_number(self, number: int) -> HistoryEntry | None:
        """Return the latest build of change ``number``, even if it was withdrawn."""
        return self._latest_builds.get(number)

    @cached_property
    def _latest_builds(self) -> Mapping[int, HistoryEntry]:
        return {build.number: build for build in self.builds}

    def find_by_name(self, name: str) -> HistoryEntry | None:
        """Return the active change with this name, or None."""
        return next((change for change in self.changes if change.name == name), None)

    def is_withdrawn(self, name: str) -> bool:
        """Return whether a change with this name was withdrawn."""
        withdrawn = (self.find_by_number(entry.number) for entry in self.entries if isinstance(entry, WithdrawalEntry))
        return any(change is not None and change.name == name for change in withdrawn)

    def before_change(self, number: int) -> History:
        """Return the history, including receipts, as it was when change ``number`` was first built.

        Every rebuild is planned from this history, so that receipts imported later cannot alter its files. What
        is known about keys belongs to no change, and is kept.
        """
        first_build = next((build for build in self.builds if build.number == number), None)
        earlier = takewhile(lambda entry: entry is not first_build, self.entries)
        entries = tuple(entry for entry in earlier if entry.number < number)
        if first_build is not None and first_build.id and not first_build.has_computed_id:
            # A merge can put the receipts that a colleague has imported above the change.
            unseen = set(History((*entries, first_build)).unlisted_receipts)
            entries = tuple(entry for entry in entries if _shorten_receipt_digest(entry) not in unseen)
        return replace(self, entries=entries, features=frozenset(), encrypted_ca="")

    @cached_property
    def builds(self) -> tuple[HistoryEntry, ...]:
        """Every build of every change, including those that were replaced or withdrawn."""
        return tuple(entry for entry in self.entries if isinstance(entry, HistoryEntry))

    @cached_property
    def builds_by_number(self) -> Mapping[int, Sequence[HistoryEntry]]:
        """The items of ``builds`` by the number of their change."""
        builds: dict[int, list[HistoryEntry]] = {}
        for build in self.builds:
            builds.setdefault(build.number, []).append(build)
        return builds

    @property
    def unlisted_receipts(self) -> tuple[str, ...]:
        """The shortened digests of the receipts that no change lists as known."""
        listed = {digest for build in self.builds for digest in build.receipts}
        return tuple(digest for digest in map(_shorten_receipt_digest, self.entries) if digest and digest not in listed)

    def hosts_that_completed(self, change: HistoryEntry) -> tuple[str, ...]:
        """Return the hosts that are proven to have the change, because their last run of it succeeded."""
        last = self.find_last_receipts(change)
        return tuple(host for host in change.hosts if host in last and _is_success(last[host]))

    def hosts_touched_by(self, change: HistoryEntry) -> tuple[str, ...]:
        """Return the hosts that may have any part of the change, even from a run that failed. This proves nothing."""
        last = self.find_last_receipts(change)
        return tuple(host for host in change.hosts if host in last and last[host].outcome not in UNDONE_OUTCOMES)

    def has_reached(self, host: str, change: HistoryEntry) -> bool:
        """Return whether a receipt shows that ``host`` has the change, or a later one."""
        later_changes = takewhile(lambda later: later.number >= change.number, reversed(self.changes))
        return any(host in self.hosts_that_completed(later) for later in later_changes)

    def is_lacking(self, host: str, change: HistoryEntry) -> bool:
        """Return whether the change has receipts, of any outcome, and none shows that ``host`` has reached it."""
        return change.number in self._numbers_with_receipts and not self.has_reached(host, change)

    @cached_property
    def _numbers_with_receipts(self) -> frozenset[int]:
        return frozenset(number for receipt in self._receipts for number in (receipt.number, *receipt.undone))

    @property
    def has_receipts(self) -> bool:
        """Whether any receipt has been imported."""
        return bool(self._receipts)

    def has_receipts_from(self, host: str) -> bool:
        """Return whether a receipt of ``host`` has been imported, whatever its change and its outcome."""
        return any(receipt.host == host for receipt in self._receipts)

    @cached_property
    def _receipts(self) -> tuple[ReceiptEntry, ...]:
        return tuple(entry for entry in self.entries if isinstance(entry, ReceiptEntry))

    @cached_property
    def runs(self) -> Sequence[ReceiptEntry]:
        """The receipts, in the order of their runs."""
        return order_receipts(self._receipts, ReceiptEntry.get_chain_link)

    def is_canceled(self, change: HistoryEntry) -> bool:
        """Return whether receipts show that an operator has rolled back the change, and that no host still has it."""
        receipts = self.find_last_receipts(change).values()
        return any(receipt.outcome == "rolled-back" for receipt in receipts) and not self.hosts_touched_by(change)

    def find_last_receipts(self, change: HistoryEntry) -> Mapping[str, ReceiptEntry]:
        """Return the latest receipt of each host that has installed all or part of the change, or rolled it back."""
        return self._last_receipts_by_change.get(change.number, {})

    @cached_property
    def _last_receipts_by_change(self) -> Mapping[int, Mapping[str, ReceiptEntry]]:
        """The result of ``find_last_receipts`` for each change. The order of import does not matter."""
        return find_deciding_runs((number, run) for run in self.runs for number in {run.number, *run.undone})

    @property
    def possibly_running_members(self) -> tuple[NamedAddress, ...]:
        """Former members that may still be running.

        They were removed, or left behind by a restore, but no receipt confirms it.
        """
        return self._former_members(())

    @property
    def possibly_listed_members(self) -> tuple[NamedAddress, ...]:
        """Members that etcd may still list although they are no longer in the specification.

        These are the possibly running members, plus any members added by a change that was later withdrawn.
        """
        active_numbers = {change.number for change in self.changes}
        numbers = {entry.number for entry in self.entries if isinstance(entry, WithdrawalEntry)} - active_numbers
        withdrawn = [change for change in map(self.find_by_number, numbers) if change is not None]
        return self._former_members([change for change in withdrawn if change.members_before])

    def _former_members(self, withdrawn: Collection[HistoryEntry]) -> tuple[NamedAddress, ...]:
        """Return former members whose removal is unconfirmed, including those that ``withdrawn`` changes added."""
        candidates: dict[str, NamedAddress] = {}
        withdrawn_numbers = {change.number for change in withdrawn}
        for change in sorted((*self.changes, *withdrawn), key=lambda item: item.number):
            if change.number in withdrawn_numbers:
                new_members = change.new_members
                candidates |= {
                    item.name: NamedAddress(name=item.name, address=item.address)
                    for item in change.members
                    if item.name in new_members
                }
                continue
            ran = set(self.hosts_that_completed(change))
            for previous in change.members_before:
                # A member is removed by its own bundle or by the --by host. A restore runs only after all old members
                # have stopped.
                if previous.name in ran or change.request.by in ran or (change.request.snapshot and ran):
                    candidates.pop(previous.name, None)
                else:
                    candidates[previous.name] = previous
            for member in change.members:
                candidates.pop(member.name, None)
        addresses = {member.address for member in self.changes[-1].members} if self.changes else set()
        return tuple(previous for previous in candidates.values() if previous.address not in addresses)

    @property
    def members_trusting_previous_ca(self) -> tuple[str, ...]:
        """Members that may still trust only the previous CA.

        No receipt shows that they ran the second round of the CA rotation or a later change.
        """
        changes = self.changes
        if not changes or len(changes[-1].cas) != 1:
            return ()
        since = [*takewhile(lambda change: change.cas == changes[-1].cas, reversed(changes))]
        if len(since) == len(changes) or len(changes[-len(since) - 1].cas) == 1:
            return ()
        ran = {host for change in since for host in self.hosts_that_completed(change)}
        return tuple(member.name for member in changes[-1].members if member.name not in ran)

    @cached_property
    def key_offers_by_host(self) -> Mapping[str, Sequence[HostKeysEntry]]:
        """The items of ``key_offers`` by host name."""
        offers: dict[str, list[HostKeysEntry]] = {}
        for offer in self.key_offers:
            offers.setdefault(offer.host, []).append(offer)
        return offers

    def is_stolen(self, keys: Mapping[str, str]) -> bool:
        """Return whether a host's set of public keys has been reported as stolen."""
        return not self.stolen_keys.isdisjoint(keys.values())

    def is_offer_valid(self, offer: HostKeysEntry) -> bool:
        """Return whether the host has not left the cluster since it offered these keys, and no thief can have them."""
        is_compromised = self.is_stolen(offer.public_keys) or offer.signed_by in self.stolen_keys
        return not is_compromised and offer.after_change >= self._last_removals.get(offer.host, 0)

    @cached_property
    def _last_removals(self) -> Mapping[str, int]:
        """The number of the latest change that removed each host."""
        hosts = [(change.number, {*change.members_by_name, *change.control_planes}) for change in self.changes]
        return {host: number for (_, before), (number, after) in pairwise(hosts) for host in before - after}

    def has_installed_verifier(self, host: str) -> bool:
        """Return whether a receipt shows that ``host`` has run a change with ``trust``, which has applied since."""
        return self._has_completed_since(host, lambda change: bool(change.spec.get("trust")))

    def has_installed_key(self, host: str, keys: Container[str]) -> bool:
        """Return whether a receipt shows that ``host`` accepts the signature of one of the store's ``keys``."""
        # The receipt of a regenerated change may be that of its earlier build, which had no key.
        return self._has_completed_since(
            host, lambda change: change.signing_key in keys and not (change.earlier_builds or change.spec.get("trust"))
        )

    def _has_completed_since(self, host: str, holds: Callable[[HistoryEntry], bool]) -> bool:
        """Return whether ``host`` has completed one of its latest changes, for all of which a condition holds."""
        changes = takewhile(holds, reversed(self._changes_by_host.get(host, ())))
        return any(host in self.hosts_that_completed(change) for change in changes)

    def has_receipt(self, receipt_digest: str) -> bool:
        """Return whether the receipt has already been imported."""
        return receipt_digest in self._receipt_digests

    @cached_property
    def _receipt_digests(self) -> frozenset[str]:
        return frozenset(entry.receipt_digest for entry in self.entries if isinstance(entry, ReceiptEntry))

    def list_changes_for(self, host: str) -> Sequence[HistoryEntry]:
        """Return the active changes with a bundle for ``host`` since it last joined the cluster, oldest first."""
        return self._changes_by_host.get(host, ())

    def latest_change_for(self, host: str) -> HistoryEntry | None:
        """Return the newest active change with a bundle for ``host``, or None if it is not in the cluster."""
        return next(reversed(self._changes_by_host.get(host, ())), None)

    def next_cert_generation(self, host: str) -> int:
        """Return the host's next unused certificate generation, counting withdrawn changes too."""
        return self._last_cert_generations.get(host, -1) + 1

    @cached_property
    def _last_cert_generations(self) -> Mapping[str, int]:
        generations: dict[str, int] = {}
        for entry in self.entries:
            if isinstance(entry, HistoryEntry):
                for host, generation in entry.cert_generations.items():
                    generations[host] = max(generation, generations.get(host, 0))
        return generations

    def required_change_for(self, host: str, can_be_skipped: Callable[[str], bool]) -> HistoryEntry | None:
        """Return the newest change that ``host`` must have run because no later bundle includes it.

        The change that added the host, or in which it removes other members, can never be skipped.

        Args:
            host: The name of a member.
            can_be_skipped: Returns whether later bundles include the effect of the named operation.
        """
        needed = (
            change
            for change in reversed(self._changes_by_host.get(host, ()))
            if host in self._new_members_by_change[change.number]
            or host == change.request.by
            or not can_be_skipped(change.operation)
        )
        return next(needed, None)

    @cached_property
    def _new_members_by_change(self) -> Mapping[int, frozenset[str]]:
        return {change.number: change.new_members for change in self.changes}

    @cached_property
    def _changes_by_host(self) -> Mapping[str, Sequence[HistoryEntry]]:
        """The active changes with a bundle for each current host, oldest first, since it last joined the cluster.

        Membership decides when a host left, because the change that removed it may not have had a bundle for it.
        """
        by_host: dict[str, list[HistoryEntry]] = {}
        for change in self.changes:
            by_host = {host: by_host.get(host, []) for host in (*change.members_by_name, *change.control_planes)}
            for host in change.hosts.keys() & by_host.keys():
                by_host[host].append(change)
        return by_host


def find_deciding_runs(runs: Iterable[tuple[int, ReceiptEntry]]) -> Mapping[int, Mapping[str, ReceiptEntry]]:
    """Return the last run that has installed all or part of a change, or undone it, by change number and host.

    Args:
        runs: The runs in order, each with the number of a change that it concerns.
    """
    last: dict[int, dict[str, ReceiptEntry]] = {}
    settled: dict[tuple[int, str], ReceiptEntry] = {}
    for number, run in runs:
        key = number, run.host
        if run.is_evidence_for(number):
            last.setdefault(number, {})[run.host] = run
            if _is_success(run) or run.outcome in UNDONE_OUTCOMES:
                settled[key] = run
        elif run.outcome == "repair-undone" and key in settled and _is_success(settled[key]):
            # The failures since that install were those of a repair, which has now been rolled back.
            last[number][run.host] = settled[key]
    return last


def _is_success(receipt: ReceiptEntry) -> bool:
    return receipt.exit_code == 0 and receipt.outcome in SUCCESSFUL_OUTCOMES


def _shorten_receipt_digest(entry: HistoryLine) -> str:
    return entry.receipt_digest[:ID_LENGTH] if isinstance(entry, ReceiptEntry) else ""
