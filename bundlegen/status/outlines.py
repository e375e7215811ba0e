"""What a change asks of each host, read from the history or from a change record. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from bundlegen.store.entries import HistoryEntry, StoredStep
from bundlegen.store.history import History

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord


@dataclass(frozen=True, eq=False)
class ChangeOutline:
    """The facts about a change that decide what its receipts mean.

    Attributes:
        digests: The hosts with a bundle, in order, each with the payload digests of its current bundle and of the
            equivalent ones that other releases have built.
        earlier_digests: The payload digests that only those other releases have built.
        members: The members after the change.
        control_planes: The control planes after the change.
        added: The members that join the cluster.
        removed: The members that leave it.
        remover: The remaining member that removes them, or an empty string if they remove themselves.
        replaced: The member that a replacement re-creates, or an empty string.
        has_two_cas: Whether a CA rotation is between its rounds after the change.
        steps: The required steps besides the installs.
    """

    number: int
    name: str
    operation: str
    digests: Mapping[str, Collection[str]]
    earlier_digests: frozenset[str]
    members: frozenset[str]
    control_planes: frozenset[str]
    added: frozenset[str]
    removed: frozenset[str]
    remover: str
    replaced: str
    has_two_cas: bool
    steps: tuple[StoredStep, ...]
    is_withdrawn: bool = False

    def sets_up(self, host: str) -> bool:
        """Return whether the change installs a member from scratch, so that it needs no earlier change."""
        return host in self.added or host == self.replaced or (self.operation == "restore" and host in self.members)

    def edits_configuration(self, host: str) -> bool:
        """Return whether the change gives a member other settings or versions, which a renewal does not install."""
        return self.operation in ("configure", "upgrade") and host in self.members

    def installs_configuration(self, host: str) -> bool:
        """Return whether the bundle installs every file. The task ``renew`` leaves out those that need a restart."""
        is_last_round = self.operation == "rotate-ca" and not self.has_two_cas
        return host in self.control_planes or self.sets_up(host) or self.edits_configuration(host) or is_last_round


def outline_history(history: History) -> list[ChangeOutline]:
    """Return the outline of every change, including the withdrawn ones, oldest first."""
    active = {change.number for change in history.changes}
    outlines: list[ChangeOutline] = []
    previous = None
    for number, (*_, change) in sorted(history.builds_by_number.items()):
        outlines.append(_outline_entry(change, previous, is_withdrawn=number not in active))
        if number in active:
            previous = change
    return outlines


def _outline_entry(change: HistoryEntry, previous: HistoryEntry | None, *, is_withdrawn: bool) -> ChangeOutline:
    builds = (change.hosts, *(build.hosts for build in change.earlier_builds))
    digests = {host: {build[host].payload_digest for build in builds if host in build} for host in change.hosts}
    members = frozenset(change.members_by_name)
    # The recorded request may be that of a later build, which does not name the replaced member.
    generations = previous.cert_generations if previous and change.operation == "replace" else {}
    rekeyed = (
        host for host in change.hosts if host in generations and generations[host] != change.cert_generations[host]
    )
    return ChangeOutline(
        number=change.number,
        name=change.name,
        operation=change.operation,
        digests=digests,
        earlier_digests=frozenset().union(*digests.values()) - {item.payload_digest for item in change.hosts.values()},
        members=members,
        control_planes=change.control_planes,
        added=change.new_members,
        removed=frozenset(member.name for member in change.members_before) - members,
        remover=change.request.by,
        replaced=next(rekeyed, ""),
        has_two_cas=len(change.cas) > 1,
        steps=change.further_steps,
        is_withdrawn=is_withdrawn,
    )


def outline_record(record: ChangeRecord, steps: tuple[StoredStep, ...]) -> ChangeOutline:
    """Return the outline of a change for which no store is at hand, given its required steps besides the installs."""
    first_host = record.hosts[0].name
    return ChangeOutline(
        number=record.number,
        name=record.change,
        operation=record.operation,
        digests={host.name: {host.payload_digest, *host.earlier_payload_digests} for host in record.hosts},
        earlier_digests=frozenset(digest for host in record.hosts for digest in host.earlier_payload_digests),
        members=frozenset(member.name for member in record.member_endpoints),
        control_planes=frozenset(host.name for host in record.control_planes),
        added=frozenset(record.added_members),
        removed=frozenset(record.removed_members),
        remover=first_host if record.operation == "remove" and not record.leaving_hosts else "",
        replaced=first_host if record.operation == "replace" else "",
        has_two_cas=len(record.cas) > 1,
        steps=steps,
    )
