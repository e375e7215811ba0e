"""The ``diagnose`` command."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.change.restored_snapshot import is_foreign_snapshot
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.diagnosis_output import DiagnoseOutput, convert_to_json, format_recovery, summarize_recovery
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.host_files import report_files
from bundlegen.plan.protections import find_signed_build
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.recovery.inputs.site import Site
from bundlegen.recovery.planner import UNUSABLE_CA, plan_recovery
from bundlegen.recovery.result import Answer, Finding, Recovery, SetAsideFile
from bundlegen.snapshot.validation import check_snapshot_file
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.load import load_spec
from bundlegen.spec.signers import explain_unusable_signer
from bundlegen.status.recovery_site import load_site
from bundlegen.store.passphrases import use_passphrases
from bundlegen.store.store import load_recorded_specs
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import get_invocation, use_invocation
from bundlegen.verify.signature import check_signing_key

JsonOutput = DiagnoseOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print what is wrong with the cluster, and the steps that make it healthy."""
    # A file that comes with --lost-passphrase holds the new passphrase, and need not exist yet.
    passphrase_file = None if arguments.lost_passphrase else arguments.ca_passphrase_file
    with use_passphrases(passphrase_file, is_optional=True):
        site = _load_site(arguments)
    invocation = get_invocation()
    if arguments.sign_key is None and find_signed_build(site.history):
        # No host requires this signature, so a missing key must not stop the steps.
        invocation = replace(invocation, options={**invocation.options, "--allow-unsigned": None})
    with use_invocation(invocation):
        return _print_diagnosis(site, passphrase_file, arguments, console)


def _print_diagnosis(site: Site, passphrase_file: Path | None, arguments: Arguments, console: Console) -> int:
    files = report_files.read_reports(site.report_paths, site.cluster.name)
    reports = [file.report.model_copy(update={"file": file.name}) for file in files.reports]
    recovery = plan_recovery(site, reports, frozenset(arguments.lost))
    if passphrase_file is None and any(finding.kind == UNUSABLE_CA for finding in recovery.findings):
        # Prompt for the passphrase only now that the steps are known to depend on it.
        with use_passphrases(None):
            recovery = plan_recovery(_load_site(arguments), reports, frozenset(arguments.lost))
    if site.snapshot is not None and recovery.strategy == "restore":
        check_snapshot_file(site.snapshot, site.spec, site.cluster)
    unused = (SetAsideFile(file.name, f"it {file.reason}") for file in files.unused if not _is_own(file.name))
    recovery = replace(recovery, unused_files=(*unused, *recovery.unused_files))
    if _builds_files(recovery) and (problem := _find_signing_key_problem(site, arguments.sign_key, recovery)):
        recovery = _ask_for_signing_key(recovery, problem)
    if arguments.json:
        console.print_json(convert_to_json(site.cluster.name, recovery))
    else:
        console.print_report(format_recovery(site.cluster.name, recovery))
        if recovery.steps:
            console.print_closing(summarize_recovery(site.cluster.name, recovery))
    return EXIT_OK if recovery.outcome == "healthy" else VerificationError.exit_code


def _load_site(arguments: Arguments) -> Site:
    # The cluster exists, so a rule that it breaks must not prevent its recovery.
    recorded = partial(load_recorded_specs, arguments.pki)
    loaded = load_spec(arguments.spec, with_images=False, recorded=recorded, may_be_running=True, needs_ca=False)
    site = load_site(loaded, arguments.pki, arguments.output, clock.now())
    hosts = {host.name for host in site.cluster.all_hosts}.union(*(change.members for change in site.changes))
    for name in arguments.lost:
        if name not in hosts:
            hint = did_you_mean(name, sorted(hosts), "name a host of the cluster")
            raise UsageError(f"--lost {name}: {site.cluster.name} has no such host", hint=hint)
    snapshot = None if arguments.snapshot is None else Path(arguments.snapshot)
    if snapshot is not None and not snapshot.is_file():
        raise UsageError(f"--snapshot {snapshot}: no such file", hint="copy the snapshot to the workstation")
    paths = arguments.reports or _find_default_reports(site)
    return replace(
        site,
        report_paths=paths,
        enrollment_files=tuple(report_files.find_enrollment_files(paths, site.cluster.name, site.history)),
        snapshot=snapshot,
        is_snapshot_foreign=snapshot is not None and is_foreign_snapshot(snapshot, site.history, site.store),
        accepts_loss=arguments.accept_loss,
        is_passphrase_lost=arguments.lost_passphrase,
        encrypts_ca_key=site.encrypts_ca_key or arguments.ca_passphrase_file is not None or arguments.lost_passphrase,
    )


def _is_own(name: str) -> bool:
    """Return whether ``report`` has written the file, so that nobody expects it to be read."""
    return Path(name).name in (layout.REPORT_SCRIPT, *layout.CHECKSUM_FILES)


def _find_default_reports(site: Site) -> tuple[Path, ...]:
    """Return the directory to which ``report`` tells the operator to copy the reports, if it has any."""
    directory = site.output / layout.REPORT_DIR
    return (directory,) if any(directory.rglob(f"*{layout.REPORT_SUFFIX}")) else ()


def _find_signing_key_problem(site: Site, key: Path | None, recovery: Recovery) -> str:
    """Return why the steps could not sign their files for the hosts, or an empty string."""
    trust, latest = site.cluster.trust, site.history.latest
    if trust is None:
        return ""
    if key is None:
        return f"The hosts require a signature from {trust.signer}."
    # The specification may already name a key that the hosts have not received.
    is_store_outdated = any(finding.kind == "store" for finding in recovery.findings)
    if latest is not None and not is_store_outdated:
        trust = parse_recorded_spec(latest).trust
    if trust is not None and (reason := explain_unusable_signer(trust.signers, trust.signer, site.now)):
        return f"The hosts' entry for {trust.signer} cannot verify any signature: {reason}."
    problem = check_signing_key(key, trust)
    return problem and f"{problem} once they have run the latest change."


def _ask_for_signing_key(recovery: Recovery, problem: str) -> Recovery:
    """Withhold the steps, because they would build files that the hosts refuse."""
    message = (
        f"{problem} To get the steps as complete commands, run the same command with --sign-key and a key that they "
        "trust. The diagnosis itself signs nothing. If every such key is lost or has expired, omit --sign-key, and "
        "comment out trust in the specification. The steps then run unsigned bundles. "
        "Afterward, put it back with a new key: bundlegen help protect-bundles"
    )
    findings = (*recovery.findings, Finding("", "signing-key", message))
    risk = Answer(recovery.overview.data_at_risk.value) if recovery.loss else recovery.overview.data_at_risk
    overview = recovery.overview._replace(downtime=Answer(recovery.overview.downtime.value), data_at_risk=risk)
    return replace(
        recovery, outcome="needs-input", overview=overview, findings=findings, steps=(), loss=None, given_up=()
    )


def _builds_files(recovery: Recovery) -> bool:
    return any(step.bundlegen_command and step.bundlegen_command.name != "reconcile" for step in recovery.steps)
