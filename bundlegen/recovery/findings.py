"""The description of what is wrong with a cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from bundlegen.recovery.assessment import problems, report_selection
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.assessment.timeline import has_expired_certificates
from bundlegen.recovery.inputs.etcd_facts import EtcdProcess
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.values import quote_host_word
from bundlegen.recovery.inputs.verdicts import Check
from bundlegen.recovery.result import Finding, GivenUpData
from bundlegen.recovery.sentences import HostSentence
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.store.ways_out import format_before_rebuild, list_ways_out
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import format_timestamp, truncate_list

_MAX_REPORT_AGE_HOURS: Final = 24

_NUMBER: Final = re.compile(r"[\w-]*\d[\w-]*")
_MOVED_ASIDE: Final = "in a directory with .bundlegen-TIME in its name"


def list_findings(runbook: Runbook) -> Iterator[Finding]:
    """Yield every problem, starting with those of the workstation. Call this before any step is added."""
    survey, site = runbook.survey, runbook.site
    if survey.timeline.needs_adoption:
        problem = f"The store {site.store} {survey.timeline.store_problem}."
        if _is_ca_key_lost(survey):
            problem += " No CA key is left in it or on a host that has reported, so the hosts need a new CA."
        yield Finding("", "store", site.store_conflict or format_before_rebuild(problem, list_ways_out(site.store)))
    if site.is_passphrase_lost:
        yield Finding("", "passphrase", "The passphrase of the CA key is lost, so no certificate can be issued.")
    if survey.is_database_full:
        alarm = "etcd has raised the alarm NOSPACE for a full database, so it rejects writes."
        yield Finding("", "database-full", alarm if survey.serving_reports else "A database is close to its quota.")
    if survey.comparison.has_refuted_alarm:
        yield Finding("", "check", "etcd has the alarm CORRUPT, but the hashes of the running members' data agree.")
    for member in survey.members:
        yield from _list_member_findings(runbook, member)
    for target in survey.former_members:
        message: str = HostSentence("", target.name, " was to be removed, but etcd still lists it.")
        if target.name in survey.abandoned_members:
            message = (
                f"{target.name} was lost while it was being added, and etcd admits no other member until it is "
                f"removed. After the steps, list the next machine in {site.spec}, and run: {Command('build', SPEC)}"
            )
        yield Finding(target.name, "former-member", message)
    for entry in survey.phantom_members:
        message = f"etcd lists a member at {entry.address} that is not in the store, and that has never started."
        yield Finding("", "unknown-member", message)
    for member, entry in survey.wrong_peer_urls:
        message = f"etcd lists {member.name} at {entry.peer_url} instead of {survey.format_peer_url(member)}."
        yield Finding(member.name, "check", message)
    for report in survey.strays:
        owner = report.installed.host if report.installed else "a member"
        yield Finding("", "clone", f"{report.label.capitalize()} is no member, but has data of {owner}.")
    for machine in runbook.control_planes:
        yield from _list_control_plane_findings(runbook, machine)


def _describe_host(kind: str, before: str, host: str, after: str, *, is_consequence: bool = False) -> Finding:
    return Finding(host, kind, HostSentence(before, host, after), is_consequence)


def _is_ca_key_lost(survey: Survey) -> bool:
    """Return whether neither the store nor a report has the key of the generated CA that the hosts use."""
    installations = [report.installed for report in survey.reports if report.installed]
    has_key = any(item.has_ca_key or item.ca_fingerprint in survey.site.ca_dirs for item in installations)
    return bool(installations) and not has_key and survey.site.cluster.pki.ca_files is None


def _list_member_findings(runbook: Runbook, member: Member) -> Iterator[Finding]:
    survey, name, causes = runbook.survey, member.name, []
    if member.report and survey.has_lowered_quota(member.report):
        causes.append(_describe_host("quota", "", name, " has edited files and a lower quota than others."))
    if member.is_startable or member.condition in (Condition.MOVED, Condition.SUSPECT):
        is_failing = member.condition is not Condition.SERVING
        causes += _list_machine_findings(runbook, runbook.get_member_machine(member), is_failing=is_failing)
    if member.reason:
        etcd = member.report.etcd if member.report else EtcdProcess()
        has_cause = any(finding.kind != "missed-change" for finding in causes)
        lacks_peers = bool(etcd.members) and not survey.has_quorum([item for item in survey.members if item.is_running])
        is_explained = has_cause or lacks_peers
        if etcd.error_class and member.report:
            is_explained = etcd.error_class in ("disk", "full-disk") and member.report.has_failed("disk", "data-dir")
        # The steps wait for a stalled member, so the operator must know of it whatever the cause is.
        is_explained &= member.condition is not Condition.STALLED
        yield _describe_host(
            member.state, "", name, f" {member.reason}.", is_consequence=member.is_startable and is_explained
        )
    yield from causes


def _list_machine_findings(runbook: Runbook, machine: Machine, *, is_failing: bool = False) -> Iterator[Finding]:
    name, report = machine.target.name, machine.report
    if report is None:
        return
    if problems.needs_mount(report):
        # Whatever else the report shows may be the effect of that.
        yield from (_describe_host("unmounted", f"{path} is not mounted on ", name, ".") for path in report.unmounted)
        return
    yield from (_describe_host("check", f"{unit} is masked on ", name, ".") for unit in report.masked_units)
    if has_expired_certificates(report, runbook.site.now):
        yield _describe_host("expired", "A certificate on ", name, " has expired, by the workstation's clock.")
    if report.interrupted_change:
        yield _describe_host("interrupted", f"A run of {report.interrupted_change} on ", name, " has not finished.")
    elif report.installed and (missed := runbook.list_missed_changes(machine)):
        names = ", ".join(truncate_list([change.name for change in missed]))
        yield _describe_host("missed-change", "", name, f" does not have {names} installed.")
    if report.installed and not report.has_payload:
        problem = "the report could not find all binaries and images"
        if report.find_problem("runtime"):
            problem = "the container runtime does not answer"
        yield _describe_host("payload", "On ", name, f", {problem}.", is_consequence=report.has_code("runtime-error"))
    damage = problems.list_damage(report)
    if problems.has_foreign_certificates(report) or (report.data and is_failing):
        damage += [check for check in report.checks if check not in damage and check.edited_paths]
    damage += filter(None, [problems.find_peer_error(report)])
    damage += [check for check in problems.list_api_server_obstacles(report) if check not in damage]
    for check in (*damage, *problems.list_obstacles(report, runbook.site.now)):
        # The member's own finding quotes the error with which etcd has exited.
        if check.name != "diagnosis" or not report.etcd.error_class:
            is_consequence = check.kind == "symptom" and has_expired_certificates(report, runbook.site.now)
            yield Finding(name, "check", _quote_text(name, check), is_consequence)


def _list_control_plane_findings(runbook: Runbook, machine: Machine) -> Iterator[Finding]:
    name, report = machine.target.name, machine.report
    if report is None:
        if name in runbook.survey.lost:
            yield _describe_host("control-plane", "", name, " is lost.")
        return
    yield from _list_machine_findings(runbook, machine)
    api_server = report.api_server
    if error := runbook.survey.find_client_error(report):
        yield Finding(name, "check", _quote_text(name, error))
    if report.installed is None:
        yield _describe_host("control-plane", "", name, " has no record of a bundle.")
    elif api_server is not None and api_server.is_parked:
        yield _describe_host("control-plane", "The manifest of the API server on ", name, " was moved away.")
    elif api_server is not None and not report.is_kubelet_active:
        yield _describe_host("control-plane", "kubelet is not running on ", name, ".")
    elif problems.needs_api_server_restart(report):
        yield _describe_host("control-plane", "The API server on ", name, " fails, and is older than its etcd CA file.")
    elif api_server and set(api_server.etcd_addresses) != set(runbook.survey.timeline.current.members.values()):
        yield _describe_host("control-plane", "The --etcd-servers on ", name, " differ from the members' addresses.")


def list_unexplained_failures(survey: Survey) -> Iterator[Finding]:
    """Yield every failed check with the host's remedy, and every member that another one could not reach."""
    for name, report in survey.assignment.by_host.items():
        # If a member is down, its own finding says so.
        is_down = not report.etcd.is_running and (report.api_server is None or not survey.members_with_leader)
        failures = (check for check in report.checks if check.verdict == "failed")
        for check in failures:
            is_repeated = check.name != "diagnosis" or bool(report.etcd.error_class)
            yield Finding(name, "check", _quote(name, check), is_down and is_repeated and check.kind == "symptom")
    ports = survey.site.cluster.ports
    for index, subject in enumerate(survey.reports):
        observers = [
            survey.name_machine(observer)
            for observer in survey.reports[:index]
            if (view := report_selection.find_view(observer, subject)) and not view.is_reachable
        ]
        if observers and subject.etcd.has_leader:
            name = survey.name_machine(subject)
            message = (
                f"{name} was serving when it wrote its report, but {', '.join(truncate_list(observers))} could not "
                "reach it afterward. If it has stopped since, write new reports. Otherwise, check the firewalls, "
                f"the address translation and the routes of all members for TCP ports {ports.client} and {ports.peer}."
            )
            yield Finding(survey.find_target(subject).name, "unreachable", message)


def add_failed_checks(survey: Survey, findings: Sequence[Finding]) -> tuple[Finding, ...]:
    """Return ``findings`` with one for each failed check of a member that they do not quote yet.

    Each follows the other findings about its member. It counts as a consequence if one of those, or an alarm, says
    what is wrong with the member, unless that is only that it has stalled.
    """
    result = list(findings)
    for member in survey.members:
        report = member.report
        if report is None:
            continue
        own = [finding for finding in findings if finding.host == member.name]
        has_cause = bool(report.etcd.alarms) or any(finding.kind != "missed-change" for finding in own)
        for check in report.checks:
            message = _quote_text(member.name, check)
            if check.verdict != "failed" or any(finding.message.startswith(message) for finding in own):
                continue
            is_consequence = has_cause and check.kind != "note"
            is_consequence &= (member.condition, check.name) != (Condition.STALLED, "member")
            positions = [index for index, finding in enumerate(result, start=1) if finding.host == member.name]
            # The other hints point to further checks, or could contradict the steps.
            message = _quote(member.name, check) if check.kind == "note" else message
            result.insert(max(positions, default=len(result)), Finding(member.name, "check", message, is_consequence))
    return tuple(result)


def list_failed_runs(survey: Survey) -> Iterator[Finding]:
    """Yield the last run that has failed on each machine."""
    for report in survey.reports:
        # A member that has a leader has recovered since its last failure.
        if report.current_failures and not report.etcd.has_leader:
            yield Finding(survey.find_target(report).name, "failed-run", _quote_last_failure(survey, report))


def _quote_last_failure(survey: Survey, report: Report) -> str:
    run = report.current_failures[-1]
    return HostSentence("An earlier run on ", survey.name_machine(report), f" ({run.verb}) has failed: {run.quotation}")


def list_side_notes(survey: Survey) -> Iterator[str]:
    """Yield the failed runs, and the remedies for the failed checks that the steps do not deal with."""
    yield from (finding.message for finding in list_failed_runs(survey))
    for name, report in survey.assignment.by_host.items():
        yield from (_quote(name, check) for check in problems.list_side_failures(report, survey.site.now))


def list_unconfirmed_hosts(survey: Survey) -> Iterator[str]:
    """Yield a note for each new member of a restore whose machine no report shows."""
    for host in survey.site.cluster.hosts:
        if host.name not in survey.timeline.current.members and not survey.find_report(host.address):
            yield (
                f"The steps also restore onto {host.name}, which is new and has not reported. If its machine is not "
                f"ready, first remove it from {survey.site.spec}, and run diagnose again."
            )


def list_warnings(survey: Survey) -> Iterator[str]:
    """Yield every warning of the hosts' checks, except for the symptoms of a member that is down."""
    are_all_running = all(member.is_running for member in survey.members)
    for name, report in survey.assignment.by_host.items():
        warnings = (check for check in report.checks if check.verdict == "warning")
        yield from (_quote(name, check) for check in warnings if check.kind != "symptom" or are_all_running)


def _quote(name: str, check: Check) -> str:
    """Quote a check with its remedy. Times and sizes may differ between hosts in the evidence, but not in a remedy."""
    topic = (_NUMBER.sub("0", check.text.replace(name, "")), check.hint.replace(name, ""))
    return HostSentence(f"The check {check.name} on ", name, f" reports: {check.quotation}", topic)


def _quote_text(name: str, check: Check) -> str:
    return _quote(name, check.model_copy(update={"hint": ""}))


def list_given_up_data(runbook: Runbook) -> Iterator[GivenUpData]:
    """Yield the data that the steps move aside or leave behind, and where it stays."""
    survey = runbook.survey
    for machine in runbook.given_up:
        report = machine.report
        if report is None or not (report.data or report.database or report.recorded_data):
            continue
        stored = report.data or report.database
        if stored is None or (stored.is_set_aside and report.recorded_data and report.data is None):
            # The current database is gone, but its WAL or other files may remain.
            what, place = "Whatever is left in the data directory of ", _MOVED_ASIDE
        else:
            path = stored.path or f"{survey.site.cluster.etcd.data_dir}/member"
            what = f"The database file {path} on " if report.data is None else f"The data in {path} on "
            place = "where it is" if stored.is_set_aside else _MOVED_ASIDE
        description = HostSentence(what, survey.name_machine(report), f" is kept on that machine, {place}.")
        yield GivenUpData(machine.target, description)
    for member in survey.members:
        if member.name in survey.lost and member.report is None:
            yield GivenUpData(
                member.target, HostSentence("No step touches the disk of ", member.name, ", if it still exists.")
            )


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
    for target in survey.control_planes:
        own = survey.assignment.by_host.get(target.name)
        if own is not None and own.installed is not None and own.api_server is None:
            yield f"The report of {target.name} shows no API server. To see how to start one, run its bundle again."
    for member in survey.members:
        if member.condition is Condition.MOVED and member.report is not None and member.target.address:
            yield (
                f"{member.report.label.capitalize()} is taken for {member.name}. If it is only a copy, start the "
                f"original at {member.address}, and run diagnose again with its report. If its address has changed by "
                "mistake, change it back and write new reports instead of following the steps."
            )
        if member.name in survey.lost and member.report is not None and member.report.installed is not None:
            yield f"The steps reuse the machine of {member.name}. If it is gone, delete {member.report.file} first."
    for report in survey.strays:
        yield f"If {report.label} no longer exists, delete {report.file}, and run diagnose again."
    if survey.site.output_conflict:
        yield survey.site.output_conflict[0]
    for change in survey.timeline.unstarted:
        yield f"{change.name} was built, but no report shows {change.describe_proof_of_start()}."
        # After a failed addition, the cluster is healthy, and only the new host knows why it is not a member.
        for report in survey.reports:
            if report.current_failures and report.current_failures[-1].change == change.name:
                yield _quote_last_failure(survey, report)
    for report in survey.reports:
        yield from _list_report_notes(survey, report)
    for report in survey.assignment.others:
        if report.installed is None and report.data is None:
            yield f"No host has the address of {report.label}. To use it, set a host's address in {survey.site.spec}."


def _list_report_notes(survey: Survey, report: Report) -> Iterator[str]:
    site, name, created_at = survey.site, survey.name_machine(report), format_timestamp(report.created_at)
    if report_selection.has_wrong_clock(report, site.now):
        yield HostSentence(
            "The clock of ", name, f" or that of the workstation is wrong: {report.file} is dated {created_at}."
        )
    elif (site.now - report.created_at).total_seconds() > _MAX_REPORT_AGE_HOURS * 3600:
        yield f"The report from {report.label} is from {created_at}, and may be outdated."
    elif report_selection.is_from_earlier_round(report, survey.reports[0], site.now):
        yield f"{report.file} is from an earlier round than {survey.reports[0].file}, and may be outdated."
    if report.installed and report.installed.change in site.withdrawn and not report.interrupted_change:
        yield HostSentence("", name, f" has {report.installed.change} installed, although that change was withdrawn.")
    yield from (_quote(name, check) for check in problems.list_future_obstacles(report))
    yield from (_quote(name, check) for check in report.checks if check.code == "missing-find")
    damaged = (item for item in report.snapshots if item.is_intact is False)
    yield from (HostSentence(f"{item.path} on ", name, " fails its checksum.") for item in damaged)
    for data in report.other_data:
        remedy = f" To save it, run there: {site.snapshot_command} --data-dir {quote_host_word(data.path)}"
        yield HostSentence(
            "",
            name,
            f" has etcd data in another directory: {data.path} (cluster "
            f"{data.cluster_id}, up to Raft index {data.index:,}). Unless it is only a copy, it may have writes that "
            f"the cluster lacks.{remedy if report.etcd.has_leader else ''}",
        )
    if (hidden := report.hidden_data) and hidden.index > report.position[1]:
        yield HostSentence(
            f"The mount at {hidden.mount_point} on ", name, f" hides etcd data up to Raft index {hidden.index:,}."
        )
    if report.unmounted and not problems.needs_mount(report):
        state = "is serving" if report.etcd.has_leader else "has its files"
        yield HostSentence(
            "", name, f" {state}, although {', '.join(report.unmounted)} is listed in /etc/fstab and is not mounted."
        )
    if report.find_problem("requests") and report is next(iter(survey.serving_reports), None):
        yield "etcd authentication is enabled, so the reports could neither read the alarms nor compare the data."
