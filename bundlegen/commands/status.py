"""The ``status`` command."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.cluster_spec import format_run_hint, use_cluster_spec
from bundlegen.errors import EXIT_OK, StoreError, VerificationError
from bundlegen.output.public_files import write_metrics
from bundlegen.plan.hints import format_import_hint
from bundlegen.record import metrics
from bundlegen.record.status import ClusterStatus, HostStatus, days_left, sort_by_urgency
from bundlegen.status import cluster_status
from bundlegen.status.changes import ChangeStatus, describe_changes
from bundlegen.status.results import judge_history
from bundlegen.steps import OpenStepOutput, convert_open_step_to_json, describe_open_step
from bundlegen.store import discovery
from bundlegen.store.backup_state import get_backup_reminder
from bundlegen.store.snapshots import RestoreProof
from bundlegen.system import clock
from bundlegen.system.console import Console, get_terminal_width
from bundlegen.system.text import format_table, format_timestamp, sanitize_line, truncate_line, truncate_list

_DEFAULT_WITHIN: Final = timedelta(days=30)
_CLUSTER_COLUMNS: Final = ("CLUSTER", "NEWEST", "HOSTS", "RAN", "LEAF", "CA", "DAYS")
_HOST_COLUMNS: Final = ("HOST", "BUNDLE", "RAN", "ON", "LEAF", "DAYS")
_CHANGE_COLUMNS: Final = ("CHANGE", "BUILT", "TICKET", "LAST RUN", "RUN BY", "STATE")
_STATE_WORDS: Final = {
    "installed": "installed",
    "superseded": "superseded",
    "failed": "failed",
    "undone": "rolled back",
    "missing": "no receipt",
}
_MAX_CHANGES: Final = 15
_UNKNOWN: Final = "-"


class HostStatusOutput(HostStatus):
    """The status of one host, with the number of days until its first certificate expires."""

    days_left: int


class ClusterStatusOutput(TypedDict):
    """The status of one cluster. ``problem`` is set if its store cannot be read.

    ``contradiction`` is set if the store has forked or is out of date, or if a host has run a withdrawn change.
    ``missingFiles`` lists the files that the history needs and the store lacks, relative to the store.
    ``unmetPreconditions`` describes the earlier changes that a host lacks, although a built change needs them.
    ``lastProvenRestore`` is the most recent restore test that has passed, and whose receipt was imported.
    ``needsBackup`` is true if the store has changed since ``bundlegen backup`` last saved it.
    ``changes`` has every change, oldest first. It is null unless the command line names the cluster.
    """

    cluster: str
    problem: str | None
    contradiction: str | None
    newestChange: str | None
    madeAt: str | None
    bundles: list[str]
    ran: list[str]
    leafExpiry: str | None
    caExpiry: str | None
    daysLeft: int | None
    due: bool
    hosts: list[HostStatusOutput]
    missingFiles: list[str]
    unmetPreconditions: list[str]
    missingSteps: list[OpenStepOutput]
    unconfirmedSteps: list[OpenStepOutput]
    lastProvenRestore: RestoreProof | None
    needsBackup: bool
    changes: list[ChangeStatus] | None


class StatusOutput(TypedDict):
    """The status of all clusters. A cluster is ``due`` if a certificate or its CA expires by ``until``."""

    format: Literal[1]
    until: str
    clusters: list[ClusterStatusOutput]


JsonOutput = StatusOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the status of the clusters. Return 6 if anything expires soon, is missing or contradicts a history.

    Raises:
        StoreError: There are no stores, or a store cannot be read. In the latter case, the status is printed first.
    """
    now = clock.now()
    until = now + (arguments.within if arguments.within is not None else _DEFAULT_WITHIN)
    names = dict.fromkeys(arguments.clusters or _discover_clusters(arguments.pki, console))
    clusters = sort_by_urgency(_load_status(arguments.pki, name) for name in names)
    for cluster in clusters:
        for warning in cluster.warnings:
            console.warn(f"{cluster.name}: {warning}")
    if arguments.metrics is not None:
        write_metrics(arguments.metrics, metrics.render_status_metrics(clusters))
    if arguments.json:
        output: StatusOutput = {
            "format": 1,
            "until": format_timestamp(until),
            "clusters": [
                _build_cluster_json(cluster, now, until, is_named=bool(arguments.clusters)) for cluster in clusters
            ],
        }
        console.print_json(output)
    else:
        width = get_terminal_width(sys.stdout)
        console.print_report(format_status(clusters, now, until, hosts=bool(arguments.clusters), width=width))
    if unreadable := [cluster for cluster in clusters if cluster.problem]:
        more = f" (and {len(unreadable) - 1} more, see above)" if len(unreadable) > 1 else ""
        raise StoreError(f"{unreadable[0].name}: {unreadable[0].problem}{more}")
    needs_action = any(
        cluster.is_due(until) or cluster.contradiction or cluster.missing_files or cluster.unmet_preconditions
        for cluster in clusters
    )
    return VerificationError.exit_code if needs_action else EXIT_OK


def _load_status(pki: Path, name: str) -> ClusterStatus:
    with use_cluster_spec(name):
        status = cluster_status.load_cluster_status(pki, name)
        is_sound = not (status.problem or status.contradiction)
        return status._replace(backup_reminder=get_backup_reminder(pki / name)) if is_sound else status


def _discover_clusters(pki: Path, console: Console) -> Sequence[str]:
    """Return the names of the clusters that have a store in ``pki``. Raise StoreError if there are none."""
    names, other_entries = discovery.list_stores(pki)
    for entry in other_entries:
        reason = "it was set aside" if discovery.is_set_aside(entry) else "not a PKI store"
        console.info(f"skipped {pki / entry}: {reason}")
    if not names:
        raise StoreError(
            f"no PKI store found in {pki}", hint="use --pki to specify the directory that contains the stores"
        )
    return names


def format_status(clusters: Sequence[ClusterStatus], now: datetime, until: datetime, *, hosts: bool, width: int) -> str:
    """Format the table of clusters, followed by the recommended actions.

    Args:
        clusters: The clusters, in the order in which to list them.
        now: The current time.
        until: Certificates that expire by this time are due for renewal.
        hosts: Add the tables of hosts and of changes for each cluster.
        width: The maximum width of the tables, or 0 for no limit.
    """
    lines = [format_table(_CLUSTER_COLUMNS, [_format_cluster_row(cluster, now) for cluster in clusters], width)]
    for cluster in clusters:
        if hosts and not cluster.problem:
            rows = [_format_host_row(host, now) for host in cluster.hosts]
            lines += ["", sanitize_line(f"{cluster.name}:"), format_table(_HOST_COLUMNS, rows, width)]
            if key_rows := [_format_key_row(host) for host in cluster.hosts if host.key_fingerprint]:
                lines += ["", format_table(("HOST", "KEYS", "NEXT KEYS"), key_rows, width)]
            lines += _format_changes(_list_changes(cluster))
    advice = [
        sanitize_line(f"{cluster.name}: {action}")
        for cluster in clusters
        for action in (*_describe_restore_proof(cluster.restore_proof), *_recommend_actions(cluster, now, until))
    ]
    return "\n".join([*lines, "", *advice] if advice else lines)


def _list_changes(cluster: ClusterStatus) -> list[ChangeStatus]:
    return describe_changes(cluster.history, judge_history(cluster.history)) if cluster.history else []


def _format_changes(changes: Sequence[ChangeStatus]) -> Iterator[str]:
    """Yield the table of the latest changes. It is never narrowed, because that would cut off a state."""
    if changes:
        yield from ("", format_table(_CHANGE_COLUMNS, [*map(_format_change_row, changes[-_MAX_CHANGES:])]))
    if len(changes) > _MAX_CHANGES:
        yield f"These are the latest {_MAX_CHANGES} of {len(changes)} changes. To list all of them, add --json."


def _format_change_row(change: ChangeStatus) -> tuple[str, ...]:
    states = ["withdrawn"] if change.withdrawn else []
    for state, words in _STATE_WORDS.items():
        names = [host.host for host in change.hosts if host.state == state]
        if names and not (change.withdrawn and state == "missing"):
            is_all = len(names) == len(change.hosts) > 1
            states.append(f"{words}: {f'all {len(names)}' if is_all else ', '.join(truncate_list(names))}")
    last_run = max((host.ended_at for host in change.hosts if host.ended_at), default=None)
    operators = ", ".join(truncate_list(sorted({host.operator for host in change.hosts if host.operator})))
    ticket = truncate_line(change.ticket.id, 24) or _UNKNOWN
    return (
        change.change,
        _format_date(change.built_at),
        ticket,
        _format_date(last_run),
        operators or _UNKNOWN,
        "; ".join(states),
    )


def _describe_restore_proof(proof: RestoreProof | None) -> Iterator[str]:
    if proof is not None:
        origin = f"of {_format_date(proof.snapshot_taken_at)} " if proof.snapshot_taken_at else ""
        yield (
            f"a restore was last proven on {_format_date(proof.proven_at)}, from the snapshot {origin}with revision "
            f"{proof.revision} and SHA-256 {proof.snapshot[:12]}..."
        )


def _recommend_actions(cluster: ClusterStatus, now: datetime, until: datetime) -> Iterator[str]:
    """Yield one line for each thing that the operator should do about a cluster."""
    suggest = partial(format_run_hint, cluster.name)
    if cluster.problem:
        yield f"the status is unavailable: {cluster.problem}"
        return
    if cluster.contradiction:
        yield from cluster.contradiction.split("\n")
        return
    if cluster.first_change_command == cluster_status.ANY_FIRST_COMMAND:
        move_in = f"to move an existing cluster in instead, {suggest('restore')}"
        yield f"the cluster has no changes yet; {suggest('build')}; {move_in}"
        return
    if cluster.first_change_command:
        yield f"the cluster has no changes yet; {suggest(cluster.first_change_command)}"
        return

    if cluster.backup_reminder:
        yield cluster.backup_reminder
    yield from cluster.open_tickets
    yield from cluster.unmet_preconditions
    pending_hosts = [host for host in cluster.hosts if host.has_pending_renewal(until)]
    due_hosts = [host.host for host in cluster.hosts if host.first_expiry <= until and host not in pending_hosts]
    # A renewal is possible only if the CA outlives the new certificates.
    ca_needed_until = max(until, now + cluster.validity) if due_hosts else until
    if cluster.ca_expiry is not None and cluster.ca_expiry <= now:
        yield f"the CA expired at {format_timestamp(cluster.ca_expiry)}; {suggest('rotate-ca', '--now')}"
    elif cluster.ca_expiry is not None and cluster.ca_expiry <= ca_needed_until:
        expiry = format_timestamp(cluster.ca_expiry)
        yield f"the CA expires at {expiry}, and certificates cannot outlive it; {suggest('rotate-ca')}"
    elif due_hosts:
        named_hosts = () if len(due_hosts) == len(cluster.hosts) else due_hosts
        yield f"certificates are due for renewal; {suggest('renew', *named_hosts)}"

    for change in dict.fromkeys(str(host.bundle) for host in pending_hosts):
        names = ", ".join(truncate_list([host.host for host in pending_hosts if host.bundle == change]))
        import_hint = format_import_hint(cluster.name, change)
        yield f"change {change} has new certificates for {names}; run its bundles, then {import_hint}"
    # No command could clear a line about an unconfirmed step, so only ``reconcile`` prints those.
    yield from (f"a step is missing {describe_open_step(step)}" for step in cluster.open_steps.missing)
    if cluster.hosts and not cluster.latest_change:
        yield "the store was created by bundlegen 0.1 and has no history; the next build creates the history"


def _format_cluster_row(cluster: ClusterStatus, now: datetime) -> tuple[str, ...]:
    """Return a cluster's cells for the table of clusters."""
    if cluster.problem:
        state = "not-ready" if cluster.is_not_ready else "damaged"
        return (cluster.name, "newer" if cluster.is_newer else state, *([_UNKNOWN] * 5))
    return (
        cluster.name,
        cluster.latest_change or _UNKNOWN,
        str(len(cluster.hosts)),
        f"{len(cluster.hosts_that_completed)} of {len(cluster.hosts_with_bundle)}"
        if cluster.latest_change
        else _UNKNOWN,
        _format_date(cluster.leaf_expiry),
        _format_date(cluster.ca_expiry),
        _format_days_left(cluster.first_expiry, now) if cluster.first_expiry else _UNKNOWN,
    )


def _format_host_row(host: HostStatus, now: datetime) -> tuple[str, ...]:
    """Return a host's cells for the table of hosts."""
    return (
        host.host,
        host.bundle or _UNKNOWN,
        host.ran or _UNKNOWN,
        _format_date(host.ran_at),
        _format_date(host.first_expiry),
        _format_days_left(host.first_expiry, now),
    )


def _format_key_row(host: HostStatus) -> tuple[str, ...]:
    """Return the cells for a host that generates its own keys."""
    return (host.host, host.key_fingerprint or _UNKNOWN, host.next_key_fingerprint or "not imported")


def _format_date(moment: datetime | None) -> str:
    return format_timestamp(moment)[:10] if moment else _UNKNOWN


def _format_days_left(expiry: datetime, now: datetime) -> str:
    return "expired" if expiry <= now else str(days_left(expiry, now))


def _build_cluster_json(
    cluster: ClusterStatus, now: datetime, until: datetime, *, is_named: bool
) -> ClusterStatusOutput:
    """Convert a cluster's status to its entry in the ``--json`` output."""
    return {
        "cluster": cluster.name,
        "problem": cluster.problem or None,
        "contradiction": cluster.contradiction or None,
        "newestChange": cluster.latest_change or None,
        "madeAt": _format_optional_timestamp(cluster.built_at),
        "bundles": list(cluster.hosts_with_bundle),
        "ran": list(cluster.hosts_that_completed),
        "leafExpiry": _format_optional_timestamp(cluster.leaf_expiry),
        "caExpiry": _format_optional_timestamp(cluster.ca_expiry),
        "daysLeft": days_left(cluster.first_expiry, now) if cluster.first_expiry else None,
        "due": cluster.is_due(until),
        "hosts": [
            HostStatusOutput(**dict(host), days_left=days_left(host.first_expiry, now)).to_json_data()
            for host in cluster.hosts
        ],
        "missingFiles": list(cluster.missing_files),
        "unmetPreconditions": list(cluster.unmet_preconditions),
        "missingSteps": [convert_open_step_to_json(step) for step in cluster.open_steps.missing],
        "lastProvenRestore": _convert_restore_proof(cluster.restore_proof),
        "unconfirmedSteps": [convert_open_step_to_json(step) for step in cluster.open_steps.unconfirmed],
        "needsBackup": cluster.backup_reminder is not None,
        "changes": [change.to_json_data() for change in _list_changes(cluster)] if is_named else None,
    }


def _format_optional_timestamp(moment: datetime | None) -> str | None:
    return format_timestamp(moment) if moment else None


def _convert_restore_proof(proof: RestoreProof | None) -> Any:
    return None if proof is None else proof.model_dump(mode="json", by_alias=True)
