"""The ``inspect`` command."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypeAlias

from bundlegen import layout
from bundlegen.commands.arguments import Arguments
from bundlegen.diff.effect_extract import format_effect_extract
from bundlegen.errors import EXIT_OK, UsageError, VerificationError
from bundlegen.reader import bundle_file
from bundlegen.reader.attachments import Attachments, open_attachments
from bundlegen.snapshot import contents, report
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.text import sanitize_line
from bundlegen.verify import inspection, origin
from bundlegen.verify.check_bundle import BundleCheckResult, check_bundle_contents

JsonOutput: TypeAlias = inspection.InspectOutput | inspection.ChangeInspectOutput | report.SnapshotOutput


def run(arguments: Arguments, console: Console) -> int:
    """Print the contents of a bundle, a change or a snapshot. Return 6 if a bundle fails verification."""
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
    origins = origin.OriginCheck(
        arguments.pki, requires_history=arguments.pki_given, allowed=arguments.allowed_signers, signer=arguments.signer
    )
    with open_attachments(arguments.bundle) as attachments:
        contents.require_unpacked(attachments.path)
        is_change = attachments.path.is_dir()
        paths = sorted(attachments.path.glob(f"*{layout.BUNDLE_SUFFIX}")) if is_change else [attachments.path]
        if not paths:
            raise VerificationError(f"{arguments.bundle} contains no bundles", hint="specify a bundle or a change")
        checks = [_check_bundle(path, attachments, origins) for path in paths]
    now = clock.now()
    if arguments.effects:
        _print_effects(checks, arguments.task, console)
    elif arguments.json:
        outputs = [inspection.inspection_to_json(check.bundle, now, check) for check in checks]
        console.print_json(inspection.ChangeInspectOutput(format=1, bundles=outputs) if is_change else outputs[0])
    else:
        console.print_result("\n\n".join(inspection.format_inspection(check.bundle, now, check) for check in checks))
    return VerificationError.exit_code if any(check.faults for check in checks) else EXIT_OK


def _check_bundle(path: Path, attachments: Attachments, origins: origin.OriginCheck) -> BundleCheckResult:
    bundle = bundle_file.read_bundle(path, look_into_images=True)
    check = origin.judge_bundle(check_bundle_contents(bundle), origins)
    return check._replace(bundle=replace(bundle, path=Path(attachments.restore_names(str(path)))))


def _print_effects(checks: Sequence[BundleCheckResult], task: str, console: Console) -> None:
    """Print the extract of each bundle, but only once for those that may run the same code. Failures come first."""
    for check in checks:
        for fault in check.faults:
            console.print_result(sanitize_line(f"# VERIFICATION FAILED: {check.bundle.path.name}: {fault}"))
    extracts: dict[str, str] = {}
    for check in checks:
        extract = format_effect_extract(check.bundle, task)
        extracts.setdefault(extract.partition("\n# SHA-256: ")[2], extract)
    console.print_result("\n\n".join(extracts.values()))
    for check in checks:
        for fault in check.faults:
            console.warn(f"{check.bundle.path.name} has failed verification: {fault}")
        if check.voucher and not check.faults:
            console.info(f"{check.bundle.path.name} {origin.describe_voucher(check.voucher)}")


def _describe_snapshot(arguments: Arguments, console: Console) -> int:
    with contents.open_snapshot(arguments.bundle) as snapshot:
        path, summary = snapshot.path, snapshot.summary
    if arguments.json:
        console.print_json(report.description_to_json(path, summary))
    else:
        console.print_report(report.format_description(path, summary))
    for warning in report.list_file_warnings(path, summary):
        console.warn(warning)
    return EXIT_OK
