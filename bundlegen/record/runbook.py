"""The sections of the change record that show its procedure: checks, implementation, verification and rollback."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import count

from bundlegen.record import bundle_commands, visit
from bundlegen.record.blocks import (
    IN_CHANGE_DIRECTORY,
    Block,
    BulletList,
    CommandBlock,
    DocumentSection,
    Heading,
    Paragraph,
    Table,
    render_blocks,
)
from bundlegen.record.formatting import join_with_and
from bundlegen.record.narrative import Narrative
from bundlegen.record.procedure import PLACE_NAMES, Step
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.invocation import DEFAULT_OUTPUT


def build_sections(change: ChangeRecord, narrative: Narrative) -> Iterator[DocumentSection]:
    """Yield a section for each part of the procedure. The steps have the same numbers as on the terminal."""
    procedure = change.procedure
    numbers = count(1)
    preparation = (*_introduce_preparation(change, narrative), *_format_steps(change, procedure.preparation, numbers))
    yield DocumentSection("before", "Pre-change checks", preparation)
    if procedure.rehearsal:
        yield DocumentSection(
            "rehearsal", "Rehearsal", (*narrative.rehearsal_notes, *_format_steps(change, procedure.rehearsal))
        )
    implementation = (
        *_introduce_implementation(change, narrative),
        *_format_steps(change, procedure.implementation, numbers),
    )
    yield DocumentSection("execution", "Implementation plan", implementation)
    verification = (
        *_format_steps(change, procedure.verification, numbers),
        *narrative.closing_notes,
        *_format_steps(change, procedure.completion, numbers),
        *(() if change.restore_test_of else render_blocks("receipts", change=change)),
    )
    yield DocumentSection("after", "Post-change verification", verification)
    yield DocumentSection("rollback", "Rollback plan", tuple(_describe_rollback(change, narrative)))


def build_ticket_plans(change: ChangeRecord, narrative: Narrative) -> Iterator[DocumentSection]:
    """Yield the steps without the explanations around them, under the names of a ticket's fields."""
    procedure = change.procedure
    checks = (
        *(step for step in procedure.preparation if step.optional),
        *procedure.rehearsal,
        *(step for step in procedure.implementation if step.optional),
        *procedure.verification,
        *(step for step in procedure.completion if step.kind == "import-receipts"),
    )
    implementation = _format_steps(change, procedure.required_steps, count(1))
    yield DocumentSection("implementation", "Implementation plan", tuple(implementation))
    yield DocumentSection("backout", "Backout plan", tuple(_describe_rollback(change, narrative)))
    yield DocumentSection("test", "Test plan", tuple(_format_steps(change, checks)))


def _describe_rollback(change: ChangeRecord, narrative: Narrative) -> Iterator[Block]:
    yield Paragraph(f"{narrative.rollback_plan} {narrative.rollback_limit}".strip())
    yield from _format_steps(change, change.procedure.rollback)
    yield Heading("Limits of a rollback")
    yield BulletList(narrative.irreversible_effects)


def _introduce_preparation(change: ChangeRecord, narrative: Narrative) -> Iterator[Block]:
    yield from render_blocks(
        "transfer",
        change=change,
        signer=bundle_commands.get_signer(change),
    )
    yield from narrative.preparation_notes
    if narrative.depends_on_earlier_changes:
        yield from _describe_earlier_changes(change)


def _describe_earlier_changes(change: ChangeRecord) -> Iterator[Block]:
    """List the earlier changes that each bundle expects on its host, and the hosts without a receipt for them."""
    hosts = [host for host in change.hosts if host.after]
    if not hosts:
        return
    yield Paragraph(
        "Each bundle checks which earlier changes have run on its host. If the host skipped a change, the bundle "
        "also applies that change, where possible. If that is not possible, the bundle reports which bundle must run "
        "first, changes nothing and exits with status 11."
    )
    rows = tuple((host.name, host.after or "none", host.required or "none") for host in hosts)
    yield Table("Earlier changes", ("Host", "Previous change", "Required change"), rows)
    unconfirmed = [host.name for host in hosts if not host.after_ran]
    if unconfirmed:
        yield Paragraph(
            f"Receipts (records of a run) for the previous change are missing for {join_with_and(unconfirmed)}. The "
            "change may have run anyway: bundlegen knows only about receipts that you import with "
            "`bundlegen reconcile --pki`."
        )


def _introduce_implementation(change: ChangeRecord, narrative: Narrative) -> Iterator[Block]:
    yield from render_blocks("execution", change=change, quorum_impact=narrative.quorum_impact)
    rows = tuple(
        (str(number), host.name, f"`{host.address}`", f"`{host.bundle}`", narrative.describe_host_action(host))
        for number, host in enumerate(change.hosts, start=1)
    )
    yield Table("Hosts in order of execution", ("Order", "Host", "Address", "Bundle", "Action"), rows)


def _format_steps(change: ChangeRecord, steps: Sequence[Step], numbers: Iterator[int] | None = None) -> Iterator[Block]:
    """Yield the blocks of each step. The required ones take their numbers from ``numbers``, if it is given."""
    drive = visit.name_drive_directory(change.cluster, change.change)
    instructions = _list_workstation_instructions(change, drive)
    for step in steps:
        if step.optional:
            yield Heading(f"Optional: {step.description}")
        else:
            yield Heading(step.description if numbers is None else f"{next(numbers)}. {step.description}")
        if step.note:
            yield Paragraph(step.note)
        if step.kind in instructions:
            yield Paragraph(instructions[step.kind])
        yield from _format_actions(change, step, drive)


def _list_workstation_instructions(change: ChangeRecord, drive: str) -> dict[str, str]:
    """Return the text for each kind of step whose command depends on the workstation. It assumes the default paths."""
    # No history records a restore test.
    selection = "" if change.restore_test_of else f" --change {change.change}"
    return {
        "copy-files": f"{visit.DRIVE_NOTE} On the workstation, run: "
        f"`cp -rT {DEFAULT_OUTPUT}/{change.cluster}/{change.change} {drive}`",
        "verify-approval": f"On the workstation, run: `{visit.format_approval_check(drive)}`",
        "unlock-codes": f"On the workstation, run: `bundlegen unlock-codes {change.cluster}{selection}`",
        "delete-snapshot": f"On the workstation, run: `{visit.format_snapshot_deletion(drive)}`",
        "import-receipts": f"On the workstation, run: `bundlegen reconcile cluster.yaml {drive}`",
        "withdraw": f"On the workstation, run: `bundlegen withdraw cluster.yaml --change {change.change}`",
        "delete-test": f"On the workstation, run: `rm -r {DEFAULT_OUTPUT}/{change.cluster}/{change.change} {drive}`",
        "back-up-store": f"On the workstation, run: `bundlegen backup cluster.yaml ~/{change.cluster}.backup`",
    }


def _format_actions(change: ChangeRecord, step: Step, drive: str) -> Iterator[Block]:
    """Yield the files that a step copies and its commands, or else the machines that it concerns."""
    if any(action.copy_files for action in step.actions):
        rows = tuple((action.host, _format_file_names(action.copy_files)) for action in step.actions)
        yield Table("Files for each host, all in one directory", ("Host", "Files"), rows)
    elif step.place != "workstation" and all(action.command is None for action in step.actions):
        yield Paragraph(f"Where: {PLACE_NAMES.get(step.place) or join_with_and(step.hosts)}.")
    for action in step.actions:
        if action.command is None:
            continue
        if step.place == "workstation":
            yield CommandBlock(IN_CHANGE_DIRECTORY, action.command, step.expected_output)
            continue
        where = "" if step.place == "host" else f"On {PLACE_NAMES[step.place]}"
        line = visit.format_step_visit(change, step, action.command)
        yield CommandBlock(where, line, visit.list_expected_lines(step), action.host, step.parallel)
    if snapshot := step.actions[0].copy_snapshot:
        yield Paragraph(f"Its place on the drive: `{drive}/{snapshot}`")
    for action in step.actions:
        if action.fetch_files:
            yield Paragraph(f"{action.host} leaves {_format_file_names(action.fetch_files)} next to its bundle.")


def _format_file_names(names: Sequence[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
