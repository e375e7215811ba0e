"""The description of what is wrong with a cluster."""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.recovery import hosts
from bundlegen.recovery.report import Report
from bundlegen.recovery.result import Finding
from bundlegen.recovery.runbook import Machine, Runbook
from bundlegen.recovery.survey import REPAIRABLE_CHECKS, Condition, Survey
from bundlegen.recovery.timeline import has_expired_certificates
from bundlegen.system.invocation import Command
from bundlegen.system.text import format_timestamp, truncate_list

_MAX_REPORT_AGE_HOURS = 24


def list_findings(runbook: Runbook) -> Iterator[Finding]:
    """Yield every problem, starting with those of the workstation. Call this before any step is added."""
    survey, site = runbook.survey, runbook.site
    if survey.timeline.needs_adoption:
        problem = "does not have the change or the CA that the hosts run" if site.changes else "has no changes"
        yield Finding("", "store", f"The store {site.store} {problem}.")
    if site.is_passphrase_lost:
        yield Finding("", "passphrase", "The passphrase of the CA key is lost, so no certificate can be issued.")
    if survey.is_database_full:
        yield Finding("", "database-full", "The database is full, so etcd rejects writes.")
    for member in survey.members:
        if member.reason:
            kind = member.condition.name.lower().replace("_", "-")
            yield Finding(member.name, kind, f"{member.name} {member.reason}.")
        if member.is_startable or member.condition is Condition.MOVED:
            yield from _list_machine_findings(runbook, runbook.get_member_machine(member))
    for target in survey.former_members:
        yield Finding(target.name, "former-member", f"{target.name} was to be removed, but etcd still lists it.")
    for report in survey.strays:
        owner = report.installed.host if report.installed else "a member"
        yield Finding("", "clone", f"{report.label.capitalize()} has a copy of the data of {owner}.")
    for machine in runbook.control_planes:
        yield from _list_control_plane_findings(runbook, machine)


def _list_machine_findings(runbook: Runbook, machine: Machine) -> Iterator[Finding]:
    name, report = machine.target.name, machine.report
    if report is None:
        return
    if report.missing_mount and report.data is None:
        yield Finding(name, "unmounted", f"{report.missing_mount} is not mounted on {name}.")
    if has_expired_certificates(report, runbook.site.now):
        yield Finding(name, "expired", f"The certificates of {name} have expired.")
    if report.interrupted_change:
        yield Finding(name, "interrupted", f"The run of {report.interrupted_change} on {name} was interrupted.")
    elif report.installed and (missed := runbook.list_missed_changes(machine)):
        names = ", ".join(truncate_list([change.name for change in missed]))
        yield Finding(name, "missed-change", f"{name} has not run {names}.")
    if report.installed and not report.has_payload:
        yield Finding(name, "payload", f"{name} lacks a binary or a container image.")
    damage = [check for check in report.checks if check.verdict == "failed" and check.name in REPAIRABLE_CHECKS]
    for check in (*damage, *hosts.list_local_problems(report)):
        yield Finding(name, "check", f'The check {check.name} on {name} reports: "{check.text}".')


def _list_control_plane_findings(runbook: Runbook, machine: Machine) -> Iterator[Finding]:
    name, report = machine.target.name, machine.report
    if report is None:
        if name in runbook.survey.lost:
            yield Finding(name, "control-plane", f"{name} is lost.")
        return
    yield from _list_machine_findings(runbook, machine)
    api_server = report.api_server
    if report.installed is None:
        yield Finding(name, "control-plane", f"{name} has no installation.")
    elif api_server is not None and (api_server.is_parked or not report.is_kubelet_active):
        yield Finding(name, "control-plane", f"The API server on {name} is stopped.")
    elif api_server and set(api_server.etcd_addresses) != set(runbook.survey.timeline.current.members.values()):
        yield Finding(name, "control-plane", f"The API server on {name} has outdated etcd endpoints.")


def list_unexplained_failures(survey: Survey) -> Iterator[Finding]:
    """Yield every failed check. On a cluster without other findings, these are problems that no step covers."""
    for name, report in survey.assignment.by_host.items():
        for check in report.checks:
            if check.verdict == "failed":
                yield Finding(name, "check", f"The check {check.name} on {name} reports: {check.quotation}")


def list_notes(survey: Survey) -> Iterator[str]:
    """Yield the assumptions that the diagnosis rests on, and observations that need no step."""
    unreported = [member.name for member in survey.members if member.condition is Condition.UNREPORTED]
    unreported += [
        target.name
        for target in survey.control_planes
        if target.name not in survey.assignment.by_host and target.name not in survey.lost
    ]
    if unreported:
        yield f"There is no report from {', '.join(truncate_list(unreported))}, so their files were not checked."
    for member in survey.members:
        if member.condition is Condition.MOVED and member.report is not None:
            yield (
                f"{member.report.label.capitalize()} is taken for {member.name}. If it is only a copy, start the "
                f"original at {member.address}, and run diagnose again with its report."
            )
    if "--seal" in survey.site.carried_options:
        command = Command("unlock-codes", survey.site.cluster.name)
        yield f"The bundles ask for their unlock codes. To list them, run: {command}"
    for change in survey.timeline.unstarted:
        yield f"{change.name} was built, but no report shows that a host has run it."
    strays = {id(report) for report in survey.strays}
    for report in survey.reports:
        if (survey.site.now - report.created_at).total_seconds() > _MAX_REPORT_AGE_HOURS * 3600:
            yield f"The report from {report.label} is from {format_timestamp(report.created_at)}, and may be outdated."
    for report in survey.assignment.others:
        if id(report) not in strays and _is_blank(report):
            yield f"No host has the address of {report.label}. To use it, set a host's address in {survey.site.spec}."


def _is_blank(report: Report) -> bool:
    return report.installed is None and report.data is None
