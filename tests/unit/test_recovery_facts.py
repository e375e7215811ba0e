"""A diagnosis decides on facts alone, names the data that is ahead, and starts with what an operator asks first."""

import random
import re

import pytest

from bundlegen.commands.diagnosis_output import convert_to_json, format_recovery
from bundlegen.recovery.inputs.disk_facts import MisplacedPart
from bundlegen.recovery.inputs.etcd_facts import Alarm
from bundlegen.recovery.inputs.verdicts import Check
from bundlegen.recovery.planner import plan_recovery
from bundlegen.recovery.result import KnownLoss, NoLoss, UnknownLoss
from bundlegen.recovery.sentences import HostSentence, merge_sentences
from tests.support.recovery import rehearsal as rehearsal_module
from tests.support.recovery.broken_sites import (
    break_site,
    edit_report,
    edit_reports,
    list_commands,
    list_kinds,
    make_check,
)
from tests.support.recovery.faults import FAULTS
from tests.support.recovery.operator import carry_out

MISLEADING_TEXTS = [
    "lorem ipsum",
    "configuration: etcd keeps crashing: walpb: crc mismatch, no space left on device, permanently removed",
    "No action; it has logged: /opt is mounted with noexec, replaced while etcd is running, add --without-wal",
    "etcd is not responding: verify error; modified since the install: /etc/kubernetes/pki/etcd/ca.crt",
]


def list_decisions(recovery):
    steps = [(step.target, step.command) for step in recovery.steps]
    return recovery.outcome, recovery.strategy, type(recovery.loss), steps, recovery.overview


@pytest.mark.parametrize("fault", [name for name in FAULTS if {"crash", "damaged", "overwritten"} & {*name.split("_")}])
def test_messages_in_a_report_change_no_decision(monkeypatch, fault):
    chance = random.Random(0)

    def garble(value, key=""):
        if isinstance(value, dict):
            return {key: garble(item, key) for key, item in value.items()}
        if isinstance(value, tuple):
            return [*map(garble, value)]
        return chance.choice(MISLEADING_TEXTS) if key in ("text", "hint", "error", "fatalError") else value

    def plan_twice(site, reports, lost):
        garbled = [type(report).model_validate(garble(report.model_dump(by_alias=True))) for report in reports]
        recovery = plan_recovery(site, reports, lost)
        assert list_decisions(plan_recovery(site, garbled, lost)) == list_decisions(recovery)
        return recovery

    monkeypatch.setattr(rehearsal_module, "plan_recovery", plan_twice)
    for others in ((), ("member_stopped db2", "data_deleted db3")):
        break_site(f"{fault} db1", *others).recover()


def find_report(rehearsal, host):
    return next(report for report in rehearsal.reports if report.host == host)


def put_db3_ahead(*, term, applied_index, is_healthy=False):
    """All members have a leader. The others are at term 2 and index 15, and db3 saw them at ``applied_index``."""
    rehearsal = break_site()
    report = find_report(rehearsal, "db3")
    *others, own = (peer.model_copy(update={"applied_index": applied_index}) for peer in report.peers)
    data = report.data.model_copy(update={"term": term, "index": 500, "commit": 500})
    edit_report(rehearsal, "db3", data=data, peers=(*others, own.model_copy(update={"is_healthy": is_healthy})))
    return rehearsal


@pytest.mark.parametrize(("term", "applied_index"), [(1, 0), (2, 20), (3, 20)])
def test_member_that_follows_a_reverted_majority_is_given_up_only_on_request(term, applied_index):
    rehearsal = put_db3_ahead(term=term, applied_index=applied_index)
    recovery = rehearsal.diagnose()
    assert (recovery.steps, recovery.overview.data_at_risk.value) == ((), "yes")
    assert "db3 had reached Raft index 500" in recovery.findings[-1].message
    rehearsal.model.lost.add("db3")
    assert isinstance(rehearsal.diagnose().loss, KnownLoss)


@pytest.mark.parametrize("applied_index", [0, 480, 510])
def test_member_of_a_busy_cluster_that_has_reported_last_is_not_ahead(applied_index):
    recovery = put_db3_ahead(term=2, applied_index=applied_index, is_healthy=True).diagnose()
    assert (recovery.outcome, recovery.notes) == ("healthy", ())


@pytest.mark.parametrize(("member_id", "is_disputed"), [("a1", False), ("0", True)], ids=["listed", "from-metrics"])
def test_member_that_is_unhealthy_because_of_an_alarm_may_lead_the_others_by_a_few_entries(member_id, is_disputed):
    rehearsal = put_db3_ahead(term=2, applied_index=496)
    alarms = (Alarm(type="NOSPACE", member_id=member_id),)
    edit_report(rehearsal, "db3", etcd=find_report(rehearsal, "db3").etcd.model_copy(update={"alarms": alarms}))
    assert ("disputed-data" in list_kinds(rehearsal.diagnose())) == is_disputed


def test_data_that_is_ahead_is_named_without_a_plan():
    rehearsal = put_db3_ahead(term=2, applied_index=20)
    edit_report(rehearsal, "db3", checks=(make_check(name="network", verdict="failed"),))
    rehearsal.reports.remove(find_report(rehearsal, "db2"))
    recovery = rehearsal.diagnose()
    assert (list_kinds(recovery)[-1], recovery.overview.data_at_risk.value) == ("no-plan", "yes")
    assert "db3 had reached Raft index 500" in recovery.notes[0]


def test_misplaced_database_that_is_ahead_of_a_quorum_is_in_the_table_the_question_and_the_claim():
    rehearsal = break_site("all_members_stopped")
    edit_report(rehearsal, "db3", misplaced_database=MisplacedPart(path="/srv/found", index=500))
    recovery = rehearsal.diagnose()
    assert recovery.overview.machines[2].data[1:] == ("database file /srv/found, index 500",)
    assert "/srv/found" in recovery.findings[-1].message
    rehearsal.model.accepts_loss = True
    assert "/srv/found" in rehearsal.diagnose().loss.description


@pytest.mark.parametrize("faults", [(), ("all_members_stopped",)], ids=["serving", "stopped"])
def test_hosts_that_return_after_a_restore_are_uninstalled_only_once_their_writes_are_given_up(faults):
    rehearsal = break_site("majority_switched_off", lost=["db2", "db3"])
    rehearsal.model.commented_out = {"db2", "db3"}
    rehearsal.model.spec = {"db1": "10.0.0.1"}
    assert rehearsal.recover() == "healthy"
    times = rehearsal.reports[-1].model_dump(include={"created_at", "requested_at"})
    returned = (report for report in break_site("member_stopped db1", *faults).reports if report.host != "db1")
    rehearsal.reports += [report.model_copy(update=times | {"peers": ()}) for report in returned]
    recovery = rehearsal.diagnose()
    assert (recovery.steps, recovery.overview.data_at_risk.value) == ((), "yes")
    rehearsal.model.accepts_loss = True
    recovery = rehearsal.diagnose()
    assert (type(recovery.loss), recovery.overview.downtime.value) == (UnknownLoss, "no")
    assert sorted(step.target.name for step in recovery.steps if "uninstall" in step.command) == ["db2", "db3"]


@pytest.mark.parametrize("fault", ["wal_deleted", "member_stopped", "host_replaced_by_blank_machine"])
@pytest.mark.parametrize(("members", "fragile"), [(3, ["db1"]), (3, ["db1", "db3"]), (5, ["db1", "db3"])])
def test_members_that_serve_without_their_files_keep_the_quorum_until_the_others_are_back(fault, members, fragile):
    rehearsal = break_site(f"{fault} db2", members=members)
    for host in fragile:
        edit_report(rehearsal, host, data=None)
    recovery = rehearsal.diagnose()
    saving, *steps = recovery.steps
    assert (saving.command.split()[-1], type(recovery.loss)) == ("snapshot", NoLoss)
    for step in steps:
        carry_out(rehearsal.model, step)
        assert rehearsal.model.list_serving()
    assert rehearsal.model.list_faults() == []
    assert {*fragile} <= {step.target.name for step in steps if " rejoin" in step.command}


@pytest.mark.parametrize(
    ("faults", "lost", "answers"),
    [
        (["member_stopped db2"], [], "yes no no no"),
        (["all_members_stopped"], [], "no no no no"),
        (["majority_lost"], [], "no no unknown no"),
        (["majority_switched_off"], [], "unknown no unknown unknown"),
        (["change_ran_on_some_hosts db2"], [], "yes no no yes"),
        (["all_data_exchanged_for_older_copies"], [], "no no yes no"),
        ([], ["db2", "db3"], "yes yes unknown no"),
    ],
)
def test_output_starts_with_the_four_answers_and_the_machines(faults, lost, answers):
    recovery = break_site(*faults, lost=lost).diagnose()
    lines = list(format_recovery("prod", recovery))
    assert [line.partition(":")[2].split()[0] for line in lines[1:5]] == answers.split()
    assert list(convert_to_json("prod", recovery)["summary"].values()) == answers.split()
    assert lines[7].split()[:2] == ["db1", "10.0.0.1"]


@pytest.mark.parametrize(("faults", "lost"), [(["store_lost"], []), ([], ["db2", "db3"])])
def test_downtime_starts_at_the_printed_step_that_accepts_it(faults, lost):
    rehearsal = break_site(*faults, lost=lost)
    remove_ca_keys(rehearsal)
    summary, *steps = re.split(r"\n\d+\. ", "\n".join(format_recovery("prod", rehearsal.diagnose())))
    first = next(number for number, step in enumerate(steps, start=1) if "--accept-downtime" in step)
    assert f"yes (from step {first})" in summary


def remove_ca_keys(rehearsal):
    for report in rehearsal.reports:
        edit_report(rehearsal, report.host, installed=report.installed.model_copy(update={"has_ca_key": False}))


def test_lost_store_is_reported_with_the_loss_of_the_last_ca_key():
    rehearsal = break_site("store_lost")
    assert "No CA key is left" not in rehearsal.diagnose().findings[0].message
    remove_ca_keys(rehearsal)
    assert "No CA key is left" in rehearsal.diagnose().findings[0].message


def test_fault_on_all_hosts_is_printed_once_and_without_its_consequences():
    rehearsal = break_site("all_members_stopped")
    edit_reports(rehearsal, checks=(make_check(name="swap", verdict="warning", text="on", hint="Run swapoff."),))
    recovery = rehearsal.diagnose()
    text = "\n".join(format_recovery("prod", recovery))
    assert (text.count("check swap on"), text.count("swapoff"), text.count("is down")) == (1, 1, 0)
    assert len(text.split()) < 270
    assert len(convert_to_json("prod", recovery)["findings"]) == 6


def test_build_in_a_plan_prints_no_steps_of_its_own():
    assert "bundlegen renew SPEC --quiet" in list_commands(break_site("certificates_expired").diagnose())


def test_sentences_are_merged_only_if_they_say_the_same_about_hosts():
    parts = [("a", " is down."), ("etcd", " is at index 7."), ("etcd", " is down."), ("10.0.0.9", " is down.")]
    sentences = [*(HostSentence("", host, after) for host, after in parts), "b is down."]
    merged = ["Each of etcd, a is down.", "etcd is at index 7.", "10.0.0.9 is down.", "b is down."]
    assert merge_sentences(sentences, ["etcd", "a", "b"]) == merged


@pytest.mark.parametrize(
    ("text", "hint", "is_merged"),
    [("db2 has 41 MiB", "kill 5", True), ("db2 has 3 MiB", "kill 7", False), ("db2 is read-only", "kill 5", False)],
)
def test_checks_are_merged_if_only_the_numbers_in_their_evidence_differ(text, hint, is_merged):
    rehearsal = break_site()
    for host, facts in {
        "db1": {"text": "db1 has 3 MiB", "hint": "kill 5"},
        "db2": {"text": text, "hint": hint},
    }.items():
        edit_report(rehearsal, host, checks=(make_check(name="backup", verdict="warning", **facts),))
    output = "\n".join(format_recovery("prod", rehearsal.diagnose()))
    assert ("each of db1, db2" in output, "(Details from db1.)" in output) == (is_merged, is_merged)


def test_host_that_cannot_search_its_disks_is_trusted_and_named():
    rehearsal = break_site("data_deleted db1", members=1)
    check = Check(name="tools", verdict="warning", code="missing-find", kind="note", text="find is missing")
    edit_reports(rehearsal, checks=(check,))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, check.text in str(recovery.notes)) == ("no-data", True)


def test_shorter_log_of_a_later_term_is_listed_because_it_has_forked():
    rehearsal = break_site("all_members_stopped")
    data = find_report(rehearsal, "db1").data
    copies = [data.model_copy(update={"path": f"/{term}", "term": term, "index": 9, "commit": 9}) for term in (2, 3)]
    edit_report(rehearsal, "db1", other_data=tuple(copies))
    assert rehearsal.diagnose().overview.machines[0].data[1:] == ("data directory /3, term 3, index 9",)
