"""The last step of a build: what each outcome adds to the history, and when it may overwrite a directory."""

from __future__ import annotations

import os

from bundlegen import layout
from bundlegen.change import regeneration
from bundlegen.change.amendment import Amendment
from bundlegen.change.history_entry import is_same_except_time, require_identical_rebuild
from bundlegen.output.directory import StagingDirectory
from bundlegen.output.ticket_archive import remove_ticket_archive, write_ticket_archive
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.outcome import can_be_replaced
from bundlegen.plan.request import lacks_required_signature
from bundlegen.status.contradictions import find_output_contradiction
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.store import Store
from bundlegen.system.files import file_sha256


def publish_change(
    staging: StagingDirectory, plan: Plan, entry: HistoryEntry, store: Store, amendment: Amendment, *, replace: bool
) -> bool:
    """Append ``entry`` to the history unless it has it already, then publish the directory and its archive.

    If the process is killed in between, the next build finds the change in the history and publishes the same bytes.
    The withdrawals of ``amendment`` are recorded in the same write, so that a failed correction changes nothing.

    Returns:
        False if an identical directory already existed.

    Raises:
        ConflictError: The outcome does not allow the result to differ from the history or from an existing directory.
    """
    existing, history = plan.existing_entry, amendment.history
    if existing is not None and (amendment.changes or _only_adds_signature(existing, entry)):
        # A directory that the user has modified is still not overwritten without --replace.
        replace = replace or _is_unmodified(staging, existing)
    new_entry: HistoryEntry | None
    if existing is None:
        _require_no_unrecorded_change(staging, store, history)
        new_entry = entry
    elif plan.outcome.name == "replace":
        new_entry = _replace(existing, entry)
    elif plan.outcome.name == "regenerate":
        new_entry = _regenerate(existing, entry, history, replace=replace)
    else:
        new_entry = _reproduce(existing, entry, history, replace=replace)
    is_correctable = existing is not None and existing.request != entry.request and can_be_replaced(existing, history)
    alternative = f"to use other options, {format_correction_hint(plan.name)}" if is_correctable else ""
    needs_publishing = staging.needs_publishing(replace=replace, alternative=alternative)
    if new_entry is not None:
        store.append_history(*amendment.withdrawals, new_entry)
    if needs_publishing:
        remove_ticket_archive(staging.destination)
        staging.publish()
    if plan.request.ticket.id or plan.request.extension:
        has_readable_keys = not (plan.request.seal or plan.cluster.pki.has_host_keys)
        write_ticket_archive(staging.destination, plan.request, has_readable_keys=has_readable_keys)
    return needs_publishing


def _only_adds_signature(existing: HistoryEntry, entry: HistoryEntry) -> bool:
    """Return whether ``entry`` has the same bundles as ``existing``, and the signature that their hosts require."""
    is_same_request = entry.request == existing.request.model_copy(update={"signed": True})
    return lacks_required_signature(existing) and is_same_request and entry.hosts == existing.hosts


def _is_unmodified(staging: StagingDirectory, existing: HistoryEntry) -> bool:
    """Return whether the destination is missing, or is the build ``existing`` and has no other files."""
    directory = staging.destination
    if not os.path.lexists(directory):
        return True
    has_other_files = any(not (staging.path / path.name).exists() for path in directory.iterdir())
    return not has_other_files and file_sha256(directory / layout.CHECKSUMS_FILE) == existing.sums


def _require_no_unrecorded_change(staging: StagingDirectory, store: Store, history: History) -> None:
    """Raise StoreError if another change has the name of a new one, which shows that the store is an old copy."""
    directory = staging.destination
    if history.entries and os.path.lexists(directory) and staging.needs_publishing(replace=True):
        contradiction = find_output_contradiction(store.path, history, directory.parent)
        if contradiction is not None:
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
