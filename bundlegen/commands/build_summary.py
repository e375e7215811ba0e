"""The result of a build, as the terminal shows it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from bundlegen import layout
from bundlegen.change.build import BuildResult
from bundlegen.change.earlier_secrets import starts_sealing
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.attachments import describe_attachments
from bundlegen.commands.image_steps import list_image_notes
from bundlegen.commands.next_steps import format_next_steps, make_codes_command
from bundlegen.plan.hints import (
    format_import_hint,
    list_cancellation_warnings,
    make_rebuild_command,
    make_withdraw_command,
)
from bundlegen.record.bundle_commands import get_signer
from bundlegen.record.formatting import format_ca_round
from bundlegen.record.private_keys import describe_earlier_secrets
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.tables import format_date
from bundlegen.status.results import judge_history
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, ReceiptEntry
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import Remark
from bundlegen.system.text import format_size, format_table, pluralize, truncate_list


def print_warnings(result: BuildResult, warnings: Sequence[str], console: Console) -> None:
    """Print the warnings of a build, and the changes that it withdrew."""
    for warning in warnings:
        console.warn(warning)
    if withdrawn := [change.name for change in result.plan.amendment.changes]:
        console.info(f"withdrew {', '.join(withdrawn)}; delete every copy of the withdrawn bundles")


def print_build_summary(result: BuildResult, warnings: Sequence[str], arguments: Arguments, console: Console) -> None:
    """Print what the change contains and the next steps. The warnings come last, so that they stay on the screen."""
    try:
        _print_change(result, arguments, console)
    finally:
        print_warnings(result, warnings, console)
    # A first build fits on the screen, unless warnings follow it.
    is_long = bool(result.record.after or warnings)
    if is_long and result.plan.outcome.name != "keep" and not result.rejection:
        console.print_closing(f"Change {result.plan.name} is ready in {result.directory}{os.sep}.")


def _print_change(result: BuildResult, arguments: Arguments, console: Console) -> None:
    if result.plan.outcome.name == "keep":
        version = result.record.versions["bundlegen"]
        console.info(f"{result.directory} was built by bundlegen {version} and was left unchanged")
        console.info(f"outcome: {result.plan.outcome}")
        console.print_summary(f"Change {result.plan.name} of {result.plan.cluster.name} is in {result.directory}")
        for note in result.notes:
            console.info(note)
        return
    if not result.written:
        console.info(f"{result.directory} is up to date; nothing was written")
    lines = [
        *_describe_change(result),
        *_announce_first_bundles(result),
        *_list_bundles(result.record, result.directory),
        *([] if _is_first_build(result) else [f"Outcome: {result.plan.outcome}"]),
        f"The change is in {result.directory}{os.sep}",
        *_describe_key_protection(result),
        *_describe_next_steps(result, arguments),
    ]
    console.print_summary(lines)
    for note in (*_list_history_notes(result, arguments), *result.notes, *_list_setup_notes(result)):
        console.info(note)


def _describe_next_steps(result: BuildResult, arguments: Arguments) -> list[str]:
    """Return the steps that carry out a change or, if the hosts would refuse it as unsigned, a line that says so."""
    if result.rejection and not result.record.signed and get_signer(result.record):
        return ["", "Do not copy the files yet. Sign the change first, as the last warning describes."]
    plan = result.plan
    lines = [*describe_attachments(result), *list_image_notes(plan)]
    finished_hosts: tuple[str, ...] = ()
    if plan.existing_entry is not None and plan.outcome.name != "replace":
        hosts = judge_history(result.history).changes[plan.number].hosts.values()
        superseded_hosts = (host.host for host in hosts if host.superseded_by)
        finished_hosts = (*result.history.hosts_that_completed(plan.existing_entry), *superseded_hosts)
    if set(finished_hosts) >= set(plan.hosts):
        steps = result.directory / layout.RECORD_MARKDOWN
        return [
            *lines,
            "",
            f"Every host has run this change or a later one, according to the receipts. Its steps are in {steps}.",
        ]
    return [*lines, *format_next_steps(result, arguments.snapshot, finished_hosts)]


def _list_history_notes(result: BuildResult, arguments: Arguments) -> Iterator[str]:
    """Yield notes about changes that no imported receipt confirms.

    Importing receipts is optional. If the store has none, the lack of one does not suggest that a change was not run,
    so these notes propose to withdraw only a restore, which would discard data if it were run late.
    """
    plan = result.plan
    uses_receipts = any(isinstance(entry, ReceiptEntry) for entry in plan.prior_history.entries)
    previous_change, previous = plan.prior_history.latest, ""
    if previous_change is not None and not plan.history.hosts_that_completed(previous_change):
        # A change that was rolled back has a warning of its own.
        previous = "" if list_cancellation_warnings(result.history) else previous_change.name
    is_new_second_round = plan.ca_round == "2" and plan.outcome.name == "new" and not arguments.new
    if previous and is_new_second_round and previous_change and previous_change.operation == plan.operation.name:
        yield (
            f"{plan.name} is round 2 of the CA rotation, because round 1 has already been built\n"
            f"If you meant to rebuild round 1, run: {make_withdraw_command(plan.name)} && "
            f"{make_rebuild_command(previous_change)}"
        )
    # A restore does not depend on any earlier change.
    if previous and not plan.operation.restores_cluster:
        note = f"if the hosts have not run the previous change ({previous}), run its bundles first"
        if previous_change is not None and previous_change.operation == "restore":
            note += (
                "\nIf you have canceled that restore, do not run it. Instead, build this change again after: "
                f"{make_withdraw_command(plan.name)} && {make_withdraw_command(previous)}"
            )
        if uses_receipts:
            note += f"\nIf they have, {format_import_hint(plan.cluster.name, previous)}"
        yield note
    if arguments.command != "build" and plan.outcome.name != "new" and not arguments.replace:
        note = (
            f"no new change was created, because {plan.name} is less than a day old and no receipt for it has been "
            "imported\n"
            "If the hosts have run it and you need another change, "
            + format_import_hint(plan.cluster.name, plan.name)
            + ("" if plan.operation.adopts_cluster else "\nWithout the receipts, repeat the command with --new")
        )
        if uses_receipts:
            command = make_withdraw_command(plan.name)
            note += f"\nIf you are sure that no host has run it, you can withdraw it instead: {command}"
        yield note


def _list_setup_notes(result: BuildResult) -> Iterator[str]:
    """Yield what the cluster lacks for production. Only its very first build says so."""
    cluster = result.plan.cluster
    if not _is_first_build(result):
        return
    if cluster.pki.has_host_keys and result.has_unencrypted_ca_key:
        yield f"the CA key in the store is not encrypted; to encrypt it, run: {Command('encrypt-ca-key', SPEC)}"


def _is_first_build(result: BuildResult) -> bool:
    return result.plan.number == FIRST_CHANGE_NUMBER and result.plan.outcome.name == "new"


def _describe_change(result: BuildResult) -> list[str]:
    """Return the lines that say what a change does and which hosts it skips, unless that is obvious."""
    plan = result.plan
    previous = plan.prior_history.latest
    if result.record.moves_in:
        return [
            f"Change {plan.name} starts {plan.cluster.name} as a NEW cluster, because its store has no earlier change.",
            "To restore a cluster that bundlegen built, select its store with --pki instead.",
            "",
        ]
    if previous is None:
        return []
    lines = [f"Change {plan.name} of {plan.cluster.name}, after {previous.name}:"]
    if plan.operation.is_explicit:
        host_names = ", ".join(
            name for name in plan.hosts if name in plan.new_members or not plan.operation.replaces_member
        )
        lines.append(Remark(f"  {plan.operation.name} {host_names}{format_ca_round(plan.ca_round)}"))
    lines += [Remark(f"  {difference}") for difference in plan.differences]
    if starts_sealing(plan):
        lines.append(Remark("  pki.seal: false -> true"))
    if skipped := [host.name for host in plan.cluster.all_hosts if host.name not in plan.hosts]:
        reason = "not part of this operation" if plan.operation.is_explicit else "nothing changes there"
        lines.append(Remark(f"  no bundle for {', '.join(skipped)}: {reason}"))
    return lines


def _announce_first_bundles(result: BuildResult) -> Iterator[str]:
    """Yield the bundles of a first change, and whether they bring kubelet, which is final once a host has run one."""
    record = result.record
    if record.after:
        return
    bundles = ", ".join(truncate_list([host.bundle for host in record.hosts]))
    verb = "Built" if result.written else "There are" if len(record.hosts) > 1 else "There is"
    contents = " with kubelet and containerd" if record.binaries else ""
    yield f"{verb} {pluralize(len(record.hosts), 'bundle')}{contents}: {bundles}"
    if _is_first_build(result) and not (record.binaries or result.plan.operation.adopts_cluster or result.rejection):
        yield (
            "The bundles expect kubelet and a container runtime from the hosts' packages. They can bring both instead, "
            "with the images, but only if you decide that before a host runs one. For that, run the script that "
            f"{Command('downloads', SPEC)} prints, add its output to the specification, and run: "
            f"{Command('build', SPEC, '--amend', record.change)}"
        )


def _list_bundles(record: ChangeRecord, directory: Path) -> list[str]:
    """Return a table of a change's bundles and shared files, unless it is a first change with only the bundles."""
    if not (record.after or record.base or record.payload):
        return []
    rows = [(host.name, host.bundle, format_size(host.size), format_date(host.first_expiry)) for host in record.hosts]
    if record.base is not None:
        rows.append(("(images)", record.base.bundle, format_size(record.base.size), "-"))
    if record.payload is not None and (directory / record.payload.file).exists():
        size = "-" if record.payload.size is None else format_size(record.payload.size)
        rows.append(("(shared)", record.payload.file, size, "-"))
    return [format_table(("HOST", "BUNDLE", "SIZE", "FIRST EXPIRY"), rows)]


def _describe_key_protection(result: BuildResult) -> Iterator[str]:
    """Yield what the steps do not say about the secrets in these bundles and in earlier ones."""
    record = result.record
    if not (record.has_host_keys or record.sealed):
        yield "Each host's bundle contains private keys. Treat it as a secret."
    # Nothing on the workstation shows that a machine was reinstalled.
    if record.operation == "restore" and any(host.unlock_code == "remembered" for host in record.hosts):
        yield "A machine that is new or was wiped asks for its unlock code. To show the codes, run:"
        yield f"  {make_codes_command(result)}"
    # The record of a rebuilt change cannot know about a later rotation.
    latest = result.history.latest if record.earlier_secrets else None
    if latest is not None and any(ca.sha256_fingerprint == latest.cas[0] for ca in record.cas[-1:]):
        yield describe_earlier_secrets(record)
        if record.ca_round != "1":
            yield f"To rotate the CA after this change, run: {Command('rotate-ca', SPEC)}"
