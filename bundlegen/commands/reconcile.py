"""``bundlegen reconcile``: which host has run what, by the receipts."""

from __future__ import annotations

from typing import Literal

from typing_extensions import TypedDict

from bundlegen.change.receipt_import import import_receipts
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.record import files, metrics
from bundlegen.record.receipts import (
    MAX_RECEIPT_BYTES,
    HostOutcome,
    ReconcileResult,
    RejectedReceipt,
    reconcile_receipts,
)
from bundlegen.record.schema import ChangeRecord
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.text import format_table, pluralize, sanitize_line


class Answer(TypedDict):
    """Which host has run the change, by its receipts; ``passedOver``: files that are none."""

    format: Literal[1]
    cluster: str
    change: str
    complete: bool
    hosts: list[HostOutcome]
    refused: list[RejectedReceipt]
    passedOver: list[str]


def run(arguments: Arguments, console: Console) -> int:
    """Say which host has run the change, by the receipts; 0 if all have. With --pki, the store takes in the receipts
    that count."""
    change = files.load_change_record(arguments.change_dir)
    found = reconcile_receipts(change, files.read_receipt_files(arguments.receipts, MAX_RECEIPT_BYTES), clock.now())
    if found.other_change_count:
        console.info(
            f"passed over {pluralize(found.other_change_count, 'receipt')} of other changes of {change.cluster}"
        )
    for name in found.non_receipt_files:
        console.info(f"{name} is no receipt, and is passed over")
    if arguments.metrics is not None:
        files.write_metrics(arguments.metrics, metrics.render_reconcile_metrics(change, found))
    if arguments.pki_given:
        taken = import_receipts(arguments.pki, change.cluster, change.change, found.accepted)
        if taken.warning:
            console.warn(taken.warning)
        console.info(
            f"{taken.imported_count} of {len(found.accepted)} receipts are new to the store, which has them all now"
        )
    if arguments.json:
        console.print_json(_data(change, found))
    else:
        console.print_result(_text(change, found))
    return EXIT_OK if found.is_complete else VerificationError.exit_code


def _text(change: ChangeRecord, found: ReconcileResult) -> str:
    rows = [_row(each) for each in found.hosts]
    lines = [format_table(("HOST", "STATE", "ENDED", "DAYS LEFT", "WHAT THE RECEIPT SAYS"), rows)]
    if found.rejected:
        lines += ["", "Receipts that do not count:"]
        lines += [sanitize_line(f"  {each.fault}: {each.receipt} {each.why}") for each in found.rejected]
    done = sum(each.state == "installed" for each in found.hosts)
    lines += [
        "",
        sanitize_line(f"{done} of {len(found.hosts)} hosts run the change {change.change} of {change.cluster}."),
    ]
    return "\n".join(lines)


def _row(outcome: HostOutcome) -> tuple[str, ...]:
    ended = outcome.ended_at.strftime("%Y-%m-%d %H:%M") if outcome.ended_at else ""
    days = str(outcome.days_to_first_expiry)
    return (outcome.host, outcome.state, ended, days, outcome.words)


def _data(change: ChangeRecord, found: ReconcileResult) -> Answer:
    return {
        "format": 1,
        "cluster": change.cluster,
        "change": change.change,
        "complete": found.is_complete,
        "hosts": [each.to_json_data() for each in found.hosts],
        "refused": [each.to_json_data() for each in found.rejected],
        "passedOver": list(found.non_receipt_files),
    }
