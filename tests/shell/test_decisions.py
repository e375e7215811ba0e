"""Decisions about quorum and cluster identity, with the members' answers stubbed so that every case can run."""

import json

import pytest

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from tests.support.shell.functions import run_with_functions

# For each cluster size, the state with 0, 1, 2, ... healthy peers while the local member is healthy.
QUORUM_STATES = {
    1: "small",
    2: "small small",
    3: "unknown lost kept",
    4: "unknown lost lost kept",
    5: "unknown lost lost kept kept",
    6: "unknown lost lost lost kept kept",
}
# The same while the local member has no leader, so that restarting it cannot cost a vote.
QUORUM_STATES_WHILE_DOWN = {
    1: "none",
    2: "none none",
    3: "none none kept",
    4: "none none none kept",
    5: "none none none kept kept",
}
ASSESS_QUORUM = """
find_voters() { VOTERS=("$@"); }
probe_members_after_election() { :; }
probe_installed_member() { [[ ${MEMBER_STATE[m0]} == healthy ]]; }
list_etcd_pids() { echo 100; }
print_unhealthy_members_hint() { :; }
format_member() { :; }
CONF+=([OPERATION]=configure [HOST]=m0 [ADDRESS]=10.0.0.0 [CLIENT_PORT]=2379)
local_state=$1
for size in "${@:2}"; do
  MEMBERS=()
  for ((index = 0; index < size; index++)); do
    MEMBERS+=("m${index}") MEMBER_ADDRESS[m${index}]=10.0.0.${index} MEMBER_STATE[m${index}]=silent
    MEMBER_NAME[m${index}]=m${index}
  done
  MEMBER_STATE[m0]=${local_state} states=()
  for ((index = 1; index <= size; index++)); do
    assess_quorum
    states+=("${QUORUM_STATE}")
    MEMBER_STATE[m${index}]=healthy
  done
  echo "${states[*]}"
done
"""
READ_KEY = """
etcd_request_all() { :; }
CONF[CLIENT_PORT]=2379
MEMBERS=()
for body in "$@"; do
  name=m${#MEMBERS[@]}
  MEMBERS+=("${name}") HTTP_STATUS_BY_MEMBER[${name}]=${body:+200} HTTP_BODY_BY_MEMBER[${name}]=${body}
done
if read_key_from_members AA==; then echo accepted; else echo refused; fi
"""


def test_restart_keeps_quorum_only_with_a_majority_of_other_voters():
    for local_state, expected in (("healthy", QUORUM_STATES), ("silent", QUORUM_STATES_WHILE_DOWN)):
        states = run_with_functions(build_install_script(), ASSESS_QUORUM, local_state, *expected)
        assert dict(zip(expected, states, strict=True)) == expected


def test_move_in_refuses_members_of_different_clusters():
    def read_key(*cluster_ids):
        bodies = [json.dumps({"header": {"cluster_id": number}}) if number else "" for number in cluster_ids]
        (verdict,) = run_with_functions(build_control_plane_script(), READ_KEY, *bodies)
        return verdict

    assert read_key("7", None, "7") == "accepted"
    assert read_key("7", "7", "8") == "refused"
    assert read_key(None, "8", "7") == "refused"
    assert read_key(None, None) == "refused"


def test_fatal_error_counts_only_until_the_data_of_a_stopped_member_changes(tmp_path):
    script = r"""
        LOG=$1/0.log CONF[DATA_DIR]=$1 LOCAL_WAL_DIR=$1/member/wal
        find_container_logs() { printf -v "$2" %s "${LOG}"; }
        mkdir -p "$1/member/snap"
        echo 'panic: damaged' > "${LOG}"
        for time in yesterday tomorrow; do
          touch -d "${time}" "$1/member/snap"
          echo "$(find_fatal_etcd_error || echo none)"
        done
    """
    assert run_with_functions(build_install_script(), script, tmp_path) == ["panic: damaged", "none"]


def test_control_plane_quotes_the_runtime_only_while_the_api_server_fails():
    script = """
        CONF[RUNTIME_ENDPOINT]=unix:///run/containerd/containerd.sock
        journalctl() { echo 'containerd: failed to get listener'; }
        record_verdict() { echo "$3"; }
        has_check_problem() { "${IS_FAILING}"; }
        may_runtime_respond() { :; }
        for IS_FAILING in false true; do report_runtime_failure; done
    """
    output = run_with_functions(build_control_plane_script(), script)
    assert " ".join(output) == "the container runtime has logged: containerd: failed to get listener"


@pytest.mark.parametrize(
    ("last_line", "quote"),
    [
        ("Error: unknown flag: --x", "the API server has exited with: Error: unknown flag: --x"),
        ('E1231 run.go:72] "command failed" err="no \\"sa.pub\\""', "the API server has exited with: no sa.pub"),
        (
            'E1231 "command failed" err="context deadline exceeded"',
            "kubelet has failed to start the API server's Pod: no",
        ),
    ],
)
def test_control_plane_quotes_why_no_api_server_runs(tmp_path, last_line, quote):
    log = tmp_path / "0.log"
    log.write_text(f"2026-12-31T00:00:00Z stderr F {last_line}\n")
    script = """
        LOG=$1
        systemctl() { true; }
        find_container_logs() { printf -v "$2" %s "${LOG}"; }
        kubelet_log() { echo '"Error syncing pod" err="no" pod="kube-system/kube-apiserver-cp1"'; }
        record_verdict() { echo "$3"; }
        has_check_problem() { [[ $1 == api-server ]]; }
        has_api_server_ended() { "${HAS_ENDED}"; }
        for HAS_ENDED in false true; do report_api_server_error; done
    """
    assert run_with_functions(build_control_plane_script(), script, log) == [quote]


def test_control_plane_quotes_the_error_of_a_failed_kubelet():
    script = """
        systemctl() { false; }
        kubelet_log() { echo 'F1231 no log directory'; }
        record_verdict() { echo "$3"; }
        has_check_problem() { [[ $1 == api-server ]]; }
        has_api_server_ended() { true; }
        report_api_server_error
    """
    assert run_with_functions(build_control_plane_script(), script) == ["kubelet has failed: F1231 no log directory"]


def test_disk_check_fails_if_run_is_full():
    script = """
        CONF[DATA_DIR]=/var/lib/etcd LOCAL_WAL_DIR=/var/lib/etcd/member/wal
        image_store_dir() { echo /var/lib/containerd; }
        database_kib() { echo 1; }
        read_quota() { echo 1; }
        df() { echo header; printf '9000000 8000000 0 0\\n%.0s' 1 2 3 4 5; echo "90000 ${FREE_KIB} 0 0"; }
        fail_check() { echo "${1%%,*}"; }
        pass_check_by_default() { echo ok; }
        for FREE_KIB in 80000 0; do report_disk_space; done
    """
    assert run_with_functions(build_install_script(), script) == ["ok", "only 0 MiB is free for /run"]


def test_receipt_of_a_failed_run_does_not_stand_for_the_installation(tmp_path):
    for name, exit_code in (("1", 0), ("2", 0), ("3", 13)):
        (tmp_path / name).write_text(f'"exitCode": {exit_code},')
    script = 'cd "$1"; list_receipts() { ls; }; newest_successful_receipt'
    assert run_with_functions(build_install_script(), script, tmp_path) == ["2"]


def test_new_settings_fail_only_if_etcd_rejects_a_request_for_its_size():
    script = """
        CONF[ADDRESS]=10.0.0.6
        has_no_alarm() { false; }
        fail() { echo failed; }
        for HTTP_BODY in 'etcdserver: leader changed' 'etcdserver: request is too large'; do
          require_accepted_requests
          echo next
        done
    """
    assert run_with_functions(build_install_script(), script) == ["next", "failed", "next"]


def test_count_of_exits_does_not_drop_while_etcd_starts_again():
    script = """
        find_etcd_processes() { :; }
        ETCD_LOG_FILES=(0.log 1.log)
        count_etcd_exits
        ETCD_PIDS=(7)
        count_etcd_exits
        echo "${ETCD_EXIT_COUNT}"
    """
    assert run_with_functions(build_install_script(), script) == ["2"]


def test_learner_is_promoted_only_once_it_has_the_data():
    script = r"""
        CONF[HOST]=new MEMBERS=(old new) MEMBER_ROLE_BY_ID[7]=learner
        for name in is_expected_etcd_running probe_local_member fetch_member_statuses; do eval "${name}() { :; }"; done
        read_member_list_from_any() { printf -v "$1" 10.0.0.7; }
        find_member_id() { printf -v "$2" 7; }
        request_member_change() { echo "$2"; }
        status='{"header":{"cluster_id":"1","revision":"%s"},"raftAppliedIndex":"50"}'
        for revision in 40 1000000040; do
          HTTP_BODY_BY_MEMBER=([old]=${status/\%s/1000000040} [new]=${status/\%s/${revision}})
          try_promote_learner || echo wait
        done
    """
    assert run_with_functions(build_install_script(), script) == ["wait", "promote"]


def test_peer_certificate_needs_both_usages(tmp_path):
    script = r"""
        for usage in serverAuth clientAuth serverAuth,clientAuth; do
          openssl req -x509 -newkey ed25519 -nodes -subj /CN=peer -addext "extendedKeyUsage=${usage}" \
            -keyout "$1/peer.key" -out "$1/peer.crt" 2> /dev/null
          echo "$(print_json_boolean lacks_required_usage "$1/peer.crt")"
        done
    """
    assert run_with_functions(build_install_script(), script, tmp_path) == ["true", "true", "false"]


def test_stop_that_fails_starts_kubelet_again_only_if_it_was_active():
    script = r"""
        stop_kubelet_and_etcd() { return 1; }
        kubelet_state() { echo "${state}"; }
        restart_kubelet() { echo restart; }
        fail() { echo "failed while ${state}" && exit; }
        for state in active inactive; do (stop_member_processes); done
    """
    lines = run_with_functions(build_install_script(), script)
    assert lines == ["restart", "failed while active", "failed while inactive"]
