"""The steps on the workstation that end every change."""

from __future__ import annotations

from bundlegen.procedure.outline import Outline
from bundlegen.procedure.steps import do_at
from bundlegen.record.procedure import Step


def list_completion_steps(change: Outline) -> tuple[Step, ...]:
    """Return the import of the receipts and the backup. They have no commands, which depend on the workstation."""
    has_secrets = change.has_plain_keys or change.operation == "restore"
    return (
        *do_at(
            "workstation",
            "Import the receipts, and then delete the change from the drive, because it has secrets."
            if has_secrets
            else "Import the receipts, which show whether the change is complete.",
            kind="import-receipts",
        ),
        *do_at(
            "workstation",
            "Back up the store. Keep the backup on another machine, with any downloads or external CA files.",
            kind="back-up-store",
        ),
    )
