"""Decision tables for the guards of the quorum and the membership."""

from tests.support.shell.decision_tables import assert_decisions, extract_function

RESTARTING = "given is_etcd_restart_needed probe_installed_member describe_connection_failure"
# test_gate.py covers the other questions of the gate.
QUORUM_ONLY = f"{RESTARTING}; without is_local_member_in_service; given load_rollback_state detect_expected_restart"
QUORUM_ONLY += "; given is_local_member_serving take_cluster_lock"
NO_LIST = "stub fetch_member_list 'parse_member_list {}'"
REPLACING = """
TASK=replace CONF[OPERATION]=replace
prints get_previous_peer_url https://10.0.0.1:2380
without is_member_responding
"""
MOVING = "prints get_previous_peer_url https://10.0.1.1:2380; lists m1+moved m2 m3"
ALARM = """
alarm() {
  stub has_no_alarm 'ALARM=CORRUPT; return 1'
  stub fetch_alarms "ACTIVE_ALARMS=($*)"
  given has_known_leader describe_alarms
}
"""
REMOVING = """
TASK=leave CONF[REMOVES]=m1 PREVIOUS_MEMBERS=(m1 m2 m3)
PREVIOUS_ADDRESS=([m1]=10.0.0.1 [m2]=10.0.0.2 [m3]=10.0.0.3)
given is_same_member_installed fetch_server_certificate
without is_member_responding
"""


def test_every_cause_of_a_restart_is_predicted():
    setup = """
    given manifest_is_current is_same_runtime
    without is_kubelet_upgrade_pending has_missing_files has_restored_member_started
    stub lookup_restart_effect 'RESTART_EFFECT=$1'; stub add_desired_file 'given has_missing_files'
    changes() { ENTRY_PATH=("$@"); }
    """
    table = {
        "": "no",
        "given has_missing_files": "yes",
        "without manifest_is_current": "yes",
        "given has_interrupted_transaction": "yes",
        "without is_same_runtime": "yes",
        "changes none kubelet": "no",
        "changes none kubelet; given is_kubelet_upgrade_pending": "yes",
        **{f"changes none {effect}": "yes" for effect in ("etcd", "pod", "runtime")},
        "given has_missing_files; given list_etcd_pids": "yes",
        "given has_missing_files; without has_wal": "yes",
        "given has_missing_files list_etcd_pids; without has_wal": "no",
        "given has_missing_files; without is_live_system": "no",
        "given has_missing_files; CONF[OPERATION]=restore": "no",
        "given has_missing_files has_restored_member_started; CONF[OPERATION]=restore": "yes",
    }
    assert_decisions("ask is_etcd_restart_needed", setup, table)


def test_quorum_check_counts_the_voters_that_etcd_lists():
    table = {
        "": "ok",
        "down m2": "refused",
        "down m2 m3": "refused",
        "down m1 m2 m3; without probe_installed_member": "ok",
        "down m2; without is_etcd_restart_needed would_install_restart_kubelet": "ok",
        "down m2; without is_etcd_restart_needed; given would_install_restart_kubelet": "refused",
        "without is_etcd_restart_needed; given would_install_restart_kubelet": "ok",
        "members m1 m2": "warning",
        "members m1 m2; returns probe_installed_member 2": "warning",
        "members m1 m2 m3 m4 m5; down m2": "ok",
        "MEMBER_STATE[m2]=unhealthy; given has_known_leader": "ok",
        "MEMBER_STATE[m2]=unhealthy; without has_known_leader": "refused",
        "members m1 m2 m3 m4; lists m1 m2 m3 m4+learner; down m2": "refused",
        "down m4; lists m1 m2 m3 m4+learner": "ok",
        "members m1 m2 m3 m4; lists m1 m2 m3 m4+learner; down m4": "ok",
        f"CONF[OPERATION]=restore PREVIOUS_MEMBERS=(m1); down m2; {NO_LIST}": "refused",
        "down m4; lists m1 m2 m3 m4": "refused",
        f"down m2; {NO_LIST}": "refused",
        f"members m1 m2 m3 m4 m5; PREVIOUS_MEMBERS=(m1 m2 m3); down m2; {NO_LIST}": "refused",
        "members m1 m2; down m1 m2": "warning",
        "members m1 m2; down m1 m2; without probe_installed_member": "ok",
    }
    assert_decisions("check quorum", RESTARTING, table)


def test_member_that_does_not_answer_its_host_counts_as_voting_without_evidence_to_the_contrary():
    setup = f"""
    {RESTARTING}; returns probe_installed_member 3; down m1; given has_peer_connection; without has_known_leader
    """
    table = {
        "": "kept yes",
        "down m3": "lost yes",
        "down m2 m3": "unknown yes",
        "down m3; MEMBER_STATE[m2]=unhealthy": "none no",
        "down m3; MEMBER_STATE[m2]=unhealthy; given probe_installed_member": "unknown yes",
        "down m3; without has_peer_connection": "none no",
        "down m3; given list_etcd_pids": "none no",
        "down m3; returns probe_installed_member 1": "none no",
        "down m3; returns probe_installed_member 2; ETCD_REPORTED_FAULT=${READ_TIMEOUT_FAULT}": "lost yes",
        "down m3; returns probe_installed_member 2; without has_peer_connection": "lost yes",
        "members m1; without has_peer_connection": "small yes",
    }
    assert_decisions('assess_quorum; show "${QUORUM_STATE}" "${MAY_BE_VOTING}"', setup, table)


def test_restart_needs_every_other_member_unless_this_one_is_down():
    five = f"{RESTARTING}; members m1 m2 m3 m4 m5"
    table = {
        "": "ok",
        "down m2": "refused",
        "down m2; IS_REVIVING=yes": "refused",
        "down m2; given list_etcd_pids": "refused",
        "down m2; IS_REVIVING=yes; given list_etcd_pids": "ok",
        "down m2; IS_RETURNING_MEMBER=yes; given list_etcd_pids": "ok",
        "down m2; DATABASE_WAS_FULL=yes": "refused",
        "MEMBER_STATE[m2]=unhealthy; given has_known_leader": "refused",
        "MEMBER_STATE[m2]=unhealthy; given has_known_leader; DATABASE_WAS_FULL=yes": "ok",
        "lists m1 m2 m3 m4 m5+learner": "refused",
    }
    assert_decisions("assess_quorum; check other-members", five, table)


def test_quorum_is_checked_again_under_the_lock_unless_the_run_ends_an_outage():
    setup = f"""
    {QUORUM_ONLY}; spy take_cluster_lock
    reject_new_keys() {{ members m1 m2 m3; [[ ${{KEY_SOURCE}} == earlier ]] || down m2 m3; }}
    outage() {{ down m1 m2 m3; without probe_installed_member; run_checks quorum; members m1 m2 m3; }}
    recovered() {{ given probe_installed_member; down m2; }}
    """
    table = {
        "": "take_cluster_lock",
        "without is_etcd_restart_needed": "ok",
        "down m2": "take_cluster_lock failed",
        "down m2 m3": "take_cluster_lock failed",
        "stub take_cluster_lock 'down m2'": "failed",
        "without take_cluster_lock": "failed",
        "returns take_cluster_lock 2": "failed",
        "without take_cluster_lock; IGNORED_CHECKS=(lock)": "ok",
        "without take_cluster_lock; members m1": "ok",
        "without take_cluster_lock; members m1; lists m1 m2 m3": "failed",
        "without take_cluster_lock is_local_member_serving probe_installed_member": "ok",
        "without take_cluster_lock; given list_etcd_pids": "ok",
        "outage; recovered": "take_cluster_lock failed",
        "IS_REVIVING=yes; run_checks quorum; down m2": "take_cluster_lock failed",
        "IS_REVIVING=yes; outage; recovered": "take_cluster_lock",
        "IS_REVIVING=yes; outage; recovered; returns take_cluster_lock 2": "warning",
        "IS_REVIVING=yes; outage; recovered; without take_cluster_lock": "failed",
        "CONF[CA_ROUND]=renewal; outage; recovered": "take_cluster_lock",
        "stub probe_members_after_election reject_new_keys; ORIGINAL_FILES[key]=backup": "take_cluster_lock",
    }
    assert_decisions("require_safe_restart", setup, table)


def test_member_joins_only_a_stable_cluster_and_never_twice():
    setup = f"{ALARM} TASK=join CONF[OPERATION]=add; without has_wal; lists m2 m3"
    table = {
        "": "ok",
        "down m3": "refused",
        "lists m2": "refused",
        "lists m2 m3 m4": "refused",
        "lists m2 m3+learner": "refused",
        "MEMBER_LIST=${MEMBER_LIST/cluster_id/other}": "refused",
        "members m1": "refused",
        "alarm 9:CORRUPT": "refused",
        "MEMBER_STATE[m2]=unhealthy; given is_unhealthy_due_to_alarm describe_alarms": "refused",
        "lists m1+learner+unstarted m2 m3": "ok",
        "lists m1 m2 m3": "refused",
        "lists m1 m2 m3; given has_wal": "ok",
        "lists m1 m2 m3; given has_interrupted_transaction": "ok",
    }
    assert_decisions("check joining", setup, table)


def test_only_a_silent_member_is_replaced_or_moved():
    table = {
        "": "ok",
        "given is_member_responding": "refused",
        "given is_member_responding; lists m2 m3": "ok",
        "down m2": "refused",
        "alarm 1:CORRUPT 9:CORRUPT": "ok",
        "alarm 1:CORRUPT 2:CORRUPT": "refused",
        "alarm 0:CORRUPT": "refused",
        "alarm 1:CORRUPT 2:NOSPACE": "ok",
        "alarm 1:CORRUPT; without fetch_alarms": "refused",
        "alarm 1:CORRUPT; MEMBER_STATE[m2]=unhealthy": "ok",
        "alarm 1:CORRUPT; MEMBER_STATE[m2]=unhealthy; down m3": "refused",
        "alarm 2:CORRUPT; MEMBER_STATE[m2]=unhealthy": "refused",
        "alarm; MEMBER_STATE[m2]=unhealthy": "refused",
        # The member could keep its data, which a replacement would move aside.
        MOVING: "refused",
        f"{MOVING}; wal_of 77 9": "ok",
        f"{MOVING}; without read_local_wal_identity; WAL_MEMBER_ID=1": "ok",
        f"{MOVING}; journal joins": "ok",
        f"{MOVING}; TASK=move": "ok",
        f"{MOVING}; TASK=move; given is_member_responding; without has_address": "refused",
        f"{MOVING}; TASK=move; only_for 10.0.1.1 is_member_responding; only_for 10.0.0.1 has_address": "refused",
        f"{MOVING}; wal_of 77 9; only_for 10.0.1.1 is_member_responding": "refused",
        f"{MOVING}; TASK=move; given is_member_responding has_address list_etcd_pids": "refused",
        f"{MOVING}; TASK=move; given is_member_responding has_address": "ok",
        "alarm; stub has_no_alarm 'ALARM=unknown; false'": "refused",
    }
    assert_decisions("check replaceable", ALARM + REPLACING, table)


def test_resumed_replacement_never_removes_the_new_member():
    table = {
        "": "journal_append remove_member",
        "down m2": "failed",
        "lists m2 m3": "ok",
        "journal joins; lists m1+new m2 m3": "ok",
        "journal 'gone 1'; lists m1+new m2 m3": "ok",
        "journal 'gone 1'; JOURNALED_ITEMS[1]=gone": "remove_member",
        "without remove_member": "journal_append failed",
        "without take_cluster_lock": "failed",
        "prints get_previous_peer_url https://10.0.1.1:2380": "journal_append remove_member",
    }
    assert_decisions("remove_lost_member", f"{REPLACING}given take_cluster_lock release_cluster_lock", table)


def test_member_leaves_only_in_its_turn_and_from_its_own_host():
    table = {
        "": "ok",
        "down m2": "refused",
        "lists m1 m2 m3 m4": "refused",
        "without is_same_member_installed": "refused",
        "without is_same_member_installed; given list_etcd_pids": "refused",
        "without is_same_member_installed; HOST_STATE_DIR=empty": "refused",
        "wal_of 77 9": "refused",
        "lists m2 m3": "ok",
        "CONF[REMOVES]='m2 m1'; down m2": "ok",
        "CONF[REMOVES]='m2 m1'; given is_member_responding": "refused",
        "CONF[REMOVES]='m1 m2'; given is_member_responding": "ok",
        "CONF[REMOVES]='m2 m1'; lists m1 m2+renamed m2+new+moved m3": "refused",
    }
    assert_decisions("check leaving", REMOVING, table)


def test_member_is_removed_from_another_host_only_while_it_is_silent():
    setup = f"{REMOVING} TASK=renew CONF[REMOVES]=m3; without is_unhealthy_due_to_alarm"
    setup += "\nstub list_generations 'echo 1'; given is_journal_of_this_bundle take_cluster_lock"
    hung = "prints fetch_server_certificate certificate"
    ambiguous = "lists m1 m2 m3+renamed m3+new+moved"
    alarm = "down m1 m2 m3; given is_unhealthy_due_to_alarm describe_alarms"
    refusals = ("given is_member_responding", hung, ambiguous, "down m1 m2 m3", alarm)
    assert_decisions("check gone", setup, {"": "ok"} | dict.fromkeys(refusals, "refused"))
    table = {
        "": "remove_member journal_append",
        "lists m1 m2 m3+unstarted": "remove_member journal_append",
        "lists m1 m2 m3+renamed": "journal_append",
        "without remove_member": "failed",
        "without take_cluster_lock": "failed",
        # A later change may have added the member again.
        "journal out": "ok",
        "journal out; without is_journal_of_this_bundle": "remove_member journal_append",
    }
    assert_decisions("remove_unreachable_members", setup, table | dict.fromkeys(refusals, "failed"))


def test_member_removes_itself_only_if_the_rest_has_a_quorum():
    removed = "remove_member yes"
    table = {
        "": removed,
        "down m2": "no",
        "down m2 m3": "no",
        "members m1 m2": removed,
        "members m1 m2 m3 m4; down m2": removed,
        "members m1 m2 m3 m4; down m2 m3": "no",
        "members m1 m2 m3 m4 m5; down m2": removed,
        "members m1 m2 m3 m4 m5; down m2 m3": "no",
        "members m1 m2 m3 m4; lists m1 m2 m3 m4+learner; down m2": "no",
        "members m1 m2 m3 m4; lists m1+learner m2 m3 m4; down m2 m3; without hand_over_leadership": removed,
        "VERB=uninstall; given has_address": removed,
        "VERB=uninstall; without has_address": "no",
        "VERB=rollback; without has_address": "no",
        "wal_of 77 9": "yes",
        "TASK=leave; without has_wal read_local_wal_identity; lists m1+moved m2 m3": "no",
        "without remove_member": "no",
        "stub hand_over_leadership 'down m2'": "no",
        "without take_turn": "no",
        "without take_cluster_lock": "no",
        "without take_cluster_lock; lists m1+learner m2 m3": removed,
        "stub take_turn 'down m2'": "no",
    }
    setup = "given hand_over_leadership remove_origin_marker take_turn take_cluster_lock"
    assert_decisions("ask leave_cluster error", setup, table)


def test_etcd_ends_without_the_lock_only_if_it_has_no_vote_or_the_run_is_exempt():
    setup = f"{RESTARTING}; given probe_local_member; without take_cluster_lock has_diverged_data; TASK=configure"
    table = {
        "": "no",
        "given take_cluster_lock": "yes",
        "returns take_cluster_lock 2": "no",
        "IGNORED_CHECKS=(lock)": "yes",
        "given list_etcd_pids": "yes",
        "without probe_local_member": "yes",
        "returns probe_local_member 0 1": "yes",
        "returns probe_local_member 3; returns probe_installed_member 3; given has_peer_connection": "no",
        "members m1": "yes",
        "lists m1+learner m2 m3": "yes",
        "lists m2 m3": "yes",
        "lists m1+moved m2 m3; MEMBER_STATE[m1@10.0.1.1]=healthy": "no",
        f"PREVIOUS_MEMBERS=(m2 m3); {NO_LIST}": "no",
        "EXCUSED_ETCD_PIDS=100": "yes",
        "EXCUSED_ETCD_PIDS=99": "no",
        "VERB=shutdown": "yes",
        "given has_diverged_data": "yes",
        "TASK=restore": "yes",
        "TASK=restore VERB=rollback": "no",
        "VERB=rollback JOURNALED_CHANGES=(2-restore)": "yes",
        "VERB=uninstall JOURNALED_CHANGES=(2-restore)": "no",
        "CONF[CA_ROUND]=now": "yes",
        "CONF[CA_ROUND]=now VERB=stop ACTS_LOCALLY=yes": "no",
    }
    assert_decisions("ask take_turn", setup, table)


def test_member_is_bootstrapped_only_if_no_peer_has_seen_it_start():
    setup = """
    CONF[OPERATION]=create; lists m1+unstarted m2 m3
    without has_wal read_member_record has_restored_data is_peer_port_open
    prints initial_cluster_id a1
    stub etcd_request_all 'HTTP_STATUS_BY_MEMBER=([m2]= [m3]=200) HTTP_BODY_BY_MEMBER[m3]=${MEMBER_LIST}'
    """
    table = {
        "": "ok",
        "lists m1 m2 m3": "refused",
        "lists m1 m2 m3; given has_wal": "ok",
        "lists m2 m3": "refused",
        "lists m1 m2 m3; given read_member_record": "ok",
        "only_for 10.0.0.2 is_peer_port_open": "refused",
        "SET_ASIDE_DIRS=(old) SET_ASIDE_MEMBER_ID=1": "refused",
        "SET_ASIDE_DIRS=(old) SET_ASIDE_MEMBER_ID=1; lists m1 m2 m3": "ok",
        "SET_ASIDE_DIRS=(old) SET_ASIDE_MEMBER_ID=9; lists m1 m2 m3": "refused",
        "CONF[OPERATION]=restore CLUSTER_ID_BY_MEMBER[m3]=b2; lists m1 m2 m3; given has_wal": "ok",
        "CONF[OPERATION]=restore CLUSTER_ID_BY_MEMBER[m3]=a1; lists m1 m2 m3; given has_wal": "refused",
        "CONF[OPERATION]=restore CLUSTER_ID_BY_MEMBER[m3]=a1; lists m1 m2 m3; given has_restored_data": "ok",
    }
    assert_decisions("check newcomer", setup, table)


def test_local_stop_needs_a_spare_member_before_and_after_it_takes_the_lock():
    setup = f"""
    {QUORUM_ONLY}; given is_same_host_installed describe_serving_member; spy stop_member_processes
    silent() {{ without is_local_member_serving; returns probe_installed_member 3; given has_peer_connection; }}
    leaderless() {{ without is_local_member_serving probe_installed_member; }}
    """
    table = {
        "": "watch_run stop_member_processes",
        "down m2": "refused",
        "down m2 m3": "refused",
        "members m1 m2": "refused",
        "stub take_cluster_lock 'down m2'": "refused",
        "without take_cluster_lock": "locked",
        "down m2; DOWNTIME=yes": "watch_run stop_member_processes",
        "silent": "watch_run stop_member_processes note_restart",
        "silent; down m2": "refused",
        "silent; down m2; DOWNTIME=yes": "watch_run stop_member_processes note_restart",
        "stub require_safe_stop 'show ${REQUEST_TIMEOUT_SECONDS}; exit'": "6",
        "silent; FAILED_PROBE=metrics; stub require_safe_stop 'show ${REQUEST_TIMEOUT_SECONDS}; exit'": "2",
        "leaderless; down m2": "watch_run stop_member_processes note_restart",
        "leaderless; down m2; given list_etcd_pids": "watch_run stop_member_processes",
        "declining": "declined",
        "without is_same_host_installed is_own_manifest; given list_etcd_pids; given_programs grep": "refused",
        "without is_same_host_installed is_own_manifest; given list_etcd_pids; grep() { false; }": "ok",
        "without is_same_host_installed is_own_manifest": "watch_run stop_member_processes",
    }
    assert_decisions("stop_locally", setup, table)


def test_members_are_probed_for_as_long_as_an_election_may_take():
    setup = f"""
    {extract_function("probe_members_after_election")}
    given list_pod_flags; probes=0 MEMBER_STATE[m2]=unhealthy; stub probe_members 'probes=$((probes + 1))'
    """
    table = {"": "5", "prints list_pod_flags $'--election-timeout=5000\\n'": "25", "down m2": "1"}
    assert_decisions("probe_members_after_election m2; show ${probes}", setup, table)


def test_rejoin_needs_a_majority_of_other_voters_and_none_that_would_block_it():
    setup = """
    answer_status() {
      local name
      for name in "${@:5}"; do
        HTTP_BODY_BY_MEMBER[${name}]=''
        [[ ${MEMBER_STATE[${name}]} == healthy ]] || continue
        printf -v "HTTP_BODY_BY_MEMBER[${name}]" '{"header":{"cluster_id":"%s","member_id":"%s"},"leader":"2"}' \
          "${cluster:-77}" "${name#m}"
      done
    }
    stub etcd_request_all 'answer_status "$@"'
    stub fetch_installed_member_list 'fetch_member_list'
    given fetch_alarms describe_alarms
    serving=no
    """
    table = {
        "": "ok",
        "down m2": "refused",
        "members m1 m2": "refused",
        "members m1 m2 m3 m4": "ok",
        "members m1 m2 m3 m4; down m2": "refused",
        "members m1 m2 m3 m4 m5; down m2": "ok",
        "members m1 m2 m3 m4 m5; down m2; serving=yes": "refused",
        "members m1 m2 m3 m4; lists m1 m2 m3 m4+learner; down m2": "refused",
        "serving=yes": "ok",
        "cluster=5": "refused",
        "without fetch_alarms": "refused",
        "ACTIVE_ALARMS=(1:CORRUPT 9:CORRUPT)": "ok",
        "ACTIVE_ALARMS=(1:CORRUPT 2:CORRUPT)": "refused",
    }
    assert_decisions('require_capable_peers "${serving}"', setup, table)


def test_rejoin_removes_its_member_only_if_the_cluster_is_unchanged_after_the_stop():
    setup = """
    OWN_MEMBER_ID=1
    given survey_peers hand_over_leadership remove_helper_container stop_member_processes
    given clear_alarms_of_former_members remove_rejoin_state probe_installed_member take_cluster_lock
    spy restart_kubelet
    """
    table = {
        "": "remove_member",
        "without survey_peers": "restart_kubelet failed",
        "stub survey_peers OWN_MEMBER_ID=11": "restart_kubelet failed",
        "OWN_MEMBER_ID=''": "ok",
    }
    assert_decisions("remove_own_member yes", setup, table)
    table = {
        "lists m1+learner+unstarted m2 m3": "ok",
        "lists m1+learner m2 m3": "failed",
        "lists m1+unstarted m2 m3": "failed",
    }
    assert_decisions("fetch_member_list; add_own_learner", setup, table)


def test_rollback_that_restarts_etcd_keeps_the_quorum():
    setup = f"""
    {QUORUM_ONLY}; given prepare_rollback_wait hand_over_leadership
    given has_runtime_image import_command check_tools; without is_expected_etcd_running; VERB=rollback
    without find_relocated_data_dir explain_rollback_version_conflict explain_rollback_trust_failure
    without is_kubelet_upgrade_pending
    prints manifest_image etcd:1
    : > previous.yaml
    ORIGINAL_FILES[${{POD_MANIFEST}}]=previous.yaml EXPECTED_RESTART=pod JOURNALED_CHANGES=(2-configure)
    """
    table = {
        "": "ok",
        "down m2": "refused",
        "down m2; given list_etcd_pids": "ok",
        "down m2; EXPECTED_RESTART=no": "ok",
        "down m2; EXPECTED_RESTART=no UNITS_TOUCHED=yes": "ok",
        "down m2; EXPECTED_RESTART=no UNITS_TOUCHED=yes; given is_kubelet_upgrade_pending": "refused",
        "down m2; CONF[CA_ROUND]=now": "ok",
        "down m2; JOURNALED_CHANGES=(2-restore)": "ok",
        "stub check_tools 'fail_check missing'": "refused",
        "given explain_rollback_version_conflict": "refused",
        "given explain_rollback_trust_failure": "refused",
        "without has_runtime_image": "refused",
        "prints find_relocated_data_dir /new; prints print_manifest_data_dir /old": "refused",
        "prints find_relocated_data_dir /new; prints print_manifest_data_dir /new": "ok",
        "down m2; EXPECTED_RESTART=no; given is_kubelet_upgrade_pending": "ok",
    }
    assert_decisions("require_safe_rollback journal", setup, table)


def test_member_counts_as_healthy_a_voter_or_free_of_alarms_only_if_it_says_so():
    setup = """reply() { stub etcd_post_json "parse_json '$1'"; stub fetch_etcd_status "parse_json '$1'"; }"""
    table = {
        """ask is_healthy_reply 200 '{"health":"true"}'""": "yes",
        """ask is_healthy_reply 200 '{"health":"false"}'""": "no",
        """ask is_healthy_reply 503 '{"health":"true"}'""": "no",
        """reply '{"leader":"2"}'; ask has_known_leader m2""": "yes",
        """reply '{"leader":"0"}'; ask has_known_leader m2""": "no",
        "JSON_FIELDS[leader]=2; without fetch_etcd_status; ask has_known_leader m2": "no",
        """reply '{"alarms":[{"memberID":"2","alarm":"CORRUPT"}]}'; ask fetch_alarms m2""": "yes",
        """reply '{"alarms":[{"memberID":"x","alarm":"CORRUPT"}]}'; ask fetch_alarms m2""": "no",
        """reply '{"alarms":[{"memberID":"2"}]}'; ask fetch_alarms m2""": "no",
        "without etcd_post_json; ask fetch_alarms m2": "no",
    }
    assert_decisions("", setup, table)
