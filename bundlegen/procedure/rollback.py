"""The steps that revert a change after it has succeeded."""

from __future__ import annotations

from bundlegen.procedure.control_planes import finish_rollback
from bundlegen.procedure.outline import BundleHost, Outline
from bundlegen.procedure.steps import ROLLED_BACK_LINE, do_on_hosts, format_verb_command, run_bundles
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Step


def roll_back_with_bundles(change: Outline) -> list[Step]:
    """Return the step in which each host runs its bundle's ``rollback``, in reverse order."""
    note = ""
    # If this change installs the apply command, the rollback command does not exist on a host that has not run it.
    if not change.next_signer or all(map(change.has_verifier, change.hosts)):
        note = "On a host that has not run this change, the command prints “Nothing to roll back” and changes nothing."
    if change.operation == "replace":
        note = f"{note} “As it was before” does not mean that the old member is back.".lstrip()
    description = "Roll back each host with its bundle."
    options = _list_confirmation(change)
    if options:
        description += " That removes any member that this change has installed, and moves its data aside."
    return run_bundles(change, change.hosts[::-1], description, "rollback", *options, is_installed=True, note=note)


def roll_back(change: Outline) -> list[Step]:
    """Return :func:`roll_back_with_bundles`, and the alternative for a change that does not alter the membership."""
    notes = {
        "To review the effects first, omit `--yes`."
        if host.after
        else "Without `--to`, the command rolls back the newest change on the host."
        for host in change.hosts
    }
    return [
        *roll_back_with_bundles(change),
        *do_on_hosts(
            change.hosts[::-1],
            "If you no longer have a bundle, use the copy of the installer on its host instead.",
            lambda host: _format_installed_rollback(change, host),
            kind="roll-back-without-bundle",
            note=" ".join(sorted(notes)),
            expected_output=(WILDCARD, ROLLED_BACK_LINE),
        ),
        *finish_rollback(change),
    ]


def _format_installed_rollback(change: Outline, host: BundleHost) -> str:
    options = ("--to", host.after, "--yes") if host.after else _list_confirmation(change)
    return format_verb_command(change, host, "rollback", *options)


def _list_confirmation(change: Outline) -> tuple[str, ...]:
    """Return the option that a rollback needs without a terminal if it removes a member."""
    return ("--yes",) if change.operation in {"create", "add", "replace", "restore"} else ()
