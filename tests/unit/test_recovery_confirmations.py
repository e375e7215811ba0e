"""The options with which an operator confirms something. A diagnosis adds one only with its evidence, or as a step."""

from dataclasses import replace

import pytest

from bundlegen.recovery.inputs.site import CaState
from bundlegen.store.entries import Request
from tests.support.recovery.broken_sites import break_site, list_commands
from tests.support.recovery.faults import FAULTS, find
from tests.support.recovery.model import PAST
from tests.support.site_choices import FULL_SITE, PLAIN_SITE

EXPLANATIONS = {
    "--accept-downtime": ("down", "unavailable"),
    "--ignore edits": ("edited by hand",),
    "--ignore history": ("--ignore",),
    "--ignore configuration": ("--ignore",),
}


def run_change(model, request, hosts, **options):
    built = model.build(request, **options)
    for host in hosts:
        model.mark_installed(find(model, host), host, built)
    return built


@pytest.mark.parametrize(
    ("control_planes", "evidence", "is_asked"),
    [(0, "", True), (1, "", True), (1, "report", False), (1, "receipt", False), (1, "receipt and rollback", True)],
)
def test_round_2_follows_evidence_of_round_1_on_the_control_planes_or_a_step(control_planes, evidence, is_asked):
    rehearsal = break_site(choices=PLAIN_SITE._replace(control_planes=control_planes))
    model = rehearsal.model
    first = run_change(model, Request(operation="rotate-ca"), model.host_names if evidence == "report" else model.spec)
    run_change(model, Request(operation="rotate-ca", new=True), ["db1"])
    if evidence.startswith("receipt"):
        model.workstation.import_receipt("cp1", first.change.number)
    rehearsal.reports.clear()
    rehearsal.collect_reports(
        [find(model, host) for host in model.spec] if "rollback" not in evidence and evidence != "report" else None
    )
    steps = rehearsal.diagnose().steps
    confirming = [index for index, step in enumerate(steps) if "--control-planes-ready" in (step.command or "")]
    asking = [index for index, step in enumerate(steps) if step.command is None and first.name in step.description]
    assert (len(confirming), len(asking)) == (2, is_asked)
    assert all(index < confirming[0] for index in asking)


def test_renewed_ca_reaches_a_serving_cluster_without_giving_up_its_quorum():
    rehearsal = break_site(choices=PLAIN_SITE._replace(ca="intermediate"))
    run_change(rehearsal.model, Request(operation="rotate-ca"), ["db1"], renews_ca=True)
    rehearsal.collect_reports()
    assert list_commands(rehearsal.diagnose())[:2] == ["sh db2.run", "sh db3.run"]
    assert (rehearsal.recover(), rehearsal.model.ca_state) == ("healthy", CaState.VALID)


def test_expired_member_gets_the_new_renewal_without_a_stop_although_it_has_missed_an_expired_one():
    rehearsal = break_site()
    model = rehearsal.model
    pending = run_change(model, Request(operation="renew"), ["db1", "db3"])
    machine = find(model, "db2")
    machine.installed = replace(machine.installed, expiry={"db2": PAST})
    pending.expiry["db2"] = PAST
    rehearsal.collect_reports()
    recovery = rehearsal.diagnose()
    assert [step.run.file.parent.name for step in recovery.steps if step.run] == ["3-renew"]
    assert [command for command in list_commands(recovery) if " stop " in command] == []
    assert rehearsal.recover() == "healthy"


@pytest.mark.parametrize("choices", [PLAIN_SITE._replace(members=2), FULL_SITE], ids=["two members", "full"])
def test_step_that_waives_a_check_says_so(choices):
    steps = [
        step
        for fault in FAULTS
        for step in break_site(f"{fault} db2", members=choices.members, choices=choices).diagnose().steps
    ]
    waivers = [(option, step) for step in steps for option in EXPLANATIONS if option in (step.command or "")]
    assert len(waivers) > 5
    assert [
        step for option, step in waivers if not any(word in step.description for word in EXPLANATIONS[option])
    ] == []
