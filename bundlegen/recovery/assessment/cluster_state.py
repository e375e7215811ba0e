"""The condition of each member, judged from all current reports together."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile
from typing import Final

from bundlegen.addresses import format_url_host
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.report_assignment import Assignment, assign_reports
from bundlegen.recovery.assessment.report_selection import Doubt, SetAside, is_from_earlier_round, weigh_reports
from bundlegen.recovery.assessment.timeline import Timeline, build_timeline, find_member_list, has_expired_certificates
from bundlegen.recovery.inputs.copies import DataCopy, Form, list_copies
from bundlegen.recovery.inputs.report import Check, ListedMember, MemberData, Report
from bundlegen.recovery.inputs.site import Change, Site
from bundlegen.recovery.result import Target

_FULL_FRACTION: Final = 0.95


@dataclass(frozen=True)
class Survey:
    """Everything that follows from the reports, before any decision is made.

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
    def members(self) -> tuple[Member, ...]:
        """The members of the current change.

        A member that is down becomes suspect once etcd has crashed during a run of its bundle. If the others have a
        quorum, a member that crashes with intact files is suspect immediately, because re-creating it loses nothing.
        """
        members = self._assessed_members
        suspects = {member.name for member in members if self._has_failed_to_start(member)}
        crashing = suspects | {member.name for member in members if self._crashes_without_cause(member)}
        if self.has_quorum([member for member in members if member.is_startable and member.name not in crashing]):
            suspects = crashing
        return tuple(
            member._replace(condition=Condition.SUSPECT) if member.name in suspects else member for member in members
        )

    @cached_property
    def copies(self) -> tuple[DataCopy, ...]:
        """Every copy of etcd data in the current reports."""
        return tuple(copy for report in self.reports for copy in list_copies(report))

    def list_copies(self, *forms: Form, on: Iterable[Report | None] | None = None) -> list[DataCopy]:
        """Return the copies that have one of these forms, on all machines or on some."""
        reports = self.reports if on is None else on
        return [copy for report in reports for copy in self.copies if copy.report is report and copy.form in forms]

    def list_data_dirs(self, members: Iterable[Member]) -> list[DataCopy]:
        """Return the data directories of these members."""
        return self.list_copies(Form.DATA_DIR, on=[member.report for member in members])

    @property
    def is_sealed(self) -> bool:
        """Whether the private keys in new bundles are sealed."""
        pki = self.site.cluster.pki
        return not pki.has_host_keys and pki.seal is not False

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
            if self._is_stalled(report) or (report.etcd.is_silent and not self.has_answered_read(report))
        ]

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

    def _is_stalled(self, report: Report) -> bool:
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
    def control_planes(self) -> tuple[Target, ...]:
        """The control planes of the specification that a started change has a bundle for."""
        hosts = self.site.cluster.control_planes
        return tuple(Target(host.name, host.address) for host in hosts if self.timeline.find_newest_change(host.name))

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

    @cached_property
    def serving_reports(self) -> Sequence[Report]:
        """The reports of the machines that have a leader of the cluster, and have not stalled."""
        own = (report for report in self.reports if self.has_own_data(report))
        return [report for report in own if report.etcd.has_leader and not self._is_stalled(report)]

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

    @cached_property
    def former_members(self) -> tuple[Target, ...]:
        """The members that a started change removes, but that etcd still lists."""
        current = self.timeline.current.members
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

    @cached_property
    def data_groups(self) -> Sequence[frozenset[str]]:
        """The addresses of the members, grouped by their data, with the largest group first."""
        given_up = {self.timeline.current.members.get(name) for name in self.lost}
        best: list[frozenset[str]] = []
        for report in self._observers:
            groups: dict[tuple[str, bool], set[str]] = {}
            for peer in report.peers:
                if peer.hash and peer.address not in given_up and not self._has_other_cluster(peer.address):
                    groups.setdefault((peer.hash, peer.lacks_writes), set()).add(peer.address)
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
        if self.serving_reports:
            return any(alarm.type == "NOSPACE" for report in self._observers for alarm in report.etcd.alarms)
        data = (member.report.data for member in self.members if member.report and member.has_intact_data)
        return any(item and 0 < item.quota_bytes * _FULL_FRACTION <= item.database_bytes for item in data)

    def has_lowered_quota(self, report: Report) -> bool:
        """Return whether the database is full, and an edit has given a serving member a smaller quota than another."""
        if not (report.data and report.edited_files and report in self.serving_reports and self.is_database_full):
            return False
        return any(other.data and 0 < report.data.quota_bytes < other.data.quota_bytes for other in self.reports)

    def find_client_error(self, report: Report) -> Check | None:
        """Return the check of a control plane that reaches no member although one serves, unless TLS is the cause."""
        observers = (other for other in self.serving_reports if not is_from_earlier_round(other, report, self.site.now))
        is_served = any(peer.is_healthy for other in observers for peer in other.peers)
        if not is_served or report.has_code("tls-error"):
            return None
        return next((check for check in report.checks if check.name == "etcd" and check.verdict == "failed"), None)

    def find_report(self, address: str) -> Report | None:
        """Return the report of the machine that has ``address``."""
        return next((report for report in self.reports if address in report.machine.addresses), None)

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

    def has_own_data(self, report: Report) -> bool:
        """Return whether a machine has data of the cluster to recover."""
        return report.data is not None and report.data.cluster_id == self.cluster_id

    def serves_other_cluster(self, report: Report) -> bool:
        """Return whether a machine has a leader that is not one of the cluster to recover."""
        return report.etcd.has_leader and report.data is not None and not self.has_own_data(report)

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
        if own is None or not (own.revision and own.applied_index and self.has_own_data(report)):
            return []
        given_up = [self.assignment.by_host.get(name) for name in self.lost]
        return [
            other
            for other in self.reports
            if self.has_own_data(other) and not other.etcd.has_leader and other not in given_up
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
        given_up = {self.timeline.current.members.get(name) for name in self.lost}
        serving = {item for report in self.serving_reports for item in report.machine.addresses} - given_up
        return any(
            own.lacks_writes and not other.lacks_writes and other.revision > own.revision
            for report in self._observers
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
        majority = len(self.timeline.current.members) // 2 + 1
        if not self._corrupt_member_ids or majority == 1 or len(self.data_groups) != 1:
            return False
        names_member = any(entry.id in self._corrupt_member_ids for entry in self.listed.values())
        agreeing = len(self.data_groups[0])
        return agreeing == majority or (agreeing > majority and bool(self.listed) and not names_member)

    @cached_property
    def _corrupt_member_ids(self) -> frozenset[str]:
        alarms = (alarm for report in self._observers for alarm in report.etcd.alarms)
        return frozenset(alarm.member_id for alarm in alarms if alarm.type == "CORRUPT")

    def has_usable_bundle(self, change: Change, host: str, report: Report | None) -> bool:
        """Return whether the host's bundle of ``change`` exists, is valid, and has keys that the machine can use."""
        bundle = change.bundles[host]
        has_keys = not bundle.key_ids or (report is not None and bundle.key_ids <= report.key_ids)
        if bundle.code is not None and host in self.site.lost_codes and change.built_at is not None:
            installed = None if report is None else report.installed
            has_keys &= bundle.remembers_code and installed is not None and installed.change == change.name
        return bundle.exists and has_keys and (bundle.expiry is None or bundle.expiry > self.site.now)

    def has_current_installation(self, member: Member) -> bool:
        """Return whether a member's machine has its address, valid certificates and all files of its newest change."""
        report, change = member.report, self.timeline.find_newest_change(member.name)
        if report is None or report.installed is None or change is None or self.timeline.needs_adoption:
            return False
        is_current = (report.installed.host, report.installed.change) == (member.name, change.name)
        is_intact = not (problems.needs_bundle(report) or report.find_problem("files") or report.interrupted_change)
        is_intact |= report.is_rejoining and report.has_payload
        has_address = member.address in report.machine.addresses
        return is_current and is_intact and has_address and not has_expired_certificates(report, self.site.now)

    def find_owner(self, data: MemberData) -> str:
        """Return the name of the member that etcd's list or a host's record has with the ID in ``data``, if any."""
        for name, address in self.timeline.current.members.items():
            entry, report = self.listed.get(address), self.assignment.by_host.get(name)
            record = report.recorded_data if report else None
            if data.member_id in (entry and entry.id, record and record.member_id):
                return name
        return ""

    @cached_property
    def _observers(self) -> Sequence[Report]:
        """The reports whose view of the other members counts: the latest ones, preferably with a leader."""
        reports = self.serving_reports or self.reports
        return [report for report in reports if not is_from_earlier_round(report, reports[0], self.site.now)]

    @cached_property
    def _assessed_members(self) -> tuple[Member, ...]:
        members = []
        for name, address in self.timeline.current.members.items():
            report = self.assignment.by_host.get(name)
            target = Target(name, self._find_machine_address(name, address, report))
            members.append(Member(name, address, target, report, *self._judge(name, address, report)))
        return tuple(members)

    def _has_other_cluster(self, address: str) -> bool:
        report = self.find_report(address)
        return report is not None and report.data is not None and not self.has_own_data(report)

    def _has_failed_to_start(self, member: Member) -> bool:
        change, report = self.timeline.find_newest_change(member.name), member.report
        if member.condition not in (Condition.DOWN, Condition.STOPPED) or report is None or change is None:
            return False
        runs = report.list_failed_runs("install", "" if self.timeline.needs_adoption else change.operation)
        # The steps build a renewal if that bundle is unusable.
        runs += report.list_failed_runs("install", "renew")
        return any(run.code == "etcd-crashed" for run in runs) and not problems.list_obstacles(report, self.site.now)

    def _crashes_without_cause(self, member: Member) -> bool:
        report = member.report
        if member.condition is not Condition.DOWN or report is None or not report.etcd.error_class:
            return False
        if not report.has_failed("diagnosis"):
            # etcd has crashed after the checks ran, so the host has not looked for the cause.
            return False
        return self.has_current_installation(member) and not problems.list_obstacles(report, self.site.now)

    def _find_machine_address(self, name: str, address: str, report: Report | None) -> str:
        specified = next((host.address for host in self.site.cluster.hosts if host.name == name), address)
        if report is None:
            return specified if name in self.lost else address
        for known in (address, specified):
            if known in report.machine.addresses:
                return known
        same_family = [other for other in report.machine.addresses if (":" in other) == (":" in address)]
        return same_family[0] if len(same_family) == 1 else ""

    def _judge(self, name: str, address: str, report: Report | None) -> tuple[Condition, str]:
        """Return a member's condition and the reason for it."""
        if report is None:
            return (Condition.NO_DATA, "is lost") if name in self.lost else self._judge_unreported(address)
        if (tools := problems.find_broken_tools(report)) and name not in self.lost:
            return Condition.UNKNOWN, f'has written an unreliable report: "{tools.text}"'
        if problems.has_outdated_diagnosis(report) and name not in self.lost:
            return Condition.UNKNOWN, "was down when its report began, but answered before it ended"
        if report.is_rejoining and not report.unmounted and self.serving_reports:
            return Condition.BAD_DATA, "has not finished its rejoin"
        if first_start := self._judge_first_start(name, address, report):
            return first_start
        if report.data is None and report.unmounted and name not in self.lost:
            return Condition.DOWN, "cannot reach its data"
        if report.has_data_only_in_process:
            state = "is serving" if report.etcd.has_leader else "runs"
            return Condition.NO_DATA, f"{state}, but the report did not find its current data in the data directory"
        if report.data is None:
            if report.find_problem("data-mount"):
                return Condition.NO_DATA, "shows no data in the directory that its edited Pod manifest names"
            if report.database is None or report.database.is_set_aside:
                record = "" if report.installed else ", and no record of a bundle"
                return Condition.NO_DATA, f"has a missing or empty member/snap/db in its data directory{record}"
            database = "a database" if report.database.revision else "an empty or unreadable database"
            return Condition.NO_DATA, f"has {database}, and no readable WAL, in its data directory"
        if problem := self._judge_data(name, address, report, report.data):
            return problem
        if address not in report.machine.addresses:
            return Condition.MOVED, f"no longer has the address {address}"
        # Nothing but the edits explains why this member fails although it has a leader.
        is_locked_out = report.has_failed("member") and not (report.etcd.alarms or report.has_failed("network"))
        if report.etcd.has_leader and report.edited_files and (is_locked_out or self.has_lowered_quota(report)):
            return Condition.WAITING, "has a leader, but its files were edited, and its own host's requests fail"
        if self._is_stalled(report):
            return Condition.STALLED, "runs and claims a leader, but has not answered a read"
        return _judge_process(report, report.data)

    def _judge_unreported(self, address: str) -> tuple[Condition, str]:
        doubts = (item.doubt for item in self.set_aside if address in item.report.machine.addresses)
        if any(doubt in (Doubt.CONTRADICTED, Doubt.FOREIGN) for doubt in doubts):
            return Condition.UNKNOWN, "has no report that can be used"
        views = [peer for report in self._observers for peer in report.peers if peer.address == address]
        is_healthy = any(view.is_healthy for view in views) and all(view.is_reachable for view in views)
        is_healthy &= not self.lacks_applied_writes(address)
        if is_healthy and not any(address in group for group in self.data_groups[1:]):
            return Condition.UNREPORTED, ""
        return Condition.UNKNOWN, "has not reported"

    def _judge_first_start(self, name: str, address: str, report: Report) -> tuple[Condition, str] | None:
        """Return the condition of a member whose first bundle can still run, or None for any other member."""
        change = self.timeline.find_newest_change(name)
        if change is None or name not in change.joining or not self.has_usable_bundle(change, name, report):
            return None
        if report.installed and report.installed.change == change.name and not report.interrupted_change:
            return None
        entry, is_blank = self.listed.get(address), report.data is None and address in report.machine.addresses
        is_blank &= report.database is None or report.installed is not None
        reason = f"has no complete installation of {change.name}"
        if change.operation == "create":
            return (Condition.NEW, reason) if is_blank and entry is not None and not entry.has_started else None
        is_waiting = change.operation == "replace" or (bool(self.listed) and (entry is None or not entry.has_started))
        is_unfinished = report.interrupted_change == change.name or (entry is not None and entry.is_learner)
        return (Condition.JOINING, reason) if is_unfinished or (is_blank and is_waiting) else None

    def _judge_data(self, name: str, address: str, report: Report, data: MemberData) -> tuple[Condition, str] | None:
        """Return why a member's data must not be used, or None if it can be."""
        entry = self.listed.get(address)
        if name in self.lost:
            return Condition.BAD_DATA, "has data that you have given up with --lost"
        if data.cluster_id != self.cluster_id:
            return (
                Condition.FOREIGN_DATA,
                f"has a WAL with the cluster ID {data.cluster_id} instead of {self.cluster_id}",
            )
        if report.installed is not None and report.installed.host != name:
            return (
                Condition.FOREIGN_DATA,
                f"is installed as {report.installed.host}, as after cloning or an exchange of addresses",
            )
        if not report.etcd.has_leader and (mismatch := self._describe_wrong_member_id(name, entry, report, data)):
            return Condition.FOREIGN_DATA, mismatch
        if report.was_stopped_as_diverged:
            return Condition.BAD_DATA, "was stopped by its bundle, because its data differs from another member's"
        if report.etcd.is_data_damaged:
            whose = "its data or another member's" if report.disagrees_with_peer else "its data"
            return Condition.BAD_DATA, f'has exited with an error that points to {whose}: "{report.etcd.fatal_error}"'
        if report.has_outdated_database:
            return Condition.BAD_DATA, "has a database that is older than its Raft snapshot, so etcd cannot start"
        if data.is_wal_damaged and not report.etcd.is_running:
            return Condition.BAD_DATA, "has a damaged WAL"
        if report.has_outdated_wal:
            return Condition.BAD_DATA, "has a WAL that ends before the entries in its database"
        if report.is_behind_record:
            return Condition.BAD_DATA, "has less data than it has had before, as with an older copy"
        is_outvoted = len(self.list_fuller_databases(report)) * 2 > len(self.timeline.current.members)
        if is_outvoted or self.lacks_applied_writes(address):
            return Condition.BAD_DATA, "has a database whose revision is too low for its Raft index, unlike another's"
        if self.has_diverged(address, data):
            has_other_hash = len(self.data_groups) > 1
            reason = "holds different data than the other members" if has_other_hash else "has the alarm CORRUPT"
            return Condition.BAD_DATA, reason
        if entry is not None and entry.is_learner:
            return Condition.BAD_DATA, "is only a learner"
        return None

    def _describe_wrong_member_id(self, name: str, entry: ListedMember | None, report: Report, data: MemberData) -> str:
        """Return how the member ID in a WAL differs from the host's record or from etcd's list, if it does."""
        owner, record = self.find_owner(data), report.recorded_data
        wal = f"has the WAL of member {data.member_id}"
        if owner not in ("", name):
            wal = f"has a WAL that belongs to {owner} (as after swapped or copied disks)"
        if record is not None and record.cluster_id == data.cluster_id and record.member_id != data.member_id:
            return f"{wal}, but its host has recorded member {record.member_id}"
        if not (self.serving_reports and self.listed):
            return ""
        if entry is None:
            return "is no longer in etcd's member list"
        return "" if entry.id == data.member_id else f"{wal}, but etcd lists member {entry.id} at its address"


def _judge_process(report: Report, data: MemberData) -> tuple[Condition, str]:
    """Return the condition of a member that has intact data and its own address."""
    if report.installed is None:
        state = "" if report.etcd.is_running else "is down, and "
        return Condition.DOWN, "was uninstalled" if data.is_set_aside else f"{state}has data, but no record of a bundle"
    if report.etcd.has_leader:
        return Condition.SERVING, ""
    if report.etcd.is_running and not report.etcd.error_class:
        problem = "has no leader" if report.etcd.members else "a request from its own host has failed"
        return Condition.WAITING, f"runs, but {problem}"
    is_complete = not problems.needs_bundle(report) and not report.interrupted_change
    has_crashed = bool(report.etcd.error_class) or report.has_failed("diagnosis")
    is_port_open = any(peer.is_reachable and peer.address in report.machine.addresses for peer in report.peers)
    occupied = "has no etcd on its data directory, but another process has its peer port" if is_port_open else ""
    if is_complete and not report.is_kubelet_active and not has_crashed:
        return Condition.STOPPED, occupied or "is down, and its kubelet is not active"
    error = report.etcd.fatal_error
    if report.etcd.is_running:
        return Condition.DOWN, f'runs, but does not serve; at its last exit, etcd logged: "{error}"'
    return Condition.DOWN, f'is down; etcd exited with: "{error}"' if error else occupied or "is down"


def survey_cluster(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Survey:
    """Match the reports with the hosts and the history."""
    current, set_aside = weigh_reports(site, reports, lost)
    timeline = build_timeline(site, current, lost)
    assignment = assign_reports(site, timeline.current.members, current, lost)
    return Survey(site, current, set_aside, lost, timeline, assignment)
