"""The recipe: from a specification to a change folder, top to bottom."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from bundlegen import __version__, layout
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.stub import make_stub
from bundlegen.change import contents, legacy_store, preparation
from bundlegen.change.contents import ProgressCallback
from bundlegen.change.directory import StagingDirectory, staging_directory
from bundlegen.change.history_entry import is_same_except_time, make_history_entry, require_identical_rebuild
from bundlegen.errors import ConflictError, StoreError
from bundlegen.images import archive
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.bundles import BundleExtras, plan_bundles
from bundlegen.plan.model import Plan
from bundlegen.plan.request import BuildSettings, warn_about_omitted_options
from bundlegen.record import bundle_commands, files
from bundlegen.record import schema as record
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates, Store, preview_issuance
from bundlegen.system import clock
from bundlegen.system.files import file_sha256
from bundlegen.verify import signature


class BuildResult(NamedTuple):
    """What a build made.

    ``written``: False where the very same change was there already. ``kept``: the bundlegen that made the folder that
    was left as it is; empty where this one makes the same. ``unproven``: the change before, if no receipt of a host
    says that it was run.
    """

    directory: Path
    record: record.ChangeRecord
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
    step: ProgressCallback = lambda _what, _done, _total: None,
    before_asking: Callable[[], None] = lambda: None,
    issued_now: Callable[[tuple[str, ...]], None] = lambda _sentences: None,
) -> BuildResult:
    """Make the folder of the change that ``request`` and the specification at ``spec`` lead to.

    ``before_asking`` is called before another program may ask the user something; ``issued_now`` is told what was
    issued as soon as the store keeps it, whatever becomes of the build. Raises UsageError, SpecError, StoreError,
    ConflictError, ToolError, OutputError, and VerificationError where what came out is not what it should be; nothing
    half-made is left in any case. NothingDueError where what is asked for is not needed; nothing is written then.
    """
    loaded = preparation.load_spec_and_check_store(spec, request, settings)
    archives = archive.read_archives(loaded.images, spec)
    stub = make_stub()
    moment = clock.issuing_time(however_far=settings.source_date)
    with Store.open(settings.pki, loaded.cluster.name) as store:
        history = store.load_history()
        plan = preparation.plan_change(loaded, request, settings, store.path, history, moment)
        folder = settings.output / plan.cluster.name / plan.name
        newest = plan.prior_history.latest
        unproven = "" if newest is None or history.hosts_that_ran(newest) else newest.name
        warnings: tuple[str, ...] = ()
        kept = _made_by_another_version(folder, plan, history, settings)
        if history.is_legacy_store:
            kept, warnings = _inherited(folder, plan, store, settings, moment)
        if kept:
            warnings = (*map(str, loaded.warnings), *warnings)
            return BuildResult(folder, files.load_change_record(folder), (), warnings, False, plan, kept, unproven)
        issued = _issued(plan, store, settings, moment, step)
        issued_now(issued.issuance_messages)
        with staging_directory(folder) as stage:
            made, sums = contents.write_change_files(
                stage, plan, issued, store, archives, stub, settings.previous, step
            )
            if settings.sign_key is not None:
                before_asking()
                stage.write(layout.SIGNATURE_FILE, [_signature(sums, settings.sign_key, folder)])
            entry = make_history_entry(plan, issued, made, sha256(sums), moment)
            written = _put(stage, plan, entry, store, history, replace=settings.replace)
    warnings = (
        *preparation.collect_spec_warnings(plan, loaded, archives),
        *issued.warnings,
        *bundle_commands.list_unsigned_warnings(made),
    )
    if plan.previous_cluster is None and (
        refused := signature.check_signing_key(settings.sign_key, plan.cluster.trust)
    ):
        warnings += (f"{refused}: they will refuse later changes that are signed with it",)
    warnings += warn_about_omitted_options(plan.request, newest)
    return BuildResult(
        folder, made, issued.issuance_messages, warnings, written, plan, unconfirmed_previous_change=unproven
    )


def _made_by_another_version(folder: Path, plan: Plan, history: History, settings: BuildSettings) -> str:
    """The version of bundlegen that made the folder, if it is there as it was made: this one makes other bytes."""
    made = plan.existing_entry
    if made is None or made.bundlegen == __version__ or settings.replace:
        return ""
    if made.request.ticket == plan.request.ticket and preparation.has_original_bundles(folder.parent, made):
        return made.bundlegen
    raise ConflictError(
        f"{made.name} was made by bundlegen {made.bundlegen}, and bundlegen {__version__} makes other bytes of it",
        hint="use that version, or give --replace" if _may_become_another(made, history) else "use that version",
    )


def _inherited(
    folder: Path, plan: Plan, store: Store, settings: BuildSettings, moment: datetime
) -> tuple[str, tuple[str, ...]]:
    """Write down the change that bundlegen 0.1 made, whose folder stays as it is. Returns its version, and warnings.

    No version where its folder is gone. Raises ConflictError if the change was made of something else.
    """
    found = legacy_store.load_first_record(folder, plan.cluster.name)
    lacking = preview_issuance(
        settings.pki, RequiredCertificates(plan.cluster), moment, clock.now(), expired=True
    ).issuance_messages
    legacy_store.require_original_spec(store.path, lacking, found, asked=settings.change is not None)
    if found is None:
        return "", ()
    issued = store.load_issued(plan.required_certificates, plan.name, moment)
    warnings = legacy_store.require_matching_bundles(folder, found, plan_bundles(plan, issued, BundleExtras()))
    as_made = replace(plan, request=legacy_store.request_from_record(found))
    store.append_history(
        make_history_entry(as_made, issued, found, file_sha256(folder / layout.CHECKSUMS_FILE), moment)
    )
    return found.versions["bundlegen"], issued.warnings + warnings


def _issued(
    plan: Plan, store: Store, settings: BuildSettings, moment: datetime, step: ProgressCallback
) -> IssuedCertificates:
    """What the bundles need of the store; what it lacks is issued, unless the change was made before."""
    if plan.existing_entry is not None and not settings.replace:
        # Where nobody asks for this very change, one that has expired is of no use.
        named = settings.change is not None
        issued = store.load_issued(plan.required_certificates, plan.name, moment, expired=named)
    else:
        issued = store.issue_missing(
            plan.required_certificates,
            moment,
            clock.now(),
            jobs=settings.jobs,
            progress=lambda done, total: step("making keys", done, total),
        )
    newest = plan.prior_history.latest
    if not plan.leaving_hosts or plan.previous_cluster is None or newest is None:
        return issued
    # Nothing is issued for hosts that leave: they keep what they have.
    kept = store.load_remaining(
        RequiredCertificates(plan.previous_cluster, newest.issues, CaSelection(newest.cas)), issued.token
    )
    for host in plan.leaving_hosts:
        lost = [spec.name for spec in catalog.LEAF_SPECS if (host, spec.name) not in kept.leaves]
        if lost:
            raise StoreError(
                f"{store.path} no longer has the certificates of {host}: {', '.join(lost)}",
                hint="restore them from a backup, or let another host take it out: --by HOST",
            )
    leaves = {key: pair for key, pair in kept.leaves.items() if key[0] in plan.leaving_hosts}
    moments = {host: kept.issued_at[host] for host in plan.leaving_hosts}
    return replace(issued, leaves={**issued.leaves, **leaves}, issued_at={**issued.issued_at, **moments})


def _put(
    stage: StagingDirectory, plan: Plan, entry: HistoryEntry, store: Store, history: History, *, replace: bool
) -> bool:
    """Write the change down, then let its folder appear. False: it was there already, byte for byte.

    Killed in between, the next build finds the change in the history, makes the same bytes, and the folder appears.
    """
    made = plan.existing_entry
    if made is not None:
        require_identical_rebuild(history, made, entry, replace=replace)
    elif history.entries and os.path.lexists(stage.destination) and stage.needs_publishing(replace=True):
        raise preparation.outdated_store_error(stage.destination.parent, store.path, [plan.name])
    replaceable = made is None or is_same_except_time(made, entry) or _may_become_another(made, history)
    fresh = stage.needs_publishing(replace=replace, replaceable=replaceable)
    if made is None or (replace and not is_same_except_time(made, entry)):
        store.append_history(entry)
    if fresh:
        stage.publish()
    return fresh


def _may_become_another(made: HistoryEntry, history: History) -> bool:
    """Whether --replace may make the change with other bytes: see :func:`bundlegen.change.history_entry.check_same`."""
    return made == history.latest and not history.hosts_that_ran(made)


def _signature(sums: bytes, key: Path, folder: Path) -> bytes:
    """Kept where the change that is there has a good one: not every kind of key signs twice the same."""
    same = file_sha256(folder / layout.CHECKSUMS_FILE) == sha256(sums)
    return (
        same and signature.read_valid_signature(sums, folder / layout.SIGNATURE_FILE, key)
    ) or signature.sign_content(sums, key)
