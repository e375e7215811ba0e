"""The ``verify`` command."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.change.regeneration import find_earlier_build
from bundlegen.commands.arguments import SPEC_SUFFIXES, Arguments
from bundlegen.commands.origins import make_origin_check
from bundlegen.errors import EXIT_OK, Problem, SpecError, StoreError, UsageError, VerificationError
from bundlegen.forks.output_evidence import find_unknown_directories
from bundlegen.output.directory import list_changes_since
from bundlegen.reader.attachments import is_zip_archive
from bundlegen.reader.change_files import VerifyFinding
from bundlegen.spec.load import load_existing_spec
from bundlegen.store import history_file
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph
from bundlegen.system import clock, workers
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command, get_invocation, use_invocation
from bundlegen.system.text import format_timestamp, sanitize_line, truncate_list
from bundlegen.verify import origin
from bundlegen.verify.result import CheckOptions
from bundlegen.verify.run import check_path


class FindingOutput(TypedDict):
    """A failed check (``fatal``) or a warning."""

    where: str
    sentence: str
    fatal: bool


class PathVerification(TypedDict):
    """The result for one bundle or change directory. ``good`` is true if no finding is fatal.

    ``partial`` is true if some content was not checked, as in a bundle from another version of bundlegen. That is
    fatal unless a signature or a history vouches for it, which ``vouchedBy`` names, or unless only a snapshot or
    ``payload.tar.gz`` is absent.
    ``checksum`` is that of a change's
    SHA256SUMS file. ``signedBy`` is the signer whose signature was checked. ``attachable`` and ``obstacles`` are as in
    ``audit``; ``attachable`` is null for a single bundle, and for a failed change in which no secret was found.
    """

    path: str
    good: bool
    partial: bool
    vouchedBy: str | None
    checksum: str | None
    signedBy: str | None
    attachable: bool | None
    obstacles: list[str]
    findings: list[FindingOutput]


class VerifyOutput(TypedDict):
    """The results for all paths. ``at`` is the time for which the certificates were checked."""

    format: Literal[1]
    good: bool
    partial: bool
    at: str
    results: list[PathVerification]


JsonOutput = VerifyOutput


def run(arguments: Arguments, console: Console) -> int:
    """Verify bundles and change directories, printing one line per finding. Return 6 if any is fatal, else 0."""
    at = _parse_time(arguments.at)
    verify = partial(_verify_operand, arguments, at)
    worker_results = workers.run_in_processes(verify, arguments.paths, workers.available_cpu_count())
    # If a worker failed, repeat its work in this process, so that the error is raised and reported here.
    results: list[PathVerification] = [
        result or verify(path) for path, result in zip(arguments.paths, worker_results, strict=True)
    ]
    all_good = all(result["good"] for result in results)
    if arguments.json:
        output: VerifyOutput = {
            "format": 1,
            "good": all_good,
            "partial": any(result["partial"] for result in results),
            "at": format_timestamp(at),
            "results": results,
        }
        console.print_json(output)
    else:
        for result in results:
            _print_result(result, console)
    return EXIT_OK if all_good else VerificationError.exit_code


def _print_result(result: PathVerification, console: Console) -> None:
    """Print the findings for one path: fatal ones on standard output, and the others as warnings."""
    for finding in result["findings"]:
        line = sanitize_line(f"{finding['where']}: {finding['sentence']}")
        if finding["fatal"]:
            console.print_report(line)
        else:
            console.warn(line)
    if not result["good"]:
        return
    # Nothing vouches for a file that is absent.
    lacks_payload = any(finding["where"] == layout.PAYLOAD_FILE for finding in result["findings"])
    voucher = None if lacks_payload else result["vouchedBy"]
    reason = f"; it {origin.describe_voucher(voucher)}" if voucher else "; see the warnings for what was not checked"
    unchecked = "The signer was not checked. To check the store that has built it, add --store-key FILE."
    if result["vouchedBy"]:
        unchecked = f"It has no trusted signature, but {result['vouchedBy']} vouches for it."
    lines = [f"Signed by {result['signedBy']}." if result["signedBy"] else unchecked]
    if result["attachable"]:
        lines.append("No secret is readable in these files.")
    elif result["obstacles"]:
        lines.append(f"Do NOT attach these files to a ticket: {'; '.join(truncate_list(result['obstacles']))}")
    if result["checksum"]:
        lines.append(f"Checksum of {layout.CHECKSUMS_FILE}, for the approval: {result['checksum']}")
    console.print_summary([*map(sanitize_line, lines), f"{result['path']}: good{reason if result['partial'] else ''}"])


def _verify_operand(arguments: Arguments, at: datetime, path: Path) -> PathVerification:
    """Verify a bundle, a change directory, or the latest change of the specification at ``path``."""
    findings: list[VerifyFinding] = []
    result = None
    try:
        is_spec = path.suffix in SPEC_SUFFIXES and not is_zip_archive(path)
        if is_spec:
            path, findings = _find_latest_change(path, arguments)
        # An auditor checks a ticket years later, but the latest change of a cluster must be fit to install.
        options = CheckOptions(at, requires_full_check=arguments.full, accepts_expiry=not (arguments.at or is_spec))
        with check_path(path, make_origin_check(arguments, path), options) as result:
            findings += result.findings
    except SpecError as error:
        findings = [
            VerifyFinding(problem.location or str(path), str(problem._replace(location="")))
            for problem in error.problems
        ]
    except VerificationError as error:
        findings.append(VerifyFinding(str(path), error.lines()[0].removeprefix(f"{path} ")))
    is_good = not any(finding.fatal for finding in findings)
    files = result.files if result and result.is_change else None
    obstacles = [f"{name} {problem}" for name, problem in result.obstacles.items()] if result else []
    return {
        "path": str(path),
        "good": is_good,
        "partial": any(finding.is_partial for finding in findings),
        "vouchedBy": (result and result.voucher) or None,
        "checksum": sha256(files.content).hexdigest() if files else None,
        "signedBy": (result.signer or None) if result and is_good else None,
        "attachable": not obstacles if files and (is_good or obstacles) else None,
        "obstacles": obstacles,
        "findings": [
            {"where": finding.where, "sentence": finding.sentence, "fatal": finding.fatal} for finding in findings
        ],
    }


def _find_latest_change(spec: Path, arguments: Arguments) -> tuple[Path, list[VerifyFinding]]:
    """Return the directory of the latest change of the cluster that ``spec`` describes, and any doubts about it.

    The history decides. Without one, the directory with the highest number does.

    Raises:
        SpecError: The specification is invalid, or the change has no directory.
    """
    with use_invocation(replace(get_invocation(), spec=spec)):
        cluster = load_existing_spec(spec).cluster.name
        cluster_dir, path = arguments.output / cluster, arguments.pki / cluster / history_file.HISTORY_FILE
        history, findings = History(), []
        # The check of the origin reports a history that cannot be read.
        with suppress(StoreError):
            history = history_file.load_history(path.parent)
            if not history.entries:
                message = f"was not compared with the store's history: {path} is missing or empty"
                findings.append(VerifyFinding(layout.CHECKSUMS_FILE, message, "warning"))
        names, latest = list_changes_since(cluster_dir, 1), history.latest
        hint = "use --output to specify the output directory that contains the change"
        if latest is None and not names:
            raise SpecError([Problem(str(spec), "", f"no change found in {cluster_dir}", hint)])
        if latest is None:
            if history.entries:
                message = f"is not the latest change: {path} lists no current change"
                findings.append(VerifyFinding(str(cluster_dir / names[-1]), message))
            return cluster_dir / names[-1], findings
        if not (cluster_dir / latest.name).is_dir():
            message = f"according to {path}, the latest change is {latest.name}, but it is not in {cluster_dir}"
            hint += f", or write it again with: {Command('build', SPEC, '--change', latest.name)}"
            raise SpecError([Problem(str(spec), "", message, hint)])
    return cluster_dir / latest.name, [*_compare_with_history(cluster_dir, history, latest, path)]


def _compare_with_history(
    cluster_dir: Path, history: History, latest: HistoryEntry, path: Path
) -> Iterator[VerifyFinding]:
    """Yield a finding if a later change shows that the history at ``path`` is outdated, or if the directory is."""
    for directory, observed in find_unknown_directories(ChangeGraph(history), cluster_dir).items():
        if observed.number >= latest.number and directory.name != latest.name:
            message = f"is not in {path}, whose latest change is {latest.name}; get the current store"
            yield VerifyFinding(str(directory), message)
    if build := find_earlier_build(cluster_dir / latest.name, latest):
        message = f"was built by bundlegen {build.bundlegen}; bundlegen {latest.bundlegen} has since regenerated it"
        yield VerifyFinding(str(cluster_dir / latest.name), message, "warning")


def _parse_time(text: str) -> datetime:
    """Parse the value of ``--at`` as an ISO 8601 date or time, in UTC by default. Return the current time for ""."""
    if not text:
        return clock.now()
    try:
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise UsageError(f"--at {text}: not a date", hint="write it as 2027-01-31 or 2027-01-31T12:00:00Z") from error
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
