"""The procedure of each operation."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from bundlegen.procedure import move_in, restore, restore_test, rolling
from bundlegen.procedure.completion import list_cancellation_steps, list_completion_steps, list_opening_steps
from bundlegen.procedure.outline import Outline, outline_record
from bundlegen.procedure.payload import ask_for_missing_payload
from bundlegen.record.procedure import Procedure
from bundlegen.record.schema import ChangeRecord

PROCEDURES: Final[Mapping[str, Callable[[Outline], Procedure]]] = {
    "create": rolling.list_create_steps,
    "adopt": rolling.list_adopt_steps,
    "configure": rolling.list_configure_steps,
    "upgrade": rolling.list_upgrade_steps,
    "renew": rolling.list_renew_steps,
    "rotate-ca": rolling.list_rotate_ca_steps,
    "add": rolling.list_add_steps,
    "remove": rolling.list_remove_steps,
    "replace": rolling.list_replace_steps,
    "restore": restore.list_restore_steps,
}


def build_procedure(change: Outline) -> Procedure:
    """Return the steps of a change."""
    procedure = move_in.list_move_in_steps(change) if change.moves_in else PROCEDURES[change.operation](change)
    rollback = (*procedure.rollback, *list_cancellation_steps(change))
    preparation = (*list_opening_steps(change), *ask_for_missing_payload(change), *procedure.preparation)
    return procedure.model_copy(
        update={"preparation": preparation, "completion": list_completion_steps(change), "rollback": rollback}
    )


def add_procedure(change: ChangeRecord) -> ChangeRecord:
    """Return the record with the procedure that follows from its other fields."""
    outline = outline_record(change)
    if change.restore_test_of:
        procedure = restore_test.list_restore_test_steps(outline, change.tested_key_count)
        return change.model_copy(update={"procedure": procedure})
    return change.model_copy(update={"procedure": build_procedure(outline)})
