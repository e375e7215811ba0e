"""The comparison of receipts with the change records and with the store.

A receipt is evidence, whatever became of its change. Hosts keep all their receipts, so one of a withdrawn or unknown
change is a problem only while it is the last word about its host.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path

from bundlegen.errors import ConflictError, StoreError
from bundlegen.forks import contradictions
from bundlegen.forks.output_evidence import observe_change_record
from bundlegen.host_files.receipt_import import (
    import_receipts,
    keep_receipts,
    make_receipt_entry,
    make_receipt_witness,
    reinstate_changes,
)
from bundlegen.host_files.receipt_origin import find_namesake_receipts, find_superseded_receipts
from bundlegen.plan.hints import format_first_change_hint, list_cancellation_warnings
from bundlegen.record.further_steps import list_further_steps
from bundlegen.record.open_steps import OpenSteps, check_steps, find_open_steps
from bundlegen.record.receipts import (
    HostOutcome,
    ReceiptFile,
    ReconcileResult,
    RejectedReceipt,
    classify_run,
    reconcile_receipts,
    sort_receipt_files,
)
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.cluster_status import load_bundle_expiries
from bundlegen.store.entries import HistoryEntry, ReceiptEntry, StoredStep, is_no_op_run
from bundlegen.store.history import UNDONE_OUTCOMES, History
from bundlegen.store.history_file import load_history
from bundlegen.store.lineage import ChangeGraph, Relation, TracedChange, list_payload_digests
from bundlegen.store.migration import UNRECORDED_STEPS
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.store import Store
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import pluralize, sanitize_line, truncate_list


@dataclass(frozen=True)
class Evidence:
    """The files that the user has provided.

    Attributes:
        records: The change records, oldest first.
        receipts: The receipts, including the damaged ones.
        covers_cluster: Whether the user asks about the cluster's latest change, as opposed to one particular change.
    """

    cluster: str
    records: Sequence[ChangeRecord]
    receipts: Sequence[ReceiptFile | RejectedReceipt]
    covers_cluster: bool

    @cached_property
    def runs(self) -> Sequence[ReceiptFile]:
        """The intact receipts of the cluster, in the order of their runs."""
        intact = (file for file in self.receipts if isinstance(file, ReceiptFile))
        return sort_receipt_files(file for file in intact if file.receipt.cluster == self.cluster)


@dataclass(frozen=True)
class Reconciliation:
    """The state of one change.

    Attributes:
        change: Its name.
        result: The state of its hosts, and the problems.
        expiries: When the first certificate in the bundle of each host expires.
        notes: What was imported, and what was not.
        history: The history after the import, or None if no store was used.
        updated: The numbers of the changes that have got new receipts.
    """

    change: str
    result: ReconcileResult
    expiries: Mapping[str, datetime]
    notes: tuple[str, ...] = ()
    history: History | None = None
    updated: frozenset[int] = frozenset()


def reconcile_with_records(evidence: Evidence, now: datetime) -> Reconciliation:
    """Check the receipts against the change records alone, of which there must be at least one."""
    *earlier, record = evidence.records
    result = reconcile_receipts(record, evidence.receipts, now, earlier_changes=earlier)
    problems = []
    for file in _list_installed(evidence.runs):
        witness = make_receipt_witness(file.receipt)
        is_rival = witness.number == record.number and witness.name != record.change
        if is_rival or (evidence.covers_cluster and witness.number > record.number):
            problems.append(
                f"{file.receipt.host} ran {witness}, which is not among these changes. It may have been withdrawn, or "
                f"built by another copy of the store. To find out, run: {Command('reconcile', SPEC, 'RECEIPT')}"
            )
    return _describe_recorded_change(record, result._replace(contradictions=tuple(problems)))


def _describe_recorded_change(record: ChangeRecord, result: ReconcileResult) -> Reconciliation:
    """Return the state of a change according to the provided receipts alone."""
    result = result._replace(open_steps=_check_steps_of_record(record, result))
    return Reconciliation(record.change, result, _list_expiries(record))


def _check_steps_of_record(record: ChangeRecord, result: ReconcileResult) -> OpenSteps:
    """Compare the further steps of a change with the receipts that were provided and accepted."""
    files = [file for file in result.accepted if record.change in (file.receipt.change, *file.receipt.undone)]
    earlier_builds = {digest for host in record.hosts for digest in host.earlier_payload_digests}
    steps = _list_steps_of_record(record)
    runs = [make_receipt_entry(file) for file in files if any(step.where == file.receipt.host for step in steps)]
    return find_open_steps(steps, record.number, runs, earlier_builds)


def _list_steps_of_record(record: ChangeRecord) -> tuple[StoredStep, ...]:
    return list_further_steps(record) if record.procedure.steps else (UNRECORDED_STEPS,)


def reconcile_with_store(evidence: Evidence, pki: Path, cluster_output: Path | None, now: datetime) -> Reconciliation:
    """Check the receipts against the change records and the store, and import them.

    Args:
        evidence: The records and the receipts.
        pki: The directory that contains the stores.
        cluster_output: The cluster's output directory, if the user named a specification. The store then decides which
            change is the latest, and the receipts that were imported earlier count too.
        now: The current time.

    Raises:
        StoreError: The store is missing, is a merge of two histories, or lacks the change that the user asks about.
        ConflictError: A receipt has invalid values, or the cluster has no change.
    """
    path = pki / evidence.cluster
    if not load_history(path).builds or not os.path.lexists(path / STORE_JSON):
        raise _make_wrong_store_error(path, evidence.runs)
    with Store.open(pki, evidence.cluster) as store:
        graph = ChangeGraph(store.load_history())
        evidence = _reject_namesakes(graph, evidence)
        _keep_contrary_receipts(store, graph, evidence)
        result, notes = _check_and_import(store, graph, evidence, now)
        problems = [*reinstate_changes(store)]
        history = store.load_history()
    new_runs = [run for run in history.runs if not graph.history.has_receipt(run.receipt_digest)]
    updated = frozenset(number for run in new_runs for number in (run.number, *run.undone))
    graph = ChangeGraph(history)
    contradiction = contradictions.find_store_contradiction(path, history)
    if contradiction is None and cluster_output is not None:
        contradiction = contradictions.find_output_contradiction(path, history, cluster_output)
    problems += [str(contradiction)] if contradiction else _describe_attempts(graph, evidence, path)
    notes += [*_describe_stray_receipts(graph, evidence), *list_cancellation_warnings(history)]
    result = result._replace(contradictions=tuple(problems))
    if cluster_output is None:
        state = _describe_recorded_change(evidence.records[-1], result)
    elif history.latest is None:
        raise ConflictError(
            "\n".join(problems) or f"every change in {path} was withdrawn",
            hint="" if problems else format_first_change_hint(),
        )
    else:
        state = _describe_latest_change(path, graph, evidence, result, now)
    return replace(state, notes=tuple(notes), history=history, updated=updated)


def _reject_namesakes(graph: ChangeGraph, evidence: Evidence) -> Evidence:
    """Return the evidence with a rejection in place of each receipt from another cluster with the same name."""
    namesakes = find_namesake_receipts(graph, evidence.runs)
    if not namesakes:
        return evidence
    receipts = [
        _make_namesake_rejection(file) if isinstance(file, ReceiptFile) and file.file_digest in namesakes else file
        for file in evidence.receipts
    ]
    return replace(evidence, receipts=receipts)


def _make_namesake_rejection(file: ReceiptFile) -> RejectedReceipt:
    receipt = file.receipt
    why = (
        f"is from {receipt.host} at {receipt.address}, which the store has never had as a host, so it probably belongs "
        f"to another cluster named {receipt.cluster}; if a colleague has added that host, get their store first"
    )
    return RejectedReceipt(receipt=file.name, fault="foreign", why=why)


def _keep_contrary_receipts(store: Store, graph: ChangeGraph, evidence: Evidence) -> None:
    """Save the receipts that the history cannot take. Raise StoreError if it cannot judge the change at all."""
    is_merged = graph.find_fork() is not None
    superseded = find_superseded_receipts(graph, evidence.runs)
    runs = [file for file in evidence.runs if file.file_digest not in superseded]
    keep_receipts(store, (file for file in runs if is_merged or _find_change(graph, file) is None))
    lacks_change = (
        not evidence.covers_cluster and graph.compare(observe_change_record(evidence.records[-1])).is_contrary
    )
    if is_merged or lacks_change:
        contradiction = contradictions.find_divergence(store.path, graph.history)
        if contradiction is not None:
            raise contradiction.to_error()
        raise _make_wrong_store_error(store.path, [file for file in evidence.runs if not _find_change(graph, file)])


def _check_and_import(
    store: Store, graph: ChangeGraph, evidence: Evidence, now: datetime
) -> tuple[ReconcileResult, list[str]]:
    """Import the receipts of the history's changes. Those of a bundle that a record describes must agree with it."""
    runs = evidence.runs
    changes = {file.file_digest: change for file in runs if (change := _find_change(graph, file))}
    recorded = {digest for record in evidence.records for digest in observe_change_record(record).payload_digests}
    unrecorded = [file for file in runs if file.receipt.payload_digest not in recorded]
    # A host that still has another bundle of the same name as a record's is reported with a rejected receipt.
    suspects = {
        file.file_digest for file in _list_installed(runs) if not _is_latest_build(changes.get(file.file_digest), file)
    }
    names = {record.change for record in evidence.records}
    namesakes = {file.file_digest for file in unrecorded if file.receipt.change in names}
    result = _check_against_records(evidence, now, {}, namesakes - suspects)

    # Any receipt of such a host can show that it has moved on.
    stray_hosts = {file.receipt.host for file in runs if not graph.is_active(changes.get(file.file_digest))}
    selected = {file.file_digest for file in result.accepted} | namesakes
    selected |= {file.file_digest for file in unrecorded if evidence.covers_cluster or file.receipt.host in stray_hosts}
    known = [
        (file, changes[file.file_digest])
        for file in runs
        if file.file_digest in selected and file.file_digest in changes
    ]
    imported = import_receipts(store, graph.history, known)
    if imported.refusals:
        result = _check_against_records(evidence, now, imported.refusals, namesakes - suspects)
        refused = (file for file in unrecorded if file.file_digest in imported.refusals)
        rejected = (
            RejectedReceipt(receipt=file.name, fault="altered", why=imported.refusals[file.file_digest])
            for file in refused
        )
        result = result._replace(rejected=tuple(dict.fromkeys((*result.rejected, *rejected))))
    known_note = f"; the store already had {imported.known_count}" if imported.known_count else ""
    notes = [*imported.notes, f"imported {pluralize(imported.imported_count, 'new receipt')}{known_note}"]
    return result._replace(other_change_count=sum(file.file_digest not in selected for file in unrecorded)), notes


def _check_against_records(
    evidence: Evidence, now: datetime, refusals: Mapping[str, str], unrelated: set[str]
) -> ReconcileResult:
    if evidence.records:
        *earlier, record = evidence.records
        return reconcile_receipts(record, evidence.receipts, now, refusals, earlier, unrelated)
    rejected = [file for file in evidence.receipts if isinstance(file, RejectedReceipt)]
    rejected += [
        RejectedReceipt(receipt=file.name, fault="foreign", why=f"belongs to cluster {file.receipt.cluster}")
        for file in evidence.receipts
        if isinstance(file, ReceiptFile) and file.receipt.cluster != evidence.cluster
    ]
    return ReconcileResult((), tuple(rejected))


def _describe_latest_change(
    store: Path, graph: ChangeGraph, evidence: Evidence, result: ReconcileResult, now: datetime
) -> Reconciliation:
    """Return the state of the history's latest change, whose record may be on a colleague's workstation."""
    change = graph.active[-1]
    outcomes = dict(result.earlier_hosts)
    if evidence.records:
        outcomes[evidence.records[-1].change] = result.hosts
    own_outcomes = outcomes.pop(change.entry.name, ())
    record = next((item for item in evidence.records if change.is_shown_by(observe_change_record(item))), None)
    expiries = _list_expiries(record) if record else load_bundle_expiries(store, graph.history, change.entry)
    provided = {outcome.host: outcome for outcome in own_outcomes if outcome.receipt and record}
    accepted = {file.receipt.receipt_digest for file in result.accepted}
    stored = graph.history.find_last_receipts(change.entry)
    hosts = tuple(
        provided[host]
        if host in provided and (host not in stored or stored[host].receipt_digest in accepted)
        else _describe_stored_receipt(host, stored.get(host), change.entry, (expiry - now).days)
        for host, expiry in expiries.items()
    )
    earlier = {
        name: _add_stored_receipts(graph.history, name, items)
        for name, items in outcomes.items()
        if any(outcome.receipt for outcome in items)
    }
    steps = _list_steps_of_record(record) if record else change.entry.further_steps
    open_steps = check_steps(graph.history, change.entry, steps)
    result = result._replace(hosts=hosts, earlier_hosts=earlier, open_steps=open_steps)
    return Reconciliation(change.entry.name, result, expiries)


def _add_stored_receipts(history: History, name: str, outcomes: tuple[HostOutcome, ...]) -> tuple[HostOutcome, ...]:
    """Complete the states of an earlier change from the store, for the hosts whose receipts were not provided."""
    change = next((entry for entry in history.changes if entry.name == name), None)
    if change is None:
        return outcomes
    stored = history.find_last_receipts(change)
    return tuple(
        item
        if item.receipt
        else _describe_stored_receipt(item.host, stored.get(item.host), change, item.days_to_first_expiry)
        for item in outcomes
    )


def _describe_stored_receipt(host: str, receipt: ReceiptEntry | None, change: HistoryEntry, days: int) -> HostOutcome:
    if receipt is None:
        return HostOutcome(host=host, state="missing", words="no valid receipt", days_to_first_expiry=days)
    state, words = classify_run(receipt)
    if state == "installed" and receipt.payload_digest not in list_payload_digests(change):
        state, words = "missing", "ran another build of this change, and has yet to run the current bundle"
    return HostOutcome(
        host=host,
        state=state,
        ended_at=receipt.ended_at,
        words=f"{words}, according to the store",
        payload_digest=receipt.payload_digest,
        days_to_first_expiry=days,
    )


def _describe_attempts(graph: ChangeGraph, evidence: Evidence, store: Path) -> Iterator[str]:
    """Yield a problem for each host that was last given a bundle that is newer than the history, and did not run it."""
    runs = evidence.runs
    superseded = find_superseded_receipts(graph, runs)
    for _, receipt, digest in {file.receipt.host: file for file in runs}.values():
        witness = make_receipt_witness(receipt)
        is_newer = graph.compare(witness) is Relation.AHEAD and digest not in superseded
        if is_newer and is_no_op_run(receipt.verb, receipt.outcome):
            yield (
                f"{store} is out of date: {receipt.host} was given {witness}, although it has not installed it. Pull "
                "or copy the store that built it. If that change was discarded, leave its receipts out"
            )


def _describe_stray_receipts(graph: ChangeGraph, evidence: Evidence) -> Iterator[str]:
    """Yield a note for each change that has receipts, but is not an active change of the history."""
    hosts: dict[str, dict[str, None]] = {}
    runs = evidence.runs
    superseded = find_superseded_receipts(graph, runs)
    for file in runs:
        change = _find_change(graph, file)
        if graph.is_active(change):
            continue
        state = "was withdrawn" if change else "is not in the history"
        if file.file_digest in superseded:
            state = "is from an earlier store"
        hosts.setdefault(f"{make_receipt_witness(file.receipt)}, which {state}", {})[file.receipt.host] = None
    for subject, names in hosts.items():
        yield sanitize_line(f"there are receipts from {', '.join(truncate_list(list(names)))} for {subject}")


def _list_installed(runs: Sequence[ReceiptFile]) -> list[ReceiptFile]:
    """Return the last receipt that changed each host, unless it is that of a rollback."""
    last = {file.receipt.host: file for file in runs if not is_no_op_run(file.receipt.verb, file.receipt.outcome)}
    return [file for file in last.values() if file.receipt.outcome not in UNDONE_OUTCOMES]


def _find_change(graph: ChangeGraph, file: ReceiptFile) -> TracedChange | None:
    return graph.find_change(make_receipt_witness(file.receipt))


def _is_latest_build(change: TracedChange | None, file: ReceiptFile) -> bool:
    bundle = None if change is None else change.entry.hosts.get(file.receipt.host)
    return bundle is not None and bundle.payload_digest == file.receipt.payload_digest


def _list_expiries(record: ChangeRecord) -> dict[str, datetime]:
    return {host.name: host.first_expiry for host in record.hosts}


def _make_wrong_store_error(store: Path, runs: Sequence[ReceiptFile]) -> StoreError:
    if not os.path.lexists(store / STORE_JSON):
        return StoreError(f"there is no store in {store}", hint="use --pki to select the directory that contains it")
    subject = f"the {runs[0].receipt.change} bundle that {runs[0].receipt.host} ran" if runs else "this change"
    return StoreError(
        f"{store} has no record of {subject}",
        hint=f"pull the store that built the change, or select it with --pki; or first run: {Command('build', SPEC)}",
    )
