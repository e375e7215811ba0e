"""The warning about members that may still have the installer of 0.9, whose nightly maintenance can ruin them.

That installer stops etcd to defragment it. If anything starts kubelet meanwhile, etcd serves from a deleted database.
"""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store.entries import EarlierBuild, HistoryEntry, Quirk
from bundlegen.store.history import History
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list


def list_unsafe_installer_warnings(history: History) -> Iterator[UrgentWarning]:
    """Yield a warning until receipts show that no member can have both that installer and the maintenance timer."""
    if history.latest is None or not any(map(_has_unsafe_build, history.changes)):
        return
    members = history.latest.members_by_name
    changes_by_host = {host: list(_list_unsafe_changes(history, host)) for host in members}
    changes = {change.number: change for changes in changes_by_host.values() for change in changes}
    timers = {number: _get_timer_setting(change) for number, change in changes.items()}
    hosts = [host for host in members if any(timers[change.number] is not False for change in changes_by_host[host])]
    if not hosts:
        return
    condition = "" if True in timers.values() else ", if you have enabled it"
    yield UrgentWarning(
        f"{', '.join(truncate_list(hosts))} may still have the installer of bundlegen 0.9, whose nightly "
        f"maintenance can ruin a member{condition}. Until it is replaced, run this on each: "
        f"`sudo systemctl disable --now bundlegen-maintain.timer`\n{_format_remedy(history, hosts)}"
    )


def _list_builds(change: HistoryEntry) -> list[EarlierBuild | HistoryEntry]:
    return [*change.earlier_builds, change]


def _has_unsafe_build(change: HistoryEntry) -> bool:
    return any(Quirk.UNSAFE_MAINTENANCE in build.quirks for build in _list_builds(change))


def _get_timer_setting(change: HistoryEntry) -> bool | None:
    """Return ``maintenance.timer``. Without it, the timer stays as an operator has set it on the host."""
    maintenance = parse_recorded_spec(change).maintenance
    return None if maintenance is None else maintenance.timer


def _list_unsafe_changes(history: History, host: str) -> Iterator[HistoryEntry]:
    """Yield the changes from which ``host`` may have that installer: its last confirmed one, and all later ones."""
    for change in reversed(history.changes):
        if host not in change.members_by_name:
            # An earlier host of that name was another machine.
            return
        if host not in change.hosts:
            continue
        receipt = history.find_last_receipts(change).get(host)
        if receipt is None:
            if _has_unsafe_build(change):
                yield change
        elif host in history.hosts_touched_by(change):
            # The digest tells which build of a regenerated change the host has run.
            builds = _list_builds(change)
            confirmed = [
                build
                for build in builds
                if host in build.hosts and build.hosts[host].payload_digest == receipt.payload_digest
            ]
            if any(Quirk.UNSAFE_MAINTENANCE in build.quirks for build in confirmed or builds):
                yield change
            # After a failed run, the host may still have the installer of an earlier change.
            if host in history.hosts_that_completed(change):
                return


def _format_remedy(history: History, hosts: list[str]) -> str:
    """Return the smallest change that replaces the installer on ``hosts``, which may have been built already."""
    newest = {host: change for host in hosts if (change := history.latest_change_for(host))}
    unbuilt = [host for host, change in newest.items() if Quirk.NO_SAFE_MAINTENANCE in change.quirks]
    if not unbuilt:
        names = ", ".join(dict.fromkeys(change.name for change in newest.values()))
        return f"To replace it, run the bundles of {names}, and import their receipts with `bundlegen reconcile`."
    return (
        "To replace it without a restart of etcd, build a renewal, run its bundles, and import their receipts: "
        f"{Command('renew', SPEC, *unbuilt, '--new')}"
    )
