"""No wait is for something that cannot happen, and one that fails quotes etcd."""

from tests.support.shell.decision_tables import assert_decisions

# Every reading of the clock takes a second, and a pause takes no time.
SERVICES = """
stub retry 'local status; for ((RETRY_ELAPSED_SECONDS = 0; RETRY_ELAPSED_SECONDS < 60; RETRY_ELAPSED_SECONDS++)); do
  status=0; "${@:3}" || status=$?; ((status == 1)) || break; done
  show "${RETRY_ELAPSED_SECONDS}s"; return "${status}"'
stub get_uptime_seconds 'printf -v "$1" %d $((RETRY_ELAPSED_SECONDS + 100))'
CONF[RUNTIME_ENDPOINT]=unix:///containerd.sock stopped='' state=inactive job='' until=999
systemctl() {
  if [[ $1 == show ]]; then echo "Job=${job}"
  elif [[ $2 == "${stopped}.service" ]] && ((RETRY_ELAPSED_SECONDS < until)); then echo "${state}"
  else echo active; fi
}
grep() { return 1; }; stub find_runtime_pid 'RUNTIME_PID=${listener-}'; without find_runtime_start_error
"""
MEMBER = f"""{SERVICES}
without is_expected_etcd_running has_fatal_etcd_error find_fatal_etcd_error is_learner_unreached
given find_etcd_processes reset_etcd_exit_count load_members installed_conf_value kubelet_log; prints list_etcd_pids ''
EXPECTED_RESTART=pod
"""
OUTCOMES = {
    "": 60,
    "stopped=containerd": 20,
    "stopped=kubelet state=failed": 20,
    "stopped=containerd until=10": 60,
    "stopped=kubelet job=7": 60,
    "stopped=containerd listener=5": 60,
    "stopped=containerd state=activating": 60,
    "stopped=containerd state=activating; given find_runtime_start_error": 20,
}


def test_wait_for_etcd_ends_when_nothing_can_start_it():
    table = {scenario: f"{seconds}s no" for scenario, seconds in OUTCOMES.items()}
    assert_decisions("ask wait_for_etcd_health member", MEMBER, table)
    table = {"promote_to_voter": "20s failed", "wait_for_new_certificates": "20s failed"}
    assert_decisions("", f"{MEMBER}stopped=kubelet; stub probe_served_certificates 'return 2'", table)


def test_wait_for_a_control_plane_pod_ends_when_nothing_can_start_it():
    table = {scenario: f"{seconds}s no" for scenario, seconds in OUTCOMES.items()}
    setup = f"{SERVICES}without is_api_server_ready; given log_error"
    assert_decisions("ask wait_for_api_server", setup, table, control_plane=True)


def test_rollback_names_a_stopped_service_at_once():
    setup = f"{MEMBER}stub log_error 'show \"${{1##*while }}\"'"
    table = {"stopped=containerd": "0s containerd is stopped", "stopped=kubelet": "0s kubelet is stopped"}
    assert_decisions("wait_for_etcd_after_rollback", setup, table)


def test_failed_wait_quotes_the_last_fatal_message_of_etcd():
    setup = f"{MEMBER}prints find_fatal_etcd_error 'listen tcp 10.0.0.1:2380: bind: address already in use'"
    assert_decisions(
        "wait_for_etcd_health member || ask eval '[[ ${HEALTH_REASON} == *:2380:* ]]'", setup, {"": "60s yes"}
    )
