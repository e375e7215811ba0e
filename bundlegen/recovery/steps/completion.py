"""The steps that bring the receipts to the store and back it up, as after any other change."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.procedure.completion import BACKUP_DESCRIPTION, describe_import
from bundlegen.recovery.inputs.site import Change, Site
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Fetch, OperatorStep
from bundlegen.system.invocation import SPEC, Command, format_backup_command


def complete_recovery(runbook: Runbook) -> None:
    """Add the steps that end every change, if the steps so far have run a bundle or built a change."""
    site = runbook.site
    if runbook.receipt_holders:
        has_secrets = not (site.cluster.pki.has_host_keys or runbook.survey.is_sealed)
        expected = (
            "Exit status 0. It lists any steps that leave no receipt as not confirmed, even if you did them. With exit "
            "status 6, it names the receipts that are missing."
        )
        _import_receipts(runbook, describe_import(has_secrets=has_secrets), expected)
    elif not runbook.plans:
        return
    runbook.steps.append(make_backup_step(site, BACKUP_DESCRIPTION, runbook.changes[-1].name))


def make_backup_step(site: Site, description: str, change: str) -> OperatorStep:
    """Return the step that backs up the store. The file is a new one, because a recovery may start a new store."""
    command = format_backup_command(site.cluster.name, change)
    return OperatorStep(description, [command], command=command, expected="Exit status 0.")


def confirm_change(runbook: Runbook, machine: Machine, change: Change) -> None:
    """Record that the machine has run ``change``. Without that, no later change may revert it."""
    runbook.forecast.import_receipt(machine.target.name, change.number)
    expected = f"{machine.target.name} has run {change.name}. Exit status 6 only means that others have not."
    _import_receipts(runbook, "Import the receipts.", expected)


def _import_receipts(runbook: Runbook, description: str, expected: str) -> None:
    """Take the receipts along at the last visit to each machine that has new ones, and import them."""
    site, files = runbook.site, []
    for target in runbook.receipt_holders:
        file = site.output / f"{target.name}-receipts.tar"
        archive = f"{HOST_DIR}/{file.name}"
        step = OperatorStep(
            place="host",
            target=target,
            description="Take the receipts to the workstation.",
            command=f"tar -C {layout.state_dir(site.cluster.name)} -cf {archive} {layout.RECEIPTS_DIR}",
            expected="No output.",
            fetch=(Fetch(archive, file),),
            purpose="pack-receipts",
        )
        last_visit = max(index for index, other in enumerate(runbook.steps) if other.target == target)
        runbook.steps.insert(last_visit + 1, step)
        files.append(file)
    runbook.receipt_holders.clear()
    command = Command("reconcile", SPEC, *files)
    runbook.add_workstation_step(description, command, expected, exit_codes=(0, VerificationError.exit_code))
