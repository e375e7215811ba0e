"""The choice of the least destructive way to a healthy cluster."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from bundlegen import layout
from bundlegen.recovery import certificates, control_planes, findings, hosts, repair, restore
from bundlegen.recovery.report import Report
from bundlegen.recovery.result import Finding, Recovery, Strategy, Target
from bundlegen.recovery.runbook import HOST_DIR, Runbook
from bundlegen.recovery.site import Site
from bundlegen.recovery.survey import Condition, Survey, survey_cluster
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list

UNUSABLE_CA: Final = "unusable-ca"
"""The kind of the finding that withholds the steps until the CA can be read."""


def plan_recovery(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Recovery:
    """Return what is wrong with the cluster, and the steps that make it healthy.

    Args:
        site: The specification, the store and the output directory.
        reports: The reports of any machines, in any order.
        lost: The hosts whose machine or data the operator has given up.
    """
    survey = survey_cluster(site, reports, lost)
    runbook = Runbook(survey)
    problems = tuple(findings.list_findings(runbook))
    diagnosis = Recovery(outcome="needs-input", findings=problems, notes=tuple(findings.list_notes(survey)))
    if missing := _list_missing_reports(survey, has_problems=bool(problems)):
        _collect_reports(runbook, missing)
        return replace(diagnosis, steps=tuple(runbook.steps), missing_reports=tuple(name for name, _ in missing))
    if question := _find_open_question(survey):
        return replace(diagnosis, findings=(*problems, question))
    if not problems:
        failures = tuple(findings.list_unexplained_failures(survey))
        return replace(diagnosis, findings=failures) if failures else replace(diagnosis, outcome="healthy")

    source = None
    if not _can_start_majority(survey):
        source = restore.choose_source(survey)
        if source is None:
            return replace(diagnosis, outcome="no-data", loss=_describe_total_loss(survey))
    for machine in runbook.machines:
        is_needed = source is None or any(host.name == machine.target.name for host in site.cluster.all_hosts)
        if machine.target.name in lost and is_needed:
            hosts.provide_machine(runbook, machine)
    if survey.timeline.needs_adoption:
        certificates.rebuild_store(runbook)
    strategy: Strategy
    if source is None:
        strategy = "replace" if repair.list_members_to_recreate(survey.members) else "repair"
        repair.repair_cluster(runbook)
    else:
        strategy = "restore"
        restore.restore_cluster(runbook, source)
    hosts.wait_for_health(runbook, runbook.get_final_member(), "Check the cluster.")
    control_planes.update_control_planes(runbook, is_restore=source is not None)
    if runbook.has_built_change and site.ca_problem and not site.is_passphrase_lost:
        return replace(diagnosis, findings=(*problems, _describe_unusable_ca(site)))
    loss = None if source is None else source.loss
    return replace(diagnosis, outcome="recoverable", strategy=strategy, steps=tuple(runbook.steps), loss=loss)


def _can_start_majority(survey: Survey) -> bool:
    """Return whether a quorum can be started on its own data, as the cluster that the bundles are for."""
    earlier_ids = {change.cluster_id for change in survey.timeline.started} - {survey.timeline.current.cluster_id}
    startable = [member for member in survey.members if member.is_startable and member.address in survey.voters]
    return len(startable) >= survey.quorum and not (survey.cluster_id and survey.cluster_id in earlier_ids)


def _list_missing_reports(survey: Survey, *, has_problems: bool) -> list[Target]:
    """Return the hosts whose state the steps depend on, and that have neither reported nor been declared lost."""
    timeline = survey.timeline
    installed = {
        (member.name, member.report.installed.change)
        for member in survey.members
        if member.report and member.report.installed
    }
    # While a change is under way, a healthy member may or may not have run it.
    is_changing = bool(timeline.unstarted and has_problems) or timeline.needs_adoption
    is_changing |= any((change := timeline.find_newest_change(name)) and change.name != ran for name, ran in installed)
    needed = (Condition.UNKNOWN, Condition.UNREPORTED) if is_changing else (Condition.UNKNOWN,)
    missing = [member.target for member in survey.members if member.condition in needed]
    others = list(survey.former_members)
    if has_problems and not survey.listed:
        # Without a member list, only the new host itself can show that it has joined.
        additions = (change for change in timeline.unstarted if change.operation == "add")
        others += [Target(name, change.members[name]) for change in additions for name in sorted(change.joining)]
    return missing + [
        other for other in others if other.name not in survey.lost and not survey.find_report(other.address)
    ]


def _collect_reports(runbook: Runbook, targets: Sequence[Target]) -> None:
    """Add the steps that bring the reports of these hosts to the workstation."""
    site = runbook.site
    directory = site.output / layout.REPORT_DIR
    suffixes = [layout.REPORT_SUFFIX, *([layout.ENROLLMENT_SUFFIX] if site.cluster.pki.has_host_keys else [])]
    runbook.write_report_script()
    for target in targets:
        description = (
            "Write a report. If the machine has a new address, use that. If it is gone, skip this step, and add "
            f"--lost {target.name} to the last command."
        )
        expected = f"Wrote {HOST_DIR}/{target.name}{layout.REPORT_SUFFIX}."
        runbook.run_report_script(runbook.get_machine(target, None), description, expected, suffixes)
    runbook.add_workstation_step(
        "Diagnose again.",
        Command("diagnose", SPEC, *dict.fromkeys((*site.report_paths, directory)), *_list_declarations(runbook)),
        "The steps to a healthy cluster.",
    )


def _list_declarations(runbook: Runbook) -> list[str]:
    """Return the options by which the operator has declared losses, and offered a snapshot."""
    site = runbook.site
    words = [word for name in sorted(runbook.survey.lost) for word in ("--lost", name)]
    if site.is_passphrase_lost:
        words.append("--lost-passphrase")
    return words if site.snapshot is None else [*words, "--snapshot", str(site.snapshot)]


def _find_open_question(survey: Survey) -> Finding | None:
    """Return a decision that only the operator can make, if there is one."""
    if survey.is_data_disputed:
        names = {member.address: member.name for member in survey.members}
        groups = "; ".join(", ".join(sorted(names.get(item, item) for item in group)) for group in survey.data_groups)
        return Finding(
            "",
            "disputed-data",
            f"These groups of members hold different data, and none is a majority: {groups}. Find out which data is "
            "correct, and run diagnose again with --lost HOST for each other member. Their data is kept on disk.",
        )
    for member in survey.members:
        if not member.target.address and member.report is not None:
            addresses = ", ".join(truncate_list(member.report.machine.addresses)) or "none"
            return Finding(
                member.name,
                "ambiguous-address",
                f"Set the new address of {member.name} in {survey.site.spec}, and run diagnose again. Its machine "
                f"has these addresses: {addresses}.",
            )
    return None


def _describe_unusable_ca(site: Site) -> Finding:
    """Ask for a usable CA. The steps depend on its certificate, which may have been renewed or replaced."""
    return Finding(
        "",
        UNUSABLE_CA,
        f"The steps need the CA, but it cannot be used: {site.ca_problem}. Correct that, and run diagnose again. If "
        "nobody knows the passphrase, add --lost-passphrase."
        + (" If the files are gone for good, name a new CA in pki.ca." if site.cluster.pki.ca_files else ""),
    )


def _describe_total_loss(survey: Survey) -> str:
    text = (
        "No data survives on any host that has reported, and none has a snapshot. If you have a snapshot elsewhere, "
        "run diagnose again with --snapshot FILE. If you can still read an old data disk, attach it to a host and "
        "write a new report there."
    )
    if not any(change.has_receipt for change in survey.site.changes) and len(survey.site.changes) == 1:
        text += f" If the cluster has never run, follow {survey.site.changes[0].name}/{layout.RECORD_MARKDOWN} instead."
    return text
