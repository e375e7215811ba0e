"""The check of a bundle, a change directory or a ZIP file. Nothing in them is executed.

``verify``, ``audit``, ``inspect``, ``diff``, ``extract`` and ``build --previous`` call ``check_path``, and only use its
result. ``VerifyFinding`` defines the kinds of findings. A *voucher* is a trusted signature or a store's history that
has the checksums, and so stands in for what this version cannot regenerate.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.attachments import Attachments, join_parts, open_attachments
from bundlegen.reader.bundle_file import EnrollScriptError, UnsupportedFormatError
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding, is_change_directory, load_change_files
from bundlegen.reader.system_files import is_system_file
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_timestamp
from bundlegen.verify import check_directory, check_payload, inventory, origin, shared_images
from bundlegen.verify.check_bundle import BundleCheckResult, list_certificates
from bundlegen.verify.origin import Origin, OriginCheck
from bundlegen.verify.reconstruct import CA_KEY_PATH
from bundlegen.verify.result import CheckOptions, CheckResult

UNSIGNED_SCRIPT: Final = (
    "only a trusted signature can vouch for this script; add --store-key FILE, or --allowed-signers FILE --signer ID"
)

_SOLE_FILES: Final = (layout.ENROLL_SCRIPT, layout.REPORT_SCRIPT, layout.bundle_name(layout.BASE_BUNDLE_NAME))


@contextmanager
def check_path(path: Path, origins: OriginCheck, options: CheckOptions) -> Iterator[CheckResult]:
    """Check a bundle, a change directory, its ZIP file or a bundle in that, and provide the result.

    The files that were unpacked or joined exist until the context ends.

    Raises:
        VerificationError: A ZIP file is refused.
        OutputError: The temporary directory is full.
        ToolError: The change is signed, and ssh-keygen is not installed.
    """
    with open_attachments(path) as attachments:
        yield check_attachments(attachments, origins, options)


def check_attachments(attachments: Attachments, origins: OriginCheck, options: CheckOptions) -> CheckResult:
    """Check what ``open_attachments`` has provided."""
    path = attachments.path
    sole_file = _find_sole_file(path) if path.is_dir() else None
    result = CheckResult(attachments, is_change=path.is_dir() and sole_file is None)
    try:
        if result.is_change:
            _check_change(result, path, origins, options)
        elif sole_file is not None:
            _check_file(result, sole_file, origins, options)
            inventory.check_neighbors(result, sole_file)
        elif attachments.is_archive and is_change_directory(path.parent):
            # The other files in an archive get unpacked too.
            _check_change(result, path.parent, origins, options)
            result.bundles = [check for check in result.bundles if check.bundle.path.name == path.name]
            if not result.bundles and not result.failures:
                result.findings.append(VerifyFinding(path.name, "is not a bundle of this change"))
        else:
            _check_file(result, path, origins, options)
    except OSError as error:
        result.findings.append(VerifyFinding(str(path), f"cannot be read: {error.strerror or error}"))
    result.findings += _warn_about_expiry(result, options)
    _judge_partial_check(result, options)
    restore = attachments.restore_names
    result.findings = [
        item._replace(where=restore(item.where), sentence=restore(item.sentence))
        for item in dict.fromkeys(result.findings)
    ]
    return result


def _find_sole_file(directory: Path) -> Path | None:
    """Return the script or the base bundle in a directory that ``enroll``, ``report`` or ``packer`` has written.

    A host can have any of these names, so the directory must neither look like a change nor contain another bundle.
    """
    paths = [path for path in directory.glob(f"*{layout.BUNDLE_SUFFIX}") if not is_system_file(path)]
    is_named_like_change = layout.parse_change_number(directory.resolve().name) is not None
    if len(paths) != 1 or paths[0].name not in _SOLE_FILES or is_named_like_change or is_change_directory(directory):
        return None
    return paths[0]


def _check_change(result: CheckResult, directory: Path, origins: OriginCheck, options: CheckOptions) -> None:
    """Check the origin of a change, its listed files, and then every other file that came with it."""
    try:
        files = load_change_files(directory)
    except VerificationError as error:
        message = error.message
        inner = sorted(directory.glob(f"*/{layout.CHECKSUMS_FILE}"))
        if inner and not os.path.lexists(directory / layout.CHECKSUMS_FILE):
            command = mark_command(f"bundlegen verify {quote_path(inner[0].parent)}")
            message += f", but a subdirectory has one; run: {command}"
        result.findings.append(VerifyFinding(str(directory), message))
        result.bundles += check_directory.check_unlisted_bundles(ChangeFiles(directory, b"", {}), options)
        return
    join_parts(files, result.attachments)
    history = origins.check_history(str(directory), str(files.record.get("cluster")), files)
    regenerates = options.regenerates == "always" or (options.regenerates == "if-unknown" and not history.voucher)
    options = options._replace(regenerates="always" if regenerates else "never")
    result.files = files
    result.findings += check_directory.check_change_directory(files, options, result.bundles)
    # The record of another version is not compared with the bundles, so it might name another cluster.
    clusters = {check.bundle.conf["CLUSTER"] for check in result.bundles} - {files.record.get("cluster")}
    others = (origins.check_history(str(directory), cluster, files) for cluster in sorted(clusters))
    names = sorted(clusters | {str(files.record["cluster"])} if files.record else clusters) or [""]
    _add_origins(result, origins, files, names, [history, *others])
    result.bundles += check_directory.check_unlisted_bundles(files, options)
    inventory.check_every_file(result, files)


def _check_file(result: CheckResult, path: Path, origins: OriginCheck, options: CheckOptions) -> None:
    """Check one bundle, with the SHA256SUMS file, the signature and the shared files next to it if they exist."""
    directory, name = path.parent, path.name
    files = ChangeFiles(directory, b"", {})
    try:
        if os.path.lexists(directory / layout.CHECKSUMS_FILE) or origins.allowed or origins.store_key:
            files = load_change_files(directory)
            join_parts(files, result.attachments, name)
    except VerificationError as error:
        result.findings.append(VerifyFinding(name, error.message))
    check: BundleCheckResult | None = None
    cluster = str(files.record.get("cluster"))
    try:
        check = check_directory.check_bundle_file(files, name, options)
        result.bundles.append(check)
        cluster = check.bundle.conf["CLUSTER"]
    except EnrollScriptError as error:
        if error.has_private_key:
            result.findings.append(VerifyFinding(name, "contains an unexpected private key"))
        if error.script not in name.lower():
            result.findings.append(VerifyFinding(name, f"is not a bundle, but a renamed {error.script}"))
        result.error, result.is_script, cluster = error, True, error.cluster
        message = "is not a bundle, so only its checksums and signature were checked"
        result.findings.append(VerifyFinding(name, message, "unproven"))
    except VerificationError as error:
        result.error = error
        is_newer = isinstance(error, UnsupportedFormatError)
        result.findings.append(
            VerifyFinding(name, check_directory.describe_error(error), "unproven" if is_newer else "fault")
        )
        if not is_newer:
            return
    is_listed = name in files.checksums and files.has_valid_checksum(name)
    if not files.content:
        message = f"cannot verify its origin: {layout.CHECKSUMS_FILE} is not in the same directory"
        result.findings.append(VerifyFinding(name, message, "warning"))
    elif not is_listed:
        result.findings.append(VerifyFinding(name, files.describe_mismatch(name)))
    if check is None:
        _add_origins(result, origins, files, [cluster], [], is_optional=True)
        return
    bundle = check.bundle
    history = origins.check_history(
        name, cluster, files if is_listed else None, bundle.sha256, is_optional=bundle.is_base
    )
    _add_origins(result, origins, files, [cluster], [history], is_optional=bundle.is_base)
    result.findings += check_directory.collect_bundle_findings(check, options)
    result.findings += (VerifyFinding(name, message, "unproven") for message in check.unproven)
    if options.regenerates != "never":
        result.findings += shared_images.check_images_file(files, bundle)
        result.findings += check_payload.check_payload_file(directory, [bundle]) if bundle.is_thin else ()
    if CA_KEY_PATH in bundle.destinations:
        result.findings.append(VerifyFinding(name, "contains the CA private key", "warning"))


def _add_origins(
    result: CheckResult,
    origins: OriginCheck,
    files: ChangeFiles,
    clusters: Sequence[str],
    histories: Sequence[Origin],
    *,
    is_optional: bool = False,
) -> None:
    """Verify the signatures, and add their verdicts and those of the histories. What the user has named comes first."""
    person = origins.check_signer(files) if files.content else Origin()
    stores = [origins.check_store_signature(files, cluster, is_optional=is_optional) for cluster in clusters]
    verdicts = (*stores, *histories) if origins.store_key else (*histories, *stores)
    for voucher, findings, signer in (person, *verdicts):
        result.voucher, result.signer = result.voucher or voucher, result.signer or signer
        result.findings += findings


def _warn_about_expiry(result: CheckResult, options: CheckOptions) -> Iterator[VerifyFinding]:
    """Yield one warning for all bundles if their certificates may have expired, and some have."""
    if options.at is None or not options.accepts_expiry:
        return
    dates = (info.not_after for check in result.bundles for _, info in list_certificates(check.bundle))
    if (expiry := min(dates, default=options.at)) < options.at:
        message = (
            f"has certificates that expired on {format_timestamp(expiry)}, so it can be audited, but not installed; "
            "to check that they were valid when it was approved, add --at DATE"
        )
        yield VerifyFinding(str(result.attachments.path), message, "warning")


def _judge_partial_check(result: CheckResult, options: CheckOptions) -> None:
    """Decide whether the check may pass although it has left something unproven."""
    if result.failures:
        result.voucher = result.signer = ""
    elif result.voucher:
        result.findings = [item for item in result.findings if item.kind not in ("unconfirmed", "unprovable")]
    kinds, problem = {finding.kind for finding in result.findings}, ""
    if result.is_partial and options.requires_full_check:
        problem = "was checked only in part, but --full requires a complete check"
    elif kinds & {"unproven", "unprovable"} and not result.voucher and options.requires_voucher:
        problem = UNSIGNED_SCRIPT if result.is_script else origin.UNVOUCHED
    if problem and not result.failures:
        result.findings.append(VerifyFinding(str(result.attachments.path), problem))
