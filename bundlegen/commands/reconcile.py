"""The ``reconcile`` command."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.commands.arguments import Arguments, resolve_cluster_name
from bundlegen.commands.cluster_spec import use_cluster_spec
from bundlegen.errors import EXIT_OK, StoreError, UsageError, VerificationError
from bundlegen.forks.contradictions import find_store_contradiction
from bundlegen.host_files.closing_page import format_verdict, locate_closing_page, render_closing_page
from bundlegen.host_files.receipt_files import WRITE_BACK_HINT, FoundReceipts, read_receipts
from bundlegen.host_files.reconciliation import Evidence, Reconciliation, reconcile_with_records, reconcile_with_store
from bundlegen.host_files.restore_test_import import ImportedTest, import_restore_test
from bundlegen.output.directory import list_changes_since
from bundlegen.output.public_files import replace_public_file, write_metrics
from bundlegen.reader.attachments import open_attachments
from bundlegen.reader.change_files import load_change_files
from bundlegen.record import files, metrics
from bundlegen.record.receipts import (
    HostOutcome,
    ReconcileResult,
    RejectedReceipt,
)
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.changes import ChangeLog
from bundlegen.status.cluster_status import load_bundle_expiries
from bundlegen.steps import OpenStepOutput, convert_open_step_to_json, describe_open_step
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, ID_LENGTH
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import Remark
from bundlegen.system.text import format_table, pluralize, sanitize_line


class ReconcileOutput(TypedDict):
    """The state of each host according to the receipts. ``passedOver`` lists the files that were not used.

    For a cluster's output directory, ``change`` is the latest change, and ``earlierChanges`` has the hosts of each
    earlier change that has a receipt. ``contradictions`` describes the withdrawn or unknown changes that hosts ran.

    ``complete`` needs the receipt of every step that leaves one, so ``missingSteps`` must be empty. It says nothing
    about ``unconfirmedSteps``, such as those that are done by hand. ``closingPage`` is the file that closes the ticket,
    if the change has one and the store has receipts for it. ``closingPages`` lists it with those of the other changes
    that have got new receipts.
    """

    format: Literal[1]
    cluster: str
    change: str
    complete: bool
    hosts: list[HostOutcome]
    refused: list[RejectedReceipt]
    contradictions: list[str]
    passedOver: list[str]
    earlierChanges: dict[str, list[HostOutcome]]
    missingSteps: list[OpenStepOutput]
    unconfirmedSteps: list[OpenStepOutput]
    closingPage: str | None
    closingPages: list[str]


JsonOutput = ReconcileOutput


def run(arguments: Arguments, console: Console) -> int:
    """Report which hosts have run a change, and import the accepted receipts given a store or a specification.

    Returns:
        0 if no receipt is missing, was rejected or contradicts the history, else 6.
    """
    if arguments.specs:
        arguments = arguments._replace(change_dir=arguments.output / resolve_cluster_name(str(arguments.specs[0])))
    records = _load_records(arguments)
    cluster = records[-1].cluster if records else arguments.change_dir.name
    found = read_receipts(arguments.receipts, cluster, is_one_of_several=len(arguments.cluster_specs) > 1)
    is_one_change = arguments.change_dir.is_file() or (arguments.change_dir / layout.RECORD_JSON).exists()
    evidence = Evidence(cluster, records, found.receipts, covers_cluster=not is_one_change)
    for file in found.unused:
        console.info(f"skipped {file.name}: it {file.reason}")
    if test := _import_restore_test(found, arguments, console):
        evidence, state = test.evidence, test.state
        cluster = evidence.cluster
    else:
        with use_cluster_spec(cluster):
            state = _reconcile(evidence, arguments)
    result = state.result
    if result.other_change_count:
        console.info(_describe_skipped_receipts(cluster, state, arguments.change_dir))
    for note in state.notes:
        console.info(note)
    for contradiction in result.contradictions:
        console.warn(contradiction)
    if arguments.metrics is not None:
        write_metrics(
            arguments.metrics, metrics.render_reconcile_metrics(cluster, state.change, state.expiries, result)
        )
    pages = dict(_write_closing_pages(evidence, state, arguments, console))
    if arguments.json:
        skipped = [*(file.name for file in found.unused), *found.expected]
        console.print_json(_build_json_output(cluster, state, skipped, pages))
    else:
        if (found.expected or found.unused) and any(outcome.state == "missing" for outcome in result.hosts):
            console.info(WRITE_BACK_HINT)
        console.print_report(_format_report(cluster, state))
    return EXIT_OK if result.is_complete else VerificationError.exit_code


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
            hint="run its bundle, and import the receipt before you delete the test or build another one",
        )
    return test


def _write_closing_pages(
    evidence: Evidence, state: Reconciliation, arguments: Arguments, console: Console
) -> Iterator[tuple[str, Path]]:
    """Write the page of each change with a ticket and new receipts, and yield the change's name and the page.

    The change that is reported also gets its page if that lacks a receipt in the store. A failure to write one does
    not affect the verdict.
    """
    if state.history is None:
        return
    cluster, log, store = evidence.cluster, ChangeLog(state.history), arguments.pki / evidence.cluster
    records = {record.change_id or record.change: record for record in evidence.records}
    for change in state.history.changes:
        is_new, runs = change.number in state.updated, log.list_runs(change)
        if not (change.request.ticket.id and runs and (is_new or change.name == state.change)):
            continue
        page = _find_page_directory(cluster, arguments)
        try:
            page, existing = locate_closing_page(page, cluster, change.name)
            if is_new or any(run.receipt_digest[:ID_LENGTH].encode() not in existing for run in runs):
                expiries = load_bundle_expiries(store, state.history, change)
                expiry = min(
                    expiries[host] for host in expiries.keys() & {*change.members_by_name, *change.control_planes}
                )
                record = records.get(change.id) or records.get(change.name)
                contradiction = str(find_store_contradiction(store, state.history) or "")
                text = render_closing_page(cluster, log, change, expiry, record, contradiction)
                page.parent.mkdir(exist_ok=True)
                with replace_public_file(page) as stream:
                    stream.write(text.encode(errors="backslashreplace"))
        except (OSError, StoreError) as error:
            console.warn(f"cannot write {page}: {error.strerror if isinstance(error, OSError) else error.message}")
            continue
        if not arguments.json:
            console.info(f"attach {page} to the ticket {change.request.ticket.id}")
        yield change.name, page


def _find_page_directory(cluster: str, arguments: Arguments) -> Path:
    """Return the output directory. A change elsewhere, such as on a drive, must stay as it is."""
    path = arguments.change_dir
    return next((parent.parent for parent in (path, *path.parents[:2]) if parent.name == cluster), arguments.output)


def _load_records(arguments: Arguments) -> list[ChangeRecord]:
    """Return the change records. Given a specification, there may be none, because the store knows the changes too."""
    has_store = bool(arguments.cluster_specs) and (arguments.pki / arguments.change_dir.name).is_dir()
    if has_store and not list_changes_since(arguments.change_dir, FIRST_CHANGE_NUMBER):
        return []
    with use_cluster_spec(arguments.change_dir.parent.name), open_attachments(arguments.change_dir) as attachments:
        records = files.load_change_records(attachments.path)
        directory = attachments.path if attachments.path.is_dir() else attachments.path.parent
        # The receipts are compared only with the record, so the bundles may have been deleted.
        if not arguments.cluster_specs and os.path.lexists(directory / layout.CHECKSUMS_FILE):
            listed = load_change_files(directory)
            for name in listed.checksums:
                if os.path.lexists(directory / name) and not listed.has_valid_checksum(name):
                    raise VerificationError(f"{directory / name} {listed.describe_mismatch(name)}")
    return records


def _reconcile(evidence: Evidence, arguments: Arguments) -> Reconciliation:
    if arguments.pki_given or arguments.cluster_specs:
        cluster_output = arguments.change_dir if arguments.cluster_specs else None
        return reconcile_with_store(evidence, arguments.pki, cluster_output, clock.now())
    state = reconcile_with_records(evidence, clock.now())
    if any(file.receipt.next_keys for file in state.result.accepted):
        return replace(state, notes=("a renewal needs these receipts in the store; to import them, add --pki DIR",))
    return state


def _describe_skipped_receipts(cluster: str, state: Reconciliation, path: Path) -> str:
    count = pluralize(state.result.other_change_count, "receipt")
    message = f"skipped {count} from other changes in the cluster {cluster}"
    if path.name == state.change:
        message += f"; to include them, specify {quote_path(path.parent)} instead of {quote_path(path)}"
    return message


def _format_report(cluster: str, state: Reconciliation) -> list[str]:
    """Format a table of the hosts, the rejected receipts, and the number of hosts that have run the change."""
    result = state.result
    rows = [_format_host_row(outcome) for outcome in result.hosts]
    lines = [format_table(("HOST", "STATE", "FINISHED", "EXPIRES IN (DAYS)", "DETAILS"), rows)]
    if result.rejected:
        lines += ["", "Rejected receipts:"]
        for rejected in result.rejected:
            lines.append(Remark(sanitize_line(f"  {rejected.fault}: {rejected.receipt} {rejected.why}")))
    lines.append("")
    for name, hosts in _select_covered_changes(state).items():
        installed_count = sum(outcome.state == "installed" for outcome in hosts)
        total = f"{installed_count} of {len(hosts)} hosts have run change {name} of {cluster}."
        lines.append(sanitize_line(total))
    lines += [sanitize_line(f"Missing {describe_open_step(step)}") for step in result.open_steps.missing]
    if result.is_complete:
        lines += [sanitize_line(f"Not confirmed {describe_open_step(step)}") for step in result.open_steps.unconfirmed]
    lines.append(_format_verdict(result))
    return lines


def _select_covered_changes(state: Reconciliation) -> dict[str, tuple[HostOutcome, ...]]:
    """Return the hosts of each change that the provided receipts are about, oldest first.

    A host hands over all its receipts. Those of a change that it has since left behind say nothing about the others.
    """
    covered = {state.change: state.result.hosts}
    moved_on = {outcome.host for outcome in state.result.hosts if outcome.receipt}
    for name, hosts in reversed(list(state.result.earlier_hosts.items())):
        provided = {outcome.host for outcome in hosts if outcome.receipt}
        if len(provided) == len(hosts) or not provided <= moved_on:
            covered = {name: hosts, **covered}
        moved_on |= provided
    return covered


def _format_verdict(result: ReconcileResult) -> str:
    verdict = format_verdict(result.is_complete, result.open_steps, is_contradicted=bool(result.contradictions))
    if result.contradictions:
        return f"{verdict} See the warning above."
    if result.is_complete and result.open_steps.unconfirmed:
        return f"{verdict} Make sure that the steps above were done."
    return verdict


def _format_host_row(outcome: HostOutcome) -> tuple[str, ...]:
    finished = outcome.ended_at.strftime("%Y-%m-%d %H:%M") if outcome.ended_at else ""
    return (outcome.host, outcome.state, finished, str(outcome.days_to_first_expiry), outcome.words)


def _build_json_output(
    cluster: str, state: Reconciliation, skipped: list[str], pages: dict[str, Path]
) -> ReconcileOutput:
    result = state.result
    return {
        "format": 1,
        "cluster": cluster,
        "change": state.change,
        "complete": result.is_complete,
        "hosts": [outcome.to_json_data() for outcome in result.hosts],
        "refused": [rejected.to_json_data() for rejected in result.rejected],
        "contradictions": list(result.contradictions),
        "passedOver": skipped,
        "earlierChanges": {
            name: [outcome.to_json_data() for outcome in hosts] for name, hosts in result.earlier_hosts.items()
        },
        "missingSteps": [convert_open_step_to_json(step) for step in result.open_steps.missing],
        "unconfirmedSteps": [convert_open_step_to_json(step) for step in result.open_steps.unconfirmed],
        "closingPage": str(pages[state.change]) if state.change in pages else None,
        "closingPages": [str(page) for page in pages.values()],
    }
