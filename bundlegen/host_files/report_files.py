"""Reading of the reports that hosts wrote, and of the enrollment files that came with them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import UsageError, VerificationError
from bundlegen.host_files.enrollment_import import ENROLLMENT_FILES, Enrollment
from bundlegen.recovery.report import MAX_REPORT_BYTES, REPORT_TITLE, Report, parse_report
from bundlegen.recovery.site import EnrollmentFile
from bundlegen.status.recovery_site import compute_key_ids
from bundlegen.store.history import History
from bundlegen.system.input_files import InputKind, find_input_files
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import format_size


def read_reports(paths: Sequence[Path], cluster: str) -> tuple[list[Report], list[str]]:
    """Return the reports about ``cluster`` in these files and directories, and the names of those about others.

    Raises:
        UsageError: A path cannot be read, or a directory contains no report.
        VerificationError: A report is too large or invalid.
    """
    hint = f"to write the script that makes a report on any machine, run: {Command('report', SPEC)}"
    kind = InputKind("reports", layout.REPORT_SUFFIX, REPORT_TITLE, MAX_REPORT_BYTES, hint, first_text=REPORT_TITLE)
    reports, foreign = [], []
    for name, content in find_input_files([path for path in paths if not _is_enrollment(path)], kind).files:
        if len(content) > MAX_REPORT_BYTES:
            raise VerificationError(
                f"{name} is larger than {format_size(MAX_REPORT_BYTES)}, so it is no report", hint=hint
            )
        report = parse_report(content.decode(), name, hint)
        if report.cluster == cluster:
            reports.append(report)
        else:
            foreign.append(name)
    return reports, foreign


def find_enrollment_files(paths: Sequence[Path], cluster: str, history: History) -> Iterator[EnrollmentFile]:
    """Yield the enrollment files in or next to ``paths`` whose keys no change has certified.

    They are only identified here. ``enroll`` validates them when it imports them.
    """
    certified = {key for change in history.changes for keys in change.public_keys.values() for key in keys.values()}
    for path in paths:
        candidates = [path] if path.is_dir() else sorted(path.parent.glob(f"*{layout.ENROLLMENT_SUFFIX}"))
        with suppress(UsageError):
            for name, content in find_input_files(candidates, ENROLLMENT_FILES).files:
                with suppress(ValidationError, ValueError):
                    enrollment = Enrollment.model_validate_json(content)
                    keys = {key.name: key.public_key for key in enrollment.offered_keys}
                    if enrollment.cluster == cluster and keys and certified.isdisjoint(keys.values()):
                        yield EnrollmentFile(Path(name), enrollment.host, compute_key_ids(keys))


def _is_enrollment(path: Path) -> bool:
    """Return whether ``path`` is an enrollment file, which a pattern such as ``reports/*`` also matches."""
    return path.name.endswith(layout.ENROLLMENT_SUFFIX)
