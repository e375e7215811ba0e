"""Sites of the model with faults or edited reports, and the parts of their diagnoses that tests look at."""

import re
import zlib

from bundlegen.recovery.inputs.verdicts import Check, FailedRun
from bundlegen.system.resources import read_template
from tests.support.recovery.model import Model
from tests.support.recovery.rehearsal import Rehearsal
from tests.support.site_choices import PLAIN_SITE

_KINDS = dict(re.findall(r"\['([a-z-]+)'\]=([a-z]+)", read_template("shared/core/problems.sh")))
_KINDS |= dict.fromkeys(("leftovers", "source", "swap", "tools"), "obstacle")  # Advisory checks in CHECK_TABLE.


def break_site(*faults, members=3, choices=PLAIN_SITE, lost=()):
    """Apply faults such as ``wal_damaged db2``, or ``report`` to leave reports behind. Then report everywhere."""
    rehearsal = Rehearsal(Model(choices._replace(members=members)))
    for fault in faults:
        if fault == "report":
            rehearsal.collect_reports()
        else:
            rehearsal.strike(*fault.split())
    rehearsal.model.lost.update(lost)
    rehearsal.collect_reports()
    return rehearsal


def list_commands(recovery):
    return [step.command for step in list_repair_steps(recovery) if step.command]


def list_repair_steps(recovery):
    """Return the steps without those that bring the receipts to the store, and back it up."""
    ends = ("bundlegen reconcile ", "bundlegen backup ")
    return [
        step for step in recovery.steps if step.purpose != "pack-receipts" and not (step.command or "").startswith(ends)
    ]


def list_kinds(recovery):
    return [finding.kind for finding in recovery.findings]


def find_saving_step(recovery):
    (step,) = (step for step in recovery.steps if step.fetch and step.fetch[0].destination.suffix == ".db")
    return step


def edit_reports(rehearsal, **changes):
    rehearsal.reports = [report.model_copy(update=changes) for report in rehearsal.reports]


def edit_report(rehearsal, host, **changes):
    reports = rehearsal.reports
    rehearsal.reports = [report.model_copy(update=changes) if report.host == host else report for report in reports]


def make_check(*, name, code="", edited_paths=(), **facts):
    """Return a verdict with the defaults that a host applies: the check's name as its code, and that code's kind."""
    code = code or name
    facts = {"kind": _KINDS.get(code, "note"), "paths": edited_paths} | facts
    return Check(name=name, code=code, edited_paths=edited_paths, **facts)


def make_failed_run(*, error="", hint="", **facts):
    return FailedRun(error=error, error_id=f"{zlib.crc32(error.encode()):x}", hint=hint, has_remedy=bool(hint), **facts)
