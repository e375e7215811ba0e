"""The steps that run report.run, and the way in which a machine verifies that or a bundle."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from bundlegen import layout
from bundlegen.record import bundle_commands
from bundlegen.record.bundle_commands import compute_verifier_checksum, format_bundle_command, format_signers_command
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.spec.sections import Trust
from bundlegen.steps import Fetch, FileRun, Proof, Purpose
from bundlegen.system.invocation import SPEC, Command, quote_path


def provide_report_script(runbook: Runbook) -> Path:
    """Return the path of report.run, and add the step that writes it unless there is one."""
    script = runbook.site.output / layout.REPORT_DIR / layout.REPORT_SCRIPT
    if not runbook.has_report_script:
        runbook.has_report_script, runbook.script_trust = True, runbook.forecast.spec.trust
        description = "Write the script for the hosts. It repairs nothing unless a step gives it a verb."
        expected = f"Wrote {script}. Continue here, not with the steps that it prints."
        runbook.prepare_on_workstation(description, Command("report", SPEC), expected)
    return script


def _provide_fallback_runner(runbook: Runbook, trust: Trust) -> Path:
    """Return the script that stands in for bundlegen-apply, and add the step that writes it unless there is one."""
    command = bundle_commands.format_fallback_runner_command(trust, quote_path(runbook.site.output))
    if not any(step.command == command for step in runbook.steps):
        description = "Write the script that verifies report.run on a reinstalled machine."
        runbook.prepare_on_workstation(description, command, "No output.", purpose="verify-script")
    return runbook.site.output / bundle_commands.FALLBACK_RUNNER


def run_report_script(
    runbook: Runbook, machine: Machine, description: str, expected: str, suffixes: Sequence[str]
) -> list[Path]:
    """Run report.run on a machine, fetch its files with these suffixes, and return their paths."""
    directory, name = runbook.site.output / layout.REPORT_DIR, machine.target.name
    fetch = [Fetch(f"{HOST_DIR}/{name}{suffix}", directory / f"{name}{suffix}") for suffix in suffixes]
    script, is_report = provide_report_script(runbook), layout.REPORT_SUFFIX in suffixes
    run = prepare_run(runbook, machine, script, f"--host {name}", writes_back=True)
    if any(machine.target == (host.name, host.address) for host in runbook.site.cluster.all_hosts):
        run = run._replace(arguments="")
    copy, trust = [], runbook.site.cluster.trust
    if is_report and machine.report is None and trust is not None and not machine.is_blank:
        if run.proof == "signature":
            # The machine may have been reinstalled since its last receipt.
            run = run._replace(command=bundle_commands.format_command_with_fallback(script.name, f"--host {name}"))
            copy.append(_provide_fallback_runner(runbook, trust))
        run = run._replace(proof="either")
    purpose: Purpose = "report" if is_report else "other"
    add_run(runbook, machine, run, description, expected, copy=copy, fetch=fetch, purpose=purpose)
    if machine.is_blank and not machine.enrolled_verifier and runbook.script_trust is not None:
        machine.enrolled_verifier = compute_verifier_checksum(runbook.script_trust)
    return [item.destination for item in fetch]


def run_file(
    runbook: Runbook,
    machine: Machine,
    file: Path,
    arguments: str,
    *,
    description: str,
    expected: str,
    copy: Sequence[Path] = (),
    host_files: Sequence[Path] = (),
    fetch: Sequence[Fetch] = (),
    leaves_receipt: bool = False,
) -> None:
    """Copy report.run to a machine, and run one of its verbs, whose receipt the store may need."""
    run = prepare_run(runbook, machine, file, arguments)._replace(host_files=tuple(host_files))
    # A person may verify a local copy of the script, which would write back to the wrong place.
    run = run._replace(leaves_receipt=leaves_receipt, writes_back=leaves_receipt and run.proof != "checksum")
    add_run(runbook, machine, run, description, expected, copy=copy, fetch=fetch)


def add_guarded_step(runbook: Runbook, machine: Machine, description: str, health_test: str, command: str) -> None:
    """Add a command that may run only if the health check confirms its reason.

    Args:
        runbook: The steps so far.
        machine: The machine.
        description: The purpose of the command.
        health_test: The options of the health check, and the pipeline that succeeds if its output has the reason.
        command: The command.
    """
    if machine.has_current_installer:
        command = f"{layout.HEALTH_COMMAND} {health_test} && {command}"
    else:
        run_file(
            runbook,
            machine,
            provide_report_script(runbook),
            f"health {health_test}",
            description="Check that the reason for the next step still holds. Do not continue otherwise.",
            expected="It prints a line.",
        )
    runbook.add_host_step(machine, description, command, "Exit status 0.")


def prepare_run(
    runbook: Runbook,
    machine: Machine,
    file: Path,
    arguments: str,
    *,
    signed_for: Trust | None = None,
    is_accepted: bool = True,
    writes_back: bool = False,
) -> FileRun:
    """Choose how a machine verifies a runbook-extracting file, and add the step that names the keys if it needs that.

    Args:
        runbook: The steps so far.
        machine: The machine.
        file: The bundle, or report.run.
        arguments: The verb and its options.
        signed_for: The keys of which one has signed the file, if not those of the specification.
        is_accepted: Whether bundlegen-apply would run the file if it trusts the key.
        writes_back: See :class:`~bundlegen.recovery.result.FileRun`.
    """
    trust = runbook.site.cluster.trust and (signed_for or runbook.site.cluster.trust)
    # An install may bring a new key, which has not signed a report.run from before it.
    has_key = machine.has_store_key and not (machine.has_new_install and file.name == layout.REPORT_SCRIPT)
    proof: Proof = "store" if is_accepted and has_key else "typed"
    if trust is not None:
        proof = "signature" if is_accepted and _can_verify(runbook, machine, trust) else "checksum"
    signer = "" if trust is None else trust.signer
    command = format_bundle_command(file.name, arguments, signer=signer, has_verifier=proof == "signature")
    run = FileRun(file, command, arguments, proof, writes_back)
    if trust is not None and proof == "checksum":
        _name_signers(runbook, machine, trust, "verify-script" if run.is_script else "other")
    return run


def _name_signers(runbook: Runbook, machine: Machine, trust: Trust, purpose: Purpose) -> None:
    """Add the step that names the trusted keys, unless the last one on the machine does so for everyone."""
    command = format_signers_command(trust)
    if machine.signers_step not in ((command, purpose), (command, "other")):
        machine.signers_step = command, purpose
        runbook.add_host_step(machine, "Name the trusted signing keys.", command, "No output.", purpose=purpose)


def _can_verify(runbook: Runbook, machine: Machine, signed_for: Trust) -> bool:
    """Return whether the machine has a bundlegen-apply that trusts these keys."""
    if not machine.has_verifier:
        return machine.enrolled_verifier == compute_verifier_checksum(signed_for)
    # The host trusts the keys that its next change was signed for.
    next_trust = next((missed.details.signed_for for missed in runbook.list_missed_changes(machine)), None)
    installed_trust = next_trust or runbook.site.cluster.trust or signed_for
    return format_signers_command(signed_for) == format_signers_command(installed_trust)


def add_run(
    runbook: Runbook,
    machine: Machine,
    run: FileRun,
    description: str,
    expected: str,
    *,
    copy: Sequence[Path] = (),
    fetch: Sequence[Fetch] = (),
    purpose: Purpose = "other",
) -> None:
    """Add the step that runs a file, which travels with its signature."""
    if run.leaves_receipt:
        runbook.receipt_holders[machine.target] = None
    files = [run.file, *run.host_files, *copy]
    # Without trust, a program needs no proof, because it copies the file over the connection that carries its commands.
    if run.proof not in ("typed", "store"):
        files += [run.file.with_name(layout.CHECKSUMS_FILE), run.file.with_name(layout.SIGNATURE_FILE)]
    runbook.add_host_step(
        machine, description, run.command, expected, copy=files, fetch=fetch, run=run, purpose=purpose
    )
