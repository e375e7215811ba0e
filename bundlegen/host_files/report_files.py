"""Reading of the reports that hosts wrote, and of the enrollment files that came with them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import Problem, UsageError, VerificationError
from bundlegen.host_files.enrollment_import import Enrollment
from bundlegen.host_files.reader import HostFile, UnusedFile, read_host_files
from bundlegen.recovery.inputs.changes import compute_key_ids
from bundlegen.recovery.inputs.report import REPORT_FORMAT, Report
from bundlegen.recovery.inputs.site import EnrollmentFile
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.json_model import JsonModel
from bundlegen.system.text import sanitize_line


class ReportFile(NamedTuple):
    """A report, and the name of its file, which is safe to print."""

    name: str
    report: Report


class ReportFiles(NamedTuple):
    """The reports about a cluster, and each file that was not used."""

    reports: list[ReportFile]
    unused: list[UnusedFile]


class _FormatNumber(JsonModel):
    format: int


class _ClassifiedCheck(JsonModel):
    code: str


class _ComparedPeer(JsonModel):
    lacks_writes: bool


class _RequiredFacts(JsonModel):
    """The facts that the scripts and health checks of earlier releases leave out. No default can stand for them."""

    verifier: str
    checks: tuple[_ClassifiedCheck, ...] = ()
    peers: tuple[_ComparedPeer, ...] = ()


def read_reports(paths: Sequence[Path], cluster: str) -> ReportFiles:
    """Read the reports about ``cluster`` from files, archives and directories.

    Enrollment files are not listed as unused, because :func:`find_enrollment_files` reads them.

    Raises:
        UsageError: A path cannot be read, or a directory contains no report.
        VerificationError: A report is damaged, or a file that was specified is not one.
    """
    hint = f"copy it from the host again, or write the script that makes a new report: {Command('report', SPEC)}"
    usage_hint = f"to write the script that makes a report on any machine, run: {Command('report', SPEC)}"
    files = read_host_files(paths, "report", usage_hint)
    # A pattern such as reports/* also matches the other files of a host.
    is_any_found = bool(files.documents)
    refused = [file for file in files.unexpected if file.kind != "enrollment" and not (is_any_found and file.kind)]
    if problems := [Problem("", "", str(file), hint) for file in (*files.damaged, *refused)]:
        raise VerificationError("reports were refused", problems=problems)
    result = ReportFiles([], [file for file in (*files.unexpected, *files.unused) if file.kind != "enrollment"])
    for file in files.documents:
        report = _parse_facts(file, hint)
        if report.cluster != cluster:
            result.unused.append(UnusedFile(file.name, f"is about the cluster {report.cluster}, not {cluster}"))
        elif not _has_required_facts(file):
            remedy = f"write a new one with the script from: {Command('report', SPEC)}"
            result.unused.append(UnusedFile(file.name, f"lacks facts, because an earlier release wrote it; {remedy}"))
        else:
            result.reports.append(ReportFile(file.name, report))
    return result


def _has_required_facts(file: HostFile) -> bool:
    try:
        _RequiredFacts.model_validate_json(file.text)
    except ValidationError:
        return False
    return True


def _parse_facts(file: HostFile, hint: str) -> Report:
    try:
        if _FormatNumber.model_validate_json(file.text).format > REPORT_FORMAT:
            raise VerificationError(f"{file.name} was written by a newer bundlegen", hint="upgrade bundlegen")
        return Report.model_validate_json(file.text)
    except ValidationError as error:
        field = ".".join(map(str, error.errors()[0]["loc"])) or "the section Facts"
        problem = f"is damaged: {sanitize_line(field)} is invalid"
        raise VerificationError(f"{file.name} {problem}", hint=hint) from error


def find_enrollment_files(paths: Sequence[Path], cluster: str, history: History) -> Iterator[EnrollmentFile]:
    """Yield the enrollment files in or next to ``paths`` whose keys no change has certified.

    They are only identified here. ``enroll`` validates them when it imports them.
    """
    certified = {key for change in history.changes for keys in change.public_keys.values() for key in keys.values()}
    neighbors = (path.parent.glob(f"*{layout.ENROLLMENT_SUFFIX}") for path in paths if not path.is_dir())
    for path in dict.fromkeys([*paths, *sorted(file for files in neighbors for file in files)]):
        with suppress(UsageError):
            for file in read_host_files([path], "enrollment", "").documents:
                with suppress(ValidationError, ValueError):
                    enrollment = Enrollment.model_validate_json(file.text)
                    keys = {key.name: key.public_key for key in enrollment.offered_keys}
                    if enrollment.cluster == cluster and keys and certified.isdisjoint(keys.values()):
                        yield EnrollmentFile(file.path, enrollment.host, compute_key_ids(keys))
