"""Decision tables for the limits that the effects enforce on their own, whatever their callers ask for."""

from tests.support.shell.decision_tables import assert_decisions

EMPTY_TREE = """
ROOT=${PWD} CONF[DATA_DIR]=/data CA_FILE=/etc/kubernetes/pki/ca.crt
given flush_paths log_effect log_routine_effect; spy_programs mv rm; given_programs mkdir chown chmod
"""


def assert_effects(call: str, setup: str, table: dict[str, str]) -> None:
    assert_decisions(call, EMPTY_TREE + setup, table, real_effects=True)


def test_data_is_never_moved_onto_other_data_or_system_directories():
    setup = "files data/ taken/; command -p ln -s missing link; source=/data target=/aside; given list_etcd_pids"
    refusals = ("target=/taken", "target=/link", "target=/etc/data", "source=/var/lib", "source=/data/../etc")
    table = {"": "mv yes", "mv() { false; }": "no", "without flush_paths": "mv no"} | dict.fromkeys(refusals, "no")
    assert_effects("ask move_data ${source} ${target}", setup, table)


def test_data_is_not_moved_while_etcd_runs_or_kubelet_could_start_it():
    setup = "files data/ etcd.yaml; given is_live_system list_etcd_pids; POD_MANIFEST=missing"
    table = {"": "mv yes", "POD_MANIFEST=etcd.yaml": "no", "prints list_etcd_pids 100": "no"}
    assert_effects("ask move_data /data /aside", setup, table)


def test_data_is_moved_aside_to_a_new_name_after_the_move_is_journaled():
    setup = "files data/ data.bundlegen-1/; spy journal_append; stub move_data 'show $2'"
    table = {
        "prints timestamp 2": "journal_append /data.bundlegen-2",
        "prints timestamp 1": "journal_append /data.bundlegen-1.1",
    }
    assert_effects("move_directory_aside /data noted", setup, table)


def test_existing_data_is_not_journaled_as_new_because_a_rollback_would_move_it():
    setup = "files data/member/ empty/; stub journal_append 'show $1'; without has_wal"
    table = {
        "": "yes",
        "CONF[DATA_DIR]=/new": "data yes",
        "CONF[DATA_DIR]=/empty": "emptydata yes",
        "CONF[WAL_DIR]=/wal": "emptylog yes",
        "CONF[WAL_DIR]=/wal; given has_wal": "yes",
        "CONF[WAL_DIR]=/data": "yes",
        "CONF[DATA_DIR]=/usr/data": "no",
    }
    assert_effects("ask create_data_dir", setup, table)


def test_effects_refuse_paths_units_and_processes_that_are_not_theirs():
    setup = """
    spy back_up_files; spy_programs systemctl; given create_directory; without has_managed_binaries
    stub find_etcd_processes 'ETCD_PIDS=(100)'; FIRSTBOOT_CONFIG[FOLDER]=/bundles
    """
    table = {
        "ask remove_files ${CA_FILE}": "back_up_files rm yes",
        "ask remove_files ${CA_FILE} /data/member/snap/db": "no",
        "ask remove_files /etc/kubernetes/pki/../../passwd": "no",
        "ask write_files /data/member/snap/db 0600 root:root source": "no",
        "ask write_link /data/member target": "no",
        "ask write_state_file ${PWD}/file text": "no",
        "ask write_journal ${PWD} entry": "no",
        "remove_restore_work_dir /data/.bundlegen-restore": "rm",
        "remove_restore_work_dir /data": "ok",
        "ask set_access 0:0 700 /data/member": "yes",
        "ask set_access 0:0 700 /data2": "no",
        "CONF[DATA_DIR]=/etc; ask set_access 0:0 700 /etc/shadow": "no",
        "ask remove_firstboot_bundle /bundles/m1.run": "rm yes",
        "ask remove_firstboot_bundle /data/m1.run": "no",
        "FIRSTBOOT_CONFIG[FOLDER]=; ask remove_firstboot_bundle /data/m1.run": "no",
        "ask control_unit kubelet.service stop": "systemctl yes",
        "ask control_unit containerd.service stop": "no",
        "ask control_bundlegen_unit bundlegen-health.timer restart": "systemctl yes",
        "ask control_bundlegen_unit kubelet.service stop": "no",
        "systemctl() { false; }; ask control_unit kubelet.service stop": "no",
        "terminate_etcd_process 100": "kill",
        "terminate_etcd_process 10": "ok",
        "given_programs sync; without move_data; ask place_restored_data /data/.bundlegen-restore": "no",
    }
    assert_effects("", setup, table)


def test_runtime_state_is_not_deleted_if_it_contains_data_or_backups():
    setup = "files runtime/; RUNTIME_STATE_DIRS=(${PWD}/runtime); real_programs readlink"
    table = {
        "CONF[DATA_DIR]=runtime/etcd": "warning yes",
        "CONF[DATA_DIR]=runtime": "warning yes",
        "CONF[BACKUP_DIR]=runtime/backups": "warning yes",
        "without explain_runtime_state_in_use": "rm yes",
        "without explain_runtime_state_in_use is_live_system": "yes",
        "RUNTIME_STATE_DIRS=()": "no",
    }
    assert_effects("ask clear_runtime_state_dir ${PWD}/runtime", setup, table)


def test_ca_file_is_backed_up_and_replaced_only_by_a_change_that_may_do_so():
    setup = """
    files etc/kubernetes/pki/; given_programs cat rm; spy back_up_files; given is_managed_file; without is_same_ca
    """
    allowed = (
        "given is_same_ca",
        "without has_wal",
        "without is_managed_file",
        "IS_REVIVING=yes",
        *(f"CONF[CA_ROUND]={name}" for name in ("2", "now", "renewal")),
        *(f"CONF[OPERATION]={name}" for name in ("add", "replace", "restore")),
    )
    refused = ("CONF[CA_ROUND]=1", *(f"CONF[OPERATION]={name}" for name in ("create", "configure", "renew", "upgrade")))
    table = dict.fromkeys(allowed, "back_up_files mv yes") | dict.fromkeys(refused, "back_up_files no")
    assert_effects("ask write_files ${CA_FILE} 0644 root:root new.crt", setup, table)


def test_first_backup_of_a_file_is_kept_and_flushed_before_it_is_journaled():
    setup = """
    files key directory/ journal/kept/0; command -p ln -s missing link; command -p ln -s missing journal/kept/1
    JOURNAL_DIR=journal; cp() { show "${@: -1}"; }; spy flush_paths write_journal
    given cache_file_attributes; stub get_file_attribute 'printf -v $3 1'
    """
    table = {
        "path=/key": "journal/kept/2 flush_paths write_journal",
        "path=/key JOURNALED_ITEMS[/key]=journal/kept/0": "ok",
        "path=/new": "write_journal",
        "path='/new /key'": "journal/kept/2 flush_paths write_journal",
        "path=/directory": "failed",
        "path=/link": "journal/kept/2 write_journal",
    }
    assert_effects("back_up_files ${path}", setup, table)


def test_failed_write_of_a_journal_or_a_backup_is_reported():
    setup = """
    files state/transaction/; JOURNAL_DIR=${HOST_STATE_DIR}/transaction RUN_STARTED_AT=0 ORIGINAL_FILES[/key]=backup
    given_programs cp mv rm; given truncate_torn_journal_line is_allowed_destination; without is_same_file
    """
    calls = ("journal_append out", "save_edited_copy key /key", "restore_original_file /key")
    table = {
        **{f"ask {call}": "yes" for call in calls},
        **{f"without flush_paths; ask {call}": "no" for call in calls},
        "cp() { false; }; ask save_edited_copy key /key": "no",
        "cp() { false; }; ask restore_original_file /key": "no",
        "mv() { false; }; ask restore_original_file /key": "no",
        "without flush_paths; read_rejoin_state || write_rejoin_state": "failed",
        "without save_edited_copy; EDITED_FILES=(/key); save_discarded_edits": "failed",
        "ask write_journal ${HOST_STATE_DIR}/generations/0009 out 2> /dev/null": "no",
        "mv() { false; }; ask archive_journal generation": "no",
        "mv() { false; }; given_programs sync; ask discard_journals journal": "no",
        "rm() { false; }; ORIGINAL_FILES[/key]=absent; ask restore_original_file /key": "no",
        "ORIGINAL_FILES[/../key]=absent; ask restore_original_file /../key": "no",
        "ask restore_original_file /unknown; show ${ROLLBACK_ERROR_COUNT}": "no 1",
    }
    assert_effects("", setup, table)


def test_read_only_client_sends_no_request_that_writes():
    setup = "spy connect_tls"
    table = {
        "path=kv/range": "connect_tls",
        "path=kv/deleterange": "failed",
        "path=cluster/member/remove": "failed",
        "path=maintenance/alarm": "failed",
    }
    assert_decisions("send_tls_request 10.0.0.2 2379 POST /v3/${path} {}", setup, table)


def test_report_never_overwrites_another_file():
    setup = """
    isolate do_report do_health require_usable_report_file; given can_write_support_report has_address
    spy save_support_report; REPORT_FILE=./report; given_programs cat
    """
    table = {
        "do_report": "save_support_report",
        "without can_write_support_report; do_report": "usage",
        "without can_write_support_report; do_health": "usage",
    }
    assert_decisions("", setup, table)
    table = {"given can_write_support_report": "mv yes", "without can_write_support_report": "rm no"}
    assert_effects("ask write_support_report ./report text", "", table)


def test_attempt_to_write_through_the_read_only_client_ends_the_run():
    table = {
        "etcd_request 10.0.0.2 POST /v3/kv/put {}": "failed",
        "etcd_request_all 2379 POST /v3/kv/put {} m2": "failed",
    }
    assert_decisions("", "given send_tls_request", table)
