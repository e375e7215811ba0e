"""The change records with which ``reconcile`` compares receipts. Each is used only after the reader has checked it."""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from bundlegen import layout
from bundlegen.errors import UsageError, VerificationError
from bundlegen.reader.attachments import open_attachments
from bundlegen.reader.change_files import load_change_files
from bundlegen.record.files import load_change_record
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import EarlierBuild, HistoryEntry
from bundlegen.store.history import History


def load_stored_records(cluster_output: Path, history: History) -> list[ChangeRecord]:
    """Return the record of each active change whose directory has one that the history vouches for, oldest first.

    The others are not needed, because the store knows the changes too.
    """
    records = []
    for change in history.changes:
        with suppress(UsageError, VerificationError):
            files = load_change_files(cluster_output / change.name)
            # The earliest releases did not record the checksum of SHA256SUMS.
            builds: list[HistoryEntry | EarlierBuild] = [
                *history.builds_by_number[change.number],
                *change.earlier_builds,
            ]
            known = {build.checksums_digest for build in builds}
            is_known = "" in known or sha256(files.content).hexdigest() in known
            if is_known and files.has_valid_checksum(layout.RECORD_JSON):
                records.append(load_change_record(files.directory))
    return records


def load_named_records(path: Path, pki: Path, *, uses_store: bool) -> list[ChangeRecord]:
    """Return the record of the change that the user has named, or those in a cluster's directory, oldest first.

    Args:
        path: A change directory, its ZIP file, its change.json, or a directory of changes.
        pki: The directory of the stores, which spare the check of a change that they have built.
        uses_store: Whether the receipts go into the store, which then judges where the change is from.

    Raises:
        UsageError: A file cannot be read.
        VerificationError: A change was altered, or the changes are not of one cluster.
    """
    with open_attachments(path) as attachments:
        paths = [attachments.path]
        if not os.path.lexists(attachments.path / layout.RECORD_JSON):
            directories = (file.parent for file in attachments.path.glob(f"*/{layout.RECORD_JSON}"))
            paths = (
                sorted(directory for directory in directories if layout.parse_change_number(directory.name)) or paths
            )
        records = [load_change_record(item) for item in paths]
        # A directory of changes may have copies under other names.
        changes = [pair for pair in zip(paths, records, strict=True) if pair[0].name == pair[1].change]
        for item, _ in changes or zip(paths, records, strict=True):
            _require_intact_change(item if item.is_dir() else item.parent, pki, uses_store=uses_store)
    records = sorted([record for _, record in changes] or records, key=lambda record: record.number)
    if len(clusters := sorted({record.cluster for record in records})) > 1:
        raise VerificationError(
            f"{path} contains changes of several clusters: {', '.join(clusters)}", hint="specify one change directory"
        )
    return records


def _require_intact_change(directory: Path, pki: Path, *, uses_store: bool) -> None:
    """Raise VerificationError if ``verify`` finds a fault in a file of the change.

    The bundles may have been deleted since they were run, and the directory may have gained other files.
    """
    if not os.path.lexists(directory / layout.CHECKSUMS_FILE):
        return
    # A reconcile with a specification needs none of these modules.
    from bundlegen.verify.origin import OriginCheck
    from bundlegen.verify.result import CheckOptions
    from bundlegen.verify.run import check_path

    options = CheckOptions(regenerates="if-unknown", requires_voucher=False)
    with check_path(directory, OriginCheck(pki, directory), options) as result:
        listed = (result.files or load_change_files(directory)).checksums
    names = {name for name in listed if os.path.lexists(directory / name)}
    if not uses_store:
        names.add(layout.STORE_SIGNATURE_FILE)
    if failure := next((finding for finding in result.failures if finding.where in names), None):
        raise VerificationError(f"{directory / failure.where} {failure.sentence}")
