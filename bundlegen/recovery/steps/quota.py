"""The steps that raise the quota of a database that is full of live data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.member import quota_bytes
from bundlegen.recovery.inputs.etcd_facts import EtcdProcess
from bundlegen.recovery.steps import builds, bundle_runs
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.store.entries import Request

_MAX_QUOTA_BYTES: Final = 8 * 1024**3
"""The largest quota that etcd suggests (etcd server/storage/quota.go, MaxQuotaBytes)."""
_NEARLY_FULL_FRACTION: Final = 0.8
"""The share of the quota from which bundlegen-health warns."""


def choose_larger_quota(runbook: Runbook, machines: Sequence[Machine]) -> int | None:
    """Return the quota to set, or None if maintenance should free enough or no change can raise it yet.

    Args:
        runbook: The steps so far.
        machines: The running members.
    """
    survey = runbook.survey
    if survey.timeline.needs_adoption or runbook.plans:
        return None
    if any(machine.open_change or runbook.list_missed_changes(machine) for machine in machines):
        return None
    quota = max((report.data.quota_bytes for report in survey.serving_reports if report.data), default=0)
    live_bytes = max((_estimate_live_bytes(report.etcd) for report in survey.serving_reports), default=0)
    if not 0 < quota < _MAX_QUOTA_BYTES or live_bytes < quota * _NEARLY_FULL_FRACTION:
        return None
    return min(2 * max(quota, live_bytes), _MAX_QUOTA_BYTES)


def _estimate_live_bytes(etcd: EtcdProcess) -> int:
    """Return the size that a compaction would leave, assuming that all versions of all keys are equally large."""
    versions = max(etcd.key_count, etcd.revision - etcd.compacted_revision, 1)
    return etcd.bytes_in_use * etcd.key_count // versions


def raise_quota(runbook: Runbook, machines: Sequence[Machine], quota: int) -> None:
    """Add the steps that give the running members a larger quota, and clear the alarm."""
    builds.prepare_spec(runbook, runbook.changes[-1].members)
    runbook.steps.append(runbook.editor.set_quota(quota_bytes(runbook.forecast.spec), quota))
    runbook.forecast.set_quota(quota)
    change = builds.build_change(runbook, "Build the change that raises the quota.", Request())
    description, options = "Restart the member with the larger quota.", []
    if len(machines) <= runbook.survey.quorum:
        description += " No member can be spared, so the cluster is down for the restart."
        options = ["--accept-downtime"]
    for machine in machines:
        bundle_runs.install(runbook, machine, change, description, *options)
    clear_alarm(runbook, machines[-1])


def clear_alarm(runbook: Runbook, machine: Machine) -> None:
    """Add the step that lets the cluster accept writes again."""
    description = "Clear the alarm. If a client keeps filling the database, stop that client."
    runbook.add_host_step(machine, description, f"{layout.ETCDCTL_COMMAND} alarm disarm", "Exit status 0.")
