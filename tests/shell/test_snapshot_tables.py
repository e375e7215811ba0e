"""Decision tables for taking, publishing and pruning snapshots."""

from tests.support.shell.decision_tables import assert_decisions, each_refuses


def test_snapshot_precedes_a_restart_or_removal_unless_it_is_declined():
    setup = "given is_etcd_restart_needed probe_installed_member; spy take_snapshot"
    table = {
        "": "take_snapshot",
        "without is_etcd_restart_needed": "ok",
        "without is_etcd_restart_needed; TASK=leave": "take_snapshot",
        "TAKE_SNAPSHOT=no": "ok",
        "without probe_installed_member": "warning",
    }
    assert_decisions("take_pre_change_snapshot", setup, table)


def test_snapshot_neither_overwrites_a_file_nor_fills_the_disk_of_etcd():
    setup = """
    files old.db; command -p ln -s missing link.db; output=./new.db; free_kib 356*1024+1
    without fetch_etcd_status; prints database_kib 102400; prints read_quota $((150 << 20))
    without is_on_kubelet_file_system is_on_file_system_of
    given is_on_etcd_file_system remove_stale_partial_snapshots; stub choose_snapshot_method 'printf -v $1 gateway'
    """
    saved = "write_snapshot report_snapshot"
    table = {
        "": saved,
        "output=./old.db": "refused",
        "output=./link.db": "refused",
        "output=missing/new.db": "refused",
        "free_kib 356*1024": "refused",
        "given fetch_etcd_status; JSON_FIELDS[dbsize]=$((101 << 20))": "refused",
        # The reserve also covers 384 MiB of WAL, growth up to the quota, and a defragmentation.
        "SCHEDULED=yes; free_kib 890*1024": "refused",
        "SCHEDULED=yes; free_kib 890*1024+1": saved,
        "SCHEDULED=yes; without is_on_etcd_file_system": saved,
        "without write_snapshot": "probe_snapshot_dir unhealthy",
    }
    assert_decisions("take_snapshot ${output}", setup, table)


def test_etcdctl_writes_only_to_a_file_system_that_the_member_needs_anyway():
    setup = """
    stub has_known_leader 'HTTP_STATUS=200 JSON_FIELDS[dbsize]=${bytes}'; bytes=$((8 << 20)); real_programs stat
    """
    table = {"dir=.": "etcdctl", "dir=. bytes=4096": "gateway", "dir=/proc": "gateway"}
    assert_decisions("choose_snapshot_method method ${dir}; show ${method}", setup, table)


def test_old_snapshots_are_pruned_only_after_a_new_one_was_saved():
    setup = r"""
    given continue_run_in_child has_current_data
    isolate do_snapshot {take,save}_scheduled_snapshot {run,start}_snapshot_job require_current_data \
      remove_surplus_snapshots list_own_snapshots copy_snapshot_away
    spy take_snapshot; spy_arguments remove_old_snapshot
    SCHEDULED=yes CONF[BACKUP_DIR]=backup CONF[BACKUP_KEEP]=2; prints list_scheduled_snapshots $'a\nb\nc\n'
    """
    table = {
        "": "take_snapshot a",
        "spy make_room_for_snapshot": "make_room_for_snapshot take_snapshot a",
        "spy make_room_for_snapshot; without has_current_data": "unhealthy",
        "CONF[BACKUP_KEEP]=1": "take_snapshot a b",
        "CONF[BACKUP_KEEP]=3": "take_snapshot",
        "stub is_unmarked_foreign_snapshot '[[ $1 == a ]]'": "take_snapshot",
        **each_refuses("require_target_host take_lock take_snapshot"),
        "HOST_STATE_DIR=missing": "refused",
        "stub at_exit 'show $1'; refusing take_lock": "release_lock_of_child note_scheduled_snapshot_outcome refused",
        "without has_current_data": "unhealthy",
        "returns has_current_data 1 1 0": "take_snapshot a",
        "without has_current_data; given is_authentication_refusal": "take_snapshot a",
        "without has_current_data run_etcdctl; given is_authentication_refusal": "unhealthy",
        "returns run_detached 124": "failed",
        "given has_missing_mount": "refused",
        "without create_snapshot_dir": "refused",
        "CONF[BACKUP_DIR]=": "usage",
        "WITHOUT_WAL=yes": "usage",
        "CONF[AFTER_SNAPSHOT]=copy; without run_after_snapshot_program": "take_snapshot a failed",
    }
    assert_decisions("do_snapshot", setup, table)


def test_only_the_scheduled_snapshots_of_this_machine_are_pruned():
    setup = """
    CONF+=([BACKUP_DIR]=. [CLUSTER]=prod); name=prod-m1-20200101T000000Z-scheduled.db
    files ${name} prod-m1-20200101T000000Z.db prod-m2-20200101T000000Z-scheduled.db
    real_programs sort grep; spy_programs rm; given log_effect; prints describe_snapshot_owner this
    owner() { printf %b "$1" > .${name}.owner; echo "\\"peerURLs\\":[\\"https://10.0.0.$2:2380\\"]" > ${name}; }
    """
    table = {
        r"owner 'this\n' 1; show $(list_scheduled_snapshots)": "./prod-m1-20200101T000000Z-scheduled.db",
        r"owner 'other\n' 1; show $(list_scheduled_snapshots)": "ok",
        "owner '' 1; ask is_unmarked_foreign_snapshot ./${name}": "no",
        "owner '' 9; ask is_unmarked_foreign_snapshot ./${name}": "yes",
        "owner this 9; ask is_unmarked_foreign_snapshot ./${name}": "no",
        "ask remove_old_snapshot ./${name}": "rm rm yes",
        "ask remove_old_snapshot ./${name/m1/m2}": "no",
        "ask remove_old_snapshot ./${name/-scheduled}": "no",
    }
    assert_decisions("", setup, table, real_effects=True)


def test_snapshot_gets_its_name_only_if_it_is_intact_and_on_disk():
    setup = """
    given is_snapshot_intact flush_paths; given_programs chmod; openssl() { echo checksum; }; source=true
    stub name_partial_snapshot 'PARTIAL_SNAPSHOT=partial.${BASHPID}'
    mv() { show mv "$1"; command -p mv -- "${PARTIAL_SNAPSHOT}" published; }
    """
    table = {
        "": "mv -nT yes",
        "source=false": "no",
        "without is_snapshot_intact": "no",
        "without flush_paths": "no",
        "given_programs mv": "no",
    }
    assert_decisions("ask write_snapshot ./new.db ${source}", setup, table, real_effects=True)


def test_snapshot_is_intact_only_with_whole_pages_and_their_checksum():
    setup = """
    real_programs stat dd openssl tail od
    snapshot() { { printf "%$1s"; printf "%$2s" | openssl dgst -sha256 -binary; } > file; }
    """
    table = {"snapshot 512 512": "yes", "snapshot 512 511": "no", "snapshot 511 511": "no", "snapshot 0 0": "no"}
    assert_decisions("ask is_snapshot_intact file", setup, table)


def test_snapshot_of_stopped_data_needs_the_right_host_a_source_and_space():
    setup = """
    isolate do_snapshot take_manual_snapshot take_snapshot_{without_etcd,without_wal,onto_base} prepare_data_snapshot \\
      require_own_or_named_data refuse_missing_snapshot_source
    prints installed_conf_value m1; prints print_snapshot_source_kib 1; stat() { echo 1; }; given warn
    stub choose_snapshot_file 'printf -v $2 ./new.db'; spy report_snapshot take_snapshot; given is_wal_ahead_of_base
    """
    table = {
        "without find_snapshot_source": "refused",
        "prints installed_conf_value m2; DATA_DIR_OPTION=/disk": "report_snapshot",
        "given is_serving_snapshots": "take_snapshot",
        "given is_serving_snapshots; DATA_DIR_OPTION=/disk": "report_snapshot",
        "without save_snapshot_from_data; given is_running_member_requested; IS_SOURCE_UNREADABLE=yes": "unhealthy",
        "WITHOUT_WAL=yes; without find_database_source": "refused",
        "WITHOUT_WAL=yes; given has_missing_mount": "refused",
        "BASE_SNAPSHOT=base; refusing require_base_for_wal": "refused",
        "BASE_SNAPSHOT=base; without is_wal_ahead_of_base; spy write_snapshot": "write_snapshot report_snapshot",
        "BASE_SNAPSHOT=base DATA_DIR_OPTION=/disk": "usage",
        "BASE_SNAPSHOT=base WITHOUT_WAL=yes": "usage",
        "BASE_SNAPSHOT=base SCHEDULED=yes": "usage",
    }
    for mode in ("WITHOUT_WAL=no", "WITHOUT_WAL=yes", "BASE_SNAPSHOT=base"):
        table |= {
            mode: "report_snapshot",
            f"{mode}; prints installed_conf_value m2": "wrong-host",
            f"{mode}; refusing require_snapshot_space": "refused",
            f"{mode}; without save_snapshot_from_data save_snapshot_from_database": "unhealthy",
        }
    assert_decisions("do_snapshot", setup, table)


def test_wal_is_applied_only_onto_an_older_snapshot_of_its_own_cluster():
    setup = """
    prints print_wal_position '3 50'; given is_snapshot_intact find_database_value
    declare -A base=([term]=3 [index]=49); stub print_database_index 'echo ${base[${2:-index}]}'
    """
    refusals = (
        "without is_snapshot_intact",
        "without find_database_value",
        "without print_wal_position",
        "without read_local_wal_identity",
    )
    assert_decisions("require_base_for_wal", setup, {"": "ok"} | dict.fromkeys(refusals, "refused"))
    assert_decisions("ask is_wal_ahead_of_base", setup, {"": "yes", "base[index]=50": "no", "base[term]=4": "no"})


def test_copy_of_the_data_is_published_only_after_etcd_has_read_all_of_it():
    setup = """
    isolate save_snapshot_from_{data,database} begin_data_snapshot; given is_database_file; spy publish_snapshot
    prints print_wal_position '3 50'; APPLIED_INDEX=50
    """
    steps = ("is_database_file", "create_partial_snapshot_dir", "run_with_any_etcd_image", "append_database_checksum")
    common = {"": "publish_snapshot yes", "refusing take_lock": "refused"} | {f"without {step}": "no" for step in steps}
    table = {
        "APPLIED_INDEX=49": "no",
        "without copy_member_data": "no",
        "BASE_SNAPSHOT=base; without copy_wal_onto_snapshot": "no",
    }
    assert_decisions("ask save_snapshot_from_data new.db", setup, common | table)
    table = {"without copy_consistent_database": "no"}
    assert_decisions("ask save_snapshot_from_database new.db", setup, common | table)


def test_etcd_on_the_copy_must_apply_the_last_entry_of_the_wal():
    setup = r"""
    isolate run_with_any_etcd_image start_restored_copy apply_wal_of_copy try_apply_wal; given has_runtime_image
    stub get_etcd_image 'printf -v $1 etcd'; stub start_etcd_on_copy 'exec 8> >(read -r)'; given_programs wait
    grep() { echo '"etcd-version":"3.6.5" newRaft 1 term: 3, commit: 40, lastindex: 50, lastterm: 3'; }
    applied() { HTTP_BODY=$'\n'"etcd_server_proposals_applied_total $1"; }
    WAL_CLUSTER_ID=77; spy commit_wal_of_copy
    """
    table = {
        "applied 50": "yes",
        "applied 49": "commit_wal_of_copy no",
        "applied 50; without read_http_response": "no",
        "applied 50; without restore_snapshot_as_copy": "no",
        "applied 50; without has_runtime_image": "no",
    }
    assert_decisions("ask run_with_any_etcd_image start_restored_copy .", setup, table)


def test_copy_of_the_data_fails_if_a_file_is_left_out_or_changes_meanwhile():
    setup = """
    files member/snap/1-0000000000000001.snap; given_programs mkdir truncate; given find_etcd_processes
    cp() { [[ $2 != *${unreadable} ]] && mark+=${writes}; }; unreadable=none mark=1 writes=
    stub print_database_commit_mark 'echo ${mark}'; prints print_database_index 1; prints print_database_size 1
    """
    table = {
        "": "yes yes",
        "writes=1": "no yes",
        "without print_database_commit_mark print_database_size": "no no",
        **{f"unreadable={suffix}": "no no" for suffix in ("db", ".snap", ".wal")},
    }
    call = "ask copy_member_data member wal copy; ask copy_wal_onto_snapshot member wal copy base.db"
    assert_decisions(call, setup, table, real_effects=True)


def test_snapshot_is_requested_from_etcd_only_while_this_member_has_a_leader():
    table = {
        "given has_known_leader": "yes",
        "given has_known_leader; without has_address": "no",
        "HTTP_STATUS=": "no",
        "HTTP_STATUS=200": "no",
        "HTTP_STATUS=401": "yes",
        "HTTP_STATUS=401; without probe_local_member": "no",
    }
    assert_decisions(
        "ask is_serving_snapshots", "given has_address probe_local_member; without has_known_leader", table
    )


def test_failed_copy_of_a_snapshot_is_not_recorded_as_a_backup():
    setup = "given record_after_snapshot_result; spy write_state_file"
    # In the second row, the program fails because a table cannot start it.
    table = {"prints describe_unusable_program unsafe": "no", "without describe_unusable_program": "no"}
    assert_decisions("ask run_after_snapshot_program file checksum 2> /dev/null", setup, table, real_effects=True)


def test_data_that_was_deleted_under_a_running_etcd_is_noticed():
    setup = """
    stub find_etcd_processes 'ETCD_PIDS=(100)'; prints list_open_files 'descriptor /wal/0.wal'
    stub is_among_open_files '[[ $1 != *${deleted} ]]'
    """
    table = {"deleted=nothing": "no", "deleted=db": "yes", "deleted=0.wal": "yes"}
    assert_decisions("ask find_replaced_data_file", setup, table)


def test_snapshot_is_not_handed_to_a_program_that_other_users_can_replace():
    setup = "stat() { [[ ${*: -1} == /usr ]] && echo ${access} || echo 0 755; }; real_programs readlink"
    table = {"access='0 755'": "no", "access='0 775'": "yes", "access='0 757'": "yes", "access='1000 755'": "yes"}
    assert_decisions("ask describe_unusable_program /usr/bin/env", setup, table)


def test_copy_of_the_data_has_every_raft_snapshot_and_wal_segment():
    setup = """
    files snap/{1,2}.snap snap/2.snap.db wal/{0,1}.wal; given_programs mkdir; given copy_consistent_database
    cp() { show "${@:2:$#-2}"; }
    """
    table = {"": "snap/1.snap snap/2.snap snap/2.snap.db wal/0.wal wal/1.wal"}
    assert_decisions("copy_member_data ${PWD} wal copy", setup, table, real_effects=True)


def test_database_is_outdated_if_a_raft_snapshot_is_newer_and_no_database_came_with_it():
    setup = "files old/snap/0000000000000002-0000000000000064.snap new/snap/db sent/snap/64.snap.db"
    setup += "; command -p cp old/snap/* sent/snap; prints print_database_index 99; dir=old"
    table = {
        "": "yes",
        "prints print_database_index 100": "no",
        "prints print_database_index 0": "no",
        "dir=new": "no",
        "dir=sent": "no",
    }
    assert_decisions("ask is_database_outdated ${dir}", setup, table)
