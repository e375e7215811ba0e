"""The printed commands that carry files on a USB drive, and run them on a host with sudo."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Final

from bundlegen.record.bundle_commands import WRITE_BACK_OPTION
from bundlegen.system.invocation import quote_path

MOUNT_POINT: Final = "/mnt/usb"
DRIVE_NOTE: Final = f"Replace {MOUNT_POINT} with its mount point or, if you use scp, a directory. As root, omit sudo."
_TYPED_DIGITS: Final = 32
"""How much of a SHA-256 checksum the operator types. Forging a file that matches 128 bits is infeasible."""


def name_drive_directory(cluster: str, name: str) -> str:
    """Return the place on the drive for one of a cluster's output directories. The path needs no quoting."""
    return f"{MOUNT_POINT}/{cluster}-{name}"


def format_copy_command(directory: Path, drive_directory: str) -> str:
    """Return the command that copies a directory to the drive. With ``-T``, repeating it creates no nested copy."""
    return f"cp -rT {quote_path(directory)} {drive_directory}"


def format_sudo_command(command: str) -> str:
    """Return the line with which an ordinary user runs a command of root. An ``ssh`` that it pipes to is the user's."""
    if re.fullmatch(r"[\w ./:=,@+-]+", command.partition(" | ssh ")[0]):
        return f"sudo {command}"
    if "'" in command and not re.search(r'["$`!]|\\\\', command):
        return f'sudo sh -c "{command}"'
    return f"sudo sh -c {shlex.quote(command)}"


def list_script_lines(script: str, drive_directory: str, checksum: str, *, is_verified: bool) -> list[str]:
    """Return the lines that tell how to run ``enroll.run`` or ``report.run``, and leave its result on the drive.

    A site that requires signatures does not trust the drive, and a new machine knows no signer. So the operator brings
    the checksum. It is compared with a local copy, because a drive can return other bytes when it is read again.
    """
    if not is_verified:
        return [f"  sudo sh {drive_directory}/{script} -- {WRITE_BACK_OPTION}"]
    copy = f"~/{script[0]}.run"
    commands = (
        f"sudo cat {drive_directory}/{script} > {copy}",
        f"sha256sum {copy} | grep {checksum[:_TYPED_DIGITS]}",
        f"sudo sh {copy} -- --output {drive_directory}",
    )
    return [
        "Take the checksum from this screen, never from the drive. No output means that it does not match.",
        f"  {' && '.join(commands)}",
    ]
