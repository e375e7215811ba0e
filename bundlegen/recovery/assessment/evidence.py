"""The current reports, read together: which cluster they show, who serves it, and whom etcd lists."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile

from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.members import Member
from bundlegen.recovery.assessment.report_assignment import Assignment
from bundlegen.recovery.assessment.report_selection import SetAside, is_from_earlier_round
from bundlegen.recovery.assessment.timeline import Timeline, find_member_list, has_expired_certificates
from bundlegen.recovery.inputs.copies import DataCopy, Form, list_copies
from bundlegen.recovery.inputs.disk_facts import MemberData
from bundlegen.recovery.inputs.etcd_facts import ListedMember
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Change, Site
from bundlegen.recovery.inputs.verdicts import Check
from bundlegen.steps import Target


@dataclass(frozen=True)
class Evidence:
    """The reports, and what they show together without a judgment of each member.

    Attributes:
        reports: The current reports, newest first.
        set_aside: The other reports. They decide nothing, but still show that data has existed.
    """

    site: Site
    reports: Sequence[Report]
    set_aside: Sequence[SetAside]
    lost: Collection[str]
    timeline: Timeline
    assignment: Assignment

    @cached_property
    def copies(self) -> tuple[DataCopy, ...]:
        """Every copy of etcd data in the current reports."""
        return tuple(copy for report in self.reports for copy in list_copies(report))

    def list_copies(self, *forms: Form, on: Iterable[Report | None] | None = None) -> list[DataCopy]:
        """Return the copies that have one of these forms, on all machines or on some."""
        reports = self.reports if on is None else on
        return [copy for report in reports for copy in self.copies if copy.report is report and copy.form in forms]

    @property
    def is_sealed(self) -> bool:
        """Whether the private keys in new bundles are sealed."""
        pki = self.site.cluster.pki
        return not pki.has_host_keys and pki.seal is not False

    @cached_property
    def cluster_ids(self) -> Sequence[str]:
        """The ID of the cluster to recover, or several if the evidence favors none. Empty if no machine shows one.

        It is the one that has a leader, or else the newest in the history, or else the most common one.
        """
        given_up = [self.assignment.by_host.get(name) for name in self.lost]
        reports = [report for report in self.reports if not any(report is other for other in given_up)]
        counts = Counter(data.cluster_id for report in reports for data in (report.data, report.recorded_data) if data)
        counts = counts or Counter(report.data.cluster_id for report in self.reports if report.data)
        with_leader = (report for report in reports if report.etcd.has_leader and not report.has_read_timeout)
        serving = {report.data.cluster_id for report in with_leader if report.data}
        ranks = {key: (key in serving, self.site.cluster_generations.get(key, 0), counts[key]) for key in counts}
        return sorted(key for key, rank in ranks.items() if rank == max(ranks.values()))

    @property
    def cluster_id(self) -> str:
        """The ID of the cluster to recover."""
        return next(iter(self.cluster_ids), "")

    @property
    def is_earlier_cluster(self) -> bool:
        """Whether a restore that has started was meant to replace that cluster."""
        earlier_ids = {change.cluster_id for change in self.timeline.started} - {self.timeline.current.cluster_id, ""}
        return self.cluster_id in earlier_ids

    def has_own_data(self, report: Report) -> bool:
        """Return whether a machine has data of the cluster to recover."""
        return report.data is not None and report.data.cluster_id == self.cluster_id

    def serves_other_cluster(self, report: Report) -> bool:
        """Return whether a machine has a leader that is not one of the cluster to recover."""
        return report.etcd.has_leader and report.data is not None and not self.has_own_data(report)

    def find_report(self, address: str) -> Report | None:
        """Return the report of the machine that has ``address``."""
        return next((report for report in self.reports if address in report.machine.addresses), None)

    @cached_property
    def control_planes(self) -> tuple[Target, ...]:
        """The control planes of the specification that a started change has a bundle for."""
        hosts = self.site.cluster.control_planes
        return tuple(Target(host.name, host.address) for host in hosts if self.timeline.find_newest_change(host.name))

    def has_answered_read(self, report: Report) -> bool:
        """Return whether a member has answered a read from its own host, or from another one that is recent enough.

        If its own host's read has timed out, an earlier read may be from before the member stalled.
        """
        if report.has_answered_read:
            return True
        witnesses = [other for other in self.reports if not is_from_earlier_round(other, report, self.site.now)]
        if report.has_read_timeout:
            witnesses = [*takewhile(lambda other: other is not report, witnesses)][:1]
        views = (peer for other in witnesses for peer in other.peers if peer.address in report.machine.addresses)
        return any(view.is_healthy for view in views)

    def is_stalled(self, report: Report) -> bool:
        """Return whether a member claims a leader, but its read has failed, and nothing else explains that."""
        own_views = (peer for peer in report.peers if peer.address in report.machine.addresses)
        was_asked = report.has_failed("member") or any(view.is_reachable for view in own_views)
        if not (report.installed and report.etcd.has_leader and was_asked) or self.has_answered_read(report):
            return False
        # The health check skips its read while an alarm is active. Listing the alarms also needs the leader, so that
        # request counts as the read, provided that it has succeeded on at least one host.
        is_untried = bool(report.etcd.alarms) and not any(other.follows_leader for other in self.reports)
        is_untried |= problems.needs_bundle(report) or has_expired_certificates(report, self.site.now)
        # An edit can lock out the host's own requests, which a rule of its own deals with.
        return report.has_read_timeout or not (is_untried or report.edited_files)

    @cached_property
    def serving_reports(self) -> Sequence[Report]:
        """The reports of the machines that have a leader of the cluster, and have not stalled."""
        own = (report for report in self.reports if self.has_own_data(report))
        return [report for report in own if report.etcd.has_leader and not self.is_stalled(report)]

    @cached_property
    def observers(self) -> Sequence[Report]:
        """The reports whose view of the other members counts: the latest ones, preferably with a leader."""
        reports = self.serving_reports or self.reports
        return [report for report in reports if not is_from_earlier_round(report, reports[0], self.site.now)]

    @cached_property
    def listed(self) -> Mapping[str, ListedMember]:
        """The entries of etcd's member list by address. Empty if no member of the cluster runs.

        An entry that someone has changed to an unknown address counts for the member that has its ID.
        """
        own = [report for report in self.reports if self.has_own_data(report)]
        addresses = {
            report.data.member_id: address
            for name, address in self.timeline.current.members.items()
            if (report := self.assignment.by_host.get(name)) and report.data and self.has_own_data(report)
        }
        entries = find_member_list(own)
        listed = {entry.address: entry for entry in entries}
        for entry in entries:
            if entry.address not in self.site.host_by_address and addresses.get(entry.id, entry.address) not in listed:
                listed[addresses[entry.id]] = listed.pop(entry.address)
        return listed

    @cached_property
    def abandoned_members(self) -> frozenset[str]:
        """The new members whose machines were lost during their addition. They are removed instead of replaced.

        Until then, the cluster admits no other member. One that votes already is removed only if the specification no
        longer lists it.
        """
        change, specified = self.timeline.current, {host.name for host in self.site.cluster.hosts}
        if change.operation != "add" or not self.serving_reports:
            return frozenset()
        return frozenset(
            name
            for name in change.joining.intersection(self.lost).difference(self.assignment.by_host)
            if (entry := self.listed.get(change.members[name])) and (entry.is_learner or name not in specified)
        )

    @cached_property
    def former_members(self) -> tuple[Target, ...]:
        """The members that a started change removes, or that are abandoned, but that etcd still lists."""
        members = self.timeline.current.members.items()
        current = {name: address for name, address in members if name not in self.abandoned_members}
        earlier = {address: name for change in self.timeline.started for name, address in change.members.items()}
        unexpected = (address for address in self.listed if address in earlier and address not in current.values())
        return tuple(Target(earlier[address], address) for address in unexpected if earlier[address] not in current)

    @cached_property
    def phantom_members(self) -> tuple[ListedMember, ...]:
        """The members that someone has added by hand, and that have never started. They count toward the quorum."""
        unknown = (entry for address, entry in self.listed.items() if address not in self.site.host_by_address)
        return tuple(entry for entry in unknown if not entry.has_started)

    @cached_property
    def strays(self) -> tuple[Report, ...]:
        """The machines that are no member of the cluster but could start etcd on its data, such as clones."""
        unbuilt = self.assignment.by_host.keys() - self.timeline.current.members.keys()
        candidates = (*self.assignment.others, *(self.assignment.by_host[name] for name in sorted(unbuilt)))
        former = {member.address for member in self.former_members}
        return tuple(
            report
            for report in candidates
            if report.data and not report.data.is_set_aside and former.isdisjoint(report.machine.addresses)
        )

    def find_owner(self, data: MemberData) -> str:
        """Return the name of the member that etcd's list or a host's record has with the ID in ``data``, if any."""
        for name, address in self.timeline.current.members.items():
            entry, report = self.listed.get(address), self.assignment.by_host.get(name)
            record = report.recorded_data if report else None
            if data.member_id in (entry and entry.id, record and record.member_id):
                return name
        return ""

    @property
    def has_nospace_alarm(self) -> bool:
        """Whether the latest reports show the alarm NOSPACE."""
        return any(alarm.type == "NOSPACE" for report in self.observers for alarm in report.etcd.alarms)

    def has_lowered_quota(self, report: Report) -> bool:
        """Return whether the database is full, and an edit has given a serving member a smaller quota than another."""
        if not (report.data and report.edited_files and report in self.serving_reports and self.has_nospace_alarm):
            return False
        return any(other.data and 0 < report.data.quota_bytes < other.data.quota_bytes for other in self.reports)

    def find_client_error(self, report: Report) -> Check | None:
        """Return the check of a control plane that reaches no member although one serves, unless TLS is the cause."""
        observers = (other for other in self.serving_reports if not is_from_earlier_round(other, report, self.site.now))
        is_served = any(peer.is_healthy for other in observers for peer in other.peers)
        if not is_served or report.has_code("tls-error"):
            return None
        return next((check for check in report.checks if check.name == "etcd" and check.verdict == "failed"), None)

    def has_usable_bundle(self, change: Change, host: str, report: Report | None) -> bool:
        """Return whether the host's bundle of ``change`` exists, is valid, and has keys that the machine can use."""
        bundle = change.details.bundles[host]
        has_keys = not bundle.key_ids or (report is not None and bundle.key_ids <= report.key_ids)
        if host in change.code_numbers and host in self.site.lost_codes and change.built_at is not None:
            installed = None if report is None else report.installed
            has_keys &= change.remembers_codes and installed is not None and installed.change == change.name
        return bundle.exists and has_keys and (bundle.expiry is None or bundle.expiry > self.site.now)

    def has_current_installation(self, member: Member) -> bool:
        """Return whether a member's machine has its address, valid certificates and all files of its newest change."""
        report, change = member.report, self.timeline.find_newest_change(member.name)
        if report is None or report.installed is None or change is None or self.timeline.needs_adoption:
            return False
        is_current = (report.installed.host, report.installed.change) == (member.name, change.name)
        is_intact = not (problems.needs_bundle(report) or report.has_file_problem or report.interrupted_change)
        is_intact |= report.is_rejoining and report.has_payload
        has_address = member.address in report.machine.addresses
        return is_current and is_intact and has_address and not has_expired_certificates(report, self.site.now)
