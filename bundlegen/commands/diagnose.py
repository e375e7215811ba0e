"""The ``diagnose`` command."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen.addresses import format_url_host
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.host_files import report_files
from bundlegen.recovery.planner import UNUSABLE_CA, plan_recovery
from bundlegen.recovery.result import Finding, Outcome, Place, Recovery, Step, Strategy
from bundlegen.recovery.site import Site
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.load import load_spec
from bundlegen.status.recovery_site import load_site
from bundlegen.store import history_file
from bundlegen.store.passphrases import use_passphrases
from bundlegen.store.store import load_current_spec
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import quote_path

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


class DiagnoseOutput(TypedDict):
    """A diagnosis. ``loss`` is null if the steps lose no acknowledged write."""

    format: Literal[1]
    cluster: str
    outcome: Outcome
    strategy: Strategy
    findings: list[DiagnosisFinding]
    loss: str | None
    missingReports: list[str]
    notes: list[str]
    steps: list[DiagnosisStep]


JsonOutput = DiagnoseOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print what is wrong with the cluster, and the steps that make it healthy."""
    # A file that comes with --lost-passphrase holds the new passphrase, and need not exist yet.
    passphrase_file = None if arguments.lost_passphrase else arguments.ca_passphrase_file
    with use_passphrases(passphrase_file, is_optional=True):
        site = _load_site(arguments)
    files = report_files.read_reports(arguments.reports, site.cluster.name)
    reports = [file.report for file in files.reports]
    for unused in files.unused:
        console.info(f"skipped {unused.name}: it {unused.reason}")
    recovery = plan_recovery(site, reports, frozenset(arguments.lost))
    if passphrase_file is None and any(finding.kind == UNUSABLE_CA for finding in recovery.findings):
        # Prompt for the passphrase only now that the steps are known to depend on it.
        with use_passphrases(None):
            recovery = plan_recovery(_load_site(arguments), reports, frozenset(arguments.lost))
    if site.cluster.trust is not None and arguments.sign_key is None and _builds_files(recovery):
        recovery = _ask_for_signing_key(recovery, site.cluster.trust.signer)
    if arguments.json:
        console.print_json(_to_json(site.cluster.name, recovery))
    else:
        console.print_result("\n".join(_format_recovery(site.cluster.name, recovery)))
    return EXIT_OK if recovery.outcome == "healthy" else VerificationError.exit_code


def _load_site(arguments: Arguments) -> Site:
    # The cluster exists, so a rule that it breaks must not prevent its recovery.
    running = partial(load_current_spec, arguments.pki)
    loaded = load_spec(arguments.spec, with_images=False, running=running, is_adoption=True, needs_ca=False)
    site = load_site(loaded, arguments.pki, arguments.output, clock.now())
    hosts = {host.name for host in site.cluster.all_hosts}.union(*(change.members for change in site.changes))
    for name in arguments.lost:
        if name not in hosts:
            hint = did_you_mean(name, sorted(hosts), "name a host of the cluster")
            raise UsageError(f"--lost {name}: {site.cluster.name} has no such host", hint=hint)
    snapshot = None if arguments.snapshot is None else Path(arguments.snapshot)
    if snapshot is not None and not snapshot.is_file():
        raise UsageError(f"--snapshot {snapshot}: no such file", hint="copy the snapshot to the workstation")
    history = history_file.load_history(site.store)
    return replace(
        site,
        report_paths=arguments.reports,
        enrollment_files=tuple(report_files.find_enrollment_files(arguments.reports, site.cluster.name, history)),
        snapshot=snapshot,
        is_passphrase_lost=arguments.lost_passphrase,
        encrypts_ca_key=arguments.ca_passphrase_file is not None or arguments.lost_passphrase,
    )


def _ask_for_signing_key(recovery: Recovery, signer: str) -> Recovery:
    """Withhold the steps, because they would build files that the hosts refuse."""
    message = (
        f"The hosts require a signature from {signer}. To get the steps as complete commands, run the same command "
        "with --sign-key KEY. The diagnosis itself does not use the key."
    )
    findings = (*recovery.findings, Finding("", "signing-key", message))
    return replace(recovery, outcome="needs-input", findings=findings, steps=())


def _builds_files(recovery: Recovery) -> bool:
    return any(step.place == "workstation" and (step.command or "").startswith("bundlegen ") for step in recovery.steps)


def _to_json(cluster: str, recovery: Recovery) -> DiagnoseOutput:
    return {
        "format": 1,
        "cluster": cluster,
        "outcome": recovery.outcome,
        "strategy": recovery.strategy,
        "findings": [
            {"host": item.host or None, "kind": item.kind, "message": item.message} for item in recovery.findings
        ],
        "loss": recovery.loss,
        "missingReports": list(recovery.missing_reports),
        "notes": list(recovery.notes),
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


def _format_recovery(cluster: str, recovery: Recovery) -> Iterator[str]:
    """Yield the lines of the diagnosis. Every line that is indented by four spaces is a complete command."""
    if recovery.outcome == "healthy":
        yield f"The cluster {cluster} is healthy. There is nothing to do."
    else:
        yield f"What is wrong with {cluster}:"
        yield from (_wrap(finding.message, "* ") for finding in recovery.findings)
    if recovery.outcome in ("recoverable", "no-data"):
        yield from ("", "What would be lost:", _wrap(recovery.loss or "No acknowledged write.", "* "))
    if recovery.notes:
        yield from ("", "Notes:", *(_wrap(note, "* ") for note in recovery.notes))
    if recovery.missing_reports:
        yield from ("", _wrap(f"The diagnosis needs a report from {', '.join(recovery.missing_reports)}."))
    if recovery.steps:
        yield from ("", "Steps. Copy files with scp or on a USB drive. If a result differs, write new reports.")
    for number, step in enumerate(recovery.steps, start=1):
        yield from ("", *_format_step(number, step))


def _format_step(number: int, step: Step) -> Iterator[str]:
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
