"""Remedies that several messages share."""

from __future__ import annotations

import shlex
from itertools import takewhile
from pathlib import Path

from bundlegen.plan.request import format_options, restrict_to_operation, strip_change_selection
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command, get_invocation, quote_path
from bundlegen.system.prose import mark_command


def make_import_command(cluster: str, change: str) -> Command:
    """Return the command that imports the receipts of ``change`` from the directory ``receipts``."""
    invocation = get_invocation()
    # reconcile imports receipts only if --pki is given, so the option is needed even for the default directory.
    return Command("reconcile", invocation.output / cluster / change, "receipts", "--pki", invocation.pki)


def make_withdraw_command(change: str) -> Command:
    """Return the command that withdraws ``change``. Without the name, it could repeat an earlier withdrawal instead."""
    return Command("withdraw", SPEC, "--change", change)


def format_withdraw_commands(*changes: str) -> str:
    """Return the command line that withdraws ``changes``, which are given oldest first."""
    return " && ".join(format(make_withdraw_command(change)) for change in reversed(changes))


def format_correction_hint(*changes: str) -> str:
    """Return how to correct ``changes``, oldest first. The last withdrawal prints the command that builds again.

    A missing receipt proves nothing, hence the condition.
    """
    commands = format_withdraw_commands(*changes)
    pronoun = "it" if len(changes) == 1 else "them"
    return f"if no host has run {' or '.join(changes)}, withdraw {pronoun} and build again: {commands}"


def make_build_command(withdrawn: HistoryEntry, latest: HistoryEntry | None) -> Command:
    """Return the command that builds a change like ``withdrawn`` after ``latest``."""
    request = withdrawn.request
    hosts = request.hosts if request.within is None else withdrawn.hosts
    # The signer of golden images lasts by itself, and so does sealing unless the specification turns it off.
    needs_seal = request.seal and withdrawn.spec.get("pki", {}).get("seal") is False
    request = restrict_to_operation(request, request.operation)
    words = shlex.split(format_options(request.model_copy(update={"signed": False, "signer": "", "seal": needs_seal})))
    if withdrawn.sealed_snapshot is not None:
        # A checksum is not enough to seal the snapshot again.
        words[words.index("--snapshot") + 1] = "FILE"
    if latest is not None and latest.operation == request.operation:
        words.append("--new")
    return Command(request.operation or "build", SPEC, *hosts, *words, *_list_key_words(withdrawn))


def _list_key_words(change: HistoryEntry) -> tuple[str, ...]:
    """Return the option that signs like ``change``, unless a suggested command gets or finds a key anyway."""
    return ("--sign-key", "KEY") if change.request.signed and "--sign-key" not in get_invocation().options else ()


def make_rebuild_command(change: HistoryEntry) -> Command:
    """Return the command that writes ``change`` again. It takes a signing key only if the change was signed."""
    if not change.request.signed:
        return Command("build", SPEC, "--change", change.name, without=("--sign-key",))
    return Command("build", SPEC, "--change", change.name, *_list_key_words(change))


def list_output_options(request: Request) -> list[str]:
    """Return the words that make ``build`` write the same files as ``request`` did, except for a signature."""
    words = shlex.split(format_options(strip_change_selection(request).model_copy(update={"signed": False})))
    return [*words, "--allowed-signers", "FILE"] if request.signer else words


def format_import_hint(cluster: str, change: str) -> str:
    """Return the instructions for importing the receipts of ``change``."""
    return f"copy the hosts' receipts to receipts/ and run: {make_import_command(cluster, change)}"


def format_withdraw_hint(change: str) -> str:
    """Return the instructions for withdrawing ``change``.

    A missing receipt does not prove that a change was not run, because importing receipts is optional. The advice must
    therefore always carry this condition.
    """
    return f"if you are sure that no host has run it, withdraw {change}: {make_withdraw_command(change)}"


def list_cancellation_warnings(history: History) -> list[str]:
    """Return a warning if a change was rolled back but not withdrawn, and no host has run a later one."""
    pending: list[HistoryEntry] = []
    for change in takewhile(lambda entry: not history.hosts_touched_by(entry), reversed(history.changes)):
        pending.append(change)
        if history.is_canceled(change):
            commands = format_withdraw_commands(*(entry.name for entry in reversed(pending)))
            problem = f"{change.name} was rolled back, but later changes still build on it"
            return [f"{problem}; unless you will run it again, revert any edits that it made, and run: {commands}"]
    return []


def format_unconfirmed_change_hint(cluster: str, change: str) -> str:
    """Return the remedies for an error that arises because it is unknown whether ``change`` was run."""
    return f"if a host has run {change}, {format_import_hint(cluster, change)}; {format_withdraw_hint(change)}"


def format_new_store_hint(change: str, request: Request, store: Path, *extra_options: str) -> str:
    """Return the instructions for building the first change again with another CA. No CA is ever deleted."""
    request = restrict_to_operation(request, request.operation)
    options = format_options(request.model_copy(update={"signed": False, "signer": ""}), is_typed=True)
    build = Command(request.operation or "build", SPEC, *shlex.split(options), *extra_options)
    return (
        f"if no host has run {change}, set the store aside and start again with another CA: "
        f"{make_withdraw_command(change)} && {format_set_aside_command(store)} && {build}"
    )


def format_set_aside_command(store: Path) -> str:
    """Return the command that moves a store into a new directory next to that of the stores."""
    template = quote_path(f"{store.parent.absolute()}.unused-XXXXXX")
    return mark_command(f'mv {quote_path(store)} "$(mktemp -d {template})"')


def format_first_change_hint() -> str:
    """Return the advice to build the first change. It names both commands, because ``build`` starts with no data."""
    return f"run: {Command('build', SPEC)}; to move an existing cluster in instead, run: {Command('restore', SPEC)}"
