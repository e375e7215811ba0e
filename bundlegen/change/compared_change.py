"""The change that ``--previous`` names, with which the record of a first change is compared."""

from __future__ import annotations

import os
from hashlib import sha256
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.diff.compare import compare_bundles, to_record_comparison
from bundlegen.errors import UsageError, VerificationError
from bundlegen.reader.attachments import open_attachments
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.record.comparison import RecordComparison
from bundlegen.system.files import file_sha256
from bundlegen.system.text import sanitize_line, truncate_list
from bundlegen.verify.origin import OriginCheck
from bundlegen.verify.result import CheckOptions
from bundlegen.verify.run import check_path

_HINT: Final = "specify a change directory or its ZIP file"


def load_compared_change(path: Path) -> tuple[list[Bundle], str]:
    """Return the bundles of a change directory or a ZIP file, and the checksum of its SHA256SUMS file.

    The change belongs to another cluster or an earlier store, so no history is asked about it. The record names it by
    that checksum instead.

    Raises:
        UsageError: The path cannot be read, or is not a change.
        VerificationError: The change fails verification, or has no bundles.
    """
    if not os.access(path, os.R_OK):
        raise UsageError(f"--previous {path}: it does not exist, or cannot be read", hint=_HINT)
    options = CheckOptions(requires_voucher=False, keeps_contents=True)
    with check_path(path, OriginCheck(None, path), options) as result:
        if result.files is None or not result.is_change:
            raise UsageError(f"--previous {path}: this is not a change", hint=_HINT)
        if result.failures:
            failures = "; ".join(truncate_list([sanitize_line(str(failure)) for failure in result.failures]))
            raise VerificationError(
                f"--previous {path} has failed verification: {failures}", hint="specify an intact copy of the change"
            )
        return [check.bundle for check in result.require_bundles()], sha256(result.files.content).hexdigest()


def read_checksums_digest(path: Path) -> str:
    """Return the checksum of the SHA256SUMS file in a change directory or a ZIP file, or "" if it has none."""
    with open_attachments(path) as attachments:
        return file_sha256(attachments.path / layout.CHECKSUMS_FILE)


def compare_with_change(previous: Path, staged: Path) -> RecordComparison:
    """Return the section of a record that compares the bundles in the directory ``staged`` with ``previous``."""
    old, checksum = load_compared_change(previous)
    new = [*map(read_bundle, sorted(staged.glob(f"*{layout.BUNDLE_SUFFIX}")))]
    result = compare_bundles(old, new, is_complete=False)
    return to_record_comparison(result, change=old[0].conf["CHANGE"], sha256=checksum)
