"""The comparison of the members' data by their hashes, their revisions and the alarm CORRUPT."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from bundlegen.recovery.assessment.evidence import Evidence
from bundlegen.recovery.inputs.disk_facts import MemberData
from bundlegen.recovery.inputs.report import Report


@dataclass(frozen=True)
class DataComparison:
    """The members whose data agrees, and those whose data differs."""

    evidence: Evidence

    @cached_property
    def data_groups(self) -> Sequence[frozenset[str]]:
        """The addresses of the members, grouped by their data, with the largest group first."""
        given_up = {self.evidence.timeline.current.members.get(name) for name in self.evidence.lost}
        best: list[frozenset[str]] = []
        for report in self.evidence.observers:
            groups: dict[tuple[str, bool], set[str]] = {}
            for peer in report.peers:
                if peer.hash and peer.address not in given_up and not self._has_other_cluster(peer.address):
                    groups.setdefault((peer.hash, peer.lacks_writes), set()).add(peer.address)
            if len(groups) > len(best):
                best = sorted(map(frozenset, groups.values()), key=len, reverse=True)
        return best

    def has_diverged(self, address: str, data: MemberData) -> bool:
        """Return whether a member's data differs from that of the largest group, or has raised the alarm CORRUPT."""
        if len(self.data_groups) > 1:
            return any(address in group for group in self.data_groups[1:])
        is_cleared = self.has_refuted_alarm and address in self.data_groups[0]
        return data.member_id in self._corrupt_member_ids and not is_cleared

    def list_fuller_databases(self, report: Report) -> list[Report]:
        """Return the reports that prove that a database lacks writes of the Raft entries that it has applied.

        Each entry raises the revision by at most one. A database falls short of that if an older one was copied over
        it, or if etcd has rebuilt it from a WAL that begins after a restore.
        """
        own = report.database
        if own is None or not (own.revision and own.applied_index and self.evidence.has_own_data(report)):
            return []
        given_up = [self.evidence.assignment.by_host.get(name) for name in self.evidence.lost]
        return [
            other
            for other in self.evidence.reports
            if self.evidence.has_own_data(other) and not other.etcd.has_leader and other not in given_up
            if (database := other.database) and database.applied_index
            if database.revision - own.revision > max(0, database.applied_index - own.applied_index)
        ]

    def lacks_applied_writes(self, address: str) -> bool:
        """Return whether a serving member's revision is lower than another's by more than its lag explains.

        Such members may have no revision in common at which their hashes could be compared. If they have, the hashes
        decide. The positions in a report are not exact, so the host compares them itself.
        """
        if len(self.data_groups) > 1:
            return False
        given_up = {self.evidence.timeline.current.members.get(name) for name in self.evidence.lost}
        serving = {item for report in self.evidence.serving_reports for item in report.machine.addresses} - given_up
        return any(
            own.lacks_writes and not other.lacks_writes and other.revision > own.revision
            for report in self.evidence.observers
            for own in report.peers
            if own.address == address and own.is_healthy and own.revision
            for other in report.peers
            if other.address in serving
        )

    @cached_property
    def has_refuted_alarm(self) -> bool:
        """Whether the alarm CORRUPT is active although the hashes agree, and no rejoin can clear it.

        That is so if the majority can spare no member, or if the alarm names none that etcd lists.
        """
        majority = len(self.evidence.timeline.current.members) // 2 + 1
        if not self._corrupt_member_ids or majority == 1 or len(self.data_groups) != 1:
            return False
        names_member = any(entry.id in self._corrupt_member_ids for entry in self.evidence.listed.values())
        agreeing = len(self.data_groups[0])
        return agreeing == majority or (agreeing > majority and bool(self.evidence.listed) and not names_member)

    @cached_property
    def _corrupt_member_ids(self) -> frozenset[str]:
        alarms = (alarm for report in self.evidence.observers for alarm in report.etcd.alarms)
        return frozenset(alarm.member_id for alarm in alarms if alarm.type == "CORRUPT")

    def _has_other_cluster(self, address: str) -> bool:
        report = self.evidence.find_report(address)
        return report is not None and report.data is not None and not self.evidence.has_own_data(report)
