"""The files of a change directory: bundles, change record and checksums."""

from __future__ import annotations

import sys
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

from bundlegen import __version__, layout
from bundlegen.bundle import install_script
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.pieces import PayloadPiece, build_configuration_piece
from bundlegen.bundle.stub import MakeselfStub, format_bundle_label
from bundlegen.change import parts, regeneration
from bundlegen.change.bundles import BundleExtras, render_base_bundle, render_bundles
from bundlegen.change.earlier_secrets import find_earlier_secrets
from bundlegen.change.history_comparison import describe_previous_change
from bundlegen.change.identity import Identity, describe_identity, identify_change, trace_lineages
from bundlegen.change.model import BuildPlan, ProgressCallback
from bundlegen.change.sealed_snapshot import write_sealed_snapshot
from bundlegen.diff.baseline import Baseline
from bundlegen.errors import VerificationError
from bundlegen.output.directory import StagingDirectory
from bundlegen.payload.change_payload import ChangePayload, pack_payload
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import describe_pem
from bundlegen.pki.signatures import sign_checksums
from bundlegen.plan.code_choice import choose_code_numbers, list_asking_hosts
from bundlegen.plan.host_keys import classify_key_reuse
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import bootstrap_settings_by_member
from bundlegen.plan.procedure import has_enrolled_verifier, has_verifier
from bundlegen.procedure.registry import add_procedure
from bundlegen.reader.change_files import load_change_files
from bundlegen.record import builder, render, root_code
from bundlegen.record.schema import (
    ChangeRecord,
    RecordBundle,
    RecordCertificate,
    RecordHost,
    RecordMember,
    RecordPayloadFile,
)
from bundlegen.spec.model import HostSpec
from bundlegen.store import signing_keys
from bundlegen.store.entries import EarlierBuild
from bundlegen.store.snapshots import SealedSnapshot
from bundlegen.store.store import IssuedCertificates, Store
from bundlegen.store.stored_payload import StoredPayload
from bundlegen.system.files import MAX_KEY_FILE_BYTES, read_small_file
from bundlegen.system.text import truncate_list
from bundlegen.system.threads import map_ahead, open_thread_pool
from bundlegen.verify import ca_rotation
from bundlegen.verify.check_directory import check_change_directory
from bundlegen.verify.result import CheckOptions


class _WrittenBundles(NamedTuple):
    """The bundles in the staging directory. ``contents`` is kept only if there is a previous change to compare with."""

    hosts: list[RecordHost]
    base: RecordBundle | None
    contents: list[BundlePlan]
    extras: BundleExtras
    payload: ChangePayload


class StagedChange(NamedTuple):
    """A change whose files are written and verified, but which no person has signed yet.

    Attributes:
        record: The change record.
        checksums: The content of SHA256SUMS.
        payload: The binaries and images, as the history records them.
        identity: The ID of the change, and what it was built on.
    """

    record: ChangeRecord
    checksums: bytes
    payload: StoredPayload | None
    identity: Identity


def write_change_files(
    staging: StagingDirectory,
    plan: BuildPlan,
    issued: IssuedCertificates,
    codes: Mapping[str, str],
    store: Store,
    stub: MakeselfStub,
    progress: ProgressCallback,
) -> StagedChange:
    """Write every file of the change except the signature of a person to ``staging``, and verify the result.

    Raises:
        OutputError: A file could not be written.
        VerificationError: The result did not pass verification.
    """
    identity = identify_change(plan, issued, plan.history)
    sealed_snapshot = write_sealed_snapshot(staging, plan, plan.snapshot_source, codes)
    keys = signing_keys.obtain_keys(store.path, plan.history, plan.number, issued.signer.fingerprint)
    lineages = trace_lineages(plan, identity.id, plan.history, [*keys][-1])
    extras = BundleExtras(unlock_codes=codes if plan.request.seal else {}, lineages=lineages)
    written = _write_bundles(staging, plan, issued, extras, stub, progress)
    earlier_builds = regeneration.list_earlier_builds(plan, issued)
    hosts = [_add_earlier_digests(host, earlier_builds) for host in _add_code_uses(written.hosts, plan)]
    hosts = [host.model_copy(update={"has_verifier": has_verifier(plan, host.name, keys)}) for host in hosts]
    written = written._replace(hosts=hosts)
    record = _build_record(plan, issued, written, stub, sealed_snapshot).model_copy(update={"signing_keys": (*keys,)})
    if previous := describe_previous_change(plan, store, issued.token):
        fields = Baseline(previous).derive_fields(record, plan.cluster, written.contents)
        record = record.model_copy(update={**fields, "previous": previous})
    elif plan.settings.previous is not None and not plan.restore_test_of:
        from bundlegen.change.compared_change import compare_with_change  # Only --previous needs it.

        comparison = compare_with_change(plan.settings.previous, staging.path)
        record = record.model_copy(update={"compared_with": comparison})
    record = add_procedure(record)

    for name, content in render.render_record_files(record, plan.operation.render_narrative(record)).items():
        staging.write(name, [content])
    for name, content, mode in _list_api_server_files(plan, issued):
        staging.write(name, [content], mode)
    checksums = builder.render_checksums(staging.checksums)
    staging.write(layout.CHECKSUMS_FILE, [checksums])
    staging.write(layout.STORE_SIGNATURE_FILE, [sign_checksums(checksums, keys.values(), _read_signature(plan))])
    _verify_staged_change(staging, record)
    # The operator puts the snapshot of a restore next to the bundles.
    if record.has_host_keys and not plan.operation.restores_cluster:
        staging.make_public()
    return StagedChange(record, checksums, written.payload.to_stored(), identity)


def _read_signature(plan: BuildPlan) -> bytes:
    """Return the store's signature in the change directory, or empty bytes."""
    try:
        return read_small_file(plan.directory / layout.STORE_SIGNATURE_FILE, MAX_KEY_FILE_BYTES)
    except OSError:
        return b""


def _write_bundles(
    staging: StagingDirectory,
    plan: BuildPlan,
    issued: IssuedCertificates,
    extras: BundleExtras,
    stub: MakeselfStub,
    progress: ProgressCallback,
) -> _WrittenBundles:
    """Compress the images and binaries, and write the host bundles, the base bundle and the shared files."""
    request = plan.request
    hosts, contents, base = [], [], None
    with staging.scratch_dir() as scratch, open_thread_pool() as pool:
        payload = pack_payload(staging, plan, plan.payload, scratch, progress)
        extras = replace(extras, payload=payload)
        base_bundles = [render_base_bundle(plan, extras)] if request.base else []
        total = len(plan.hosts) + len(base_bundles)

        def write(bundle: BundlePlan) -> tuple[BundlePlan, RecordBundle]:
            embedded = [payload.pieces[item.path] for item in bundle.items if item.place == "bundle"]
            return bundle, _write_bundle(staging, plan, bundle, stub, embedded)

        bundles = chain(render_bundles(plan, issued, extras), base_bundles)
        for done, (bundle, bundle_record) in enumerate(map_ahead(pool, write, bundles), start=1):
            if bundle.machine is None:
                base = bundle_record
            else:
                hosts.append(_build_host_record(plan, bundle, bundle_record))
                if plan.previous_cluster is not None:
                    contents.append(bundle)
            progress("packing bundles", done, total)
    return _WrittenBundles(hosts, base, contents, extras, payload)


def _write_bundle(
    staging: StagingDirectory, plan: Plan, bundle: BundlePlan, stub: MakeselfStub, embedded: Sequence[PayloadPiece]
) -> RecordBundle:
    """Write one bundle and its split parts, if any, and return its entry for the change record."""
    pieces = [build_configuration_piece(bundle.entries), *embedded]
    host = "" if bundle.machine is None else bundle.host
    header = stub.render_header(format_bundle_label(plan.cluster.name, plan.name, host), pieces)
    blocks = chain([header], *(piece.blocks() for piece in pieces))
    name = layout.bundle_name(bundle.host)
    size, digest = staging.write(name, blocks, layout.MODE_BUNDLE)
    return builder.build_bundle_record(bundle, size, digest, parts.write_parts(staging, name, plan.request))


def _build_host_record(plan: Plan, bundle: BundlePlan, bundle_record: RecordBundle) -> RecordHost:
    certificates = {
        entry.destination: describe_pem(entry.content)
        for entry in bundle.entries
        if entry.destination.endswith(".crt") and entry.content is not None
    }
    previous_change = plan.prior_history.latest_change_for(bundle.host)
    is_confirmed = previous_change is not None and bundle.host in plan.prior_history.hosts_that_completed(
        previous_change
    )
    contents = {entry.destination: entry.content for entry in bundle.entries}
    key_fingerprint = builder.fingerprint_host_keys(bundle, contents.get)
    host = builder.build_host_record(
        bundle, bundle_record, certificates, after_ran=is_confirmed, key_fingerprint=key_fingerprint
    )
    history, keys = plan.prior_history, plan.required_certificates.public_keys.get(bundle.host)
    return host.model_copy(
        update={
            "key_reuse": classify_key_reuse(bundle.host, keys, history),
            "earlier_installers": root_code.list_earlier_installers(history, bundle.host),
            "has_enrolled_verifier": has_enrolled_verifier(plan, bundle.host),
        }
    )


def _add_code_uses(hosts: Sequence[RecordHost], plan: Plan) -> Iterator[RecordHost]:
    numbers = choose_code_numbers(plan)
    uses = dict.fromkeys(numbers, "remembered") | dict.fromkeys(list_asking_hosts(plan), "needed")
    for host in hosts:
        yield host.model_copy(
            update={"unlock_code": uses.get(host.name, ""), "unlock_code_number": numbers.get(host.name, 0)}
        )


def _add_earlier_digests(host: RecordHost, builds: Sequence[EarlierBuild]) -> RecordHost:
    digests = tuple(build.hosts[host.name].payload_digest for build in builds if host.name in build.hosts)
    return host.model_copy(update={"earlier_payload_digests": digests})


def _build_record(
    plan: BuildPlan,
    issued: IssuedCertificates,
    written: _WrittenBundles,
    stub: MakeselfStub,
    sealed_snapshot: SealedSnapshot | None,
) -> ChangeRecord:
    """Return the change record, still without the comparison to the previous change."""
    cas = dict.fromkeys((issued.signer, issued.ca))
    derived_fields = builder.derive_record_fields(
        plan.cluster,
        written.extras.locate(plan.host_plans[plan.hosts[0]]),
        written.hosts,
        [RecordCertificate.from_cert_info(describe_pem(ca.certificate_pem)) for ca in cas],
        installer_sha256=sha256(install_script.build_install_script()),
        issued_at=max(issued.issued_at[host] for host in plan.hosts),
        sealed=plan.request.seal,
        base=written.base,
    )
    return ChangeRecord(
        **derived_fields,
        format=1,
        identity=describe_identity(plan, issued),
        members_before=_build_previous_member_records(plan),
        members=builder.build_member_records(plan.cluster, bootstrap_settings_by_member(plan.members)),
        earlier_secrets=find_earlier_secrets(plan, derived_fields["issued_at"]),
        snapshot_summary=plan.snapshot.recorded,
        sealed_snapshot=sealed_snapshot,
        restore_test_of=plan.restore_test_of,
        ticket=plan.request.ticket,
        signed=plan.request.signed,
        payload=_describe_payload_file(written.payload) if plan.request.thin else None,
        compared_with=None,
        versions={"bundlegen": __version__, "makeself": stub.version, **_list_tool_versions(plan, written.hosts)},
    )


def _list_tool_versions(plan: Plan, hosts: Sequence[RecordHost]) -> dict[str, str]:
    """Return the versions of Python and zlib that first built these bundles, so that an update changes no checksum."""
    versions = {"python": sys.version.split()[0], "zlib": zlib.ZLIB_RUNTIME_VERSION}
    existing = plan.existing_entry
    checksums = {host.name: host.sha256 for host in hosts}
    if existing is None or checksums != {name: bundle.sha256 for name, bundle in existing.hosts.items()}:
        return versions
    return {name: existing.tools.get(name, version) for name, version in versions.items()}


def _describe_payload_file(payload: ChangePayload) -> RecordPayloadFile:
    size, checksum = (None, None) if payload.file is None else (payload.file.size, payload.file.sha256)
    return RecordPayloadFile(file=layout.PAYLOAD_FILE, size=size, sha256=checksum, omitted=payload.lacks_file)


def _build_previous_member_records(plan: Plan) -> tuple[RecordMember, ...]:
    """Return the members before the change, followed by former members that may still be running."""
    if not plan.members_before:
        return ()
    # An adopted cluster has members before its first change, and its own specification describes them.
    cluster = plan.previous_cluster or plan.cluster
    former = (HostSpec(name=host.name, address=host.address) for host in plan.possibly_running_former_members)
    cluster = cluster.model_copy(update={"hosts": (*cluster.hosts, *former)})
    return builder.build_member_records(cluster, bootstrap_settings_by_member(plan.members))


def _verify_staged_change(staging: StagingDirectory, record: ChangeRecord) -> None:
    """Raise VerificationError if ``bundlegen verify`` would reject the staged change."""
    valid_from = max(certificate.not_before for host in record.hosts for certificate in host.certificates)
    findings = check_change_directory(load_change_files(staging.path, just_written=True), CheckOptions(valid_from), [])
    if failures := [str(finding) for finding in findings if finding.fatal]:
        raise VerificationError(
            f"the new change failed verification: {'; '.join(truncate_list(failures))}",
            hint="no change directory was written",
        )


def _list_api_server_files(plan: Plan, issued: IssuedCertificates) -> Iterator[tuple[str, bytes, int]]:
    """Yield the name, content and mode of the files that API servers without a bundle need for a new CA.

    These are the CA certificates and a client key pair. Unless sealing is off, the private key is omitted, so that it
    leaves the workstation only in encrypted form. It is also omitted if only its host has it.
    """
    if plan.ca_round not in ("1", "now", "renewal") or plan.cluster.control_planes:
        return
    client = issued.leaves[plan.hosts[0], catalog.APISERVER_ETCD_CLIENT]
    ca_certificates = b"".join(ca.certificate_pem for ca in dict.fromkeys((issued.ca, issued.signer)))
    yield ca_rotation.API_SERVER_CA_FILE, ca_certificates, layout.MODE_PLAIN
    yield ca_rotation.API_SERVER_CERT_FILE, client.certificate_pem, layout.MODE_PLAIN
    if not plan.request.seal and not plan.cluster.pki.has_host_keys:
        yield ca_rotation.API_SERVER_KEY_FILE, client.key_pem, layout.MODE_SECRET
