"""The answers to an operator's first questions, and the state of each machine."""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition
from bundlegen.recovery.data import rivals
from bundlegen.recovery.inputs.copies import DataCopy, Form
from bundlegen.recovery.result import Answer, KnownLoss, MachineRow, NoLoss, Overview, Recovery
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import OperatorStep


def summarize_recovery(survey: Survey, recovery: Recovery) -> Overview:
    """Return the facts with which the output starts."""
    serving, rows = _judge_service(survey), tuple(_list_machines(survey))
    downtime, step = _judge_downtime(survey, recovery, serving)
    return Overview(serving, downtime, _judge_risk(survey, recovery), _judge_changes(survey, recovery), rows, step)


def _judge_service(survey: Survey) -> Answer:
    count = f"{len(survey.serving_members)} of {len(survey.members)} members"
    unknown = [member for member in survey.members if member.condition is Condition.UNKNOWN]
    if survey.has_quorum(survey.serving_members):
        has_alarm = any(report.etcd.alarms for report in survey.serving_reports)
        return Answer("yes", f"{count} have answered a read{', but an alarm blocks writes' if has_alarm else ''}")
    if unknown and not survey.reports and survey.has_quorum(unknown):
        return Answer("unknown", "there is no report yet")
    is_seen = any(peer.is_healthy for report in survey.reports for peer in report.peers)
    candidates = [member for member in survey.members_with_leader if member not in survey.stalled_members]
    if is_seen or survey.serving_reports or survey.has_quorum([*unknown, *candidates]):
        return Answer("unknown", f"{count} have answered a read")
    if survey.has_quorum(survey.members_with_leader):
        return Answer("no", f"{count} have answered a read")
    return Answer("no", "no quorum")


def _judge_downtime(survey: Survey, recovery: Recovery, serving: Answer) -> tuple[Answer, OperatorStep | None]:
    """Return whether the steps stop the cluster, and the first one that does."""
    if serving.value == "no":
        return Answer("no", "already down"), None
    targets = [member.target for member in survey.members_with_leader]
    steps = [step for step in recovery.steps if step.target in targets]
    # A host gives up the quorum only with this option.
    if stopping := [step for step in steps if "--accept-downtime" in (step.command or "").split()]:
        return Answer("yes"), stopping[0]
    runs_bundle = any(step.copy for step in steps) and recovery.outcome == "recoverable"
    if runs_bundle and len(survey.voters) < 3:
        return Answer("unknown", "it pauses if a step restarts a member"), None
    return Answer("no", "" if recovery.steps else "there are no steps"), None


def _judge_risk(survey: Survey, recovery: Recovery) -> Answer:
    if recovery.loss and not isinstance(recovery.loss, NoLoss):
        return Answer("yes" if isinstance(recovery.loss, KnownLoss) else "unknown", "see what would be lost")
    if fragile := [member.name for member in survey.members_running_from_memory]:
        return Answer("yes", f"do not restart {', '.join(fragile)}, whose data files were deleted or replaced")
    if recovery.loss:
        return Answer("no")
    if holders := sorted({survey.name_machine(copy.report) for copy in rivals.list_endangered_copies(survey)}):
        return Answer("yes", f"data on {', '.join(holders)} may have writes that the cluster lacks")
    return Answer("no") if recovery.outcome == "healthy" else Answer("unknown", "keep every disk and snapshot")


def _judge_changes(survey: Survey, recovery: Recovery) -> Answer:
    runbook = Runbook(survey)
    hosts_by_change: dict[str, list[str]] = {}
    for machine in runbook.machines:
        if report := machine.report:
            missed = [change.name for change in runbook.list_missed_changes(machine) if report.installed]
            for name in {*missed, report.interrupted_change, "the rejoin" if report.is_rejoining else ""} - {""}:
                hosts_by_change.setdefault(name, []).append(machine.target.name)
    parts = [f"{name} is not complete on {', '.join(hosts)}" for name, hosts in sorted(hosts_by_change.items())]
    unfinished = (
        finding for finding in recovery.findings if finding.kind in ("move-in", "joining", "new", "former-member")
    )
    if parts or any(unfinished):
        return Answer("yes", "; ".join(parts))
    has_all_reports = all(machine.report or machine.target.name in survey.lost for machine in runbook.machines)
    return Answer("no" if has_all_reports and not survey.timeline.needs_adoption else "unknown")


def _list_machines(survey: Survey) -> Iterator[MachineRow]:
    machines = [(member.target, member.report, member.state) for member in survey.members]
    machines += [(item, survey.assignment.by_host.get(item.name), "control-plane") for item in survey.control_planes]
    others = [report for report in survey.reports if not any(report is other for _, other, _ in machines)]
    machines += [
        (survey.find_target(report), report, "no-member") for report in sorted(others, key=survey.name_machine)
    ]
    notable = rivals.list_notable_copies(survey)
    for target, report, state in machines:
        if report is None:
            yield MachineRow(target, "lost" if target.name in survey.lost else "unreported")
            continue
        copies = tuple(_describe_copy(survey, copy) for copy in notable if copy.report is report)
        change = report.installed.change if report.installed else ""
        is_failing = state in ("serving", "stalled", "control-plane") and report.has_failed("member", "api-server")
        yield MachineRow(target, "failing" if is_failing else state, change, copies)


def _describe_copy(survey: Survey, copy: DataCopy) -> str:
    facts = {
        f"{copy.form.value} {copy.path}".strip(): copy.form is not Form.DATA_DIR or copy.is_set_aside,
        f"cluster {copy.cluster_id}": copy.cluster_id not in ("", survey.cluster_id),
        f"term {copy.term}": copy.term,
        f"index {copy.index:,}": copy.index,
        f"revision {copy.revisions.start:,}": copy.revisions and not copy.term,
        "unusable": not copy.is_usable,
    }
    return ", ".join(text for text, is_known in facts.items() if is_known) or "position unknown"
