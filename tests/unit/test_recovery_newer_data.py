"""Data that a plan would give up although a report shows it: it is put back, or the operator is asked."""

import pytest

from bundlegen.recovery.inputs.disk_facts import MisplacedPart, Snapshot, UnreadFile
from bundlegen.recovery.inputs.etcd_facts import EtcdProcess
from bundlegen.recovery.inputs.report import ApiServer
from bundlegen.recovery.result import KnownLoss, NoLoss, UnknownLoss
from tests.support.recovery.broken_sites import (
    break_site,
    edit_report,
    find_saving_step,
    list_commands,
    list_kinds,
    make_check,
)
from tests.support.site_choices import FULL_SITE

REVERTS = ["all_data_exchanged_for_older_copies", "all_disks_reverted_to_before_a_snapshot"]


def find_report(rehearsal, host):
    return next(report for report in rehearsal.reports if report.host == host)


def assert_recovery_without_loss(rehearsal):
    acknowledged = set(rehearsal.model.acknowledged)
    assert rehearsal.recover() == "healthy"
    assert acknowledged <= rehearsal.model.list_serving()[0].data.writes


@pytest.mark.parametrize("fault", [*REVERTS, "old_snapshot_restored_on_one_host"])
def test_steps_that_give_up_newer_data_are_withheld_until_the_loss_is_accepted(fault):
    rehearsal = break_site(fault)
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, list_kinds(recovery)[-1], recovery.steps) == ("needs-input", "disputed-data", ())
    rehearsal.model.accepts_loss = True
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, type(recovery.loss)) == ("recoverable", KnownLoss)


@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("fault", REVERTS)
def test_answer_that_keeps_the_newer_data_loses_no_write(fault, members):
    rehearsal = break_site(fault, members=members)
    names = list(rehearsal.model.spec)
    assert " ".join(f"--lost {name}" for name in names) in rehearsal.diagnose().findings[-1].message
    rehearsal.model.lost.update(names)
    assert_recovery_without_loss(rehearsal)


def test_copies_of_the_current_data_cause_no_question():
    rehearsal = break_site("snapshot_taken db1", "all_members_stopped", "data_copied_elsewhere db2")
    assert rehearsal.diagnose().strategy == "repair"


def test_snapshot_of_data_that_was_given_up_does_not_overrule_that_choice():
    faults = ("member_stopped db1", "snapshot_taken db2", "all_members_stopped")
    assert find_saving_step(break_site(*faults, lost=["db2", "db3"]).diagnose()).target.name == "db1"


def test_majority_that_was_restored_by_hand_does_not_replace_the_original_data_unasked():
    rehearsal = break_site("member_stopped db3")
    for host in ("db1", "db2"):
        edit_report(rehearsal, host, data=find_report(rehearsal, host).data.model_copy(update={"cluster_id": "abc"}))
    assert "--lost db1 --lost db2" in rehearsal.diagnose().findings[-1].message
    rehearsal.model.accepts_loss = True
    assert isinstance(rehearsal.diagnose().loss, UnknownLoss)


@pytest.mark.parametrize("is_restored_by_hand", [False, True])
def test_restore_step_accepts_an_unrecorded_cluster_only_if_the_members_have_its_data(is_restored_by_hand):
    rehearsal = break_site("all_members_stopped", lost=["db2", "db3"])
    for report in list(rehearsal.reports) if is_restored_by_hand else ():
        data = report.data.model_copy(update={"cluster_id": "abc"})
        edit_report(rehearsal, report.host, data=data, recorded_data=None)
    rehearsal.model.accepts_loss = True
    [command] = (command for command in list_commands(rehearsal.diagnose()) if "bundlegen restore" in command)
    assert ("--accept-loss" in command) == is_restored_by_hand


def test_data_of_a_withdrawn_restore_is_not_replaced_by_an_earlier_copy_unasked():
    rehearsal = break_site("data_copied_elsewhere db1", "restore_built_before_enrollment")
    rehearsal.model.withdraw_latest_change()
    recovery = rehearsal.diagnose()
    assert (list_kinds(recovery)[-1], recovery.steps) == ("disputed-data", ())
    assert "install.sh snapshot there" in recovery.findings[-1].message
    rehearsal.model.accepts_loss = True
    assert "/mnt/old/member" in find_saving_step(rehearsal.diagnose()).command


def test_stopped_members_that_are_behind_their_own_records_prove_a_loss():
    rehearsal = break_site("all_members_stopped")
    for report in list(rehearsal.reports):
        record = report.recorded_data.model_copy(update={"index": report.data.index + 7})
        edit_report(rehearsal, report.host, recorded_data=record)
    assert "these 7 entries" in rehearsal.diagnose().loss.description


def test_mounts_that_hide_the_data_of_a_majority_are_removed_instead_of_a_restore():
    rehearsal = break_site("member_stopped db1", "majority_hidden_by_mounts")
    assert_recovery_without_loss(rehearsal)
    assert "restore" not in [recovery.strategy for recovery in rehearsal.diagnoses]


@pytest.mark.parametrize(
    ("part", "lead", "is_returned"),
    [("wal", 0, True), ("wal", -1, False), ("database", 1, True), ("database", 0, False)],
)
def test_misplaced_part_is_put_back_before_a_restore_if_it_adds_to_the_data_in_place(part, lead, is_returned):
    rehearsal = break_site("all_members_stopped", "data_deleted db1", "data_deleted db2")
    database = find_report(rehearsal, "db3").database
    found = MisplacedPart(path="/lost+found/#12", index=database.applied_index + lead)
    edit_report(rehearsal, "db2", database=database, **{f"misplaced_{part}": found})
    recovery = rehearsal.diagnose()
    assert (recovery.strategy != "restore") == is_returned
    if is_returned:
        stop, copy = [command for command in list_commands(recovery) if not command.startswith("bundlegen ")][:2]
        assert (stop.endswith("stop --local --expect-data none"), "'/lost+found/#12'" in copy) == (True, True)


@pytest.mark.parametrize("lost", [(), ("db2",)])
def test_no_step_is_planned_while_etcd_uses_another_data_directory(lost):
    rehearsal = break_site("all_members_stopped", lost=lost)
    edit_report(
        rehearsal, "db2", checks=(make_check(name="data-mount", verdict="warning", text="it is in /srv/restored"),)
    )
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.steps) == ("needs-input", ())
    assert "/srv/restored" in recovery.findings[-1].message


def test_restore_of_a_snapshot_names_the_newer_data_that_was_given_up():
    faults = ("snapshot_taken db1", "data_deleted db1", "data_deleted db3", "all_members_stopped")
    loss = break_site(*faults, lost=["db2"]).diagnose().loss
    assert any("leave out --lost db2" in text for text in loss.basis)


def replace_files(rehearsal, *hosts):
    check = make_check(
        name="data", verdict="warning", text="db was deleted or replaced while etcd is running", code="replaced-data"
    )
    for host in hosts:
        edit_report(rehearsal, host, checks=(check,))


def test_members_that_serve_from_replaced_files_rejoin_in_turn():
    rehearsal = break_site()
    replace_files(rehearsal, "db1", "db2")
    verbs = [command.split()[2] for command in list_commands(rehearsal.diagnose()) if "install.sh" in command]
    assert verbs == ["snapshot", "rejoin", "rejoin"]


def test_data_in_replaced_files_is_saved_before_a_source_is_chosen():
    rehearsal = break_site("data_deleted db2", "data_deleted db3")
    replace_files(rehearsal, "db1")
    recovery = rehearsal.diagnose()
    (stop,) = (step for step in recovery.steps if "saves the database that etcd still has open" in step.description)
    assert (recovery.outcome, stop.target.name) == ("needs-input", "db1")


def test_snapshot_is_preferred_to_a_disk_from_before_the_first_write():
    rehearsal = break_site("snapshot_taken db1", "data_deleted db2", "data_deleted db3", "all_members_stopped")
    report = find_report(rehearsal, "db1")
    empty = report.database.model_copy(update={"revision": 0, "applied_index": report.data.index})
    snapshot = report.snapshots[0].model_copy(update={"revision": report.data.index + 2})
    edit_report(rehearsal, "db1", database=empty, snapshots=(snapshot,))
    assert f"The steps restore {snapshot.path}" in rehearsal.diagnose().loss.description


def test_member_that_serves_a_separate_cluster_is_stopped_only_after_the_loss_is_accepted():
    rehearsal = break_site()
    data = find_report(rehearsal, "db3").data.model_copy(update={"cluster_id": "abc"})
    edit_report(rehearsal, "db3", data=data, etcd=EtcdProcess(is_running=True, has_leader=True))
    recovery = rehearsal.diagnose()
    assert (list_kinds(recovery)[-1], recovery.steps) == ("disputed-data", ())
    rehearsal.model.accepts_loss = True
    edit_report(rehearsal, "db3", has_payload=False)
    (stop,) = (command for command in list_commands(rehearsal.diagnose()) if " stop " in command)
    assert "--accept-downtime --expect-data abc:" in stop


def lower_revisions(rehearsal, *hosts):
    for host in hosts:
        edit_report(rehearsal, host, database=find_report(rehearsal, host).database.model_copy(update={"revision": 2}))


def test_member_whose_database_was_rebuilt_without_the_restored_keys_rejoins():
    rehearsal = break_site("all_members_stopped")
    lower_revisions(rehearsal, "db3")
    rehearsal.model.accepts_loss = True
    assert [step.target.name for step in rehearsal.diagnose().steps if " rejoin " in step.command] == ["db3"]


def test_majority_with_rebuilt_databases_does_not_outvote_the_complete_one():
    rehearsal = break_site("all_members_stopped")
    lower_revisions(rehearsal, "db1", "db3")
    assert "higher revision, run diagnose again with --lost db1 --lost db3" in rehearsal.diagnose().findings[-1].message
    rehearsal.model.lost.update(["db1", "db3"])
    assert find_saving_step(rehearsal.diagnose()).target.name == "db2"


@pytest.mark.parametrize(("other_hash", "claim"), [("a", KnownLoss), ("", NoLoss)])
def test_lower_revision_of_one_member_is_a_loss_only_if_the_others_share_its_data(other_hash, claim):
    rehearsal = break_site()
    *others, own = find_report(rehearsal, "db3").peers
    peers = (*(peer.model_copy(update={"hash": other_hash}) for peer in others), own)
    edit_report(rehearsal, "db3", peers=peers, checks=(make_check(name="past", verdict="failed", code="diverged"),))
    assert type(rehearsal.diagnose().loss) is claim


def test_api_server_that_works_with_another_etcd_is_not_switched_unasked():
    rehearsal = break_site(choices=FULL_SITE)
    edit_report(rehearsal, "cp1", api_server=ApiServer(etcd_addresses=("127.0.0.1",)))
    assert rehearsal.diagnose().steps == ()
    rehearsal.model.accepts_loss = True
    assert isinstance(rehearsal.diagnose().loss, UnknownLoss)


def test_members_with_reports_of_an_earlier_round_are_not_said_to_have_lost_writes():
    rehearsal = break_site("all_members_stopped")
    report = find_report(rehearsal, "db3")
    data = report.data.model_copy(update={"index": 9000, "commit": 9000})
    edit_report(rehearsal, "db3", data=data)
    assert list_kinds(rehearsal.diagnose())[-1] == "disputed-data"
    edit_report(rehearsal, "db3", requested_at=report.created_at)
    recovery = rehearsal.diagnose()
    assert ("disputed-data" in list_kinds(recovery), recovery.missing_reports) == (False, ("db1", "db2", "db3"))


@pytest.mark.parametrize(("given_up", "source"), [("db1", "db3"), ("db3", "db1")])
def test_operator_decides_between_the_last_two_members_if_their_data_differs(given_up, source):
    rehearsal = break_site("all_members_stopped", "data_deleted db2")
    error = "checkInitialHashKV failed: found data inconsistency with peers"
    edit_report(rehearsal, "db3", etcd=EtcdProcess(fatal_error=error, error_class="inconsistent"))
    assert list_kinds(rehearsal.diagnose())[-1] == "disputed-data"
    rehearsal.model.lost.add(given_up)
    step = find_saving_step(rehearsal.diagnose())
    assert (step.target.name, "--without-wal" in step.command) == (source, False)


def test_database_that_changed_during_the_report_is_read_again_before_a_snapshot_is_chosen():
    rehearsal = break_site("snapshot_taken db3", "wal_damaged db3", "data_deleted db1", "data_deleted db2")
    unread = {"revision": 0, "applied_index": 0, "was_changing": True}
    edit_report(rehearsal, "db3", database=find_report(rehearsal, "db3").database.model_copy(update=unread))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.missing_reports) == ("needs-input", ("db3",))
    assert any(" stop --local" in command for command in list_commands(recovery))


def test_reports_from_before_a_restore_do_not_lead_to_another_restore():
    rehearsal = break_site("data_deleted db1", "data_deleted db2")
    earlier = [report for report in rehearsal.reports if report.host != "db3"]
    assert rehearsal.recover() == "healthy"
    rehearsal.strike("all_members_stopped")
    rehearsal.collect_reports()
    rehearsal.reports = [*earlier, *(report for report in rehearsal.reports if report.host == "db3")]
    assert {"db1", "db2"} <= set(rehearsal.diagnose().missing_reports)


def test_healthy_cluster_with_data_in_another_directory_points_to_that_data():
    rehearsal = break_site()
    assert not rehearsal.diagnose().has_warnings
    copy = find_report(rehearsal, "db1").data.model_copy(update={"path": "/srv/old/member"})
    edit_report(rehearsal, "db1", other_data=(copy,))
    recovery = rehearsal.diagnose()
    assert (recovery.outcome, recovery.has_warnings) == ("healthy", True)
    assert any(note.endswith("--data-dir /srv/old/member") for note in recovery.notes)


@pytest.mark.parametrize(("seconds_later", "outcome"), [(60, "needs-input"), (-60, "recoverable")])
def test_snapshot_on_a_control_plane_is_named_and_needs_a_decision_if_it_is_newer(seconds_later, outcome):
    deletions = [f"data_deleted db{number}" for number in (1, 2, 3)]
    rehearsal = break_site("snapshot_taken db1", *deletions, choices=FULL_SITE)
    own = find_report(rehearsal, "db1").snapshots[0]
    other = own.model_copy(update={"path": "/var/backups/etcd.db", "taken_at": own.taken_at + seconds_later})
    edit_report(rehearsal, "cp1", other_snapshot=other)
    recovery = rehearsal.diagnose()
    assert recovery.outcome == outcome
    assert "cp1 has the etcd snapshot /var/backups/etcd.db" in str((recovery.findings, recovery.loss))


@pytest.mark.parametrize(("seconds_later", "outcome"), [(-60, "needs-input"), (-90_000, "recoverable")])
def test_last_member_that_may_be_older_than_a_snapshot_on_a_control_plane_needs_a_decision(seconds_later, outcome):
    rehearsal = break_site("member_stopped db1", "data_deleted db2", "data_deleted db3", choices=FULL_SITE)
    database = find_report(rehearsal, "db1").database.model_copy(update={"modified_at": 10**6})
    edit_report(rehearsal, "db1", database=database)
    edit_report(rehearsal, "cp1", other_snapshot=Snapshot(path="/var/backups/etcd.db", taken_at=10**6 + seconds_later))
    assert rehearsal.diagnose().outcome == outcome


def test_question_names_all_data_that_accepting_the_loss_gives_up():
    rehearsal = break_site("member_stopped db4", "member_stopped db5", members=5)
    for host in ("db1", "db2", "db3"):
        edit_report(rehearsal, host, data=find_report(rehearsal, host).data.model_copy(update={"cluster_id": "abc"}))
    question = rehearsal.diagnose().findings[-1].message
    assert all(f"{host} has the data of the cluster that the store expects" in question for host in ("db4", "db5"))


def test_compressed_wal_needs_a_decision_before_another_member_is_restored():
    rehearsal = break_site("member_stopped db1", "data_deleted db2", "data_deleted db3")
    archive = UnreadFile(path="/var/lib/etcd/member/wal/0-0.wal.gz", modified_at=2 * 10**9)
    edit_report(rehearsal, "db2", archives=(archive,))
    recovery = rehearsal.diagnose()
    assert (recovery.steps, f"{archive.path} on db2" in recovery.findings[-1].message) == ((), True)
    assert "install.sh stop --local" in recovery.findings[-1].message.partition("unpack")[0]
    rehearsal.model.accepts_loss = True
    assert {item.target.name for item in rehearsal.diagnose().given_up} == {"db1", "db2", "db3"}


def test_database_that_is_ahead_of_every_wal_is_not_said_to_lack_their_entries():
    rehearsal = break_site("member_stopped db1", "snapshot_taken db2", "all_members_stopped")
    for host in ("db2", "db3"):
        outdated = find_report(rehearsal, host).data.model_copy(update={"index": 1, "commit": 1})
        edit_report(rehearsal, host, data=outdated, recorded_data=None, snapshots=())
    recovery = rehearsal.diagnose()
    assert "--without-wal" in find_saving_step(recovery).command
    assert not any("lacks the writes" in text for text in recovery.loss.basis)


def test_newer_database_is_restored_if_only_etcd_has_noticed_that_its_wal_is_damaged():
    rehearsal = break_site("member_stopped db3", "snapshot_taken db1", "all_members_stopped")
    crash = EtcdProcess(fatal_error="discovery failed: wal: crc mismatch", error_class="wal")
    for host in ("db1", "db2"):
        edit_report(rehearsal, host, etcd=crash, snapshots=())
    step = find_saving_step(rehearsal.diagnose())
    assert (step.target.name != "db3", "--without-wal" in step.command) == (True, True)


def test_snapshot_that_is_ahead_of_its_own_host_needs_a_decision_although_another_member_goes_further():
    faults = ("wal_damaged db3", "snapshot_taken db1", "member_stopped db1", "data_deleted db2")
    rehearsal = break_site(*faults)
    assert rehearsal.diagnose().outcome == "recoverable"
    edit_report(rehearsal, "db3", snapshots=find_report(rehearsal, "db1").snapshots)
    assert "on db3 is ahead of the data on that host's disk" in rehearsal.diagnose().findings[-1].message


@pytest.mark.parametrize(("lacks_writes", "strategy"), [(True, "replace"), (False, "none")])
def test_serving_member_is_recreated_only_if_a_host_has_found_its_revision_too_low(lacks_writes, strategy):
    rehearsal = break_site()
    positions = [(9000, False), (9000, False), (3000, lacks_writes)]
    peers = [
        peer.model_copy(update={"hash": "", "revision": revision, "lacks_writes": is_lacking})
        for peer, (revision, is_lacking) in zip(find_report(rehearsal, "db1").peers, positions, strict=True)
    ]
    edit_report(rehearsal, "db1", peers=tuple(peers))
    recovery = rehearsal.diagnose()
    assert recovery.strategy == strategy
    assert [item.target.name for item in recovery.given_up] == (["db3"] if strategy == "replace" else [])


def test_diverged_data_is_not_given_up_unasked_for_a_database_without_its_wal():
    rehearsal = break_site("all_members_stopped")
    for host in ("db1", "db2"):
        edit_report(rehearsal, host, data=find_report(rehearsal, host).data.model_copy(update={"index": 3}))
    lower_revisions(rehearsal, "db3")
    recovery = rehearsal.diagnose()
    assert ("The data on db3 has diverged" in recovery.findings[-1].message, recovery.steps) == (True, ())
    rehearsal.model.accepts_loss = True
    assert find_saving_step(rehearsal.diagnose()).target.name != "db3"


@pytest.mark.parametrize("answer", ["--accept-loss", "--lost"])
def test_majority_does_not_outvote_diverged_data_unasked_or_prove_that_nothing_is_lost(answer):
    rehearsal = break_site("data_diverged db3")
    recovery = rehearsal.diagnose()
    assert ("The data on db3 has diverged" in recovery.findings[-1].message, recovery.steps) == (True, ())
    if answer == "--lost":
        rehearsal.model.lost.add("db3")
    else:
        rehearsal.model.accepts_loss = True
    recovery = rehearsal.diagnose()
    assert (recovery.strategy, type(recovery.loss)) == ("replace", UnknownLoss)
