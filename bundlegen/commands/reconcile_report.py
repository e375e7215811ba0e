"""The report of ``reconcile``, as text, as JSON and as metrics."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.host_files.closing_page import count_hosts, format_verdict
from bundlegen.host_files.receipt_import import make_receipt_entry
from bundlegen.host_files.reconciliation import Reconciliation
from bundlegen.record import metrics
from bundlegen.record.receipts import HostOutcome, ReceiptFile, RejectedReceipt, classify_run
from bundlegen.status.next_steps import Advisor
from bundlegen.status.results import ChangeResult, HostResult
from bundlegen.steps import OpenStepOutput, convert_open_step_to_json, describe_open_step
from bundlegen.store.entries import ReceiptEntry
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import Remark, mark_command, remove_marks
from bundlegen.system.text import format_table, sanitize_line


class ReconcileOutput(TypedDict):
    """The result of each change on each host. ``passedOver`` lists the files that were not used.

    Given a specification or a cluster's output directory, ``change`` is the latest change. ``earlierChanges`` then has
    the hosts of each earlier one whose receipts or directory were provided. ``openChanges`` names those among all of
    them that lack a host or a step. ``contradictions`` describes the withdrawn or unknown changes that hosts ran.

    ``complete`` is true if the exit status is 0. It needs the receipt of every step that leaves one, so
    ``missingSteps`` must be empty. It says nothing about ``unconfirmedSteps``, such as those that are done by hand.
    ``closingPage`` is the file that closes the ticket of ``change``, if it has one and the store has receipts for it.
    ``closingPages`` lists it with the pages of the other changes whose results are new.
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
    openChanges: list[str]
    missingSteps: list[OpenStepOutput]
    unconfirmedSteps: list[OpenStepOutput]
    closingPage: str | None
    closingPages: list[str]


class Report:
    """The presentation of a reconciliation.

    Args:
        cluster: The name of the cluster.
        state: The reconciliation.
        provided: The intact receipts that the user has provided.
        load_expiries: Returns when the first certificate of each host expires, given the number of a change.
        now: The current time.
    """

    def __init__(
        self,
        cluster: str,
        state: Reconciliation,
        provided: Sequence[ReceiptFile],
        load_expiries: Callable[[int], Mapping[str, datetime]],
        now: datetime,
    ) -> None:
        self._cluster, self._state, self._load_expiries, self._now = cluster, state, cache(load_expiries), now
        self._advisor = Advisor(cluster, state.results, state.history, state.records)
        self._files = {file.receipt.receipt_digest: file for file in provided}
        # The store keeps no refusals, because they have changed nothing.
        self._refusals = {
            (file.receipt.change, file.receipt.host): file
            for file in state.receipts.accepted
            if (file.receipt.verb, file.receipt.outcome) == ("install", "refused")
        }
        stored = state.history.runs if state.history else ()
        self._known_digests = {None, *(file.file_digest for file in provided), *(run.file_digest for run in stored)}
        self._open = [result for result in state.judged if not result.is_complete]

    def format_lines(self) -> Iterator[str]:
        """Yield the results of the changes. The open ones come last, so that a success never ends a failed report."""
        state = self._state
        shown = [
            result
            for result in state.results.changes.values()
            if result in self._open or (result.is_complete and result.change.number in state.highlighted)
        ]
        shown.sort(key=lambda result: not state.is_confirmed(result))
        for index, result in enumerate(shown):
            if index:
                yield ""
            yield from self._format_change(result)
        if any(not host.is_done for result in self._open for host in result.hosts.values()):
            yield f"If one of these hosts is lost, run: {Command('diagnose', SPEC)}"

    def _format_change(self, result: ChangeResult) -> Iterator[str]:
        state, name = self._state, result.change.name
        if result is state.main or not result.is_complete:
            rows = [_format_host_row(outcome) for outcome in self._list_outcomes(result)]
            yield from (format_table(("HOST", "STATE", "FINISHED", "EXPIRES IN (DAYS)", "DETAILS"), rows), "")
        if result is state.main and state.receipts.rejected:
            yield "Rejected receipts:"
            for rejected in state.receipts.rejected:
                yield Remark(sanitize_line(f"  {rejected.fault}: {rejected.receipt} {rejected.why}"))
            yield ""
        yield sanitize_line(count_hosts(result, f"run change {name} of {self._cluster}"))
        for host in result.hosts:
            if step := self._advisor.find_next_step(result, host):
                yield sanitize_line(f"* {host}: {step.sentence} {step.command and mark_command(step.command)}".rstrip())
        steps, is_confirmed = self._advisor.list_open_steps(result), state.is_confirmed(result)
        yield from (sanitize_line(f"Missing {describe_open_step(step)}") for step in steps.missing)
        verdict = format_verdict(is_confirmed, steps, is_contradicted=bool(state.contradictions), name=name)
        if state.contradictions:
            verdict += " See the warning above."
        elif is_confirmed and steps.unconfirmed:
            yield from (sanitize_line(f"Not confirmed {describe_open_step(step)}") for step in steps.unconfirmed)
            verdict += " Make sure that the steps above were done."
        yield sanitize_line(verdict)

    def build_json(self, skipped: list[str], pages: Mapping[int, Path]) -> ReconcileOutput:
        """Return the JSON output, given the files that were not used, and the closing pages by change number."""
        state = self._state
        hosts = {
            result.change.name: [outcome.to_json_data() for outcome in self._list_outcomes(result)]
            for result in state.judged
        }
        missing = (step for result in self._open for step in self._advisor.list_open_steps(result).missing)
        return {
            "format": 1,
            "cluster": self._cluster,
            "change": state.main.change.name,
            "complete": state.is_complete,
            "hosts": hosts.pop(state.main.change.name),
            "refused": [rejected.to_json_data() for rejected in state.receipts.rejected],
            "contradictions": list(state.contradictions),
            "passedOver": skipped,
            "earlierChanges": hosts,
            "openChanges": [result.change.name for result in self._open],
            "missingSteps": [*map(convert_open_step_to_json, missing)],
            "unconfirmedSteps": [
                *map(convert_open_step_to_json, self._advisor.list_open_steps(state.main).unconfirmed)
            ],
            "closingPage": str(pages[state.number]) if state.number in pages else None,
            "closingPages": [str(page) for page in pages.values()],
        }

    def render_metrics(self) -> str:
        """Return the metrics file."""
        state, main = self._state, self._state.main
        installed = {name: host.is_done and name not in state.results.absent_hosts for name, host in main.hosts.items()}
        sample = metrics.ChangeSample(main.change.name, installed, self._load_expiries(state.number))
        completeness = {result.change.name: state.is_confirmed(result) for result in (*self._open, main)}
        return metrics.render_reconcile_metrics(self._cluster, sample, state.receipts.rejected, completeness)

    def _list_outcomes(self, result: ChangeResult) -> Iterator[HostOutcome]:
        expiries = self._load_expiries(result.change.number)
        for name in result.hosts:
            host = result.hosts[name]
            if host.state == "missing" and (refusal := self._refusals.get((result.change.name, name))):
                host = replace(host, state="failed", run=make_receipt_entry(refusal))
            file = self._files.get(host.run.receipt_digest) if host.run else None
            step = self._advisor.find_next_step(result, name)
            yield HostOutcome(
                host=name,
                state=host.state,
                receipt=file.name if file else None,
                ended_at=host.run.ended_at if host.run else None,
                words=self._describe_host(host, file),
                payload_digest=host.run.payload_digest if host.run else None,
                days_to_first_expiry=(expiries[name] - self._now).days,
                superseded_by=host.superseded_by or None,
                next_step=remove_marks(str(step)) if step else None,
            )

    def _describe_host(self, host: HostResult, file: ReceiptFile | None) -> str:
        """Return the words for a host's result, with the details that only the provided receipts have."""
        if host.run is None or host.superseded_by:
            return host.words
        words = self._describe_failure(host.run) if host.state == "failed" else host.words
        if file is None:
            words += ", according to the store"
        elif file.receipt.previous_receipt_digest not in self._known_digests:
            words += "; an earlier receipt was not provided"
        if host.later_failure:
            words += f"; a later run reported {self._describe_failure(host.later_failure)}"
        if host.state == "installed" and host.host in self._state.results.absent_hosts:
            words += "; the host was uninstalled afterward"
        return words

    def _describe_failure(self, run: ReceiptEntry) -> str:
        file = self._files.get(run.receipt_digest)
        return classify_run(file.receipt if file else run)[1]


def _format_host_row(outcome: HostOutcome) -> tuple[str, ...]:
    finished = outcome.ended_at.strftime("%Y-%m-%d %H:%M") if outcome.ended_at else ""
    return (outcome.host, outcome.state, finished, str(outcome.days_to_first_expiry), outcome.words)
