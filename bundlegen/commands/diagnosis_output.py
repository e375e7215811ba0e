"""A diagnosis as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC
from typing import Literal

from typing_extensions import TypedDict

from bundlegen.commands.recovery_visits import list_visits
from bundlegen.recovery.result import KnownLoss, Loss, MachineRow, NoLoss, Outcome, Overview, Recovery, Strategy
from bundlegen.recovery.sentences import merge_sentences
from bundlegen.steps import OperatorStep, StepOutput, convert_step_to_json, format_item, format_step
from bundlegen.system.text import format_timestamp


class DiagnosisFinding(TypedDict):
    """Something that is wrong. ``host`` is null if it concerns the whole cluster or the workstation."""

    host: str | None
    kind: str
    message: str


class DiagnosisClaim(TypedDict):
    """The claim about lost writes, with its evidence and its assumptions."""

    loss: Literal["none", "some", "unknown"]
    basis: list[str]


class DiagnosisGivenUpData(TypedDict):
    """Data that the cluster no longer uses after the steps. The description says where it is kept."""

    host: str | None
    address: str
    description: str


class DiagnosisUnusedFile(TypedDict):
    """A file that the diagnosis does not rely on, such as an outdated report."""

    file: str
    reason: str


class DiagnosisSummary(TypedDict):
    """Whether the cluster serves, the steps stop it, data is at risk, and a change is half done."""

    serving: Literal["yes", "no", "unknown"]
    downtime: Literal["yes", "no", "unknown"]
    dataAtRisk: Literal["yes", "no", "unknown"]
    unfinishedChange: Literal["yes", "no", "unknown"]


class DiagnosisMachine(TypedDict):
    """A machine and its installed change. ``data`` describes its data directory, and any copy that may be ahead."""

    host: str | None
    address: str
    state: str
    change: str | None
    data: list[str]


class DiagnoseOutput(TypedDict):
    """A diagnosis of the state at ``asOf``, the time of the oldest report in use.

    ``loss`` is null if the steps lose no acknowledged write. ``claim`` is null unless the outcome is ``recoverable`` or
    ``no-data``, because other steps give up nothing. ``notes`` repeats the basis of the claim.
    """

    format: Literal[1]
    cluster: str
    outcome: Outcome
    strategy: Strategy
    summary: DiagnosisSummary
    machines: list[DiagnosisMachine]
    findings: list[DiagnosisFinding]
    asOf: str | None
    loss: str | None
    claim: DiagnosisClaim | None
    givenUp: list[DiagnosisGivenUpData]
    unusedFiles: list[DiagnosisUnusedFile]
    missingReports: list[str]
    notes: list[str]
    steps: list[StepOutput]


def convert_to_json(cluster: str, recovery: Recovery) -> DiagnoseOutput:
    """Return the document that ``--json`` prints."""
    loss, overview = recovery.loss, recovery.overview
    return {
        "format": 1,
        "cluster": cluster,
        "outcome": recovery.outcome,
        "strategy": recovery.strategy,
        "summary": {
            "serving": overview.serving.value,
            "downtime": overview.downtime.value,
            "dataAtRisk": overview.data_at_risk.value,
            "unfinishedChange": overview.unfinished_change.value,
        },
        "machines": [
            {
                "host": row.target.name or None,
                "address": row.target.address,
                "state": row.state,
                "change": row.change or None,
                "data": list(row.data),
            }
            for row in overview.machines
        ],
        "findings": [
            {"host": item.host or None, "kind": item.kind, "message": item.message} for item in recovery.findings
        ],
        "asOf": None if recovery.as_of is None else f"{recovery.as_of.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}",
        "loss": None if loss is None or isinstance(loss, NoLoss) else loss.description,
        "claim": None if loss is None else {"loss": _classify_loss(loss), "basis": list(loss.basis)},
        "givenUp": [
            {"host": item.target.name or None, "address": item.target.address, "description": item.description}
            for item in recovery.given_up
        ],
        "unusedFiles": [{"file": item.name, "reason": item.reason} for item in recovery.unused_files],
        "missingReports": list(recovery.missing_reports),
        "notes": [*(loss.basis if loss else ()), *recovery.notes],
        "steps": [convert_step_to_json(step) for step in recovery.steps],
    }


def _classify_loss(loss: Loss) -> Literal["none", "some", "unknown"]:
    if isinstance(loss, NoLoss):
        return "none"
    return "some" if isinstance(loss, KnownLoss) else "unknown"


def format_recovery(cluster: str, recovery: Recovery) -> Iterator[str]:
    """Yield the lines of the diagnosis. Every line that is indented by four spaces is a complete command."""
    as_of = "an unknown time" if recovery.as_of is None else format_timestamp(recovery.as_of)
    hosts = [row.target.name for row in recovery.overview.machines]
    visits = list_visits(cluster, recovery.steps)
    if recovery.outcome == "healthy":
        advice = "But read the notes." if recovery.has_warnings else "The reports show nothing to do."
        yield f"The cluster {cluster} is healthy. {advice}"
        yield f"That is its state as of {as_of}, when the oldest report was written."
        yield "It means that the members answer reads and that no check has failed. The reports test no write."
        yield "They cannot rule out that keys were deleted, or that all members were reverted to older data."
        yield "If data is missing, keep every disk and snapshot, and see: bundlegen help recovery"
    else:
        yield f"The cluster {cluster}{'' if recovery.as_of is None else f', as of {as_of}'}:"
        yield from _format_answers(recovery.overview, visits)
    yield from ("", *_format_machines(recovery.overview.machines))
    causes = [finding for finding in recovery.findings if not finding.is_consequence] or recovery.findings
    yield from _format_section("What is wrong:", merge_sentences([finding.message for finding in causes], hosts))
    unused = [f"{item.name}: {item.reason}." for item in recovery.unused_files]
    yield from _format_section("Files that were set aside:", unused)
    if recovery.loss is not None:
        basis = merge_sentences(recovery.loss.basis, hosts)
        yield from _format_section("What would be lost:", [_describe_loss(recovery.loss), *basis])
    given_up = merge_sentences([item.description for item in recovery.given_up], hosts)
    yield from _format_section("Where the old data is kept:", given_up)
    yield from _format_section("Notes:", merge_sentences(recovery.notes, hosts))
    if recovery.missing_reports:
        yield from ("", f"The diagnosis needs a new report from {', '.join(recovery.missing_reports)}.")
    if visits:
        yield from ("", "Steps. If a result differs, write new reports.")
    for number, visit in enumerate(visits, start=1):
        earlier = enumerate(visits[: number - 1], start=1)
        model = next((index for index, other in earlier if _is_repetition(visit, other)), None)
        step = visit if model is None else replace(visit, description=f"Like step {model}.", expected="")
        yield from ("", *format_step(number, step))


def summarize_recovery(cluster: str, recovery: Recovery) -> str:
    """Return the result of a diagnosis that has steps, in one line."""
    if recovery.outcome == "needs-input":
        return f"There is no complete plan for {cluster} yet. Read the findings above."
    if recovery.loss is None or isinstance(recovery.loss, NoLoss):
        return f"The plan for {cluster} is above."
    return f"The plan for {cluster} may lose data. First read what would be lost, above."


def _format_answers(overview: Overview, visits: Sequence[OperatorStep]) -> Iterator[str]:
    downtime = overview.downtime
    if overview.downtime_step is not None:
        downtime = downtime._replace(detail=f"from step {visits.index(overview.downtime_step) + 1}")
    answers = {
        "Serving:": overview.serving,
        "Steps stop it:": downtime,
        "Data at risk:": overview.data_at_risk,
        "Change half done:": overview.unfinished_change,
    }
    for question, (value, detail) in answers.items():
        yield format_item(f"{question:<18}{value}{f' ({detail})' if detail else ''}", "  ")


def _format_machines(machines: Sequence[MachineRow]) -> Iterator[str]:
    rows = [("HOST", "ADDRESS", "STATE", "CHANGE", "DATA")]
    for (name, address), state, change, data in machines:
        rows.append((name or "-", address or "-", state, change or "-", data[0] if data else "-"))
        rows += [(name or "-", "", "", "", copy) for copy in data[1:]]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    yield from ("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def _is_repetition(visit: OperatorStep, other: OperatorStep) -> bool:
    """Return whether a step is described like one on another host."""
    hosts = {step.target for step in (visit, other) if step.target and step.target.name}
    return len(hosts) == 2 and (visit.description, visit.expected) == (other.description, other.expected)


def _describe_loss(loss: Loss) -> str:
    if isinstance(loss, NoLoss):
        return "No acknowledged write."
    return loss.description if isinstance(loss, KnownLoss) else f"That cannot be known. {loss.description}"


def _format_section(heading: str, items: Sequence[str]) -> Iterator[str]:
    if items:
        yield from ("", heading, *(format_item(item, "* ") for item in items))
