"""``bundlegen status``: every cluster of the store, and what is due first."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, StoreError, VerificationError
from bundlegen.plan import cluster_status
from bundlegen.record import files, metrics
from bundlegen.record.status import ClusterStatus, HostStatus, days_left, sort_by_urgency
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.text import format_table, format_timestamp, sanitize_line, truncate_list

WITHIN: Final = timedelta(days=30)
_CLUSTERS: Final = ("CLUSTER", "NEWEST", "HOSTS", "RAN", "LEAF", "CA", "DAYS")
_HOSTS: Final = ("HOST", "BUNDLE", "RAN", "ON", "LEAF", "DAYS")
_UNKNOWN: Final = "-"


class _Host(HostStatus):
    days_left: int


class _Cluster(TypedDict):
    cluster: str
    problem: str | None
    newestChange: str | None
    madeAt: str | None
    bundles: list[str]
    ran: list[str]
    leafExpiry: str | None
    caExpiry: str | None
    daysLeft: int | None
    due: bool
    hosts: list[_Host]


class Answer(TypedDict):
    """How the clusters are; ``due``: something expires before ``until``."""

    format: Literal[1]
    until: str
    clusters: list[_Cluster]


def run(arguments: Arguments, console: Console) -> int:
    """Say how the clusters are; 0 if nothing is due. Raises StoreError afterwards for each store that cannot be
    read."""
    now = clock.now()
    until = now + (arguments.within if arguments.within is not None else WITHIN)
    wanted: Sequence[str] = arguments.clusters
    if not wanted:
        wanted, others = cluster_status.list_stores(arguments.pki)
        for name in others:
            console.info(f"{arguments.pki / name} is no store of a cluster, and is passed over")
        if not wanted:
            hint = "name the folder that the stores are in with --pki"
            raise StoreError(f"there is no store of a cluster in {arguments.pki}", hint=hint)
    found = sort_by_urgency(cluster_status.load_cluster_status(arguments.pki, name) for name in dict.fromkeys(wanted))
    if arguments.metrics is not None:
        files.write_metrics(arguments.metrics, metrics.render_status_metrics(found))
    if arguments.json:
        answer: Answer = {
            "format": 1,
            "until": format_timestamp(until),
            "clusters": [_data(each, now, until) for each in found],
        }
        console.print_json(answer)
    else:
        on_terminal = sys.stdout is not None and sys.stdout.isatty()
        width = shutil.get_terminal_size().columns if on_terminal else 0
        console.print_result(format_status(found, now, until, hosts=bool(arguments.clusters), width=width))
    damaged = tuple(each for each in found if each.problem)
    if damaged:
        more = f" (and {len(damaged) - 1} more, see above)" if len(damaged) > 1 else ""
        raise StoreError(f"{damaged[0].name}: {damaged[0].problem}{more}")
    return VerificationError.exit_code if any(each.is_due(until) for each in found) else EXIT_OK


def format_status(clusters: Sequence[ClusterStatus], now: datetime, until: datetime, *, hosts: bool, width: int) -> str:
    """The tables, at most ``width`` wide (0: any), and below them what is to be done. ``hosts``: with the hosts of each
    cluster."""
    lines = [format_table(_CLUSTERS, [_row(each, now) for each in clusters], width)]
    for each in clusters if hosts else ():
        if not each.problem:
            lines += [
                "",
                sanitize_line(f"{each.name}:"),
                format_table(_HOSTS, [_host(host, now) for host in each.hosts], width),
            ]
    advice = list(_advice(clusters, now, until))
    return "\n".join([*lines, "", *advice] if advice else lines)


def _advice(clusters: Iterable[ClusterStatus], now: datetime, until: datetime) -> Iterable[str]:
    for each in clusters:
        if each.problem:
            yield sanitize_line(f"{each.name} cannot be shown: {each.problem}")
            continue
        if each.first_change_command:
            yield sanitize_line(
                f"{each.name}: no change is in force; to make the first one: bundlegen {each.first_change_command} SPEC"
            )
            continue
        due = [host.host for host in each.hosts if host.first_expiry <= until and not host.has_pending_renewal(until)]
        # a renewal is possible only if the CA outlives the new certificates
        if each.ca_expiry is not None and each.ca_expiry <= (max(until, now + each.validity) if due else until):
            said = f"{each.name}: its CA ends {format_timestamp(each.ca_expiry)}, and no certificate outlives it"
            yield sanitize_line(
                f"{said}; replace it: bundlegen rotate-ca SPEC{' --now' if each.ca_expiry <= now else ''}"
            )
        elif due:
            named = "" if len(due) == len(each.hosts) else f" {' '.join(due)}"
            yield sanitize_line(f"{each.name}: renew with: bundlegen renew SPEC{named}")
        if built := [host for host in each.hosts if host.has_pending_renewal(until)]:
            bundles = ", ".join(dict.fromkeys(str(host.bundle) for host in built))
            names = ", ".join(truncate_list([host.host for host in built]))
            said = f"{each.name}: new certificates for {names} are in {bundles}: run it there"
            yield sanitize_line(f"{said}, then take in the receipts (bundlegen reconcile --pki)")
        if each.hosts and not each.latest_change:
            yield sanitize_line(f"{each.name}: made by bundlegen 0.1; the next build writes down what there is")


def _row(cluster: ClusterStatus, now: datetime) -> tuple[str, ...]:
    if cluster.problem:
        return (cluster.name, "damaged", *([_UNKNOWN] * 5))
    ran = f"{len(cluster.hosts_that_ran)} of {len(cluster.hosts_with_bundle)}" if cluster.latest_change else _UNKNOWN
    end, members = cluster.first_expiry, str(len(cluster.hosts))
    days = _days(end, now) if end else _UNKNOWN
    newest = cluster.latest_change or _UNKNOWN
    return (cluster.name, newest, members, ran, _day(cluster.leaf_expiry), _day(cluster.ca_expiry), days)


def _host(host: HostStatus, now: datetime) -> tuple[str, ...]:
    ran, bundle = host.ran or _UNKNOWN, host.bundle or _UNKNOWN
    return (host.host, bundle, ran, _day(host.ran_at), _day(host.first_expiry), _days(host.first_expiry, now))


def _day(moment: datetime | None) -> str:
    return format_timestamp(moment)[:10] if moment else _UNKNOWN


def _days(end: datetime, now: datetime) -> str:
    return "expired" if end <= now else str(days_left(end, now))


def _data(cluster: ClusterStatus, now: datetime, until: datetime) -> _Cluster:
    end = cluster.first_expiry
    return {
        "cluster": cluster.name,
        "problem": cluster.problem or None,
        "newestChange": cluster.latest_change or None,
        "madeAt": _moment(cluster.built_at),
        "bundles": list(cluster.hosts_with_bundle),
        "ran": list(cluster.hosts_that_ran),
        "leafExpiry": _moment(cluster.leaf_expiry),
        "caExpiry": _moment(cluster.ca_expiry),
        "daysLeft": days_left(end, now) if end else None,
        "due": cluster.is_due(until),
        "hosts": [
            _Host(**dict(each), days_left=days_left(each.first_expiry, now)).to_json_data() for each in cluster.hosts
        ],
    }


def _moment(moment: datetime | None) -> str | None:
    return format_timestamp(moment) if moment else None
