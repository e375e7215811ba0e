"""The comparison of receipts with the change records and with the store.

A receipt is evidence, whatever became of its change. Hosts keep all their receipts, so one of a withdrawn or unknown
change is a problem only while it is the last word about its host.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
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
from bundlegen.record.receipts import CheckedReceipts, ReceiptFile, RejectedReceipt, check_receipts, sort_receipt_files
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.outlines import outline_history, outline_record
from bundlegen.status.results import ChangeResult, ClusterResults, judge_changes, judge_history
from bundlegen.store.entries import StoredStep, is_no_op_run
from bundlegen.store.history import UNDONE_OUTCOMES, History
from bundlegen.store.history_file import load_history
from bundlegen.store.lineage import ChangeGraph, Relation, TracedChange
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
        carried_checksums: The checksums of the SHA256SUMS files that came with the receipts.
    """

    cluster: str
    records: Sequence[ChangeRecord]
    receipts: Sequence[ReceiptFile | RejectedReceipt]
    covers_cluster: bool
    carried_checksums: frozenset[str] = frozenset()

    @cached_property
    def runs(self) -> Sequence[ReceiptFile]:
        """The intact receipts of the cluster, in the order of their runs."""
        intact = (file for file in self.receipts if isinstance(file, ReceiptFile))
        return sort_receipt_files(file for file in intact if file.receipt.cluster == self.cluster)


@dataclass(frozen=True)
class Reconciliation:
    """What the evidence shows.

    Attributes:
        results: The results of all changes that are known.
        number: The number of the main change: the latest one, or the one that the user has named.
        concerned: The numbers of the changes that the evidence concerns, including the main one.
        highlighted: The numbers of those that are news to the user, or whose directories came with the receipts.
        records: The change records that are at hand, by the number of the change.
        receipts: The provided receipts.
        contradictions: What the receipts prove against the store, each with the remedy.
        notes: What was imported, and what was not.
        history: The history after the import, or None if the results are from the records alone.
    """

    results: ClusterResults
    number: int
    concerned: frozenset[int]
    highlighted: frozenset[int]
    records: Mapping[int, ChangeRecord]
    receipts: CheckedReceipts
    contradictions: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    history: History | None = None

    @property
    def main(self) -> ChangeResult:
        """The result of the main change."""
        return self.results.changes[self.number]

    @property
    def judged(self) -> list[ChangeResult]:
        """The results of the changes that the evidence concerns, oldest first."""
        return [self.results.changes[number] for number in sorted(self.concerned)]

    def is_confirmed(self, result: ChangeResult) -> bool:
        """Return whether a change is complete beyond doubt. A rejected receipt counts against the main change."""
        is_doubtful = self.contradictions or (self.receipts.rejected and result is self.main)
        return result.is_complete and not is_doubtful

    @property
    def is_complete(self) -> bool:
        """Whether every change that the evidence concerns is confirmed."""
        return all(map(self.is_confirmed, self.judged))


def reconcile_with_records(evidence: Evidence) -> Reconciliation:
    """Check the receipts against the change records alone, of which there must be at least one."""
    record = evidence.records[-1]
    problems = []
    for file in _list_installed(evidence.runs):
        witness = make_receipt_witness(file.receipt)
        is_rival = witness.number == record.number and witness.name != record.change
        if is_rival or (evidence.covers_cluster and witness.number > record.number):
            problems.append(
                f"{file.receipt.host} ran {witness}, which is not among these changes. It may have been withdrawn, or "
                f"built by another copy of the store. To find out, run: {Command('reconcile', SPEC, 'RECEIPT')}"
            )
    state = _judge_records(evidence, check_receipts(evidence.cluster, evidence.records, evidence.receipts))
    return replace(state, contradictions=tuple(problems))


def _judge_records(evidence: Evidence, checked: CheckedReceipts) -> Reconciliation:
    """Return the results according to the provided receipts alone."""
    records = {record.number: record for record in evidence.records}
    # The receipt of a later change cannot be checked, but it shows that its host refuses the earlier bundles.
    later = (file for file in checked.unrelated if make_receipt_witness(file.receipt).number > max(records))
    runs = [make_receipt_entry(file) for file in sort_receipt_files((*checked.accepted, *later))]
    outlines = [outline_record(record, _list_steps_of_record(record)) for record in records.values()]
    concerned = frozenset({max(records), *(run.number for run in runs if run.number in records)})
    return Reconciliation(judge_changes(outlines, runs), max(records), concerned, concerned, records, checked)


def _list_steps_of_record(record: ChangeRecord) -> tuple[StoredStep, ...]:
    return list_further_steps(record) if record.procedure.steps else (UNRECORDED_STEPS,)


def reconcile_with_store(evidence: Evidence, pki: Path, cluster_output: Path | None) -> Reconciliation:
    """Check the receipts against the change records and the store, import them, and judge by all that it then has.

    Args:
        evidence: The records and the receipts.
        pki: The directory that contains the stores.
        cluster_output: The cluster's output directory, if the user named a specification. The store then decides which
            change is the latest.

    Raises:
        StoreError: The store is missing, is a merge of two histories, or lacks the change that the user asks about.
        ConflictError: A receipt has invalid values, or the cluster has no change.
    """
    path = pki / evidence.cluster
    if not load_history(path).builds or not os.path.lexists(path / STORE_JSON):
        raise _make_wrong_store_error(path, evidence.runs)
    with Store.open(pki, evidence.cluster) as store:
        before = store.load_history()
        graph = ChangeGraph(before)
        evidence = _reject_namesakes(graph, evidence)
        _keep_contrary_receipts(store, graph, evidence)
        checked, notes = _check_and_import(store, graph, evidence)
        problems = [*reinstate_changes(store)]
        history = store.load_history()
    graph = ChangeGraph(history)
    contradiction = contradictions.find_store_contradiction(path, history)
    if contradiction is None and cluster_output is not None:
        contradiction = contradictions.find_output_contradiction(path, history, cluster_output)
    problems += [str(contradiction)] if contradiction else _describe_attempts(graph, evidence, path)
    notes += [*_describe_stray_receipts(graph, evidence), *list_cancellation_warnings(history)]
    if cluster_output is not None and history.latest is None:
        raise ConflictError(
            "\n".join(problems) or f"every change in {path} was withdrawn",
            hint="" if problems else format_first_change_hint(),
        )
    records = {record.number: record for record in evidence.records if graph.find_change(observe_change_record(record))}
    number = history.changes[-1].number if cluster_output else evidence.records[-1].number
    if cluster_output is None and number not in records:
        # The change is from the store that this one has replaced.
        return replace(_judge_records(evidence, checked), contradictions=tuple(problems), notes=tuple(notes))
    results = _judge_stored_changes(history, records)
    with_receipts, carried = _list_concerned_changes(graph, evidence) if evidence.covers_cluster else ((), ())
    return Reconciliation(
        results=results,
        number=number,
        concerned=frozenset({number, *with_receipts, *carried}),
        highlighted=frozenset({number, *carried, *_list_updated_changes(before, history, results)}),
        records=records,
        receipts=checked,
        contradictions=tuple(problems),
        notes=tuple(notes),
        history=history,
    )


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


def _check_and_import(store: Store, graph: ChangeGraph, evidence: Evidence) -> tuple[CheckedReceipts, list[str]]:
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
    checked = check_receipts(evidence.cluster, evidence.records, evidence.receipts, namesakes - suspects)

    # Any receipt of such a host can show that it has moved on.
    stray_hosts = {file.receipt.host for file in runs if not graph.is_active(changes.get(file.file_digest))}
    selected = {file.file_digest for file in checked.accepted} | namesakes
    selected |= {file.file_digest for file in unrecorded if evidence.covers_cluster or file.receipt.host in stray_hosts}
    known = [file for file in runs if file.file_digest in selected and file.file_digest in changes]
    imported = import_receipts(store, graph.history, ((file, changes[file.file_digest]) for file in known))
    refused = (
        RejectedReceipt(receipt=file.name, fault="altered", why=imported.refusals[file.file_digest])
        for file in known
        if file.file_digest in imported.refusals
    )
    known_note = f"; the store already had {imported.known_count}" if imported.known_count else ""
    notes = [*imported.notes, f"imported {pluralize(imported.imported_count, 'new receipt')}{known_note}"]
    checked = CheckedReceipts(
        accepted=tuple(file for file in checked.accepted if file.file_digest not in imported.refusals),
        rejected=(*checked.rejected, *refused),
        unrelated=tuple(file for file in unrecorded if file.file_digest not in selected),
    )
    return checked, notes


def _judge_stored_changes(history: History, records: Mapping[int, ChangeRecord]) -> ClusterResults:
    """Return the results according to the store. A record adds the steps that an earlier release did not store."""
    outlines = [
        replace(outline, steps=_list_steps_of_record(records[outline.number]))
        if UNRECORDED_STEPS in outline.steps and outline.number in records
        else outline
        for outline in outline_history(history)
    ]
    return judge_changes(outlines, history.runs)


def _list_concerned_changes(graph: ChangeGraph, evidence: Evidence) -> tuple[frozenset[int], frozenset[int]]:
    """Return the numbers of the active changes with a provided receipt, and of those with a provided directory."""
    with_receipts = (_find_change(graph, file) for file in evidence.runs)
    with_directory = (
        change
        for change in graph.active
        if any(build.checksums_digest in evidence.carried_checksums for build in change.builds)
    )
    return (
        frozenset(change.entry.number for change in with_receipts if change and graph.is_active(change)),
        frozenset(change.entry.number for change in with_directory),
    )


def _list_updated_changes(before: History, history: History, results: ClusterResults) -> frozenset[int]:
    """Return the numbers of the changes that have new runs, or that a new run has superseded on a host."""
    if len(history.entries) == len(before.entries):
        return frozenset()
    earlier = judge_history(before).changes
    return frozenset(
        number
        for number, result in results.changes.items()
        if len(result.runs) != len(earlier[number].runs)
        or result.is_complete != earlier[number].is_complete
        or any(host.state != earlier[number].hosts[name].state for name, host in result.hosts.items())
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


def _make_wrong_store_error(store: Path, runs: Sequence[ReceiptFile]) -> StoreError:
    if not os.path.lexists(store / STORE_JSON):
        return StoreError(f"there is no store in {store}", hint="use --pki to select the directory that contains it")
    subject = f"the {runs[0].receipt.change} bundle that {runs[0].receipt.host} ran" if runs else "this change"
    return StoreError(
        f"{store} has no record of {subject}",
        hint=f"pull the store that built the change, or select it with --pki; or first run: {Command('build', SPEC)}",
    )
