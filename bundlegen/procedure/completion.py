"""The steps on the workstation that begin or end a change, a rollback or a recovery."""

from __future__ import annotations

from typing import Final

from bundlegen.errors import VerificationError
from bundlegen.procedure.outline import Outline
from bundlegen.procedure.steps import do_at
from bundlegen.record.procedure import Step

BACKUP_DESCRIPTION: Final = "Back up the store, and copy the file to another machine."
SNAPSHOT_DELETION_DESCRIPTION: Final = "Delete the snapshot from the drive, because it contains all Secrets."
_WITHDRAWAL_CONDITIONS: Final = {"remove": "Do this only if no member has been removed. Otherwise, finish the change."}


def list_opening_steps(change: Outline) -> list[Step]:
    """Return the backup that must come first if the change leaves the store with the only copy of the CA key."""
    if not change.ca_key_leaves:
        return []
    return do_at("workstation", describe_backup_before(change.ca_key_leaves), kind="back-up-store")


def describe_backup_before(key_host: str) -> str:
    """Return the description of the backup that precedes the removal of the CA key from ``key_host``."""
    return f"Back up the store to another machine first, because {key_host} will delete its copy of the CA key."


def list_completion_steps(change: Outline) -> tuple[Step, ...]:
    """Return the import of the receipts and the backup. They have no commands, which depend on the workstation."""
    return (
        *_delete_plain_snapshot(change),
        *do_at("workstation", describe_import(has_secrets=change.has_plain_keys), kind="import-receipts"),
        *do_at("workstation", BACKUP_DESCRIPTION, kind="back-up-store"),
    )


def list_cancellation_steps(change: Outline) -> tuple[Step, ...]:
    """Return the steps that end a rollback. Without them, the next change would require or repeat this one."""
    notes = [_WITHDRAWAL_CONDITIONS.get(change.operation, "Skip this only if you will run the same bundles again.")]
    if change.edited_fields:
        notes.append("Then revert any edits that you made for it in `cluster.yaml`.")
    if change.operation == "replace":
        host = change.member_hosts[0].name
        notes.append(
            f"If the bundle has removed the old member, {host} is no longer in the cluster. In that case, replace it "
            "again, or delete it from `cluster.yaml` and build with `--by`."
        )
    return (
        *_delete_plain_snapshot(change),
        *do_at(
            "workstation",
            "Import the receipts, if any host has run a bundle.",
            kind="import-receipts",
            note=f"This exits with status {VerificationError.exit_code}, because the change is not complete.",
            exit_codes=(VerificationError.exit_code,),
        ),
        *do_at("workstation", "Withdraw the change.", kind="withdraw", note=" ".join(notes)),
        *do_at("workstation", "Back up the store.", kind="back-up-store"),
    )


def _delete_plain_snapshot(change: Outline) -> list[Step]:
    """Return the step that takes the snapshot of a restore off the drive, unless it has traveled sealed."""
    if change.operation != "restore" or change.seals_snapshot:
        return []
    return do_at("workstation", SNAPSHOT_DELETION_DESCRIPTION, kind="delete-snapshot")


def describe_import(*, has_secrets: bool) -> str:
    """Return the description of the step that imports the receipts."""
    if has_secrets:
        return "Import the receipts, and then delete the change from the drive, because it has secrets."
    return "Import the receipts, which show whether the change is complete."
