"""The page that closes a ticket: what ran where and when, with which result, and what is still open. No I/O.

It is plain text, so that it can be pasted or attached. Its facts come from the store, so it does not depend on the
clock, or on the receipts that one command was given.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Final

from jinja2 import TemplateError

from bundlegen import layout
from bundlegen.errors import BundlegenError
from bundlegen.plan.operations.narrative import render_operation_narrative
from bundlegen.record.further_steps import list_follow_up_steps
from bundlegen.record.open_steps import NO_RECEIPT_REASON, OpenSteps
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.changes import HostRun, describe_host_run
from bundlegen.status.next_steps import Advisor
from bundlegen.status.results import ChangeResult
from bundlegen.steps import OperatorStep, describe_open_step
from bundlegen.store.entries import ID_LENGTH, HistoryEntry, ReceiptEntry
from bundlegen.system.prose import remove_marks
from bundlegen.system.text import format_table, format_timestamp, sanitize_line

_UNKNOWN_FOLLOW_UP: Final = OperatorStep(
    "The last steps in CHANGE.md, such as the backup of the store.", where="any machine", reason=NO_RECEIPT_REASON
)
_HEALTH_WORDS: Final = {"cluster": "healthy", "member": "serving, but not all peers", "waiting": "waiting for quorum"}
_RUN_COLUMNS: Final = (
    "HOST",
    "FINISHED (UTC)",
    "COMMAND",
    "OUTCOME",
    "EXIT STATUS",
    "HEALTH",
    "RUN BY",
    "RECEIPT DIGEST",
)


@dataclass(frozen=True)
class ClosingPage:
    """The page for a change in the history.

    Attributes:
        builds: The builds of the change, oldest first.
        record: Its record, which adds the summary and the last steps, or None if the output directory lacks it.
        contradiction: The evidence against the history, or an empty string.
    """

    cluster: str
    result: ChangeResult
    builds: Sequence[HistoryEntry]
    advisor: Advisor
    record: ChangeRecord | None
    contradiction: str

    @property
    def title(self) -> str:
        """The first line."""
        return sanitize_line(f"Closing report for change {self.result.change.name} of cluster {self.cluster}")

    def list_findings(self) -> list[str]:
        """Return the statements without which a page is out of date."""
        digests = (run.receipt_digest[:ID_LENGTH] for run in self.result.runs)
        return [*map(_format_line, (self._result_line, *self._superseded_items, *self._open_items)), *digests]

    def render(self, expiry: datetime) -> str:
        """Return the text, given when the first of etcd's certificates in the change expires."""
        ticket = self.builds[-1].request.ticket
        completed = [
            describe_host_run(host, self.builds) for host in self.result.hosts.values() if host.state == "installed"
        ]
        details = [
            ("Summary", _summarize_change(self.record) if self.record else ""),
            ("Ticket", ticket.id),
            ("Reason", ticket.reason),
            ("Requested by", ticket.requester),
            ("Change window", ticket.window),
            *_describe_builds(completed),
            (
                "First expiry of the etcd certificates in this change",
                format_timestamp(expiry)[:10] if completed else "",
            ),
        ]
        confirmations = [f"Not confirmed {describe_open_step(step)}" for step in self._steps.unconfirmed]
        if any(host.checksums for host in completed):
            confirmations.insert(0, "The checksum above is the one in the ticket's approval.")
        lines = [
            self.title,
            "",
            _format_line(self._result_line),
            *(_format_line(f"{label}: {value}") for label, value in details if value),
            "",
            format_table(_RUN_COLUMNS, [_format_run(run) for run in self.result.runs]),
            "",
            "RUN BY is the user behind sudo, and - means not recorded. Root on a host can forge a receipt.",
            *_format_list("Closed by a later change:", self._superseded_items),
            *_format_list("Still open:", self._open_items),
            *_format_list("Confirm by hand:", confirmations),
        ]
        return "\n".join(lines) + "\n"

    @cached_property
    def _steps(self) -> OpenSteps:
        steps = self.advisor.list_open_steps(self.result)
        follow_up = list_follow_up_steps(self.record) if self.record else []
        return steps._replace(unconfirmed=(*steps.unconfirmed, *(follow_up or [_UNKNOWN_FOLLOW_UP])))

    @property
    def _result_line(self) -> str:
        verdict = format_verdict(self.result.is_complete, self._steps, is_contradicted=bool(self.contradiction))
        return f"Result: {verdict} {count_hosts(self.result, 'completed it')}"

    @property
    def _superseded_items(self) -> list[str]:
        return [
            f"{host.host}: {host.state} ({host.words})" for host in self.result.hosts.values() if host.superseded_by
        ]

    @cached_property
    def _open_items(self) -> list[str]:
        items = [
            f"{host.host}: {host.state} ({host.words}). {self.advisor.find_next_step(self.result, host.host)}"
            for host in self.result.hosts.values()
            if not host.is_done
        ]
        items += (f"Missing {describe_open_step(step)}" for step in self._steps.missing)
        return [*items, self.contradiction.replace("\n", " ")] if self.contradiction else items


def format_verdict(is_complete: bool, steps: OpenSteps, *, is_contradicted: bool, name: str = "") -> str:
    """Return the sentence that says whether a change is complete. ``name`` is needed unless a title gives it."""
    subject = f"The change {name}".rstrip()
    if is_contradicted:
        return f"{subject} is NOT confirmed, because the evidence contradicts the history."
    if not is_complete:
        return f"{subject} is NOT complete."
    if steps.unconfirmed:
        return f"No receipt is missing for {name}." if name else "No receipt is missing."
    return f"{subject} is complete."


def count_hosts(result: ChangeResult, action: str) -> str:
    """Return the sentence that says how many hosts have done ``action``, and how many are superseded."""
    states = [host.state for host in result.hosts.values()]
    sentence = f"{states.count('installed')} of {len(states)} hosts have {action}"
    if "superseded" in states:
        sentence += f", and a later change has superseded it on {states.count('superseded')}"
    return f"{sentence}."


def _format_line(text: str) -> str:
    return sanitize_line(remove_marks(text))


def _format_list(heading: str, items: Sequence[str]) -> list[str]:
    return ["", heading, *(_format_line(f"* {item}") for item in items)] if items else []


def _describe_builds(hosts: Sequence[HostRun]) -> Iterator[tuple[str, str]]:
    """Yield a row for each build that hosts have run. Builds with the same bundles cannot be told apart."""
    names: dict[tuple[str | None, tuple[str, ...]], list[str]] = {}
    for host in hosts:
        names.setdefault((host.bundlegen, host.checksums), []).append(host.host)
    for (version, checksums), group in names.items():
        label = "Build that the hosts ran" if len(names) == 1 else f"Build that {', '.join(group)} ran"
        checksum = f", with the checksum of {layout.CHECKSUMS_FILE} {' or '.join(checksums)}" if checksums else ""
        yield label, f"bundlegen {version}{checksum}"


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
