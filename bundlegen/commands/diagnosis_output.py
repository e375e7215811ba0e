"""A diagnosis as text and as JSON."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator, Sequence
from datetime import UTC
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen.addresses import format_url_host
from bundlegen.recovery.result import KnownLoss, Loss, NoLoss, Outcome, Place, Recovery, RecoveryStep, Strategy
from bundlegen.system.invocation import quote_path
from bundlegen.system.text import format_timestamp

_WIDTH: Final = 100
_PLACES: Final = {
    "workstation": "On the workstation",
    "control-planes": "On every Kubernetes control plane, as root",
    "nodes": "On every other Kubernetes node, as root",
}


class DiagnosisFinding(TypedDict):
    """Something that is wrong. ``host`` is null if it concerns the whole cluster or the workstation."""

    host: str | None
    kind: str
    message: str


class DiagnosisFetch(TypedDict):
    """A file to copy from ``source`` on the host to ``destination`` on the workstation."""

    source: str
    destination: str


class DiagnosisStep(TypedDict):
    """One step: copy the files in ``copy`` to /root on the host, run ``command`` there, and fetch ``fetch``.

    ``command`` is null if only a person can do the step. Continue only after one of ``exitCodes``. ``host`` and
    ``address`` are set if ``place`` is ``host``, but ``host`` is null for a machine that is no host of the cluster.
    """

    place: Place
    host: str | None
    address: str | None
    description: str
    copy: list[str]
    command: str | None
    expected: str
    exitCodes: list[int]
    fetch: list[DiagnosisFetch]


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


class DiagnoseOutput(TypedDict):
    """A diagnosis of the state at ``asOf``, the time of the oldest report in use.

    ``loss`` is null if the steps lose no acknowledged write. ``claim`` is null unless the outcome is ``recoverable`` or
    ``no-data``, because other steps give up nothing. ``notes`` repeats the basis of the claim.
    """

    format: Literal[1]
    cluster: str
    outcome: Outcome
    strategy: Strategy
    findings: list[DiagnosisFinding]
    asOf: str | None
    loss: str | None
    claim: DiagnosisClaim | None
    givenUp: list[DiagnosisGivenUpData]
    unusedFiles: list[DiagnosisUnusedFile]
    missingReports: list[str]
    notes: list[str]
    steps: list[DiagnosisStep]


def convert_to_json(cluster: str, recovery: Recovery) -> DiagnoseOutput:
    """Return the document that ``--json`` prints."""
    loss = recovery.loss
    return {
        "format": 1,
        "cluster": cluster,
        "outcome": recovery.outcome,
        "strategy": recovery.strategy,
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
        "steps": [
            {
                "place": step.place,
                "host": step.target.name or None if step.target else None,
                "address": step.target.address if step.target else None,
                "description": step.description,
                "copy": [str(path) for path in step.copy],
                "command": step.command,
                "expected": step.expected,
                "exitCodes": list(step.exit_codes),
                "fetch": [{"source": item.source, "destination": str(item.destination)} for item in step.fetch],
            }
            for step in recovery.steps
        ],
    }


def _classify_loss(loss: Loss) -> Literal["none", "some", "unknown"]:
    if isinstance(loss, NoLoss):
        return "none"
    return "some" if isinstance(loss, KnownLoss) else "unknown"


def format_recovery(cluster: str, recovery: Recovery) -> Iterator[str]:
    """Yield the lines of the diagnosis. Every line that is indented by four spaces is a complete command."""
    as_of = "an unknown time" if recovery.as_of is None else format_timestamp(recovery.as_of)
    if recovery.outcome == "healthy":
        advice = "But read the notes." if recovery.has_warnings else "The reports show nothing to do."
        yield f"The cluster {cluster} is healthy. {advice}"
        yield f"That is its state as of {as_of}, when the oldest report was written."
        yield "It means that the members answer reads and that no check has failed. The reports test no write."
        yield "They cannot rule out that keys were deleted, or that all members were reverted to older data."
        yield "If data is missing, keep every disk and snapshot, and see: bundlegen help recovery"
    else:
        yield f"What is wrong with {cluster}{'' if recovery.as_of is None else f', as of {as_of}'}:"
        yield from (_wrap(finding.message, "* ") for finding in recovery.findings)
    unused = [f"{item.name}: {item.reason}." for item in recovery.unused_files]
    yield from _format_section("Files that were set aside:", unused)
    if recovery.loss is not None:
        yield from _format_section("What would be lost:", [_describe_loss(recovery.loss), *recovery.loss.basis])
    yield from _format_section("Where the old data is kept:", [item.description for item in recovery.given_up])
    yield from _format_section("Notes:", recovery.notes)
    if recovery.missing_reports:
        yield from ("", _wrap(f"The diagnosis needs a new report from {', '.join(recovery.missing_reports)}."))
    if recovery.steps:
        yield from ("", "Steps. Copy files with scp or on a USB drive. If a result differs, write new reports.")
    for number, step in enumerate(recovery.steps, start=1):
        yield from ("", *_format_step(number, step))


def _describe_loss(loss: Loss) -> str:
    if isinstance(loss, NoLoss):
        return "No acknowledged write."
    return loss.description if isinstance(loss, KnownLoss) else f"That cannot be known. {loss.description}"


def _format_section(heading: str, items: Sequence[str]) -> Iterator[str]:
    if items:
        yield from ("", heading, *(_wrap(item, "* ") for item in items))


def _format_step(number: int, step: RecoveryStep) -> Iterator[str]:
    place, remote = _PLACES.get(step.place, ""), ""
    if step.target is not None:
        machine = f"{step.target.name} ({step.target.address})" if step.target.name else step.target.address
        place, remote = f"On {machine}, as root", f"root@{format_url_host(step.target.address)}:"
    yield _wrap(step.description, f"{number}. ")
    if step.copy:
        yield "  Copy to the host:"
        yield f"    scp {' '.join(map(quote_path, step.copy))} {shlex.quote(remote)}"
    yield f"  {place}{':' if step.command else '.'}"
    if step.command:
        yield f"    {step.command}"
    yield _wrap(f"Expected: {step.expected}", "  ")
    if step.fetch:
        yield "  Copy to the workstation:"
        yield from (
            f"    scp {shlex.quote(remote + item.source)} {quote_path(item.destination)}" for item in step.fetch
        )


def _wrap(text: str, prefix: str = "") -> str:
    indent = "  " if prefix else ""
    return textwrap.fill(
        text, _WIDTH, initial_indent=prefix, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
