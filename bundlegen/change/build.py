"""The main path of a build: read the inputs, plan, ask, issue, write, verify, sign and publish."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.stub import MakeselfStub
from bundlegen.change import (
    ca_keys,
    change_codes,
    correction,
    messages,
    regeneration,
    restore_test,
    saved_stub,
    sealed_snapshot,
)
from bundlegen.change.certificates import obtain_certificates
from bundlegen.change.contents import write_change_files
from bundlegen.change.history_entry import make_history_entry
from bundlegen.change.inputs import BuildSettings, Inputs, read_inputs
from bundlegen.change.model import BuildPlan, ProgressCallback
from bundlegen.change.planning import plan_build
from bundlegen.change.publication import publish_change
from bundlegen.change.rejection import describe_rejection, require_accepted_signature, warn_about_outdated_signers
from bundlegen.change.store_location import confirm_new_ca
from bundlegen.change.withdraw import remove_change_files
from bundlegen.errors import StoreError
from bundlegen.output.directory import remove_unfinished_changes, staging_directory
from bundlegen.output.ownership import warn_about_foreign_files
from bundlegen.plan.hints import list_cancellation_warnings
from bundlegen.plan.planner import require_snapshot
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates, Store
from bundlegen.system.files import file_sha256
from bundlegen.verify import signature


class BuildResult(NamedTuple):
    """The result of a build.

    Attributes:
        record: The change record.
        issuance_messages: One message for each certificate that was issued.
        warnings: The warnings to show the user.
        written: False if the change directory already existed and was left unchanged.
        plan: The plan of the change.
        notes: Which keys are kept, how to correct a change if the user meant that, and what a snapshot contains.
        rejection: Why the hosts will refuse the change, and the remedy. It is empty if nothing shows that they will.
        has_unencrypted_ca_key: Whether the store holds the key of the signing CA without a passphrase.
        attachments: The archive for the ticket, or its parts in order.
        history: The history after the build.
    """

    record: ChangeRecord
    issuance_messages: tuple[str, ...]
    warnings: tuple[str, ...]
    written: bool
    plan: BuildPlan
    history: History
    notes: tuple[str, ...] = ()
    rejection: str = ""
    has_unencrypted_ca_key: bool = False
    attachments: tuple[Path, ...] = ()

    @property
    def directory(self) -> Path:
        """The change directory."""
        return self.plan.directory


def build_change(
    spec: Path,
    request: Request,
    settings: BuildSettings,
    progress: ProgressCallback = lambda _label, _done, _total: None,
    on_issued: Callable[[tuple[str, ...]], None] = lambda _messages: None,
    on_planned: Callable[[BuildPlan], None] = lambda _plan: None,
) -> BuildResult:
    """Plan a change, and carry out the plan. A failed build leaves no partial change directory.

    Args:
        spec: The path of the specification.
        request: What the user asked for.
        settings: Where and how to build.
        progress: Called to report progress.
        on_issued: Called with the issuance messages as soon as the store has saved the certificates, even if the
            build fails later.
        on_planned: Called with the plan, before any question.

    Raises:
        BundlegenError: An input is invalid, the store or output conflicts with the change, a tool or a write failed,
            or the result did not pass verification.
        NothingDueError: ``--within`` selects no host. Nothing is written.
    """
    # 1. Read the inputs.
    inputs = read_inputs(spec, request, settings)
    stub = saved_stub.obtain_stub(inputs.real_store)
    with ExitStack() as stack:
        # A new store is created only after the last question, so that a refusal leaves nothing on disk.
        store = stack.enter_context(_lock_store(inputs)) if os.path.lexists(inputs.store) else None

        # 2. Plan. The plan command stops here.
        plan = plan_build(inputs)
        require_snapshot(plan, plan.amendment.request)
        warnings = [*messages.list_warnings(plan)]
        on_planned(plan)

        # 3. Ask every question before the work begins.
        if inputs.test is None:
            confirm_new_ca(inputs.spec, settings.pki, request)
        ca_keys.request_passphrases(plan)
        sign = stack.enter_context(_open_signer(plan))

        # 4. Issue the certificates. 5. Write, verify and sign the files. 6. Record and publish the change.
        store = store or stack.enter_context(_lock_store(inputs))
        if inputs.test is not None:
            store = stack.enter_context(restore_test.open_throwaway_store(store.path))
        remove_unfinished_changes(inputs.cluster_output)
        if plan.outcome.name == "keep":
            result = BuildResult(files.load_change_record(plan.directory), (), (), False, plan, plan.history)
        else:
            issued = obtain_certificates(plan, store, progress)
            on_issued(issued.issuance_messages)
            result = _write_change(plan, issued, store, stub, sign, progress)
        warnings += result.warnings
        for change in plan.amendment.changes:
            warnings += remove_change_files(inputs.cluster_output, change, plan.history)

    # A restore does not depend on any earlier change.
    if not plan.operation.restores_cluster:
        warnings += list_cancellation_warnings(result.history)
    notes = (
        *messages.list_key_notes(plan, [ca.sha256_fingerprint for ca in result.record.cas]),
        *correction.list_correction_notes(plan, plan.amendment, inputs.spec, inputs.store, inputs.now),
        *messages.list_notes(plan),
    )
    return result._replace(warnings=tuple(dict.fromkeys(warnings)), notes=notes)


def _write_change(
    plan: BuildPlan,
    issued: IssuedCertificates,
    store: Store,
    stub: MakeselfStub,
    sign: Callable[[bytes], bytes] | None,
    progress: ProgressCallback,
) -> BuildResult:
    """Stage, verify and sign the change, and then record and publish it."""
    ca_keys.record_cas(plan, issued, store.path, plan.history)
    saved_stub.save_stub(store.path, stub)
    codes = change_codes.obtain_codes(plan, plan.store)
    had_signature = (plan.directory / layout.SIGNATURE_FILE).exists()
    with staging_directory(plan.directory) as staging:
        if plan.restore_test_of and plan.snapshot_source is not None and not plan.seals_snapshot:
            sealed_snapshot.write_plain_snapshot(staging, plan, plan.snapshot_source)
        record, checksums, payload, identity = write_change_files(staging, plan, issued, codes, store, stub, progress)
        if sign is not None:
            staging.write(layout.SIGNATURE_FILE, [_read_reusable_signature(checksums, plan) or sign(checksums)])
            require_accepted_signature(plan, plan.history, staging.path)
        entry = make_history_entry(plan, plan.request, issued, record, sha256(checksums), plan.inputs.now)
        earlier_builds = regeneration.list_earlier_builds(plan, issued)
        entry = entry.model_copy(update={"earlier_builds": earlier_builds, "payload": payload, **identity._asdict()})
        publication = publish_change(staging, plan, entry, store)

    warnings = (
        *issued.warnings,
        *ca_keys.list_rotation_warnings(plan, issued.signer, store.path, plan.history),
        *_warn_about_files(plan, record, entry, had_signature=had_signature),
        *warn_about_foreign_files(plan.directory, publication.foreign_files),
    )
    return BuildResult(
        record=record,
        issuance_messages=issued.issuance_messages,
        warnings=warnings,
        written=publication.written,
        plan=plan,
        history=store.load_history(),
        rejection=describe_rejection(plan, record, entry, None if plan.signing_key is None else plan.directory),
        has_unencrypted_ca_key=not (issued.signer.is_encrypted or issued.signer.is_external),
        attachments=publication.attachments,
    )


@contextmanager
def _lock_store(inputs: Inputs) -> Iterator[Store]:
    """Lock the store, creating it if necessary. Raise StoreError if its history has changed since it was read."""
    with Store.open(inputs.settings.pki, inputs.spec.name) as store:
        if store.load_history() != inputs.history:
            raise StoreError(f"another command has just changed {store.path}", hint="run this command again")
        yield store


def _open_signer(plan: BuildPlan) -> AbstractContextManager[Callable[[bytes], bytes] | None]:
    """Return a context with the function that signs the checksums, or with None if nothing is signed."""
    if plan.signing_key is None or plan.outcome.name == "keep":
        return nullcontext()
    if not plan.outcome.may_issue and (plan.directory / layout.SIGNATURE_FILE).exists():
        # The existing signature is probably still valid, and then nobody should have to type a passphrase.
        return nullcontext(partial(signature.sign_content, key=plan.signing_key))
    return signature.unlock_key(plan.signing_key)


def _read_reusable_signature(checksums: bytes, plan: BuildPlan) -> bytes:
    """Return the signature in the change directory if it is valid, or empty bytes. ECDSA signatures vary per run."""
    if plan.signing_key is None or file_sha256(plan.directory / layout.CHECKSUMS_FILE) != sha256(checksums):
        return b""
    return signature.read_valid_signature(checksums, plan.directory / layout.SIGNATURE_FILE, plan.signing_key)


def _warn_about_files(
    plan: BuildPlan, record: ChangeRecord, entry: HistoryEntry, *, had_signature: bool
) -> Iterator[str]:
    """Yield the warnings about what the published directory has replaced, and about what it lacks."""
    existing, signature_file = plan.existing_entry, plan.directory / layout.SIGNATURE_FILE
    if existing is not None and entry.earlier_builds and regeneration.is_regeneration(existing, plan.request):
        yield regeneration.format_regeneration_warning(existing)
    if (
        plan.settings.replace
        and existing is not None
        and existing.request.ticket.id
        and existing.checksums_digest != entry.checksums_digest
    ):
        yield (
            f"--replace changed the files of {plan.name}, so its earlier approval checksum is void; delete every "
            f"earlier copy, including any that is attached to the ticket {existing.request.ticket.id}"
        )
    if had_signature and not signature_file.exists():
        yield f"deleted {signature_file}, because it was the signature of the replaced build"
    needs_payload_file = record.payload is not None and any(host.needs_shared_file for host in record.hosts)
    if needs_payload_file and not (plan.directory / layout.PAYLOAD_FILE).exists():
        yield (
            f"{layout.PAYLOAD_FILE} was not written, because the downloads are missing; give the hosts your stored "
            "copy of that file, base.run, or an earlier bundle that embeds the binaries and images"
        )
    yield from sealed_snapshot.warn_about_missing_file(record.sealed_snapshot, plan.directory)
    if plan.signing_key is not None:
        yield from warn_about_outdated_signers(plan, plan.history, plan.directory)
