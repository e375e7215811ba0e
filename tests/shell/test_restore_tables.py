"""Decision tables for stopping a member, and for the steps of a restore."""

from tests.support.shell.decision_tables import assert_decisions, each_refuses


def test_member_is_stopped_for_a_restore_only_if_the_restore_can_follow():
    setup = """
    isolate stop_for_restore stop_etcd_or_fail run_preflight run_preflight_check; given $(compgen -A function check_)
    TASK=restore; given is_live_system; files etcd.yaml
    spy remove_files stop_etcd
    """
    checks = ("host_keys", "history", "restorer", "images", "sandbox_image", "snapshot", "edits", "swap", "restart")
    table = {
        "": "remove_files stop_etcd",
        "given list_etcd_pids": "remove_files stop_etcd",
        "POD_MANIFEST=missing": "stop_etcd",
        "given has_restored_data": "ok",
        "given is_moving_in": "usage",
        **each_refuses("take_lock finish_interrupted_run begin_transaction save_discarded_edits"),
        **{f"stub check_{check} 'fail_check problem'": "refused" for check in checks},
        "stub check_stopped 'fail_check problem'": "remove_files stop_etcd",
        "given is_local_member_serving; declining": "warning declined",
        "given is_local_member_serving; declining; ASSUME_YES=yes": "warning remove_files stop_etcd",
        "without stop_etcd": "remove_files failed",
    }
    assert_decisions("stop_for_restore", setup, table)


def test_preparation_leaves_an_existing_member_alone():
    setup = """
    isolate do_prepare has_member_to_restore; given list_etcd_pids; HOST_STATE_DIR=empty; spy prepare_new_machine
    files pod.yaml
    """
    table = {
        "": "prepare_new_machine",
        "refusing require_preflight_pass": "refused",
        "HOST_STATE_DIR=state": "ok",
        "POD_MANIFEST=pod.yaml": "ok",
        "prints list_etcd_pids 100": "ok",
        "given has_interrupted_transaction": "ok",
        "given has_interrupted_transaction is_preparation_journal": "prepare_new_machine",
    }
    assert_decisions("do_prepare", setup, table)


def test_data_is_moved_aside_only_after_etcd_has_stopped():
    setup = """
    files etcd.yaml state/member; given control_unit end_etcd_processes is_kubelet_active take_turn
    spy_arguments move_directory_aside
    """
    table = {
        "given list_etcd_pids": "remove_files data/member noted back_up_files remove_member_record",
        "given list_etcd_pids; CONF[WAL_DIR]=wal": (
            "remove_files data/member noted wal noted back_up_files remove_member_record"
        ),
        "without end_etcd_processes": "remove_files failed",
        "without take_turn": "failed",
    }
    assert_decisions("move_data_aside", setup, table)


def test_stop_fails_if_etcd_or_kubelet_keeps_running():
    setup = "given stop_kubelet_and_etcd; prints kubelet_state inactive"
    table = {"": "ok", "without stop_kubelet_and_etcd": "failed", "prints kubelet_state active": "failed"}
    assert_decisions("stop_member_processes", setup, table)


def test_restore_needs_space_for_the_database_and_a_wal():
    table = {"free_kib 228*1024+1; files=1": "ok", "free_kib 228*1024; files=1": "refused"}
    table |= {"free_kib 328*1024+1; files=2": "ok", "free_kib 328*1024; files=2": "refused"}
    assert_decisions("require_restore_space ${files}", "stat() { echo $((100 << 20)); }", table)


def test_restore_moves_the_revision_past_every_revision_that_clients_have_seen():
    setup = """
    prints print_database_revision 500; stub get_etcd_image 'printf -v $1 etcd'
    stub run_in_image '[[ $* =~ --bump-revision\\ ([0-9]+)\\ --mark-compacted ]] && show ${BASH_REMATCH[1]}'
    old_tool() {
      stub get_etcd_image "printf -v \\$1 etcd:$1"
      stub run_in_image '[[ $* != *--bump-revision* ]] || { echo unknown flag; false; }'
    }
    CONF[RESTORE_REVISION]=0
    """
    table = {
        "": "1000000000 yes",
        "CONF[RESTORE_REVISION]=3000000500": "3000000000 yes",
        "without run_in_image": "no",
        "without print_database_revision": "no",
        "old_tool 3.5.9-0": "warning yes",
        "old_tool 3.5.10-0": "no",
    }
    assert_decisions("ask run_restore_tool snapshot.db", setup, table)


def test_data_counts_as_restored_only_with_a_database_and_the_new_cluster_id():
    setup = """
    files data/member/snap/db; given first_wal_file read_wal_identity; WAL_CLUSTER_ID=77; prints initial_cluster_id 4d
    """
    others = ("WAL_CLUSTER_ID=78", "CONF[DATA_DIR]=empty", "without first_wal_file", "without read_wal_identity")
    assert_decisions("ask has_restored_data", setup, {"": "yes"} | dict.fromkeys(others, "no"))


def test_etcd_that_kubelet_is_about_to_start_does_not_count_as_stopped():
    setup = """
    files etcd.yaml; given list_etcd_pids find_etcd_processes is_kubelet_active
    spy wait_for_etcd_process stop_kubelet_and_etcd
    """
    table = {
        "": "remove_files wait_for_etcd_process stop_kubelet_and_etcd",
        "without is_kubelet_active": "remove_files",
        "POD_MANIFEST=missing": "ok",
    }
    assert_decisions("keep_etcd_off_data", setup, table)


def test_restore_tool_verifies_the_snapshot_and_cannot_modify_it():
    setup = "isolate run_restore_tool; stub get_etcd_image 'printf -v $1 etcd'"
    table = {"stub run_in_image '[[ $* != *--skip-hash-check* && $3 == *snapshot.db:ro ]]'": "yes"}
    assert_decisions("ask run_restore_tool snapshot.db", setup, table)


def test_snapshot_that_cannot_be_read_to_its_end_is_not_moved_in():
    setup = "SNAPSHOT_OPTION=file; given is_moving_in; prints print_embedded_checksum embedded"
    table = {
        "": "embedded",
        "CONF[SNAPSHOT_SHA256]=named": "named",
        "without is_moving_in": "ok",
        "without print_embedded_checksum": "usage",
    }
    assert_decisions("load_snapshot_checksum; show ${SNAPSHOT_CHECKSUM}", setup, table)


def test_restore_test_passes_only_if_etcd_started_with_every_key_of_the_snapshot():
    # etcd starts at the revision START with KEYS keys. A lease expires at the next revision, and takes one of them.
    setup = """
    CONF+=([RESTORE_TEST]='7 500' [RESTORE_REVISION]=5000000000); START=5000000000 KEYS=7
    given is_live_system wait_for_etcd_health
    run_etcdctl() {
      [[ $* =~ --rev\\ ([0-9]+) ]]; local revision=${BASH_REMATCH[1]}
      if ((revision == START)); then printf '"Key" : "a"\\n"Count" : %d\\n' "${KEYS}"
      elif ((revision == 0)); then printf '"Key" : "a"\\n"Count" : %d\\n' "$((KEYS - 1))"
      else echo 'Error: etcdserver: mvcc: required revision is not available'; return 1; fi
    }
    """
    table = {
        "": "ok",
        "KEYS=6": "failed",
        "KEYS=8": "failed",
        "START=500": "ok",
        "CONF[RESTORE_REVISION]=600; START=1000000500": "ok",
        "START=4999999999 KEYS=8": "ok",
        "without run_etcdctl": "failed",
        "without is_live_system": "failed",
        "CONF[RESTORE_TEST]=; KEYS=6": "ok",
    }
    assert_decisions("judge_restore_test", setup, table)
