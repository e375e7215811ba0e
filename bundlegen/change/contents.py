"""Everything that a change folder holds, written and verified; all but the signature."""

from __future__ import annotations

import sys
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import TypeAlias

from bundlegen import __version__, layout
from bundlegen.bundle import install_script
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.pieces import PayloadPiece, build_configuration_piece
from bundlegen.bundle.stub import MakeselfStub, format_bundle_label
from bundlegen.change import parts
from bundlegen.change.directory import StagingDirectory
from bundlegen.diff import compare
from bundlegen.diff.bundles import diff_bundles
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import VerificationError
from bundlegen.images import archive, pack, required
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.pki.certinfo import describe_pem
from bundlegen.plan.bundles import (
    BundleExtras,
    bootstrap_settings_by_member,
    bundle_position,
    plan_base_bundle,
    plan_bundles,
    plan_previous_bundles,
)
from bundlegen.plan.model import Plan
from bundlegen.record import builder, render
from bundlegen.record.comparison import RecordComparison, SpecEdit
from bundlegen.record.schema import ChangeRecord, RecordBundle, RecordCertificate, RecordHost, RecordMember
from bundlegen.spec.model import Cluster
from bundlegen.spec.model import HostSpec as Machine
from bundlegen.store import unlock_codes
from bundlegen.store.store import IssuedCertificates, Store
from bundlegen.system.text import truncate_list
from bundlegen.verify import ca_rotation
from bundlegen.verify.change_files import load_change_files
from bundlegen.verify.check_directory import check_change_directory

ProgressCallback: TypeAlias = Callable[[str, int, int], None]
"""Told what is being made (in words), how much of it is done, and how much there is."""


def write_change_files(
    stage: StagingDirectory,
    plan: Plan,
    issued: IssuedCertificates,
    store: Store,
    archives: archive.ImageArchives,
    stub: MakeselfStub,
    previous: Path | None,
    step: ProgressCallback,
) -> tuple[ChangeRecord, bytes]:
    """Write and verify everything but the signature. Returns the record, and the bytes of SHA256SUMS.

    ``previous``: with which folder the record of a first change compares it. Raises OutputError, and VerificationError
    where what came out is not what it should be.
    """
    request, hosts, base, planned = plan.request, [], None, []
    with stage.scratch_dir() as scratch:
        pieces = dict(
            zip((each.name for each in archives.files), pack.compress_archives(archives, scratch, step), strict=True)
        )
        of_members, of_planes = (
            archives.select(required.select_archives_for_role(plan.cluster, role, archives.images_by_archive))
            for role in (layout.ROLE_MEMBER, layout.ROLE_CONTROL_PLANE)
        )
        on_members, on_planes = ([pieces[each.name] for each in some.files] for some in (of_members, of_planes))
        shared = (
            parts.write_shared_images(stage, on_members, request)
            if request.shared_images and of_members.files
            else None
        )
        carried = BundleExtras(
            pack.build_image_set(of_members, on_members, shared.file if shared else ""),
            unlock_codes.ensure_unlock_codes(store.path, plan.hosts) if request.seal else {},
            pack.build_image_set(of_planes, on_planes),
        )
        every = chain(plan_bundles(plan, issued, carried), [plan_base_bundle(plan, carried)] if request.base else [])
        for number, each in enumerate(every, start=1):
            embedded = on_planes if each.kind == layout.ROLE_CONTROL_PLANE else () if shared else on_members
            bundle = _write(stage, plan, each, stub, embedded)
            if each.machine is None:
                base = bundle
            else:
                hosts.append(_host(plan, each, bundle))
                planned += [each] if plan.previous_cluster is not None else []
            step("packing bundles", number, len(plan.hosts) + request.base)
    follows = builder.derive_record_fields(
        plan.cluster,
        bundle_position(plan, plan.hosts[0]),
        hosts,
        [
            RecordCertificate.from_cert_info(describe_pem(each.certificate_pem))
            for each in dict.fromkeys((issued.signer, issued.ca))
        ],
        installer_sha256=sha256(install_script.build_install_script()),
        issued_at=max(issued.issued_at[host] for host in plan.hosts),
        sealed=request.seal,
        base=base,
        images=shared,
    )
    record = ChangeRecord(
        **follows,
        format=1,
        after=None if plan.prior_history.latest is None else plan.prior_history.latest.name,
        members_before=_members_before(plan),
        members=builder.build_member_records(plan.cluster, bootstrap_settings_by_member(plan.members)),
        differences=tuple(SpecEdit(field=each.field, old=each.old, new=each.new) for each in plan.differences),
        ticket=request.ticket,
        signed=request.signed,
        compared_with=None,
        versions={
            "bundlegen": __version__,
            "makeself": stub.version,
            "python": sys.version.split()[0],
            "zlib": zlib.ZLIB_RUNTIME_VERSION,
        },
    )
    if plan.previous_cluster is not None:
        compared = _compared(plan, plan.previous_cluster, planned, record, issued, store, carried)
    else:
        compared = None if previous is None else compare.compare_with_previous_change(previous, stage.path)
    record = record.model_copy(update={"compared_with": compared})
    return record, _write_record(stage, plan, issued, record)


def _write(
    stage: StagingDirectory, plan: Plan, bundle: BundlePlan, stub: MakeselfStub, images: Sequence[PayloadPiece]
) -> RecordBundle:
    """One bundle, and its parts where they are asked for."""
    pieces = [build_configuration_piece(bundle.entries), *images]
    host = "" if bundle.machine is None else bundle.host
    header = stub.render_header(format_bundle_label(plan.cluster.name, plan.name, host), pieces)
    blocks = (block for source in ([header], *(piece.blocks() for piece in pieces)) for block in source)
    name = layout.bundle_name(bundle.host)
    size, digest = stage.write(name, blocks, layout.MODE_BUNDLE)
    return builder.build_bundle_record(bundle, size, digest, parts.write_parts(stage, name, plan.request))


def _host(plan: Plan, planned: BundlePlan, bundle: RecordBundle) -> RecordHost:
    certificates = {
        entry.destination: describe_pem(entry.content)
        for entry in planned.entries
        if entry.destination.endswith(".crt") and entry.content is not None
    }
    last = plan.prior_history.latest_change_for(planned.host)
    ran = last is not None and planned.host in plan.prior_history.hosts_that_ran(last)
    return builder.build_host_record(planned, bundle, certificates, after_ran=ran)


def _members_before(plan: Plan) -> tuple[RecordMember, ...]:
    """Those that the cluster has before the change, and those that may not have left it yet."""
    before = plan.cluster if plan.operation.adopts_cluster else plan.previous_cluster
    if before is None:
        return ()
    more = () if plan.operation.adopts_cluster else plan.possibly_running_former_members
    hosts = (*before.hosts, *(Machine(name=each.name, address=each.address) for each in more))
    return builder.build_member_records(
        before.model_copy(update={"hosts": hosts}), bootstrap_settings_by_member(plan.members)
    )


def _compared(
    plan: Plan,
    before: Cluster,
    planned: Sequence[BundlePlan],
    record: ChangeRecord,
    issued: IssuedCertificates,
    store: Store,
    carried: BundleExtras,
) -> RecordComparison | None:
    """What differs on the hosts from the change before. It takes the store, and nothing of ``out/``."""
    newest = plan.prior_history.latest
    if newest is None:
        return None
    codes = unlock_codes.ensure_unlock_codes(store.path, plan.hosts) if newest.request.seal else {}
    kept = store.load_remaining(RequiredCertificates(before, newest.issues, CaSelection(newest.cas)), issued.token)
    earlier = {
        each.host: _as_made(plan, each)
        for each in plan_previous_bundles(plan, before, kept, replace(carried, unlock_codes=codes))
    }
    hosts = tuple(diff_bundles(earlier[each.host], PlannedBundle(each)) for each in planned if each.host in earlier)
    return compare.build_record_comparison(record, hosts, before=newest.name, sha256=newest.sums or None)


def _as_made(plan: Plan, earlier: BundlePlan) -> PlannedBundle:
    """The earlier bundle, with the sums that its files had: another version of bundlegen may make others."""
    last = plan.prior_history.latest_change_for(earlier.host)
    made = None if last is None else last.hosts.get(earlier.host)
    return (
        PlannedBundle(earlier) if last is None or made is None else PlannedBundle(earlier, last.bundlegen, made.files)
    )


def _write_record(stage: StagingDirectory, plan: Plan, issued: IssuedCertificates, record: ChangeRecord) -> bytes:
    """The record, its documents, and SHA256SUMS, whose bytes are returned.

    What a receiver would refuse must not leave: the folder is verified before it appears.
    """
    for name, content in render.render_record_files(record, plan.operation.render_narrative(record)).items():
        stage.write(name, [content])
    for name, content, mode in _for_api_servers(plan, issued):
        stage.write(name, [content], mode)
    sums = builder.render_checksums(stage.checksums)
    stage.write(layout.CHECKSUMS_FILE, [sums])
    at = max(each.not_before for host in record.hosts for each in host.certificates)
    wrong = [
        str(each) for each in check_change_directory(load_change_files(stage.path, just_written=True), at) if each.fatal
    ]
    if wrong:
        said = "; ".join(truncate_list(wrong))
        raise VerificationError(f"what was built is not as it should be: {said}", hint="nothing was left")
    return sums


def _for_api_servers(plan: Plan, issued: IssuedCertificates) -> Iterator[tuple[str, bytes, int]]:
    """Name, content and mode of what API servers need of another CA: what they trust then, and a client pair.

    Where keys are sealed, without the private key, which then leaves this machine only encrypted, for the host itself.
    """
    if plan.ca_round not in ("1", "now") or plan.cluster.control_planes:
        return
    pair = issued.leaves[plan.hosts[0], catalog.APISERVER_ETCD_CLIENT]
    authorities = b"".join(each.certificate_pem for each in dict.fromkeys((issued.ca, issued.signer)))
    yield ca_rotation.API_SERVER_CA_FILE, authorities, layout.MODE_PLAIN
    yield ca_rotation.API_SERVER_CERT_FILE, pair.certificate_pem, layout.MODE_PLAIN
    if not plan.request.seal:
        yield ca_rotation.API_SERVER_KEY_FILE, pair.key_pem, layout.MODE_SECRET
