"""The change records with which ``reconcile`` compares receipts. Each is used only after the reader has checked it."""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from bundlegen import layout
from bundlegen.errors import StoreError, VerificationError
from bundlegen.output.directory import list_changes_since
from bundlegen.reader.attachments import open_attachments
from bundlegen.reader.change_files import load_change_files
from bundlegen.record.files import load_change_record
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import FIRST_CHANGE_NUMBER
from bundlegen.store.history import History
from bundlegen.store.history_file import load_history


def load_stored_records(cluster_output: Path, history: History) -> list[ChangeRecord]:
    """Return the record of each active change whose directory has one that the history vouches for, oldest first.

    The others are not needed, because the store knows the changes too.
    """
    directories = (cluster_output / change.name for change in history.changes)
    return [load_change_record(directory) for directory in directories if _has_known_record(directory, history)]


def load_named_records(path: Path, pki: Path, *, uses_store: bool) -> list[ChangeRecord]:
    """Return the record of the change that the user has named, or those in a cluster's directory, oldest first.

    Args:
        path: A change directory, its ZIP file, its change.json, or a directory of changes.
        pki: The directory of the stores, which spare the full check of a change that they have built.
        uses_store: Whether the receipts go into the store, which then judges where the change is from.

    Raises:
        UsageError: A file cannot be read.
        VerificationError: A change was altered, or the changes are not of one cluster.
    """
    with open_attachments(path) as attachments:
        root = attachments.path
        names = [] if os.path.lexists(root / layout.RECORD_JSON) else list_changes_since(root, FIRST_CHANGE_NUMBER)
        directories = [root / name for name in names if os.path.lexists(root / name / layout.RECORD_JSON)]
        records = [*map(load_change_record, directories or [root])]
        if len(clusters := sorted({record.cluster for record in records})) > 1:
            raise VerificationError(
                f"{path} contains changes of several clusters: {', '.join(clusters)}",
                hint="specify one change directory",
            )
        history = History()
        if directories and layout.is_safe_path(clusters[0]):
            with suppress(StoreError):
                history = load_history(pki / clusters[0])
        for directory in directories or [root if root.is_dir() else root.parent]:
            if not _has_known_record(directory, history):
                _require_intact_change(directory, pki, uses_store=uses_store)
    return records


def _has_known_record(directory: Path, history: History) -> bool:
    """Return whether a directory has the record of a build of the change that it is named after."""
    builds = history.builds_by_number.get(layout.parse_change_number(directory.name) or 0, ())
    known = {build.checksums_digest for build in builds}
    known |= {earlier.checksums_digest for build in builds for earlier in build.earlier_builds}
    with suppress(VerificationError, OSError):
        files = load_change_files(directory)
        # The earliest releases did not record the checksum of SHA256SUMS.
        is_known = "" in known or sha256(files.content).hexdigest() in known
        return is_known and files.has_valid_checksum(layout.RECORD_JSON)
    return False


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
