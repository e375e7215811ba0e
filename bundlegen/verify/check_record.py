"""Verification of a change record against the bundles of its change.

The record is rebuilt from the bundles with the same code that ``build`` uses, and so are the documents rendered from
it. ``check_history`` proves the statements about the previous change.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import ValidationError

from bundlegen import __version__, layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.pki import sealed_keys
from bundlegen.plan.operations import registry
from bundlegen.procedure.registry import add_procedure
from bundlegen.reader import certs, known_scripts
from bundlegen.reader.bundle_file import Bundle
from bundlegen.reader.change_files import ChangeFiles, UnreadableFileError, VerifyFinding, is_split_part
from bundlegen.record import builder, render, schema
from bundlegen.record.files import describe_invalid_record
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.system.text import truncate_list
from bundlegen.verify import ca_rotation
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.check_history import find_change_with_legacy_id, recompute_history_fields
from bundlegen.verify.reconstruct import is_first_change, read_bootstrap_config

_MAX_REPORTED_FIELDS: Final = 6
_VERSIONED_TOOLS: Final = ("bundlegen", "makeself", "python", "zlib")
_VERSION_PATTERN: Final = re.compile(r"[0-9A-Za-z.+~-]{1,40}", re.ASCII)


def check_change_record(files: ChangeFiles, results: Sequence[BundleCheckResult]) -> Iterator[VerifyFinding]:
    """Yield findings for the change record, its documents, and listed files that do not belong in a change.

    A build has just computed the comparison and rendered the documents, so for its files that is not done again.
    """
    bundles = [result.bundle for result in results]
    yield from _check_unexpected_files(files, bundles)
    if layout.RECORD_JSON not in files.checksums:
        yield VerifyFinding(layout.RECORD_JSON, f"is not listed in {layout.CHECKSUMS_FILE}")
        return
    try:
        content = files.read(layout.RECORD_JSON)
        record = ChangeRecord.model_validate_json(content)
    except UnreadableFileError as error:
        yield VerifyFinding(layout.RECORD_JSON, error.problem)
        return
    except ValidationError as error:
        yield VerifyFinding(layout.RECORD_JSON, describe_invalid_record(content, error))
        return
    recorded_names = [*(host.bundle for host in record.hosts), *([record.base.bundle] if record.base else [])]
    actual_names = [bundle.path.name for bundle in bundles]
    for name in sorted(set(recorded_names) - files.checksums.keys()):
        yield VerifyFinding(name, f"is listed in {layout.RECORD_JSON} but is missing")
    for name in sorted(set(actual_names) - set(recorded_names)):
        yield VerifyFinding(name, f"is not listed in {layout.RECORD_JSON}")
    if renamed := [bundle for bundle in bundles if bundle.path.name != layout.bundle_name(bundle.owner)]:
        for bundle in renamed:
            yield VerifyFinding(
                bundle.path.name, f"does not match {layout.RECORD_JSON}: it is the bundle for {bundle.owner}"
            )
        return
    planned_bundles = [(result.bundle, result.plan) for result in results if result.plan is not None]
    if sorted(recorded_names) != sorted(bundle.path.name for bundle, _ in planned_bundles):
        return
    try:
        expected_record, doubts = _rebuild_record(files, planned_bundles, record)
    except ValueError as error:
        yield VerifyFinding(layout.RECORD_JSON, str(error))
        return
    is_identical = builder.serialize_record(expected_record) == content
    mismatches = [] if is_identical else list(_compare_records(record, expected_record))
    yield from mismatches
    if (record.payload is None and any(bundle.is_thin for bundle in bundles)) or (
        record.payload is not None and record.payload.file != layout.PAYLOAD_FILE
    ):
        yield VerifyFinding(layout.RECORD_JSON, f"does not name {layout.PAYLOAD_FILE} as the shared payload file")
    yield from ca_rotation.check_api_server_files(files, bundles, record)
    if not (files.just_written and is_identical):
        yield from _check_documents(files, expected_record, None if mismatches else content)
    for doubt in truncate_list(doubts):
        yield VerifyFinding(layout.RECORD_JSON, f"cannot prove what changes, because {doubt}", "unproven")
    if name := find_change_with_legacy_id(record):
        message = (
            f"cannot prove what changes, because the ID of {name} is from bundlegen 0.6 or earlier, "
            "and does not cover its specification"
        )
        yield VerifyFinding(layout.RECORD_JSON, message, "unprovable")
    if record.snapshot and not record.restore_test_of:
        message = "describes a snapshot, and only the workstation that read it can confirm that description"
        yield VerifyFinding(layout.RECORD_JSON, message, "unconfirmed")
    if record.compared_with and not record.previous:
        message = "has a comparison with another cluster's change, which only its author can confirm"
        yield VerifyFinding(layout.RECORD_JSON, message, "unconfirmed")


def _compare_records(record: ChangeRecord, expected_record: ChangeRecord) -> Iterator[VerifyFinding]:
    """Report the fields in which two records differ. A host's fields are reported under the name of its bundle."""
    actual, expected = record.to_json_data(), expected_record.to_json_data()
    for actual_host, expected_host in zip(actual.pop("hosts"), expected.pop("hosts"), strict=True):
        if mismatches := [path for path, _, _ in _diff_json(actual_host, expected_host)]:
            yield VerifyFinding(
                expected_host["bundle"],
                f"does not match {layout.RECORD_JSON} in these fields: {_join_truncated(mismatches)}",
            )
    mismatches = [_describe_mismatch(path, old, new) for path, old, new in _diff_json(actual, expected)]
    if mismatches:
        yield VerifyFinding(layout.RECORD_JSON, f"does not match the bundles: {_join_truncated(mismatches)}")


def _diff_json(old: Any, new: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yield the path, old value and new value of every difference between two JSON values."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in dict.fromkeys((*old, *new)):
            yield from _diff_json(old.get(key), new.get(key), f"{path}.{key}" if path else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (old_item, new_item) in enumerate(zip(old, new, strict=True)):
            yield from _diff_json(old_item, new_item, f"{path}[{index}]")
    elif old != new:
        yield path, old, new


def _describe_mismatch(path: str, actual: Any, expected: Any) -> str:
    """Describe a difference between two JSON values. Lists and objects are too long to show."""
    if isinstance(actual, list | dict) or isinstance(expected, list | dict):
        return f"{path} differs"
    return f"{path} should be {expected!r:.80}, not {actual!r:.80}"


def _join_truncated(paths: list[str]) -> str:
    return ", ".join(truncate_list(paths, _MAX_REPORTED_FIELDS))


def is_host_removed(conf: Mapping[str, str]) -> bool:
    """Return whether running the bundle with this bundle.conf removes its own host from the cluster."""
    return conf["HOST"] in conf.get("REMOVES", "").split()


def _check_unexpected_files(files: ChangeFiles, bundles: Sequence[Bundle]) -> Iterator[VerifyFinding]:
    """Report files in SHA256SUMS other than bundles, their parts, documents and API server files."""
    splittable_names = [name for name in files.checksums if name.endswith(layout.BUNDLE_SUFFIX)]
    known_names = (*layout.RECORD_FILES, layout.RECORD_ANNEX, *ca_rotation.list_api_server_files(bundles))
    snapshots = {bundle.conf.get("SNAPSHOT_SHA256", "") for bundle in bundles}
    if files.checksums.get(layout.TESTED_SNAPSHOT_FILE) in snapshots:
        known_names += (layout.TESTED_SNAPSHOT_FILE,)
    for name in sorted(files.checksums):
        if name not in known_names and not any(is_split_part(name, original) for original in splittable_names):
            yield VerifyFinding(name, "does not belong in a change directory")


def _check_documents(
    files: ChangeFiles, expected_record: ChangeRecord, record_json: bytes | None
) -> Iterator[VerifyFinding]:
    """Check that the record files are byte-identical to those rendered from ``expected_record``.

    ``record_json`` is the actual content of change.json, or None to skip it because its differences were reported.
    """
    expected_files = render.render_record_files(
        expected_record, registry.get_operation(expected_record.operation).render_narrative(expected_record)
    )
    if layout.RECORD_ANNEX in files.checksums.keys() - expected_files.keys():
        yield VerifyFinding(layout.RECORD_ANNEX, f"is unexpected: {layout.RECORD_MARKDOWN} does not need an annex")
    for name, content in expected_files.items():
        if name not in files.checksums:
            yield VerifyFinding(name, f"is not listed in {layout.CHECKSUMS_FILE}")
            continue
        try:
            actual = record_json if name == layout.RECORD_JSON else files.read(name)
        except UnreadableFileError as error:
            yield VerifyFinding(name, error.problem)
            continue
        if actual is not None and actual != content:
            yield VerifyFinding(name, "differs from the file that bundlegen generates for these bundles")


def _rebuild_record(
    files: ChangeFiles, planned_bundles: Sequence[tuple[Bundle, BundlePlan]], record: ChangeRecord
) -> tuple[ChangeRecord, list[str]]:
    """Return the change record that ``build`` would write for the bundles, and what leaves it unproven.

    Raises:
        ValueError: The record cannot belong to these bundles. The message is phrased as a finding about the record.
    """
    hosts = {plan.host: (bundle, plan) for bundle, plan in planned_bundles if plan.machine is not None}
    ordered = [hosts[host.name] for host in record.hosts if host.name in hosts]
    if not ordered or len(ordered) != len(record.hosts):
        raise ValueError("does not list the same hosts as the bundles")
    reference, plan = next((bundle, plan) for bundle, plan in ordered if not is_host_removed(bundle.conf))
    creates_cluster = is_first_change(plan.position)
    # Prefer a control plane's specification, because the one in a member's bundle omits the control planes.
    control_plane_plans = (host_plan for bundle, host_plan in ordered if bundle.is_control_plane)
    cluster = next(control_plane_plans, plan).specification.cluster
    if creates_cluster and [host.name for host in record.hosts] != [host.name for host in cluster.all_hosts]:
        raise ValueError("does not list the same hosts in the same order as the specification")
    members_before = " ".join(f"{member.name}={member.address}" for member in record.members_before)
    if members_before != reference.conf.get("MEMBERS_BEFORE", members_before):
        raise ValueError("disagrees with the bundles about which members the cluster had before this change")
    base = next(
        (
            _rebuild_bundle(files, bundle, base_plan, recorded_host=None)
            for bundle, base_plan in planned_bundles
            if base_plan.machine is None
        ),
        None,
    )
    host_records = [
        _rebuild_host(
            files, bundle, host_plan, recorded_host=host, creates_cluster=creates_cluster, signer=record.signer
        )
        for (bundle, host_plan), host in zip(ordered, record.hosts, strict=True)
    ]
    fields = builder.derive_record_fields(
        cluster,
        plan.position,
        host_records,
        ca_rotation.list_active_cas(reference, record),
        installer_sha256=known_scripts.current_installer_sha256(),
        issued_at=max(datetime.fromtimestamp(int(bundle.conf["ISSUED_AT"]), UTC) for bundle, _ in ordered),
        sealed=reference.conf["SEALED"] == "yes",
        base=base,
    )
    bootstrap_configs = {
        member.name: BootstrapConfig(member.initial_cluster, member.state) for member in record.members
    }
    bootstrap_configs |= {
        plan.host: read_bootstrap_config(bundle.conf) for bundle, plan in ordered if not bundle.is_control_plane
    }
    fields |= {
        "control_planes": fields["control_planes"] or record.control_planes,
        "members": builder.build_member_records(cluster, bootstrap_configs),
        "versions": _rebuild_versions(reference, record),
        "signing_keys": (
            *record.signing_keys[:-1],
            *dict.fromkeys(bundle.conf["SIGNING_KEY"] for bundle, _ in ordered),
        ),
    }
    record, doubts = record.model_copy(update=fields), list[str]()
    if not files.just_written:
        record, doubts = recompute_history_fields(record, [plan for _, plan in ordered])
    return add_procedure(record), doubts


def _rebuild_versions(reference: Bundle, record: ChangeRecord) -> dict[str, str]:
    """Return the expected tool versions. The Python and zlib versions cannot be verified and are copied.

    Raises:
        ValueError: The record lists different tools or a malformed version.
    """
    if tuple(record.versions) != _VERSIONED_TOOLS or not all(
        _VERSION_PATTERN.fullmatch(version) for version in record.versions.values()
    ):
        raise ValueError(f"must list valid versions of exactly these tools: {', '.join(_VERSIONED_TOOLS)}")
    makeself_version = known_scripts.detect_stub_version(reference) or record.versions["makeself"]
    return {**record.versions, "bundlegen": __version__, "makeself": makeself_version}


def _rebuild_host(
    files: ChangeFiles,
    bundle: Bundle,
    plan: BundlePlan,
    *,
    recorded_host: RecordHost,
    creates_cluster: bool,
    signer: str,
) -> RecordHost:
    """Rebuild one host's section of the change record."""
    paths = (entry.destination for entry in plan.entries if entry.destination.endswith(".crt"))
    certificates = {path: certs.parse_certificate(bundle.content(path) or b"").info for path in paths}
    bundle_record = _rebuild_bundle(files, bundle, plan, recorded_host=recorded_host)
    host = builder.build_host_record(
        plan,
        bundle_record,
        certificates,
        after_ran=recorded_host.after_ran and not creates_cluster,
        key_fingerprint=builder.fingerprint_host_keys(plan, bundle.content),
    )
    # Only the store knows the earlier bundles, keys and receipts.
    fields = (
        "earlier_payload_digests",
        "unlock_code",
        "unlock_code_number",
        *(("has_enrolled_verifier",) if signer or not creates_cluster else ()),
        *(() if creates_cluster else ("key_reuse", "has_verifier", "earlier_installers")),
    )
    return host.model_copy(update={name: getattr(recorded_host, name) for name in fields})


def _rebuild_bundle(
    files: ChangeFiles, bundle: Bundle, plan: BundlePlan, *, recorded_host: RecordHost | None
) -> schema.RecordBundle:
    """Rebuild the record's description of one bundle. ``recorded_host`` is None for the base bundle."""
    recorded_sizes = {} if recorded_host is None else {file.path: file.size for file in recorded_host.files}
    entries = tuple(
        replace(entry, size=_infer_plaintext_size(bundle, entry.destination, recorded_sizes))
        if entry.destination in bundle.sealed
        else entry
        for entry in plan.entries
    )
    parts = files.verify_split_parts(bundle.path.name, bundle.sha256)
    return builder.build_bundle_record(replace(plan, entries=entries), bundle.size, bundle.sha256, parts)


def _infer_plaintext_size(bundle: Bundle, destination: str, recorded_sizes: Mapping[str, int]) -> int:
    """Return the plaintext size of a sealed key, which the ciphertext determines only to within a small range.

    The recorded size is returned if it is in that range. Otherwise, the largest possible size is returned.
    """
    recorded_size = recorded_sizes.get(destination, 0)
    try:
        sizes = sealed_keys.list_possible_key_sizes(bundle.files[layout.sealed_path(destination)])
    except ValueError:
        return recorded_size  # The check of the bundle reports the key.
    return recorded_size if recorded_size in sizes else sizes[-1]
