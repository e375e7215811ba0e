"""The steps that run a bundle, and those that a machine needs before it accepts one."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

from bundlegen import layout
from bundlegen.record.visit import WRITE_BACK_VERBS
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.steps import file_runs, payload, retries
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import EXIT_UNHEALTHY, Runbook
from bundlegen.steps import Fetch


def install(
    runbook: Runbook, machine: Machine, change: Change, description: str, *options: str, copy: Sequence[Path] = ()
) -> None:
    """Run the machine's bundle of ``change``, after rolling back an interrupted run of any other bundle."""
    move_foreign_certificates_aside(runbook, machine)
    retries.require_untried(runbook, machine, "install", change)
    roll_back_other_run(runbook, machine, change)
    if any(missed.operation == "upgrade" for missed in runbook.list_missed_changes(machine)):
        machine.has_payload = False
    run_changing_bundle(
        runbook,
        machine,
        change,
        options,
        description=description,
        expected="Exit status 0.",
        copy=[*copy, *payload.list_payload_files(runbook, machine, change)],
    )
    machine.change_number, machine.open_change, machine.has_foreign_history = change.number, "", False
    machine.has_new_install, machine.is_blank, machine.enrolled_verifier = True, False, ""
    runbook.mark_changed(machine)
    predates_trust = change.built_at is not None and change.details.signed_for is None
    machine.has_payload, machine.has_verifier = True, runbook.site.cluster.trust is not None and not predates_trust


def roll_back_other_run(runbook: Runbook, machine: Machine, change: Change) -> None:
    """Roll back an interrupted run on the machine, unless running its bundle of ``change`` resumes that."""
    if machine.open_change not in ("", change.name):
        runbook.add_host_step(
            machine,
            f"Roll back the interrupted run of {machine.open_change}.",
            f"bash {layout.installed_script_path(runbook.site.cluster.name)} rollback",
            "The run is rolled back. Exit status 14 only means that etcd does not serve yet.",
            exit_codes=(0, EXIT_UNHEALTHY),
        )
        machine.open_change = ""


def run_changing_bundle(
    runbook: Runbook,
    machine: Machine,
    change: Change,
    words: Sequence[str],
    *,
    description: str,
    expected: str,
    copy: Sequence[Path],
) -> None:
    """Run a bundle that changes the machine, and let it pass the checks that its report shows it would fail."""
    if machine.has_edited_files:
        words = [*words, "--ignore", "edits"]
        description += " Any file that was edited by hand is saved and replaced."
    if machine.has_foreign_history:
        words = [*words, "--ignore", "history"]
        description += " The option --ignore history is needed because the new store lacks the host's change."
    if machine.report is not None and machine.report.etcd.has_leader:
        words = [*words, *runbook.lock_options]
    run_bundle(runbook, machine, change, shlex.join(words), description=description, expected=expected, copy=copy)


def run_bundle(
    runbook: Runbook,
    machine: Machine,
    change: Change,
    arguments: str,
    *,
    description: str,
    expected: str,
    copy: Sequence[Path] = (),
    fetch: Sequence[Fetch] = (),
) -> None:
    """Run the machine's bundle of ``change`` with a verb or options."""
    move_foreign_certificates_aside(runbook, machine)
    host = machine.target.name
    file = runbook.site.output / change.name / layout.bundle_name(host)
    # bundlegen-apply takes a lower change number for a replay, and requires the address.
    is_accepted = not machine.has_foreign_history and change.members.get(host) in (None, machine.target.address)
    if is_accepted:
        _establish_signer(runbook, machine, change)
    verb = "install" if arguments[:1] in ("", "-") else arguments.partition(" ")[0]
    writes_back = verb in WRITE_BACK_VERBS
    run = file_runs.prepare_run(
        runbook,
        machine,
        file,
        arguments,
        signed_for=change.details.signed_for,
        is_accepted=is_accepted,
        writes_back=writes_back,
    )
    file_runs.add_run(
        runbook, machine, run._replace(leaves_receipt=True), description, expected, copy=copy, fetch=fetch
    )
    _track_secrets(runbook, machine, change, verb)


def _track_secrets(runbook: Runbook, machine: Machine, change: Change, verb: str) -> None:
    """Note whether a run asks for an unlock code, and whether it takes the CA key off the machine."""
    host, code = machine.target.name, change.code_numbers.get(machine.target.name)
    if verb == "uninstall" or (machine.is_blank and machine in runbook.given_up):
        machine.known_codes.clear()
    if verb in ("install", "prepare") and code is not None and code not in machine.known_codes:
        runbook.asking_hosts.setdefault(change.name, {})[host] = None
        if change.remembers_codes:
            machine.known_codes.add(code)
    installed = machine.report and machine.report.installed
    if verb == "install" and installed and installed.has_ca_key and change.details.ca_key_host != host:
        runbook.ca_key_removal = runbook.ca_key_removal or (host, change.name)


def _establish_signer(runbook: Runbook, machine: Machine, change: Change) -> None:
    """Let report.run give a new machine bundlegen-apply, so that nobody has to type a public key there."""
    trust = runbook.script_trust if runbook.has_report_script else runbook.forecast.spec.trust
    is_useful = (
        runbook.site.cluster.trust is not None and trust is not None and change.details.signed_for in (None, trust)
    )
    if is_useful and machine.is_blank and not machine.enrolled_verifier:
        description = "Let the machine verify the signature of its bundle."
        file_runs.run_report_script(runbook, machine, description, "Exit status 0.", [])


def move_foreign_certificates_aside(runbook: Runbook, machine: Machine) -> None:
    """Add a step that moves the machine's foreign certificates and keys aside, if it has any."""
    if machine.foreign_certificates:
        paths, suffix = machine.foreign_certificates, f".bundlegen-{runbook.site.now:%Y%m%dT%H%M%SZ}"
        # The host confirms the edits first, because someone may have repaired them since the report.
        filters = """grep -oE '"editedPaths": [^]]*'""" + "".join(f" | grep -F {path}" for path in paths)
        description = "Move the modified certificates and keys aside, because no bundle overwrites them."
        command = " && ".join(f"mv {path} {path}{suffix}" for path in paths)
        file_runs.add_guarded_step(runbook, machine, description, f"--json | {filters}", command)
        machine.foreign_certificates = ()
        runbook.mark_attended(machine)
