"""The changes of a cluster and their results, as ``status`` lists them for an audit. No I/O."""

from __future__ import annotations

from collections.abc import Sequence

from pydantic import Field

from bundlegen.record.base_model import RecordModel, Timestamp
from bundlegen.record.receipts import State
from bundlegen.status.results import ChangeResult, ClusterResults, HostResult
from bundlegen.store.entries import EarlierBuild, HistoryEntry, Ticket
from bundlegen.store.history import History


class HostRun(RecordModel):
    """The result of a change on one host, and the run that shows it. Root on the host could forge its receipt."""

    host: str
    state: State
    words: str = Field(description="the state, for people")
    superseded_by: str | None = Field(
        default=None, description="the later change that did the work or removed the host"
    )
    ended_at: Timestamp | None = None
    operator: str | None = Field(default=None, description="the user behind sudo; null without one, and before 0.12")
    health: str | None = Field(default=None, description="what the install's health check found, if it was recorded")
    bundlegen: str | None = Field(default=None, description="the version that built the bundle that the host ran")
    checksums: tuple[str, ...] = Field(default=(), description="SHA-256 of SHA256SUMS in each build with that bundle")


class ChangeStatus(RecordModel):
    """A change in the history."""

    change: str
    operation: str
    built_at: Timestamp
    withdrawn: bool
    ticket: Ticket
    hosts: tuple[HostRun, ...]


def describe_changes(history: History, results: ClusterResults) -> list[ChangeStatus]:
    """Return every change, including the withdrawn ones, oldest first."""
    return [_describe_change(result, history.builds_by_number[number]) for number, result in results.changes.items()]


def _describe_change(result: ChangeResult, builds: Sequence[HistoryEntry]) -> ChangeStatus:
    change = builds[-1]
    return ChangeStatus(
        change=change.name,
        operation=change.operation,
        built_at=next(build.time for build in builds if build.id == change.id),
        withdrawn=result.change.is_withdrawn,
        ticket=change.request.ticket,
        hosts=tuple(describe_host_run(host, builds) for host in result.hosts.values()),
    )


def describe_host_run(result: HostResult, builds: Sequence[HistoryEntry]) -> HostRun:
    """Return a host's result together with the build that it ran, given all builds of the change."""
    host, run = result.host, result.run
    status = HostRun(host=host, state=result.state, words=result.words, superseded_by=result.superseded_by or None)
    if run is None:
        return status
    candidates: list[HistoryEntry | EarlierBuild] = [*builds, *builds[-1].earlier_builds]
    versions = {
        build.checksums_digest: build.bundlegen
        for build in candidates
        if host in build.hosts and build.hosts[host].payload_digest == run.payload_digest
    }
    details = {
        "ended_at": run.ended_at,
        "operator": run.operator or None,
        "health": run.health or None,
        "bundlegen": next(iter(versions.values()), None),
        "checksums": tuple(filter(None, versions)),
    }
    return status.model_copy(update=details)
