"""The ``reconcile`` command."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.cluster_spec import use_cluster_spec
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.host_files.closing_page import format_verdict, render_closing_page
from bundlegen.host_files.receipt_files import WRITE_BACK_HINT, FoundReceipts, read_receipts
from bundlegen.host_files.reconciliation import Evidence, Reconciliation, reconcile_with_records, reconcile_with_store
from bundlegen.host_files.restore_test_import import ImportedTest, import_restore_test
from bundlegen.output.directory import list_changes_since
from bundlegen.output.public_files import replace_public_file, write_metrics
from bundlegen.record import files, metrics
from bundlegen.record.open_steps import OpenStep, describe_open_step
from bundlegen.record.receipts import (
    HostOutcome,
    ReconcileResult,
    RejectedReceipt,
)
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import FIRST_CHANGE_NUMBER
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import Remark
from bundlegen.system.text import format_table, pluralize, sanitize_line


class ReconcileOutput(TypedDict):
    """The state of each host according to the receipts. ``passedOver`` lists the files that were not used.

    For a cluster's output directory, ``change`` is the latest change, and ``earlierChanges`` has the hosts of each
    earlier change that has a receipt. ``contradictions`` describes the withdrawn or unknown changes that hosts ran.

    ``complete`` needs the receipt of every step that leaves one, so ``missingSteps`` must be empty. It says nothing
    about ``unconfirmedSteps``, such as those that are done by hand. ``closingPage`` is the file that closes the ticket,
    if the change has one.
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
    missingSteps: list[OpenStep]
    unconfirmedSteps: list[OpenStep]
    closingPage: str | None


JsonOutput = ReconcileOutput


def run(arguments: Arguments, console: Console) -> int:
    """Report which hosts have run a change, and import the accepted receipts given a store or a specification.

    Returns:
        0 if no receipt is missing, was rejected or contradicts the history, else 6.
    """
    records = _load_records(arguments)
    cluster = records[-1].cluster if records else arguments.change_dir.name
    found = read_receipts(arguments.receipts, cluster)
    is_one_change = arguments.change_dir.is_file() or (arguments.change_dir / layout.RECORD_JSON).exists()
    evidence = Evidence(cluster, records, found.receipts, covers_cluster=not is_one_change)
    for file in found.unused:
        console.info(f"skipped {file.name}: it {file.reason}")
    directory = arguments.change_dir
    if test := _import_restore_test(found, arguments, console):
        directory, evidence, state = test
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
    page = _write_closing_page(evidence, state, directory, console)
    if arguments.json:
        skipped = [*(file.name for file in found.unused), *found.expected]
        console.print_json(_build_json_output(cluster, state, skipped, page))
    else:
        if (found.expected or found.unused) and any(outcome.state == "missing" for outcome in result.hosts):
            console.info(WRITE_BACK_HINT)
        if page is not None:
            console.info(f"attach {page} to the ticket {state.ticket.id}")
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


def _write_closing_page(evidence: Evidence, state: Reconciliation, path: Path, console: Console) -> Path | None:
    """Write the page of a change with a ticket next to its ZIP file. A failure does not affect the verdict."""
    if not state.ticket.id:
        return None
    directory = path / state.change if evidence.covers_cluster else path.parent if path.is_file() else path
    state = replace(state, sums=state.sums or file_sha256(directory / layout.CHECKSUMS_FILE))
    # A change elsewhere, such as an unpacked ZIP file, must stay as it is.
    is_in_output = directory.parts[-2:] == (evidence.cluster, state.change) and directory.parents[1].is_dir()
    name = f"{evidence.cluster}-{state.change}{layout.CLOSING_PAGE_SUFFIX}"
    page = directory.parents[1] / name if is_in_output else directory.resolve().parent / name
    try:
        with replace_public_file(page) as stream:
            stream.write(render_closing_page(evidence.cluster, state).encode(errors="backslashreplace"))
    except OSError as error:
        console.warn(f"cannot write {page}: {error.strerror}")
        return None
    return page


def _load_records(arguments: Arguments) -> list[ChangeRecord]:
    """Return the change records. Given a specification, there may be none, because the store knows the changes too."""
    has_store = bool(arguments.cluster_specs) and (arguments.pki / arguments.change_dir.name).is_dir()
    if has_store and not list_changes_since(arguments.change_dir, FIRST_CHANGE_NUMBER):
        return []
    with use_cluster_spec(arguments.change_dir.parent.name):
        return files.load_change_records(arguments.change_dir)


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
    if result.contradictions:
        return f"{format_verdict(result)} See the warning above."
    if result.is_complete and result.open_steps.unconfirmed:
        return f"{format_verdict(result)} Make sure that the steps above were done."
    return format_verdict(result)


def _format_host_row(outcome: HostOutcome) -> tuple[str, ...]:
    finished = outcome.ended_at.strftime("%Y-%m-%d %H:%M") if outcome.ended_at else ""
    return (outcome.host, outcome.state, finished, str(outcome.days_to_first_expiry), outcome.words)


def _build_json_output(cluster: str, state: Reconciliation, skipped: list[str], page: Path | None) -> ReconcileOutput:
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
        "missingSteps": [step.to_json_data() for step in result.open_steps.missing],
        "unconfirmedSteps": [step.to_json_data() for step in result.open_steps.unconfirmed],
        "closingPage": None if page is None else str(page),
    }
