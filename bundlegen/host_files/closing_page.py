"""The page that closes a ticket: what ran where and when, with which result, and what is still open.

It is plain text, so that it can be pasted or attached. Its facts come from the store, so it does not depend on the
clock, or on the receipts that one command was given.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import chain
from pathlib import Path
from typing import Final

from jinja2 import TemplateError

from bundlegen import layout
from bundlegen.errors import BundlegenError
from bundlegen.plan.operations.narrative import render_operation_narrative
from bundlegen.record.further_steps import list_follow_up_steps
from bundlegen.record.open_steps import NO_RECEIPT_REASON, OpenSteps, check_steps
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.visit import format_step_visit
from bundlegen.status.changes import ChangeLog, HostRun
from bundlegen.steps import OperatorStep, describe_open_step
from bundlegen.store.entries import ID_LENGTH, HistoryEntry, ReceiptEntry
from bundlegen.system.files import read_small_file
from bundlegen.system.text import format_table, format_timestamp, sanitize_line

_UNKNOWN_FOLLOW_UP: Final = OperatorStep(
    "The last steps in CHANGE.md, such as the backup of the store.", where="any machine", reason=NO_RECEIPT_REASON
)
_MAX_PAGE_BYTES: Final = 64 << 20
_HEALTH_WORDS: Final = {"cluster": "healthy", "member": "serving, but not all peers", "waiting": "waiting for quorum"}


def locate_closing_page(directory: Path, cluster: str, change: str) -> tuple[Path, bytes]:
    """Return the path of a page and its present content. The usual name may be that of another cluster's page.

    Raises:
        OSError: A page cannot be read, or other files have both names.
    """
    paths = [directory / f"{cluster}{separator}{change}{layout.CLOSING_PAGE_SUFFIX}" for separator in "-_"]
    contents = {path: read_small_file(path, _MAX_PAGE_BYTES) for path in paths if os.path.lexists(path)}
    title = f"{_format_title(cluster, change)}\n".encode()
    own = (path for path, content in contents.items() if content.startswith(title))
    if (path := next(chain(own, (path for path in paths if path not in contents)), None)) is None:
        raise FileExistsError(errno.EEXIST, f"{paths[0].name} is not the page of this change")
    return path, contents.get(path, b"")


def _format_title(cluster: str, change: str) -> str:
    return sanitize_line(f"Closing report for change {change} of cluster {cluster}")


def render_closing_page(
    cluster: str,
    log: ChangeLog,
    change: HistoryEntry,
    expiry: datetime,
    record: ChangeRecord | None,
    contradiction: str,
) -> str:
    """Return the page for a change in the history.

    Args:
        cluster: The name of the cluster.
        log: Its history.
        change: The change.
        expiry: When the first certificate in its bundles expires.
        record: Its record, which adds the summary and the commands, or None if the output directory lacks it.
        contradiction: The evidence against the history, or an empty string.
    """
    hosts, ticket = log.describe_change(change).hosts, change.request.ticket
    steps = check_steps(log.history, change, change.further_steps)
    follow_up = list_follow_up_steps(record) if record else []
    steps = steps._replace(unconfirmed=(*steps.unconfirmed, *(follow_up or [_UNKNOWN_FOLLOW_UP])))
    completed = [host for host in hosts if host.state == "installed"]
    verdict = format_verdict(len(completed) == len(hosts), steps, is_contradicted=bool(contradiction))
    details = [
        ("Result", f"{verdict} {len(completed)} of {len(hosts)} hosts have completed it."),
        ("Summary", _summarize_change(record) if record else ""),
        ("Ticket", ticket.id),
        ("Reason", ticket.reason),
        ("Requested by", ticket.requester),
        ("Change window", ticket.window),
        *_describe_builds(completed),
        (
            "First certificate expiry on a host that has completed it",
            format_timestamp(expiry)[:10] if completed else "",
        ),
    ]
    open_items = [*_list_open_hosts(hosts, record), *(f"Missing {describe_open_step(step)}" for step in steps.missing)]
    open_items += [contradiction.replace("\n", " ")] if contradiction else []
    header = ("HOST", "FINISHED (UTC)", "COMMAND", "OUTCOME", "EXIT STATUS", "HEALTH", "RUN BY", "RECEIPT DIGEST")
    lines = [
        _format_title(cluster, change.name),
        "",
        *(sanitize_line(f"{label}: {value}") for label, value in details if value),
        "",
        format_table(header, [_format_run(run) for run in log.list_runs(change)]),
        "",
        "RUN BY is the user behind sudo, and - means not recorded. Root on a host can forge a receipt.",
        "",
        *(["Still open:", *(sanitize_line(f"* {item}") for item in open_items), ""] if open_items else []),
        "Confirm by hand:",
        *(
            ["* The checksum above is the one in the ticket's approval."]
            if any(host.checksums for host in completed)
            else []
        ),
        *(sanitize_line(f"* Not confirmed {describe_open_step(step)}") for step in steps.unconfirmed),
    ]
    return "\n".join(lines) + "\n"


def _describe_builds(hosts: Sequence[HostRun]) -> Iterator[tuple[str, str]]:
    """Yield a row for each build that hosts have run. Builds with the same bundles cannot be told apart."""
    names: dict[tuple[str | None, tuple[str, ...]], list[str]] = {}
    for host in hosts:
        names.setdefault((host.bundlegen, host.checksums), []).append(host.host)
    for (version, checksums), group in names.items():
        label = "Build that the hosts ran" if len(names) == 1 else f"Build that {', '.join(group)} ran"
        checksum = f", with the checksum of {layout.CHECKSUMS_FILE} {' or '.join(checksums)}" if checksums else ""
        yield label, f"bundlegen {version}{checksum}"


def format_verdict(has_all_hosts: bool, steps: OpenSteps, *, is_contradicted: bool) -> str:
    """Return the sentence that says whether a change is complete."""
    if is_contradicted:
        return "The change is NOT confirmed, because the evidence contradicts the history."
    if not has_all_hosts or steps.missing:
        return "The change is NOT complete."
    return "No receipt is missing." if steps.unconfirmed else "The change is complete."


def _format_run(run: ReceiptEntry) -> tuple[str, ...]:
    finished = format_timestamp(run.ended_at).replace("T", " ").removesuffix("Z")
    health, digest = _HEALTH_WORDS.get(run.health, run.health or "-"), run.receipt_digest[:ID_LENGTH]
    return (run.host, finished, run.verb, run.outcome, str(run.exit_code), health, run.operator or "-", digest)


def _summarize_change(record: ChangeRecord) -> str:
    """Return the first sentence of the approval summary, unless this version cannot describe the change."""
    try:
        summary = " ".join(render_operation_narrative(record).summary.replace("`", "").split())
    except (BundlegenError, TemplateError):
        return ""
    return summary.partition(". ")[0].removesuffix(".") + "."


def _find_install_command(record: ChangeRecord, host: str) -> str:
    """Return the line with which the procedure runs the bundle of a host, or an empty string if it has none."""
    commands = (
        format_step_visit(record, step, action.command)
        for step in record.procedure.required_steps
        for action in step.actions
        if step.bundle_verb == "install" and action.host == host and action.command
    )
    return next(commands, "")


def _list_open_hosts(hosts: Sequence[HostRun], record: ChangeRecord | None) -> Iterator[str]:
    for host in hosts:
        if host.state != "installed":
            item = f"{host.host}: {host.state} ({host.words})"
            command = _find_install_command(record, host.host) if record and host.state == "missing" else ""
            yield f"{item}. Its command in the procedure: {command}" if command else item
