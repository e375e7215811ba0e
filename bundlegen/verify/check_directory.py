"""Verification of a change directory: checksums, each bundle, consistency between bundles, and the record."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.bundle_file import Bundle, EnrollScriptError, UnsupportedFormatError, read_bundle
from bundlegen.reader.change_files import FILES_WITHOUT_CHECKSUM, ChangeFiles, VerifyFinding, warn_about_partial_check
from bundlegen.reader.system_files import explain_system_file
from bundlegen.record.builder import list_missing_images
from bundlegen.spec import canonical
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.verify import check_bundle, check_record, key_audit, payload_file, shared_images
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH

_MAX_FILES: Final = 100_000
_MAX_REHASHED_BYTES: Final = 256 << 20
"""A larger file that has already been refused is not hashed only to tell whether it was damaged in transit."""


def check_change_directory(
    files: ChangeFiles, at: datetime, recompute_comparison: check_record.RecomputeComparison | None = None
) -> Iterator[VerifyFinding]:
    """Yield the errors and warnings for a change directory. The caller verifies the signature.

    Args:
        files: The change directory.
        at: The time at which the certificates must be valid.
        recompute_comparison: See ``check_record.check_change_record``.
    """
    yield from _check_unlisted_files(files)
    if _is_record_only(files):
        yield from _check_record_only(files)
        return
    results: list[BundleCheckResult] = []
    first_seen: dict[str, tuple[Any, str]] = {}
    specifications: dict[object, CanonicalSpec] = {}
    unproven: tuple[str, ...] = ()
    unreadable = ""
    for name in files.checksums:
        if not os.path.lexists(files.directory / name):
            yield VerifyFinding(name, f"is listed in {layout.CHECKSUMS_FILE} but is missing")
        elif not name.endswith(layout.BUNDLE_SUFFIX):
            if not files.has_valid_checksum(name):
                yield VerifyFinding(name, files.describe_mismatch(name))
        else:
            try:
                bundle = read_listed_bundle(files, name)
            except UnsupportedFormatError as error:
                unproven, unreadable = (error.message,), name
                continue
            except VerificationError as error:
                yield VerifyFinding(name, error.message)
                continue
            result = check_bundle.check_bundle_contents(bundle)
            unproven = unproven or result.unproven
            yield from collect_bundle_findings(result, at)
            yield from _check_shared_values(result, first_seen)
            results.append(_discard_file_contents(result, specifications))
    if not any(name.endswith(layout.BUNDLE_SUFFIX) for name in files.checksums):
        yield VerifyFinding(str(files.directory), "contains no bundles")
    if unreadable and results:
        # Otherwise, adding one such file would turn off the check of the record.
        yield VerifyFinding(unreadable, f"has another format than {results[0].bundle.path.name}")
    bundles = [result.bundle for result in results]
    yield from _check_duplicates(bundles)
    yield from shared_images.check_listed_images_file(files, bundles)
    if not files.just_written and not unproven:
        yield from payload_file.check_payload_file(files.directory, bundles)
    if unproven:
        yield from (warn_about_partial_check(str(files.directory), message) for message in unproven)
        yield from _check_legacy_signature_present(files)
    else:
        yield from check_record.check_change_record(
            files, results, skip_documents=files.just_written, recompute_comparison=recompute_comparison
        )


def read_listed_bundle(files: ChangeFiles, name: str) -> Bundle:
    """Read a bundle of the change, and compare the bytes that were read with SHA256SUMS.

    Raises:
        VerificationError: The file does not match its checksum, or ``read_bundle`` refuses it.
    """
    path, expected = files.directory / name, files.checksums[name]
    if files.just_written:
        return read_bundle(path, known_sha256=expected)
    try:
        bundle = read_bundle(path, look_into_images=True)
    except VerificationError as error:
        is_fatal = not isinstance(error, EnrollScriptError | UnsupportedFormatError)
        if (is_fatal and path.is_file() and path.stat().st_size > _MAX_REHASHED_BYTES) or files.has_valid_checksum(
            name
        ):
            raise
    else:
        if bundle.sha256 == expected and not path.is_symlink():
            return bundle
    raise VerificationError(files.describe_mismatch(name))


def _is_record_only(files: ChangeFiles) -> bool:
    """Return whether the directory is from the archive of a change whose bundles must not be attached to a ticket."""
    with suppress(VerificationError):
        has_bundles = any(files.directory.glob(f"*{layout.BUNDLE_SUFFIX}"))
        return not has_bundles and files.read(layout.BUNDLES_NOT_ATTACHED) == b""
    return False


def _check_record_only(files: ChangeFiles) -> Iterator[VerifyFinding]:
    for name in files.checksums:
        if not os.path.lexists(files.directory / name):
            if name in (*layout.RECORD_FILES, layout.RECORD_ANNEX):
                yield VerifyFinding(name, f"is listed in {layout.CHECKSUMS_FILE} but is missing")
        elif not files.has_valid_checksum(name):
            yield VerifyFinding(name, files.describe_mismatch(name))
    yield from _check_legacy_signature_present(files)
    yield warn_about_partial_check(str(files.directory), "has only the change record, and none of its bundles")


def _discard_file_contents(result: BundleCheckResult, specifications: dict[object, CanonicalSpec]) -> BundleCheckResult:
    """Return a copy of ``result`` without the data that later checks do not need, to limit memory use.

    Only keys, certificates and the image list keep their content. Every specification lists all hosts, and the
    specifications have already been compared, so ``specifications`` caches a single one per kind of bundle. The plan of
    a faulty bundle is dropped.
    """
    kept_suffixes = (".crt", ".key", layout.IMAGE_LIST)
    files = {name: content for name, content in result.bundle.files.items() if name.endswith(kept_suffixes)}
    plan = None if result.faults else result.plan
    if plan is not None:
        spec = specifications.setdefault(
            (plan.kind, check_record.is_host_removed(result.bundle.conf)), plan.specification
        )
        entries = tuple(replace(entry, content=None) for entry in plan.entries)
        plan = replace(plan, specification=spec, entries=entries)
    return result._replace(bundle=replace(result.bundle, files=files), plan=plan)


def _check_legacy_signature_present(files: ChangeFiles) -> Iterator[VerifyFinding]:
    """Report a missing signature. The record is read as plain JSON, because another version wrote it."""
    with suppress(VerificationError, ValueError, RecursionError):
        record = json.loads(files.read(layout.RECORD_JSON))
        if isinstance(record, dict) and record.get("signed") is True:
            yield from check_record.check_signature_present(files)


def collect_bundle_findings(result: BundleCheckResult, at: datetime) -> Iterator[VerifyFinding]:
    """Yield the errors and warnings for one checked bundle, including certificates that are not valid at ``at``."""
    bundle, plan = result.bundle, result.plan
    for message in (*result.faults, *check_bundle.check_certificate_dates(bundle, at)):
        yield VerifyFinding(bundle.path.name, message)
    if plan is not None and plan.specification.rule_violations:
        yield VerifyFinding(
            bundle.path.name, f"its {layout.SPEC_FILE} {plan.specification.rule_violations}", fatal=False
        )
    if plan is not None and (missing := list_missing_images(plan)):
        message = f"cannot set up a bare host, because these images are missing: {', '.join(missing)}"
        yield VerifyFinding(bundle.path.name, message, fatal=False)
    if bundle.path.name != layout.bundle_name(bundle.owner):
        description = "the base bundle" if bundle.is_base else f"the bundle for {bundle.owner}"
        yield VerifyFinding(bundle.path.name, f"has been renamed; the file is actually {description}", fatal=False)
    if bundle.mode & 0o077 and bundle.conf["SEALED"] != "yes" and not bundle.is_base and not bundle.has_host_keys:
        mode = f"{bundle.mode:04o}"
        yield VerifyFinding(
            bundle.path.name, f"contains private keys and is accessible to other users (mode {mode})", fatal=False
        )


def _check_unlisted_files(files: ChangeFiles) -> Iterator[VerifyFinding]:
    """Report symbolic links, and files in the change directory that SHA256SUMS does not list."""
    with os.scandir(files.directory) as entries:
        for count, entry in enumerate(entries):
            if count > _MAX_FILES:
                yield VerifyFinding(str(files.directory), "contains too many files for a change directory")
                return
            if entry.is_dir(follow_symlinks=False) and any(
                name.startswith(f"{entry.name}/") for name in files.checksums
            ):
                nested_names = {f"{entry.name}/{path.name}" for path in Path(entry.path).iterdir()}
                yield from (_report_unlisted_file(name) for name in sorted(nested_names - files.checksums.keys()))
            elif entry.name == layout.RECEIPTS_DIR and entry.is_dir(follow_symlinks=False):
                yield VerifyFinding(entry.name, "is not part of the change; bundlegen reconcile checks it", fatal=False)
            elif entry.name == layout.BUNDLES_NOT_ATTACHED and _is_record_only(files):
                continue
            elif entry.name not in files.checksums and entry.name not in FILES_WITHOUT_CHECKSUM:
                yield _report_unlisted_file(entry.name)
            elif entry.is_symlink():
                yield VerifyFinding(entry.name, "is a symbolic link")


def _report_unlisted_file(name: str) -> VerifyFinding:
    """Return the error for an unlisted file. Its name alone says nothing about its content, so it stays an error."""
    message = f"is not listed in {layout.CHECKSUMS_FILE}"
    remedy = explain_system_file(name)
    if not remedy and layout.TICKET_ARCHIVE_SUFFIX in name.lower():
        remedy = "move the ZIP file out of this directory, or verify the ZIP file itself"
    return VerifyFinding(name, f"{message}; {remedy}" if remedy else message)


def _check_duplicates(bundles: list[Bundle]) -> Iterator[VerifyFinding]:
    """Report hosts with more than one bundle, and private keys that several hosts share."""
    owners = [bundle.owner for bundle in bundles]
    for owner in sorted({owner for owner in owners if owners.count(owner) > 1}):
        yield VerifyFinding(owner, "has more than one bundle in this change")
    for message in key_audit.find_shared_keys(
        key_audit.index_private_keys(key_audit.list_bundle_keys(bundle) for bundle in bundles if not bundle.is_base)
    ):
        yield VerifyFinding("private keys", message)


def _check_shared_values(result: BundleCheckResult, first_seen: dict[str, tuple[Any, str]]) -> Iterator[VerifyFinding]:
    """Report values that must be the same throughout a change but differ from an earlier bundle.

    Args:
        result: The bundle to check.
        first_seen: The first value seen for each name, and the bundle that had it. This function adds to it.
    """
    bundle_name = result.bundle.path.name
    for name, value in _list_shared_values(result):
        expected, first_bundle = first_seen.setdefault(name, (value, bundle_name))
        if value != expected:
            yield VerifyFinding(bundle_name, f"{name} does not match {first_bundle}")


def _list_shared_values(result: BundleCheckResult) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of everything in this bundle that must match the other bundles of the change."""
    bundle, conf = result.bundle, result.bundle.conf
    yield from ((name, conf[name]) for name in ("BUNDLEGEN_VERSION", "CLUSTER", "CHANGE", "KUBERNETES_VERSION"))
    specification = {} if result.plan is None or result.faults else result.plan.specification.full_spec
    if specification:
        # With --require-signer, the base bundle may require a signature that the host bundles do not.
        shared = canonical.filter_for_base(specification)
        yield "specification", {field: value for field, value in shared.items() if field != "trust"}
    if bundle.is_base:
        return
    # The bundle of a host that is being removed still lists the previous members.
    removed_members = conf.get("REMOVES", "").split()
    yield "MEMBERS", [item for item in conf["MEMBERS"].split() if item.partition("=")[0] not in removed_members]
    # Compare only the first certificate, because control planes also receive the next CA in this file.
    yield "CA", (bundle.content(CA_CERTIFICATE_PATH) or b"").partition(b"-----END")[0]
    member_keys = () if bundle.is_control_plane else ("INITIAL_CLUSTER_TOKEN", "MEMBERS_BEFORE", "SNAPSHOT_SHA256")
    yield from ((name, conf.get(name)) for name in ("SEALED", "CA_ROUND", "MOVES_IN", *member_keys))
    if not bundle.is_control_plane:
        yield "CONTROL_PLANES_READY", conf.get("CONTROL_PLANES_READY")
    # The control planes' bundles of 0.8 and earlier lack the revision, which then reads as 0.
    if not bundle.is_control_plane or conf.get("RESTORE_REVISION", "0") != "0":
        yield "RESTORE_REVISION", conf.get("RESTORE_REVISION")
    if not specification:
        return
    yield "trust", specification.get("trust")
    yield "pki", {field: value for field, value in specification["pki"].items() if field != "caKeyHost"}
    if not check_record.is_host_removed(conf):
        yield "pki.caKeyHost", specification["pki"]["caKeyHost"]
        yield "etcd.initialClusterToken", specification["etcd"].get("initialClusterToken")
    if bundle.is_control_plane:
        section = specification["controlPlane"]
        yield "controlPlane", section | {"hosts": [(host["name"], host["address"]) for host in section["hosts"]]}
