"""The ``verify`` command."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.change.regeneration import find_earlier_build
from bundlegen.commands.arguments import SPEC_SUFFIXES, Arguments
from bundlegen.diff.compare import recompute_record_comparison
from bundlegen.errors import EXIT_OK, Problem, SpecError, StoreError, UsageError, VerificationError
from bundlegen.output.directory import list_changes_since
from bundlegen.reader.attachments import open_attachments
from bundlegen.reader.change_files import VerifyFinding
from bundlegen.spec.load import load_existing_spec
from bundlegen.store import history_file
from bundlegen.system import clock, workers
from bundlegen.system.console import Console
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import get_invocation, use_invocation
from bundlegen.system.text import format_timestamp, sanitize_line, truncate_list
from bundlegen.verify import origin
from bundlegen.verify.audit import Audit, audit_attachments
from bundlegen.verify.check_record import UNVERIFIED_COMPARISON
from bundlegen.verify.run import UNCHECKED_SCRIPT, verify_path


class FindingOutput(TypedDict):
    """A failed check (``fatal``) or a warning."""

    where: str
    sentence: str
    fatal: bool


class PathVerification(TypedDict):
    """The result for one bundle or change directory. ``good`` is true if no finding is fatal.

    ``partial`` is true if some content was not checked, as in a bundle from another version of bundlegen. That is
    fatal unless a signature or a history vouches for it, which ``vouchedBy`` names. ``checksum`` is that of a change's
    SHA256SUMS file. ``signedBy`` is the signer whose signature was checked. ``attachable`` and ``obstacles`` are as in
    ``audit``; ``attachable`` is null for a single bundle, and for a change that has already failed another check.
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
    """The results for all paths. ``at`` is the time at which the certificates had to be valid."""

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
    voucher = result["vouchedBy"]
    reason = f"; it {origin.describe_voucher(voucher)}" if voucher and result["partial"] else ""
    has_signature = any(finding["where"] == layout.SIGNATURE_FILE for finding in result["findings"])
    unchecked = "The signer was not checked." if has_signature else "No signature was checked."
    lines = [f"Signed by {result['signedBy']}." if result["signedBy"] else unchecked]
    if result["attachable"]:
        lines.append("No secret is readable in these files.")
    elif result["obstacles"]:
        lines.append(f"Do NOT attach these files to a ticket: {'; '.join(truncate_list(result['obstacles']))}")
    if result["checksum"]:
        lines.append(f"Checksum of {layout.CHECKSUMS_FILE}, for the approval: {result['checksum']}")
    console.print_summary([*map(sanitize_line, lines), f"{result['path']}: good{reason}"])


def _verify_operand(arguments: Arguments, at: datetime, path: Path) -> PathVerification:
    """Verify a bundle, a change directory, or the latest change of the specification at ``path``."""
    findings: list[VerifyFinding] = []
    audit: Audit | None = None
    is_spec, voucher, checksum = path.suffix in SPEC_SUFFIXES, "", ""
    # A specification is compared with the history more strictly below.
    origins = origin.OriginCheck(
        arguments.pki,
        requires_history=arguments.pki_given and not is_spec,
        allowed=arguments.allowed_signers,
        signer=arguments.signer,
    )
    try:
        if is_spec:
            path = _find_latest_change(path, arguments.output)
            store = arguments.pki / path.parent.name
            findings += _compare_with_history(store, path, history_required=arguments.pki_given)
        with open_attachments(path) as attachments:
            checksum = file_sha256(attachments.path / layout.CHECKSUMS_FILE)
            findings += verify_path(
                attachments.path,
                at,
                allowed=arguments.allowed_signers,
                signer=arguments.signer,
                recompute_comparison=recompute_record_comparison,
                original=attachments.source,
            )
            if not any(finding.fatal for finding in findings):
                findings, voucher = _judge_origin(attachments.path, findings, origins, needs_full_check=arguments.full)
            if checksum and not any(finding.fatal for finding in findings):
                audit = audit_attachments(attachments, origins, is_verified=True)
                # Another version may write files that this one cannot search, and its origin is known.
                is_partial = any(finding.is_partial for finding in findings)
                findings += (VerifyFinding(str(path), failure, fatal=not is_partial) for failure in audit.failures)
        findings = [
            item._replace(
                where=attachments.restore_names(item.where), sentence=attachments.restore_names(item.sentence)
            )
            for item in findings
        ]
    except SpecError as error:
        findings = [
            VerifyFinding(problem.location or str(path), str(problem._replace(location="")))
            for problem in error.problems
        ]
    except VerificationError as error:
        findings.append(VerifyFinding(str(path), error.lines()[0].removeprefix(f"{path} ")))
    is_good = not any(finding.fatal for finding in findings)
    return {
        "path": str(path),
        "good": is_good,
        "partial": any(finding.is_partial for finding in findings),
        "vouchedBy": voucher or None,
        "checksum": checksum or None,
        "signedBy": arguments.signer if is_good and arguments.allowed_signers else None,
        "attachable": audit.is_attachable if audit else None,
        "obstacles": audit.obstacles if audit else [],
        "findings": [
            {"where": finding.where, "sentence": finding.sentence, "fatal": finding.fatal} for finding in findings
        ],
    }


def _judge_origin(
    path: Path, findings: list[VerifyFinding], origins: origin.OriginCheck, *, needs_full_check: bool
) -> tuple[list[VerifyFinding], str]:
    """Add the findings that depend on the origin of files without faults. Also return what vouches for the files."""
    is_partial = any(finding.is_partial for finding in findings)
    voucher, faults = origins.find_origin(path, is_partial=is_partial)
    if is_partial and needs_full_check:
        faults += ("was checked only in part, but --full requires a complete check",)
    elif not voucher and any(finding.sentence == UNCHECKED_SCRIPT for finding in findings):
        faults += ("only a trusted signature can vouch for this script; add --allowed-signers FILE --signer ID",)
    elif is_partial and not voucher:
        faults += (origin.UNVOUCHED,)
    if voucher:
        # An approver rarely has the previous change, and the author of the comparison is now known.
        findings = [finding for finding in findings if finding.sentence != UNVERIFIED_COMPARISON]
    return [*findings, *(VerifyFinding(str(path), fault) for fault in faults)], voucher


def _find_latest_change(spec: Path, output: Path) -> Path:
    """Return the latest change directory in ``output`` for the cluster that ``spec`` describes.

    Raises:
        SpecError: The specification is invalid, or the cluster has no change directory.
    """
    with use_invocation(replace(get_invocation(), spec=spec)):
        cluster_dir = output / load_existing_spec(spec).cluster.name
    if names := list_changes_since(cluster_dir, 1):
        return cluster_dir / names[-1]
    hint = "use --output to specify the output directory that contains the change"
    raise SpecError([Problem(str(spec), "", f"no change found in {cluster_dir}", hint)])


def _compare_with_history(store: Path, change_dir: Path, *, history_required: bool) -> Iterator[VerifyFinding]:
    """Yield a finding unless ``change_dir`` is the latest change that the store's history records.

    Anyone who has the CA key can produce a self-consistent change directory. The history, which contains no secrets,
    shows whether it is the one that was actually built.

    Args:
        store: The cluster's PKI store.
        change_dir: The change directory to compare.
        history_required: Treat a missing or unreadable history as fatal. Otherwise it is only a warning, because the
            store may be on another machine or belong to another user.
    """
    path = store / history_file.HISTORY_FILE
    checksums = layout.CHECKSUMS_FILE
    not_compared = "was not compared with the store's history"
    try:
        history = history_file.load_history(store)
    except (OSError, StoreError) as error:
        yield VerifyFinding(checksums, f"{not_compared}: {error}", fatal=history_required)
        return
    latest = history.latest
    if not history.entries:
        yield VerifyFinding(checksums, f"{not_compared}: {path} is missing or empty", fatal=history_required)
    elif latest is None:
        yield VerifyFinding(str(change_dir), f"is not the latest change: {path} lists no current change")
    elif latest.name != change_dir.name:
        yield VerifyFinding(
            str(change_dir), f"is not the latest change: according to {path}, the latest is {latest.name}"
        )
    elif latest.sums not in ("", file_sha256(change_dir / checksums)):
        if build := find_earlier_build(change_dir, latest):
            message = f"was built by bundlegen {build.bundlegen}; bundlegen {latest.bundlegen} has since regenerated it"
            yield VerifyFinding(str(change_dir), message, fatal=False)
        else:
            yield VerifyFinding(
                checksums, f"differs from the file that was built: its checksum does not match the one in {path}"
            )


def _parse_time(text: str) -> datetime:
    """Parse the value of ``--at`` as an ISO 8601 date or time, in UTC by default. Return the current time for ""."""
    if not text:
        return clock.now()
    try:
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise UsageError(f"--at {text}: not a date", hint="write it as 2027-01-31 or 2027-01-31T12:00:00Z") from error
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
