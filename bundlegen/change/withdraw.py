"""Withdrawal of the latest change, before any host has run it."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import partial
from itertools import dropwhile
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.change.store_location import require_expected_store
from bundlegen.errors import ConflictError, UsageError
from bundlegen.forks.contradictions import find_divergence
from bundlegen.output import ticket_archive
from bundlegen.output.directory import remove_unfinished_changes, remove_written_files
from bundlegen.output.ownership import list_builds, take_inventory, warn_about_foreign_files
from bundlegen.plan.hints import format_correction_hint, format_first_change_hint, format_import_hint
from bundlegen.record.visit import format_rollback_visit
from bundlegen.spec.load import load_spec
from bundlegen.store.entries import HistoryEntry, Request, WithdrawalEntry
from bundlegen.store.history import History
from bundlegen.store.history_file import load_history
from bundlegen.store.signing_keys import publish_public_key
from bundlegen.store.store import Store, load_recorded_specs
from bundlegen.system import clock
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command


class WithdrawalResult(NamedTuple):
    """The outcome of a withdrawal.

    Attributes:
        change: The withdrawn change.
        latest: The change that is now the latest, or None if there is none.
        already_withdrawn: Whether an earlier run had withdrawn the change.
        directory: The path of the change directory.
        warnings: What was kept in that directory, because no build wrote it.
    """

    change: HistoryEntry
    latest: HistoryEntry | None
    already_withdrawn: bool
    directory: Path
    warnings: tuple[str, ...]


def withdraw_change(spec: Path, output: Path, pki: Path, name: str | None) -> WithdrawalResult:
    """Mark the latest change as withdrawn in the history, and remove its directory from ``output``.

    ``name`` is the change that the user means, if given. Repeating the command without it does not withdraw a second
    change.

    Raises:
        SpecError: The specification is invalid.
        UsageError: There is no change, or ``name`` is not the latest one.
        StoreError: The store is missing or damaged.
        ConflictError: A receipt shows that a host has run the change.
    """
    cluster = load_spec(spec, with_images=False, recorded=partial(load_recorded_specs, pki)).cluster
    require_expected_store(spec, cluster, pki, output, Request(), load_history(pki / cluster.name), existing=True)
    with Store.open(pki, cluster.name) as store:
        history = store.load_history()
        if contradiction := find_divergence(store.path, history):
            raise contradiction.to_error()
        change, already_withdrawn = _select_change(history, name)
        if not already_withdrawn:
            store.append_history(*plan_withdrawal(history, (change,), cluster.name, clock.now()))
        latest = store.load_history().latest
        if latest is not None and latest.signing_key:
            publish_public_key(store.path, latest.signing_key)
        warnings = remove_change_files(output / cluster.name, change, history)
        directory = output / cluster.name / change.name
        return WithdrawalResult(change, latest, already_withdrawn, directory, warnings)


def plan_withdrawal(
    history: History, changes: Sequence[HistoryEntry], cluster: str, now: datetime
) -> tuple[WithdrawalEntry, ...]:
    """Return the entries that withdraw ``changes``, which are the latest ones, oldest first.

    Raises:
        ConflictError: A receipt shows that a host has run one of them.
    """
    for change in changes:
        if hosts := history.hosts_touched_by(change):
            command = format_rollback_visit(cluster, change, hosts[0])
            raise ConflictError(
                f"cannot withdraw {change.name}: receipts show that {', '.join(hosts[:4])} ran it",
                hint=f"build a new change instead; or roll back each host ({command}), then "
                f"{format_import_hint(cluster, change.name)}",
            )
    return tuple(WithdrawalEntry(number=change.number, time=now) for change in reversed(changes))


def remove_change_files(cluster_output: Path, change: HistoryEntry, history: History) -> tuple[str, ...]:
    """Remove what the builds of a withdrawn change have written, and return warnings about the other files."""
    directory, builds = cluster_output / change.name, list_builds(history, change.name)
    remove_unfinished_changes(cluster_output)
    ticket_archive.remove_archive(ticket_archive.find_written_archive(directory, builds))
    inventory = take_inventory(directory, builds)
    remove_written_files(directory, inventory)
    warnings = [*warn_about_foreign_files(directory, inventory.foreign)]
    if directory.is_symlink() or any(name.endswith(layout.BUNDLE_SUFFIX) for name in inventory.foreign):
        warnings.append(f"{directory} still has bundles; make sure that nobody runs them")
    if layout.RECEIPTS_DIR in inventory.foreign:
        warnings.append(
            f"{directory} has receipts, so a host may have run {change.name}; import them: "
            f"{Command('reconcile', SPEC, directory / layout.RECEIPTS_DIR)}"
        )
    return tuple(map(UrgentWarning, warnings))


def _select_change(history: History, name: str | None) -> tuple[HistoryEntry, bool]:
    """Return the change to withdraw, and whether it has already been withdrawn."""
    withdrawn, latest = history.last_withdrawn, history.latest
    if withdrawn is not None and name in (None, withdrawn.name):
        return withdrawn, True
    if latest is None:
        raise UsageError("there is no change to withdraw", hint=f"to build one, {format_first_change_hint()}")
    if name not in (None, latest.name):
        hint = "only the latest change can be withdrawn"
        later = [*dropwhile(lambda change: change.name != name, history.changes)]
        if later and not any(map(history.hosts_touched_by, later)):
            hint += f"; {format_correction_hint(*(change.name for change in later))}"
        raise UsageError(f"--change {name}: the latest change is {latest.name}", hint=hint)
    return latest, False
