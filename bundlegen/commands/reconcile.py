"""The ``reconcile`` command."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.commands.arguments import Arguments, resolve_cluster_name
from bundlegen.commands.cluster_spec import use_cluster_spec
from bundlegen.commands.reconcile_report import ReconcileOutput, Report
from bundlegen.errors import EXIT_OK, StoreError, UsageError, VerificationError
from bundlegen.forks.contradictions import find_store_contradiction
from bundlegen.host_files.change_records import load_named_records, load_stored_records
from bundlegen.host_files.closing_page import ClosingPage
from bundlegen.host_files.receipt_files import WRITE_BACK_HINT, FoundReceipts, ReceiptSearch
from bundlegen.host_files.reconciliation import Evidence, Reconciliation, reconcile_with_records, reconcile_with_store
from bundlegen.host_files.restore_test_import import ImportedTest, import_restore_test
from bundlegen.output.closing_pages import find_page_file
from bundlegen.output.public_files import write_metrics
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.cluster_status import load_bundle_expiries
from bundlegen.status.next_steps import Advisor
from bundlegen.store.backup_state import get_backup_reminder
from bundlegen.store.history import History
from bundlegen.store.history_file import load_history
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import Command, quote_path
from bundlegen.system.text import pluralize, truncate_list

JsonOutput = ReconcileOutput


def run(arguments: Arguments, console: Console) -> int:
    """Report what has become of the changes, and import the accepted receipts given a store or a specification.

    Returns:
        0 if no change that the input concerns is open, and no receipt was rejected or contradicts the history, else 6.
    """
    if arguments.specs:
        arguments = arguments._replace(change_dir=arguments.output / resolve_cluster_name(str(arguments.specs[0])))
    records = _load_records(arguments)
    cluster = records[-1].cluster if records else arguments.change_dir.name
    search = arguments.receipt_search or ReceiptSearch(arguments.receipts)
    found = search.select_receipts(cluster, is_one_of_several=len(arguments.cluster_specs) > 1)
    is_one_change = arguments.change_dir.is_file() or (arguments.change_dir / layout.RECORD_JSON).exists()
    evidence = Evidence(cluster, records, found.receipts, not is_one_change, found.checksums)
    for file in found.unused:
        console.info(f"skipped {file.name}: it {file.reason}")
    test = _import_restore_test(found, arguments, console)
    with use_cluster_spec(cluster):
        evidence, state = test or (evidence, _reconcile(evidence, arguments))
        for note in _list_notes(evidence, state, arguments.change_dir):
            console.info(note)
        for contradiction in state.contradictions:
            console.warn(contradiction)
        _report(evidence, state, found, arguments, console)
        if state.history and not state.contradictions and (reminder := get_backup_reminder(arguments.pki / cluster)):
            console.info(reminder)
    return EXIT_OK if state.is_complete else VerificationError.exit_code


def _load_records(arguments: Arguments) -> list[ChangeRecord]:
    """Return the change records. Given a specification, there may be none, because the store knows the changes too."""
    path = arguments.change_dir
    if arguments.cluster_specs:
        with use_cluster_spec(path.name):
            return load_stored_records(path, load_history(arguments.pki / path.name))
    with use_cluster_spec(path.parent.name):
        return load_named_records(path, arguments.pki, uses_store=arguments.pki_given)


def _import_restore_test(found: FoundReceipts, arguments: Arguments, console: Console) -> ImportedTest | None:
    """Import the receipts of a restore test, and return it if there are no others, so that the report is about it.

    Raises:
        UsageError: All receipts are from tests that the output directory no longer has.
    """
    if not (found.test_receipts and arguments.cluster_specs):
        return None
    test = import_restore_test(found.test_receipts, arguments.change_dir, arguments.pki, clock.now())
    if found.receipts:
        for note in test.state.notes if test else ():
            console.info(note)
        return None
    if test is None:
        raise UsageError(
            f"no receipt shows that a spare machine has run the restore test in {arguments.change_dir.parent}",
            hint="run its bundle, and import the receipt where the test was built",
        )
    return test


def _reconcile(evidence: Evidence, arguments: Arguments) -> Reconciliation:
    if arguments.pki_given or arguments.cluster_specs:
        return reconcile_with_store(evidence, arguments.pki, arguments.change_dir if arguments.cluster_specs else None)
    state = reconcile_with_records(evidence)
    if any(file.receipt.next_keys for file in state.receipts.accepted):
        return replace(state, notes=("a renewal needs these receipts in the store; to import them, add --pki DIR",))
    return state


def _list_notes(evidence: Evidence, state: Reconciliation, path: Path) -> Iterator[str]:
    """Yield what was skipped and imported, and the open changes that the report leaves out."""
    if state.receipts.unrelated:
        count = pluralize(len(state.receipts.unrelated), "receipt")
        message = f"skipped {count} from other changes in the cluster {evidence.cluster}"
        if path.name == state.main.change.name:
            message += f"; to include them, specify {quote_path(path.parent)} instead of {quote_path(path)}"
        yield message
    yield from state.notes
    others = [
        result.change.name
        for result in state.results.active
        if not result.is_complete and result.change.number not in state.concerned
    ]
    if others and state.history and evidence.covers_cluster:
        names = ", ".join(truncate_list(others))
        yield f"also open, but not among these receipts: {names}; see: {Command('status', evidence.cluster)}"


def _report(
    evidence: Evidence, state: Reconciliation, found: FoundReceipts, arguments: Arguments, console: Console
) -> None:
    """Write the metrics and the closing pages, and print the results."""
    cluster = evidence.cluster
    load_expiries = partial(_load_expiries, arguments.pki / cluster, state)
    report = Report(cluster, state, evidence.runs, load_expiries, clock.now())
    if arguments.metrics is not None:
        write_metrics(arguments.metrics, report.render_metrics())
    pages = dict(_update_closing_pages(cluster, state, state.history, arguments, console)) if state.history else {}
    if arguments.json:
        console.print_json(report.build_json([*(file.name for file in found.unused), *found.expected], pages))
        return
    is_lacking = any(host.state == "missing" for result in state.judged for host in result.hosts.values())
    if is_lacking and (found.expected or found.unused):
        console.info(WRITE_BACK_HINT)
    console.print_report([*report.format_lines()])


def _load_expiries(store: Path, state: Reconciliation, number: int) -> Mapping[str, datetime]:
    """Return when the first certificate in each bundle of a change expires."""
    entry = state.history.find_by_number(number) if state.history else None
    recorded = {host.name: host.first_expiry for host in state.records[number].hosts} if number in state.records else {}
    if state.history is None or entry is None or recorded.keys() >= entry.hosts.keys():
        return recorded
    return load_bundle_expiries(store, state.history, entry)


def _update_closing_pages(
    cluster: str, state: Reconciliation, history: History, arguments: Arguments, console: Console
) -> Iterator[tuple[int, Path]]:
    """Bring the pages of the tickets up to date, and yield the change's number and the file of each one to attach.

    A page that was moved away is written again only if its change is news. A failure does not affect the verdict.
    """
    store, directory = arguments.pki / cluster, _find_page_directory(cluster, arguments)
    contradiction = str(find_store_contradiction(store, history) or "") if state.contradictions else ""
    advisor = Advisor(cluster, state.results, history, state.records)
    for change in history.changes:
        result, is_news = state.results.changes[change.number], change.number in state.highlighted
        # A doubt about the store's latest changes does not reopen the tickets that were closed before.
        if not change.request.ticket.id or (contradiction and not is_news):
            continue
        builds = history.builds_by_number[change.number]
        page = ClosingPage(cluster, result, builds, advisor, state.records.get(change.number), contradiction)
        has_result = result.runs or any(host.is_done for host in result.hosts.values())
        try:
            file = find_page_file(directory, cluster, change.name, page.title)
            is_needed = file.content is not None or (is_news and has_result)
            if not is_needed or ((is_current := file.contains(page.list_findings())) and not is_news):
                continue
            path = file.path
            if not is_current:
                expiries = _load_expiries(store, state, change.number)
                staying = expiries.keys() - result.change.removed
                path = file.write(page.render(min(expiries[host] for host in staying or expiries)))
        except (OSError, StoreError) as error:
            reason = error.strerror if isinstance(error, OSError) else error.message
            console.warn(f"cannot write the closing page of {change.name} in {directory}: {reason}")
            continue
        if path != file.path:
            console.warn(f"kept {file.path}, which was edited or is from an earlier release, but is out of date")
        if not arguments.json:
            ticket = change.request.ticket.id
            is_closed = result.is_complete and not contradiction
            console.info(
                f"attach {path} to the ticket {ticket}"
                if is_closed
                else f"{path} shows why the ticket {ticket} is open"
            )
        yield change.number, path


def _find_page_directory(cluster: str, arguments: Arguments) -> Path:
    """Return the output directory. A change elsewhere, such as on a drive, must stay as it is."""
    path = arguments.change_dir
    return next((parent.parent for parent in (path, *path.parents[:2]) if parent.name == cluster), arguments.output)
