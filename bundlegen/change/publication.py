"""The last step of a build: what it adds to the history, and how its files replace those of an earlier build."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from bundlegen.change import regeneration, repetition, restore_test
from bundlegen.change.model import BuildPlan
from bundlegen.forks.contradictions import find_output_contradiction
from bundlegen.output import ticket_archive
from bundlegen.output.directory import StagingDirectory
from bundlegen.output.ownership import take_inventory
from bundlegen.store import signing_keys
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.store import Store
from bundlegen.system.text import truncate_list


class Publication(NamedTuple):
    """The result of a build in the output directory.

    Attributes:
        written: False if an identical directory already existed.
        attachments: The archive for the ticket, or its parts in order.
        foreign_files: The files in the change directory that are not the change's, and were kept.
    """

    written: bool
    attachments: tuple[Path, ...]
    foreign_files: tuple[str, ...]


def publish_change(staging: StagingDirectory, plan: BuildPlan, entry: HistoryEntry, store: Store) -> Publication:
    """Append ``entry`` to the history unless it has it already, then publish the directory and its archive.

    If the process is killed in between, the next build finds the change in the history and publishes the same bytes.
    The withdrawals of ``--amend`` are recorded in the same write, so that a failed correction changes nothing.

    Raises:
        ConflictError: The staged files differ from an earlier build, or another file is in their way. The planning
            has refused what can be known without the files, but the directory may have changed since.
    """
    directory, builds = plan.directory, plan.builds
    inventory = take_inventory(directory, builds)
    # Another change with the name of a new one shows that the store is an old copy.
    is_taken = (
        plan.existing_entry is None and plan.history.entries and directory.exists() and staging.differs(inventory)
    )
    if is_taken and (contradiction := find_output_contradiction(store.path, plan.history, directory.parent)):
        raise contradiction.to_error()
    new_entry = _select_new_entry(plan, entry)
    replaced = [name for name in staging.list_outdated(inventory) if name in inventory.written]
    if replaced and not repetition.may_replace_files(plan):
        raise repetition.make_conflict_error(plan, "; ".join(truncate_list([f"{name} differs" for name in replaced])))

    earlier_archive = ticket_archive.find_written_archive(directory, builds)
    with staging.scratch_dir() as scratch:
        archive = {}
        if plan.archive is not None:
            has_readable_keys = not (plan.request.seal or plan.cluster.pki.has_host_keys)
            archive = ticket_archive.stage_archive(
                staging, scratch, plan.archive, plan.request, has_readable_keys=has_readable_keys
            )
        ticket_archive.require_free_paths(archive, earlier_archive)
        if plan.inputs.test is not None:
            restore_test.keep_records(plan.inputs.test, entry, staging.path, directory, plan.store)
        if new_entry is not None:
            store.append_history(*plan.amendment.withdrawals, new_entry)
        # The rebuild of an earlier change must not bring back the key of an earlier CA.
        signing_keys.publish_public_key(store.path, store.load_history().changes[-1].signing_key or entry.signing_key)
        ticket_archive.remove_archive(earlier_archive)
        written = staging.publish(inventory)
        ticket_archive.publish_archive(archive)
    foreign_files = tuple(name for name in inventory.foreign if name not in staging.checksums)
    return Publication(written, tuple(archive), foreign_files)


def _select_new_entry(plan: BuildPlan, entry: HistoryEntry) -> HistoryEntry | None:
    """Return what the history gains from this build, or None if it has the same build already."""
    existing = plan.existing_entry
    if existing is None:
        return entry
    # The original time decides whether a repeated command creates another change.
    entry_with_original_time = entry.model_copy(update={"time": existing.time})
    # Another version has built the change, and this one builds the same change with other bytes.
    if entry.earlier_builds and regeneration.is_regeneration(existing, entry.request):
        return entry_with_original_time
    if entry_with_original_time == existing:
        return None
    if plan.outcome.name == "replace":
        return entry
    changed_hosts = [
        host for host, bundle in entry.hosts.items() if bundle.payload_digest != existing.hosts[host].payload_digest
    ]
    # The hosts get the same files, and the directory must stay as it is, so the history needs no new entry.
    if not changed_hosts and not repetition.may_replace_files(plan):
        return None
    repetition.require_harmless_difference(plan, existing, changed_hosts)
    return entry
