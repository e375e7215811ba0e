"""Decisions of the recovery planner that the random faults tolerate either way, but that users rely on."""

from dataclasses import replace
from datetime import timedelta

import pytest

from bundlegen.recovery.inputs.etcd_facts import Alarm, EtcdProcess, ListedMember
from bundlegen.recovery.planner import plan_recovery
from bundlegen.recovery.result import KnownLoss, NoLoss, UnknownLoss
from tests.support.recovery.broken_sites import (
    break_site,
    edit_report,
    edit_reports,
    find_saving_step,
    list_commands,
    list_kinds,
    list_repair_steps,
    make_check,
    make_failed_run,
)
from tests.support.recovery.model import Entry
from tests.support.recovery.observations import describe_site
from tests.support.recovery.operator import StepError, carry_out
from tests.support.site_choices import FULL_SITE, PLAIN_SITE

START = "systemctl enable --now kubelet"


def test_restore_prefers_a_later_term_to_a_longer_log():
    rehearsal = break_site("leader_stopped_with_unacknowledged_writes db1", "all_hosts_at_new_addresses")
    recovery = rehearsal.diagnose()
    assert isinstance(recovery.loss, NoLoss)
    assert find_saving_step(recovery).target.name != "db1"


@pytest.mark.parametrize(
    ("members", "gone", "strategy", "claim"),
    [
        (2, 1, "restore", NoLoss),
        (3, 1, "replace", NoLoss),
        (3, 2, "restore", UnknownLoss),
        (4, 1, "replace", NoLoss),
        (4, 2, "restore", NoLoss),
        (4, 3, "restore", UnknownLoss),
        (5, 2, "replace", NoLoss),
        (5, 3, "restore", UnknownLoss),
    ],
)
def test_strategy_and_claim_follow_from_the_size_of_the_majority(members, gone, strategy, claim):
    faults = [f"host_replaced_by_blank_machine db{number + 1}" for number in range(gone)]
    recovery = break_site(*faults, members=members).diagnose()
    assert (recovery.strategy, type(recovery.loss)) == (strategy, claim)


@pytest.mark.parametrize(("members", "diverged"), [(2, ["db2"]), (4, ["db1", "db2"])])
def test_even_split_of_the_data_is_left_to_the_operator(members, diverged):
    rehearsal = break_site(members=members)
    for machine in rehearsal.model.machines:
        machine.data.is_diverged = machine.host in diverged
    rehearsal.collect_reports()
    recovery = rehearsal.diagnose()
    assert (list_kinds(recovery)[-1], recovery.steps) == ("disputed-data", ())


def test_tie_between_two_unknown_clusters_is_left_to_the_operator():
    rehearsal = break_site("all_members_stopped", "store_lost", members=2)
    machine = rehearsal.model.machines[1]
    rehearsal.model.give_data(machine, replace(machine.data, cluster_id="abc"))
    rehearsal.collect_reports()
    assert list_kinds(rehearsal.diagnose())[-1] == "disputed-data"


def test_newest_intact_snapshot_is_restored_whatever_its_name():
    taken = ["snapshot_taken db2", "snapshot_taken db1", "snapshot_taken_and_damaged db1"]
    rehearsal = break_site(*taken, "data_deleted db1", "data_deleted db2", members=2)
    recovery = rehearsal.diagnose()
    expected = next(iter(rehearsal.model.machines[0].snapshots))
    assert find_saving_step(recovery).command.startswith(f"install -m 600 {expected} ")
    assert isinstance(recovery.loss, KnownLoss)


def test_snapshot_is_preferred_to_a_member_that_was_down_before_it_was_taken():
    faults = ["member_stopped db1", "member_cut_off db1", "snapshot_taken db2", "data_deleted db2", "data_deleted db3"]
    rehearsal = break_site(*faults)
    rehearsal.model.machines[0].data.written_at -= timedelta(days=7)
    rehearsal.collect_reports()
    assert find_saving_step(rehearsal.diagnose()).target.name == "db2"


def test_reverted_majority_is_a_question_and_then_a_named_loss():
    rehearsal = break_site("majority_reverted_while_stopped")
    rehearsal.model.machines[0].data.commit += 1000
    rehearsal.model.machines[0].data.log *= 100
    rehearsal.collect_reports()
    recovery = rehearsal.diagnose()
    assert (list_kinds(recovery)[-1], recovery.steps) == ("disputed-data", ())

    rehearsal.model.lost.add("db1")
    recovery = rehearsal.diagnose()
    assert isinstance(recovery.loss, KnownLoss)
    assert "db1 had reached Raft index 1,200" in recovery.loss.description
    assert [item.target.name for item in recovery.given_up] == ["db1"]
    assert "rejoin --accept-loss" in list_commands(recovery)[0]


def test_reverted_majority_never_starts_next_to_a_member_that_is_ahead():
    rehearsal = break_site("majority_reverted_while_stopped", members=5)
    for machine in rehearsal.model.machines[:2]:
        machine.data.commit += 1000
        machine.data.log *= 100
    rehearsal.collect_reports()
    assert "again with --lost db1 --lost db2." in rehearsal.diagnose().findings[-1].message
    rehearsal.model.lost.add("db1")
    assert "again with --lost db2." in rehearsal.diagnose().findings[-1].message


def test_report_that_was_set_aside_still_proves_a_loss():
    faults = ["member_stopped db1", "report", "host_switched_off db2", "host_switched_off db3"]
    recovery = break_site(*faults, lost=["db2", "db3"]).diagnose()
    assert len(recovery.unused_files) == 3
    assert isinstance(recovery.loss, KnownLoss)


@pytest.mark.parametrize(("fault", "is_offered"), [("wal_damaged", True), ("database_damaged", False)])
def test_loss_counts_every_entry_of_a_damaged_member_and_only_its_intact_database_is_offered(fault, is_offered):
    rehearsal = break_site("member_stopped db3", "data_deleted db1", f"{fault} db2")
    _, damaged, behind = (machine.data for machine in rehearsal.model.machines)
    damaged.commit -= 1
    rehearsal.collect_reports()
    # Without the position of the database, as in a report of 0.5, only the operator can choose it.
    edit_report(rehearsal, "db2", database=None, failed_runs=(make_failed_run(verb="snapshot-onto", exit_code=14),))
    loss = rehearsal.diagnose().loss
    assert f"these {len(damaged.log) - len(behind.log)} entries" in loss.description
    assert ("--without-wal" in str(loss.basis)) == is_offered


def test_claim_that_nothing_is_lost_states_its_evidence_and_its_assumption():
    evidence, assumption = break_site("host_switched_off db3", lost=["db3"]).diagnose().loss.basis
    assert "db1, db2 (2 of 3 members)" in evidence
    assert "reverted" in assumption


@pytest.mark.parametrize("has_rounds", [True, False], ids=["report.run", "0.5"])
def test_report_from_before_a_restore_does_not_outvote_the_restored_members(has_rounds):
    faults = ["report", "cluster_restored", "host_switched_off db3", "member_stopped db2"]
    rehearsal = break_site(*faults)
    if not has_rounds:
        rehearsal.reports = [report for report in rehearsal.reports[:3] if report.host == "db3"] + rehearsal.reports[3:]
        edit_reports(rehearsal, requested_at=None, created_at=rehearsal.model.now)
    recovery = rehearsal.diagnose()
    assert "db3" in recovery.missing_reports
    assert any("10.0.0.3" in file.name for file in recovery.unused_files)


@pytest.mark.parametrize("clock", ["clock_far_ahead db3", "clock_hours_behind db1"])
def test_earlier_report_does_not_hide_a_failure_whatever_the_clocks_say(clock):
    recovery = break_site(clock, "report", "host_switched_off db3").diagnose()
    assert recovery.outcome == "needs-input"
    assert "db3" in recovery.missing_reports


def test_report_of_another_site_with_the_same_name_is_set_aside():
    rehearsal = break_site()
    report = rehearsal.reports[0]
    installed = report.installed.model_copy(update={"ca_fingerprint": "ff", "change": "9-renew"})
    data = report.data.model_copy(update={"cluster_id": "ff"})
    foreign = report.model_copy(update={"installed": installed, "data": data, "file": "staging.txt"})
    rehearsal.reports.append(foreign.model_copy(update={"requested_at": rehearsal.model.now}))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, [file.name for file in recovery.unused_files]) == ("healthy", ["staging.txt"])


def test_healthy_is_as_of_the_oldest_report():
    rehearsal = break_site()
    rehearsal.model.now += timedelta(days=9)
    assert rehearsal.diagnose().as_of == min(report.created_at for report in rehearsal.reports)


@pytest.mark.parametrize(
    "fault",
    ["wal_damaged", "wal_deleted", "data_deleted", "data_diverged", "unknown_crash_in_the_data", "rejoin_interrupted"],
)
def test_broken_member_rejoins_with_one_command_and_no_file(fault):
    rehearsal = break_site(f"{fault} db2", choices=FULL_SITE)
    rehearsal.model.accepts_loss = fault == "data_diverged"
    rejoin, check = rehearsal.diagnose().steps
    assert (rejoin.target.name, rejoin.copy) == ("db2", ())
    assert rejoin.command.startswith("/usr/local/sbin/bundlegen-apply rejoin --expect-data ")
    assert "bundlegen-health" in check.command


def test_host_of_an_earlier_release_rejoins_through_the_report_script():
    commands = list_commands(break_site("installed_by_an_earlier_release", "wal_damaged db2").diagnose())
    assert commands[0] == "bundlegen report SPEC"
    assert commands[1].startswith("sh report.run -- rejoin --expect-data ")


@pytest.mark.parametrize(("ca_problem", "change"), [("", "2-renew"), ("it is missing", "create")])
def test_host_of_an_earlier_release_is_started_by_a_new_bundle_if_the_ca_can_issue_one(ca_problem, change):
    rehearsal = break_site("installed_by_an_earlier_release", "no_member_can_start", members=1)
    recovery = plan_recovery(replace(describe_site(rehearsal.model), ca_problem=ca_problem), rehearsal.reports, ())
    assert [step.run.file.parent.name for step in recovery.steps if step.run] == [change]


def test_host_of_an_earlier_release_confirms_an_edit_with_the_health_check_of_the_report_script():
    rehearsal = break_site("installed_by_an_earlier_release", "key_overwritten db2")
    check, move = (command for command in list_commands(rehearsal.diagnose()) if "peer.key" in command)
    assert (check.partition(" | ")[0], move[:3]) == ("sh report.run -- health --json", "mv ")
    assert rehearsal.recover() == "healthy"


def test_restore_is_refused_on_the_host_after_the_cluster_has_returned():
    rehearsal = break_site("majority_switched_off", lost=["db2", "db3"])
    steps = rehearsal.diagnose().steps
    saving = steps.index(find_saving_step(rehearsal.diagnoses[-1]))
    for step in steps[2 : saving + 1]:
        carry_out(rehearsal.model, step)
    rehearsal.strike("hosts_return")
    rehearsal.strike("members_started_by_someone_else")
    with pytest.raises(StepError, match="changed since the report"):
        list(map(carry_out, [rehearsal.model] * len(steps), steps[saving + 1 :]))
    assert len(rehearsal.model.list_serving()) == 3


def test_members_that_still_write_are_stopped_and_asked_again_before_a_restore():
    recovery = break_site(lost=["db2", "db3"]).diagnose()
    assert (recovery.outcome, sorted(recovery.missing_reports)) == ("needs-input", ["db1", "db2", "db3"])
    assert sum("stop --local" in command for command in list_commands(recovery)) == 3


def test_serving_quorum_is_never_restored_unless_the_operator_gives_it_up():
    rehearsal = break_site()
    edit_reports(rehearsal, checks=(make_check(name="past", verdict="failed", text="an older copy", code="diverged"),))
    recovery = rehearsal.diagnose()
    assert list_kinds(recovery)[-1] == "no-plan"
    assert all(" snapshot " in command for command in list_commands(recovery))


def test_database_file_is_the_last_resort_and_its_loss_is_unknown():
    rehearsal = break_site("wal_damaged db1", members=1)
    recovery = rehearsal.diagnose()
    assert "snapshot --without-wal" in find_saving_step(recovery).command
    assert isinstance(recovery.loss, UnknownLoss)


def test_snapshot_is_checked_by_the_build_before_an_api_server_stops():
    commands = list_commands(break_site("majority_lost", choices=FULL_SITE).diagnose())
    build = next(index for index, command in enumerate(commands) if command.startswith("bundlegen restore"))
    assert not any("kube-apiserver" in command or "uninstall" in command for command in commands[:build])


def test_step_that_has_failed_is_not_printed_again_and_the_data_is_saved():
    rehearsal = break_site("unknown_crash_in_the_machine db2")
    assert rehearsal.recover() == "no-plan"
    first, last = rehearsal.diagnoses
    assert "rejoin" in list_commands(first)[0]
    assert list_kinds(last)[-2:] == ["failed-run", "no-plan"]
    assert [step.target.name for step in last.steps] == ["db1", "db3"]
    assert all(" snapshot " in command for command in list_commands(last))


def test_change_that_no_member_has_completed_is_rolled_back_and_reaches_no_other_member():
    faults = ("bad_change_interrupted_on_the_first_host db2", "host_replaced_by_blank_machine db3")
    rehearsal = break_site(*faults)
    edit_report(rehearsal, "db2", checks=(make_check(name="diagnosis", verdict="failed", hint="Correct the flag."),))
    assert rehearsal.recover() == "healthy"
    steps = [step for step in rehearsal.diagnoses[0].steps if step.target]
    assert (steps[0].target.name, steps[0].command.split()[-1]) == ("db2", "rollback")
    assert not any(step.target.name == "db1" and " stop " in step.command for step in steps)


def test_data_is_saved_with_the_report_script_on_a_member_without_an_installer():
    rehearsal = break_site()
    edit_reports(rehearsal, checks=(make_check(name="past", verdict="failed", text="an older copy", code="diverged"),))
    edit_report(rehearsal, "db2", installed=None)
    recovery = rehearsal.diagnose()
    assert list_kinds(recovery)[-1] == "no-plan"
    (step,) = (step for step in recovery.steps if step.target and step.target.name == "db2")
    assert step.command.startswith("sh report.run -- snapshot --output ")


def test_refused_step_follows_the_remedy_of_its_host_once():
    rehearsal = break_site("wal_damaged db2")
    refusal = make_failed_run(verb="rejoin", exit_code=11, error="the disk is full", hint="Free up space.")
    edit_reports(rehearsal, failed_runs=(refusal,))
    remedy, rejoin, _ = rehearsal.diagnose().steps
    assert "Free up space." in remedy.description
    assert "rejoin" in rejoin.command
    edit_reports(rehearsal, failed_runs=(refusal, refusal))
    assert list_kinds(rehearsal.diagnose())[-1] == "no-plan"


def test_stop_that_a_host_keeps_refusing_is_not_repeated():
    rehearsal = break_site("host_replaced_by_blank_machine db2", "host_replaced_by_blank_machine db3")
    assert any("-- stop" in command for command in list_commands(rehearsal.diagnose()))
    refusal = make_failed_run(verb="stop", exit_code=11, error="the image is missing", hint="Import it.")
    edit_reports(rehearsal, failed_runs=(refusal, refusal))
    assert list_kinds(rehearsal.diagnose())[-1] == "no-plan"


def test_remedy_of_the_host_replaces_the_bundle_and_new_data():
    remedy, start, _ = break_site("crash_with_a_known_remedy db2").diagnose().steps
    assert "lsattr" in remedy.description
    assert start.command == "systemctl daemon-reload; systemctl enable kubelet; systemctl restart kubelet"


@pytest.mark.parametrize(
    ("fault", "first_step"),
    [
        ("certificates_not_mounted db1", "mount /etc/kubernetes/pki"),
        ("data_disk_not_mounted db1", "mount /var/lib/etcd"),
        ("disks_swapped db2", "back to db2"),
    ],
)
def test_disk_is_put_in_its_place_before_anything_is_planned(fault, first_step):
    recovery = break_site(fault).diagnose()
    step = next(step for step in recovery.steps if step.place == "host")
    assert recovery.outcome == "needs-input"
    assert first_step in (step.command or step.description)


def test_member_that_was_added_by_hand_and_never_started_is_named_and_removed():
    rehearsal = break_site("member_stopped db3")
    phantom = ListedMember(id="d", address="10.0.0.99", has_started=False)
    for index, report in enumerate(rehearsal.reports):
        etcd = report.etcd.model_copy(update={"members": (*report.etcd.members, phantom), "has_leader": False})
        rehearsal.reports[index] = report.model_copy(update={"etcd": etcd, "peers": ()})
    recovery = rehearsal.diagnose()
    start, wait, remove, _ = list_commands(recovery)
    assert "unknown-member" in list_kinds(recovery)
    assert (start, "get health" in wait, remove.endswith("member remove d")) == (START, True, True)


def test_authentication_is_off_only_while_the_membership_changes():
    steps = break_site("authentication_enabled", "wal_damaged db2").diagnose().steps
    assert "auth disable" in steps[0].description
    assert ["rejoin" in steps[1].command, steps[2].command.endswith("auth enable")] == [True, True]
    assert "auth" not in str(break_site("authentication_enabled", "member_stopped db2").diagnose().steps)


@pytest.mark.parametrize(("phase", "advice"), [("pending", "CHANGE.md"), ("stopped", "its rollback plan")])
def test_members_get_no_steps_while_the_old_etcd_has_the_data(phase, advice):
    rehearsal = break_site("all_members_uninstalled", choices=PLAIN_SITE._replace(control_planes=1))
    reports = [type(report).model_validate({**dict(report), "move": {"phase": phase}}) for report in rehearsal.reports]
    site = describe_site(rehearsal.model)
    site = replace(site, changes=(replace(site.changes[0], moves_in=True),))
    recovery = plan_recovery(site, reports, ())
    assert (recovery.outcome, recovery.steps) == ("needs-input", ())
    assert advice in recovery.findings[0].message
    members_only = [report for report in reports if report.host != "cp1"]
    assert plan_recovery(site, members_only, ()).missing_reports == ("cp1",)


def test_change_that_the_real_planner_refuses_is_not_printed():
    rehearsal = break_site("host_switched_off db1", "host_switched_off db2", members=5, lost=["db1", "db2"])
    site = describe_site(rehearsal.model)
    pki = site.cluster.pki.model_copy(update={"ca_key_host": "db1"})
    site = replace(site, cluster=site.cluster.model_copy(update={"pki": pki}))
    recovery = plan_recovery(site, rehearsal.reports, rehearsal.model.lost)
    assert list_kinds(recovery)[-1] == "no-plan"
    assert "pki.caKeyHost" in recovery.findings[-1].message


def test_restore_takes_data_outside_the_data_directory_only_if_it_goes_further():
    recovery = break_site("data_deleted db1", "data_moved_elsewhere db2", "data_deleted db3").diagnose()
    assert "--data-dir /mnt/old/member" in find_saving_step(recovery).command
    assert isinstance(recovery.loss, UnknownLoss)
    recovery = break_site("data_copied_elsewhere db2", "data_deleted db2", "data_deleted db3").diagnose()
    assert find_saving_step(recovery).target.name == "db1"
    assert any("/mnt/old/member" in note for note in recovery.notes)


def test_copy_with_only_a_later_term_is_not_restored():
    rehearsal = break_site("data_copied_elsewhere db2", "data_deleted db2", "data_deleted db3")
    rehearsal.model.machines[1].other_data.log += (Entry(9),)
    rehearsal.collect_reports()
    assert find_saving_step(rehearsal.diagnose()).target.name == "db1"


@pytest.mark.parametrize(
    ("path", "is_moved"), [("/etc/kubernetes/pki/etcd/ca.crt", True), ("/etc/kubernetes/manifests/etcd.yaml", False)]
)
def test_running_member_without_a_leader_gets_its_bundle_again_if_a_file_was_edited(path, is_moved):
    rehearsal = break_site("member_cut_off db2")
    check = make_check(name="files", verdict="warning", text=f"modified since the install: {path}", edited_paths=[path])
    rehearsal.reports = [
        report.model_copy(update={"checks": (check,), "peers": ()}) if report.host == "db2" else report
        for report in rehearsal.reports
    ]
    recovery = rehearsal.diagnose()
    commands = list_commands(recovery)
    assert any(path in finding.message for finding in recovery.findings)
    assert "sh db2.run -- --ignore edits" in commands
    assert any(f"grep -F {path} && mv {path} " in command for command in commands) == is_moved


def test_warning_about_the_disk_is_the_remedy_if_etcd_has_run_out_of_space():
    rehearsal = break_site("crash_with_a_known_remedy db2")
    (report,) = (report for report in rehearsal.reports if report.host == "db2")
    check = make_check(name="disk", verdict="warning", text="only 0 inodes are free", hint="Delete files.")
    etcd = report.etcd.model_copy(update={"error_class": "full-disk"})
    rehearsal.reports.remove(report)
    rehearsal.reports.append(report.model_copy(update={"checks": (*report.checks, check), "etcd": etcd}))
    (remedy,) = (step for step in rehearsal.diagnose().steps if step.command is None)
    assert "0 inodes" in remedy.description


def test_problem_that_would_keep_a_serving_member_from_restarting_is_a_note():
    rehearsal = break_site()
    edit_reports(rehearsal, checks=(make_check(name="leftovers", verdict="warning", text="a second manifest"),))
    recovery = rehearsal.diagnose()
    assert recovery.outcome == "healthy"
    assert sum("a second manifest" in note for note in recovery.notes) == 3


def test_database_without_a_wal_is_restored_only_if_it_is_ahead_of_every_usable_wal():
    ahead = break_site("member_stopped db1", "snapshot_taken db3", "wal_deleted db2", "data_deleted db3").diagnose()
    step = find_saving_step(ahead)
    assert (step.target.name, "--without-wal" in step.command, type(ahead.loss)) == ("db2", True, UnknownLoss)
    behind = break_site("wal_deleted db2", "data_deleted db3").diagnose()
    assert find_saving_step(behind).target.name == "db1"


def test_restore_says_how_to_keep_newer_data_that_was_given_up():
    faults = ("member_stopped db1", "crash_with_a_known_remedy db2", "data_deleted db3")
    loss = break_site(*faults, lost=["db2"]).diagnose().loss
    assert isinstance(loss, KnownLoss)
    assert any("given up the data of db2" in line for line in loss.basis)


def test_member_that_was_made_the_only_one_by_hand_may_lack_writes():
    rehearsal = break_site("member_stopped db1", "member_stopped db2")
    model = rehearsal.model
    model.listed = {"10.0.0.3": model.listed["10.0.0.3"]}
    model.replicate()
    rehearsal.collect_reports()
    loss = rehearsal.diagnose().loss
    assert isinstance(loss, UnknownLoss)
    assert "--force-new-cluster" in loss.description


def test_masked_runtime_of_a_package_is_unmasked_and_started_before_the_bundle_runs():
    rehearsal = break_site("member_stopped db2")
    check = make_check(name="runtime", verdict="warning", text="it does not respond")
    edit_report(rehearsal, "db2", masked_units=("containerd.service",), checks=(check,), has_payload=False)
    unmask, start, bundle, _ = list_repair_steps(rehearsal.diagnose())
    assert (unmask.command, bundle.command) == ("systemctl unmask containerd.service", "sh db2.run")
    assert start.description.startswith("Start the container runtime")


def test_member_that_hangs_is_restarted_although_another_one_needs_a_step_too():
    rehearsal = break_site("member_stopped db1", "member_stopped db3")
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True))
    steps = [step.command for step in rehearsal.diagnose().steps if step.target.name == "db2"]
    assert ("stop --local" in steps[0], steps[1]) == (True, START)


def test_replacement_overwrites_a_file_that_was_edited_by_hand():
    rehearsal = break_site("wal_damaged db2")
    check = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/manifests/etcd.yaml",
        edited_paths=["/etc/kubernetes/manifests/etcd.yaml"],
    )
    edit_report(rehearsal, "db2", checks=(check,))
    (step,) = (step for step in rehearsal.diagnose().steps if str(step.command).startswith("sh db2.run"))
    assert (step.command.endswith("--ignore edits"), "saved and replaced" in step.description) == (True, True)


def test_member_with_the_alarm_corrupt_rejoins_even_if_the_hashes_agree():
    rehearsal = break_site()
    alarm = Alarm(type="CORRUPT", member_id=rehearsal.model.listed["10.0.0.2"])
    for report in list(rehearsal.reports):
        edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update={"alarms": (alarm,)}))
    assert [step.target.name for step in rehearsal.diagnose().steps if " rejoin " in step.command] == ["db2"]


def test_alarm_corrupt_of_a_former_member_is_cleared_if_the_hashes_agree():
    rehearsal = break_site()
    alarm = Alarm(type="CORRUPT", member_id="abc")
    for report in list(rehearsal.reports):
        edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update={"alarms": (alarm,)}))
    disarm, _ = list_commands(rehearsal.diagnose())
    assert disarm.endswith("alarm disarm")


def test_alarm_corrupt_is_cleared_if_the_hashes_agree_and_the_quorum_depends_on_that_member():
    rehearsal = break_site("host_switched_off db3", lost=["db3"])
    alarm = Alarm(type="CORRUPT", member_id=rehearsal.model.listed["10.0.0.2"])
    for report in list(rehearsal.reports):
        edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update={"alarms": (alarm,)}))
    recovery = rehearsal.diagnose()
    assert (recovery.strategy, list_commands(recovery)[0].endswith("alarm disarm")) == ("replace", True)


def test_edits_that_lock_out_all_clients_are_undone_on_one_member_at_a_time():
    rehearsal = break_site()
    edit = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/etcd.yaml",
        edited_paths=["/etc/kubernetes/etcd.yaml"],
    )
    peers = tuple(peer.model_copy(update={"is_healthy": False}) for peer in rehearsal.reports[0].peers)
    edit_reports(rehearsal, checks=(edit, make_check(name="member", verdict="failed")), peers=peers)
    *commands, _ = list_commands(rehearsal.diagnose())
    assert ["stop --local --accept-downtime" in command for command in commands] == [True, False] * 3
    assert commands[1::2] == [f"sh db{number}.run -- --ignore edits" for number in (1, 2, 3)]


@pytest.mark.parametrize(("address", "port"), [("10.0.0.2", 2379), ("10.9.9.9", 2380)])
def test_wrong_peer_url_is_corrected_before_a_removed_member_rejoins(address, port):
    rehearsal = break_site("member_stopped db3")
    first, second, _ = rehearsal.model.listed.values()
    members = (
        ListedMember(id=first, address="10.0.0.1", peer_url="https://10.0.0.1:2380"),
        ListedMember(id=second, address=address, peer_url=f"https://{address}:{port}"),
    )
    for report in list(rehearsal.reports):
        if report.etcd.has_leader:
            edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update={"members": members}))
    recovery = rehearsal.diagnose()
    update, rejoin, _ = recovery.steps
    assert update.command.endswith(f"member update {second} --peer-urls=https://10.0.0.2:2380")
    assert (rejoin.target.name, " rejoin " in rejoin.command) == ("db3", True)
    assert "db3 is no longer in etcd's member list." in [finding.message for finding in recovery.findings]


@pytest.mark.parametrize(("ports", "strategy"), [((2379, 2379, 2379), "restore"), ((2380, 2379, 2379), "repair")])
def test_members_without_a_leader_are_restored_only_if_every_peer_url_is_wrong(ports, strategy):
    rehearsal = break_site("all_members_stopped")
    members = tuple(
        ListedMember(id=member_id, address=address, peer_url=f"https://{address}:{port}")
        for (address, member_id), port in zip(rehearsal.model.listed.items(), ports, strict=True)
    )
    error = make_check(
        name="diagnosis", verdict="warning", text="etcd has logged: TLS handshake timeout", code="peer-error"
    )
    peers = tuple(peer.model_copy(update={"is_reachable": True}) for peer in rehearsal.reports[0].peers)
    edit_reports(rehearsal, etcd=EtcdProcess(is_running=True, members=members), checks=(error,), peers=peers)
    recovery = rehearsal.diagnose()
    assert (recovery.strategy, type(recovery.loss)) == (strategy, NoLoss)
    assert any("etcd lists db3 at https://10.0.0.3:2379" in finding.message for finding in recovery.findings)


def test_database_that_was_overwritten_with_an_old_one_is_not_restored_although_its_log_is_longer():
    rehearsal = break_site("member_stopped db1", "all_hosts_at_new_addresses")
    for report in list(rehearsal.reports):
        revision = 5000 if report.host == "db1" else 50
        edit_report(rehearsal, report.host, database=report.database.model_copy(update={"revision": revision}))
    assert "has diverged" in rehearsal.diagnose().findings[-1].message
    rehearsal.model.accepts_loss = True
    recovery = rehearsal.diagnose()
    assert (find_saving_step(recovery).target.name, type(recovery.loss)) == ("db1", KnownLoss)


def test_serving_majority_with_outdated_data_gets_the_options_that_give_it_up():
    rehearsal = break_site()
    for host in ("db1", "db2"):
        edit_report(rehearsal, host, checks=(make_check(name="past", verdict="failed", code="diverged"),))
    assert rehearsal.diagnose().findings[-1].message.endswith("again with: --lost db1 --lost db2")


@pytest.mark.parametrize("revision", [0, 5])
def test_snapshot_is_restored_instead_of_a_later_database_that_has_fewer_writes(revision):
    rehearsal = break_site("cluster_restored", "snapshot_taken db2", *(f"wal_deleted db{n}" for n in (1, 2, 3)))
    for report in list(rehearsal.reports):
        edit_report(rehearsal, report.host, database=report.database.model_copy(update={"revision": revision}))
    recovery = rehearsal.diagnose()
    assert find_saving_step(recovery).command.startswith("install -m 600 /var/backups/")
    assert not any("withdraw" in command for command in list_commands(recovery))


def test_empty_database_is_never_restored():
    rehearsal = break_site("wal_deleted db1", members=1)
    edit_report(rehearsal, "db1", database=rehearsal.reports[0].database.model_copy(update={"revision": 0}))
    assert list_kinds(rehearsal.diagnose())[-1] == "no-plan"


def test_noexec_mount_is_one_step_although_several_checks_only_warn_about_it():
    rehearsal = break_site("member_stopped db2")
    text, hint = "it cannot run, because /opt is mounted with noexec", "Remount it."
    checks = [
        make_check(name=name, verdict="warning", code="noexec", paths=["/opt"], text=text, hint=hint)
        for name in ("kubelet", "containers")
    ]
    edit_report(rehearsal, "db2", checks=tuple(checks))
    assert [hint in step.description for step in rehearsal.diagnose().steps] == [True, False, False]


def test_snapshot_of_a_restore_that_was_rolled_back_does_not_beat_the_members_data():
    rehearsal = break_site("snapshot_taken db1", "data_deleted db2", "data_deleted db3")
    (snapshot,) = next(report.snapshots for report in rehearsal.reports if report.snapshots)
    edit_report(rehearsal, "db1", snapshots=(snapshot.model_copy(update={"revision": snapshot.revision + 10**9}),))
    assert " snapshot " in find_saving_step(rehearsal.diagnose()).command


def test_kubelet_that_crashes_on_an_edited_file_gets_the_bundle_instead_of_a_start():
    rehearsal = break_site("member_stopped db2")
    edit = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/kubelet.yaml",
        edited_paths=["/etc/kubernetes/kubelet.yaml"],
    )
    crash = make_check(name="diagnosis", verdict="failed", text="kubelet fails to start", hint="Fix that error.")
    edit_report(rehearsal, "db2", checks=(edit, crash))
    assert list_commands(rehearsal.diagnose())[0] == "sh db2.run -- --ignore edits"


def test_members_that_have_each_others_address_get_their_own_back():
    rehearsal = break_site()
    _, second, third = rehearsal.model.machines
    second.address, third.address = third.address, second.address
    rehearsal.reports.clear()
    rehearsal.collect_reports()
    steps = [step for step in rehearsal.diagnose().steps if "Give it the address" in step.description]
    assert {(step.target.address, step.expected) for step in steps} == {
        (machine.address, f"Only {machine.host} has its data and the address {rehearsal.model.spec[machine.host]}.")
        for machine in (second, third)
    }


def test_failed_update_of_a_member_does_not_rule_out_its_replacement():
    rehearsal = break_site("host_at_new_address db1")
    steps = rehearsal.diagnose().steps
    for step in steps[: next(index for index, step in enumerate(steps) if "db3.run" in (step.command or ""))]:
        carry_out(rehearsal.model, step)
    rehearsal.strike("wal_damaged", "db3")
    rehearsal.collect_reports()
    edit_report(rehearsal, "db3", failed_runs=(make_failed_run(verb="install", change="2-replace", exit_code=13),))
    assert rehearsal.diagnose().outcome == "recoverable"


def test_withdrawn_change_that_keeps_a_member_from_serving_is_rolled_back_at_once():
    rehearsal = break_site()
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True), interrupted_change="2-configure")
    assert list_commands(rehearsal.diagnose())[0].endswith(" rollback")


def test_quota_that_an_edit_has_lowered_is_reset_before_the_alarm_is_cleared():
    rehearsal = break_site("database_full")
    data = next(report.data for report in rehearsal.reports if report.host == "db3")
    edit = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/etcd.yaml",
        edited_paths=["/etc/kubernetes/etcd.yaml"],
    )
    edit_report(rehearsal, "db3", data=data.model_copy(update={"quota_bytes": 1}), checks=(edit,))
    recovery = rehearsal.diagnose()
    assert "quota" in list_kinds(recovery)
    _, bundle, _, maintenance, *_ = list_commands(recovery)
    assert (bundle, maintenance) == ("sh db3.run -- --ignore edits", "/usr/local/sbin/bundlegen-maintain")


def test_host_without_its_list_of_signers_verifies_the_bundle_with_ssh_keygen():
    rehearsal = break_site("member_stopped db2", choices=FULL_SITE)
    missing = make_check(
        name="files",
        verdict="failed",
        text="missing files: /etc/bundlegen/allowed_signers",
        paths=["/etc/bundlegen/allowed_signers"],
    )
    edit_report(rehearsal, "db2", is_kubelet_active=True, checks=(missing,))
    (command,) = (command for command in list_commands(rehearsal.diagnose()) if "db2.run" in command)
    assert command.startswith("ssh-keygen -Y verify")


def test_restore_that_may_lose_writes_says_where_to_look_for_missing_data():
    recovery = break_site("data_deleted db1", "data_deleted db2").diagnose()
    assert any("db1, db2 is missing" in text and "archives" in text for text in recovery.loss.basis)


def test_bundle_may_replace_a_modified_binary():
    rehearsal = break_site("member_stopped db2")
    edit_report(rehearsal, "db2", checks=(make_check(name="files", verdict="failed", code="damaged-binaries"),))
    assert "sh db2.run -- --ignore edits" in list_commands(rehearsal.diagnose())


@pytest.mark.parametrize(("has_records", "claim"), [(True, NoLoss), (False, UnknownLoss)])
def test_cluster_id_that_the_store_does_not_know_is_doubted_unless_the_hosts_recorded_it(has_records, claim):
    rehearsal = break_site("all_members_stopped")
    for machine in rehearsal.model.machines:
        machine.data.cluster_id = "abc"
        machine.record = ("abc", machine.data.member_id) if has_records else None
    rehearsal.collect_reports()
    assert isinstance(rehearsal.diagnose().loss, claim)


def test_runtime_that_cannot_start_a_container_is_repaired_before_the_member_starts():
    rehearsal = break_site("member_stopped db2")
    trial = make_check(name="containers", verdict="warning", text="runc not found", hint="Install runc.")
    edit_report(rehearsal, "db2", is_kubelet_active=True, checks=(trial,))
    remedy, start, _ = rehearsal.diagnose().steps
    assert "Install runc." in remedy.description
    assert start.command.endswith("systemctl restart kubelet")


def test_runtime_that_cannot_list_its_images_is_repaired_before_the_bundle_runs():
    rehearsal = break_site("member_stopped db2")
    damage = make_check(name="containers", verdict="warning", text="invalid database", hint="Move it aside.")
    edit_report(rehearsal, "db2", is_kubelet_active=True, has_payload=False, checks=(damage,))
    assert "Move it aside." in rehearsal.diagnose().steps[0].description


@pytest.mark.parametrize("error", ["the container runtime did not respond", "etcd is not responding"])
def test_data_is_kept_if_the_bundle_has_failed_without_a_crash_of_etcd(error):
    rehearsal = break_site("member_stopped db2")
    run = make_failed_run(verb="install", change="create", exit_code=13, error=error)
    edit_report(rehearsal, "db2", has_payload=False, failed_runs=(run,))
    assert list_kinds(rehearsal.diagnose())[-1] == "no-plan"


def test_member_whose_start_has_stalled_is_not_restarted():
    rehearsal = break_site("member_cut_off db2")
    stall = make_check(name="diagnosis", verdict="failed", text="etcd has not finished its start", code="unexplained")
    rehearsal.reports = [report.model_copy(update={"peers": ()}) for report in rehearsal.reports]
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True), checks=(stall,))
    recovery = rehearsal.diagnose()
    assert list_kinds(recovery)[-1] == "no-plan"
    assert any(stall.text in finding.message for finding in recovery.findings)


def test_members_that_were_given_up_stop_before_the_one_that_is_trusted():
    recovery = break_site(lost=["db2", "db3"]).diagnose()
    assert [step.target.name for step in recovery.steps if "stop --local" in str(step.command)] == ["db2", "db3", "db1"]


@pytest.mark.parametrize(
    ("fault", "advised_hosts", "advice"),
    [
        ("all_hosts_at_new_addresses", ["db1"], "on every member whose firewall filters by source, open TCP ports"),
        ("host_replaced_by_blank_machine db2", ["db2"], "if this machine has a firewall, open TCP port 2379"),
        ("wal_damaged db2", [], ""),
    ],
)
def test_steps_name_the_ports_to_open_only_for_new_machines_and_addresses(fault, advised_hosts, advice):
    steps = [step for step in break_site(fault).diagnose().steps if "firewall" in step.description]
    assert [step.target.name for step in steps] == advised_hosts
    assert all(advice in step.description and step.command for step in steps)


def test_member_at_a_new_address_is_not_told_to_use_its_old_one_as_the_source():
    rehearsal = break_site("host_at_new_address db2")
    edit_report(rehearsal, "db2", checks=(make_check(name="source", verdict="warning", hint="Change the routes."),))
    assert all(step.command for step in rehearsal.diagnose().steps if step.place == "host")


def test_restore_warns_about_a_mount_that_may_hide_newer_data():
    rehearsal = break_site("data_deleted db2", "data_deleted db3")
    edit_reports(rehearsal, data_mount="/var/lib/etcd")
    basis = rehearsal.diagnose().loss.basis
    assert [line.split()[0] for line in basis if "mounted at /var/lib/etcd" in line] == ["db2", "db3"]


def test_quorum_is_restored_before_the_steps_wait_for_a_new_machine():
    rehearsal = break_site("all_members_stopped", "host_switched_off db3", lost=["db3"])
    actions = [step.description.split()[0] for step in rehearsal.diagnose().steps]
    assert actions.index("Start") < actions.index("Wait") < actions.index("Provide")
    assert rehearsal.recover() == "healthy"


@pytest.mark.parametrize(("first_error", "outcome"), [("timeout", "recoverable"), ("incompatible", "needs-input")])
def test_step_that_has_failed_twice_with_the_same_error_is_not_repeated(first_error, outcome):
    rehearsal = break_site("member_stopped db1", "data_deleted db2")
    runs = tuple(make_failed_run(verb="rejoin", exit_code=13, error=error) for error in (first_error, "incompatible"))
    edit_report(rehearsal, "db2", failed_runs=runs)
    assert rehearsal.diagnose().outcome == outcome
