"""Decision tables for the guards of a member's data."""

from tests.support.shell.decision_tables import assert_decisions

INSTALLED = """
declare -A on_host=([CHANGE]=2-configure [CLUSTER]=prod [HOST]=m1 [INITIAL_CLUSTER_TOKEN]=token)
stub get_installed_conf_value '[[ -v on_host[$1] ]] && printf -v "$2" %s "${on_host[$1]}"'
CONF+=([CLUSTER]=prod [INITIAL_CLUSTER_TOKEN]=token [CHANGE]=3-configure [CHANGE_NUMBER]=3)
"""
RESTORING = """
CONF[OPERATION]=restore CONF[SNAPSHOT_SHA256]=good SNAPSHOT_CHECKSUM=good CALLER_PWD=${PWD}
STARTING_DATA=restore; without has_restored_data has_other_move_in print_recorded_token
prints initial_cluster_id a1
prints print_snapshot_checksum good
"""


def test_data_directory_must_hold_the_data_of_this_member_or_none():
    setup = f"""{INSTALLED}
    stub read_member_record 'MEMBER_RECORD=([CLUSTER_ID]=77 [MEMBER_ID]=1)'
    without has_set_aside_data has_missing_mount warn_about_unsafe_data_dir is_enrolling is_own_wal
    without has_restored_member_started
    command -p ln -s missing link; : > file; command -p mkdir -p other/member
    """
    table = {
        "": "ok",
        "without has_wal": "refused",
        "without has_wal read_member_record": "ok",
        "wal_of 77 2": "refused",
        "wal_of 78 1": "refused",
        "without has_wal; CONF[OPERATION]=replace TASK=replace": "ok",
        "without has_wal; CONF[OPERATION]=restore TASK=restore": "ok",
        "without has_wal; CONF[OPERATION]=restore TASK=restore; given has_restored_member_started": "refused",
        "CONF[DATA_DIR]=file": "refused",
        "given has_missing_mount": "refused",
        "CONF[WAL_DIR]=/wal; given is_mounted has_task_property": "refused",
        "CONF[WAL_DIR]=/wal; given is_mounted; without has_task_property": "ok",
        "on_host[HOST]=m2": "refused",
        "on_host[CLUSTER]=other": "refused",
        "on_host[INITIAL_CLUSTER_TOKEN]=other": "refused",
        "on_host=(); given is_own_wal": "ok",
        "CONF[OPERATION]=add; given is_joining_host": "refused",
        "CONF[OPERATION]=add; given is_joining_host has_interrupted_transaction": "ok",
        "CONF[OPERATION]=add; without is_joining_host": "ok",
        "without has_wal read_member_record can_move_data_back; given has_set_aside_data": "refused",
        "without has_wal read_member_record; given has_set_aside_data can_move_data_back": "ok",
        "on_host=(); without has_wal read_member_record": "ok",
        "on_host=(); without has_wal read_member_record; CONF[DATA_DIR]=other": "refused",
        "CONF[DATA_DIR]=link": "refused",
    }
    assert_decisions("check data-dir", setup, table)
    assert_decisions("check member-data", "", {"": "ok", "without has_wal": "refused"})


def test_wal_is_judged_by_the_member_list_before_any_local_evidence():
    setup = "without is_local_member_wal is_member_named_in_database; given is_member_id_predictable"
    table = {
        "": "yes",
        "wal_of 78 1; given is_local_member_wal": "no",
        "wal_of 77 2; given is_local_member_wal": "no",
        "lists m2 m3": "no",
        "without fetch_member_list": "no",
        "without has_bundle_keys": "no",
        "without is_live_system": "no",
        "without fetch_member_list; given is_local_member_wal": "yes",
        "without fetch_member_list; given is_member_named_in_database": "no",
        "without fetch_member_list is_member_id_predictable": "no",
        "without fetch_member_list is_member_id_predictable; given is_member_named_in_database": "yes",
    }
    assert_decisions("ask is_own_wal", setup, table)


def test_changes_run_only_in_their_order():
    setup = f"""{INSTALLED}
    without has_skipped_minor_upgrade has_bundle_ca_installed has_any_set_aside_data
    uninstalled() {{ HOST_STATE_DIR=empty; stub find_last_uninstalled_change "LAST_UNINSTALLED_CHANGE=$1"; }}
    restoring() {{ CONF+=([OPERATION]=restore [INITIAL_CLUSTER_TOKEN]=token-3-ab); }}
    given describe_missing_change_remedy
    recreating() {{
      CONF[OPERATION]=create
      for key in INITIAL_CLUSTER CLIENT_PORT DATA_DIR WAL_DIR ETCD_IMAGE; do on_host[${{key}}]=${{CONF[${{key}}]}}; done
    }}
    """
    table = {
        "": "ok",
        "on_host[CHANGE]=3-configure": "ok",
        "on_host[CHANGE]=3-renew": "refused",
        "on_host[CHANGE]=4-renew": "refused",
        "CONF[REQUIRED_CHANGE]=2-configure": "ok",
        "CONF[REQUIRED_CHANGE]=2-restore on_host[CHANGE]=create": "refused",
        "CONF[REQUIRED_CHANGE]=2-restore on_host[CHANGE]=create IS_REVIVING=yes": "ok",
        "given has_skipped_minor_upgrade": "refused",
        "uninstalled 4-remove": "refused",
        "uninstalled 2-configure; CONF[REQUIRED_CHANGE]=2-configure": "refused",
        "uninstalled 2-configure; CONF[REQUIRED_CHANGE]=2-configure IS_RETURNING_MEMBER=yes": "ok",
        "on_host[CHANGE]=4-renew IS_RETURNING_MEMBER=yes": "refused",
        "uninstalled 4-restore": "ok",
        "uninstalled 4-restore; given has_any_set_aside_data": "refused",
        "uninstalled 3-configure; given has_any_set_aside_data": "ok",
        "restoring": "ok",
        "restoring; on_host[INITIAL_CLUSTER_TOKEN]=token-2-cd": "ok",
        "restoring; on_host[INITIAL_CLUSTER_TOKEN]=token2": "refused",
        "restoring; on_host[INITIAL_CLUSTER_TOKEN]=token2; given has_bundle_ca_installed": "ok",
        "recreating": "ok",
        "recreating; on_host[INITIAL_CLUSTER]=other": "refused",
        "recreating; on_host[DATA_DIR]=other": "refused",
        "recreating; on_host[WAL_DIR]=other": "refused",
        "recreating; on_host[ETCD_IMAGE]=other": "refused",
    }
    assert_decisions("check history", setup, table)


def test_restore_needs_every_old_member_to_be_stopped():
    setup = f"""{RESTORING}
    given list_etcd_pids wait_for_cluster_id_at; without has_known_leader; CONF[CHANGE_NUMBER]=1
    running() {{ stub wait_for_cluster_id_at "[[ \\$1 != 10.0.0.${{1#m}} ]] || printf $2"; }}
    """
    refusals = (
        "running m3 b2",
        "running m3 unknown",
        "without wait_for_cluster_id_at",
        "running m3 unknown; given has_restored_data",
        "running m3 unknown; given is_change_complete",
        "running m3 b2; given has_restored_data is_change_complete",
        "running m3 b2; given is_moving_in print_recorded_token; SNAPSHOT_CHECKSUM=",
        "prints list_etcd_pids 100",
        "set_member m4 m4 10.0.0.4; PREVIOUS_MEMBERS=(m4); running m4 b2",
        "given is_moving_in; running m3 b2",
        "given is_moving_in has_known_leader; running m3 b2; CONF[CHANGE_NUMBER]=2",
        "running m3 b2; CONF[CHANGE_NUMBER]=2",
    )
    amended = "given is_moving_in; running m3 b2; CONF[CHANGE_NUMBER]=2"
    table = {"": "ok", "running m3 a1": "ok", "prints list_etcd_pids 100; given has_restored_data": "ok"}
    assert_decisions("check stopped", setup, table | {amended: "warning"} | dict.fromkeys(refusals, "refused"))
    assert_decisions("require_old_cluster_stopped", setup, table | {amended: "ok"} | dict.fromkeys(refusals, "failed"))


def test_restore_needs_the_snapshot_that_the_bundle_names():
    setup = f"""{RESTORING}
    files snapshot.db two/1.db two/2.db
    stat() {{ printf 100; }}
    CONF[QUOTA_BYTES]=100 CONF[ETCD_IMAGE]=etcd:3.5.21-0 VERB=preflight
    given has_snapshot_size is_snapshot_intact print_database_revision; prints print_database_version 3.5.0
    stub get_etcd_image 'printf -v "$1" %s "${{CONF[ETCD_IMAGE]}}"'
    """
    unusable = (
        "without has_snapshot_size",
        "without print_database_revision",
        "prints print_database_version 3.6.0",
        "given is_moving_in; CONF[QUOTA_BYTES]=99",
        "STARTING_DATA=other-restore",
    )
    table = {
        "": "ok",
        "prints print_snapshot_checksum other": "refused",
        "prints print_snapshot_checksum other; SNAPSHOT_OPTION=snapshot.db": "refused",
        "prints print_snapshot_checksum other; VERB=prepare": "warning",
        "prints print_snapshot_checksum other; VERB=stop; prints print_database_version 3.6.0": "ok",
        "prints print_snapshot_checksum other; STARTING_DATA=keep": "ok",
        "prints print_snapshot_checksum other; STARTING_DATA=move-back": "ok",
        "without is_snapshot_intact": "refused",
        "SNAPSHOT_CHECKSUM='' VERB=install": "refused",
        "prints print_database_version 3.4.0": "ok",
        "given is_moving_in": "ok",
        "CONF[QUOTA_BYTES]=99": "ok",
        **{f"{row}; VERB={verb}": "refused" for row in unusable for verb in ("preflight", "stop", "install")},
        # An install reads the revision only once, after the checks and before it changes anything.
        "without print_database_revision; VERB=install": "ok",
        # During the downtime, a file is read only to choose among several.
        "spy print_snapshot_checksum is_snapshot_intact; VERB=install": "ok",
        "spy print_snapshot_checksum is_snapshot_intact; VERB=stop": "ok",
        "stub print_snapshot_checksum '[[ $1 == */2.db ]] && printf good'; VERB=install CALLER_PWD=two": "ok",
        "prints print_snapshot_checksum other; VERB=install CALLER_PWD=two": "refused",
    }
    assert_decisions("check snapshot", setup, table)


def test_snapshot_is_verified_by_the_restore_or_else_by_reading_it():
    setup = f"""{RESTORING}
    isolate stage_restored_data; given has_runtime_image; TASK=restore
    stub get_etcd_image 'printf -v $1 etcd'; stub link_snapshot 'printf -v $2 link'
    spy restore_snapshot discard_restore_work_dir require_verified_snapshot
    """
    table = {
        "": "restore_snapshot",
        "without restore_snapshot": "discard_restore_work_dir require_verified_snapshot",
        "without has_runtime_image": "require_verified_snapshot",
        "refusing require_restore_space": "refused",
        "STARTING_DATA=keep": "ok",
    }
    assert_decisions("stage_restored_data", setup, table)


def test_restored_data_counts_only_if_it_is_from_the_named_and_unchanged_snapshot():
    setup = f"""{RESTORING}
    STATE=before; stub print_snapshot_state 'echo ${{STATE}}'; given run_restore_tool has_restored_data
    """
    table = {
        "": "yes",
        "without run_restore_tool": "no",
        "prints print_snapshot_checksum other": "no",
        "without print_snapshot_checksum": "no",
        "without has_restored_data": "no",
        "stub run_restore_tool STATE=after": "refused",
    }
    assert_decisions("ask restore_snapshot snapshot.db", setup, table)


def test_restore_moves_the_old_data_aside_only_for_verified_new_data():
    setup = f"""{RESTORING}
    CONF[DATA_DIR]=${{PWD}}
    given create_restore_work_dir create_data_dir journal_append require_restore_space
    stub copy_snapshot_to_work_dir 'printf -v $2 copy'; spy restore_snapshot move_data_aside move_data_back
    """
    table = {
        "": "restore_snapshot move_data_aside place_restored_data",
        "RESTORE_WORK_DIR=staged": "move_data_aside place_restored_data",
        "STARTING_DATA=keep": "ok",
        "STARTING_DATA=move-back": "move_data_aside move_data_back",
        "without restore_snapshot": "failed",
        "refusing require_restore_space": "refused",
    }
    assert_decisions("restore_data", setup, table)


def test_resumed_replacement_keeps_the_data_of_the_new_member():
    setup = "JOURNAL_DIR=journal; spy move_data_aside; given record_running_etcd"
    table = {"": "move_data_aside", "journal 'gone 1'": "ok", "journal joins": "ok"}
    assert_decisions("retire_replaced_member_data", setup, table)


def test_expected_data_is_compared_unless_the_run_is_resumed():
    setup = """
    VERB=uninstall EXPECTED_DATA=a:b:2:50 PAYLOAD_DIGEST=digest
    stub read_data_position 'DATA_POSITION=([cluster_id]=a [member_id]=b [term]=2 [index]=50)'
    given take_lock
    without is_local_member_serving is_data_dir_vacated find_pending_rollback is_stopped_for_restore read_rejoin_state
    without has_restored_data is_change_complete is_copy_of_running_member
    outdated() { EXPECTED_DATA=a:b:2:49 VERB=$1; }
    """
    table = {
        "": "ok",
        "EXPECTED_DATA=c:b:2:50": "refused",
        "EXPECTED_DATA=a:c:2:50": "refused",
        "EXPECTED_DATA=a:b:3:50": "refused",
        "EXPECTED_DATA=a:b:2:5": "refused",
        "EXPECTED_DATA=none": "refused",
        "EXPECTED_DATA=none; without read_data_position": "ok",
        "EXPECTED_DATA=none; without read_data_position; given is_local_member_serving": "refused",
        "given is_local_member_serving": "refused",
        "given is_local_member_serving; EXPECTED_DATA=a:b": "ok",
        "given is_local_member_serving; EXPECTED_DATA=a:b ACTS_LOCALLY=yes": "refused",
        "outdated uninstall; given is_data_dir_vacated": "ok",
        "outdated uninstall; given is_data_dir_vacated is_local_member_serving": "refused",
        "outdated snapshot; given is_data_dir_vacated": "refused",
        "outdated uninstall; given find_pending_rollback; PENDING_VERB=uninstall": "ok",
        "outdated uninstall; given find_pending_rollback; PENDING_VERB=rollback": "refused",
        "outdated uninstall; given find_pending_rollback is_local_member_serving; PENDING_VERB=uninstall": "refused",
        "outdated stop": "refused",
        "outdated stop; given is_stopped_for_restore": "ok",
        "outdated stop; given is_stopped_for_restore is_local_member_serving": "refused",
        "outdated stop; given is_stopped_for_restore; ACTS_LOCALLY=yes": "refused",
        "outdated rejoin; given read_rejoin_state; REJOIN_STATE[expected_data]=a:b:2:49": "ok",
        "outdated rejoin; given read_rejoin_state; REJOIN_STATE[expected_data]=a:b": "refused",
        "outdated install; journal 'begin install digest 0'": "ok",
        "outdated install; journal 'begin install other 0'": "refused",
        "outdated install; journal 'begin stop digest 0'": "refused",
        "outdated install; CONF[OPERATION]=restore": "refused",
        "outdated install; CONF[OPERATION]=restore; given has_restored_data": "ok",
        "outdated install; CONF[REPLACED]=m1": "refused",
        "outdated install; CONF[REPLACED]=m1; given is_change_complete": "ok",
        "outdated install; CONF[REPLACED]=m2; given is_change_complete": "refused",
        "refusing take_lock": "refused",
    }
    assert_decisions("require_expected_data", setup, table)


def test_rejoin_gives_up_data_that_is_ahead_only_with_accept_loss():
    setup = """
    MEMBER_LIST_CLUSTER_ID=77 PEER_RAFT_TERM=2 PEER_RAFT_INDEX=70
    DATA_POSITION=([cluster_id]=4d [term]=2 [commit]=70 [index]=90 [is_wal_damaged]=false)
    """
    table = {
        "": "ok",
        "DATA_POSITION[commit]=71": "refused",
        "DATA_POSITION[commit]=100": "refused",
        "DATA_POSITION[term]=3": "refused",
        "DATA_POSITION[term]=3 ACCEPTS_LOSS=yes": "warning",
        "DATA_POSITION[term]=3 DATA_POSITION[cluster_id]=5": "ok",
    }
    assert_decisions("require_peers_up_to_date", setup, table)


def test_rejoin_needs_a_host_that_can_start_the_new_member():
    setup = """
    given is_same_host_installed require_target_host find_member_manifest has_command has_runtime_image
    given manifest_image get_image_tool import_command read_journal_header
    without find_pending_rollback has_missing_mount is_mounted
    CHANGE=2-renew
    : > file; command -p ln -s missing link
    """
    refusals = (
        "without is_same_host_installed",
        "given find_pending_rollback",
        "given has_interrupted_transaction",
        "without find_member_manifest",
        "stub has_missing_mount '[[ $1 == */data ]]'",
        "stub has_missing_mount '[[ $1 == */wal ]]'",
        "stub is_mounted '[[ $1 == */member ]]'",
        "stub is_mounted '[[ $1 == */wal ]]'",
        "CONF[DATA_DIR]=file",
        "CONF[DATA_DIR]=link",
        "POD_MANIFEST=file; without is_own_manifest",
        "without has_command",
        "without has_runtime_image",
        "stub has_runtime_image 'return 2'",
    )
    table = {
        "": "ok",
        "given has_interrupted_transaction; journal commit": "ok",
        "stub require_target_host 'exit \"${EXIT_WRONG_HOST}\"'": "wrong-host",
    }
    assert_decisions("require_rejoinable_host", setup, table | dict.fromkeys(refusals, "refused"))


def test_uninstall_never_starts_an_adopted_etcd_on_outdated_data():
    setup = """
    ORIGINAL_FILES[${POD_MANIFEST}]=previous.yaml JOURNALED_CHANGES=(1-adopt)
    given require_intact_journals warn_if_quorum_will_be_lost record_data_origin require_final_turn
    spy require_safe_rollback
    prints get_cluster_id_at 4d
    """
    table = {
        "": "require_safe_rollback",
        "prints get_cluster_id_at unknown": "require_safe_rollback",
        "given get_cluster_id_at": "require_safe_rollback",
        "prints get_cluster_id_at b2": "refused",
        "JOURNALED_CHANGES+=(2-restore)": "refused",
        "JOURNALED_CHANGES+=(2-restore); NO_ETCD=yes": "write_journal",
        "JOURNALED_CHANGES+=(2-restore); ORIGINAL_FILES[${POD_MANIFEST}]=absent": "require_safe_rollback",
        "NO_ETCD=yes; without record_data_origin": "failed",
    }
    assert_decisions("require_safe_uninstall journal", setup, table)


def test_member_is_revived_only_with_its_own_data_while_it_does_not_serve():
    setup = """
    TASK=configure
    given is_same_host_installed is_same_member_installed is_own_wal is_restored_cluster
    without has_missed_change is_change_complete
    stub probe_local_member 'return 3'
    """
    table = {
        "": "yes",
        "given probe_local_member": "no",
        "without probe_local_member": "no",
        "without probe_local_member; given has_missed_change": "yes",
        "without is_own_wal": "no",
        "without has_wal": "no",
        "without is_same_host_installed": "no",
        "without is_same_member_installed": "no",
        "without is_same_member_installed is_restored_cluster": "yes",
        "TASK=restore": "no",
        "TASK=join": "no",
        "TASK=renew; given has_members_to_remove": "no",
    }
    assert_decisions("ask needs_revival", setup, table)


def test_report_asks_the_members_only_after_it_has_read_the_wal():
    """``diagnose`` takes a member that was behind this WAL for one that has lost writes."""
    setup = """
    isolate print_role_facts; given_programs findmnt tail; real_programs cat
    stub print_data_facts 'command -p sleep 0.3; show wal'; stub list_peer_facts 'show peers'
    """
    assert_decisions("print_role_facts", setup, {"": "wal peers"})
