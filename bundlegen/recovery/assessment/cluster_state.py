"""The state of the cluster as a whole: its members, its voters and its quorum."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from typing import Final

from bundlegen.addresses import format_url_host
from bundlegen.recovery.assessment import conditions
from bundlegen.recovery.assessment.data_comparison import DataComparison
from bundlegen.recovery.assessment.evidence import Evidence
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.report_assignment import assign_reports
from bundlegen.recovery.assessment.report_selection import weigh_reports
from bundlegen.recovery.assessment.timeline import build_timeline
from bundlegen.recovery.inputs.copies import DataCopy, Form
from bundlegen.recovery.inputs.etcd_facts import ListedMember
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Site
from bundlegen.steps import Target

_FULL_FRACTION: Final = 0.95


class Survey(Evidence):
    """Everything that follows from the reports, before any decision is made."""

    @cached_property
    def comparison(self) -> DataComparison:
        """The comparison of the members' data."""
        return DataComparison(self)

    @cached_property
    def _assessed_members(self) -> tuple[Member, ...]:
        names = (name for name in self.timeline.current.members if name not in self.abandoned_members)
        return tuple(conditions.assess_member(self, self.comparison, name) for name in names)

    @cached_property
    def members(self) -> tuple[Member, ...]:
        """The members of the current change.

        A member that is down becomes suspect once etcd has crashed during a run of its bundle. If the others have a
        quorum, a member that crashes with intact files is suspect immediately, because re-creating it loses nothing.
        """
        members = self._assessed_members
        suspects = {member.name for member in members if conditions.has_failed_to_start(self, member)}
        crashing = suspects | {member.name for member in members if conditions.crashes_without_cause(self, member)}
        if self.has_quorum([member for member in members if member.is_startable and member.name not in crashing]):
            suspects = crashing
        return tuple(
            member._replace(condition=Condition.SUSPECT) if member.name in suspects else member for member in members
        )

    def list_data_dirs(self, members: Iterable[Member]) -> list[DataCopy]:
        """Return the data directories of these members."""
        return self.list_copies(Form.DATA_DIR, on=[member.report for member in members])

    def is_given_up(self, report: Report) -> bool:
        """Return whether the operator has named a machine with --lost."""
        return self.find_target(report).name in self.lost

    @cached_property
    def members_with_leader(self) -> Sequence[Member]:
        """The members that claim a leader of the cluster. They may be serving, whatever else is wrong with them."""
        return [
            member
            for member in self.members
            if member.condition is Condition.UNREPORTED
            or (member.report and member.report.etcd.has_leader and not self.serves_other_cluster(member.report))
        ]

    @cached_property
    def serving_members(self) -> Sequence[Member]:
        """The members that have a leader of the cluster, and have answered a read."""
        return [item for item in self.members_with_leader if item.report is None or self.has_answered_read(item.report)]

    @cached_property
    def stalled_members(self) -> Sequence[Member]:
        """The members that run on their own data and answer no read, or no request at all."""
        return [
            member
            for member in self.members
            if member.is_running and (report := member.report)
            if self.is_stalled(report) or (report.etcd.is_silent and not self.has_answered_read(report))
        ]

    @cached_property
    def members_running_from_memory(self) -> Sequence[Member]:
        """The members that run although their data files were deleted or replaced. Restarting one loses its copy."""
        without_data = (member for member in self.members if member.condition is Condition.NO_DATA)
        return [member for member in without_data if member.report and member.report.has_data_only_in_process]

    @cached_property
    def members_serving_from_memory(self) -> Sequence[Member]:
        """The members that run on deleted or replaced data files, and have a leader."""
        return [item for item in self.members_running_from_memory if item.report and item.report.etcd.has_leader]

    @cached_property
    def wrong_peer_urls(self) -> Sequence[tuple[Member, ListedMember]]:
        """The members that keep their data and that etcd lists with another peer URL, with their entries."""
        is_port_listed = any(
            item.peer_url.endswith(f":{self.site.cluster.ports.peer}") for item in self.listed.values()
        )
        if not is_port_listed and not any(peer.is_reachable for report in self.reports for peer in report.peers):
            # Nothing uses the specified port, so the specification is wrong rather than the member list.
            return []
        entries = ((member, self.listed.get(member.address)) for member in self.members if member.is_startable)
        return [
            (member, entry)
            for member, entry in entries
            if entry is not None and entry.peer_url not in ("", self.format_peer_url(member))
        ]

    @property
    def is_split_by_peer_urls(self) -> bool:
        """Whether all startable members run and could connect, but etcd lists each with a wrong peer URL.

        etcd changes a peer URL only with a quorum, so only a restore can correct them.
        """
        startable = [member for member in self.members if member.is_startable]
        addresses = {member.address for member in startable}
        reports = [member.report for member in startable if member.report and member.condition is Condition.WAITING]
        can_connect = all(peer.is_reachable for report in reports for peer in report.peers if peer.address in addresses)
        has_leader = any(report.etcd.has_leader for report in reports)
        return 1 < len(startable) == len(reports) == len(self.wrong_peer_urls) and can_connect and not has_leader

    def format_peer_url(self, member: Member) -> str:
        """Return the peer URL that a member should have."""
        return f"https://{format_url_host(member.address)}:{self.site.cluster.ports.peer}"

    @cached_property
    def voters(self) -> frozenset[str]:
        """The addresses of the voting members."""
        if self.listed:
            return frozenset(address for address, member in self.listed.items() if not member.is_learner)
        members = self._assessed_members
        return frozenset(member.address for member in members if member.condition is not Condition.JOINING)

    @property
    def quorum(self) -> int:
        """The number of voting members that etcd needs."""
        return len(self.voters) // 2 + 1

    def has_quorum(self, members: Collection[Member]) -> bool:
        """Return whether these members are a majority of the voters."""
        return sum(member.address in self.voters for member in members) >= self.quorum

    @property
    def is_data_disputed(self) -> bool:
        """Whether the members hold different data and no majority agrees, so that a person must choose."""
        return len(self.comparison.data_groups) > 1 and len(self.comparison.data_groups[0]) < self.quorum

    @cached_property
    def is_database_full(self) -> bool:
        """Whether etcd has raised the alarm NOSPACE or, if it cannot be asked, a database has reached its quota."""
        if self.serving_reports:
            return self.has_nospace_alarm
        data = (member.report.data for member in self.members if member.report and member.has_intact_data)
        return any(item and 0 < item.quota_bytes * _FULL_FRACTION <= item.database_bytes for item in data)

    def find_target(self, report: Report) -> Target:
        """Return the machine that wrote a report, with the name of the member that it is or was."""
        member = next((member for member in self.members if member.report is report), None)
        if member is not None:
            return member.target
        known = (address for address in report.machine.addresses if address in self.site.host_by_address)
        address = next(known, next(iter(report.machine.addresses), ""))
        name = self.site.host_by_address.get(address, "")
        # A copy that has taken the former address of a member is not that member.
        is_taken = any(member.name == name and member.report is not None for member in self.members)
        return Target("" if is_taken else name, address)

    def name_machine(self, report: Report) -> str:
        """Return the name of the machine that wrote a report, for messages."""
        return self.find_target(report).name or report.label


def survey_cluster(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Survey:
    """Match the reports with the hosts and the history."""
    current, set_aside = weigh_reports(site, reports, lost)
    timeline = build_timeline(site, current, lost)
    assignment = assign_reports(site, timeline.current.members, current, lost)
    return Survey(site, current, set_aside, lost, timeline, assignment)
