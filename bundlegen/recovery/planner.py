"""The choice of the least destructive way to a healthy cluster.

The rungs are always the same: the host's own remedy, its bundle, new data from its peers, a restore from the best data
that is left, and no plan. A rung that has failed on a host is not tried again unless something else has changed.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from bundlegen.recovery import downgrade, findings
from bundlegen.recovery.assessment import moving_in, report_selection
from bundlegen.recovery.assessment.cluster_state import Survey, survey_cluster
from bundlegen.recovery.data import claims, consent, rivals, sources
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Site
from bundlegen.recovery.no_plan import admit_no_plan
from bundlegen.recovery.overview import summarize_recovery
from bundlegen.recovery.result import Finding, Loss, NoPlanError, Recovery, SetAsideFile, Strategy
from bundlegen.recovery.steps import (
    certificates,
    completion,
    firewalls,
    host_steps,
    misplaced,
    prerequisites,
    repair,
    restore,
    secrets,
)
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.system.text import truncate_list

UNUSABLE_CA: Final = "unusable-ca"
"""The kind of the finding that withholds the steps until the CA can be read."""


def plan_recovery(site: Site, reports: Sequence[Report], lost: Collection[str]) -> Recovery:
    """Return what is wrong with the cluster, and the steps that make it healthy.

    Args:
        site: The specification, the store and the output directory.
        reports: The reports of any machines and any age, in any order.
        lost: The hosts whose machine or data the operator has given up.
    """
    survey = survey_cluster(site, reports, lost)
    recovery = _choose_remedy(survey)
    if recovery.loss is None and not any(finding.kind == "disputed-data" for finding in recovery.findings):
        # Neither a claim nor a question names the data that is ahead.
        baseline = rivals.list_baseline(survey)
        leads = [rivals.describe_lead(survey, copy, baseline) for copy in rivals.list_newer_copies(survey, baseline)]
        recovery = replace(recovery, notes=(*leads, *recovery.notes), has_warnings=recovery.has_warnings or bool(leads))
    messages = {finding.message for finding in recovery.findings if not finding.is_consequence}
    notes = tuple(note for note in dict.fromkeys(recovery.notes) if note not in messages)
    return replace(recovery, notes=notes, overview=summarize_recovery(survey, recovery))


def _choose_remedy(survey: Survey) -> Recovery:
    site, runbook = survey.site, Runbook(survey)
    problems = (*findings.list_findings(runbook), *downgrade.list_findings(survey))
    dates = [report_selection.date_report(report, site.now) for report in survey.reports]
    diagnosis = Recovery(
        outcome="needs-input",
        findings=findings.add_failed_checks(survey, problems),
        notes=tuple(findings.list_notes(survey)),
        as_of=None if None in dates else min(filter(None, dates), default=None),
        unused_files=tuple(SetAsideFile(item.report.file, item.reason) for item in survey.set_aside),
    )
    if move := moving_in.find_unfinished_move(survey):
        return replace(diagnosis, findings=(move,))
    if problems and (targets := moving_in.list_unreported_control_planes(survey)):
        return _ask(diagnosis, runbook, prerequisites.request_reports(runbook, targets))
    if questions := prerequisites.inquire(runbook, has_problems=bool(problems)):
        return _ask(diagnosis, runbook, questions)
    if not problems:
        if not any(findings.list_unexplained_failures(survey)):
            return _conclude_health(diagnosis, runbook)
        return admit_no_plan(diagnosis, survey, _describe_missing_remedy(survey))
    startable = [member for member in survey.members if member.is_startable] + repair.list_fragile_members(survey)
    try:
        for member in startable:
            repair.require_no_withdrawn_change(survey, member)
        is_repairable = not (survey.is_earlier_cluster or survey.is_split_by_peer_urls)
        if is_repairable and (targets := misplaced.offer_own_data(runbook)):
            return _ask(diagnosis, runbook, prerequisites.request_reports(runbook, targets))
        if is_repairable and survey.has_quorum(startable):
            return _plan_repair(diagnosis, runbook)
        return _plan_restore(diagnosis, Runbook(survey, is_restore=True))
    except NoPlanError as error:
        return admit_no_plan(diagnosis, survey, str(error))


def _describe_missing_remedy(survey: Survey) -> str:
    """Admit that no rule applies. An edit may be intended, so only the operator can decide to undo it."""
    text = "It knows no remedy for these findings. Follow the advice of the hosts."
    if any(report.has_failed("container", "kubelet") for report in survey.reports):
        text += " If kubelet or etcd was only starting, wait a minute and write new reports first."
    if edited := [name for name, report in survey.assignment.by_host.items() if report.edited_files]:
        text += (
            f" The files that were edited on {', '.join(truncate_list(edited))} may be the cause. Each host's bundle "
            "shows the edits, and undoes them with --ignore edits."
        )
    return text


def _conclude_health(diagnosis: Recovery, runbook: Runbook) -> Recovery:
    warnings = tuple(findings.list_warnings(runbook.survey))
    has_warnings = bool(warnings) or any(machine.api_server is None for machine in runbook.control_planes)
    has_warnings |= bool(runbook.site.output_conflict) or any(report.other_data for report in runbook.survey.reports)
    notes = tuple(dict.fromkeys((*diagnosis.notes, *warnings)))
    return replace(diagnosis, outcome="healthy", notes=notes, has_warnings=has_warnings)


def _ask(diagnosis: Recovery, runbook: Runbook, questions: prerequisites.Inquiry) -> Recovery:
    if questions.question and questions.question.kind == "disputed-data":
        questions = prerequisites.request_comparable_reports(runbook) or questions
    return replace(
        diagnosis,
        findings=(*diagnosis.findings, *filter(None, [questions.question])),
        steps=tuple(runbook.steps),
        missing_reports=tuple(target.name for target in questions.targets),
    )


def _plan_repair(diagnosis: Recovery, runbook: Runbook) -> Recovery:
    survey = runbook.survey
    if question := consent.ask_before_repair(survey) or downgrade.ask_about_rollback(survey, diagnosis.findings):
        return _ask(diagnosis, runbook, prerequisites.Inquiry(question=question))
    downgrade.cancel_downgrade(runbook)
    diagnosis = replace(diagnosis, notes=(*diagnosis.notes, *downgrade.list_notes(survey, diagnosis.findings)))
    _prepare_site(runbook, survey.lost)
    fragile = repair.list_fragile_members(survey)
    repair.repair_cluster(runbook, fragile)
    host_steps.postpone_new_machines(runbook)
    if len(runbook.steps) == 1:
        # That is the final check, which would lead to the same diagnosis forever.
        raise NoPlanError(_describe_missing_remedy(survey))
    strategy: Strategy = "replace" if repair.list_members_to_recreate(survey.members) else "repair"
    return _conclude(diagnosis, runbook, strategy, claims.assess_repair(survey, fragile))


def _plan_restore(diagnosis: Recovery, runbook: Runbook) -> Recovery:
    survey = runbook.survey
    _require_outage(survey)
    if survey.site.snapshot is None and (targets := misplaced.return_misplaced_data(runbook)):
        return _ask(diagnosis, runbook, prerequisites.request_reports(runbook, targets))
    source = sources.choose_source(survey)
    if source and (question := consent.ask_before_restore(survey, source)):
        return _ask(diagnosis, runbook, prerequisites.Inquiry(question=question))
    if (source or survey.members_running_from_memory) and (questions := prerequisites.settle_data(runbook)):
        return _ask(diagnosis, runbook, questions)
    if source is None:
        if holders := [report for report in survey.reports if report.data or report.database or report.other_data]:
            raise NoPlanError(
                f"No quorum can start, and the data on {', '.join(sorted(map(survey.name_machine, holders)))} is "
                "unusable, foreign or given up. If you have a snapshot, run diagnose again with --snapshot FILE."
            )
        return replace(diagnosis, outcome="no-data", loss=claims.assess_total_loss(survey))
    _prepare_site(runbook, [host.name for host in survey.site.cluster.all_hosts if host.name in survey.lost])
    restore.restore_cluster(runbook, source)
    diagnosis = replace(diagnosis, notes=(*diagnosis.notes, *findings.list_unconfirmed_hosts(survey)))
    return _conclude(diagnosis, runbook, "restore", claims.assess_restore(survey, source))


def _require_outage(survey: Survey) -> None:
    """Raise NoPlanError if a restore would take down a quorum that serves, and that the operator has not given up."""
    serving = [
        member
        for member in survey.members_with_leader
        if member.name not in survey.lost and not (member.report and member.report.has_outdated_wal)
        if member not in survey.members_serving_from_memory
    ]
    if not survey.has_quorum(serving):
        return
    names = ", ".join(member.name for member in serving)
    options = " ".join(f"--lost {member.name}" for member in survey.members if not member.is_startable)
    cause = (
        "it is the cluster from before the latest restore. Each of the two may have writes that the other lacks, and "
        "etcd cannot merge them, so first save the data. To give up the writes of the serving cluster, follow the "
        "change record of that restore on each host that lacks it. To give up those of the restored cluster, roll it "
        "back on each host that has it, and withdraw it."
        if survey.is_earlier_cluster
        else "too few members have data that can be trusted. To give up the data of the others and restore the "
        f"cluster, run diagnose again with: {options}"
    )
    raise NoPlanError(f"The cluster is serving on {names}, so no step stops it. However, {cause}")


def _prepare_site(runbook: Runbook, lost: Collection[str]) -> None:
    for machine in runbook.machines:
        if machine.target.name in lost:
            host_steps.provide_machine(runbook, machine)
    if runbook.survey.timeline.needs_adoption:
        certificates.rebuild_store(runbook)


def _conclude(diagnosis: Recovery, runbook: Runbook, strategy: Strategy, loss: Loss) -> Recovery:
    site = runbook.site
    if runbook.plans and site.ca_problem and not site.is_passphrase_lost:
        return replace(diagnosis, findings=(*diagnosis.findings, _describe_unusable_ca(site)))
    firewalls.mention_firewalls(runbook)
    secrets.add_secret_steps(runbook)
    completion.complete_recovery(runbook)
    return replace(
        diagnosis,
        outcome="recoverable",
        strategy=strategy,
        steps=tuple(runbook.steps),
        loss=loss,
        given_up=tuple(findings.list_given_up_data(runbook)),
        notes=(*diagnosis.notes, *findings.list_side_notes(runbook.survey), *certificates.list_lapses(runbook)),
    )


def _describe_unusable_ca(site: Site) -> Finding:
    """Ask for a usable CA. The steps depend on its certificate, which may have been renewed or replaced."""
    return Finding(
        "",
        UNUSABLE_CA,
        f"The steps need the CA, but it cannot be used: {site.ca_problem}. Correct that, and run diagnose again. If "
        "nobody knows the passphrase, add --lost-passphrase."
        + (" If the files are gone for good, name a new CA in pki.ca." if site.cluster.pki.ca_files else ""),
    )
