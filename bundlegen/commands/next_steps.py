"""The procedure of a change, as the terminal shows it after a build."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import groupby
from typing import Final

from bundlegen import layout
from bundlegen.change.build import BuildResult
from bundlegen.commands.drive import make_copy_step
from bundlegen.commands.image_steps import list_clones, make_clone_step
from bundlegen.plan.procedure import get_signing_trust
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.procedure.preparation import describe_code_step
from bundlegen.record import bundle_commands
from bundlegen.record.procedure import PLACE_NAMES, Step
from bundlegen.record.visit import (
    CHECKSUM_NOTE,
    format_approval_check,
    format_snapshot_deletion,
    format_step_visit,
    name_drive_directory,
)
from bundlegen.steps import OperatorStep, format_step
from bundlegen.system.invocation import SPEC, Command, format_backup_command, quote_path
from bundlegen.system.prose import Remark

_KINDS_OF_AN_INSTALL: Final = ("prepare-hosts", "join-parts", "trust-signers", "write-verifier", "bundle")
"""The steps that are done on a host once it has run its bundle."""


def format_next_steps(result: BuildResult, snapshot: str | None, finished_hosts: Collection[str]) -> list[str]:
    """Return the lines of the numbered steps that only the operator can do, and that are not done yet.

    Args:
        result: The change that was built.
        snapshot: The value of ``--snapshot``, if it was given.
        finished_hosts: The hosts whose receipts show that they have run the change.
    """
    procedure, record = result.record.procedure, result.directory / layout.RECORD_MARKDOWN
    drive = name_drive_directory(result.record.cluster, result.record.change)
    clones = [host for host in list_clones(result.plan, result.directory) if host not in finished_hosts]
    uses_drive = any(host.name not in (*clones, *finished_hosts) for host in result.record.hosts)
    asking_hosts = [
        host.name
        for host in result.record.hosts
        if host.unlock_code == "needed" and host.name not in (*clones, *finished_hosts)
    ]
    steps: list[tuple[int, OperatorStep]] = []
    for number, step in enumerate(procedure.required_steps, start=1):
        hosts = [host for host in clones if step.place == "workstation" or host in step.hosts]
        if hosts and (clone_step := make_clone_step(step.kind, result.plan, hosts, [drive] * uses_drive)):
            steps.append((number, clone_step))
        if step.kind == "unlock-codes":
            if asking_hosts:
                steps.append(
                    (number, OperatorStep(describe_code_step(asking_hosts), [f"{make_codes_command(result)}"]))
                )
            continue
        if clones and (
            step.kind == "import-receipts" or (step.kind in ("copy-files", "verify-approval") and not uses_drive)
        ):
            continue
        done = (*clones, *finished_hosts) if step.kind in _KINDS_OF_AN_INSTALL else ()
        if actions := tuple(action for action in step.actions if action.host not in done):
            commands = _format_actions(step.model_copy(update={"actions": actions}), result, drive, snapshot)
            steps.append((number, OperatorStep(f"{step.description} {step.note}".rstrip(), [*commands])))
    lines = [""]
    if clones:
        lines += [f"These steps are for clones of the golden image. For other machines, follow {record}.", ""]
    # Without clones, the steps have the numbers that they have in the record.
    for position, (number, printed_step) in enumerate(steps, start=1):
        lines += format_step(position if clones else number, printed_step)
    contents = "A rehearsal, optional checks" if procedure.rehearsal else "Optional checks"
    return [*lines, "", f"{contents} and the rollback plan: {record}"]


def _format_actions(step: Step, result: BuildResult, drive: str, snapshot: str | None) -> Iterator[str]:
    """Yield the commands of a step, including those that depend on the workstation's paths."""
    action = step.actions[0]
    if action.copy_files:
        yield from make_copy_step(result.directory, drive).lines
    elif action.copy_snapshot and snapshot and not snapshot.startswith(DIGEST_PREFIX):
        yield f"cp {quote_path(snapshot)} {drive}/{action.copy_snapshot}"
    elif action.copy_snapshot:
        yield Remark(f"Its place on the drive: {drive}/{action.copy_snapshot}")
        if result.record.snapshot:
            yield Remark(f"SHA-256 of the snapshot: {result.record.snapshot}")
    elif step.kind == "verify-approval":
        yield format_approval_check(drive)
    elif step.kind == "delete-snapshot":
        yield format_snapshot_deletion(drive)
    elif step.kind == "import-receipts":
        yield f"{Command('reconcile', SPEC, drive)}"
    elif step.kind == "back-up-store":
        yield format_backup_command(result.record.cluster)
        yield from _list_first_change_advice(result)
    elif step.place != "workstation":
        yield from _format_host_commands(step, result)
    elif action.command:
        yield f"(cd {quote_path(result.directory)} && {action.command})"


def make_codes_command(result: BuildResult) -> Command:
    """Return the command that shows the unlock codes of a change. Those of a new change are the current ones."""
    selection = () if result.plan.outcome.may_issue else ("--change", result.record.change)
    return Command("unlock-codes", result.record.cluster, *selection)


def _list_first_change_advice(result: BuildResult) -> Iterator[str]:
    """Yield what else a new, protected cluster depends on."""
    if result.record.after:
        return
    secrets = ["the signing key"] * result.record.signed
    if result.plan.cluster.pki.ca_files is None and not result.has_unencrypted_ca_key:
        secrets.append("the CA key's passphrase")
    if secrets:
        yield Remark(f"Keep a copy of {' and '.join(secrets)} in another place.")


def _format_host_commands(step: Step, result: BuildResult) -> Iterator[str]:
    """Yield the commands of a step on hosts. They share one heading if they are the same, or name their hosts."""
    is_serial = not step.parallel and len(step.hosts) > 1
    pace = ", one at a time, and stop if one fails" if is_serial else ""
    if step.bundle_verb:
        # The apply command names no host, so hosts with and without it get headings of their own.
        for is_applied, group in groupby(step.actions, key=lambda action: layout.APPLY_COMMAND in str(action.command)):
            lines = {action.host: format_step_visit(result.record, step, action.command or "") for action in group}
            yield from (Remark(f"On {', '.join(lines)}{pace}:"), *dict.fromkeys(lines.values()))
            if not is_applied and not bundle_commands.get_signer(result.record):
                yield Remark(CHECKSUM_NOTE)
        return
    default_command = _format_signers_command(result) if step.kind == "trust-signers" else None
    for command, actions in groupby(step.actions, key=lambda action: action.command or default_command):
        machines = PLACE_NAMES.get(step.place) or ", ".join(action.host for action in actions)
        if command is not None:
            yield from (Remark(f"On {machines}{pace}:"), format_step_visit(result.record, step, command))
        elif result.record.operation != "create":
            yield Remark(f"Where: {machines}")


def _format_signers_command(result: BuildResult) -> str | None:
    """Return the command that writes the trusted keys. It comes from the specification, never from the change."""
    trust = get_signing_trust(result.plan)
    return None if trust is None else bundle_commands.format_signers_command(trust)
