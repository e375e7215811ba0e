"""The condition of each member, judged from all reports together."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from typing import Final, NamedTuple

from bundlegen.recovery.machines import Assignment, assign_reports, select_newest_reports
from bundlegen.recovery.report import ListedMember, MemberData, Report
from bundlegen.recovery.result import Target
from bundlegen.recovery.site import Change, Site
from bundlegen.recovery.timeline import Timeline, build_timeline, find_member_list

REPAIRABLE_CHECKS: Final = ("files", "containers", "runtime")
"""The health checks whose failures a bundle repairs."""
_FULL_FRACTION: Final = 0.95


class Condition(Enum):
    """The state of a member."""

    SERVING = auto()
    UNREPORTED = auto()
    """It has no report, but another member sees it healthy."""
    WAITING = auto()
    """It runs with its data, but has no leader."""
    STOPPED = auto()
    """It has its data, and only kubelet is not running."""
    DOWN = auto()
    """It has its data, but needs its bundle to run."""
    NEW = auto()
    """It belongs to a new cluster, and has yet to run its first bundle."""
    JOINING = auto()
    """It has yet to complete the bundle that adds it to the cluster."""
    MOVED = auto()
    """It has its data, but not the address that etcd knows it by."""
    NO_DATA = auto()
    BAD_DATA = auto()
    """Its data is damaged, outdated or different from that of the majority."""
    FOREIGN_DATA = auto()
    """Its data belongs to another member or another cluster."""
    UNKNOWN = auto()


_STARTABLE: Final = frozenset(
    {Condition.SERVING, Condition.UNREPORTED, Condition.WAITING, Condition.STOPPED, Condition.DOWN, Condition.NEW}
)


class Member(NamedTuple):
    """A member and its machine.

    Attributes:
        address: The address that etcd knows it by.
        target: Its name and the address of its machine. That is empty if the machine has several and none is specified.
        reason: Why it is in its condition, as a predicate for its name. Empty if it is healthy.
    """

    name: str
    address: str
    target: Target
    report: Report | None
    condition: Condition
    reason: str = ""

    @property
    def is_startable(self) -> bool:
        """Whether it can take part in a quorum without any change to the membership."""
        return self.condition in _STARTABLE

    @property
    def has_intact_data(self) -> bool:
        """Whether its report shows data of the cluster that can be trusted."""
        is_trusted = self.is_startable or self.condition is Condition.MOVED
        return is_trusted and self.report is not None and get_data(self.report) is not None


def get_data(report: Report) -> MemberData | None:
    """Return the data on a machine, including data on a disk that only has to be mounted."""
    return report.recorded_data if report.data is None and report.missing_mount else report.data


@dataclass(frozen=True)
class Survey:
    """Everything that follows from the reports, before any decision is made."""

    site: Site
    reports: Sequence[Report]
    lost: Collection[str]
    timeline: Timeline
    assignment: Assignment

    @cached_property
    def members(self) -> tuple[Member, ...]:
        """The members of the current change."""
        return tuple(self._assess(name, address) for name, address in self.timeline.current.members.items())

    @cached_property
    def control_planes(self) -> tuple[Target, ...]:
        """The control planes of the specification that a started change has a bundle for."""
        hosts = self.site.cluster.control_planes
        return tuple(Target(host.name, host.address) for host in hosts if self.timeline.find_newest_change(host.name))

    @cached_property
    def listed(self) -> Mapping[str, ListedMember]:
        """The entries of etcd's member list by address. Empty if no member of the cluster runs."""
        own = [report for report in self.reports if report.data and report.data.cluster_id == self.cluster_id]
        return {member.address: member for member in find_member_list(own)}

    @cached_property
    def cluster_id(self) -> str:
        """The ID of the cluster to recover: the one that has a leader, or else the newest or the most common one."""
        numbers = {change.cluster_id: change.number for change in self.timeline.started}
        found = [(data.cluster_id, report) for report in self.reports if (data := get_data(report)) is not None]
        counts = Counter(cluster_id for cluster_id, _ in found)
        serving = {cluster_id for cluster_id, report in found if report.etcd.has_leader}
        return max(counts, key=lambda key: (key in serving, numbers.get(key, 0), counts[key]), default="")

    @cached_property
    def voters(self) -> frozenset[str]:
        """The addresses of the voting members."""
        if self.listed:
            return frozenset(address for address, member in self.listed.items() if not member.is_learner)
        return frozenset(member.address for member in self.members if member.condition is not Condition.JOINING)

    @property
    def quorum(self) -> int:
        """The number of voting members that etcd needs."""
        return len(self.voters) // 2 + 1

    @cached_property
    def former_members(self) -> tuple[Target, ...]:
        """The members that a started change removes, but that etcd still lists."""
        current = self.timeline.current.members
        earlier = {address: name for change in self.timeline.started for name, address in change.members.items()}
        unexpected = (address for address in self.listed if address in earlier and address not in current.values())
        return tuple(Target(earlier[address], address) for address in unexpected if earlier[address] not in current)

    @cached_property
    def strays(self) -> tuple[Report, ...]:
        """The machines that are no host of the cluster but could start etcd on its data, such as clones."""
        unbuilt = self.assignment.by_host.keys() - self.timeline.current.members.keys()
        candidates = (*self.assignment.others, *(self.assignment.by_host[name] for name in sorted(unbuilt)))
        former = {member.address for member in self.former_members}
        return tuple(
            report
            for report in candidates
            if report.data and not report.data.is_set_aside and former.isdisjoint(report.machine.addresses)
        )

    @cached_property
    def data_groups(self) -> Sequence[frozenset[str]]:
        """The addresses of the members, grouped by the hash of their data, with the largest group first."""
        given_up = {self.timeline.current.members.get(name) for name in self.lost}
        best: list[frozenset[str]] = []
        for report in self.reports:
            groups: dict[str, set[str]] = {}
            for peer in report.peers:
                if peer.hash and peer.address not in given_up:
                    groups.setdefault(peer.hash, set()).add(peer.address)
            if len(groups) > len(best):
                best = sorted(map(frozenset, groups.values()), key=len, reverse=True)
        return best

    @property
    def is_data_disputed(self) -> bool:
        """Whether the members hold different data and no majority agrees, so that a person must choose."""
        return len(self.data_groups) > 1 and len(self.data_groups[0]) < self.quorum

    @cached_property
    def is_database_full(self) -> bool:
        """Whether etcd has raised the alarm NOSPACE or, if it cannot be asked, a database has reached its quota."""
        if self._has_leader:
            return any(alarm.type == "NOSPACE" for report in self.reports for alarm in report.etcd.alarms)
        data = (member.report.data for member in self.members if member.report and member.has_intact_data)
        return any(item and 0 < item.quota_bytes * _FULL_FRACTION <= item.database_bytes for item in data)

    def find_report(self, address: str) -> Report | None:
        """Return the report of the machine that has ``address``."""
        return next((report for report in self.reports if address in report.machine.addresses), None)

    def has_usable_bundle(self, change: Change, host: str, report: Report | None) -> bool:
        """Return whether the host's bundle of ``change`` exists, is valid, and is for keys that the machine holds."""
        bundle = change.bundles[host]
        has_keys = not bundle.key_ids or (report is not None and bundle.key_ids <= report.key_ids)
        return bundle.exists and has_keys and (bundle.expiry is None or bundle.expiry > self.site.now)

    @cached_property
    def _healthy_addresses(self) -> frozenset[str]:
        return frozenset(peer.address for report in self.reports for peer in report.peers if peer.is_healthy)

    @cached_property
    def _corrupt_member_ids(self) -> frozenset[str]:
        alarms = (alarm for report in self.reports for alarm in report.etcd.alarms)
        return frozenset(alarm.member_id for alarm in alarms if alarm.type == "CORRUPT")

    @cached_property
    def _specified_addresses(self) -> Mapping[str, str]:
        return {host.name: host.address for host in self.site.cluster.hosts}

    @cached_property
    def _has_leader(self) -> bool:
        return any(report.etcd.has_leader for report in self.reports)

    def _assess(self, name: str, address: str) -> Member:
        report = self.assignment.by_host.get(name)
        target = Target(name, self._find_machine_address(name, address, report))
        return Member(name, address, target, report, *self._judge(name, address, report))

    def _find_machine_address(self, name: str, address: str, report: Report | None) -> str:
        specified = self._specified_addresses.get(name, address)
        if report is None:
            return specified if name in self.lost else address
        for known in (address, specified):
            if known in report.machine.addresses:
                return known
        same_family = [other for other in report.machine.addresses if (":" in other) == (":" in address)]
        return same_family[0] if len(same_family) == 1 else ""

    def _judge(self, name: str, address: str, report: Report | None) -> tuple[Condition, str]:
        """Return a member's condition and the reason for it."""
        if report is None and name in self.lost:
            return Condition.NO_DATA, "is lost"
        if report is None:
            is_healthy = address in self._healthy_addresses and not self._has_different_data(address)
            return (Condition.UNREPORTED, "") if is_healthy else (Condition.UNKNOWN, "has not reported")
        if first_start := self._judge_first_start(name, address, report):
            return first_start
        data = get_data(report)
        if data is None:
            return Condition.NO_DATA, "has no etcd data"
        if problem := self._judge_data(name, address, report, data):
            return problem
        if address not in report.machine.addresses:
            return Condition.MOVED, f"no longer has the address {address}"
        return _judge_process(report, data)

    def _judge_first_start(self, name: str, address: str, report: Report) -> tuple[Condition, str] | None:
        """Return the condition of a member whose first bundle can still run, or None for any other member."""
        change = self.timeline.find_newest_change(name)
        if change is None or name not in change.joining or not self.has_usable_bundle(change, name, report):
            return None
        entry, is_blank = self.listed.get(address), get_data(report) is None and address in report.machine.addresses
        reason = f"has not completed {change.name}"
        if change.operation == "create":
            return (Condition.NEW, reason) if is_blank and entry is not None and not entry.has_started else None
        is_waiting = change.operation == "replace" or (bool(self.listed) and (entry is None or not entry.has_started))
        is_unfinished = report.interrupted_change == change.name or (entry is not None and entry.is_learner)
        return (Condition.JOINING, reason) if is_unfinished or (is_blank and is_waiting) else None

    def _judge_data(self, name: str, address: str, report: Report, data: MemberData) -> tuple[Condition, str] | None:
        """Return why a member's data must not be used, or None if it can be."""
        entry = self.listed.get(address)
        if data.cluster_id != self.cluster_id:
            return Condition.FOREIGN_DATA, "has the data of another cluster, such as the one before a restore"
        if report.installed is not None and report.installed.host != name:
            return Condition.FOREIGN_DATA, f"is a copy of {report.installed.host}"
        if self._has_leader and self.listed and (entry is None or entry.id != data.member_id):
            return Condition.FOREIGN_DATA, "has the data of a member that etcd does not list at its address"
        if name in self.lost:
            return Condition.BAD_DATA, "has data that you have given up with --lost"
        if report.etcd.is_data_damaged:
            return Condition.BAD_DATA, f"has unusable data; etcd exited with: {report.etcd.fatal_error}"
        if report.has_failed("past"):
            return Condition.BAD_DATA, "runs on an older copy of its data"
        if self._has_different_data(address) or (data.member_id in self._corrupt_member_ids and not self.data_groups):
            return Condition.BAD_DATA, "holds different data than the other members"
        return None

    def _has_different_data(self, address: str) -> bool:
        return any(address in group for group in self.data_groups[1:])


def _judge_process(report: Report, data: MemberData) -> tuple[Condition, str]:
    """Return the condition of a member that has intact data and its own address."""
    if report.installed is None:
        return Condition.DOWN, "was uninstalled" if data.is_set_aside else "has its data, but no installation"
    if report.etcd.has_leader:
        return Condition.SERVING, ""
    if report.etcd.is_running and not report.etcd.fatal_error:
        return Condition.WAITING, "runs, but has no leader"
    is_complete = report.has_payload and not report.has_failed(*REPAIRABLE_CHECKS) and not report.interrupted_change
    if is_complete and not report.is_kubelet_active and not report.etcd.fatal_error:
        return Condition.STOPPED, "is stopped, because kubelet is not running"
    cause = f"; etcd exited with: {report.etcd.fatal_error}" if report.etcd.fatal_error else ""
    return Condition.DOWN, f"does not start{cause}"


def survey_cluster(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Survey:
    """Match the reports with the hosts and the history."""
    reports = select_newest_reports(reports)
    timeline = build_timeline(site, reports, lost)
    return Survey(site, reports, lost, timeline, assign_reports(site.cluster, timeline.current.members, reports, lost))
