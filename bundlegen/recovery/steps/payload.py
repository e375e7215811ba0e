"""The steps that provide the binaries and images for a machine that lacks them."""

from __future__ import annotations

from pathlib import Path

from bundlegen import layout
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.system.invocation import SPEC, Command


def list_payload_files(runbook: Runbook, machine: Machine, change: Change) -> list[Path]:
    """Return the file with the payload of ``change`` if the machine needs it, and add the steps that write it."""
    if not runbook.site.has_payload or machine.has_payload:
        return []
    file = runbook.site.output / layout.PAYLOAD_FILE
    if runbook.payload_id != change.details.payload_id:
        require_downloads(runbook)
        step = "Write the binaries and images to one file.", Command("payload", SPEC, "--change", change.name)
        if runbook.payload_id is None:
            runbook.prepare_on_workstation(*step, f"{file} exists.")
        else:
            runbook.add_workstation_step(*step, f"{file} exists.")
        runbook.payload_id = change.details.payload_id
        for other in runbook.machines_by_target.values():
            other.files.pop(file.name, None)
    return [file]


def require_downloads(runbook: Runbook) -> None:
    """Add the step that downloads the binaries and images again, if the workstation has lost them."""
    command = f"{Command('downloads', SPEC)!s} > download.sh && sh download.sh"
    if not runbook.site.can_write_payload and not any(step.command == command for step in runbook.steps):
        runbook.prepare_on_workstation(
            "Download the binaries and images again, because the workstation lacks them. The script needs internet "
            "access. If the workstation has none, run it elsewhere and copy the directory that it writes.",
            command,
            "The files that the specification names exist again.",
        )
