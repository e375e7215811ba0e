"""The options with which an operator confirms a round of a CA rotation. A step has one only with its evidence."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.steps import certificates
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import OperatorStep
from bundlegen.system.text import truncate_list


def list_rotation_options(runbook: Runbook, machine: Machine, change: Change) -> list[str]:
    """Return the options for a member's bundle of ``change``. Call :func:`confirm_control_planes` first."""
    if change.ca_round == "2":
        return ["--control-planes-ready"]
    return ["--accept-downtime"] if needs_downtime(runbook, machine, change) else []


def needs_downtime(runbook: Runbook, machine: Machine, change: Change) -> bool:
    """Return whether a member can get the CA of ``change`` only if its host does not protect the quorum."""
    if change.ca_round != "renewal":
        return change.ca_round == "now"
    # The members trust each other throughout a renewal, so a cluster that serves can restart one at a time.
    survey = runbook.survey
    return certificates.has_expired(runbook, machine) or not survey.has_quorum(survey.serving_members)


def confirm_control_planes(runbook: Runbook, machine: Machine, change: Change) -> None:
    """Add the step that must precede a bundle that gives a member round 2, unless receipts or reports replace it."""
    included = (missed for missed in runbook.list_missed_changes(machine) if missed.number <= change.number)
    second = next((missed for missed in included if missed.ca_round == "2"), None)
    if second is None:
        return
    first = next(item for item in reversed(runbook.changes) if item.number < second.number and item.ca_round == "1")
    # A control plane that was deleted from the specification during the rotation may still run.
    rotation = (entry for entry in runbook.site.history.changes if first.number <= entry.number <= second.number)
    hosts = sorted({host for entry in rotation for host in entry.control_planes})
    unproven = [host for host in hosts if not _has_reached(runbook, host, first)]
    if hosts and not unproven:
        return
    subject = ", ".join(truncate_list(unproven)) or "every API server and other client of etcd"
    step = OperatorStep(
        place="control-planes",
        description=(
            f"Make sure that {first.name} is complete for {subject}, because no receipt or report shows that. The next "
            f"steps install {second.name}, which cuts off every client that has no certificate from the new CA. "
            f"Follow {runbook.site.output / first.name / layout.RECORD_MARKDOWN}."
        ),
        command=None,
        expected="Every API server has its client certificate from the new CA.",
    )
    if step not in runbook.steps:
        runbook.steps.append(step)


def _has_reached(runbook: Runbook, host: str, change: Change) -> bool:
    """Return whether a host has ``change`` or a later one. Its report decides, because it may have rolled back."""
    report = runbook.survey.assignment.by_host.get(host)
    if report is not None:
        return runbook.get_reporting_machine(report).change_number >= change.number
    return any(host in later.confirmed_hosts for later in runbook.changes if later.number >= change.number)
