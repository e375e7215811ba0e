"""Verification of a change directory: checksums, each bundle, consistency between bundles, and the record."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.bundle_file import Bundle, UnsupportedFormatError, read_bundle
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding
from bundlegen.record.builder import list_missing_images
from bundlegen.spec import canonical
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.verify import check_bundle, check_payload, check_record, key_audit, shared_images
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH
from bundlegen.verify.result import CheckOptions


def check_change_directory(
    files: ChangeFiles, options: CheckOptions, checked: list[BundleCheckResult]
) -> Iterator[VerifyFinding]:
    """Yield the findings for the files that a change lists, and add each bundle that can be read to ``checked``."""
    results: list[BundleCheckResult] = []
    first_seen: dict[str, tuple[Any, str]] = {}
    specifications: dict[object, CanonicalSpec] = {}
    unproven: tuple[str, ...] = ()
    unreadable = ""
    for name in files.checksums:
        if not os.path.lexists(files.locate(name)):
            if not files.is_record_only or name in (*layout.RECORD_FILES, layout.RECORD_ANNEX):
                yield VerifyFinding(name, f"is listed in {layout.CHECKSUMS_FILE} but is missing")
            continue
        result = None
        try:
            if name.endswith(layout.BUNDLE_SUFFIX):
                result = check_bundle_file(files, name, options)
                checked.append(result if options.keeps_contents else _discard_file_contents(result, specifications))
        except UnsupportedFormatError as error:
            unproven, unreadable = (error.message,), name
        except VerificationError as error:
            yield VerifyFinding(
                name, describe_error(error) if files.has_valid_checksum(name) else files.describe_mismatch(name)
            )
            continue
        if not files.has_valid_checksum(name):
            yield VerifyFinding(name, files.describe_mismatch(name))
        elif result is not None:
            unproven = unproven or result.unproven
            yield from collect_bundle_findings(result, options)
            yield from _check_shared_values(result, first_seen)
            results.append(checked[-1])
    if not any(name.endswith(layout.BUNDLE_SUFFIX) for name in files.checksums):
        yield VerifyFinding(str(files.directory), "contains no bundles")
    if unreadable and results:
        # Otherwise, adding one such file would turn off the check of the record.
        yield VerifyFinding(unreadable, f"has another format than {results[0].bundle.path.name}")
    bundles = [result.bundle for result in results]
    yield from _check_duplicates(bundles)
    yield from _check_optional_files(files, bundles, options)
    if files.is_record_only:
        unproven = ("has only the change record, and none of its bundles",)
    yield from (VerifyFinding(str(files.directory), message, "unproven") for message in unproven)
    if options.regenerates != "never":
        yield from shared_images.check_listed_images_file(files, bundles)
        yield from () if unproven else check_record.check_change_record(files, results)


def check_bundle_file(files: ChangeFiles, name: str, options: CheckOptions) -> BundleCheckResult:
    """Read and check a bundle in the directory, and note the checksum of the bytes that were read.

    Raises:
        VerificationError: ``read_bundle`` refuses the file.
    """
    regenerates = options.regenerates != "never"
    if files.just_written:
        bundle = read_bundle(files.locate(name), known_sha256=files.checksums[name])
    else:
        bundle = read_bundle(files.locate(name), look_into_images=regenerates)
        files.actual_checksums[name] = "a symbolic link" if bundle.path.is_symlink() else bundle.sha256
    is_altered = bool(files.content) and files.checksums.get(name) != bundle.sha256
    return check_bundle.check_bundle_contents(bundle, regenerates=regenerates or is_altered)


def check_unlisted_bundles(files: ChangeFiles, options: CheckOptions) -> Iterator[BundleCheckResult]:
    """Yield the readable bundles that SHA256SUMS does not list, so that a command can still show them."""
    for path in sorted(files.directory.glob(f"*{layout.BUNDLE_SUFFIX}")):
        if path.name not in files.checksums:
            with suppress(VerificationError):
                yield check_bundle_file(files, path.name, options)


def describe_error(error: VerificationError) -> str:
    """Return why a file cannot be read as a bundle, as the sentence of a finding."""
    return f"is not a bundle; {error.hint}" if error.message.endswith(" is not a bundle") else error.message


def _check_optional_files(files: ChangeFiles, bundles: list[Bundle], options: CheckOptions) -> Iterator[VerifyFinding]:
    """Check the large files whose checksums are in the record, whichever version has written that."""
    if files.just_written:
        return
    present = {name: entry for name, entry in files.optional_files.items() if os.path.lexists(files.locate(name))}
    altered = [name for name, entry in present.items() if entry.get("sha256") and not files.has_valid_checksum(name)]
    yield from (VerifyFinding(name, f"does not match its checksum in {layout.RECORD_JSON}") for name in altered)
    # The record has no checksum if the workstation has never had all the items at once.
    has_checksum = present.get(layout.PAYLOAD_FILE, {}).get("sha256")
    if layout.PAYLOAD_FILE not in altered and (options.regenerates != "never" or not has_checksum):
        yield from check_payload.check_payload_file(files.directory, bundles)


def _discard_file_contents(result: BundleCheckResult, specifications: dict[object, CanonicalSpec]) -> BundleCheckResult:
    """Return a copy of ``result`` without the data that later checks do not need, to limit memory use.

    Only keys, certificates and the image list keep their content. Every specification lists all hosts, so
    ``specifications`` caches a single one per kind of bundle. The plan of a faulty bundle is dropped.
    """
    kept_suffixes = (".crt", ".key", layout.IMAGE_LIST)
    files = {name: content for name, content in result.bundle.files.items() if name.endswith(kept_suffixes)}
    plan = None if result.faults else result.plan
    if plan is not None:
        spec = specifications.setdefault(
            (plan.kind, check_record.is_host_removed(result.bundle.conf)), plan.specification
        )
        plan = replace(plan, specification=spec)
    return result._replace(bundle=replace(result.bundle, files=files), plan=plan)


def collect_bundle_findings(result: BundleCheckResult, options: CheckOptions) -> Iterator[VerifyFinding]:
    """Yield the errors and warnings for one checked bundle, including those about the dates of its certificates."""
    bundle, plan = result.bundle, result.plan
    at = options.at
    dates = check_bundle.check_certificate_dates(bundle, at, accepts_expiry=options.accepts_expiry) if at else ()
    for message in (*result.faults, *dates):
        yield VerifyFinding(bundle.path.name, message)
    if plan is not None and plan.specification.rule_violations:
        yield VerifyFinding(bundle.path.name, f"its {layout.SPEC_FILE} {plan.specification.rule_violations}", "warning")
    if plan is not None and (missing := list_missing_images(plan)):
        message = f"cannot set up a bare host, because these images are missing: {', '.join(missing)}"
        yield VerifyFinding(bundle.path.name, message, "warning")
    if bundle.path.name != layout.bundle_name(bundle.owner):
        description = "the base bundle" if bundle.is_base else f"the bundle for {bundle.owner}"
        yield VerifyFinding(bundle.path.name, f"has been renamed; the file is actually {description}", "warning")
    if bundle.mode & 0o077 and bundle.conf["SEALED"] != "yes" and not bundle.is_base and not bundle.has_host_keys:
        mode = f"{bundle.mode:04o}"
        yield VerifyFinding(
            bundle.path.name, f"contains private keys and is accessible to other users (mode {mode})", "warning"
        )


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
