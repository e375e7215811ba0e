"""The answers of ``reconcile`` and ``status`` as node-exporter's textfile collector reads them. Pure.

The names of the two differ: the collector takes no metric from two files with the same labels.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from bundlegen.record.receipts import ReconcileResult
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.status import ClusterStatus

_FAULTS = ("unreadable", "altered", "foreign", "replayed")
Metric: TypeAlias = tuple[str, str, list[tuple[dict[str, str], int]]]
"""Its name, what it means, and each value with its labels."""


def render_reconcile_metrics(change: ChangeRecord, found: ReconcileResult) -> str:
    """The text file: times and not days, so that it stays true as it grows old."""
    common = {"cluster": change.cluster, "change": change.change}
    return _text(
        (
            "bundlegen_host_installed",
            "Whether the newest receipt says that the host runs this change.",
            [({**common, "host": each.host}, int(each.state == "installed")) for each in found.hosts],
        ),
        (
            "bundlegen_certificate_not_after_seconds",
            "When the first certificate of the host expires.",
            [({**common, "host": host.name}, int(host.first_expiry.timestamp())) for host in change.hosts],
        ),
        (
            "bundlegen_receipts_refused",
            "Receipts that do not count, by what is wrong with them.",
            [({**common, "fault": fault}, sum(each.fault == fault for each in found.rejected)) for fault in _FAULTS],
        ),
        (
            "bundlegen_change_complete",
            "Whether every host runs this change and no receipt was refused.",
            [(common, int(found.is_complete))],
        ),
    )


def render_status_metrics(clusters: Iterable[ClusterStatus]) -> str:
    """The text file of ``status``. What is not known of a cluster has no line, but for that it is not known."""
    clusters = tuple(clusters)
    known = tuple(cluster for cluster in clusters if not cluster.problem)
    changed = tuple(cluster for cluster in known if cluster.latest_change_number)
    return _text(
        (
            "bundlegen_store_readable",
            "Whether the store of the cluster could be read.",
            [({"cluster": each.name}, int(not each.problem)) for each in clusters],
        ),
        (
            "bundlegen_store_certificate_not_after_seconds",
            "When the first certificate of the host expires, of those that it is known to have, or was made last.",
            [
                ({"cluster": each.name, "host": host.host}, int(host.first_expiry.timestamp()))
                for each in known
                for host in each.hosts
            ],
        ),
        (
            "bundlegen_store_ca_not_after_seconds",
            "When the CA of the cluster expires.",
            [({"cluster": each.name}, int(each.ca_expiry.timestamp())) for each in known if each.ca_expiry],
        ),
        (
            "bundlegen_store_newest_change",
            "The number of the newest change of the cluster.",
            [({"cluster": each.name}, each.latest_change_number) for each in changed],
        ),
        (
            "bundlegen_store_newest_change_bundles",
            "How many hosts have a bundle of the newest change.",
            [({"cluster": each.name}, len(each.hosts_with_bundle)) for each in changed],
        ),
        (
            "bundlegen_store_newest_change_ran",
            "How many of them have run it, by the receipts that the store has taken in.",
            [({"cluster": each.name}, len(each.hosts_that_ran)) for each in changed],
        ),
    )


def _text(*metrics: Metric) -> str:
    """Each metric, unless it has no value."""
    lines: list[str] = []
    for name, words, values in metrics:
        if values:
            lines += [f"# HELP {name} {words}", f"# TYPE {name} gauge"]
            lines += (_line(name, labels, value) for labels, value in values)
    return "\n".join(lines) + "\n"


def _line(name: str, labels: dict[str, str], value: int) -> str:
    inside = ",".join(f'{label}="{_escaped(text)}"' for label, text in labels.items())
    return f"{name}{{{inside}}} {value}"


def _escaped(text: str) -> str:
    # A folder's name is bytes, of which some need not be text.
    return (
        text.encode("utf-8", "backslashreplace").decode().replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    )
