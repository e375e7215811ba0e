"""The build of a change, from the specification to the published change directory."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.stub import MakeselfStub, make_stub
from bundlegen.change import ca_keys, contents, leftovers, preparation, regeneration
from bundlegen.change.bundles import BundleExtras, render_bundles
from bundlegen.change.contents import ProgressCallback
from bundlegen.change.directory import StagingDirectory, staging_directory
from bundlegen.change.history_entry import is_same_except_time, make_history_entry, require_identical_rebuild
from bundlegen.change.settings import BuildSettings
from bundlegen.errors import StoreError
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.model import Plan
from bundlegen.plan.request import warn_about_omitted_options
from bundlegen.record import bundle_commands, files
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates, Store, preview_issuance
from bundlegen.system import clock
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command
from bundlegen.verify import signature


class BuildResult(NamedTuple):
    """The outcome of a build.

    Attributes:
        directory: The change directory.
        record: The change record.
        issuance_messages: One message for each certificate that was issued.
        warnings: The warnings to show the user.
        written: False if the change directory already existed and was left unchanged.
        plan: The plan of the change.
        kept_from_version: The other version of bundlegen that built the existing directory, if any.
        unconfirmed_previous_change: The name of the previous change, if no receipt shows that a host has run it.
    """

    directory: Path
    record: ChangeRecord
    issuance_messages: tuple[str, ...]
    warnings: tuple[str, ...]
    written: bool
    plan: Plan
    kept_from_version: str = ""
    unconfirmed_previous_change: str = ""


def build_change(
    spec: Path,
    request: Request,
    settings: BuildSettings,
    progress: ProgressCallback = lambda _label, _done, _total: None,
    before_prompt: Callable[[], None] = lambda: None,
    on_issued: Callable[[tuple[str, ...]], None] = lambda _messages: None,
) -> BuildResult:
    """Plan a change, issue its certificates, record it in the history and publish its directory.

    A failed build leaves no partial change directory.

    Args:
        spec: The path of the specification.
        request: What the user asked for.
        settings: Where and how to build.
        progress: Called to report progress.
        before_prompt: Called before another program, such as ssh-keygen, may prompt on the terminal.
        on_issued: Called with the issuance messages as soon as the store has saved the certificates, even if the
            build fails later.

    Raises:
        BundlegenError: An input is invalid, the store or output conflicts with the change, a tool or a write failed,
            or the result did not pass verification.
        NothingDueError: ``--within`` selects no host. Nothing is written.
    """
    loaded = preparation.load_spec_and_check_store(spec, request, settings)
    loaded, archives = preparation.read_downloads(loaded)
    stub = _make_shared_stub()
    now = clock.issuing_time(allow_skew=settings.source_date)
    ca_keys.request_first_passphrase(loaded.cluster, settings.pki / loaded.cluster.name)
    with Store.open(settings.pki, loaded.cluster.name) as store:
        history = store.load_history()
        leftovers.require_reusable_first_ca(store.path, loaded.cluster, history)
        plan = preparation.prepare_plan(loaded, request, settings, store.path, history, now)
        leftovers.require_unexpired_leftovers(store.path, plan, history, now)
        directory = settings.output / plan.cluster.name / plan.name
        previous_change = plan.prior_history.latest
        unconfirmed = ""
        if previous_change is not None and not history.hosts_that_ran(previous_change):
            unconfirmed = previous_change.name

        warnings: tuple[str, ...] = ()
        kept_version = _find_version_to_keep(directory, plan, history, settings)
        if history.is_legacy_store:
            kept_version, warnings = _import_legacy_change(directory, plan, store, settings, now)
        if kept_version:
            warnings = (*map(str, loaded.warnings), *warnings)
            record = files.load_change_record(directory)
            return BuildResult(directory, record, (), warnings, False, plan, kept_version, unconfirmed)

        ca_keys.decrypt_bundled_keys(plan, loaded.cluster, store.path)
        issued = _add_leaving_hosts(_obtain_certificates(plan, store, history, settings, now, progress), plan, store)
        on_issued(issued.issuance_messages)
        ca_keys.record_cas(plan, issued, store.path, history)
        existing = plan.existing_entry
        # A bundle with a reissued certificate is not equivalent to any earlier one.
        earlier_builds = () if issued.issuance_messages else regeneration.list_earlier_builds(existing, plan.request)
        with staging_directory(directory) as staging:
            record, checksums = contents.write_change_files(
                staging, plan, issued, store, archives, stub, settings.previous, earlier_builds, progress
            )
            if settings.sign_key is not None:
                before_prompt()
                staging.write(layout.SIGNATURE_FILE, [_sign_checksums(checksums, settings.sign_key, directory)])
            entry = make_history_entry(plan, plan.request, issued, record, sha256(checksums), now)
            entry = entry.model_copy(update={"earlier_builds": earlier_builds})
            if existing is not None and earlier_builds and regeneration.is_regeneration(existing, plan.request):
                written = _record_and_publish_regenerated(staging, existing, entry, store, replace=settings.replace)
                warnings += (regeneration.format_regeneration_warning(existing),)
            else:
                written = _record_and_publish(staging, plan, entry, store, history, replace=settings.replace)

    warnings = (
        *preparation.collect_spec_warnings(plan, loaded, archives),
        *preparation.collect_key_warnings(plan, history),
        *issued.warnings,
        *warnings,
        *bundle_commands.list_unsigned_warnings(record),
    )
    if plan.previous_cluster is None and (
        problem := signature.check_signing_key(settings.sign_key, plan.cluster.trust)
    ):
        warnings += (f"{problem}; the hosts will refuse later changes that are signed with this key",)
    can_seal = not plan.cluster.pki.has_host_keys
    warnings += warn_about_omitted_options(plan.request, previous_change, existing, can_seal=can_seal)
    return BuildResult(
        directory, record, issued.issuance_messages, warnings, written, plan, unconfirmed_previous_change=unconfirmed
    )


@cache
def _make_shared_stub() -> MakeselfStub:
    """Run makeself only once for all specifications of a command. The stub does not depend on the cluster."""
    return make_stub()


def _find_version_to_keep(directory: Path, plan: Plan, history: History, settings: BuildSettings) -> str:
    """Return the other version of bundlegen that built ``directory``, or an empty string if this one should build it.

    ``--replace`` does not overwrite intact bundles that a host is known to have run.
    """
    existing = plan.existing_entry
    if existing is None or (settings.replace and not history.hosts_that_ran(existing)):
        return ""
    return regeneration.find_other_version(directory, existing, plan.request)


def _import_legacy_change(
    directory: Path, plan: Plan, store: Store, settings: BuildSettings, now: datetime
) -> tuple[str, tuple[str, ...]]:
    """Add the change that bundlegen 0.1 built to the history, leaving its directory unchanged.

    Returns:
        The version that built the change, and any warnings. The version is empty if the directory no longer exists.

    Raises:
        ConflictError: The change was built from another specification.
    """
    from bundlegen.change import legacy_store  # Imported lazily to keep startup fast.

    record = legacy_store.load_first_record(directory, plan.cluster.name)
    issuance = preview_issuance(settings.pki, RequiredCertificates(plan.cluster), now, clock.now(), expired=True)
    legacy_store.require_original_spec(
        store.path, issuance.issuance_messages, record, is_confirmed=settings.change is not None
    )
    if record is None:
        return "", ()
    issued = store.load_issued(plan.required_certificates, plan.name, now)
    warnings = legacy_store.require_matching_bundles(directory, record, render_bundles(plan, issued, BundleExtras()))
    request = legacy_store.request_from_record(record)
    checksums_digest = file_sha256(directory / layout.CHECKSUMS_FILE)
    store.append_history(make_history_entry(plan, request, issued, record, checksums_digest, now))
    return record.versions["bundlegen"], issued.warnings + warnings


def _obtain_certificates(
    plan: Plan, store: Store, history: History, settings: BuildSettings, now: datetime, progress: ProgressCallback
) -> IssuedCertificates:
    """Load the certificates of ``plan`` and issue the missing ones. A rebuild issues none unless it may be replaced."""
    existing = plan.existing_entry
    if existing is not None and not (settings.replace and _can_be_replaced(existing, history)):
        # Expired certificates are useful only to a user who asks for this particular change with --change.
        return store.load_issued(plan.required_certificates, plan.name, now, expired=settings.change is not None)
    label = "issuing certificates" if plan.cluster.pki.has_host_keys else "generating keys"
    return store.issue_missing(
        plan.required_certificates,
        now,
        clock.now(),
        jobs=settings.jobs,
        progress=lambda done, total: progress(label, done, total),
    )


def _add_leaving_hosts(issued: IssuedCertificates, plan: Plan, store: Store) -> IssuedCertificates:
    """Return ``issued`` with the existing certificates of the hosts that leave, which are not issued new ones.

    Raises:
        StoreError: The store no longer has those certificates.
    """
    previous_change, leaving_hosts = plan.prior_history.latest, plan.leaving_hosts
    if not leaving_hosts or plan.previous_cluster is None or previous_change is None:
        return issued
    required = RequiredCertificates(
        plan.previous_cluster,
        previous_change.issues,
        CaSelection(previous_change.cas),
        public_keys=previous_change.public_keys,
    )
    previous = store.load_remaining(required, issued.token)
    for host in leaving_hosts:
        lost = [spec.name for spec in catalog.LEAF_SPECS if (host, spec.name) not in previous.leaves]
        if lost:
            raise StoreError(
                f"{store.path} no longer has the certificates for {host}: {', '.join(lost)}",
                hint="restore them from a backup, or let another member remove the host: "
                f"{Command('build', SPEC, '--by', plan.member_names[0])}",
            )
    leaves = {(host, name): pair for (host, name), pair in previous.leaves.items() if host in leaving_hosts}
    issued_at = {host: previous.issued_at[host] for host in leaving_hosts}
    return replace(issued, leaves={**issued.leaves, **leaves}, issued_at={**issued.issued_at, **issued_at})


def _record_and_publish(
    staging: StagingDirectory, plan: Plan, entry: HistoryEntry, store: Store, history: History, *, replace: bool
) -> bool:
    """Append ``entry`` to the history, then publish the staged directory.

    If the process is killed in between, the next build finds the change in the history and publishes the same bytes.

    Returns:
        False if an identical directory already existed.
    """
    existing = plan.existing_entry
    if existing is not None:
        require_identical_rebuild(history, existing, entry, replace=replace)
    elif history.entries and os.path.lexists(staging.destination) and staging.needs_publishing(replace=True):
        raise preparation.outdated_store_error(staging.destination.parent, store.path, [plan.name])
    replaceable = existing is None or is_same_except_time(existing, entry) or _can_be_replaced(existing, history)
    needs_publishing = staging.needs_publishing(replace=replace, replaceable=replaceable)
    if existing is None or (replace and not is_same_except_time(existing, entry)):
        store.append_history(entry)
    if needs_publishing:
        staging.publish()
    return needs_publishing


def _record_and_publish_regenerated(
    staging: StagingDirectory, original: HistoryEntry, entry: HistoryEntry, store: Store, *, replace: bool
) -> bool:
    """Do the same as :func:`_record_and_publish` for a change that another version built first."""
    needs_publishing = staging.needs_publishing(replace=replace)
    # The change keeps its age, which decides whether a repeated command such as renew creates another change.
    store.append_history(entry.model_copy(update={"time": original.time}))
    if needs_publishing:
        staging.publish()
    return needs_publishing


def _can_be_replaced(change: HistoryEntry, history: History) -> bool:
    """Return whether ``--replace`` may give ``change`` different bundles: it is the latest, and has no receipts."""
    return change == history.latest and not history.hosts_that_ran(change)


def _sign_checksums(checksums: bytes, key: Path, directory: Path) -> bytes:
    """Sign ``checksums``, reusing the signature in ``directory`` if it is valid. ECDSA signatures vary per run."""
    if file_sha256(directory / layout.CHECKSUMS_FILE) == sha256(checksums):
        existing = signature.read_valid_signature(checksums, directory / layout.SIGNATURE_FILE, key)
        if existing:
            return existing
    return signature.sign_content(checksums, key)
