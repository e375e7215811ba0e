"""The ``inspect`` command."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TypeAlias

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.origins import make_origin_check, warn_about_failures
from bundlegen.diff.effect_extract import format_effect_extract
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.snapshot import contents, report
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.text import sanitize_line
from bundlegen.verify import inspection, origin
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.result import CheckOptions, CheckResult
from bundlegen.verify.run import check_path

JsonOutput: TypeAlias = inspection.InspectOutput | inspection.ChangeInspectOutput | report.SnapshotOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the contents of a bundle, a change or a snapshot. Return 6 if it fails verification."""
    if arguments.task and not arguments.effects:
        raise UsageError("--task requires --effects", hint="add --effects")
    if arguments.effects and arguments.json:
        raise UsageError("--effects prints shell code, and cannot be combined with --json", hint="remove --json")
    if contents.is_snapshot(arguments.bundle):
        contents.require_unpacked(arguments.bundle)
        if arguments.effects:
            raise UsageError(
                f"--effects requires a bundle, but {arguments.bundle} is a snapshot", hint="remove --effects"
            )
        return _describe_snapshot(arguments, console)
    origins = make_origin_check(arguments, arguments.bundle)
    with check_path(arguments.bundle, origins, CheckOptions(regenerates="if-unknown", keeps_contents=True)) as result:
        contents.require_unpacked(result.attachments.path)
        checks = [_present_bundle(check, result) for check in result.require_bundles()]
    now, voucher = clock.now(), result.voucher
    if arguments.effects:
        _print_effects(checks, result, arguments.task, console)
    elif arguments.json:
        outputs = [inspection.inspection_to_json(check, now, voucher) for check in checks]
        console.print_json(
            inspection.ChangeInspectOutput(format=1, bundles=outputs) if result.is_change else outputs[0]
        )
    else:
        console.print_result("\n\n".join(inspection.format_inspection(check, now, voucher) for check in checks))
    warn_about_failures(result, console)
    return VerificationError.exit_code if result.failures else EXIT_OK


def _present_bundle(check: BundleCheckResult, result: CheckResult) -> BundleCheckResult:
    """Return a bundle under the path that the user knows, with its own faults and those of the files around it."""
    name, original = check.bundle.path.name, result.attachments.original
    others = {other.bundle.path.name for other in result.bundles} - {name}
    faults = (
        item.sentence if item.where == name else str(item) for item in result.failures if item.where not in others
    )
    bundle = replace(check.bundle, path=original / name if result.is_change else original)
    return check._replace(bundle=bundle, faults=tuple(dict.fromkeys((*check.faults, *faults))))


def _print_effects(checks: Sequence[BundleCheckResult], result: CheckResult, task: str, console: Console) -> None:
    """Print the extract of each bundle, but only once for those that may run the same code. Failures come first."""
    extracts: dict[str, str] = {}
    for check in checks:
        for fault in check.faults:
            console.print_result(sanitize_line(f"# VERIFICATION FAILED: {check.bundle.path.name}: {fault}"))
    for check in checks:
        extract = format_effect_extract(check.bundle, task)
        extracts.setdefault(extract.partition("\n# SHA-256: ")[2], extract)
    console.print_result("\n\n".join(extracts.values()))
    if result.voucher and result.is_partial:
        console.info(f"{result.attachments.original} {origin.describe_voucher(result.voucher)}")


def _describe_snapshot(arguments: Arguments, console: Console) -> int:
    with contents.open_snapshot(arguments.bundle, verify=True) as snapshot:
        path, summary = snapshot.path, snapshot.summary
    if arguments.json:
        console.print_json(report.description_to_json(path, summary))
    else:
        console.print_report(report.format_description(path, summary))
    for warning in report.list_file_warnings(path, summary):
        console.warn(warning)
    return EXIT_OK if report.has_checksum(summary) else VerificationError.exit_code
