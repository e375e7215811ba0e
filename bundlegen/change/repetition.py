"""The checks that a repeated command does not alter a change that may already have been approved or run."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress

from bundlegen import __version__, layout
from bundlegen.change import ca_keys, regeneration
from bundlegen.change.model import BuildPlan
from bundlegen.errors import ConflictError, StoreError
from bundlegen.output.directory import require_directory, require_free_names
from bundlegen.output.ownership import take_inventory
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.outcome import can_be_replaced
from bundlegen.plan.payload_placement import list_items
from bundlegen.plan.request import format_options, lacks_required_signature, strip_change_selection
from bundlegen.store import signing_keys
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.passphrases import MissingPassphraseError
from bundlegen.store.stored_payload import StoredPayload
from bundlegen.system.files import file_sha256


def may_replace_files(plan: BuildPlan) -> bool:
    """Return whether the files may differ from those of the earlier build: on request, or by a missing signature."""
    existing = plan.existing_entry
    if plan.settings.replace or plan.restore_test_of:
        return True
    if existing is None:
        return False
    adds_signature = plan.request == existing.request.model_copy(update={"signed": True})
    is_signed_later = adds_signature and lacks_required_signature(existing) and existing.bundlegen == __version__
    return is_signed_later or bool(plan.amendment.changes)


def require_same_options(plan: BuildPlan) -> None:
    """Raise ConflictError if a build that must write the same change again has other options or images."""
    existing = plan.existing_entry
    if existing is None or plan.outcome.may_issue or regeneration.is_regeneration(existing, plan.request):
        return
    changed_hosts = plan.hosts
    if existing.bundlegen == __version__ and existing.request.seal == plan.request.seal:
        changed_hosts = tuple(_list_hosts_with_other_payload(plan, existing))
    if changed_hosts or plan.request != existing.request:
        require_harmless_difference(plan, existing, changed_hosts, "different images")


def require_harmless_difference(
    plan: BuildPlan, existing: HistoryEntry, changed_hosts: Sequence[str], cause: str = ""
) -> None:
    """Raise ConflictError for a rebuild that differs, unless it may replace the record and leaves the bundles alone.

    Args:
        plan: The plan of the rebuild.
        existing: The earlier build.
        changed_hosts: The hosts whose bundles differ.
        cause: What the earlier build had, if that is known and is not a matter of options.
    """
    subject = f"the bundles of {', '.join(changed_hosts[:4])}" if changed_hosts else "its record"
    if not changed_hosts and existing.request.signed:
        subject += " and signature"
    original = strip_change_selection(existing.request)
    if format_options(original) != format_options(strip_change_selection(plan.request)):
        # Sealing needs no option unless the specification turns it off.
        if plan.request.seal and existing.spec.get("pki", {}).get("seal") is not False:
            original = original.model_copy(update={"seal": False})
        cause = format_options(original) or "no options"
    message = f"rebuilding {existing.name} would change {subject}{f' (it was built with {cause})' if cause else ''}"
    hint = "use the original options and images"
    if confirmed_hosts := plan.history.hosts_touched_by(existing):
        raise ConflictError(f"{message}, and {', '.join(confirmed_hosts[:4])} already ran it", hint=hint)
    if not changed_hosts and may_replace_files(plan):
        return
    if plan.history.latest != existing:
        raise ConflictError(message, hint=f"{hint}; only the latest change can be corrected")
    raise ConflictError(message, hint=f"{hint}; or, {format_correction_hint(existing.name)}")


def require_original_signing_keys(plan: BuildPlan) -> None:
    """Raise StoreError if the build signs an existing change again, and the store has lost a key that signed it."""
    existing = plan.existing_entry
    if existing is None or signing_keys.load_keys(plan.store).keys() >= set(existing.signing_keys):
        return
    # A change that is built again with another CA gets another key. The build decides if a passphrase hides the CA.
    with suppress(MissingPassphraseError):
        signer = ca_keys.load_active_cas(plan).signer
        if signer is not None and signer.fingerprint == existing.cas[-1]:
            hint = signing_keys.format_lost_keys_hint(plan.store)
            raise StoreError(signing_keys.describe_lost_keys(plan.store, existing), hint=hint)


def require_replaceable_directory(plan: BuildPlan) -> None:
    """Raise ConflictError if the change directory has a file that the build would have to replace, and must not."""
    directory, existing = plan.directory, plan.existing_entry
    require_directory(directory)
    inventory = take_inventory(directory, plan.builds)
    is_latest_build = existing is not None and inventory.written.get(layout.CHECKSUMS_FILE) == existing.checksums_digest
    # Other files may be what a killed build, or another copy of the store, has written. Only their bytes can tell.
    if is_latest_build or plan.restore_test_of or not os.path.lexists(directory / layout.CHECKSUMS_FILE):
        require_free_names(directory, _list_new_names(plan), inventory)
    if existing is None or not inventory.written or may_replace_files(plan):
        return
    if plan.outcome.name == "regenerate":
        raise make_conflict_error(plan, "another version has built it, and it is incomplete or has other options")
    if layout.CHECKSUMS_FILE in inventory.written and not is_latest_build:
        raise make_conflict_error(plan, "it has an earlier build of the change")
    is_first_change = plan.previous_cluster is None and layout.RECORD_JSON in inventory.written
    if is_first_change and not regeneration.is_compared_with(directory, plan.settings.previous):
        raise make_conflict_error(plan, "it was built with another --previous")
    if layout.SIGNATURE_FILE in inventory.written and not regeneration.is_signed_by(directory, plan.signing_key):
        raise make_conflict_error(plan, f"{layout.SIGNATURE_FILE} is from another key")


def make_conflict_error(plan: BuildPlan, difference: str) -> ConflictError:
    """Return the error for a change directory that has another build of the change."""
    existing, hint = plan.existing_entry, "move it elsewhere"
    if existing is not None and existing.request != plan.request and can_be_replaced(existing, plan.history):
        hint += f"; or, to use other options, {format_correction_hint(plan.name)}"
    return ConflictError(f"{plan.directory} already exists with different contents: {difference}", hint=hint)


def _list_new_names(plan: BuildPlan) -> Iterator[str]:
    """Yield the files that the build writes, except for those that the operator may have put there identically."""
    directory, request = plan.directory, plan.request
    bundles = [layout.bundle_name(host) for host in (*plan.hosts, *[layout.BASE_BUNDLE_NAME] * request.base)]
    yield from (*bundles, *layout.RECORD_FILES, layout.CHECKSUMS_FILE, layout.STORE_SIGNATURE_FILE)
    suffix = ("" if request.split is None else ".001") + (f".{request.extension}" if request.extension else "")
    yield from (f"{bundle}{suffix}" for bundle in bundles)
    if not regeneration.is_signed_by(directory, plan.signing_key):
        yield layout.SIGNATURE_FILE
    if request.thin and plan.payload.file and file_sha256(directory / layout.PAYLOAD_FILE) != plan.payload.file.sha256:
        yield layout.PAYLOAD_FILE
    if plan.seals_snapshot and plan.snapshot_source is not None:
        yield layout.SEALED_SNAPSHOT_FILE
    elif plan.restore_test_of:
        yield layout.TESTED_SNAPSHOT_FILE


def _list_hosts_with_other_payload(plan: BuildPlan, existing: HistoryEntry) -> Iterator[str]:
    old, new = (payload or StoredPayload(archives=()) for payload in (existing.payload, plan.payload.to_stored()))
    for name, host_plan in plan.host_plans.items():
        old_items, new_items = (
            list_items(plan.cluster, item.archives or (), host_plan.host.role) for item in (old, new)
        )
        if old.embedded.get(name) != new.embedded.get(name) or (old_items != new_items and not host_plan.is_leaving):
            yield name
