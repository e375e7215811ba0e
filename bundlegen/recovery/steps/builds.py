"""The steps that build a change, and those that it needs first: withdrawals, edits and enrollments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from bundlegen import layout
from bundlegen.plan.code_choice import choose_code_numbers
from bundlegen.recovery.inputs.site import BundleFacts, CaState, Change, ChangeDetails
from bundlegen.recovery.steps import file_runs
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.store.entries import Request
from bundlegen.system.invocation import SPEC, Command


def prepare_spec(runbook: Runbook, members: Mapping[str, str], new_machines: Iterable[Machine] = ()) -> None:
    """Make the history end with the current change, and make the specification differ only in its members."""
    if not runbook.is_history_ready:
        runbook.is_history_ready = True
        if runbook.site.output_conflict and not runbook.survey.timeline.needs_adoption:
            description = "Set aside the changes that the store lacks. No report shows that a host has run one."
            runbook.add_workstation_step(description, runbook.site.output_conflict[1], "No output.")
        _withdraw_unstarted_changes(runbook)
    machine_ids = {
        machine.target.name: machine.report.machine.id
        for machine in new_machines
        if machine.report is not None and machine.report.machine.id
    }
    runbook.steps += runbook.editor.set_members(members)
    for name, machine_id in machine_ids.items():
        runbook.steps += runbook.editor.set_value(name, "machineID", machine_id)
    runbook.forecast.set_members(members, machine_ids)


def build_change(runbook: Runbook, description: str, request: Request, *options: str | Path) -> Change:
    """Add the command that builds a change, as the real planner plans it. Call :func:`prepare_spec` first.

    Args:
        runbook: The steps so far.
        description: The purpose of the change.
        request: The operation, its hosts, ``--by``, ``--now`` and ``--new``.
        options: The other options of the command.

    Raises:
        NoPlanError: The command would refuse.
    """
    latest = runbook.forecast.history.latest
    if latest is not None and latest.operation == request.operation:
        # Otherwise, the command would rebuild the latest change.
        request = request.model_copy(update={"new": True})
    renews_ca = request.operation == "rotate-ca" and not request.now and runbook.ca_state is CaState.RENEWED
    plan = runbook.forecast.build(request, renews_ca=renews_ca)
    flags = {
        "--now": request.now,
        "--new": request.new,
        "--thin": runbook.site.has_payload and plan.operation.installs_payload,
    }
    words = [*request.hosts, *(["--by", request.by] if request.by else []), *options]
    words += [flag for flag, is_set in flags.items() if is_set]
    details = ChangeDetails(
        bundles=dict.fromkeys(plan.hosts, BundleFacts()),
        ca_round=plan.ca_round,
        ca_key_host=plan.cluster.ca_key_host,
        payload_id=runbook.changes[-1].details.payload_id if runbook.changes else "",
    )
    change = Change(
        number=plan.number,
        operation=plan.operation.name,
        hosts=frozenset(plan.hosts),
        members={member.name: member.address for member in plan.members},
        load_details=lambda: details,
        code_numbers=choose_code_numbers(plan),
    )
    for machine in runbook.machines_by_target.values():
        # The change takes an enrollment that the operator has imported already.
        if machine.target.name in plan.hosts and machine.target.name in runbook.site.enrolled_key_ids:
            machine.has_used_enrollment = True
    runbook.changes.append(change)
    runbook.plans[change.name] = plan
    runbook.add_workstation_step(
        description,
        Command(request.operation or "build", SPEC, *words, "--quiet"),
        f"Exit status 0. It writes {runbook.site.output / change.name}/.",
    )
    return change


def enroll(runbook: Runbook, machines: Sequence[Machine]) -> None:
    """Import new public keys from these machines, if the hosts generate their keys."""
    if not runbook.site.cluster.pki.has_host_keys or not machines:
        return
    files = {machine: _find_enrollment_file(runbook, machine) for machine in machines}
    for machine, file in files.items():
        if file is None:
            # Unlike enroll.run, report.run does not need the machine to have the specified address.
            description = "Generate new keys, and write down their fingerprint."
            files[machine] = file_runs.run_report_script(
                runbook, machine, description, "Key fingerprint: …", [layout.ENROLLMENT_SUFFIX]
            )[0]
        machine.has_used_enrollment = True
    runbook.forecast.enroll(machine.target.name for machine in machines)
    runbook.add_workstation_step(
        "Import the new public keys.",
        Command("enroll", SPEC, *filter(None, files.values()), without=("--sign-key",)),
        f"For {', '.join(machine.target.name for machine in machines)}, it shows the fingerprint that the host "
        "printed. If not, stop, and enroll that host again. Continue here, not with the steps that it prints.",
    )


def _find_enrollment_file(runbook: Runbook, machine: Machine) -> Path | None:
    """Return an enrollment file that came with the reports, is for keys of this machine, and is still unused."""
    if machine.report is None or machine.has_used_enrollment:
        return None
    held = machine.report.key_ids
    files = runbook.site.enrollment_files
    return next((file.path for file in files if file.host == machine.target.name and file.key_ids <= held), None)


def _withdraw_unstarted_changes(runbook: Runbook) -> None:
    unstarted = runbook.survey.timeline.unstarted
    for change in reversed(unstarted):
        runbook.forecast.withdraw(change.number)
        runbook.add_workstation_step(
            f"Withdraw {change.name}, so that the next change starts from what the hosts have. "
            f"No report shows {change.describe_proof_of_start()}.",
            Command("withdraw", SPEC, "--change", change.name),
            "Exit status 0.",
        )
    fields = [*(name for change in unstarted for name in change.details.edited_fields), *runbook.site.unbuilt_edits]
    if fields and not runbook.survey.timeline.needs_adoption:
        runbook.forecast.undo_edits()
        remark = " trust.signers is what the allowed signers file contains." if "trust.signers" in fields else ""
        description = (
            f"In {runbook.site.spec}, undo the edits since {runbook.survey.timeline.current.name}: "
            f"{', '.join(dict.fromkeys(fields))}.{remark} After the recovery, repeat those that you still want."
        )
        runbook.steps.append(runbook.editor.edit_by_hand(description, "These fields have their previous values."))
