"""The ``reconcile`` command."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.cluster_spec import use_cluster_spec
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.host_files.receipt_import import import_receipts, read_receipts
from bundlegen.record import files, metrics
from bundlegen.record.receipts import (
    HostOutcome,
    ReconcileResult,
    RejectedReceipt,
    reconcile_receipts,
)
from bundlegen.record.schema import ChangeRecord
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import quote_path
from bundlegen.system.text import format_table, pluralize, sanitize_line


class ReconcileOutput(TypedDict):
    """The state of each host according to the receipts. ``passedOver`` lists the files that were not used.

    For a cluster's output directory, ``change`` is the latest change, and ``earlierChanges`` has the hosts of each
    earlier change that has a receipt.
    """

    format: Literal[1]
    cluster: str
    change: str
    complete: bool
    hosts: list[HostOutcome]
    refused: list[RejectedReceipt]
    passedOver: list[str]
    earlierChanges: dict[str, list[HostOutcome]]


JsonOutput = ReconcileOutput


def run(arguments: Arguments, console: Console) -> int:
    """Report which hosts have run a change, and import the accepted receipts given a store or a specification.

    Returns:
        0 if every host has run the change and no receipt was rejected, else 6.
    """
    with use_cluster_spec(arguments.change_dir.parent.name):
        *earlier, change = files.load_change_records(arguments.change_dir)
    receipt_files, unused = read_receipts(arguments.receipts)
    result = reconcile_receipts(change, receipt_files, clock.now(), earlier_changes=earlier)
    if result.other_change_count:
        console.info(_describe_skipped_receipts(change, result, arguments.change_dir))
    for file in unused:
        console.info(f"skipped {file.name}: it {file.reason}")
    _write_metrics(change, result, arguments)
    if arguments.pki_given or arguments.cluster_specs:
        changes = [*result.earlier_hosts, change.change]
        with use_cluster_spec(change.cluster):
            imported = import_receipts(arguments.pki, change.cluster, changes, result.accepted)
        if imported.warning:
            console.warn(imported.warning)
        if imported.refusals:
            result = reconcile_receipts(change, receipt_files, clock.now(), imported.refusals, earlier)
            _write_metrics(change, result, arguments)
        for note in imported.notes:
            console.info(note)
        known_count = len(result.accepted) - imported.imported_count
        known_note = f"; the store already had {known_count}" if known_count else ""
        console.info(f"imported {pluralize(imported.imported_count, 'new receipt')}{known_note}")
    elif any(file.receipt.next_keys for file in result.accepted):
        console.info("the receipts contain the hosts' next keys; to verify and import them, add --pki DIR")
    if arguments.json:
        console.print_json(_build_json_output(change, result, [file.name for file in unused]))
    else:
        console.print_result(_format_report(change, result))
    return EXIT_OK if result.is_complete else VerificationError.exit_code


def _describe_skipped_receipts(change: ChangeRecord, result: ReconcileResult, path: Path) -> str:
    count = pluralize(result.other_change_count, "receipt")
    message = f"skipped {count} from other changes in the cluster {change.cluster}"
    if path.name == change.change:
        message += f"; to include them, specify {quote_path(path.parent)} instead of {quote_path(path)}"
    return message


def _write_metrics(change: ChangeRecord, result: ReconcileResult, arguments: Arguments) -> None:
    if arguments.metrics is not None:
        files.write_metrics(arguments.metrics, metrics.render_reconcile_metrics(change, result))


def _format_report(change: ChangeRecord, result: ReconcileResult) -> str:
    """Format a table of the hosts, the rejected receipts, and the number of hosts that have run the change."""
    rows = [_format_host_row(outcome) for outcome in result.hosts]
    lines = [format_table(("HOST", "STATE", "FINISHED", "EXPIRES IN (DAYS)", "DETAILS"), rows)]
    if result.rejected:
        lines += ["", "Rejected receipts:"]
        for rejected in result.rejected:
            lines.append(sanitize_line(f"  {rejected.fault}: {rejected.receipt} {rejected.why}"))
    lines.append("")
    for name, hosts in {**result.earlier_hosts, change.change: result.hosts}.items():
        installed_count = sum(outcome.state == "installed" for outcome in hosts)
        total = f"{installed_count} of {len(hosts)} hosts have run change {name} of {change.cluster}."
        lines.append(sanitize_line(total))
    return "\n".join(lines)


def _format_host_row(outcome: HostOutcome) -> tuple[str, ...]:
    finished = outcome.ended_at.strftime("%Y-%m-%d %H:%M") if outcome.ended_at else ""
    return (outcome.host, outcome.state, finished, str(outcome.days_to_first_expiry), outcome.words)


def _build_json_output(change: ChangeRecord, result: ReconcileResult, skipped: list[str]) -> ReconcileOutput:
    return {
        "format": 1,
        "cluster": change.cluster,
        "change": change.change,
        "complete": result.is_complete,
        "hosts": [outcome.to_json_data() for outcome in result.hosts],
        "refused": [rejected.to_json_data() for rejected in result.rejected],
        "passedOver": skipped,
        "earlierChanges": {
            name: [outcome.to_json_data() for outcome in hosts] for name, hosts in result.earlier_hosts.items()
        },
    }
