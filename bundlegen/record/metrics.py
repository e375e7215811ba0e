"""Prometheus metrics of ``reconcile`` and ``status``, for node-exporter's textfile collector.

The two commands use different metric names, because the collector rejects a series that appears in two files.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import NamedTuple, TypeAlias

from bundlegen.record.receipts import Fault, RejectedReceipt
from bundlegen.record.status import ClusterStatus

_FAULTS: tuple[Fault, ...] = ("unreadable", "altered", "foreign", "replayed")
Metric: TypeAlias = tuple[str, str, list[tuple[dict[str, str], int]]]
"""The name of a gauge, its help text, and its samples as (labels, value)."""


class ChangeSample(NamedTuple):
    """What ``reconcile`` has found out about a change.

    Attributes:
        installed: Whether each host has the change, or a later one in its place.
        expiries: When the first certificate in the bundle of each host expires.
    """

    name: str
    installed: Mapping[str, bool]
    expiries: Mapping[str, datetime]


def render_reconcile_metrics(
    cluster: str, change: ChangeSample, rejected: Iterable[RejectedReceipt], completeness: Mapping[str, bool]
) -> str:
    """Render the metrics file of ``reconcile``.

    Expiries are timestamps instead of remaining days, so that the file stays correct as it ages.

    Args:
        cluster: The name of the cluster.
        change: The latest change, or the one that the user has named.
        rejected: The rejected receipts.
        completeness: Whether that change and each earlier open one is complete, by name.
    """
    faults = [rejection.fault for rejection in rejected]
    labels = {"cluster": cluster, "change": change.name}
    return _render_metrics(
        (
            "bundlegen_host_installed",
            "Whether the host's receipts show that it has this change, or a later one in its place.",
            [({**labels, "host": host}, int(is_installed)) for host, is_installed in change.installed.items()],
        ),
        (
            "bundlegen_certificate_not_after_seconds",
            "Earliest expiry of the host's certificates, in Unix time.",
            [({**labels, "host": host}, int(expiry.timestamp())) for host, expiry in change.expiries.items()],
        ),
        (
            "bundlegen_receipts_refused",
            "Number of rejected receipts, by fault.",
            [({**labels, "fault": fault}, faults.count(fault)) for fault in _FAULTS],
        ),
        (
            "bundlegen_change_complete",
            "Whether this change is done on every host and no receipt was rejected.",
            [({**labels, "change": name}, int(is_complete)) for name, is_complete in completeness.items()],
        ),
    )


def render_status_metrics(clusters: Iterable[ClusterStatus]) -> str:
    """Render the metrics file of ``status``. An unreadable cluster appears only in ``bundlegen_store_readable``."""
    clusters = tuple(clusters)
    readable = tuple(cluster for cluster in clusters if not cluster.problem)
    with_changes = tuple(cluster for cluster in readable if cluster.latest_change_number)
    return _render_metrics(
        (
            "bundlegen_store_readable",
            "Whether the cluster's store could be read.",
            [({"cluster": cluster.name}, int(not cluster.problem)) for cluster in clusters],
        ),
        (
            "bundlegen_store_certificate_not_after_seconds",
            "Earliest expiry of the host's installed certificates (without receipts: the latest issued), in Unix time.",
            [
                ({"cluster": cluster.name, "host": host.host}, int(host.first_expiry.timestamp()))
                for cluster in readable
                for host in cluster.hosts
            ],
        ),
        (
            "bundlegen_store_ca_not_after_seconds",
            "Expiry of the cluster's CA certificate, in Unix time.",
            [
                ({"cluster": cluster.name}, int(cluster.ca_expiry.timestamp()))
                for cluster in readable
                if cluster.ca_expiry
            ],
        ),
        (
            "bundlegen_store_newest_change",
            "Sequence number of the cluster's latest change.",
            [({"cluster": cluster.name}, cluster.latest_change_number) for cluster in with_changes],
        ),
        (
            "bundlegen_store_newest_change_bundles",
            "Number of hosts that have a bundle in the latest change.",
            [({"cluster": cluster.name}, len(cluster.hosts_with_bundle)) for cluster in with_changes],
        ),
        (
            "bundlegen_store_newest_change_ran",
            "Number of hosts that have run the latest change, according to the imported receipts.",
            [({"cluster": cluster.name}, len(cluster.hosts_that_completed)) for cluster in with_changes],
        ),
        (
            "bundlegen_store_missing_steps",
            "Number of steps after the bundles that would have left a receipt, and have none.",
            [({"cluster": cluster.name}, len(cluster.open_steps.missing)) for cluster in with_changes],
        ),
        (
            "bundlegen_store_unmet_preconditions",
            "Number of earlier changes that a built change needs, and that hosts lack according to the receipts.",
            [({"cluster": cluster.name}, len(cluster.unmet_preconditions)) for cluster in with_changes],
        ),
        (
            "bundlegen_store_restore_proven_seconds",
            "When the most recent restore test passed, in Unix time. The label has the SHA-256 of its snapshot.",
            [
                ({"cluster": cluster.name, "snapshot": proof.snapshot}, int(proof.proven_at.timestamp()))
                for cluster in readable
                if (proof := cluster.restore_proof)
            ],
        ),
        (
            "bundlegen_store_missing_files",
            "Number of keys, certificates and other files that the history needs, and that the store lacks.",
            [({"cluster": cluster.name}, len(cluster.missing_files)) for cluster in with_changes],
        ),
    )


def _render_metrics(*metrics: Metric) -> str:
    """Render gauges in the Prometheus text format, omitting those without samples."""
    lines: list[str] = []
    for name, help_text, samples in metrics:
        if samples:
            lines += [f"# HELP {name} {help_text}", f"# TYPE {name} gauge"]
            lines += (_format_sample(name, labels, value) for labels, value in samples)
    return "\n".join(lines) + "\n"


def _format_sample(name: str, labels: dict[str, str], value: int) -> str:
    label_list = ",".join(f'{label}="{_escape_label_value(text)}"' for label, text in labels.items())
    return f"{name}{{{label_list}}} {value}"


def _escape_label_value(text: str) -> str:
    # A cluster name comes from a directory name, which may not be valid UTF-8.
    return (
        text.encode("utf-8", "backslashreplace").decode().replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    )
