"""The rule that a step which has failed is not merely repeated."""

from __future__ import annotations

from typing import Final

from bundlegen.recovery.assessment.report_selection import has_wrong_clock
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.result import NoPlanError
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook

_MAX_ATTEMPTS: Final = 3
_COMMANDS: Final = {"snapshot-without-wal": "snapshot --without-wal", "snapshot-elsewhere": "snapshot --data-dir"}


def require_untried(runbook: Runbook, machine: Machine, verb: str, change: Change | None = None) -> None:
    """Allow a step that has failed on this machine only after another step has changed the circumstances.

    Args:
        runbook: The steps so far.
        machine: The machine that the step is for.
        verb: The verb of the installer.
        change: The change to install. The failure of any change with the same operation counts.

    Raises:
        NoPlanError: The step would be a mere repetition.
    """
    name, operation = machine.target.name, "" if change is None else change.operation
    failures = [] if machine.report is None else machine.report.list_failed_runs(verb, operation)
    plan = None if change is None else runbook.plans.get(change.name)
    if operation == "replace" and plan is not None and name in plan.request.hosts:
        # A failure with the member's old data does not predict the result of replacing that data.
        kept_data = {other.name for other in runbook.site.changes if name not in other.joining}
        failures = [run for run in failures if run.change not in kept_data]
    if change is not None and machine.report is not None and not has_wrong_clock(machine.report, runbook.site.now):
        # With a correct clock, that check has refused a bundle for its expired certificates. Another one has its own.
        failures = [run for run in failures if run.code != "clock" or run.change == change.name]
    # Whoever has withdrawn the change that failed last has dealt with that failure.
    is_withdrawn = verb == "install" and any(run.change in runbook.site.withdrawn for run in failures[-1:])
    if not failures or (is_withdrawn and len(failures) < _MAX_ATTEMPTS):
        return
    failure = failures[-1]
    has_other_circumstances = machine.target in runbook.attended or bool(runbook.changed - {machine.target})
    is_recurring = any(not run.is_refusal and run.error_id == failure.error_id for run in failures[:-1])
    if has_other_circumstances and len(failures) < _MAX_ATTEMPTS and not is_recurring:
        return
    is_harmless = failure.is_refusal or verb == "snapshot"
    if is_harmless and failure.has_remedy and len(failures) == 1:
        description = f"Remove the cause for which the next step has failed before: {failure.quotation}"
        runbook.add_manual_step(machine, description, "The cause is gone.")
        return
    run = f"the bundle of {failure.change}" if verb == "install" else _COMMANDS.get(verb, verb)
    raise NoPlanError(
        f"The next step would be to run {run} on {machine.target.name or machine.target.address}, but that has "
        f"failed there: {failure.quotation} If you have removed the cause since, run it again yourself."
    )
