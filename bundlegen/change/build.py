"""The build of a change, from the specification to the published change directory."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.stub import MakeselfStub
from bundlegen.change import (
    ca_keys,
    contents,
    correction,
    identity,
    legacy_store,
    preparation,
    protections,
    regeneration,
    saved_stub,
    sealed_snapshot,
    sealing,
)
from bundlegen.change.amendment import Amendment
from bundlegen.change.contents import ProgressCallback
from bundlegen.change.history_entry import make_history_entry
from bundlegen.change.key_notes import list_key_notes
from bundlegen.change.pending_defaults import list_pending_default_notes
from bundlegen.change.publication import publish_change
from bundlegen.change.rejection import describe_rejection, require_accepted_signature, warn_about_outdated_signers
from bundlegen.change.restored_snapshot import review_snapshot
from bundlegen.change.settings import BuildSettings
from bundlegen.change.store_location import confirm_new_ca
from bundlegen.change.withdraw import remove_change_files
from bundlegen.errors import StoreError
from bundlegen.output.directory import remove_unfinished_changes, staging_directory
from bundlegen.output.ownership import warn_about_foreign_files
from bundlegen.payload.change_payload import ChangePayload, prepare_payload
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.hints import list_cancellation_warnings
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import require_snapshot
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord
from bundlegen.status.contradictions import list_clock_warnings
from bundlegen.status.store_evidence import list_ledger_warnings
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates, Store
from bundlegen.system import clock
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command
from bundlegen.verify import signature


class BuildResult(NamedTuple):
    """The result of a build.

    Attributes:
        directory: The change directory.
        record: The change record.
        issuance_messages: One message for each certificate that was issued.
        warnings: The warnings to show the user.
        written: False if the change directory already existed and was left unchanged.
        plan: The plan of the change.
        unconfirmed_previous_change: The name of the previous change, if no receipt shows that a host has run it.
        withdrawn: The names of the changes that ``--amend`` withdrew.
        notes: Which keys are kept, how to correct a change if the user meant that, and what a snapshot contains.
        rejection: Why the hosts will refuse the change, and the remedy. It is empty if nothing shows that they will.
        has_unencrypted_ca_key: Whether the store holds the key of the signing CA without a passphrase.
        attachments: The archive for the ticket, or its parts in order.
    """

    directory: Path
    record: ChangeRecord
    issuance_messages: tuple[str, ...]
    warnings: tuple[str, ...]
    written: bool
    plan: Plan
    unconfirmed_previous_change: str = ""
    withdrawn: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    rejection: str = ""
    has_unencrypted_ca_key: bool = False
    attachments: tuple[Path, ...] = ()


@dataclass(frozen=True, kw_only=True)
class _Build:
    """A planned build, with the locked store, the other inputs and the callbacks of :func:`build_change`."""

    plan: Plan
    store: Store
    history: History
    amendment: Amendment
    settings: BuildSettings
    payload: ChangePayload
    stub: MakeselfStub
    now: datetime
    progress: ProgressCallback
    on_issued: Callable[[tuple[str, ...]], None]

    @property
    def directory(self) -> Path:
        """The change directory."""
        return self.settings.output / self.plan.cluster.name / self.plan.name


def build_change(
    spec: Path,
    request: Request,
    settings: BuildSettings,
    progress: ProgressCallback = lambda _label, _done, _total: None,
    on_issued: Callable[[tuple[str, ...]], None] = lambda _messages: None,
    on_validated: Callable[[Plan], None] = lambda _plan: None,
) -> BuildResult:
    """Plan a change, issue its certificates, record it in the history and publish its directory.

    The inputs are validated first. The questions follow, for the CA's passphrase and then for the signing key's, and
    only then does the work begin. A failed build leaves no partial change directory.

    Args:
        spec: The path of the specification.
        request: What the user asked for.
        settings: Where and how to build.
        progress: Called to report progress.
        on_issued: Called with the issuance messages as soon as the store has saved the certificates, even if the
            build fails later.
        on_validated: Called with the plan once the inputs are accepted, and before any question.

    Raises:
        BundlegenError: An input is invalid, the store or output conflicts with the change, a tool or a write failed,
            or the result did not pass verification.
        NothingDueError: ``--within`` selects no host. Nothing is written.
    """
    with correction.suggest_new_store():
        loaded, store_warnings = legacy_store.load_spec_and_migrate_store(spec, request, settings)
    downloads = preparation.load_downloads(loaded, request, settings)
    loaded = downloads.spec
    stub = saved_stub.obtain_stub(settings.pki / loaded.cluster.name)
    now = clock.issuing_time(allow_skew=settings.source_date)
    store_path = settings.pki / loaded.cluster.name
    with ExitStack() as stack:
        # A new store is created only after the last question, so that a refusal leaves nothing on disk.
        open_store = partial(Store.open, settings.pki, loaded.cluster.name)
        store = stack.enter_context(open_store()) if os.path.lexists(store_path) else None
        history = History() if store is None else store.load_history()
        store_warnings += tuple(list_ledger_warnings(store_path, history))
        plan, amendment = preparation.plan_build(downloads, request, settings, history, now)
        history = amendment.history
        require_snapshot(plan, amendment.request)
        snapshot = review_snapshot(plan, history, settings, store_path)
        plan = replace(plan, snapshot_summary=snapshot.recorded)
        payload = prepare_payload(plan, downloads, is_exact_rebuild=settings.change is not None)
        if not settings.allow_unsigned:
            protections.require_signature(plan, history)
        if plan.outcome.name != "keep":
            sealing.require_original_codes(plan, history, store_path)
            signature.require_signing_key(plan.signing_key)
            store_warnings += tuple(protections.check_ca_key_encryption(plan, loaded.cluster.pki, history, store_path))
        if settings.change is None:
            store_warnings += tuple(protections.warn_about_unsealed_keys(plan, history))
        on_validated(plan)

        confirm_new_ca(loaded.cluster, settings.pki, request)
        ca_keys.request_passphrases(plan, loaded.cluster, store_path, now)
        sign = stack.enter_context(_open_signer(plan, settings.output / plan.cluster.name / plan.name))

        if store is None:
            store = stack.enter_context(open_store())
            _require_unused_store(store)
        remove_unfinished_changes(settings.output / loaded.cluster.name)
        build = _Build(
            plan=plan,
            store=store,
            history=history,
            amendment=amendment,
            settings=settings,
            payload=payload,
            stub=stub,
            now=now,
            progress=progress,
            on_issued=on_issued,
        )
        result = _keep_directory(build) if plan.outcome.name == "keep" else _write_directory(build, sign)
        removal_warnings = tuple(_remove_amended_directories(build))
        # A restore does not depend on any earlier change.
        cancellations = [] if plan.operation.restores_cluster else list_cancellation_warnings(store.load_history())

    if plan.outcome.name == "keep":
        input_warnings = (*map(str, loaded.warnings), *preparation.collect_version_warnings(plan, loaded))
    else:
        input_warnings = preparation.collect_spec_warnings(plan, loaded, payload)
    previous_change = plan.prior_history.latest
    is_confirmed = previous_change is None or history.hosts_that_completed(previous_change) or cancellations
    cas = [ca.sha256_fingerprint for ca in result.record.cas]
    warnings = (*input_warnings, *store_warnings, *result.warnings, *removal_warnings, *snapshot.warnings)
    return result._replace(
        warnings=tuple(
            dict.fromkeys((*warnings, *cancellations, *preparation.collect_precondition_warnings(plan, history)))
        ),
        unconfirmed_previous_change="" if previous_change is None or is_confirmed else previous_change.name,
        withdrawn=tuple(change.name for change in amendment.changes),
        notes=(
            *list_key_notes(plan, amendment, cas, store.path),
            *correction.list_correction_notes(plan, amendment, loaded.cluster, store.path, now),
            *list_pending_default_notes(plan, request, history, loaded.cluster, settings.change),
            *snapshot.notes,
        ),
    )


def _require_unused_store(store: Store) -> None:
    """Raise StoreError if another command has used the store, which did not exist when the change was planned."""
    history = store.load_history()
    if history.entries or history.key_offers:
        raise StoreError(f"another command has just created {store.path}", hint="run this command again")


def _remove_amended_directories(build: _Build) -> Iterator[str]:
    """Remove the directories of the changes that ``--amend`` withdrew, and yield warnings about what is left."""
    for change in build.amendment.changes:
        yield from remove_change_files(build.directory.parent, change, build.history)


def _keep_directory(build: _Build) -> BuildResult:
    """Leave the directory that another version wrote as it is."""
    if build.plan.signing_key is not None:
        require_accepted_signature(build.plan, build.history, build.directory)
    return BuildResult(build.directory, files.load_change_record(build.directory), (), (), False, build.plan)


def _open_signer(plan: Plan, directory: Path) -> AbstractContextManager[Callable[[bytes], bytes] | None]:
    """Return a context with the function that signs the checksums, or with None if nothing is signed."""
    if plan.signing_key is None or plan.outcome.name == "keep":
        return nullcontext()
    if not plan.outcome.may_issue and (directory / layout.SIGNATURE_FILE).exists():
        # The existing signature is probably still valid, and then nobody should have to type a passphrase.
        return nullcontext(partial(signature.sign_content, key=plan.signing_key))
    return signature.unlock_key(plan.signing_key)


def _write_directory(build: _Build, sign: Callable[[bytes], bytes] | None) -> BuildResult:
    """Obtain the certificates, stage and verify the change, and then record and publish it as its outcome says."""
    plan, store, settings, existing = build.plan, build.store, build.settings, build.plan.existing_entry
    code_warnings = [*sealing.warn_about_new_codes(plan, store.path)]
    issued = _add_leaving_hosts(_obtain_certificates(build), plan, store)
    build.on_issued(issued.issuance_messages)
    ca_keys.record_cas(plan, issued, store.path, build.history)
    change_identity = identity.identify_change(plan, issued, build.history)
    plan = identity.add_lineage(plan, change_identity.id, build.history)
    # A bundle with a reissued certificate is not equivalent to any earlier one.
    earlier_builds = () if issued.issuance_messages else regeneration.list_earlier_builds(existing, plan.request)
    saved_stub.save_stub(store.path, build.stub)
    signature_file = build.directory / layout.SIGNATURE_FILE
    had_signature = signature_file.exists()
    with staging_directory(build.directory) as staging:
        codes = sealing.obtain_codes(plan, store.path)
        plan = sealed_snapshot.write_sealed_snapshot(staging, plan, codes, build.history, settings)
        record, checksums, payload = contents.write_change_files(
            staging,
            plan,
            issued,
            codes,
            store,
            build.payload,
            build.stub,
            settings.previous,
            earlier_builds,
            build.progress,
        )
        if sign is not None:
            staging.write(layout.SIGNATURE_FILE, [_read_reusable_signature(checksums, build) or sign(checksums)])
            require_accepted_signature(plan, build.history, staging.path)
        entry = make_history_entry(plan, plan.request, issued, record, sha256(checksums), build.now)
        entry = entry.model_copy(
            update={"earlier_builds": earlier_builds, "payload": payload, **change_identity._asdict()}
        )
        publication = publish_change(staging, plan, entry, store, build.amendment, replace=settings.replace)

    warnings = [*preparation.collect_key_warnings(plan, build.history), *issued.warnings, *code_warnings]
    warnings += ca_keys.list_rotation_warnings(plan, issued.signer, store.path, build.history)
    if existing is not None and earlier_builds and regeneration.is_regeneration(existing, plan.request):
        warnings.append(regeneration.format_regeneration_warning(existing))
    if settings.replace and existing is not None and existing.request.ticket.id and existing.sums != entry.sums:
        warnings.append(
            f"--replace changed the files of {plan.name}, so its earlier approval checksum is void; delete every "
            f"earlier copy, including any that is attached to the ticket {existing.request.ticket.id}"
        )
    if had_signature and not signature_file.exists():
        warnings.append(f"deleted {signature_file}, because it was the signature of the replaced build")
    needs_payload_file = record.payload is not None and any(host.needs_shared_file for host in record.hosts)
    if needs_payload_file and not (build.directory / layout.PAYLOAD_FILE).exists():
        warnings.append(
            f"{layout.PAYLOAD_FILE} was not written, because the downloads are missing; give the hosts your stored "
            "copy of that file, base.run, or an earlier bundle that embeds the binaries and images"
        )
    warnings += sealed_snapshot.warn_about_missing_file(plan, build.directory)
    rejection = describe_rejection(plan, record, entry, None if plan.signing_key is None else build.directory)
    if plan.signing_key is not None:
        warnings += warn_about_outdated_signers(plan, build.history, build.directory)
    warnings += list_clock_warnings(build.history, build.now if plan.outcome.may_issue else clock.now())
    warnings += warn_about_foreign_files(build.directory, publication.foreign_files)
    result = BuildResult(build.directory, record, issued.issuance_messages, tuple(warnings), publication.written, plan)
    is_protected = issued.signer.is_encrypted or issued.signer.is_external
    return result._replace(
        attachments=publication.attachments, rejection=rejection, has_unencrypted_ca_key=not is_protected
    )


def _obtain_certificates(build: _Build) -> IssuedCertificates:
    """Load the certificates of the change, and issue the missing ones if its outcome allows that."""
    plan, settings = build.plan, build.settings
    if not plan.outcome.may_issue:
        # Expired certificates are useful only to a user who asks for this particular change with --change.
        is_selected = settings.change is not None
        return build.store.load_issued(plan.required_certificates, plan.name, build.now, expired=is_selected)
    label = "issuing certificates" if plan.cluster.pki.has_host_keys else "generating keys"
    return build.store.issue_missing(
        plan.required_certificates,
        build.now,
        clock.now(),
        jobs=settings.jobs,
        progress=lambda done, total: build.progress(label, done, total),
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


def _read_reusable_signature(checksums: bytes, build: _Build) -> bytes:
    """Return the signature in the change directory if it is valid, or empty bytes. ECDSA signatures vary per run."""
    key = build.plan.signing_key
    if key is None or file_sha256(build.directory / layout.CHECKSUMS_FILE) != sha256(checksums):
        return b""
    return signature.read_valid_signature(checksums, build.directory / layout.SIGNATURE_FILE, key)
