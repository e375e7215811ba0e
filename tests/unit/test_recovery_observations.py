"""Decisions of the recovery planner on observations that the model of the cluster does not produce."""

from dataclasses import replace
from datetime import timedelta

import pytest

from bundlegen.recovery.inputs.etcd_facts import Alarm, EtcdProcess
from bundlegen.recovery.inputs.report import MachineIdentity
from bundlegen.recovery.inputs.site import CaState
from bundlegen.recovery.planner import plan_recovery
from tests.support.recovery.broken_sites import (
    break_site,
    edit_report,
    edit_reports,
    list_commands,
    make_check,
    make_failed_run,
)
from tests.support.recovery.observations import describe_site
from tests.support.recovery.operator import INSTALLED_COPY
from tests.support.site_choices import FULL_SITE


def test_member_that_only_its_own_host_cannot_reach_is_not_restarted():
    rehearsal = break_site()
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True))
    recovery = rehearsal.diagnose()
    assert "loopback" in recovery.findings[-1].message
    assert all(" snapshot " in command for command in list_commands(recovery))


def test_members_that_no_host_can_probe_locally_are_neither_restarted_nor_asked_to_report_again():
    rehearsal = break_site()
    edit_reports(rehearsal, etcd=EtcdProcess(is_running=True))
    for seconds, host in enumerate(("db1", "db2", "db3")):
        edit_report(rehearsal, host, created_at=rehearsal.reports[-1].created_at + timedelta(seconds=seconds))
    recovery = rehearsal.diagnose()
    assert "loopback" in recovery.findings[-1].message
    assert all(" snapshot " in command for command in list_commands(recovery))


@pytest.mark.parametrize("verdict", ["failed", "warning"])
def test_api_server_that_is_older_than_its_ca_file_is_restarted_only_if_it_fails(verdict):
    rehearsal = break_site(choices=FULL_SITE)
    (api_server,) = (report.api_server for report in rehearsal.reports if report.host == "cp1")
    api_server = api_server.model_copy(update={"has_outdated_ca": True})
    edit_report(rehearsal, "cp1", api_server=api_server, checks=(make_check(name="api-server", verdict=verdict),))
    assert any(command.endswith(" link") for command in list_commands(rehearsal.diagnose())) == (verdict == "failed")


def test_host_that_has_lost_its_next_keys_enrolls_before_the_ca_is_replaced():
    rehearsal = break_site("ca_expired", choices=FULL_SITE._replace(ca="generated"))
    site = replace(describe_site(rehearsal.model), next_key_ids={"db2": frozenset({"abc"})})
    commands = list_commands(plan_recovery(site, rehearsal.reports, ()))
    enrollment, rotation = (command for command in commands if command.split()[1] in ("enroll", "rotate-ca"))
    assert ("db2.enroll.json" in enrollment, "db1" in enrollment, "--now" in rotation) == (True, False, True)


def test_replacement_of_the_ca_names_the_files_that_would_avoid_it():
    rehearsal = break_site("host_replaced_by_blank_machine db1", choices=FULL_SITE)
    rehearsal.model.ca_state = CaState.REPLACED
    (step,) = (step for step in rehearsal.diagnose().steps if "bundlegen rotate-ca" in str(step.command))
    assert "downtime" in step.description
    assert "put them back" in step.description


@pytest.mark.parametrize(("withdrawn", "outcome"), [(set(), "needs-input"), ({"7-create"}, "recoverable")])
def test_failed_run_of_a_change_no_longer_blocks_the_plan_once_that_is_withdrawn(withdrawn, outcome):
    rehearsal = break_site("member_stopped db2")
    run = make_failed_run(verb="install", change="7-create", exit_code=13, error="etcd is not responding")
    edit_report(rehearsal, "db2", has_payload=False, failed_runs=(run,))
    site = replace(describe_site(rehearsal.model), withdrawn=frozenset(withdrawn))
    assert plan_recovery(site, rehearsal.reports, ()).outcome == outcome


def test_wal_of_a_damaged_database_is_applied_to_that_of_a_member_that_is_behind():
    rehearsal = break_site("member_stopped db2", "database_damaged db1", "data_deleted db3")
    base, result = (step for step in rehearsal.diagnose().steps if " snapshot " in str(step.command))
    assert (base.target.name, "--without-wal" in base.command) == ("db2", True)
    assert (result.target.name, result.copy) == ("db1", (base.fetch[0].destination,))
    acknowledged = set(rehearsal.model.acknowledged)
    assert rehearsal.recover() == "healthy"
    assert acknowledged <= rehearsal.model.list_serving()[0].data.writes


@pytest.mark.parametrize("has_failed", [False, True])
def test_wal_without_a_database_is_applied_to_the_backup_or_else_named(has_failed):
    wal = next(report.data for report in break_site("snapshot_taken db1").reports if report.host == "db2")
    rehearsal = break_site("snapshot_taken db1", "data_deleted db1", "data_deleted db2", "data_deleted db3")
    runs = (make_failed_run(verb="snapshot-onto", exit_code=14),) if has_failed else ()
    edit_report(rehearsal, "db2", lone_wal=wal, failed_runs=runs)
    recovery = rehearsal.diagnose()
    assert any("--onto" in command for command in list_commands(recovery)) != has_failed
    assert any(text.startswith("The WAL on db2 has no database") for text in recovery.loss.basis) == has_failed


def test_members_that_serve_without_their_files_are_saved_and_then_rejoin_without_a_stop():
    rehearsal = break_site()
    edit_reports(rehearsal, data=None, database=None)
    verbs = [command.split()[2] for command in list_commands(rehearsal.diagnose()) if INSTALLED_COPY in command]
    assert verbs == ["snapshot", "rejoin", "rejoin", "rejoin"]


def test_last_members_that_serve_without_their_files_are_saved_before_they_are_stopped():
    rehearsal = break_site(members=2)
    edit_reports(rehearsal, data=None, database=None)
    verbs = [command.split()[2] for command in list_commands(rehearsal.diagnose()) if INSTALLED_COPY in command]
    assert verbs == ["snapshot", "snapshot", "stop", "stop"]


def test_control_plane_that_kubeadm_has_reset_is_set_up_again():
    rehearsal = break_site(choices=FULL_SITE._replace(control_planes=1))
    edit_report(rehearsal, "cp1", api_server=None)
    assert rehearsal.diagnose().has_warnings
    edit_report(rehearsal, "cp1", checks=(make_check(name="files", verdict="failed", text="missing files"),))
    assert any(command.startswith("kubeadm init --config") for command in list_commands(rehearsal.diagnose()))


def test_majority_whose_wal_ends_before_its_database_is_stopped_and_its_database_is_restored():
    for faults in ((), ("all_members_stopped",)):
        rehearsal = break_site("host_switched_off db1", *faults, lost=["db1"])
        for report in list(rehearsal.reports):
            edit_report(rehearsal, report.host, data=report.data.model_copy(update={"index": 1, "commit": 1}))
        option = "--without-wal" if faults else "stop --local --accept-downtime"
        assert any(option in command for command in list_commands(rehearsal.diagnose()))


def test_healthy_cluster_passes_on_every_warning_of_its_hosts():
    rehearsal = break_site()
    assert not rehearsal.diagnose().has_warnings
    edit_report(rehearsal, "db2", checks=(make_check(name="backup", verdict="warning", text="it is 99 h old"),))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.has_warnings, "99 h old" in str(recovery.notes)) == ("healthy", True, True)


def test_edited_members_without_a_quorum_all_stop_before_the_first_one_is_repaired():
    members = break_site().reports[0].etcd.members
    rehearsal = break_site("all_members_stopped")
    edit = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/etcd.yaml",
        edited_paths=["/etc/kubernetes/etcd.yaml"],
    )
    edit_reports(rehearsal, etcd=EtcdProcess(is_running=True, members=members), checks=(edit,))
    *commands, _ = list_commands(rehearsal.diagnose())
    assert ["stop --local --expect-data" in command for command in commands] == [True] * 3 + [False] * 3


def test_restore_ends_an_api_server_that_no_kubelet_would_stop():
    rehearsal = break_site("data_deleted db1", "data_deleted db2", choices=FULL_SITE)
    edit_report(rehearsal, "cp1", is_kubelet_active=False)
    steps = [(step.target.name, step.command) for step in rehearsal.diagnose().steps if step.target and step.command]
    (ending,) = (index for index, (_, command) in enumerate(steps) if "pkill -KILL" in command)
    assert steps[ending][0] == "cp1"
    assert not any("sh db" in command or "bundlegen-apply db" in command for _, command in steps[:ending])
    assert ("cp1", "systemctl is-active kubelet") in steps[ending:]


def test_report_that_was_written_with_broken_tools_decides_nothing():
    rehearsal = break_site("data_deleted db1", "data_deleted db2")
    tools = make_check(name="tools", verdict="warning", text="these tools are missing: od", hint="Install coreutils.")
    edit_report(rehearsal, "db2", checks=(tools,))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.missing_reports, recovery.loss) == ("needs-input", ("db2",), None)
    assert any("Install coreutils." in step.description for step in recovery.steps)


def test_error_of_the_peer_connections_becomes_a_step_if_nothing_else_explains_the_outage():
    members = break_site().reports[0].etcd.members
    rehearsal = break_site("all_members_stopped")
    error = make_check(
        name="diagnosis", verdict="warning", text="etcd has logged: tls: bad certificate", code="peer-error"
    )
    peers = tuple(peer.model_copy(update={"is_reachable": True}) for peer in rehearsal.reports[0].peers)
    edit_reports(rehearsal, etcd=EtcdProcess(is_running=True, members=members), checks=(error,), peers=peers)
    *remedies, _ = rehearsal.diagnose().steps
    assert [error.text in step.description for step in remedies] == [True] * 3


def test_network_is_not_blamed_for_the_errors_about_a_member_that_hangs():
    members = break_site().reports[0].etcd.members
    rehearsal = break_site("all_members_stopped", "data_deleted db3")
    error = make_check(
        name="diagnosis", verdict="warning", text="etcd has logged: TLS handshake timeout", code="peer-error"
    )
    edit_report(rehearsal, "db1", etcd=EtcdProcess(is_running=True, members=members), checks=(error,), peers=())
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True), peers=(), was_restart_tried=True)
    edit_report(rehearsal, "db3", peers=())
    admission = rehearsal.diagnose().findings[-1]
    assert admission.kind == "no-plan"
    assert "CPU time" in admission.message


@pytest.mark.parametrize("is_serving", [False, True])
def test_edited_ca_certificate_counts_against_the_store_only_if_the_hosts_work_with_it(is_serving):
    rehearsal = break_site("all_members_stopped")
    edit = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/pki/etcd/ca.crt",
        edited_paths=["/etc/kubernetes/pki/etcd/ca.crt"],
    )
    for report in list(rehearsal.reports):
        installed = report.installed.model_copy(update={"ca_fingerprint": "ff"})
        etcd = EtcdProcess(is_running=True, has_leader=is_serving)
        edit_report(rehearsal, report.host, installed=installed, checks=(edit,), etcd=etcd, peers=())
    commands = str(list_commands(rehearsal.diagnose()))
    assert ("mv pki/prod" in commands) == is_serving
    assert ("mv /etc/kubernetes/pki/etcd/ca.crt" in commands) != is_serving


def test_every_remedy_of_a_member_that_is_down_is_passed_on():
    rehearsal = break_site("member_stopped db2")
    edit_report(rehearsal, "db2", checks=(make_check(name="profile", verdict="warning", hint="Edit zzz.conf."),))
    assert "Edit zzz.conf." in str(rehearsal.diagnose().notes)


@pytest.mark.parametrize(
    "repairable",
    [(), (make_check(name="containers", verdict="failed", code="damaged-image-store"),)],
    ids=["host", "bundle"],
)
def test_start_error_of_the_runtime_gets_a_step_unless_the_bundle_can_repair_it(repairable):
    rehearsal = break_site("member_stopped db2", choices=FULL_SITE)
    check = make_check(
        name="runtime",
        verdict="warning",
        text="no socket; it has logged: read-only",
        hint="Fix that.",
        code="runtime-error",
    )
    edit_report(rehearsal, "db2", has_payload=False, checks=(check, *repairable))
    first = next(step for step in rehearsal.diagnose().steps if step.place == "host")
    assert (check.quotation in first.description) == (not repairable)


@pytest.mark.parametrize("stopped", [["db1"], ["db1", "db2"]])
def test_api_server_that_fails_is_checked_after_the_repair(stopped):
    rehearsal = break_site(*(f"member_stopped {name}" for name in stopped), choices=FULL_SITE)
    edit_report(rehearsal, "cp1", checks=(make_check(name="api-server", verdict="failed"),))
    assert rehearsal.diagnose().steps[-1].description.startswith("Wait for the API server.")


@pytest.mark.parametrize("stopped", [[], ["db2", "db3"]])
@pytest.mark.parametrize("check", ["files", "runtime", "diagnosis"])
def test_remedy_of_a_control_plane_precedes_the_wait_for_its_api_server(stopped, check):
    rehearsal = break_site(*(f"member_stopped {name}" for name in stopped), choices=FULL_SITE)
    warning = make_check(name=check, verdict="warning", text="something is in the way", hint="Move it.")
    edit_report(rehearsal, "cp1", checks=(warning, make_check(name="api-server", verdict="failed")))
    remedy, wait = (step for step in rehearsal.diagnose().steps if step.target.name == "cp1")
    assert "Move it." in remedy.description
    assert wait.description.startswith("Wait for the API server.")


def test_remedy_that_no_bundle_replaces_precedes_the_bundle_of_a_control_plane():
    rehearsal = break_site(choices=FULL_SITE)
    noexec = make_check(
        name="containers",
        verdict="warning",
        text="/opt is mounted with noexec",
        hint="Remount it.",
        code="noexec",
        paths=["/opt"],
    )
    edit_report(rehearsal, "cp1", has_payload=False, checks=(noexec, make_check(name="api-server", verdict="failed")))
    remedy, bundle, *_ = (step for step in rehearsal.diagnose().steps if step.target and step.target.name == "cp1")
    assert ("Remount it." in remedy.description, "cp1.run" in bundle.command) == (True, True)


@pytest.mark.parametrize("host", ["db1", "cp1"])
@pytest.mark.parametrize("has_payload", [True, False])
def test_running_machine_gets_a_mount_only_if_it_lacks_files(host, has_payload):
    rehearsal = break_site("member_stopped db2", "member_stopped db3", choices=FULL_SITE)
    edit_report(rehearsal, host, has_payload=has_payload, missing_mounts=("/opt",))
    assert ("mount /opt" in list_commands(rehearsal.diagnose())) != has_payload


@pytest.mark.parametrize(("stopped", "has_step"), [([], True), (["db3"], True), (["db2", "db3"], False)])
def test_network_of_a_control_plane_is_repaired_only_if_a_member_serves_others(stopped, has_step):
    rehearsal = break_site(*(f"member_stopped {name}" for name in stopped), choices=FULL_SITE)
    edit_report(rehearsal, "cp1", checks=(make_check(name="etcd", verdict="failed", text="cannot connect"),))
    steps = (step for step in rehearsal.diagnose().steps if step.target and step.target.name == "cp1")
    assert any("ip neigh" in step.description for step in steps) == has_step


def test_member_that_came_up_during_its_report_leads_to_new_reports():
    rehearsal = break_site()
    edit_report(rehearsal, "db2", checks=(make_check(name="container", verdict="failed"),))
    assert "write new reports first" in rehearsal.diagnose().findings[-1].message


@pytest.mark.parametrize("edited", [("db1",), ("db1", "db2")])
def test_edit_on_the_last_running_member_is_undone_only_together_with_that_of_another(edited):
    rehearsal = break_site("member_stopped db2", "member_stopped db3")
    check = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/etcd.yaml",
        edited_paths=["/etc/etcd.yaml"],
    )
    for host in edited:
        edit_report(rehearsal, host, checks=(check,), is_kubelet_active=True)
    assert ("sh db1.run -- --ignore edits" in list_commands(rehearsal.diagnose())) == ("db2" in edited)


def test_member_that_was_added_again_by_hand_is_compared_with_its_record_and_not_with_the_list():
    rehearsal = break_site("member_stopped db2")
    (record,) = (report.recorded_data for report in rehearsal.reports if report.host == "db2")
    edit_report(rehearsal, "db2", recorded_data=record.model_copy(update={"member_id": "abc"}))
    expected = f"db2 has the WAL of member {record.member_id}, but its host has recorded member abc."
    assert rehearsal.diagnose().findings[0].message == expected


def test_machine_that_also_has_the_address_of_another_member_gives_it_up():
    rehearsal = break_site("all_members_stopped")
    edit_report(rehearsal, "db1", machine=MachineIdentity(addresses=("10.0.0.1", "10.0.0.2")))
    step = rehearsal.diagnose().steps[1]
    assert (step.target.name, step.description.split()[:2]) == ("db1", ["Remove", "10.0.0.2"])


def test_majority_with_foreign_certificates_is_stopped_before_it_gets_those_of_the_intact_member():
    rehearsal = break_site("member_cut_off db1")
    files = make_check(
        name="files",
        verdict="warning",
        text="modified since the install: /etc/kubernetes/pki/etcd/ca.crt",
        edited_paths=["/etc/kubernetes/pki/etcd/ca.crt"],
    )
    network = make_check(
        name="network", verdict="warning", text="requests from this host fail: SSL alert number 48", code="tls-error"
    )
    for host in ("db2", "db3"):
        edit_report(rehearsal, host, checks=(files, network))
    commands = [command for command in list_commands(rehearsal.diagnose()) if ".run" in command]
    assert ["stop --local --accept-downtime" in command for command in commands] == [True, True, False, False]


def test_steps_do_not_run_a_wrapper_command_that_was_modified():
    rehearsal = break_site("member_stopped db2")
    check = make_check(name="files", verdict="warning", edited_paths=["/usr/local/sbin/bundlegen-health"])
    edit_reports(rehearsal, checks=(check,))
    assert "install.sh health --cluster" in list_commands(rehearsal.diagnose())[-1]


@pytest.mark.parametrize(("change", "is_rolled_back"), [("2-rotate-ca", True), ("2-restore", False)])
def test_withdrawn_change_of_a_member_without_a_leader_is_rolled_back_unless_it_affects_data(change, is_rolled_back):
    rehearsal = break_site("member_stopped db2", "member_stopped db3")
    (installed,) = (report.installed for report in rehearsal.reports if report.host == "db1")
    edit_report(rehearsal, "db1", installed=installed.model_copy(update={"change": change}))
    site = replace(describe_site(rehearsal.model), withdrawn=frozenset({change}))
    recovery = plan_recovery(site, rehearsal.reports, ())
    assert f"db1 has {change} installed, although that change was withdrawn." in recovery.notes
    assert ("install.sh rollback" in recovery.findings[-1].message) == is_rolled_back


def test_refuted_alarm_is_cleared_before_a_member_starts():
    rehearsal = break_site("member_stopped db3")
    alarm = Alarm(type="CORRUPT", member_id=rehearsal.model.listed["10.0.0.2"])
    for report in [report for report in rehearsal.reports if report.etcd.has_leader]:
        edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update={"alarms": (alarm,)}))
    first, second, _ = list_commands(rehearsal.diagnose())
    assert (first.endswith("alarm disarm"), second.endswith("kubelet")) == (True, True)


@pytest.mark.parametrize(
    ("attempt", "reason"),
    [
        ({"was_restart_tried": True}, "etcd on db2 was already stopped within the last hour"),
        ({"failed_runs": (make_failed_run(verb="stop", exit_code=13, error="still running"),)}, '"still running"'),
    ],
)
def test_restart_that_has_failed_or_not_helped_is_not_advised_again(attempt, reason):
    rehearsal = break_site("member_cut_off db2")
    edit_reports(rehearsal, peers=())
    edit_report(rehearsal, "db1", checks=(make_check(name="disk-latency", verdict="warning", text="slow flushes"),))
    edit_report(rehearsal, "db2", etcd=EtcdProcess(is_running=True), checks=())
    assert " stop --local" in list_commands(rehearsal.diagnose())[0]
    edit_report(rehearsal, "db2", **attempt)
    recovery = rehearsal.diagnose()
    assert reason in recovery.findings[-1].message
    assert not any(" stop " in command for command in list_commands(recovery))
    assert any("slow flushes" in note for note in recovery.notes)


def test_crash_that_the_checks_have_missed_is_not_blamed_on_the_data():
    rehearsal = break_site("unknown_crash_in_the_data db2")
    assert rehearsal.diagnose().strategy == "replace"
    edit_report(rehearsal, "db2", checks=())
    assert rehearsal.diagnose().strategy == "repair"


def test_swapped_disks_are_named():
    messages = [finding.message for finding in break_site("disks_swapped db2").diagnose().findings]
    assert any("belongs to db2 (as after swapped or copied disks)" in message for message in messages)


@pytest.mark.parametrize("has_expired", [False, True])
def test_new_store_restarts_an_api_server_only_if_its_certificate_has_expired(has_expired):
    rehearsal = break_site(*(["certificates_expired"] if has_expired else []), "store_lost", choices=FULL_SITE)
    assert any(command.endswith(" link") for command in list_commands(rehearsal.diagnose())) == has_expired


CHECKS_AFTER_A_CRASH = (
    make_check(
        name="member", verdict="failed", text="etcd is not responding on http://127.0.0.1:2381", code="not-responding"
    ),
    make_check(
        name="diagnosis", verdict="failed", text="etcd exited with: tocommit(9) is out of range", hint="Rejoin."
    ),
)


@pytest.mark.parametrize("stopped", [[], ["db3"], ["db1", "db3"]], ids=["spare", "needed", "leaderless"])
def test_member_that_has_started_during_its_report_is_asked_again_instead_of_repaired(stopped):
    rehearsal = break_site(*(f"member_stopped {host}" for host in stopped))
    edit_report(rehearsal, "db2", checks=CHECKS_AFTER_A_CRASH)
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.missing_reports, recovery.loss) == ("needs-input", ("db2",), None)
    assert "Rejoin." not in repr(recovery)

    rehearsal.collect_reports()
    assert rehearsal.diagnose().outcome == ("recoverable" if stopped else "healthy")


def test_member_that_has_started_during_its_report_can_be_given_up():
    rehearsal = break_site(lost=["db2"])
    edit_report(rehearsal, "db2", checks=CHECKS_AFTER_A_CRASH)
    assert rehearsal.diagnose().strategy == "replace"


def test_lasting_problem_of_a_member_that_answers_gets_its_remedy():
    rehearsal = break_site()
    symptom = make_check(name="member", verdict="failed", text="etcd is running, but a TLS request failed")
    cause = make_check(name="diagnosis", verdict="failed", text="etcd does not see its certificates", hint="Stop etcd.")
    edit_report(rehearsal, "db2", checks=(symptom, cause))
    assert cause.hint in rehearsal.diagnose().steps[0].description


@pytest.mark.parametrize(("failed_change", "is_quoted"), [("2-add", True), ("7-renew", False)])
def test_healthy_cluster_quotes_the_failure_that_kept_a_built_change_from_starting(failed_change, is_quoted):
    rehearsal = break_site()
    site = describe_site(rehearsal.model)
    addition = replace(site.changes[-1], number=2, operation="add")
    run = make_failed_run(verb="install", change=failed_change, exit_code=13, error="no other member has connected")
    edit_report(rehearsal, "db3", failed_runs=(run,))
    recovery = plan_recovery(replace(site, changes=(*site.changes, addition)), rehearsal.reports, ())
    assert recovery.outcome == "healthy"
    assert any("no other member has connected" in note for note in recovery.notes) == is_quoted
