"""What has become of each change on each host. No I/O.

``reconcile``, ``status`` and the closing page only present what :func:`judge_changes` returns.

A result is about the past. A later change, a removal or an uninstall does not make a success untrue, and only the
change's own rollback does. What a host has *now* is another question, which ``History`` answers for the planner from
the same selection of runs (``find_deciding_runs``).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from bundlegen.record.open_steps import OpenSteps, find_open_steps
from bundlegen.record.receipts import DONE_STATES, State, classify_run
from bundlegen.status.outlines import ChangeOutline, outline_history
from bundlegen.store.entries import STEP_VERBS, ReceiptEntry
from bundlegen.store.history import UNDONE_OUTCOMES, History, find_deciding_runs
from bundlegen.store.receipt_order import order_receipts


@dataclass(frozen=True)
class HostResult:
    """What has become of a change on one host.

    Attributes:
        words: The state, for people.
        run: The run that shows the state or, if the host is superseded, its last attempt.
        later_failure: A later run of the same bundle that has failed, and has left the host as it was.
        superseded_by: The name of the later change that has done the work or has removed the host.
        is_removed: Whether a later change has removed the host from the cluster.
    """

    host: str
    state: State
    words: str
    run: ReceiptEntry | None = None
    later_failure: ReceiptEntry | None = None
    superseded_by: str = ""
    is_removed: bool = False

    @property
    def is_done(self) -> bool:
        """Whether nothing is left to install on the host."""
        return self.state in DONE_STATES


@dataclass(frozen=True, eq=False)
class ChangeResult:
    """What has become of a change.

    Attributes:
        hosts: The result on each host with a bundle, in the order of the procedure.
        runs: The runs of its bundles and its rollbacks, in order.
        open_steps: The required steps besides the installs that no receipt confirms.
    """

    change: ChangeOutline
    hosts: Mapping[str, HostResult]
    runs: Sequence[ReceiptEntry]
    open_steps: OpenSteps

    @property
    def is_complete(self) -> bool:
        """Whether every host is done, and no step that leaves a receipt is missing."""
        return all(host.is_done for host in self.hosts.values()) and not self.open_steps.missing


@dataclass(frozen=True)
class ClusterResults:
    """The results of a cluster's changes.

    Attributes:
        changes: The result of each change by its number, oldest first. The withdrawn ones are included.
        newest_runs: For each host, the run that has installed all or part of the newest change that it still has.
        absent_hosts: The hosts that were uninstalled, or that have rolled back their replacement.
    """

    changes: Mapping[int, ChangeResult]
    newest_runs: Mapping[str, ReceiptEntry]
    absent_hosts: frozenset[str]

    @property
    def active(self) -> list[ChangeResult]:
        """The results of the changes that have not been withdrawn, oldest first."""
        return [result for result in self.changes.values() if not result.change.is_withdrawn]


@dataclass
class _LaterWork:
    """The name of the nearest later change that has been completed for each host, by what it has done.

    Attributes:
        installed: It has installed the host's certificates, and the host has accepted its predecessors.
        configured: It has also brought the host's settings and versions up to date.
        continued: It was installed on the same machine, with no replacement in between.
        removed: It has removed the host from the cluster.
    """

    installed: dict[str, str] = field(default_factory=dict)
    configured: dict[str, str] = field(default_factory=dict)
    continued: dict[str, str] = field(default_factory=dict)
    removed: dict[str, str] = field(default_factory=dict)

    def add_change(self, change: ChangeOutline, hosts: Iterable[HostResult], previous: ChangeOutline | None) -> None:
        """Record what a change has done. Changes are added newest first."""
        runs = {host.host: host.run for host in hosts if host.run and host.state == "installed"}
        for host, run in runs.items():
            self.installed[host] = self.continued[host] = change.name
            if change.installs_configuration(host) if run.is_configured is None else run.is_configured:
                self.configured[host] = change.name
        for host in filter(change.sets_up, change.digests):
            self.continued.pop(host, None)
        # A restore runs only after all previous members have stopped. A control plane leaves without a bundle.
        removes_all = change.remover in runs or (change.operation == "restore" and runs)
        leaving = {host for host in change.removed if removes_all or host in runs}
        if previous and runs:
            leaving |= previous.control_planes - change.control_planes
        self.removed |= dict.fromkeys(leaving, change.name)

    def find_successor(self, change: ChangeOutline, host: str) -> str:
        """Return the later change that has done the work of ``change`` on a host, or an empty string."""
        if host == change.remover:
            # A new machine knows nothing of the members that the previous one was to remove.
            removals = [self.removed.get(member, "") for member in sorted(change.removed)]
            return self.continued.get(host) or (removals[0] if removals and all(removals) else "")
        return (self.configured if change.edits_configuration(host) else self.installed).get(host, "")


def judge_history(history: History) -> ClusterResults:
    """Return the results according to a history and the receipts that were imported into it."""
    return judge_changes(outline_history(history), history.runs)


def judge_changes(changes: Sequence[ChangeOutline], runs: Sequence[ReceiptEntry]) -> ClusterResults:
    """Return the result of each change on each of its hosts.

    Args:
        changes: The changes, oldest first.
        runs: The runs on all hosts, in order. Those of other changes show only that a host has moved on.
    """
    evidence = [(number, run) for run in runs for number in _list_affected_changes(run)]
    deciding = find_deciding_runs(evidence)
    runs_by_change: dict[int, list[ReceiptEntry]] = {}
    for number, run in evidence:
        runs_by_change.setdefault(number, []).append(run)
    active = [change for change in changes if not change.is_withdrawn]
    predecessors = dict(zip(active[1:], active, strict=False))
    active_numbers = {change.number for change in active}
    step_runs = [(number, run) for number, run in evidence if run.verb in STEP_VERBS and number in active_numbers]

    results, later = {}, _LaterWork()
    for change in reversed(changes):
        own_runs = runs_by_change.get(change.number, [])
        attempts = {run.host: run for run in own_runs if run.verb not in STEP_VERBS}
        last_runs = deciding.get(change.number, {})
        hosts = {host: _judge_host(change, host, last_runs.get(host), attempts.get(host)) for host in change.digests}
        if not change.is_withdrawn:
            hosts = {host: _apply_later_work(change, result, later) for host, result in hosts.items()}
            later.add_change(change, hosts.values(), predecessors.get(change))
        results[change.number] = ChangeResult(change, hosts, own_runs, _judge_steps(change, hosts, own_runs, step_runs))
    return _locate_hosts(dict(reversed(results.items())), runs)


def _list_affected_changes(run: ReceiptEntry) -> tuple[int, ...]:
    """Return the changes whose result a run can decide. A removal lists the changes that it deletes, too."""
    if run.verb == "uninstall":
        return ()
    return run.undone if run.verb == "rollback" and run.undone else (run.number,)


def _judge_host(change: ChangeOutline, host: str, run: ReceiptEntry | None, attempt: ReceiptEntry | None) -> HostResult:
    """Return the result of a host's own runs.

    Args:
        change: The change.
        host: The name of the host.
        run: The last run that has installed all or part of the change, or rolled it back.
        attempt: The last run of any kind, which counts only if the change was never installed.
    """
    run = run or attempt
    if run is None:
        return HostResult(host, "missing", "no valid receipt")
    state, words = classify_run(run)
    if state == "installed" and run.payload_digest not in change.digests[host]:
        state, words = "missing", "ran another build of this change, and has yet to run the current bundle"
    has_failed_since = state == "installed" and attempt is not None and attempt.exit_code != 0
    return HostResult(host, state, words, run, later_failure=attempt if has_failed_since else None)


def _apply_later_work(change: ChangeOutline, result: HostResult, later: _LaterWork) -> HostResult:
    """Return a host's result, which is superseded if it is not a success and a later change has closed it."""
    removal = later.removed.get(result.host, "")
    successor = later.find_successor(change, result.host)
    if result.is_done or not (removal or successor):
        return replace(result, is_removed=bool(removal))
    words = f"{removal} has removed this host" if removal else f"{successor} has done this work"
    return replace(
        result, state="superseded", words=words, superseded_by=removal or successor, is_removed=bool(removal)
    )


def _judge_steps(
    change: ChangeOutline,
    hosts: Mapping[str, HostResult],
    own_runs: Sequence[ReceiptEntry],
    step_runs: Iterable[tuple[int, ReceiptEntry]],
) -> OpenSteps:
    """Compare the steps besides the installs with the runs of the change, and with the steps of later changes."""
    steps = [step for step in change.steps if not (step.verb and step.where in hosts and hosts[step.where].is_removed)]
    if not any(step.verb for step in steps):
        return find_open_steps(steps, change.number, (), ())
    # The steps of a build that was replaced do not count.
    runs = [run for run in own_runs if run.verb == "rollback" or run.payload_digest in change.digests.get(run.host, ())]
    runs += (run for number, run in step_runs if number > change.number)
    ordered = order_receipts(runs, ReceiptEntry.get_chain_link)
    return find_open_steps(steps, change.number, ordered, change.earlier_digests)


def _locate_hosts(changes: Mapping[int, ChangeResult], runs: Sequence[ReceiptEntry]) -> ClusterResults:
    """Complete the results with where each host stands now, which decides what it can run next."""
    present = find_deciding_runs((number, run) for run in runs for number in {run.number, *run.undone})
    newest_runs: dict[str, ReceiptEntry] = {}
    absent_hosts: set[str] = set()
    for number, last_runs in sorted(present.items()):
        for host, run in last_runs.items():
            is_setup = number in changes and changes[number].change.sets_up(host)
            if run.verb == "uninstall" or (run.outcome in UNDONE_OUTCOMES and is_setup):
                absent_hosts.add(host)
            elif run.outcome not in UNDONE_OUTCOMES and run.number == number:
                newest_runs[host] = run
                absent_hosts.discard(host)
    return ClusterResults(changes, newest_runs, frozenset(absent_hosts))
