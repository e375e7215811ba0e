"""The printed commands that put files on a USB drive, and that run ``enroll.run`` or ``report.run`` from there."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from bundlegen.record.bundle_commands import format_bundle_command, format_directory_command
from bundlegen.record.visit import CHECKSUM_NOTE, DRIVE_NOTE, TYPED_DIGITS, format_visit
from bundlegen.record.visit import MOUNT_POINT as MOUNT_POINT
from bundlegen.steps import OperatorStep
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import Remark

WITH_VERIFIER: Final = Remark("On a host that has bundlegen-apply:")
WITHOUT_VERIFIER: Final = Remark("On a new or reinstalled machine, or if bundlegen-apply does not work:")


def format_copy_command(directory: Path, drive_directory: str) -> str:
    """Return the command that copies a directory to the drive. With ``-T``, repeating it creates no nested copy."""
    return f"cp -rT {quote_path(directory)} {drive_directory}"


def make_copy_step(directory: Path, drive_directory: str, description: str = "Copy it to a USB drive.") -> OperatorStep:
    """Return the step that copies a directory to the drive."""
    return OperatorStep(description, [Remark(DRIVE_NOTE), format_copy_command(directory, drive_directory)])


def list_checked_visits(script: str, drive_directory: str, checksum: str, arguments: str) -> list[str]:
    """Return the lines that run a script on a machine that knows no signer, if it has the checksum that was typed.

    The checksum is compared with a local copy, because a drive can return other bytes when it is read again. The
    comparison and the run share a line, so that pasting both lines cannot run a file with another checksum.
    """
    copy = _name_local_copy(script)
    return [
        f"sudo cat {drive_directory}/{script} > {copy}",
        f"sha256sum {copy} | grep {checksum[:TYPED_DIGITS]} && {format_local_visit(script, arguments)}",
    ]


def format_local_visit(script: str, arguments: str) -> str:
    """Return the line that runs the copy of a script that :func:`list_checked_visits` has verified."""
    return f"sudo sh {_name_local_copy(script)} {arguments}"


def _name_local_copy(script: str) -> str:
    return f"~/{script[0]}"


def list_script_lines(
    script: str, drive_directory: str, checksum: str, *, has_signer: bool, can_be_applied: bool
) -> list[str]:
    """Return the lines that tell how to run ``enroll.run`` or ``report.run``, and leave its result on the drive.

    Args:
        script: The file name.
        drive_directory: Its directory on the drive.
        checksum: Its SHA-256.
        has_signer: Whether the site requires a person's signature, and so distrusts even a second read of the drive.
        can_be_applied: Whether the script has a signature that some hosts may accept.
    """
    visit = format_visit(format_directory_command(), drive_directory)
    lines = [WITH_VERIFIER, visit, WITHOUT_VERIFIER] if can_be_applied else []
    if has_signer:
        lines += list_checked_visits(script, drive_directory, checksum, MOUNT_POINT)
    else:
        lines.append(format_visit(format_bundle_command(script), drive_directory, writes_back=True, checksum=checksum))
    return [*lines, Remark(CHECKSUM_NOTE)]
