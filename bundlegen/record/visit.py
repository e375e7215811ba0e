"""The command that an operator types on a host, as an ordinary user with sudo and the files on a USB drive.

A procedure states its commands for root in the directory that contains the files, which suits a program. The terminal,
the change record and ``diagnose`` all show them to a person through :func:`format_visit`.
"""

from __future__ import annotations

import re
import shlex
from typing import Final

from bundlegen import layout
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.bundle_commands import (
    DIRECTORY_COMMAND,
    WRITE_BACK_OPTION,
    format_bundle_command,
    format_directory_command,
)
from bundlegen.record.procedure import Step
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.step_kinds import STEP_KINDS
from bundlegen.store.entries import HistoryEntry

MOUNT_POINT: Final = "/mnt/usb"
DRIVE_NOTE: Final = f"Replace {MOUNT_POINT} with the drive's mount point or, with scp, a directory."
WRITE_BACK_VERBS: Final = frozenset(
    {"install", "prepare", "stop", "rejoin", "rollback", "uninstall", "enroll", "report", "link", "apply-config"}
)
"""The verbs that accept ``--write-back``, according to the OPTION_TABLE of either installer."""

TYPED_DIGITS: Final = 32
"""How much of a SHA-256 checksum the operator types. Forging a file that matches 128 bits is infeasible."""
CHECKSUM_NOTE: Final = "Never take a checksum from the drive. No output means that the file was altered."

_WRITTEN_BACK_LINE: Final = f"Copied the receipts to {WILDCARD}"


def name_drive_directory(cluster: str, name: str) -> str:
    """Return the place on the drive for one of a cluster's output directories. The path needs no quoting."""
    return f"{MOUNT_POINT}/{layout.qualify_name(cluster, name)}"


def format_snapshot_deletion(directory: str) -> str:
    """Return the command that deletes every plain snapshot in a directory on the drive, and works if there is none."""
    return f"find {directory} -maxdepth 1 -name '*.db' -delete"


def format_approval_check(directory: str) -> str:
    """Return the command that compares a directory with the checksum that the operator puts in place of APPROVED."""
    check = f"sha256sum -c --quiet --ignore-missing {layout.CHECKSUMS_FILE}"
    return f"(cd {directory} && {check} && sha256sum {layout.CHECKSUMS_FILE} | grep APPROVED)"


def format_visit(command: str, directory: str = "", *, writes_back: bool = False, checksum: str = "") -> str:
    """Return the line to type on a host. The user may be unable to enter ``directory``.

    Args:
        command: The command for root.
        directory: The directory on the drive, if the command uses the files in its working directory.
        writes_back: Whether the command ends with the run of a file that is to leave its results on the drive.
        checksum: The SHA-256 to compare first, if the command runs a file with ``sh``, which verifies nothing.
    """
    names_directory = f"{command} ".startswith(f"{DIRECTORY_COMMAND} ")
    if writes_back and not names_directory:
        command += f" {WRITE_BACK_OPTION}" if " -- " in command else f" -- {WRITE_BACK_OPTION}"
    words = command.split(" ")
    if directory and names_directory:
        arguments = (f"{directory}/{word}" if _is_carried_file(word) else word for word in words[2:])
        command = " ".join((layout.APPLY_COMMAND, directory, *arguments))
    elif directory and words[0] in ("sh", layout.APPLY_COMMAND) and words[1].endswith(layout.BUNDLE_SUFFIX):
        command = " ".join(f"{directory}/{word}" if _is_carried_file(word) else word for word in words)
        if checksum and words[0] == "sh":
            return f"sudo sha256sum {directory}/{words[1]} | grep {checksum[:TYPED_DIGITS]} && {_add_sudo(command)}"
    elif directory:
        command = f"cd {directory} && {command}"
    return _add_sudo(command)


def format_step_visit(change: ChangeRecord, step: Step, command: str) -> str:
    """Return the line to type for one of the commands of a step, with the change in its place on the drive."""
    uses_files = bool(step.bundle_verb) or STEP_KINDS[step.kind].needs_bundle_dir
    directory = name_drive_directory(change.cluster, change.change) if uses_files else ""
    words = command.split(" ")
    checksum = next((host.sha256 for host in change.hosts if host.bundle in words), "")
    return format_visit(command, directory, writes_back=step.bundle_verb in WRITE_BACK_VERBS, checksum=checksum)


def format_rollback_visit(cluster: str, change: HistoryEntry, host: str) -> str:
    """Return the line that verifies the bundle of a change that ``host`` has run, and rolls the change back."""
    return format_change_visit(cluster, change, host, "rollback")


def format_change_visit(cluster: str, change: HistoryEntry, host: str, arguments: str) -> str:
    """Return the line that verifies the bundle of a change that ``host`` has run, and runs one of its verbs."""
    directory = name_drive_directory(cluster, change.name)
    # The host may have run an earlier build of a regenerated change, which had no key.
    if change.spec.get("trust") or (change.signing_keys and not change.earlier_builds):
        return format_visit(format_directory_command(arguments), directory)
    command = format_bundle_command(layout.bundle_name(host), arguments)
    return format_visit(command, directory, writes_back=True, checksum=change.hosts[host].sha256)


def list_expected_lines(step: Step) -> tuple[str, ...]:
    """Return the expected output of the line that :func:`format_step_visit` returns."""
    if step.bundle_verb in WRITE_BACK_VERBS and step.expected_output[-1:] not in ((), (WILDCARD,)):
        return (*step.expected_output, _WRITTEN_BACK_LINE)
    return step.expected_output


def _is_carried_file(word: str) -> bool:
    return "/" not in word and word.endswith((layout.BUNDLE_SUFFIX, ".db"))


def _add_sudo(command: str) -> str:
    """Return the line with which an ordinary user runs a command of root. An ``ssh`` that it pipes to is the user's."""
    sender, pipe, receiver = command.partition(" | ssh ")
    if re.fullmatch(r"(?:[\w ./:=,@+-]|'')+", sender):
        if pipe:
            # sudo can record what passes through its own output, which here is a private key. So tar opens the pipe.
            return f"sh -c 'sudo {sender.replace(' -cf - ', ' -cf /proc/$$/fd/1 ')}'{pipe}{receiver}"
        return f"sudo {command}"
    if "'" in command and not re.search(r'["$`!]|\\\\', command):
        return f'sudo sh -c "{command}"'
    return f"sudo sh -c {shlex.quote(command)}"
