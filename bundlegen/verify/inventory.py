"""The account of every file that has come with a change: what it is, and whether it has a secret."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding, is_split_part
from bundlegen.reader.system_files import is_drive_index, is_system_file
from bundlegen.record.receipts import ReceiptFile, parse_receipt
from bundlegen.system.file_types import decode_text
from bundlegen.system.files import file_sha256, read_small_file
from bundlegen.verify import check_payload, secret_scan
from bundlegen.verify.result import CheckResult

_MAX_FILES: Final = 100_000
_MAX_RECEIPT_BYTES: Final = 1 << 20
_SPLITTABLE: Final = (layout.BUNDLE_SUFFIX, layout.SHARED_IMAGES_FILE)


def check_every_file(result: CheckResult, files: ChangeFiles) -> None:
    """Add a finding for each file that does not belong to the change, and an obstacle for each secret.

    The caller has checked the listed files, and has read the bundles.
    """
    is_archive = result.attachments.is_archive
    bundles = {check.bundle.path.name: check for check in result.bundles}
    failed = {finding.where for finding in result.failures}
    for name, check in bundles.items():
        if check.key_state == "readable":
            result.obstacles[name] = "contains readable private keys"
    for count, path in enumerate(walk_files(result.attachments.root if is_archive else files.directory)):
        if count > _MAX_FILES:
            result.findings.append(VerifyFinding(str(files.directory), "contains too many files for a change"))
            return
        name = os.path.relpath(path, files.directory)
        is_own = name in files.checksums or _is_unlisted_by_design(files, name)
        if path.is_symlink():
            result.findings.append(VerifyFinding(name, "is a symbolic link"))
        elif not (is_own or is_system_file(path) or (not is_archive and _was_added_on_site(files, name))):
            files.actual_checksums.setdefault(name, "not listed")
            result.findings.append(_report_unlisted_file(name))
        if name in bundles or path.is_dir():
            continue
        is_intact = is_own and name not in failed
        problem = _search_binary(result, files, name) if is_intact else None
        problem = secret_scan.find_secret(path, name) if problem is None else problem
        if problem := problem or secret_scan.find_secret_in_text(os.fsencode(path)):
            result.obstacles[name] = problem
            is_built_key = is_intact and (problem, path.suffix) == (secret_scan.HAS_KEY, ".key")
            is_snapshot = problem == secret_scan.IS_SNAPSHOT and (is_intact or _was_added_on_site(files, name))
            if not (is_built_key or is_snapshot or name in failed):
                result.findings.append(VerifyFinding(name, problem))


def check_neighbors(result: CheckResult, file: Path) -> None:
    """Add a finding for each stray file and each secret in the directory of a script or a lone base bundle."""
    attachments = result.attachments
    own_files = {file, *(file.with_name(name) for name in layout.CHECKSUM_FILES)}
    for count, path in enumerate(walk_files(attachments.root if attachments.is_archive else file.parent)):
        if count > _MAX_FILES:
            result.findings.append(VerifyFinding(str(file.parent), "contains too many files"))
            return
        name = os.path.relpath(path, file.parent)
        is_payload = name == layout.PAYLOAD_FILE and not any(check_payload.check_payload_file(file.parent, []))
        # The hosts write their answers next to the script.
        is_answer = result.is_script and path.name.endswith((layout.ENROLLMENT_SUFFIX, layout.REPORT_SUFFIX))
        if path.is_symlink():
            result.findings.append(VerifyFinding(name, "is a symbolic link"))
        elif path in own_files or is_payload:
            continue
        elif not (is_answer or is_system_file(path) or is_drive_index(name)):
            result.findings.append(VerifyFinding(name.replace("../", ""), f"does not belong with {file.name}"))
        elif problem := secret_scan.find_secret(path, name):
            result.findings.append(VerifyFinding(name, problem))


def walk_files(directory: Path) -> Iterator[Path]:
    """Yield everything below ``directory``, except for the directories that have entries."""
    pending = [directory]
    while pending:
        for path in sorted(pending.pop().iterdir()):
            if path.is_dir() and not path.is_symlink() and any(path.iterdir()):
                pending.append(path)
            else:
                yield path


def _is_unlisted_by_design(files: ChangeFiles, name: str) -> bool:
    """Return whether the change has this file, although SHA256SUMS cannot list it."""
    if name == layout.BUNDLES_NOT_ATTACHED:
        return files.is_record_only
    return name in layout.CHECKSUM_FILES or name in files.optional_files


def _was_added_on_site(files: ChangeFiles, name: str) -> bool:
    """Return whether a file is one that gets next to the bundles when they are run from a drive."""
    path = files.directory / name
    if path.is_dir():
        return (
            name == layout.RECEIPTS_DIR
            or is_drive_index(f"{name}/")
            or name.startswith((".Trashes", ".TemporaryItems"))
        )
    with suppress(OSError):
        if path.parent == files.directory / layout.RECEIPTS_DIR and path.suffix == ".json":
            return isinstance(parse_receipt(name, decode_text(read_small_file(path, _MAX_RECEIPT_BYTES))), ReceiptFile)
    is_snapshot = bool(files.record.get("snapshot")) and secret_scan.find_secret(path, name) == secret_scan.IS_SNAPSHOT
    return is_drive_index(name) or (is_snapshot and file_sha256(path) == files.record["snapshot"])


def _search_binary(result: CheckResult, files: ChangeFiles, name: str) -> str | None:
    """Return what secret an intact binary file of the change has, or None if it is not such a file."""
    stems = (name, name.rpartition(".")[0], name.rsplit(".", 2)[0])
    if any(stem in files.checksums and stem.endswith(_SPLITTABLE) and is_split_part(name, stem) for stem in stems):
        return ""
    if name not in files.optional_files:
        return None
    # Only a host can look into a sealed snapshot, and anyone can correct its checksum in the record.
    is_opaque = name == layout.SEALED_SNAPSHOT_FILE and not result.voucher
    return secret_scan.HAS_KEY if is_opaque and secret_scan.has_pem_key(files.directory / name) else ""


def _report_unlisted_file(name: str) -> VerifyFinding:
    is_archive = layout.TICKET_ARCHIVE_SUFFIX in name.lower()
    remedy = "; move the ZIP file out of this directory, or verify the ZIP file itself" if is_archive else ""
    return VerifyFinding(name.replace("../", ""), f"is not listed in {layout.CHECKSUMS_FILE}{remedy}")
