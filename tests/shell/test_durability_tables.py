"""Decision tables for the flushes and journal entries that let keys, data and a rollback survive a power cut.

The sandbox cannot show a missing flush, because a killed installer leaves the page cache intact.
"""

from tests.support.shell.decision_tables import assert_decisions

FLUSHES = """
files var/lib/bundlegen/etcd/ data/member/wal/0.wal keys/ pki/ca.crt; HOST_STATE_DIR=var/lib/bundlegen/etcd
given log_effect log_routine_effect restore_selinux_labels create_directory is_allowed_destination
given_programs mkdir chown chmod cat rm; spy_programs mv cp
sync() { show "sync(${*#"${PWD}/"})"; }; stub flush_paths 'show "flush(${*#"${PWD}/"})"'
"""


def assert_flushes(setup, table, **options):
    assert_decisions("", FLUSHES + setup, table, real_effects=True, **options)


def test_host_key_is_on_disk_before_it_is_offered():
    table = {
        "stage_host_key keys/.new true": "flush(keys/.new)",
        "commit_host_key keys/.new keys/1.key": "mv flush(keys var/lib/bundlegen/etcd var/lib/bundlegen var/lib)",
        "without flush_paths; ask stage_host_key keys/.new true": "no",
        "without flush_paths; ask commit_host_key keys/.new keys/1.key": "mv no",
        "ask stage_host_key keys/.new false": "no",
    }
    assert_flushes("", table)


def test_file_is_flushed_before_its_rename_and_its_directory_afterward():
    setup = "given back_up_files disable_units is_snapshot_intact; openssl() { echo 0; }; files data/.partial"
    table = {
        "write_files pki/a 0600 0:0 a keys/b 0600 0:0 b": (
            "flush(pki/.a.bundlegen keys/.b.bundlegen) mv mv flush(pki keys)"
        ),
        "remove_files pki/a keys/b": "flush(pki keys)",
        "stub flush_paths 'show ${1%.*}'; HOST_STATE_DIR=state; write_state_file state/member text": (
            "state/.bundlegen-note mv state/"
        ),
        "mv() { show mv; command -p rm data/.partial; }; publish_snapshot data/.partial data/1.db": (
            "flush(data/.partial) mv flush(data/)"
        ),
    }
    assert_flushes(setup, table)
    table = {"overwrite_site_file pki/ca.crt new": "cp flush(pki/.ca.crt.bundlegen) mv flush(pki)"}
    assert_flushes("real_programs readlink", table, control_plane=True)


def test_new_data_and_its_markers_are_on_disk_before_etcd_starts():
    table = {
        "place_restored_data work": "sync(-f -- work/data) move_data sync(-f -- data)",
        "CONF[WAL_DIR]=wal; place_restored_data work": (
            "sync(-f -- work/data) move_data cp flush(wal/.restored) mv sync(-f -- data)"
        ),
        "CONF[WAL_DIR]=wal; chown_initial_wal": "sync(-f -- data wal)",
        "spy flush_paths; write_origin_marker origin": "flush_paths",
        "spy flush_paths; restore_token_marker token": "flush_paths",
    }
    assert_flushes("spy move_data", table)


def test_progress_of_a_rejoin_is_flushed():
    table = {
        "withhold_manifest": "mv flush(pods)",
        "release_manifest": "mv flush(pods)",
        "remove_rejoin_state": "flush(state)",
    }
    assert_flushes("POD_MANIFEST=pods/etcd.yaml HOST_STATE_DIR=state", table)


def test_journal_is_flushed_and_outlasts_the_files_that_it_restored():
    setup = """
    files etc/; ROOT=${PWD} CONF[DATA_DIR]=/data/member HOST_STATE_DIR=lib/state JOURNAL_DIR=journal
    spy write_journal; given remove_state_leftovers
    """
    table = {
        "create_journal begin": "write_journal flush(journal lib/state lib)",
        "archive_journal 1": "mv flush(lib/state lib/state/generations)",
        "discard_journals new old": "sync(-f -- etc var/lib data/member data/) mv flush(lib/state) mv flush(lib/state)",
    }
    assert_flushes(setup, table)


def test_flush_covers_every_path_and_reports_a_failure():
    table = {
        "without_uutils": "-- a b yes",
        "BASH_CMDS[sync]=/ BASH_CMDS[uname]=/": "-f -- a b yes",
        "without_uutils; sync() { false; }": "no",
    }
    setup = 'given_programs hash; sync() { show "$@"; }; without_uutils() { BASH_CMDS[sync]=/ BASH_CMDS[uname]=.; }'
    assert_decisions("ask flush_paths a b", setup, table, real_effects=True)


def test_journal_records_what_a_rerun_or_a_rollback_must_know():
    setup = """
    isolate begin_install_transaction roll_back_failed_install stop_for_restore; given run_checks
    without explain_rollback_version_conflict; spy move_data roll_back_and_discard_journals
    spy_arguments journal_append; stub write_journal 'show $2'
    """
    table = {
        "begin_install_transaction": "ok",
        "IS_REVIVING=yes; begin_install_transaction": "units",
        "CONF[REMOVES]=m3; begin_install_transaction": "ok",
        "IS_RETURNING_MEMBER=yes CONF[REMOVES]=m3; begin_install_transaction": "out",
        "STARTING_DATA=move-back SET_ASIDE_DIRS=(old/member); move_data_back": "aside old/member data/member move_data",
        "MEMBER_VERSIONS[m1]=3.5.26; record_previous_etcd_version": "version 3.5.26",
        "MEMBER_VERSIONS[m1]=3.6.5; journal 'version 3.5.26'; record_previous_etcd_version": "ok",
        "commit_transaction; show ${TRANSACTION_STATE}": "commit committed",
        "roll_back_failed_install": "undo roll_back_and_discard_journals",
        "TRANSACTION_STATE=open; stop_for_restore; show ${TRANSACTION_STATE}": "stopped none",
    }
    assert_decisions("", setup, table)
    setup = "isolate switch_api_server; given has_api_server_ended; spy_arguments journal_append; spy write_files"
    assert_decisions("switch_api_server", setup, {"": "switched write_files"}, control_plane=True)


def test_directory_is_flushed_after_a_defragmentation():
    setup = "given require_effect print_database_file_identity forget_unconfirmed_defragmentation etcd_write_json\n"
    setup += "prints print_defragmentation_note_path /dev/null; spy_arguments flush_paths"
    table = {"": "data/member/snap yes", "without etcd_write_json": "no"}
    assert_decisions("ask defragment_database 9", setup, table, real_effects=True)
