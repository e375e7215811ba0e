"""The changes of a cluster and what each host did with them, according to the history alone. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import Field

from bundlegen.record.base_model import RecordModel, Timestamp
from bundlegen.record.receipts import State, classify_run
from bundlegen.store.entries import STEP_VERBS, EarlierBuild, HistoryEntry, ReceiptEntry, Ticket
from bundlegen.store.history import History
from bundlegen.store.lineage import list_payload_digests


class HostRun(RecordModel):
    """The state of a change on one host, and the run that shows it. Root on the host could forge that run's receipt."""

    host: str
    state: State
    words: str = Field(description="the state, for people")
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


class ChangeLog:
    """A history, indexed by change."""

    def __init__(self, history: History) -> None:
        self.history = history
        self._active = {change.number for change in history.changes}
        self._builds: dict[int, list[HistoryEntry]] = {}
        self._runs: dict[int, list[ReceiptEntry]] = {}
        for build in history.builds:
            self._builds.setdefault(build.number, []).append(build)
        for run in history.runs:
            for number in {run.number, *run.undone}:
                self._runs.setdefault(number, []).append(run)

    def list_changes(self) -> list[ChangeStatus]:
        """Return every change, including the withdrawn ones, oldest first."""
        return [self.describe_change(builds[-1]) for _, builds in sorted(self._builds.items())]

    def list_runs(self, change: HistoryEntry) -> Sequence[ReceiptEntry]:
        """Return the runs of the bundles of a change and its rollbacks, in order."""
        return self._runs.get(change.number, ())

    def describe_change(self, change: HistoryEntry) -> ChangeStatus:
        """Return the state of ``change``, which is its latest build."""
        # A failed attempt that was rolled back counts only on a host that has no other run.
        attempts = {run.host: run for run in self.list_runs(change) if run.verb not in STEP_VERBS}
        runs: Mapping[str, ReceiptEntry] = {**attempts, **self.history.find_last_receipts(change)}
        return ChangeStatus(
            change=change.name,
            operation=change.operation,
            built_at=next(build.time for build in self._builds[change.number] if build.id == change.id),
            withdrawn=change.number not in self._active,
            ticket=change.request.ticket,
            hosts=tuple(self._describe_run(host, runs.get(host), change) for host in change.hosts),
        )

    def _describe_run(self, host: str, run: ReceiptEntry | None, change: HistoryEntry) -> HostRun:
        if run is None:
            return HostRun(host=host, state="missing", words="no valid receipt")
        state, words = classify_run(run)
        if state == "installed" and run.payload_digest not in list_payload_digests(change):
            state, words = "missing", "ran another build of this change, and has yet to run the current bundle"
        entries = self._builds[change.number]
        candidates: list[HistoryEntry | EarlierBuild] = [*entries, *change.earlier_builds]
        builds = {
            build.checksums_digest: build.bundlegen
            for build in candidates
            if host in build.hosts and build.hosts[host].payload_digest == run.payload_digest
        }
        return HostRun(
            host=host,
            state=state,
            words=words,
            ended_at=run.ended_at,
            operator=run.operator or None,
            health=run.health or None,
            bundlegen=next(iter(builds.values()), None),
            checksums=tuple(filter(None, builds)),
        )
