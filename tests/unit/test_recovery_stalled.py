"""The diagnosis of members that run, but answer no read, as with a frozen data disk."""

import pytest

from bundlegen.recovery.inputs.etcd_facts import Alarm, EtcdProcess
from bundlegen.recovery.inputs.verdicts import Check
from bundlegen.store.entries import Request
from tests.support.recovery.broken_sites import break_site, edit_report, edit_reports, list_kinds
from tests.support.recovery.faults import FAULTS
from tests.support.recovery.observations import describe_check


def make_check(name, kind="symptom", **facts):
    return Check.model_validate(describe_check(name, kind, text=f"a failure of {name}", **facts))


def break_site_during_change(*faults, members=3):
    """Return a site on which only db2 has run a change that restarts etcd."""
    rehearsal = break_site(members=members)
    model = rehearsal.model
    model.settings += 1
    model.mark_installed(model.machines[1], "db2", model.build(Request()))
    for fault in faults:
        rehearsal.strike(*fault.split())
    rehearsal.collect_reports()
    return rehearsal


def find_step(recovery, host, text):
    steps = enumerate(recovery.steps)
    return next(
        index for index, step in steps if step.target and step.target.name == host and text in str(step.command)
    )


@pytest.mark.parametrize(
    ("faults", "answer", "count"),
    [
        (["member_stalled db3"], "yes", 2),
        (["member_stalled db2", "member_stalled db3"], "no", 0),
        (["member_stalled db3", "member_stopped db2"], "no", 0),
    ],
)
def test_member_with_a_leader_serves_only_if_it_has_answered_a_read(faults, answer, count):
    recovery = break_site(*faults).diagnose()
    assert recovery.overview.serving.value == answer
    assert answer == "no" or recovery.overview.serving.detail.startswith(f"{count} of 3 members")
    assert ("db3", "stalled") in [(item.host, item.kind) for item in recovery.findings if not item.is_consequence]
    assert not any("stop" in str(step.command) for step in recovery.steps)


@pytest.mark.parametrize("members", [3, 5])
def test_healthy_member_restarts_only_after_the_stalled_one_has_answered(members):
    rehearsal = break_site_during_change("member_stalled db3", members=members)
    recovery = rehearsal.diagnose()
    first = next(step for step in recovery.steps if step.target)
    assert (first.target.name, "--lost db3" in first.description) == ("db3", True)
    assert first.description.startswith("First restart etcd")
    assert find_step(recovery, "db3", "get health") < find_step(recovery, "db1", "db1.run")
    assert rehearsal.recover() == "healthy"


@pytest.mark.parametrize("checks", [(), (make_check("diagnosis", "obstacle", code="slow-start"),)])
@pytest.mark.parametrize("host", ["db2", "db3"])
def test_healthy_member_restarts_only_after_a_silent_one_has_answered(host, checks):
    rehearsal = break_site_during_change(f"member_stalled {host}")
    edit_report(rehearsal, host, etcd=EtcdProcess(is_running=True), checks=checks)
    recovery = rehearsal.diagnose()
    assert find_step(recovery, host, "get health") < find_step(recovery, "db1", "db1.run")


def test_member_is_stalled_if_no_host_got_an_answer_although_its_report_has_no_checks():
    rehearsal = break_site_during_change("member_stalled db3")
    edit_report(rehearsal, "db3", checks=())
    recovery = rehearsal.diagnose()
    assert "stalled" in list_kinds(recovery)
    assert find_step(recovery, "db3", "get health") < find_step(recovery, "db1", "db1.run")


def test_stalled_member_that_is_given_up_rejoins():
    recovery = break_site("member_stalled db3", lost=["db3"]).diagnose()
    assert find_step(recovery, "db3", " rejoin") == 0


def test_alarm_does_not_hide_a_member_that_cannot_list_it():
    rehearsal = break_site("database_full db1")
    assert "stalled" not in list_kinds(rehearsal.diagnose())
    etcd = rehearsal.reports[0].etcd.model_copy(update={"alarms": (Alarm(type="NOSPACE", member_id="0"),)})
    edit_report(rehearsal, "db3", etcd=etcd)
    recovery = rehearsal.diagnose()
    assert "stalled" in list_kinds(recovery)
    assert find_step(recovery, "db3", "get health") < find_step(recovery, "db1", "bundlegen-maintain")


def test_members_whose_reads_cannot_be_tried_are_neither_serving_nor_stalled():
    rehearsal = break_site()
    edit_reports(rehearsal, peers=(), checks=(make_check("member"), make_check("files", "repairable")))
    recovery = rehearsal.diagnose()
    assert (recovery.overview.serving.value, "stalled" in list_kinds(recovery)) == ("unknown", False)


@pytest.mark.parametrize(("name", "kind"), [("member", "symptom"), ("alarms", "symptom"), ("backup", "note")])
def test_failed_check_is_a_finding_although_the_steps_deal_with_another_problem(name, kind):
    rehearsal = break_site_during_change()
    edit_report(rehearsal, "db3", checks=(make_check(name, kind),))
    recovery = rehearsal.diagnose()
    (finding,) = (finding for finding in recovery.findings if f"a failure of {name}" in finding.message)
    assert (finding.host, finding.is_consequence) == ("db3", False)
    assert f"a failure of {name}" not in str(recovery.notes)


@pytest.mark.parametrize(
    "members", [3, pytest.param(5, marks=pytest.mark.long("the same faults strike three members daily"))]
)
@pytest.mark.parametrize("host", ["db1", "db2"])
def test_stalled_member_and_any_other_fault_are_recovered(host, members):
    for fault in FAULTS:
        rehearsal = break_site(f"{fault} db2", f"member_stalled {host}", members=members)
        assert rehearsal.recover() == "healthy" or fault == "unknown_crash_in_the_machine", rehearsal.transcript
