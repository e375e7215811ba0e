"""The remedy for a downgrade of etcd that is enabled. :mod:`bundlegen.procedure.way_back` describes its effects.

A downgrade ends only while every member answers, and until then no member can join and no upgrade can run. So every
repair cancels it first, which loses no writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bundlegen.procedure.way_back import CANCEL_COMMAND
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.result import Finding
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.system.prose import mark_command


def list_findings(survey: Survey) -> Iterator[Finding]:
    """Yield a finding if a downgrade is enabled."""
    if witness := _find_witness(survey):
        message = (
            f"{survey.name_machine(witness)} reports that a downgrade of etcd is enabled. It cannot end while a "
            "member is down. Until it ends, etcd admits no new member."
        )
        yield Finding("", "downgrade", message)


def ask_about_rollback(survey: Survey, problems: Sequence[Finding]) -> Finding | None:
    """Return a question if the rollback of an upgrade is merely unfinished, so that a repair would work against it."""
    witness, upgrade = _find_witness(survey), _find_minor_upgrade(survey)
    if not (witness and upgrade) or any(finding.kind not in ("downgrade", "missed-change") for finding in problems):
        return None
    return Finding(
        "",
        "unfinished-downgrade",
        f"All members serve, so you can choose. To go back, continue the rollback plan of {upgrade}. To keep the new "
        f"version, run this on {survey.name_machine(witness)}, and diagnose again with new reports: "
        + mark_command(f"sudo {CANCEL_COMMAND}"),
    )


def cancel_downgrade(runbook: Runbook) -> None:
    """Add the step that cancels the downgrade, if one is enabled."""
    if witness := _find_witness(runbook.survey):
        machine = runbook.get_reporting_machine(witness)
        description = "Cancel the downgrade, so that etcd admits members again."
        runbook.add_host_step(machine, description, CANCEL_COMMAND, "Exit status 0.")
        runbook.mark_changed(machine)


def list_notes(survey: Survey, problems: Sequence[Finding]) -> Iterator[str]:
    """Yield how to resume the rollback that a repair may interrupt."""
    upgrade = _find_minor_upgrade(survey)
    # The reports cannot tell a host that was rolled back from one that has yet to be upgraded.
    if upgrade and (_find_witness(survey) or any(finding.kind == "missed-change" for finding in problems)):
        yield (
            f"The steps keep the new version of etcd. To go back, follow the rollback plan of {upgrade} from its start "
            "afterward. If they replace a host, first read: bundlegen help operations/roll-back-an-upgrade"
        )


def _find_witness(survey: Survey) -> Report | None:
    """Return the newest report that shows a downgrade. Only etcd 3.6 and later report one, or can cancel it."""
    return next((report for report in survey.serving_reports if report.find_problem("cluster-version")), None)


def _find_minor_upgrade(survey: Survey) -> str:
    """Return the name of the current change if it has raised etcd's minor version, or else an empty string."""
    *earlier, current = survey.timeline.started
    if current.operation != "upgrade" or not earlier:
        return ""
    return current.name if earlier[-1].details.etcd_version < current.details.etcd_version else ""
