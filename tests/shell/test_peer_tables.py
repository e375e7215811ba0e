"""Decision tables in which the members answer differently, so that a guard must ask the right one, or all of them."""

from tests.support.shell.decision_tables import assert_decisions


def test_peer_counts_as_a_vote_only_if_it_has_a_leader_itself():
    table = {"only_for 10.0.0.2 has_known_leader": "yes", "only_for 10.0.0.1 has_known_leader": "no"}
    assert_decisions("ask is_member_voting m2", "MEMBER_STATE[m2]=unhealthy", table)


def test_voters_come_from_any_member_that_answers():
    setup = """
    members m1 m2 m3 m4; lists m1 m2 m3 m4+learner
    declare -A replies=([10.0.0.3]=${MEMBER_LIST}); stub fetch_member_list 'parse_member_list "${replies[$1]-}"'
    """
    assert_decisions("find_voters m1 m2 m3 m4; show ${VOTERS[*]}", setup, {"": "m1 m2 m3"})


def test_any_peer_can_reveal_that_the_local_data_is_stale():
    setup = "stub get_cluster_id_at 'printf %s ${cluster[${1##*.}]-\"\"}'; cluster=([1]=4d)"
    table = {
        "": "no",
        "cluster[2]=4d cluster[3]=unknown": "no",
        "cluster[2]=b2": "yes",
        "cluster[3]=b2": "yes",
        "cluster[2]=4d cluster[3]=b2": "yes",
    }
    assert_decisions("ask describe_stale_data", setup, table)
    call = "read_local_wal_identity; mismatch=; ask compare_wal_with_member_list mismatch; show ${mismatch:+differs}"
    assert_decisions(call, "only_for 10.0.0.3 fetch_member_list", {"": "yes", "wal_of 77 9": "yes differs"})


def test_any_peer_can_reveal_that_the_cluster_has_been_upgraded():
    setup = "CONF[ETCD_IMAGE]=etcd:3.5.26-0; only_for 10.0.0.3 query_etcd_version"
    table = {"ETCD_CLUSTER_VERSION=3.5.0": "yes", "ETCD_CLUSTER_VERSION=3.6.0": "no"}
    assert_decisions("ask is_cluster_at_bundle_version", setup, table)


def test_old_member_is_asked_again_while_its_cluster_is_unknown():
    setup = "stub get_cluster_id_at '[[ $1 == 10.0.0.3 ]] && printf ${cluster}'; sleep() { cluster=b2; }"
    table = {"cluster=a1": "a1", "cluster=unknown": "b2"}
    assert_decisions("show $(wait_for_cluster_id_at 10.0.0.3)", setup, table)


def test_members_are_removed_through_a_peer_that_stays():
    setup = """
    spy_arguments remove_member; given hand_over_leadership remove_origin_marker journal_append
    prints get_previous_peer_url https://10.0.0.1:2380; stub fetch_member_list '[[ $1 != 10.0.0.1 ]]'
    stub has_no_alarm 'ALARM=; [[ $1 != 10.0.0.1 ]]'; given take_cluster_lock release_cluster_lock
    """
    table = {
        "leave_cluster error": "10.0.0.2 1",
        "TASK=replace CONF[OPERATION]=replace; remove_lost_member": "10.0.0.2 1",
    }
    assert_decisions("", setup, table)


def test_each_leaving_member_is_probed_at_its_own_address():
    setup = """
    CONF[REMOVES]='m1 m2 m3' PREVIOUS_ADDRESS=([m2]=10.0.0.2 [m3]=10.0.0.3)
    without is_member_responding fetch_server_certificate
    """
    table = {
        "": "2 3",
        "only_for 10.0.0.3 is_member_responding": "2",
        "stub fetch_server_certificate '[[ $1 == 10.0.0.2 ]] && echo certificate'": "3",
    }
    assert_decisions('classify_leaving_members "$(list_other_leaving_hosts)" _ silent; show ${silent}', setup, table)


def test_every_other_control_plane_is_probed():
    setup = """
    CONF[HOST]=cp1 CONTROL_PLANES=(cp1 cp2 cp3) CONTROL_PLANE_ADDRESS=([cp1]=10.0.0.1 [cp2]=10.0.0.2 [cp3]=10.0.0.3)
    prints print_api_server_port 6443
    """
    table = {
        "prints identify_listener api-server": "cp2 cp3",
        "stub identify_listener '[[ $1 == 10.0.0.3 ]] && echo silent || echo none'": "cp3",
    }
    assert_decisions("show $(list_running_control_planes)", setup, table, control_plane=True)


def test_last_api_server_that_serves_restarts_only_with_accepted_downtime():
    setup = """
    CONF[HOST]=cp1 CONTROL_PLANES=(cp1 cp2 cp3) CONTROL_PLANE_ADDRESS=([cp1]=1 [cp2]=2 [cp3]=3) status=()
    given is_api_server_ready print_api_server_port
    stub connect_anonymously '[[ -z ${status[$1]-} ]] || printf "HTTP/1.0 %s\\r\\n\\r\\n" "${status[$1]}"'
    """
    table = {
        "": "refused",
        "status[1]=200": "refused",
        "status[2]=500": "refused",
        "status[2]=500 status[3]=200": "ok",
        "status[2]=401": "ok",
        "ACCEPTS_DOWNTIME=yes": "warning",
        "without is_api_server_ready": "ok",
        "CONTROL_PLANES=(cp1)": "ok",
    }
    assert_decisions("require_spare_api_server", setup, table, control_plane=True)
