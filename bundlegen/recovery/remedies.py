"""The checks of a host, divided into those that the planner explains and those for which the host knows a remedy."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

from bundlegen import layout
from bundlegen.recovery.report import Check, Report
from bundlegen.recovery.timeline import has_expired_certificates

REPAIRABLE_CHECKS: Final = ("files", "containers", "runtime")
"""The checks whose failures a bundle repairs."""
_SYMPTOMS: Final = frozenset({"container", "kubelet", "member", "members", "network", "alarms", "data", "data-mount"})
"""The checks that fail whenever a member or the cluster is down, whatever the cause is."""
_START_CONDITIONS: Final = frozenset(
    {
        "cgroup-driver",
        "cgroup-version",
        "clock",
        "cri",
        "destinations",
        "drop-ins",
        "hostname",
        "kubelet-files",
        "kubelet-flags",
        "kubelet-host",
        "leftovers",
        "ports",
        "source",
        "swap",
        "tools",
        "trust",
    }
)
"""The checks whose warnings do not affect a running etcd, but can block its next start or the next bundle."""
_CERTIFICATE_FILE: Final = re.compile(rf"{layout.PKI_DIR}/(etcd/)?[a-z-]+\.(crt|key)")
_API_SERVER_CAUSES: Final = frozenset({"files", "runtime", "diagnosis"})
_STORAGE_CHECKS: Final = frozenset({"data-dir", "disk"})


def needs_bundle(report: Report) -> bool:
    """Return whether files, binaries or images differ from those of the installed bundle."""
    return not report.has_payload or report.has_failed(*REPAIRABLE_CHECKS) or has_foreign_certificates(report)


def list_foreign_certificates(report: Report) -> list[str]:
    """Return the certificates and keys that someone has replaced with files that were not issued for this host."""
    return [path for path in report.edited_files if _CERTIFICATE_FILE.fullmatch(path)]


def has_foreign_certificates(report: Report) -> bool:
    """Return whether a machine has foreign certificates or keys, and also does not work.

    If it works, an operator may have replaced the certificates of all hosts on purpose.
    """
    has_failure = any(check.verdict == "failed" for check in report.checks)
    is_waiting = report.etcd.is_running and not report.etcd.has_leader
    return bool(list_foreign_certificates(report)) and (has_failure or is_waiting or has_tls_error(report))


def has_tls_error(report: Report) -> bool:
    """Return whether a TLS handshake between a machine and a member has failed, according to OpenSSL's messages."""
    texts = (check.text for check in report.checks if check.name in ("etcd", "member", "network"))
    return any("verify error" in text or "SSL alert" in text for text in texts)


def has_edited_files(report: Report) -> bool:
    """Return whether installed files differ from those of the bundle, even if only in a way that is a warning."""
    return any(check.name == "files" and check.verdict != "ok" for check in report.checks)


def is_file_damaged(report: Report, path: str) -> bool:
    """Return whether an installed file is missing or modified."""
    return any(check.name == "files" and check.verdict != "ok" and path in check.text for check in report.checks)


def list_obstacles(report: Report, now: datetime) -> list[Check]:
    """Return the problems that keep etcd from working on a machine, and that no bundle or new data repairs."""
    is_out_of_space = "no space left on device" in report.etcd.fatal_error
    problems = {check.name for check in report.checks if check.verdict != "ok"}
    # The checks disk, data-dir and ports have a more specific remedy for these errors than the check diagnosis.
    has_better_check = (is_out_of_space and "disk" in problems) or report.has_failed("data-dir")
    # The error may be that of a Pod from another manifest.
    has_better_check |= "leftovers" in problems and "flag" in report.etcd.fatal_error
    has_better_check |= "containers" in problems and not report.etcd.fatal_error
    has_better_check |= "address already in use" in report.etcd.fatal_error and "ports" in problems

    def is_obstacle(check: Check) -> bool:
        if check.name == "source" and report.installed and report.installed.address not in report.machine.addresses:
            # The member gets a certificate for its new address.
            return False
        if check.name in _START_CONDITIONS or "is mounted with noexec" in check.text:
            return check.verdict != "ok" and not report.etcd.has_leader
        if check.name == "containers" and check.verdict == "warning":
            # If the runtime is the host's own, a failed trial container counts only while etcd does not start either.
            return not report.etcd.is_running and not report.etcd.fatal_error and not report.has_failed("files")
        if check.name == "runtime" and "; it has logged: " in check.text:
            # A bundle repairs the runtime's files and its database. Any other cause would make the bundle fail too.
            return not report.etcd.has_leader and problems.isdisjoint({"files", "containers"})
        if check.name == "disk" and is_out_of_space:
            # A lack of inodes is only a warning, but causes the same error.
            return check.verdict != "ok"
        if check.verdict != "failed":
            return False
        if check.name == "expiry":
            # The workstation's clock says that the certificates are valid, so that of the host is wrong.
            return not needs_bundle(report) and not has_expired_certificates(report, now)
        if check.name == "diagnosis":
            is_explained = needs_bundle(report) or has_edited_files(report) or report.has_failed("data")
            return bool(check.remedy) and not (is_explained or has_better_check or report.etcd.is_data_damaged)
        return check.name in _STORAGE_CHECKS

    # Several checks may find the same cause.
    by_remedy = {check.remedy or check.text: check for check in reversed(report.checks) if is_obstacle(check)}
    return list(reversed(by_remedy.values()))


def list_future_obstacles(report: Report) -> list[Check]:
    """Return the problems of a serving member that may keep its etcd from starting the next time."""
    warnings = (check for check in report.checks if check.verdict == "warning" and report.etcd.has_leader)
    return [check for check in warnings if check.name in (*_START_CONDITIONS, "data-dir") or check.edited_files]


def list_side_failures(report: Report, now: datetime) -> list[Check]:
    """Return the problems that are neither an obstacle, nor a symptom, nor repaired by a step.

    Warnings count on a machine without a leader, because any of them may name the cause.
    """
    covered = {*_SYMPTOMS, *REPAIRABLE_CHECKS, "diagnosis", "expiry"}
    covered |= {check.name for check in list_obstacles(report, now)}
    verdicts = ("failed",) if report.etcd.has_leader else ("failed", "warning")
    return [check for check in report.checks if check.verdict in verdicts and check.name not in covered]


def has_unusable_client_port(report: Report) -> bool:
    """Return whether a member with edited files has a leader, but fails its check for no other known reason."""
    has_other_reason = bool(report.etcd.alarms) or report.has_failed("network")
    return report.etcd.has_leader and bool(report.edited_files) and report.has_failed("member") and not has_other_reason


def needs_api_server_restart(report: Report) -> bool:
    """Return whether an API server fails, and has not read the installed CA."""
    return report.api_server is not None and report.api_server.has_outdated_ca and report.has_failed("api-server")


def list_api_server_obstacles(report: Report) -> list[Check]:
    """Return the warnings that may explain why an API server fails.

    Warnings about edited files are left out, because the edits may be intended.
    """
    if not report.has_failed("api-server"):
        return []
    warnings = (check for check in report.checks if check.name in _API_SERVER_CAUSES and check.verdict == "warning")
    return [check for check in warnings if not check.edited_files and not check.remedy.startswith("No action")]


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
    was_down = any(check.name == "member" and "etcd is not responding" in check.text for check in report.checks)
    has_answered = report.etcd.has_leader or bool(report.etcd.members)
    return was_down and has_answered and report.has_failed("diagnosis")


def find_broken_tools(report: Report) -> Check | None:
    """Return the check of the tools if it has found a problem, which may have caused the report's other failures."""
    if report.etcd.has_leader and not any(check.verdict == "failed" for check in report.checks):
        return None
    return next((check for check in report.checks if check.name == "tools" and check.verdict != "ok"), None)


def find_peer_error(report: Report) -> Check | None:
    """Return the check that quotes an error of etcd's connections to the other members."""
    return next((check for check in report.checks if check.name == "diagnosis" and check.verdict == "warning"), None)


def find_authentication_warning(report: Report) -> Check | None:
    """Return the check that shows that etcd authentication refuses the installer's requests."""
    return next((check for check in report.checks if check.name == "requests" and check.verdict != "ok"), None)
