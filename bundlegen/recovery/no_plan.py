"""The last rung: the evidence, and the steps that save the data before anyone tries something else."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import PurePosixPath

from bundlegen.recovery import findings
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.result import HOST_DIR, Finding, Recovery
from bundlegen.recovery.steps import data_steps
from bundlegen.recovery.steps.runbook import Runbook


def admit_no_plan(diagnosis: Recovery, survey: Survey, reason: str) -> Recovery:
    """Return the diagnosis with the ``reason`` why it has no plan, all evidence, and how to save the data."""
    runbook = Runbook(survey)
    for report in sorted(survey.reports, key=survey.name_machine):
        if report.machine.addresses and (report.data or report.database):
            _save_data(runbook, report)
    quotations = [*findings.list_unexplained_failures(survey), *findings.list_failed_runs(survey)]
    # A quotation also has the host's remedy, so it replaces the finding that has only the text.
    others = (old for old in diagnosis.findings if not any(new.message.startswith(old.message) for new in quotations))
    admission = Finding("", "no-plan", f"diagnose has no plan. {reason}")
    # Without a plan, any warning may name the cause.
    notes = tuple(dict.fromkeys((*diagnosis.notes, *findings.list_warnings(survey))))
    return replace(diagnosis, findings=(*others, *quotations, admission), notes=notes, steps=tuple(runbook.steps))


def _save_data(runbook: Runbook, report: Report) -> None:
    """Add a step that copies a machine's data. Unless etcd serves, it needs neither etcd nor the runtime."""
    site = runbook.site
    name = f"{HOST_DIR}/{site.cluster.name}-{site.now:%Y%m%dT%H%M%SZ}"
    machine = runbook.get_reporting_machine(report)
    description = "Save this machine's data, and copy the file to another machine. It contains all Kubernetes Secrets."
    if report.etcd.has_leader or (report.etcd.is_running and report.is_healthy):
        data_steps.run_verb(runbook, machine, ["snapshot", "--output", f"{name}.db"], description, f"{name}.db exists.")
        return
    directories = [f"{site.cluster.etcd.data_dir}/member"]
    if report.data is not None:
        wal_dir = "" if report.data.is_set_aside else site.cluster.etcd.flags.get("wal-dir", "")
        directories = [report.data.path or directories[0], *filter(None, [wal_dir])]
    elif report.database is not None and report.database.path.endswith("/snap/db"):
        directories = [str(PurePosixPath(report.database.path).parents[1])]
    command = f"(umask 077 && tar -cPf {name}.tar {shlex.join(directories)})"
    runbook.add_host_step(machine, description, command, f"{name}.tar exists.")
