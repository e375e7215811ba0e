"""The one function that ends etcd, and the paths that lead to it. tests/e2e/test_stopping.py uses a real etcd."""

from tests.support.shell.decision_tables import assert_decisions

TWO_PODS = """
stub find_etcd_processes 'ETCD_PIDS=(7 8) ETCD_CONTAINERS=(old/etcd new/etcd)'; spy_arguments end_etcd_processes
"""


def test_etcd_hands_over_and_drains_before_it_is_killed():
    setup = """
    spy hand_over_leadership has_etcd_drained has_etcd_exited; spy_arguments terminate_etcd_process
    without needs_clean_etcd_exit; given take_turn
    """
    table = {
        "pids='1 2'": "hand_over_leadership 1 2 has_etcd_drained 1 KILL 2 KILL has_etcd_exited yes",
        "pids=1; given needs_clean_etcd_exit": "hand_over_leadership 1 has_etcd_exited 1 KILL has_etcd_exited yes",
        "pids=1; without hand_over_leadership has_etcd_drained": "1 1 KILL has_etcd_exited yes",
        "pids=1; without has_etcd_exited": "hand_over_leadership 1 has_etcd_drained 1 KILL no",
        "pids=": "yes",
        "pids=1; without take_turn": "no",
    }
    assert_decisions("ask end_etcd_processes ${pids}", setup, table)


def test_clean_exit_is_awaited_only_if_a_kill_can_do_harm():
    setup = r"""
    real_programs awk; without find_replaced_data_file; version=3.6.0 is_leader=0 peers=1
    stub print_local_metrics 'echo "etcd_network_active_peers{Remote=\"2\"} ${peers}"
      echo "etcd_server_is_leader ${is_leader}"; echo "etcd_server_version{server_version=\"${version}\"} 1"'
    """
    table = {f"version={version}": "yes" for version in ("3.4.23", "3.5.0", "3.5.5")}
    table |= {f"version={version}": "no" for version in ("3.5.6", "3.5.30", "3.5.50", "3.6.0", "3.10.1", "")}
    table |= {"given find_replaced_data_file": "yes", "is_leader=1": "yes", "is_leader=1 peers=0": "no"}
    assert_decisions("ask needs_clean_etcd_exit", setup, table)


def test_etcd_has_drained_when_only_streams_are_left():
    setup = r"""
    real_programs awk; without has_etcd_exited
    counter() { echo "grpc_server_$1_total{grpc_method=\"M\",grpc_type=\"$2\"} $3"; }
    stub print_local_metrics 'counter started bidi_stream 90; counter started unary 1.000002e+06
      for count in ${handled}; do counter handled unary "${count}"; done'
    """
    table = {
        "handled='1e+06 2'": "yes",
        "handled='1e+06 1'": "no",
        "given print_local_metrics": "no",
        "given print_local_metrics has_etcd_exited": "yes",
    }
    assert_decisions("ask has_etcd_drained 7", setup, table)


def test_process_has_exited_only_when_its_files_are_closed():
    assert_decisions("ask has_etcd_exited ${pids}", "", {"pids=0": "yes", 'pids="0 $$"': "no"})


def test_only_the_outdated_etcd_is_ended():
    setup = f"""{TWO_PODS}
    ETCD_BEFORE=' old/etcd gone/etcd ' ORIGINAL_ETCD_CONTAINERS=' new/etcd '; given is_kubelet_active
    spy_arguments wait_for_cgroup_exit
    """
    table = {
        "MUST_STOP_ETCD=yes; restart_etcd_if_needed": "7",
        "MUST_STOP_ETCD=no; restart_etcd_if_needed": "ok",
        "EXPECTED_RESTART=pod; wait_for_old_pod_exit": "7 old gone",
        "EXPECTED_RESTART=pod; without is_kubelet_active; wait_for_old_pod_exit": "7 etcd etcd",
    }
    assert_decisions("", setup, table)


def test_kubelet_is_stopped_unless_it_has_removed_the_pod():
    setup = f"""{TWO_PODS}
    given list_etcd_pids wait_for_etcd_process is_kubelet_active wait_for_cgroup_exit; spy stop_kubelet_and_etcd
    """
    table = {
        "": "7 8",
        "without wait_for_cgroup_exit": "7 8 stop_kubelet_and_etcd",
        "prints list_etcd_pids 9": "7 8 stop_kubelet_and_etcd",
        "without end_etcd_processes": "stop_kubelet_and_etcd",
        "without is_kubelet_active; prints list_etcd_pids 9": "stop_kubelet_and_etcd",
    }
    assert_decisions("stop_etcd yes", setup, table)


def test_etcd_that_starts_while_kubelet_stops_is_ended_too():
    table = {"": "control_unit 7 8 7 8 yes", "without end_etcd_processes": "control_unit no"}
    assert_decisions("ask stop_kubelet_and_etcd", TWO_PODS, table)
