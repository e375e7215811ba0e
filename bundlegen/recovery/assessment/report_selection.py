"""The choice of the reports that describe the present.

A report is an observation of one machine at one time. It is set aside if it is about another cluster, or if later
evidence contradicts it. The hosts' clocks may be wrong, so the order comes from the workstation's clock and from the
history wherever they show it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.inputs.etcd_facts import Peer
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Site

ROUND_DURATION: Final = timedelta(hours=1)
"""How far apart the reports of one collection may be."""
_CLOCK_TOLERANCE: Final = timedelta(minutes=5)
_UNDATED: Final = datetime.fromtimestamp(0, UTC)


class Doubt(Enum):
    """The reason for setting a report aside."""

    FOREIGN = auto()
    SUPERSEDED = auto()
    GIVEN_UP = auto()
    CONTRADICTED = auto()
    """Only a new report can show the state of its machine."""


class SetAside(NamedTuple):
    """A report that does not describe the present. ``reason`` is a clause that starts with "it"."""

    report: Report
    doubt: Doubt
    reason: str


class ReportSelection(NamedTuple):
    """The reports that describe the present, newest first, and all others."""

    current: tuple[Report, ...]
    set_aside: tuple[SetAside, ...]


def weigh_reports(site: Site, reports: Sequence[Report], lost: Collection[str]) -> ReportSelection:
    """Separate the current reports from those that are foreign or outdated."""
    current = sorted(
        map(_drop_edited_ca, reports),
        key=lambda report: (report.requested_at or _estimate_time(report, site.now), _estimate_time(report, site.now)),
        reverse=True,
    )
    rules: list[Callable[[Site, Sequence[Report]], Iterator[SetAside]]] = [
        _list_foreign,
        _list_superseded,
        _list_left_behind,
        lambda site, reports: _list_given_up(site, reports, lost),
        _list_overtaken,
        _list_contradicted,
        _list_outnumbered,
    ]
    set_aside: dict[int, SetAside] = {}
    for rule in rules:
        for item in rule(site, current):
            set_aside.setdefault(id(item.report), item)
        current = [report for report in current if id(report) not in set_aside]
    return ReportSelection(tuple(current), tuple(set_aside.values()))


def has_wrong_clock(report: Report, now: datetime) -> bool:
    """Return whether the report is dated in the future, or before the script that wrote it was built."""
    earliest = min(report.requested_at or _UNDATED, now)
    return not earliest - _CLOCK_TOLERANCE <= report.created_at <= now + _CLOCK_TOLERANCE


def date_report(report: Report, now: datetime) -> datetime | None:
    """Return when the report was written. If the host's clock is wrong, return the earliest possible time or None."""
    return report.requested_at if has_wrong_clock(report, now) else report.created_at


def is_from_earlier_round(report: Report, other: Report, now: datetime) -> bool:
    """Return whether ``report`` was collected on an earlier occasion than ``other``."""
    if report.requested_at and other.requested_at and report.requested_at != other.requested_at:
        return report.requested_at < other.requested_at
    return _estimate_time(other, now) - _estimate_time(report, now) > ROUND_DURATION


def find_view(observer: Report, subject: Report) -> Peer | None:
    """Return how one member saw the machine of another report. A copy or a new machine may be on another network."""
    if observer is subject or observer.installed is None:
        return None
    if observer.installed.address not in observer.machine.addresses:
        return None
    return next((peer for peer in observer.peers if peer.address in subject.machine.addresses), None)


def _drop_edited_ca(report: Report) -> Report:
    """Ignore a CA certificate that was replaced on a host that does not work. It is no evidence against the store."""
    is_edited = layout.pki_path("etcd/ca.crt") in report.edited_files
    if report.installed is None or not is_edited or not problems.has_foreign_certificates(report):
        return report
    return report.model_copy(update={"installed": report.installed.model_copy(update={"ca_fingerprint": ""})})


def _estimate_time(report: Report, now: datetime) -> datetime:
    """Return the date of a report. One without a date counts as the oldest, so that it can outvote no other."""
    return date_report(report, now) or _UNDATED


def _list_foreign(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield the reports about another cluster with the same name, such as that of a test site."""

    def has_known_address(report: Report) -> bool:
        installed = [report.installed.address] if report.installed else []
        return any(address in site.host_by_address for address in (*report.machine.addresses, *installed))

    def has_other_ca(report: Report) -> bool:
        return report.installed is not None and report.installed.ca_fingerprint not in ("", *site.ca_dirs)

    # If no host has a CA of the store, it is the store that does not match.
    knows_ca = any(report.installed and not has_other_ca(report) for report in reports)
    doubtful = [report for report in reports if not has_known_address(report) or (knows_ca and has_other_ca(report))]
    own = [report for report in reports if has_known_address(report) and not (knows_ca and has_other_ca(report))]
    own_ids = {data.cluster_id for report in own for data in (report.data, report.recorded_data) if data}
    own_requests = {report.requested_at for report in own} - {None}
    for report in doubtful:
        # The operator has taken the same report.run to a host's address, so a new report would be no different.
        if has_known_address(report) and report.requested_at in own_requests:
            continue
        if report.data and report.data.cluster_id not in own_ids.union(site.cluster_generations):
            reason = f"it is about the etcd cluster {report.data.cluster_id}, which only has the same name"
            yield SetAside(report, Doubt.FOREIGN, reason)


def _list_superseded(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield all but the newest report of each machine."""
    for index, report in enumerate(reports):
        newer = next((other for other in reports[:index] if _is_same_machine(site, report, other)), None)
        if newer is None:
            continue
        yield SetAside(report, Doubt.SUPERSEDED, f"{newer.file} is a later report from that address")
        # The clock was set back between the two, or the disk was reverted.
        is_same_data = report.data and newer.data and report.data.member_id == newer.data.member_id
        is_ahead = is_same_data and report.position > newer.position > (0, 0)
        if is_ahead and report.requested_at == newer.requested_at:
            yield SetAside(newer, Doubt.CONTRADICTED, f"it is dated after {report.file}, but shows older data")


def _is_same_machine(site: Site, first: Report, second: Report) -> bool:
    """Compare the addresses, because a clone has the same ID. Different machines may share that of a local bridge."""
    ours, theirs = set(first.machine.addresses), set(second.machine.addresses)
    if not ours or not theirs:
        return ours == theirs and first.machine.id == second.machine.id
    hosts = [{site.host_by_address.get(address) for address in addresses} for addresses in (ours, theirs)]
    if first.host != second.host and first.host in hosts[0] and second.host in hosts[1]:
        return False
    return ours <= theirs or theirs <= ours or any(address in site.host_by_address for address in ours & theirs)


def _list_left_behind(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield the earlier reports of a host from an address that it may have left, or of a copy that may be gone."""
    for report in reports:
        name = report.installed.host if report.installed else report.host
        later = [other for other in reports if is_from_earlier_round(report, other, site.now)]
        views = (peer for other in later for peer in other.peers if peer.address in report.machine.addresses)
        successor = next((other for other in later if other.installed and other.installed.host == name), None)
        if successor is not None and not any(view.is_reachable for view in views):
            reason = f"{name} has reported from another address since; if this machine still exists, report it again"
            yield SetAside(report, Doubt.SUPERSEDED, reason)


def _list_given_up(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Iterator[SetAside]:
    """Yield the reports of lost hosts, unless they show that the machine is still there."""
    for index, report in enumerate(reports):
        name = report.installed.host if report.installed else report.host
        is_original = any(site.host_by_address.get(address) == name for address in report.machine.addresses)
        if name not in lost or not is_original:
            continue
        # A blank machine is the replacement, which may have been waiting for a while.
        is_blank = report.installed is None and report.data is None
        is_old = not is_blank and site.now - _estimate_time(report, site.now) > ROUND_DURATION
        observers = (other for other in reports[:index] if not is_from_earlier_round(other, reports[0], site.now))
        views = [view for other in observers if (view := find_view(other, report))]
        is_seen = any(view.is_reachable for view in views)
        is_old |= not is_seen and any(is_from_earlier_round(report, other, site.now) for other in reports)
        if is_old or (report.etcd.has_leader and bool(views) and not is_seen):
            yield SetAside(report, Doubt.GIVEN_UP, f"it is from before {name} was lost")


def _list_overtaken(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield the reports that were written before a change that their host has run, or before a restore."""
    served = {report.data.cluster_id for report in reports if report.data and report.data.term > 1}
    for report in reports:
        name = report.installed.host if report.installed else report.host
        number = (layout.parse_change_number(report.installed.change) or 0) if report.installed else 0
        for change in site.changes:
            is_later = change.built_at is not None and _estimate_time(report, site.now) < change.built_at
            if name in change.confirmed_hosts and change.number > number and is_later:
                yield SetAside(report, Doubt.CONTRADICTED, f"a receipt shows that {name} has run {change.name} since")
            elif change.operation == "restore" and change.cluster_id in served and name in change.members:
                # A restored cluster starts in term 1, and needs a majority of restored members to leave it.
                is_earlier_round = is_from_earlier_round(report, reports[0], site.now)
                if change.number > number and is_later and is_earlier_round:
                    yield SetAside(report, Doubt.CONTRADICTED, f"it is from before {change.name}, which has run since")


def _list_contradicted(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield the reports of machines that a later report has seen in another state."""
    for index, report in enumerate(reports):
        voters = {member.address for member in report.etcd.members if not member.is_learner}
        leaderless = [
            newer
            for newer in reports[:index]
            if not newer.etcd.has_leader and voters & set(newer.machine.addresses)
            if is_from_earlier_round(report, newer, site.now)
        ]
        if report.etcd.has_leader and leaderless and len(leaderless) * 2 >= len(voters):
            yield SetAside(
                report, Doubt.CONTRADICTED, "it shows a leader, but later reports show that no quorum is left"
            )
        for newer in reports[:index]:
            view = find_view(newer, report)
            if view is None:
                continue
            # Within one round, a firewall between two members is the more likely explanation.
            if report.etcd.has_leader and not view.is_reachable and is_from_earlier_round(report, newer, site.now):
                yield SetAside(report, Doubt.CONTRADICTED, f"the later {newer.file} cannot reach that member")
            elif view.is_healthy and _denies_serving(report, newer, site.now):
                yield SetAside(report, Doubt.CONTRADICTED, f"the later {newer.file} shows that member serving")


def _denies_serving(report: Report, newer: Report, now: datetime) -> bool:
    """Return whether ``report`` shows that its member was not serving at a time before ``newer`` was written."""
    if report.etcd.has_leader or (report.requested_at, report.created_at) == (newer.requested_at, newer.created_at):
        return False
    # A member that does not answer its own host may serve all others, and a new report would be no different.
    return not report.etcd.is_silent or is_from_earlier_round(report, newer, now)


def _list_outnumbered(site: Site, reports: Sequence[Report]) -> Iterator[SetAside]:
    """Yield the reports from before a restore that cannot be true together with those from after it.

    A leader needs a majority, so a report that shows one rules out that most members have another cluster's data.
    """

    def get_generation(report: Report) -> int:
        return site.cluster_generations.get(report.data.cluster_id if report.data else "", 0)

    for report in reports:
        voters = {member.address for member in report.etcd.members if not member.is_learner}
        if not report.etcd.has_leader or report.has_read_timeout or report.data is None or not voters:
            continue
        opposing = [
            other
            for other in reports
            if other.data and other.data.cluster_id != report.data.cluster_id and voters & set(other.machine.addresses)
        ]
        if len(opposing) * 2 >= len(voters):
            newest = max((*opposing, report), key=get_generation)
            for other in (*opposing, report):
                if other.data and newest.data and other.data.cluster_id != newest.data.cluster_id:
                    yield SetAside(other, Doubt.CONTRADICTED, f"it shows an earlier cluster than {newest.file}")
