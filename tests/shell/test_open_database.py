"""The rescue of a deleted database before etcd is stopped or restarted."""

import hashlib

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import make_database
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions

# For each function that leads to a stop of etcd: the first call with which it may do so, and its scenario.
STOPPING_FUNCTIONS = {
    "do_install": ("run_task_steps", ""),
    "remove_this_member": ("leave_cluster", "prints list_etcd_pids 100"),
    "stop_locally": ("stop_member_processes", "prints list_etcd_pids 100"),
    "stop_for_restore": ("remove_files", "files etcd.yaml; given run_checks"),
    "recreate_member": ("remove_own_member", ""),
    "run_rollback": ("roll_back_and_discard_journals", ""),
    "uninstall_locally": ("clear_remaining_data", ""),
    "stop_pods_for_repair": ("stop_kubelet_and_etcd", "given can_stop_member"),
}


@pytest.mark.parametrize("function", STOPPING_FUNCTIONS)
def test_etcd_is_not_stopped_unless_its_deleted_database_was_saved(function):
    stop, scenario = STOPPING_FUNCTIONS[function]
    setup = f"""
    isolate {function} keep_open_database; stub {stop} 'show stopped; exit 0'; given has_unsaved_open_database
    {scenario}
    """
    table = {
        "stub save_open_database 'show saved; without has_unsaved_open_database'": "saved stopped",
        "without save_open_database": "refused",
        "without save_open_database has_unsaved_open_database": "stopped",
    }
    assert_decisions(f"{function} first second third", setup, table)


def test_shutdown_first_saves_a_deleted_database_but_cannot_refuse():
    setup = """
    isolate do_shutdown end_etcd_processes; systemctl() { echo stopping; }; stub find_etcd_processes 'ETCD_PIDS=(100)'
    spy extend_stop_timeout save_open_database hand_over_leadership; given has_etcd_exited
    """
    table = {
        "": "hand_over_leadership",
        "given has_unsaved_open_database": "extend_stop_timeout save_open_database hand_over_leadership",
        "given has_unsaved_open_database; without save_open_database": "extend_stop_timeout hand_over_leadership",
    }
    assert_decisions("do_shutdown", setup, table)


# Descriptor 7 stands for that of etcd, which writes once more before it exits.
RESCUE = """
cd "$1"
HOST_STATE_DIR=${PWD} CONF=([CLUSTER]=prod [HOST]=m1 [BACKUP_DIR]='')
exec 7<> db && rm db
find_replaced_data_file() { printf db; }
find_open_database() { printf /dev/fd/7; }
keep_open_database > /dev/null
cp snapshots/*.db first
cat later >&7 && exec 7>&-
update_open_database_snapshot > /dev/null
"""


def test_deleted_database_is_saved_at_once_and_again_with_the_last_writes(tmp_path):
    database, later = make_database("3.5.0"), make_database("3.6.0")
    (tmp_path / "db").write_bytes(database)
    (tmp_path / "later").write_bytes(later)
    run_with_functions(build_install_script(), RESCUE, tmp_path)
    assert (tmp_path / "first").read_bytes() == database + hashlib.sha256(database).digest()
    assert [file.read_bytes() for file in (tmp_path / "snapshots").iterdir()] == [
        later + hashlib.sha256(later).digest()
    ]


def test_deleted_database_is_saved_on_the_first_file_system_that_it_fits_on():
    setup = """
    files db; stat() { command -p stat "$@"; }; prints find_open_database db; prints find_replaced_data_file db
    given print_database_commit_mark at_exit report_snapshot remove_stale_partial_snapshots create_snapshot_dir
    given timestamp warn; stub write_database_as_snapshot 'show "${2%/*}"; [[ $2 != "${BROKEN-none}"/* ]]'
    files disk/ other/; findmnt() { printf '%s\\n' /boot/efi "${PWD}/disk" "${PWD}/other"; }
    room_in() { stub has_free_bytes "[[ \\$1 == *@($1)* ]]"; }
    """
    table = {
        "": "state/snapshots yes",
        "room_in other": "other/bundlegen-rescued yes",
        "room_in 'boot|disk|other'; BROKEN=${PWD}/disk": "disk/bundlegen-rescued other/bundlegen-rescued yes",
        "room_in 'disk|other'; CONF[BACKUP_DIR]=${PWD}/other": "other yes",
        "room_in nowhere": "no",
    }
    assert_decisions("ask save_open_database", setup, table)
