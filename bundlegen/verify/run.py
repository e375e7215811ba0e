"""The entry point of ``bundlegen verify``. Nothing in the bundles is executed."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.bundle_file import EnrollScriptError, UnsupportedFormatError, read_bundle
from bundlegen.reader.change_files import (
    ChangeFiles,
    UnreadableFileError,
    VerifyFinding,
    load_change_files,
    warn_about_partial_check,
)
from bundlegen.reader.system_files import explain_system_file
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import mark_command
from bundlegen.verify import check_bundle, check_directory, payload_file, shared_images, signature
from bundlegen.verify.check_record import RecomputeComparison
from bundlegen.verify.reconstruct import CA_KEY_PATH

UNCHECKED_SCRIPT: Final = "is not a bundle, so only its checksums and signature were checked"


def verify_path(
    path: Path,
    at: datetime,
    *,
    allowed: Path | None = None,
    signer: str = "",
    recompute_comparison: RecomputeComparison | None = None,
    original: Path | None = None,
) -> list[VerifyFinding]:
    """Verify a bundle or change directory and return the findings. It is valid if none of them is fatal.

    Args:
        path: The bundle or change directory.
        at: The time at which the certificates must be valid.
        allowed: An allowed signers file. If given, a missing signature is an error.
        signer: The identity in ``allowed`` that must have signed the change.
        recompute_comparison: See ``check_record.check_change_record``.
        original: See ``ChangeFiles``.

    Raises:
        UsageError: The allowed signers file does not exist.
        ToolError: The change is signed and ssh-keygen is not installed.
    """
    signature.require_allowed_signers_file(allowed)
    try:
        if path.is_dir():
            return list(_verify_directory(path, at, allowed, signer, recompute_comparison, original))
        findings = list(_verify_bundle(path, at, allowed, signer))
    except OSError as error:
        return [VerifyFinding(str(path), f"cannot be read: {error.strerror or error}")]
    if findings and findings[-1].sentence == f"{path} is not a bundle":
        # The warnings about its origin do not matter then.
        hint = explain_system_file(path.name) or "specify a bundle, a change directory or the ZIP file of a change"
        errors = [finding for finding in findings[:-1] if finding.fatal]
        return [*errors, VerifyFinding(path.name, f"is not a bundle; {hint}")]
    return findings


def _verify_directory(
    directory: Path,
    at: datetime,
    allowed: Path | None,
    signer: str,
    recompute_comparison: RecomputeComparison | None,
    original: Path | None,
) -> Iterator[VerifyFinding]:
    """Verify the signature and contents of a change directory."""
    try:
        files = load_change_files(directory)._replace(original=original)
    except VerificationError as error:
        message = error.message
        inner = sorted(directory.glob(f"*/{layout.CHECKSUMS_FILE}"))
        if inner and not os.path.lexists(directory / layout.CHECKSUMS_FILE):
            command = mark_command(f"bundlegen verify {quote_path(inner[0].parent)}")
            message += f", but a subdirectory has one; run: {command}"
        yield VerifyFinding(str(directory), message)
        return
    if _is_enroll_directory(files):
        yield from _verify_bundle(directory / layout.ENROLL_SCRIPT, at, allowed, signer)
        return
    yield from _verify_signature(files, allowed, signer)
    yield from check_directory.check_change_directory(files, at, recompute_comparison)


def _is_enroll_directory(files: ChangeFiles) -> bool:
    """Return whether ``enroll`` wrote the directory. It must neither be named like a change nor contain a bundle."""
    scripts = {path.name for path in files.directory.glob(f"*{layout.BUNDLE_SUFFIX}")}
    is_named_like_change = layout.parse_change_number(files.directory.resolve().name) is not None
    return files.checksums.keys() == scripts == {layout.ENROLL_SCRIPT} and not is_named_like_change


def _verify_bundle(path: Path, at: datetime, allowed: Path | None, signer: str) -> Iterator[VerifyFinding]:
    """Verify one bundle, using the SHA256SUMS, signature and shared payload file next to it if they exist."""
    directory, files = path.absolute().parent, None
    try:
        if os.path.lexists(directory / layout.CHECKSUMS_FILE) or allowed is not None:
            files = load_change_files(directory)
            yield from _verify_signature(files, allowed, signer)
            if path.name not in files.checksums:
                yield VerifyFinding(path.name, f"is not listed in {layout.CHECKSUMS_FILE}")
        else:
            yield VerifyFinding(
                path.name,
                f"cannot verify its origin: {layout.CHECKSUMS_FILE} is not in the same directory",
                fatal=False,
            )
        if files is not None and path.name in files.checksums:
            bundle = check_directory.read_listed_bundle(files._replace(directory=path.parent), path.name)
        else:
            bundle = read_bundle(path, look_into_images=True)
    except EnrollScriptError as error:
        if error.has_private_key:
            yield VerifyFinding(path.name, "contains an unexpected private key")
        if error.script not in path.name.lower():
            yield VerifyFinding(path.name, f"is not a bundle, but a renamed {error.script}")
        yield warn_about_partial_check(path.name, UNCHECKED_SCRIPT)
        return
    except UnsupportedFormatError as error:
        yield warn_about_partial_check(path.name, error.message)
        return
    except VerificationError as error:
        yield VerifyFinding(path.name, error.message)
        return
    result = check_bundle.check_bundle_contents(bundle)
    yield from check_directory.collect_bundle_findings(result, at)
    yield from (warn_about_partial_check(path.name, message) for message in result.unproven)
    yield from shared_images.check_images_file(bundle)
    if bundle.is_thin:
        yield from payload_file.check_payload_file(directory, [bundle])
    if CA_KEY_PATH in bundle.destinations:
        yield VerifyFinding(path.name, "contains the CA private key", fatal=False)


def _verify_signature(files: ChangeFiles, allowed: Path | None, signer: str) -> Iterator[VerifyFinding]:
    """Verify the signature of SHA256SUMS. A signature is required only if ``allowed`` is given."""
    signature_file = files.directory / layout.SIGNATURE_FILE
    if not os.path.lexists(signature_file):
        if allowed is not None:
            remedy = "ask for a signed one or, if your team does not sign changes, omit --allowed-signers and --signer"
            yield VerifyFinding(layout.SIGNATURE_FILE, f"is missing: {signer} has not signed this change; {remedy}")
        return
    try:
        files.read(layout.SIGNATURE_FILE)
    except UnreadableFileError as error:
        yield VerifyFinding(layout.SIGNATURE_FILE, error.problem)
        return
    if problem := signature.check_signature(files.content, signature_file, allowed, signer):
        yield VerifyFinding(layout.SIGNATURE_FILE, problem)
    elif allowed is None:
        yield VerifyFinding(
            layout.SIGNATURE_FILE,
            "is valid, but the signer was not checked; add --allowed-signers and --signer to check it",
            fatal=False,
        )
