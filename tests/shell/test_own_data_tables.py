"""Decision tables for recognizing a member's own data, and for noticing that it has gone back in time."""

from tests.support.shell.decision_tables import assert_decisions


def test_wal_is_recognized_by_both_ids_or_by_the_marker_of_this_cluster():
    setup = """
    WAL_CLUSTER_ID=77 WAL_MEMBER_ID=1; CONF+=([INITIAL_STATE]=new [INITIAL_CLUSTER_TOKEN]=token [CHANGE]=2-add)
    prints compute_member_id 0000000000000001; prints initial_cluster_id 4d; without is_joining_host
    files member/; dir=unmarked; marked() { WAL_MEMBER_ID=9 dir=member; echo $* > member/${ORIGIN_MARKER}; }
    named() { prints print_database_value "\\"peerURLs\\":[\\"https://10.0.0.$2:2380\\"],\\"name\\":\\"$1\\""; }
    named m1 1
    """
    table = {
        "": "yes",
        "WAL_MEMBER_ID=2": "no",
        "WAL_CLUSTER_ID=78": "no",
        "CONF[INITIAL_STATE]=existing": "no",
        "marked token 2-add; given is_joining_host": "yes",
        "marked token2 2-add": "no",
        "marked token create": "yes",
        "marked token create; named m2 1": "no",
        "marked token create; named m1 2": "no",
        "marked token create; given is_joining_host": "no",
        "marked token create; CONF[REPLACED]=m1": "no",
        "marked token create; CONF[OPERATION]=restore": "no",
    }
    assert_decisions("ask is_local_member_wal ${dir}", setup, table)


def test_data_is_moved_back_only_if_it_is_the_single_copy_of_this_member():
    setup = """
    files {data,twice}/member.bundlegen-1/wal/ twice/member.bundlegen-2/wal/ retired/member.bundlegen-1-retired/wal/
    given first_wal_file read_wal_identity is_local_member_wal; without has_wal print_database_value
    given_programs grep stat
    """
    table = {
        "": "yes yes",
        "given has_wal": "no no",
        "CONF[OPERATION]=restore; given has_restored_data": "no no",
        "without is_local_member_wal": "no no",
        "without read_wal_identity": "no no",
        "grep() { false; }": "no no",
        "CONF[DATA_DIR]=${PWD}/retired": "no no",
        "CONF[DATA_DIR]=${PWD}/twice": "yes no",
        "stat() { echo $*; }": "yes no",
    }
    assert_decisions("ask has_set_aside_data; ask can_move_data_back", setup, table)


def test_uninstalled_member_returns_only_with_its_own_data_and_a_current_bundle():
    setup = """
    isolate can_reinstate_member; given is_own_wal; TASK=configure; CONF+=([CHANGE]=3-configure [CHANGE_NUMBER]=3)
    files etcd.yaml; STARTING_DATA=keep
    """
    refusals = (
        "without is_own_wal",
        *(f"STARTING_DATA={decision}" for decision in ("new", "lost", "foreign")),
        "CONF[OPERATION]=restore",
        "TASK=leave",
        "prints list_generations journal; prints installed_conf_value m1",
        "CONF[REMOVES]=m3",
        "LAST_UNINSTALLED_CHANGE=4-renew",
        "TASK=replace",
        "TASK=adopt; given has_matching_origin_marker",
        "TASK=join; journal joins",
        "TASK=upgrade",
    )
    table = {"": "yes", "STARTING_DATA=move-back": "yes", "LAST_UNINSTALLED_CHANGE=2-renew": "yes"}
    table["prints list_generations journal; without installed_conf_value"] = "yes"
    assert_decisions("ask can_reinstate_member", setup, table | dict.fromkeys(refusals, "no"))


def test_change_is_complete_only_while_the_member_has_its_data():
    setup = "CONF[CHANGE]=2-replace; journal 'begin install 2-replace'; without describe_data_loss"
    table = {
        "": "yes",
        "CONF[CHANGE]=3-replace": "no",
        "JOURNAL_ENTRIES+=(joins)": "no",
        "prints describe_data_loss lost": "no",
        "journal 'begin prepare 2-replace'": "no",
    }
    assert_decisions("ask is_change_complete", setup, table)


def test_member_that_is_behind_its_recorded_position_is_unhealthy_and_the_record_stays():
    setup = """
    given fetch_local_status read_member_record print_health_summary forget_restart; spy_arguments write_member_record
    HEALTH_LEVEL=cluster STATUS_REVISION=10 STATUS_INDEX=20 MEMBER_RECORD=([MEMBER_ID]=1 [REVISION]=10 [RAFT_INDEX]=20)
    """
    table = {
        "": "ok",
        "STATUS_REVISION=11": "11 20",
        "STATUS_INDEX=21": "10 21",
        "STATUS_REVISION=9": "unhealthy",
        "STATUS_INDEX=19": "unhealthy",
        "STATUS_INDEX=19 HEALTH_LEVEL=member": "unhealthy",
        "STATUS_INDEX=21; wal_of 77 2": "ok",
        "MEMBER_RECORD=() HEALTH_LEVEL=waiting": "0 0",
    }
    assert_decisions("update_member_record; require_no_revision_regression", setup, table)


def test_health_fails_if_the_members_disagree():
    setup = """
    members m1 m2; given etcd_request_all
    answers() {
      local cluster=77 leader=1 revision=5000 hash=7 compacted=1 "${@:2}"
      printf -v "HTTP_BODY_BY_MEMBER[$1]" '{"header":{"cluster_id":"%s","revision":"%s"},"leader":"%s",%s}' \\
        ${cluster} ${revision} ${leader} '"raftAppliedIndex":"9","hash":'${hash}',"compact_revision":'${compacted}
    }
    answers m1; answers m2
    """
    table = {
        "": "0",
        "answers m2 cluster=78": "1 cluster-id hash",
        "answers m2 leader=2": "1 one-leader",
        "answers m2 hash=8": "1 hash",
        "answers m2 compacted=2": "0 hash",
        "answers m2 compacted=2 revision=4999": "1 hash",
        "lists m1 m2+learner": "0 voters",
        "lists m1 m2+learner; REQUIRE_ALL_MEMBERS=yes": "1 voters",
    }
    assert_decisions("report_cluster_consistency; show ${FAILED_CHECK_COUNT} ${CHECKS_WITH_PROBLEMS}", setup, table)


def test_snapshot_source_is_set_aside_data_only_if_no_member_is_installed():
    setup = """
    files {data/member,{data,vacated}/member.bundlegen-1}/{snap/db,wal/0.wal} no-wal/member/snap/db installed/member
    files no-database/member/wal/0.wal; stub first_wal_file '[[ -d $2 ]]'
    """
    table = {
        "": "yes data/member",
        "CONF[DATA_DIR]=vacated": "yes vacated/member.bundlegen-1",
        "CONF[DATA_DIR]=vacated HOST_STATE_DIR=installed": "no",
        "CONF[DATA_DIR]=vacated; prints find_relocated_data_dir data": "yes data/member",
        "DATA_DIR_OPTION=no-wal": "no",
        "DATA_DIR_OPTION=no-database": "no",
    }
    assert_decisions("ask find_snapshot_source; show ${SOURCE_DIR}", setup, table)


def test_data_directory_is_vacated_only_without_a_wal_in_use():
    table = {
        "": "no",
        "without has_wal": "yes",
        "CONF[DATA_DIR]=empty": "yes",
        "CONF[DATA_DIR]=empty DATA_POSITION[term]=1 SOURCE_DIR=/relocated/member": "no",
        "CONF[DATA_DIR]=empty DATA_POSITION[term]=1; given is_set_aside_dir": "yes",
    }
    assert_decisions("ask is_data_dir_vacated", "files data/member/", table)


def test_member_without_a_health_port_counts_as_serving_if_it_has_a_leader():
    table = {
        "returns probe_local_member 0": "yes",
        "returns probe_local_member 1": "no",
        "returns probe_local_member 2": "yes",
        "returns probe_local_member 3": "yes",
        "returns probe_local_member 3; without has_known_leader": "no",
        "returns probe_local_member 3; without has_address": "no",
        "returns probe_local_member 3; given list_etcd_pids": "no",
    }
    assert_decisions("ask is_local_member_serving", "given has_address has_known_leader", table)


def test_data_with_a_separate_wal_or_an_unusual_name_is_not_moved_back():
    table = {"": "yes", "CONF[WAL_DIR]=/wal": "no", "SET_ASIDE_DIRS=('/old data')": "no"}
    assert_decisions("ask can_move_data_back", "SET_ASIDE_DIRS=(/old); given_programs stat", table)


def test_installed_member_is_the_same_only_with_the_same_token_or_for_a_restore():
    setup = r"""
    CONF+=([CLUSTER]=prod [INITIAL_CLUSTER_TOKEN]=token [CHANGE]=create)
    for key in CLUSTER HOST INITIAL_CLUSTER_TOKEN CHANGE; do
      echo "${key}='${CONF[$key]}'"
    done > state/bundle/bundle.conf
    """
    table = {
        "": "yes",
        "CONF[INITIAL_CLUSTER_TOKEN]=other": "no",
        "CONF+=([OPERATION]=restore [INITIAL_CLUSTER_TOKEN]=other)": "yes",
        "CONF+=([OPERATION]=restore [HOST]=m2)": "no",
        "CONF+=([OPERATION]=restore [CHANGE]=2-restore); given is_moving_in": "no",
    }
    assert_decisions("ask is_same_member_installed", setup, table)


def test_manifest_that_points_to_another_data_directory_is_noticed():
    table = {"directory=/new": "yes", "directory=${PWD}/data": "no", "directory=./data": "no", "directory=": "no"}
    setup = "files etcd.yaml data/; stub print_manifest_data_dir 'echo ${directory}'"
    assert_decisions("ask find_relocated_data_dir", setup, table)


def test_snapshot_is_taken_of_the_data_that_was_written_last():
    setup = """
    files data/member.bundlegen-{1,2,3}/{snap/db,wal/}; given first_wal_file
    command -p touch -d 2020-01-01 data/member.bundlegen-{1,3}/snap/db
    """
    table = dict.fromkeys(("find_snapshot_source", "find_database_source"), "data/member.bundlegen-2")
    assert_decisions("show ${SOURCE_DIR}", setup, table)


def test_only_the_data_of_the_recorded_member_is_marked_for_a_reinstall():
    setup = "files data/member/ state/member; without describe_data_loss; given read_journal_header"
    unmarked = ("prints describe_data_loss other", "HOST_STATE_DIR=empty", "CONF[DATA_DIR]=empty")
    assert_decisions("record_data_origin journal", setup, {"": "write_origin_marker"} | dict.fromkeys(unmarked, "ok"))
