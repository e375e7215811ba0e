"""The comparison of the store's history with the changes that the hosts have run."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import NamedTuple

from bundlegen import layout
from bundlegen.recovery.inputs.etcd_facts import ListedMember
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import BundleFacts, Change, ChangeDetails, Site
from bundlegen.store.lineage import ChangeGraph


class Timeline(NamedTuple):
    """The changes that describe the cluster.

    Attributes:
        started: The changes up to the newest one that any host has started. Never empty.
        unstarted: The later changes. They must be withdrawn before another change is built.
        store_problem: Why the store does not describe the cluster, as a predicate for its path. Empty if it does.
    """

    started: tuple[Change, ...]
    unstarted: tuple[Change, ...] = ()
    store_problem: str = ""

    @property
    def needs_adoption(self) -> bool:
        """Whether the store does not describe the cluster. ``started`` is then the adoption to build."""
        return bool(self.store_problem)

    @property
    def current(self) -> Change:
        """The change whose state the recovery restores."""
        return self.started[-1]

    def find_newest_change(self, host: str) -> Change | None:
        """Return the newest started change that has a bundle for ``host``."""
        return next((change for change in reversed(self.started) if host in change.hosts), None)


def build_timeline(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Timeline:
    """Find out how far the cluster has followed the history."""
    if problem := _find_store_problem(site, reports):
        return Timeline((_plan_adoption(site, reports),), store_problem=problem)
    count = 1
    for index, change in enumerate(site.changes[1:], start=1):
        is_next = index == count
        if _has_started(change, site.changes[index - 1], reports) or (
            is_next and _is_remedy(change, site, reports, lost)
        ):
            count = index + 1
    return Timeline(site.changes[:count], site.changes[count:])


def find_member_list(reports: Sequence[Report]) -> tuple[ListedMember, ...]:
    """Return etcd's member list, preferably from the first member that has a leader. It is empty if none runs."""
    best = max(reports, key=lambda report: (bool(report.etcd.members), report.etcd.has_leader), default=None)
    return () if best is None else best.etcd.members


def has_expired_certificates(report: Report, now: datetime) -> bool:
    """Return whether a certificate that is installed on the machine has expired."""
    return report.installed is not None and 0 < report.installed.not_after <= now.timestamp()


def _find_store_problem(site: Site, reports: Sequence[Report]) -> str:
    """Name a host's change that the store lacks, or note that no host trusts any of the store's CAs."""
    if not site.changes:
        return "has no changes"
    latest = site.changes[-1].members
    # A machine that has lost its data and whose member has moved on may have any earlier installation.
    installations = [
        report.installed
        for report in reports
        if report.installed is not None
        if report.data or latest.get(report.installed.host, report.installed.address) == report.installed.address
    ]
    interrupted = {report.host for report in reports if report.interrupted_change}
    witnesses = [
        # An interrupted run may have replaced only one of the files from which the name and the digest are read.
        (item.host, item.change, item.change_id, "" if item.host in interrupted else item.payload_digest)
        for item in installations
    ]
    # A machine that left the cluster long ago also has an uninstalled change, so those count only as a last resort.
    if not any(report.installed and report.data for report in reports):
        witnesses += [(item.host or item.label, item.uninstalled_change, "", "") for item in reports]
    graph = ChangeGraph(site.history)
    if problem := max((graph.check_installed_change(*witness) for witness in witnesses if witness[1]), default=""):
        return problem
    cas = {installed.ca_fingerprint for installed in installations} - {""}
    return "does not have the CA that the hosts trust" if cas and cas.isdisjoint(site.ca_dirs) else ""


def _plan_adoption(site: Site, reports: Sequence[Report]) -> Change:
    """Return the change that adopts the members at the addresses that etcd knows them by."""
    installed = {report.installed.host: report.installed.address for report in reports if report.installed is not None}
    members = {host.name: installed.get(host.name, host.address) for host in site.cluster.hosts}
    bundles = {host.name: BundleFacts() for host in site.cluster.all_hosts}
    details = ChangeDetails(bundles)
    return Change(number=1, operation="adopt", hosts=frozenset(bundles), members=members, load_details=lambda: details)


def _has_started(change: Change, previous: Change, reports: Sequence[Report]) -> bool:
    """Return whether a receipt, a report or etcd's member list shows that a host has begun to run ``change``."""
    if change.touched_hosts:
        return True
    if change.operation == "restore":
        # Stopping a member for a restore changes no data, so it does not count.
        known = (data for report in reports for data in (report.data, report.recorded_data) if data is not None)
        return any(data.cluster_id == change.cluster_id for data in known)
    if is_unproven(change.name, reports):
        return False
    for report in reports:
        installed = report.installed.change if report.installed else report.uninstalled_change
        if change.name in (report.interrupted_change, installed):
            return True
    # Only a host with an earlier change shows that this one has not run. An earlier bundle could downgrade its data.
    hosts_with_history = {
        report.installed.host if report.installed else report.host for report in reports if _has_history(report)
    }
    # The control planes run their bundles last, so their reports do not show whether the members have run it.
    if hosts_with_history.isdisjoint(change.hosts.intersection(change.members) or change.hosts):
        return True
    listed = {member.address for member in find_member_list(reports)}
    before, after = set(previous.members.values()), set(change.members.values())
    return bool(listed) and bool((after - before) & listed or (before - after) - listed)


def is_unproven(change: str, reports: Sequence[Report]) -> bool:
    """Return whether new settings or a new version have reached only members that are down in an unfinished run.

    The change itself may be the cause, so it must not spread to the others. As long as one of those has the earlier
    version, etcd has not raised the cluster's version, and the run can be rolled back.
    """
    interrupted = [report for report in reports if report.interrupted_change == change]
    if not change.endswith(("-configure", "-upgrade")) or not interrupted:
        return False
    numbers = [
        layout.parse_change_number(report.installed.change) or 0
        for report in reports
        if report.installed and report.data and report not in interrupted
    ]
    is_down = not any(report.etcd.is_running and not report.etcd.error_class for report in interrupted)
    return is_down and bool(numbers) and max(numbers) < (layout.parse_change_number(change) or 0)


def _has_history(report: Report) -> bool:
    return report.installed is not None or bool(report.uninstalled_change)


def _is_remedy(change: Change, site: Site, reports: Sequence[Report], lost: Collection[str]) -> bool:
    """Return whether a change that no host has run was built for the failure at hand, so that it should be kept."""
    if change.operation == "renew" or change.ca_round in ("now", "renewal"):
        return any(has_expired_certificates(report, site.now) for report in reports)
    if change.operation != "replace":
        return False
    (host,) = change.joining
    has_no_data = any(change.members[host] in report.machine.addresses and not report.data for report in reports)
    return host in lost or has_no_data
