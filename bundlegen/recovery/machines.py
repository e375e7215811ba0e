"""The assignment of reports to hosts. A machine is recognized by its address, and otherwise by its installation."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from bundlegen.recovery.report import Report
from bundlegen.spec.model import Cluster


class Assignment(NamedTuple):
    """The report of each host that has one, and the reports of all other machines."""

    by_host: Mapping[str, Report]
    others: tuple[Report, ...]


def assign_reports(
    cluster: Cluster, members: Mapping[str, str], reports: Sequence[Report], lost: Collection[str]
) -> Assignment:
    """Decide which machine is which host.

    Args:
        cluster: The specification, which may have new addresses and new hosts.
        members: The addresses that etcd knows the members by.
        reports: One report for each machine.
        lost: The hosts whose machines the operator has given up.
    """
    specified = {host.name: host.address for host in cluster.all_hosts}
    by_address = {address: report for report in reports for address in report.machine.addresses}
    by_host: dict[str, Report] = {}
    assigned: set[int] = set()
    for name in {**members, **specified}:
        current, intended = by_address.get(members.get(name, "")), by_address.get(specified.get(name, ""))
        is_in_service = current is not None and current.data is not None and name not in lost
        report = current if is_in_service or intended is None else intended
        if report is not None and id(report) not in assigned:
            by_host[name] = report
            assigned.add(id(report))

    # A machine with a member's data is that member at a new address, unless the member still answers at the old one.
    answering = {peer.address for report in reports for peer in report.peers if peer.is_reachable}
    candidates = [report for report in reports if id(report) not in assigned and report.data is not None]
    for report in sorted(candidates, key=get_log_position, reverse=True):
        name = report.host if report.installed is None else report.installed.host
        if name in members and name not in by_host and name not in lost and members[name] not in answering:
            by_host[name] = report
            assigned.add(id(report))
    return Assignment(by_host, tuple(report for report in reports if id(report) not in assigned))


def select_newest_reports(reports: Sequence[Report]) -> list[Report]:
    """Keep only the newest report for each address, so that reports from an earlier visit do no harm."""
    newest: dict[object, Report] = {}
    for report in sorted(reports, key=lambda report: report.created_at):
        newest[frozenset(report.machine.addresses) or report.machine.id] = report
    return list(newest.values())


def get_log_position(report: Report) -> tuple[int, int]:
    """Return the key by which Raft decides which of two logs is more complete (Raft paper, section 5.4.1)."""
    return (0, 0) if report.data is None else (report.data.term, report.data.index)
