"""The problems that a host has classified, and what they mean for its machine."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

from bundlegen import layout
from bundlegen.recovery.assessment.timeline import has_expired_certificates
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.verdicts import Check

_CERTIFICATE_FILE: Final = re.compile(rf"{layout.PKI_DIR}/(etcd/)?[a-z-]+\.(crt|key)")
_CHECK_BY_ERROR_CLASS: Final = {"full-disk": "disk", "flag": "leftovers", "port": "ports", "": "containers"}
"""The checks that have a more specific remedy than the check diagnosis, if they have found a problem too."""
_WORK_THAT_STEPS_FINISH: Final = (
    "stopped-for-restore",
    "unfinished-install",
    "unfinished-rejoin",
    "unfinished-switch",
)
"""The codes of unfinished work for which the host's own advice could contradict the steps."""


def list_damage(report: Report) -> list[Check]:
    """Return the failures that the bundle repairs."""
    return [check for check in report.checks if check.kind == "repairable" and check.verdict == "failed"]


def needs_bundle(report: Report) -> bool:
    """Return whether files, binaries or images differ from those of the installed bundle."""
    return not report.has_payload or bool(list_damage(report)) or has_foreign_certificates(report)


def list_foreign_certificates(report: Report) -> list[str]:
    """Return the certificates and keys that someone has replaced with files that were not issued for this host."""
    return [path for path in report.edited_files if _CERTIFICATE_FILE.fullmatch(path)]


def has_foreign_certificates(report: Report) -> bool:
    """Return whether a machine has foreign certificates or keys, and also does not work.

    If it works, an operator may have replaced the certificates of all hosts on purpose.
    """
    has_failure = any(check.verdict == "failed" for check in report.checks)
    is_waiting = report.etcd.is_running and not report.etcd.has_leader
    return bool(list_foreign_certificates(report)) and (has_failure or is_waiting or report.has_code("tls-error"))


def is_file_damaged(report: Report, path: str) -> bool:
    """Return whether an installed file is missing or modified."""
    return any(check.name == "files" and path in check.paths for check in report.checks)


def list_obstacles(report: Report, now: datetime) -> list[Check]:
    """Return the problems that keep etcd from working on a machine, and that no bundle or new data repairs."""
    obstacles: list[Check] = []
    for check in report.checks:
        is_blocking = check.kind == "obstacle" and (check.verdict == "failed" or not report.etcd.has_leader)
        # A lack of inodes is only a note, until etcd exits because of it.
        is_blocking |= check.name == "disk" and report.etcd.error_class == "full-disk"
        is_repeated = any(check.paths and (check.code, check.paths) == (other.code, other.paths) for other in obstacles)
        if is_blocking and not is_repeated and not _has_other_remedy(report, check, now):
            obstacles.append(check)
    return obstacles


def _has_other_remedy(report: Report, check: Check, now: datetime) -> bool:
    """Return whether an obstacle may be the consequence of a problem that another step deals with."""
    match check.code:
        case "source":
            return report.installed is not None and report.installed.address not in report.machine.addresses
        case "containers":
            # A failed trial container counts only while etcd does not start either.
            return report.etcd.is_running or bool(report.etcd.error_class) or report.has_failed("files")
        case "runtime-error":
            return report.has_file_problem or bool(report.find_problem("containers"))
        case "expiry":
            # If the certificates are valid by the workstation's clock, that of the host is wrong.
            return needs_bundle(report) or has_expired_certificates(report, now)
        case "diagnosis":
            has_cause = bool(report.find_problem(_CHECK_BY_ERROR_CLASS.get(report.etcd.error_class, "")))
            has_cause |= report.has_file_problem
            has_cause |= needs_bundle(report) or report.has_failed("data", "data-dir") or report.etcd.is_data_damaged
            return has_cause or check.verdict != "failed"
    return False


def list_future_obstacles(report: Report) -> list[Check]:
    """Return the problems of a serving member that may keep its etcd from starting the next time."""
    warnings = (check for check in report.checks if check.verdict == "warning" and report.etcd.has_leader)
    return [check for check in warnings if check.kind == "obstacle" or check.name == "data-dir" or check.edited_paths]


def list_side_failures(report: Report, now: datetime) -> list[Check]:
    """Return the problems that no step deals with. Without a leader, even a warning may name the cause."""
    notes = (check for check in report.checks if check.kind == "note" and check not in list_obstacles(report, now))
    notes = (check for check in notes if check.code not in _WORK_THAT_STEPS_FINISH)
    return [check for check in notes if check.verdict == "failed" or not report.etcd.has_leader]


def needs_api_server_restart(report: Report) -> bool:
    """Return whether an API server fails, and has not read the installed CA."""
    return report.api_server is not None and report.api_server.has_outdated_ca and report.has_failed("api-server")


def list_api_server_obstacles(report: Report) -> list[Check]:
    """Return the warnings that may explain why an API server fails.

    Warnings about edited files are left out, because the edits may be intended.
    """
    if not report.has_failed("api-server"):
        return []
    causes = (check for check in report.checks if check.kind == "repairable" or check.code == "diagnosis")
    return [check for check in causes if check.verdict == "warning" and not check.edited_paths]


def needs_mount(report: Report) -> bool:
    """Return whether a machine lacks a mount, and shows no sign of working without it.

    Mounting a file system on a working machine could hide files that are in use.
    """
    is_intact = report.is_kubelet_active and not needs_bundle(report) and not list_api_server_obstacles(report)
    has_workload = report.api_server is not None or (report.etcd.is_running and not report.missing_mount)
    return bool(report.unmounted) and not report.etcd.has_leader and not (is_intact and has_workload)


def has_outdated_diagnosis(report: Report) -> bool:
    """Return whether etcd came up after the health check found it down.

    kubelet restarts etcd at any time. Only a new report can show whether that start has lasted.
    """
    has_answered = report.etcd.has_leader or bool(report.etcd.members)
    return report.has_code("not-responding") and has_answered and report.has_failed("diagnosis")


def find_broken_tools(report: Report) -> Check | None:
    """Return the check of the tools if it has found a problem, which may have caused the report's other failures."""
    if report.etcd.has_leader and not any(check.verdict == "failed" for check in report.checks):
        return None
    return next((check for check in report.checks if check.code == "tools"), None)


def find_peer_error(report: Report) -> Check | None:
    """Return the check that quotes an error of etcd's connections to the other members."""
    return next((check for check in report.checks if check.code == "peer-error"), None)
