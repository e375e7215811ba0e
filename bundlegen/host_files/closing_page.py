"""The page that closes a ticket: what ran where and when, with which result, and what is still open. No I/O.

It is plain text, so that it can be pasted or attached. It does not depend on the clock.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from jinja2 import TemplateError

from bundlegen import layout
from bundlegen.errors import BundlegenError
from bundlegen.host_files.reconciliation import Reconciliation
from bundlegen.plan.operations.narrative import render_operation_narrative
from bundlegen.record.open_steps import NO_RECEIPT_REASON, OpenStep, describe_open_step, list_follow_up_steps
from bundlegen.record.receipts import ReconcileResult
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.visit import format_step_visit, name_drive_directory
from bundlegen.store.entries import ID_LENGTH, ReceiptEntry
from bundlegen.system.text import format_table, format_timestamp, sanitize_line

_UNKNOWN_FOLLOW_UP: Final = OpenStep(
    where="any machine",
    description="The last steps in CHANGE.md, such as the backup of the store.",
    reason=NO_RECEIPT_REASON,
    command=None,
)


def render_closing_page(cluster: str, state: Reconciliation) -> str:
    """Return the page for the change that ``state`` describes."""
    record, ticket, steps = state.record, state.ticket, state.result.open_steps
    follow_up = list_follow_up_steps(record) if record else []
    unconfirmed = (*steps.unconfirmed, *(follow_up or [_UNKNOWN_FOLLOW_UP]))
    result = state.result._replace(open_steps=steps._replace(unconfirmed=unconfirmed))
    completed = sum(outcome.state == "installed" for outcome in result.hosts)
    details = {
        "Result": f"{format_verdict(result)} {completed} of {len(result.hosts)} hosts have completed it.",
        "Summary": _summarize_change(record) if record else "",
        "Ticket": ticket.id,
        "Reason": ticket.reason,
        "Requested by": ticket.requester,
        "Change window": ticket.window,
        f"Checksum of {layout.CHECKSUMS_FILE}, as in the approval": state.sums,
    }
    open_items = [sanitize_line(f"* {item}") for item in _list_open_items(result, record)]
    header = ("HOST", "FINISHED (UTC)", "COMMAND", "OUTCOME", "EXIT STATUS", "RECEIPT DIGEST")
    lines = [
        sanitize_line(f"Closing report for change {state.change} of cluster {cluster}"),
        "",
        *(sanitize_line(f"{label}: {value}") for label, value in details.items() if value),
        "",
        format_table(header, [_format_run(run) for run in state.runs]) if state.runs else "No run has a receipt.",
        "",
        *(["Still open:", *open_items, ""] if open_items else []),
        "Confirm by hand:",
        *(sanitize_line(f"* Not confirmed {describe_open_step(step)}") for step in unconfirmed),
    ]
    return "\n".join(lines) + "\n"


def format_verdict(result: ReconcileResult) -> str:
    """Return the sentence that says whether a change is complete."""
    if result.contradictions:
        return "The change is NOT confirmed, because the evidence contradicts the history."
    if not result.is_complete:
        return "The change is NOT complete."
    return "No receipt is missing." if result.open_steps.unconfirmed else "The change is complete."


def _format_run(run: ReceiptEntry) -> tuple[str, ...]:
    finished = format_timestamp(run.ended_at).replace("T", " ").removesuffix("Z")
    return (run.host, finished, run.verb, run.outcome, str(run.exit_code), run.receipt_digest[:ID_LENGTH])


def _summarize_change(record: ChangeRecord) -> str:
    """Return the first sentence of the approval summary, unless this version cannot describe the change."""
    try:
        summary = " ".join(render_operation_narrative(record).summary.replace("`", "").split())
    except (BundlegenError, TemplateError):
        return ""
    return summary.partition(". ")[0].removesuffix(".") + "."


def _find_install_command(record: ChangeRecord, host: str) -> str:
    """Return the line with which the procedure runs the bundle of a host, or an empty string if it has none."""
    directory = name_drive_directory(record.cluster, record.change)
    commands = (
        format_step_visit(step, action.command, directory)
        for step in record.procedure.required_steps
        for action in step.actions
        if step.bundle_verb == "install" and action.host == host and action.command
    )
    return next(commands, "")


def _list_open_items(result: ReconcileResult, record: ChangeRecord | None) -> Iterator[str]:
    for host in result.hosts:
        if host.state != "installed":
            item = f"{host.host}: {host.state} ({host.words})"
            command = _find_install_command(record, host.host) if record and host.state == "missing" else ""
            yield f"{item}. Its command in the procedure: {command}" if command else item
    yield from (f"Missing {describe_open_step(step)}" for step in result.open_steps.missing)
    yield from (f"Rejected: {receipt.receipt} {receipt.why}" for receipt in result.rejected)
    yield from (contradiction.replace("\n", " ") for contradiction in result.contradictions)
