"""Decision tables for the steps that add, remove and re-create members."""

import pytest

from tests.support.shell.decision_tables import assert_decisions, each_refuses


def test_member_is_added_as_a_learner_and_only_to_a_stable_cluster():
    setup = """
    lists m2 m3; without has_left_cluster
    stub request_member_change '[[ $3 != *isLearner?:true* ]] || show "$2" learner; lists m1+learner m2 m3'
    """
    table = {
        "": "journal_append add learner journal_append",
        "down m2": "failed",
        "without request_member_change": "journal_append failed",
        # The journal entry would make a rollback remove the member.
        "lists m1 m2 m3": "ok",
        "lists m1 m2 m3; without has_wal": "journal_append",
        "lists m1+learner m2 m3": "journal_append",
        "lists m1+learner m2 m3; journal joins": "ok",
        "lists m1+learner m2 m3; journal joins; given has_left_cluster": "journal_append",
    }
    assert_decisions("join_cluster", setup, table)


def test_learner_is_promoted_only_if_it_runs_and_has_all_data():
    setup = """
    lists m1+learner m2 m3; given is_expected_etcd_running probe_local_member
    given fetch_member_statuses compare_revisions
    without has_fatal_etcd_error; stub fail_unhealthy 'fail unhealthy'
    """
    table = {
        "": "request_member_change",
        "lists m1 m2 m3": "ok",
        "PROGRESS_BY_MEMBER=([m1]=lacking)": "failed",
        "PROGRESS_BY_MEMBER=([m1]=lagging)": "failed",
        "PROGRESS_BY_MEMBER=([m1]=reached [m2]=lacking)": "request_member_change",
        "without is_expected_etcd_running": "failed",
        "without probe_local_member": "failed",
        "without request_member_change": "failed",
        "without probe_local_member; given has_fatal_etcd_error": "failed",
    }
    assert_decisions("promote_to_voter", setup, table)


def test_removed_host_is_uninstalled_only_after_a_snapshot_and_after_it_has_left():
    setup = """
    isolate remove_this_member; prints list_undoable_journals journal; CONF[CHANGE]=2-remove
    spy take_pre_change_snapshot leave_cluster run_rollback
    """
    table = {
        "": "take_pre_change_snapshot leave_cluster run_rollback",
        "stub pass_gate_for_removal 'show gate'": "take_pre_change_snapshot gate leave_cluster run_rollback",
        "refusing require_preflight_pass": "refused",
        "refusing require_preflight_pass; given list_etcd_pids": "refused",
        "refusing require_preflight_pass; given list_undoable_journals": "refused",
        "stub leave_cluster 'printf -v $1 error; false'": "take_pre_change_snapshot failed",
        "given list_undoable_journals list_etcd_pids": "leave_cluster",
        "given list_undoable_journals list_etcd_pids; LAST_UNINSTALLED_CHANGE=2-remove": "ok",
        "given list_undoable_journals list_etcd_pids; without is_live_system": "ok",
    }
    assert_decisions("remove_this_member", setup, table)


def test_bundle_removes_other_members_only_once():
    """A later change may have added a new member at the same address."""
    setup = """
    CONF[REMOVES]=m3; stub list_generations 'echo journal'; given is_journal_of_this_bundle
    spy remove_other_leaving_members; spy_arguments journal_append
    """
    table = {
        "": "remove_other_leaving_members out",
        "journal out": "ok",
        "journal out; without is_journal_of_this_bundle": "remove_other_leaving_members out",
        "CONF[REMOVES]=": "ok",
    }
    assert_decisions("remove_unreachable_members", setup, table)


def test_peer_url_changes_only_in_a_stable_cluster_and_after_it_is_journaled():
    setup = "CONF[OPERATION]=replace; lists m1+moved m2 m3"
    table = {
        "": "journal_append request_member_change",
        "lists m1 m2 m3": "ok",
        "down m2": "failed",
        "lists m2 m3": "failed",
        "without request_member_change": "journal_append failed",
    }
    assert_decisions("update_member_peer_url", setup, table)


def test_only_alarms_of_former_members_are_cleared():
    setup = "given fetch_alarms; stub disarm_alarm 'show $2:$3'"
    table = {
        "ACTIVE_ALARMS=(9:CORRUPT 2:CORRUPT 0:CORRUPT)": "9:CORRUPT",
        "ACTIVE_ALARMS=(9:CORRUPT); returns fetch_member_list 0 1": "ok",
        "ACTIVE_ALARMS=(9:CORRUPT); returns has_no_alarm 0 1": "9:CORRUPT failed",
        "ACTIVE_ALARMS=(9:CORRUPT); down m2": "failed",
    }
    assert_decisions("clear_lost_member_alarms", setup, table)


def test_rejoin_gives_up_the_data_only_after_every_guard():
    setup = """
    isolate do_rejoin recreate_member; REJOIN_STATE[new_member_id]=1
    spy require_safe_stop remove_own_member retire_member_data add_own_learner
    """
    table = {
        "": "require_safe_stop remove_own_member retire_member_data add_own_learner",
        "given list_etcd_pids": "remove_own_member retire_member_data add_own_learner",
        "given is_local_member_serving; stub require_capable_peers 'show $1; exit'": "yes",
        "given is_local_member_serving; stub remove_own_member 'show $1; exit'": "require_safe_stop yes",
        "ABSENT_PEERS=m5; refusing add_own_learner": "require_safe_stop remove_own_member refused",
        "given has_rejoined_wal": "ok",
        **each_refuses("require_tools require_rejoinable_host"),
        **each_refuses("require_capable_peers require_peers_up_to_date require_rejoin_space"),
        **each_refuses("require_admission read_data_position require_safe_stop"),
        "refusing begin_rejoin": "require_safe_stop refused",
    }
    assert_decisions("do_rejoin", setup, table)


def test_rejoin_needs_space_for_the_database_and_a_wal():
    table = {"free_kib 228*1024": "ok", "free_kib 228*1024-1": "refused"}
    assert_decisions("require_rejoin_space", "PEER_DATABASE_BYTES=$((100 << 20))", table)


def test_rejoin_trusts_only_the_installed_cluster():
    setup = """
    stub etcd_request_all 'HTTP_STATUS_BY_MEMBER=([m2]= [m3]=200) HTTP_BODY_BY_MEMBER=([m2]= [m3]=${MEMBER_LIST})'
    read_rejoin_state || true; REJOIN_STATE[new_member_id]=1
    given read_member_record; MEMBER_RECORD[CLUSTER_ID]=77; prints initial_cluster_id 5
    """
    table = {
        "": "yes",
        "REJOIN_STATE[new_member_id]=-": "no",
        "lists m1+new m2 m3": "no",
        "lists m2 m3": "no",
        "MEMBER_RECORD[CLUSTER_ID]=777": "refused",
        "REJOIN_STATE[cluster_id]=78": "refused",
        "without read_member_record": "yes",
        "without read_member_record; wal_of 78 1": "refused",
        "given is_authentication_refusal": "refused",
    }
    assert_decisions("ask has_rejoined_wal", setup, table)


def test_rejoin_counts_only_peers_that_answer_as_themselves_and_have_a_leader():
    setup = """
    stub fetch_installed_member_list fetch_member_list; given etcd_request_all
    status() {
      printf -v "HTTP_BODY_BY_MEMBER[$1]" \\
        '{"header":{"cluster_id":"77","member_id":"%s"},"leader":"%s","raftTerm":"%s","raftIndex":"%s"}' "${@:2}"
    }
    status m2 2 2 4 70; status m3 3 2 3 60
    """
    table = {
        "": "4 70",
        "status m3 3 2 5 80": "5 80",
        "status m3 2 2 3 60": "refused",
        "status m3 3 0 3 60": "refused",
        "lists m1+renamed m2 m3": "refused",
        "lists m1+moved m2 m3": "refused",
        "without fetch_installed_member_list": "refused",
        "lists m1 m2 m3+learner": "refused",
        "lists m1 m2 m3 m4+learner; status m3 3 0 3 60; status m4 4 2 3 60": "refused",
    }
    assert_decisions("survey_peers || refuse problem; show ${PEER_RAFT_TERM} ${PEER_RAFT_INDEX}", setup, table)


def test_rejoin_judges_an_unreadable_wal_by_the_recorded_position():
    setup = "files data/member/; given read_member_record; PEER_RAFT_INDEX=70 MEMBER_RECORD[RAFT_INDEX]=71"
    table = {
        "": "refused",
        "MEMBER_RECORD[RAFT_INDEX]=70": "ok",
        "CONF[DATA_DIR]=empty": "ok",
        "DATA_POSITION=([cluster_id]=4d [term]=0 [commit]=5 [is_wal_damaged]=true)": "refused",
        "DATA_POSITION=([cluster_id]=4d [term]=0 [commit]=5 [is_wal_damaged]=false)": "ok",
    }
    assert_decisions("require_peers_up_to_date", setup, table)


def test_rejoin_moves_the_data_only_while_etcd_cannot_start():
    setup = "files data/member/ wal/ etcd.yaml; spy stop_etcd"
    table = {
        "": "withhold_manifest stop_etcd move_data",
        "CONF[WAL_DIR]=wal": "withhold_manifest stop_etcd move_data move_data",
        "POD_MANIFEST=missing": "stop_etcd move_data",
        "without stop_etcd": "withhold_manifest failed",
        "without move_data": "withhold_manifest stop_etcd failed",
    }
    assert_decisions("retire_member_data -retired", setup, table)


def test_rejoined_member_starts_only_with_the_wal_of_its_new_id():
    setup = """
    isolate add_own_learner postpone_rejoin create_rejoined_wal start_rejoined_member fail_unhealthy fail_to_add_member
    lists m1+learner+unstarted m2 m3; OWN_MEMBER_ID=1 REJOIN_STATE[token]=-; spy release_manifest remove_rejoin_state
    """
    table = {
        "": "release_manifest remove_rejoin_state",
        "without survey_peers": "failed",
        "OWN_MEMBER_ID=''; without request_learner": "failed",
        "OWN_MEMBER_ID='' ABSENT_PEERS=m5; without request_learner": "unhealthy",
        "wal_of 77 9": "failed",
        "WAL_MEMBER_ID=1; without read_local_wal_identity": "failed",
        "without write_member_record": "failed",
        "without wait_for_etcd_health": "release_manifest failed",
    }
    assert_decisions("add_own_learner; create_rejoined_wal; start_rejoined_member", setup, table)


def test_leadership_goes_to_the_most_advanced_voter_that_follows_this_member():
    setup = """
    status() {
      printf -v "HTTP_BODY_BY_MEMBER[$1]" \\
        '{"header":{"member_id":"%s"},"leader":"%s","raftIndex":"%s","isLearner":%s}' "${1#m}" "$2" "$3" "${4:-false}"
    }
    status m1 1 100; status m2 1 99; status m3 1 100
    stub fetch_etcd_status 'parse_json "${HTTP_BODY_BY_MEMBER[m1]}"'
    given etcd_request_all; spy_arguments transfer_leadership
    """
    table = {
        "": "3 yes",
        "status m3 1 98": "2 yes",
        "status m3 0 100": "2 yes",
        "status m3 1 100 true": "2 yes",
        "status m1 2 100; status m3 2 100": "no",
        "status m2 0 99; status m3 0 100": "no",
    }
    assert_decisions("ask hand_over_leadership", setup, table)


def test_member_counts_as_removed_only_when_etcd_no_longer_lists_it():
    table = {
        "lists m1 m2": "yes",
        "": "no",
        "without request_member_change": "no",
        "MEMBER_IDS=(); without fetch_member_list": "no",
    }
    assert_decisions("ask remove_member 10.0.0.2 3", "given request_member_change", table, real_effects=True)


def test_write_request_is_sent_only_by_the_machine_with_the_members_address():
    """Status 1 means that the change was not applied, and 2 that its outcome is unknown."""
    setup = r"""
    given has_member_address log_effect; code=200 reply='{"members":[{"ID":"1"}]}'
    stub send_write_request 'show sent; printf "HTTP/1.0 %s X\r\n\r\n%s" "${code}" "${reply}"'
    """
    table = {
        "": "sent 0",
        "without has_member_address": "1",
        "code=500": "sent 2",
        "reply={}": "sent 2",
        """code=500 reply='{"message":"unhealthy cluster"}'""": "sent 1",
        """code=500 reply='{"message":"timed out"}'""": "sent 2",
        "given send_write_request": "2",
    }
    call = 'status=0; request_member_change 10.0.0.2 remove {} || status=$?; show "${status}"'
    assert_decisions(call, setup, table, real_effects=True)


def test_change_of_the_member_list_is_described_without_json():
    table = {
        """body='{"ID":"18446744073709551615"}'""": "x member ffffffffffffffff",
        """body='{"peerURLs":["https://[fd00::1]:2380"],"isLearner":true}'""": "x member at https://[fd00::1]:2380",
    }
    assert_decisions('show "$(describe_member_change x "${body}")"', "", table, real_effects=True)


def test_replaced_member_keeps_its_data_only_at_a_new_address_and_without_alarms():
    refusals = ("ALARM=CORRUPT", "without has_member_moved", "without can_add_member", "without has_bundle_keys")
    table = {"": "yes"} | dict.fromkeys(refusals, "no")
    assert_decisions("ask can_move_member", "given can_add_member has_member_moved; ALARM=", table)


def test_rerun_of_a_join_skips_the_join_only_for_a_complete_member():
    setup = """
    CONF[OPERATION]=add; given has_managed_binaries is_change_complete; without can_reinstate_member needs_revival
    """
    table = {"": "configure", "without has_wal": "join", "without is_change_complete": "join"}
    assert_decisions("select_task; show ${TASK}", setup, table)


def test_failed_rejoin_gives_up_the_new_member_only_if_it_crashes():
    table = {"": "write_rejoin_state", "without has_fatal_etcd_error": "ok", "without read_rejoin_state": "ok"}
    assert_decisions("forget_crashing_member", "given read_rejoin_state has_fatal_etcd_error", table)


def test_clients_are_sent_away_before_the_removal_if_the_others_can_commit_it_alone():
    setup = """
    given hand_over_leadership remove_origin_marker; spy end_etcd_processes remove_member; MAY_SEND_CLIENTS_AWAY=yes
    stub find_etcd_processes 'ETCD_PIDS=(100)'; given take_turn take_cluster_lock
    """
    table = {
        "": "end_etcd_processes remove_member yes",
        "members m1 m2": "remove_member yes",
        "members m1 m2 m3 m4; down m4": "remove_member yes",
        "down m3": "no",
        "MAY_SEND_CLIENTS_AWAY=no": "remove_member yes",
    }
    assert_decisions("ask leave_cluster error", setup, table)


def test_departure_is_journaled_so_that_a_rollback_does_not_restart_the_member():
    setup = "given hand_over_leadership remove_origin_marker remove_member take_turn take_cluster_lock"
    table = {"": "write_journal yes", "without write_journal": "no"}
    assert_decisions("ask leave_cluster error journal", setup, table)


def test_admission_is_denied_only_on_evidence():
    setup = """
    declare -A versions=([10.0.0.2]=3.6.14 [10.0.0.3]=3.6.14)
    answer_version() {
      [[ -n ${versions[$1]} ]] && printf -v "$2" %s "${versions[$1]}" && ETCD_CLUSTER_VERSION=${cluster}
    }
    stub query_etcd_version 'answer_version "$@"'
    stub etcd_request_all 'HTTP_BODY_BY_MEMBER=([m2]="" [m3]=${status})'
    image=etcd:3.6.11-0 cluster=3.6.0 status='' enabled='"downgradeInfo":{"enabled":true}'
    fetch_member_list
    """
    table = {
        "": "yes",
        """status='{"leader":"2",'${enabled}'}'""": "no",
        # A member without a leader may have missed the cancellation.
        """status='{'${enabled}'}'""": "yes",
        "image=etcd:3.7.1-0": "yes",
        "image=etcd:latest": "yes",
        "image=etcd:3.5.26-0@sha256:0123": "no",
        "image=etcd:3.5.26-0 cluster=3.5.0": "no",
        "image=etcd:3.5.26-0 cluster=3.5.0; versions[10.0.0.3]=3.5.26": "yes",
        "image=etcd:3.5.26-0 cluster=3.5.0; versions[10.0.0.2]=''": "yes",
        "image=etcd:3.5.26-0; versions[10.0.0.2]=''": "no",
        "image=etcd:3.5.26-0; without query_etcd_version": "yes",
    }
    assert_decisions('ask would_etcd_admit "${image}"', setup, table)


@pytest.mark.parametrize("step", ["join_cluster", "remove_lost_member"])
def test_step_asks_again_whether_etcd_would_admit_the_member(step):
    setup = """
    given can_add_member take_cluster_lock; without has_wal has_journal_entry find_member_id; CACHED_ETCD_IMAGE=etcd
    stub journal_append 'show journaled; exit'; stub find_lost_member 'member_id=1'
    """
    assert_decisions(step, setup, {"given would_etcd_admit": "journaled", "without would_etcd_admit": "failed"})


def test_member_that_moves_needs_no_admission():
    setup = "given can_add_member; without has_wal would_etcd_admit; CACHED_ETCD_IMAGE=etcd"
    assert_decisions("ask can_join_cluster", setup, {"TASK=move": "yes", "TASK=replace": "no"})
