"""The last step of a build: what each outcome adds to the history, and when it may overwrite a directory."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from bundlegen.change import regeneration
from bundlegen.change.amendment import Amendment
from bundlegen.change.history_entry import is_same_except_time, require_identical_rebuild
from bundlegen.errors import ConflictError
from bundlegen.output import ticket_archive
from bundlegen.output.directory import StagingDirectory, require_directory
from bundlegen.output.ownership import list_builds, make_obstacle_error, take_inventory
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.outcome import can_be_replaced
from bundlegen.plan.request import lacks_required_signature
from bundlegen.status.contradictions import find_output_contradiction
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.store import Store


class Publication(NamedTuple):
    """What a build has left in the output directory.

    Attributes:
        written: False if an identical directory already existed.
        attachments: The archive for the ticket, or its parts in order.
        foreign_files: The files in the change directory that are not the change's, and were kept.
    """

    written: bool
    attachments: tuple[Path, ...]
    foreign_files: tuple[str, ...]


def publish_change(
    staging: StagingDirectory, plan: Plan, entry: HistoryEntry, store: Store, amendment: Amendment, *, replace: bool
) -> Publication:
    """Append ``entry`` to the history unless it has it already, then publish the directory and its archive.

    If the process is killed in between, the next build finds the change in the history and publishes the same bytes.
    The withdrawals of ``amendment`` are recorded in the same write, so that a failed correction changes nothing.

    Raises:
        ConflictError: The outcome does not allow the result to differ from the history or from an existing directory.
    """
    existing, history, directory = plan.existing_entry, amendment.history, staging.destination
    builds = list_builds(history, plan.name)
    inventory = take_inventory(directory, builds)
    require_directory(directory)
    differences = staging.list_differences(inventory) if directory.exists() else []
    if existing is not None and (amendment.changes or _only_adds_signature(existing, entry)):
        replace = True
    new_entry: HistoryEntry | None
    if existing is None:
        if history.entries and differences:
            _require_no_unrecorded_change(directory, store, history)
        new_entry = entry
    elif plan.outcome.name == "replace":
        new_entry = _replace(existing, entry)
    elif plan.outcome.name == "regenerate":
        new_entry = _regenerate(existing, entry, history, replace=replace)
    else:
        new_entry = _reproduce(existing, entry, history, replace=replace)
    staging.list_outdated(inventory)
    if differences and inventory.written and not replace:
        hint = "move it elsewhere"
        if existing is not None and existing.request != entry.request and can_be_replaced(existing, history):
            hint += f"; or, to use other options, {format_correction_hint(plan.name)}"
        raise ConflictError(f"{directory} already exists with different contents: {'; '.join(differences)}", hint=hint)
    place = ticket_archive.find_archive_place(directory, plan.request, builds)
    with staging.scratch_dir() as scratch:
        archive = {}
        if place.path is not None:
            has_readable_keys = not (plan.request.seal or plan.cluster.pki.has_host_keys)
            archive = ticket_archive.stage_archive(
                staging, scratch, place.path, plan.request, has_readable_keys=has_readable_keys
            )
        if obstacles := [path for path in archive if os.path.lexists(path) and path not in place.written]:
            raise make_obstacle_error(obstacles)
        if new_entry is not None:
            store.append_history(*amendment.withdrawals, new_entry)
        ticket_archive.remove_archive(place.written)
        written = staging.publish(inventory)
        ticket_archive.publish_archive(archive)
    return Publication(
        written, tuple(archive), tuple(name for name in inventory.foreign if name not in staging.checksums)
    )


def _only_adds_signature(existing: HistoryEntry, entry: HistoryEntry) -> bool:
    """Return whether ``entry`` has the same bundles as ``existing``, and the signature that their hosts require."""
    is_same_request = entry.request == existing.request.model_copy(update={"signed": True})
    return lacks_required_signature(existing) and is_same_request and entry.hosts == existing.hosts


def _require_no_unrecorded_change(directory: Path, store: Store, history: History) -> None:
    """Raise StoreError if another change has the name of a new one, which shows that the store is an old copy."""
    if contradiction := find_output_contradiction(store.path, history, directory.parent):
        raise contradiction.to_error()


def _replace(existing: HistoryEntry, entry: HistoryEntry) -> HistoryEntry | None:
    """Return the entry that supersedes ``existing``, or None if the build turned out to be the same."""
    if entry.earlier_builds and regeneration.is_regeneration(existing, entry.request):
        return _keep_age(existing, entry)
    return None if is_same_except_time(existing, entry) else entry


def _regenerate(existing: HistoryEntry, entry: HistoryEntry, history: History, *, replace: bool) -> HistoryEntry | None:
    """Return the entry of the regenerated change. Other options than the original ones make it a conflict."""
    if regeneration.is_regeneration(existing, entry.request):
        return _keep_age(existing, entry)
    return _reproduce(existing, entry, history, replace=replace)


def _reproduce(existing: HistoryEntry, entry: HistoryEntry, history: History, *, replace: bool) -> HistoryEntry | None:
    """Require the original bundles. Return an entry only if ``--replace`` has changed the files around them."""
    require_identical_rebuild(history, existing, entry, replace=replace)
    return entry if replace and not is_same_except_time(existing, entry) else None


def _keep_age(existing: HistoryEntry, entry: HistoryEntry) -> HistoryEntry:
    """Return ``entry`` with the original time, which decides whether a repeated command creates another change."""
    return entry.model_copy(update={"time": existing.time})
