"""Decision tables for rollback and uninstall."""

from tests.support.shell.decision_tables import assert_decisions, each_refuses


def test_rollback_and_uninstall_start_only_after_their_guards():
    setup = "isolate do_rollback do_uninstall; without find_pending_rollback; spy run_rollback finish_pending_rollback"
    common = {
        "": "run_rollback",
        "ROLLBACK_HEALTH_ERROR=down": "run_rollback unhealthy",
        **each_refuses("take_lock require_matching_installation"),
    }
    table = {
        "refusing require_safe_rollback": "refused",
        "ROLLBACK_TARGET=create; refusing require_safe_rollback": "refused",
        "ROLLBACK_TARGET=create; refusing confirm_rollback": "refused",
        "given find_pending_rollback": "finish_pending_rollback",
        "given find_pending_rollback; PENDING_VERB=rollback; refusing require_safe_rollback": "refused",
    }
    assert_decisions("do_rollback", setup, common | table)
    table = {
        "refusing require_safe_uninstall": "refused",
        "refusing require_safe_uninstall; PENDING_VERB=uninstall": "run_rollback",
        "refusing require_safe_uninstall; PENDING_VERB=uninstall NO_ETCD=yes": "refused",
    }
    assert_decisions("do_uninstall", setup, common | table)


def test_only_the_bundle_of_the_installed_member_rolls_it_back():
    setup = """
    isolate require_matching_installation; given is_same_member_installed is_same_cluster_lineage
    prints list_undoable_journals journal
    """
    table = {
        "": "ok",
        "given is_copy_of_running_member": "wrong-host",
        "without is_same_member_installed": "wrong-host",
        "without is_same_cluster_lineage": "wrong-host",
        "without is_same_member_installed; given is_journal_of_this_bundle": "ok",
    }
    assert_decisions("require_matching_installation", setup, table)


def test_rollback_selects_no_more_than_the_requested_change():
    setup = """
    files new/journal old/journal; real_programs grep; without is_installed_copy
    printf -v PAYLOAD_DIGEST %064d 1; printf -v other %064d 2; selected=()
    declare -A begin=([new]="install ${PAYLOAD_DIGEST} 0 2-renew" [old]="install ${other} 0 create")
    stub read_journal_entry 'echo "${begin[$1]}"'
    """
    table = {
        "": "new",
        "begin[old]=${begin[new]}; echo units > old/journal": "new old",
        "begin[old]=${begin[new]/install/prepare}; echo units > old/journal": "new",
        **{
            f"begin[old]=${{begin[new]}}; echo '{entry} x' > old/journal": "new"
            for entry in ("data", "emptydata", "aside", "joins", "moved")
        },
        "PAYLOAD_DIGEST=${other}": "refused",
        "PAYLOAD_DIGEST=unknown": "ok",
        "PAYLOAD_DIGEST=unknown; given is_installed_copy": "new",
        "begin[new]=torn": "failed",
    }
    assert_decisions("select_journals_of_newest_change selected outcome new old; show ${selected[*]}", setup, table)
    setup += "given load_rollback_state prepare_rollback_wait; ROLLBACK_TARGET=create ASSUME_YES=yes"
    table = {
        "": "new",
        "ROLLBACK_TARGET=2-renew": "ok",
        "ROLLBACK_TARGET=5-renew": "usage",
        "ASSUME_YES=no; given ask_for_confirmation": "usage",
        "ASSUME_YES=no; declining": "declined",
    }
    call = "select_journals_after_target selected new old; confirm_rollback new; show ${selected[*]}"
    assert_decisions(call, setup, table)


def test_user_is_asked_before_a_serving_member_ends_or_restored_data_is_given_up():
    setup = """
    isolate require_safe_uninstall require_safe_rollback confirm_end_of_service confirm_rollback_of_restore \
      confirm_removal_of_member
    without describe_stale_data explain_rollback_version_conflict explain_rollback_trust_failure
    given is_local_member_serving; given_programs grep; stub warn_if_quorum_will_be_lost 'show quorum'
    first_install() { ORIGINAL_FILES[${POD_MANIFEST}]=absent; }
    """
    table = {
        "declining": "ok",
        "first_install": "quorum",
        "first_install; declining": "quorum declined",
        "first_install; VERB=rollback": "quorum usage",
        "first_install; VERB=rollback ASSUME_YES=yes": "quorum",
        "first_install; VERB=rollback; without is_local_member_serving": "quorum",
        "first_install; VERB=rollback; given has_interrupted_transaction": "quorum",
        "VERB=rollback; refusing require_valid_previous_certificate": "refused",
        "first_install; declining; ASSUME_YES=yes": "quorum",
        "first_install; declining; without is_local_member_serving": "quorum",
        "NO_ETCD=yes; declining": "quorum declined",
        "NO_ETCD=yes; without write_journal": "quorum failed",
        "JOURNALED_CHANGES=(2-restore); declining": "warning declined",
        "JOURNALED_CHANGES=(2-restore); declining; ASSUME_YES=yes": "ok",
        "JOURNALED_CHANGES=(2-restore)": "ok",
        "refusing require_intact_journals": "refused",
        "journal data; refusing require_movable_data": "refused",
        "journal emptydata; refusing require_movable_data": "refused",
    }
    assert_decisions("require_safe_uninstall journal", setup + "given ask_for_confirmation", table)


def test_install_does_not_finish_an_uninstall_that_would_end_the_quorum():
    setup = """
    given load_rollback_state probe_installed_member; without find_join_journal; ORIGINAL_FILES[${POD_MANIFEST}]=absent
    given prepare_rollback_wait; spy require_safe_stop_for_rollback
    """
    table = {
        "": "ok",
        "down m2": "refused",
        "members m1 m2": "refused",
        "members m1": "ok",
        "down m2; given list_etcd_pids": "ok",
        "down m2; given find_join_journal": "ok",
        "down m2; ORIGINAL_FILES=()": "require_safe_stop_for_rollback",
    }
    assert_decisions("require_quorum_after_pending_rollback", setup, table)


def test_rollback_does_not_start_an_etcd_that_is_older_than_the_cluster():
    setup = "journal 'version 3.5.26'; without read_cluster_version query_etcd_version; ETCD_CLUSTER_VERSION=3.6.0"
    table = {
        "given read_cluster_version": "yes",
        "given query_etcd_version": "yes",
        "returns query_etcd_version 1 0": "yes",
        "given read_cluster_version query_etcd_version; ETCD_CLUSTER_VERSION=3.5.0": "no",
        "journal 'begin 3-restore' 'version 3.5.26'; prints get_etcd_version_before 3.6.5": "yes",
        "": "no",
    }
    assert_decisions("ask explain_rollback_version_conflict journal", setup, table)


def test_failed_restore_or_irreversible_upgrade_is_not_rolled_back():
    setup = """
    isolate roll_back_failed_install; without explain_rollback_version_conflict; spy roll_back_and_discard_journals
    """
    table = {
        "": "roll_back_and_discard_journals",
        "given explain_rollback_version_conflict": "ok",
        "CONF[OPERATION]=restore": "ok",
        "CONF[OPERATION]=restore VERB=prepare": "roll_back_and_discard_journals",
        "CONF[OPERATION]=restore; given is_moving_in": "roll_back_and_discard_journals",
    }
    assert_decisions("roll_back_failed_install", setup, table)


def test_damaged_journal_is_refused():
    setup = "files dir/; journal begin; entry() { echo $* > dir/journal; }"
    table = {
        "entry data /var/lib/etcd": "ok",
        "entry data /var/lib/etcd; journal": "refused",
        "entry data /var/lib/etcd; without is_inside_root": "refused",
        "entry data relative": "refused",
        "entry unknown": "refused",
        "entry": "refused",
    }
    assert_decisions("require_intact_journals dir", setup, table)


def test_backups_are_discarded_only_after_a_complete_rollback():
    setup = """
    isolate run_rollback mark_rollback_started save_edited_files roll_back_and_discard_journals
    files edited; ORIGINAL_FILES[edited]=backup; without is_same_file
    spy save_edited_copy roll_back_journals discard_journals
    """
    table = {
        "": "save_edited_copy roll_back_journals discard_journals",
        "given is_managed_file": "roll_back_journals discard_journals",
        "given is_managed_manifest": "save_edited_copy roll_back_journals discard_journals",
        "POD_MANIFEST=edited": "save_edited_copy roll_back_journals discard_journals",
        "refusing require_intact_journals": "refused",
        "without save_edited_copy": "failed",
        "without write_journal": "save_edited_copy failed",
        "without truncate_torn_journal_line": "save_edited_copy failed",
        "without roll_back_journals": "save_edited_copy failed",
        "journal undo; without write_journal": "roll_back_journals failed",
        "journal undo 'undone '": "discard_journals discard_journals",
        "journal undo 'undone '; without discard_journals": "failed",
        "journal undo 'undone other'": "roll_back_journals discard_journals",
    }
    assert_decisions("run_rollback rolled-back '' new old", setup, table)


def test_rollback_touches_files_only_with_a_quorum_and_data_only_after_etcd_has_stopped():
    setup = """
    isolate roll_back_journals can_roll_back_with_quorum needs_rollback_quorum_check remove_etcd_pod \
        is_data_moved_by_rollback
    spy stop_etcd undo_entry move_removed_member_data_aside; stub restore_original_file 'show manifest'
    given can_stop_member
    files previous; ORIGINAL_FILES[${POD_MANIFEST}]=previous UNDO_LINES=('absent /file') EXPECTED_RESTART=pod
    """
    table = {
        "": "undo_entry manifest yes",
        "DAMAGED_JOURNAL=journal": "no",
        "without leave_cluster_before_rollback": "no",
        "without can_stop_member": "no",
        "without can_stop_member; EXPECTED_RESTART=no": "undo_entry manifest yes",
        "without can_stop_member; given is_expected_etcd_running": "undo_entry manifest yes",
        "without can_stop_member; JOURNALED_CHANGES=(2-restore)": "undo_entry manifest yes",
        "stub undo_entry ROLLBACK_ERROR_COUNT=1": "no",
        "without try_restored_kubelet": "undo_entry no",
        "given is_runtime_removed_by_rollback; without shut_down_runtime": "no",
        "UNDO_LINES=('aside /a /b')": "manifest stop_etcd undo_entry manifest yes",
        "UNDO_LINES=('data /a')": "manifest stop_etcd undo_entry manifest yes",
        "UNDO_LINES=('emptydata /a')": "manifest stop_etcd undo_entry manifest yes",
        "UNDO_LINES=('aside /a /b'); without stop_etcd": "manifest no",
        "UNDO_LINES=('aside /a /b'); without restore_original_file": "no",
        "MEMBER_HAS_LEFT=yes": "manifest stop_etcd undo_entry manifest move_removed_member_data_aside yes",
        "MEMBER_HAS_LEFT=yes VERB=uninstall; without save_edited_copy": "no",
        "MEMBER_HAS_LEFT=yes TASK=leave; without save_edited_copy": "no",
        "UNITS_TOUCHED=yes; spy restore_kubelet_state": "undo_entry manifest restore_kubelet_state yes",
        "UNITS_TOUCHED=yes; spy restore_kubelet_state; stub undo_entry ROLLBACK_ERROR_COUNT=1": "no",
    }
    assert_decisions("ask roll_back_journals journal", setup, table)


def test_rollback_passes_the_gate_again_with_the_files_of_kubelet_that_it_has_restored():
    setup = """
    VERB=rollback EXPECTED_RESTART=pod KUBELET_STATE_BEFORE='enabled inactive' WAS_MEMBER_SERVING=yes
    ROLLBACK_STOP_KIND=rollback; given has_restart_effect reload_systemd report_rollback_error
    spy_arguments can_stop_member
    """
    table = {
        "": "rollback yes enabled active",
        "without can_stop_member": "no enabled inactive",
        "ROLLBACK_STOP_KIND=": "yes enabled active",
        "WAS_MEMBER_SERVING=no; without is_local_member_serving": "yes enabled inactive",
        "ROLLBACK_STOP_KIND= EXPECTED_RESTART=no": "yes enabled inactive",
        "ROLLBACK_STOP_KIND= VERB=install": "yes enabled inactive",
    }
    assert_decisions('ask try_restored_kubelet; show "${KUBELET_STATE_BEFORE}"', setup, table)


def test_rollback_restarts_kubelet_only_if_it_must_and_can():
    setup = "given is_kubelet_active has_etcd_restarted_recently; without has_restart_effect would_swap_stop_kubelet"
    table = {
        "": "no",
        "EXPECTED_RESTART=pod": "yes",
        "EXPECTED_RESTART=pod; given would_swap_stop_kubelet": "no",
        "given has_restart_effect": "yes",
        "given has_restart_effect would_swap_stop_kubelet": "warning no",
        "given list_etcd_pids": "yes",
        "given list_etcd_pids; without has_etcd_restarted_recently": "no",
        "without is_kubelet_active": "yes",
        "RUNTIME_CHANGES=yes": "yes",
    }
    assert_decisions("ask needs_kubelet_restart_after_rollback", setup, table)


def test_rollback_of_a_join_first_removes_the_member_from_the_cluster():
    setup = """
    VERB=rollback; files dir/; echo joins > dir/journal; journal joins; real_programs grep
    without has_left_cluster get_initial_member_id; spy leave_cluster record_data_origin
    stub report_rollback_error ROLLBACK_ERROR_COUNT=1
    cannot_leave() { stub leave_cluster 'printf -v $1 error; false'; }
    """
    table = {
        "": "leave_cluster yes",
        "cannot_leave": "no",
        "journal": "yes",
        "given has_left_cluster": "yes",
        "journal joins 'begin 2-replace'": "leave_cluster yes",
        "VERB=uninstall; cannot_leave": "warning record_data_origin yes",
        "VERB=uninstall; journal joins 'begin 2-replace'": "record_data_origin yes",
        "VERB=uninstall; journal joins 'begin 2-restore'": "record_data_origin yes",
        "VERB=uninstall; journal; without record_data_origin": "no",
        "VERB=uninstall; journal; grep() { false; }; ORIGINAL_FILES[${POD_MANIFEST}]=absent": "record_data_origin yes",
        "VERB=uninstall; journal; grep() { false; }": "yes",
        "VERB=uninstall; journal; given_programs grep": "yes",
    }
    assert_decisions("ask leave_cluster_before_rollback dir", setup, table)


def test_local_uninstall_moves_only_the_data_of_its_own_stopped_etcd():
    setup = """
    isolate uninstall_locally clear_remaining_data require_movable_data find_mount_in_data
    files etcd.yaml data/member/; given has_member_address is_own_manifest; without is_mounted; grep() { false; }
    spy run_rollback remove_etcd_pod move_directory_aside
    """
    table = {
        "": "run_rollback remove_etcd_pod move_directory_aside",
        **each_refuses("require_intact_journals confirm_end_of_service warn_if_quorum_will_be_lost"),
        "without is_own_manifest": "refused",
        "without is_own_manifest; ALL_JOURNALS=(journal)": "run_rollback remove_etcd_pod move_directory_aside",
        "given is_mounted": "refused",
        "only_for ${PWD}/data/member is_mounted": "refused",
        "ALL_JOURNALS=(new old); only_for new write_journal": "failed",
        "files wal/; CONF[WAL_DIR]=wal": "run_rollback remove_etcd_pod move_directory_aside move_directory_aside",
        # Without this entry, the rollback on a clone would remove the original from the cluster.
        "ALL_JOURNALS=(journal); without write_journal": "failed",
        "without remove_etcd_pod": "run_rollback failed",
        "given_programs grep": "run_rollback remove_etcd_pod failed",
        "without move_directory_aside": "run_rollback remove_etcd_pod failed",
    }
    assert_decisions("uninstall_locally", setup, table)
    table = {
        "": "no",
        "ACTS_LOCALLY=yes": "yes",
        "given is_copy_of_running_member": "yes",
        "ACTS_LOCALLY=yes VERB=stop": "no",
    }
    assert_decisions("ask is_local_uninstall", "VERB=uninstall; without is_copy_of_running_member", table)


def test_repeated_rollback_leaves_the_original_data_in_place():
    setup = """
    files data/member/ old/; given_programs mkdir; spy move_directory_aside move_data; given remove_member_record
    stub read_member_record 'MEMBER_RECORD=([CLUSTER_ID]=77 [MEMBER_ID]=1)'
    undo() { undo_entry "$1" "${*:2}" || true; ((ROLLBACK_ERROR_COUNT == 0)) || show error; }
    """
    table = {
        "undo emptydata data": "ok",
        "wal_of 78 1; undo emptydata data": "move_directory_aside",
        "wal_of 77 2; undo emptydata data": "move_directory_aside",
        "wal_of 77 2; without move_directory_aside; undo emptydata data": "error",
        "without read_member_record; UNDO_LINES=('aside data/member gone'); undo emptydata data": "ok",
        "without read_member_record; UNDO_LINES=('aside data/member old'); undo emptydata data": "move_directory_aside",
        "undo aside data/member old": "move_directory_aside move_data",
        "undo aside data/member gone": "ok",
        "undo aside old ${PWD}/data/member": "ok",
        "wal_of 78 1; undo aside old ${PWD}/data/member": "move_directory_aside move_data",
        "without move_directory_aside; undo aside data/member old": "error",
        "without move_data; undo aside data/member old": "move_directory_aside error",
        "spy request_member_change; undo moved 1 https://10.0.1.1:2380": "request_member_change",
        "spy request_member_change; MEMBER_HAS_LEFT=yes; undo moved 1 https://10.0.1.1:2380": "ok",
        "without request_member_change; undo moved 1 https://10.0.1.1:2380": "error",
        "without read_member_record; MEMBER_HAS_LEFT=yes UNDO_LINES=('aside data/member gone'); undo emptydata data": (
            "move_directory_aside"
        ),
        "spy request_member_change; without is_live_system; undo moved 1 https://10.0.1.1:2380": "ok",
        "spy request_member_change; ORIGINAL_FILES[${POD_MANIFEST}]=absent; undo moved 1 https://10.0.1.1:2380": "ok",
        "read_local_wal_identity; without read_local_wal_identity; undo emptydata data": "move_directory_aside",
    }
    assert_decisions("", setup, table, real_effects=True)


def test_only_the_word_yes_confirms():
    table = {"answer=yes": "ok", "answer=y": "usage", "answer=no": "usage", "answer=": "usage"}
    assert_decisions('typing ask_for_confirmation "${answer}"; ask_for_confirmation', "", table)


def test_data_is_moved_aside_only_if_the_member_has_left_for_good():
    table = {
        "": "ok",
        "TASK=leave CONF[WAL_DIR]=wal": "data/member wal",
        "given has_left_cluster": "data/member",
        "given has_left_cluster; journal joins": "ok",
    }
    setup = "without has_left_cluster; spy_arguments move_aside_and_forget_member"
    assert_decisions("move_removed_member_data_aside journal", setup, table)


def test_member_record_is_deleted_only_after_all_data_has_been_moved():
    table = {
        "": "remove_member_record",
        "only_for data move_directory_aside": "error",
        "only_for wal move_directory_aside": "error",
        "ROLLBACK_ERROR_COUNT=1": "ok",
    }
    setup = """
    given move_directory_aside; spy remove_member_record
    stub report_rollback_error 'ROLLBACK_ERROR_COUNT=1; show error'
    """
    assert_decisions("move_aside_and_forget_member data wal", setup, table, real_effects=True)
    setup = """
    isolate roll_back_journals; given can_roll_back_with_quorum; spy_arguments restore_original_file
    ORIGINAL_FILES[${PWD}/state/member]=absent UNDO_LINES=("absent ${PWD}/state/member" "data ${PWD}/data")
    """
    table = {
        "stub undo_entry 'show $1'": "data state/member yes",
        "stub undo_entry 'show $1; ROLLBACK_ERROR_COUNT=1'": "data no",
    }
    assert_decisions("ask roll_back_journals journal", setup, table)


def test_interrupted_rollback_resumes_with_only_the_journals_that_it_had_selected():
    setup = r"""
    prints list_undoable_journals $'new\nmiddle\nold'; declare -A undo=()
    stub read_journal_entry '[[ -v undo[$1] ]] && echo ${undo[$1]}'
    """
    table = {"": "no", "undo[middle]=": "yes new middle", "undo[new]=uninstall": "yes new middle old"}
    assert_decisions("ask find_pending_rollback; show ${PENDING_JOURNALS[*]}", setup, table)


def test_every_selected_journal_is_checked_and_marked():
    setup = "given load_rollback_state save_edited_files truncate_torn_journal_line; spy_arguments write_journal"
    table = {
        "only_for new has_journal_entry; require_intact_journals new old": "refused",
        "only_for old has_journal_entry; without has_left_cluster; show $(find_join_journal new old)": "old",
        "mark_rollback_started new old": "old undo new undo",
    }
    assert_decisions("", setup, table)
    table = {"": "no", "journal switched": "no", "journal commit": "no", "only_for old has_journal_entry": "yes"}
    assert_decisions("ask has_switch_journal new old", "", table, control_plane=True)
