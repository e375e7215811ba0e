"""The steps in a change's procedure besides the installs, of which ``open_steps`` seeks the receipts. No I/O."""

from __future__ import annotations

from collections.abc import Iterable

from bundlegen.record.formatting import join_with_and
from bundlegen.record.open_steps import NO_RECEIPT_REASON
from bundlegen.record.procedure import PLACE_NAMES, Step
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.step_kinds import STEP_KINDS
from bundlegen.record.visit import format_step_visit
from bundlegen.steps import OperatorStep
from bundlegen.store.entries import STEP_VERBS, StoredStep


def list_further_steps(record: ChangeRecord) -> tuple[StoredStep, ...]:
    """Return the required steps that the receipts of the installs do not imply. A repeated verb counts once."""
    steps: dict[tuple[str, str], StoredStep] = {}
    for step in record.procedure.steps:
        if step.bundle_verb in STEP_VERBS:
            steps |= {(item.where, item.verb): item for item in _split_by_host(record, step)}
        elif not (step.optional or step.bundle_verb or STEP_KINDS[step.kind].is_implied or _is_next_task(record, step)):
            where = _name_place(step)
            steps[where, step.description] = StoredStep(where=where, description=step.description)
    return tuple(steps.values())


def list_follow_up_steps(record: ChangeRecord) -> list[OperatorStep]:
    """Return the steps that follow the change, such as the backup. They leave no receipt, and affect no verdict."""
    steps = [step for step in record.procedure.steps if _is_next_task(record, step)]
    steps += [step for step in record.procedure.completion if step.kind != "import-receipts"]
    return [OperatorStep(step.description, where=_name_place(step), reason=NO_RECEIPT_REASON) for step in steps]


def _name_place(step: Step) -> str:
    return join_with_and(step.hosts) if step.hosts else PLACE_NAMES.get(step.place, "the workstation")


def _is_next_task(record: ChangeRecord, step: Step) -> bool:
    """Return whether a step only advises connecting a new cluster's clients, which is no part of its creation."""
    return record.operation == "create" and step.kind == "copy-credentials" and not step.hosts


def _split_by_host(record: ChangeRecord, step: Step) -> Iterable[StoredStep]:
    outcome = "linked" if step.bundle_verb == "link" else "upgraded" if step.bundle_options else "applied"
    for action in step.actions:
        command = format_step_visit(record, step, action.command or "")
        yield StoredStep(
            where=action.host, description=step.description, command=command, verb=step.bundle_verb, outcome=outcome
        )
