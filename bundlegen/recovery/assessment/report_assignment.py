"""The assignment of reports to hosts. A machine is recognized by its address, and otherwise by its installation."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from bundlegen.recovery.assessment.report_selection import is_from_earlier_round
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Site


class Assignment(NamedTuple):
    """The report of each host that has one, and the reports of all other machines."""

    by_host: Mapping[str, Report]
    others: tuple[Report, ...]


def assign_reports(
    site: Site, members: Mapping[str, str], reports: Sequence[Report], lost: Collection[str]
) -> Assignment:
    """Decide which machine is which host.

    Args:
        site: The workstation, whose specification may have new addresses and new hosts.
        members: The addresses that etcd knows the members by.
        reports: One report for each machine.
        lost: The hosts whose machines the operator has given up.
    """
    specified = {host.name: host.address for host in site.cluster.all_hosts}
    # Of several machines with one address, the one that was taken for its host wins.
    by_address = {address: report for report in reports for address in report.machine.addresses}
    by_address |= {
        specified[report.host]: report for report in reports if specified.get(report.host) in report.machine.addresses
    }
    by_host: dict[str, Report] = {}
    assigned: set[int] = set()
    for name in {**members, **specified}:
        current, intended = by_address.get(members.get(name, "")), by_address.get(specified.get(name, ""))
        is_in_service = current is not None and current.data is not None and name not in lost
        report = current if is_in_service or intended is None else intended
        if report is not None and id(report) not in assigned:
            by_host[name] = report
            assigned.add(id(report))

    # A machine with a member's data or installation is that member at a new address, unless the member still answers
    # at the old one.
    candidates = [report for report in reports if id(report) not in assigned and (report.data or report.installed)]
    for report in sorted(candidates, key=lambda report: report.position, reverse=True):
        name = report.host if report.installed is None else report.installed.host
        observers = (other for other in reports if not is_from_earlier_round(other, report, site.now))
        answering = {peer.address for other in observers for peer in other.peers if peer.is_reachable}
        if name in members and name not in by_host and name not in lost and members[name] not in answering:
            by_host[name] = report
            assigned.add(id(report))
    return Assignment(by_host, tuple(report for report in reports if id(report) not in assigned))
