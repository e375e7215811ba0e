"""The gate before a planned stop: each obstacle against each caller. e2e/test_restart_obstacles.py causes real ones."""

import pytest

from tests.support.shell.decision_tables import assert_decisions

HEALTHY = """
given probe_local_member probe_installed_member is_local_member_serving is_kubelet_active is_etcd_restart_needed
given take_restart_lock release_restart_lock_at hand_over_leadership describe_connection_failure describe_serving_member
given load_rollback_state detect_expected_restart prepare_rollback_wait keep_open_database watch_run kubelet_log
given report_disk_space report_missing_etcd_files report_duplicate_manifests check_drop_ins check_runtime
given check_kept_images report_data_dir check_kubelet_host check_kubelet_files report_containers health_data
given report_missing_kubelet check_kubelet_flags check_source report_new_peer_connections request_kubelet_restart
without has_managed_binaries describe_data_loss has_diverged_data has_unloaded_unit_files is_expected_etcd_running
files etcd.yaml
broken() { stub "$1" 'fail_check broken remedy'; }
stops() { stub "$1" 'show stopped; exit 0'; }
"""
CALLERS = {
    "restart": ("TASK=configure; stops install_pod_manifest", "require_safe_restart; install_pod_manifest"),
    "rollback": (
        "VERB=rollback EXPECTED_RESTART=pod; stops run_rollback",
        "require_safe_stop_for_rollback journal; run_rollback",
    ),
    "stop": ("VERB=stop; given is_same_host_installed; stops stop_member_processes", "stop_locally"),
    "restore": (
        """
        VERB=stop CONF[OPERATION]=restore; given take_lock finish_interrupted_run gather_payload run_checks
        without has_restored_data; stub warn :; stops begin_transaction
        """,
        "stop_for_restore",
    ),
    "rejoin": (
        """
        VERB=rejoin DATA_POSITION[term]=1; given require_capable_peers require_admission require_peers_up_to_date
        given require_rejoin_space survey_peers choose_retired_suffix begin_rejoin; stops remove_own_member
        """,
        "recreate_member",
    ),
    "removal": (
        "TASK=leave; stub find_etcd_processes 'ETCD_PIDS=(100)'; stops end_etcd_processes",
        "pass_gate_for_removal; fetch_member_list; send_clients_away",
    ),
    "reboot": (
        """
        VERB=health; without is_run_in_progress; declare -gA states=(); down() { states[$1]=silent; }
        stub probe_members_after_election 'for name; do MEMBER_STATE[${name}]=${states[${name}]-healthy}; done'
        """,
        "report_stop_for_reboot; ((FAILED_CHECK_COUNT == 0)) || refuse stub; show stopped",
    ),
}
REFUSALS = {"restart": "failed", "removal": "warning"}

# The callers that an obstacle does not hold back, because they replace what it concerns, or have judged it themselves.
OBSTACLES = {
    "broken report_disk_space": "",
    "broken report_containers": "",
    "broken report_missing_etcd_files": "restart restore",
    "broken report_duplicate_manifests": "restart restore",
    "broken check_drop_ins": "restart restore",
    "broken check_runtime": "restart restore",
    "broken check_kept_images": "restart restore",
    "broken check_kubelet_host": "restart restore",
    "broken check_kubelet_files": "restart restore",
    "broken report_missing_kubelet": "restart restore",
    "broken check_kubelet_flags": "restart restore",
    "broken report_data_dir": "restart restore rejoin",
    "broken health_data": "restart restore rejoin",
    "broken check_source": "restore",
    "broken report_new_peer_connections": "restore",
    "broken report_disk_space; returns probe_local_member 3 0": "",
    "broken report_disk_space; is_local_member_healthy; without probe_local_member": "",
    "down m2": "restore",
    "stub hand_over_leadership 'down m2'": "restore reboot",
}


@pytest.mark.parametrize("caller", CALLERS)
def test_no_caller_stops_a_healthy_member_that_meets_an_obstacle(caller):
    setup, call = CALLERS[caller]
    refusal = REFUSALS.get(caller, "refused")
    table = {obstacle: "stopped" if caller in passing.split() else refusal for obstacle, passing in OBSTACLES.items()}
    if caller == "removal":
        # leave_cluster refuses for the quorum.
        table |= {obstacle: "ok" for obstacle in table if "down m2" in obstacle}
    # Only a restart of kubelet shows these, and the check before a reboot restarts nothing.
    after_trial = {"reboot": "stopped", "removal": "warning"}.get(caller, "failed")
    table |= {"without request_kubelet_restart": after_trial, "without is_kubelet_active": after_trial}
    assert_decisions(call, f"{HEALTHY}{setup}", table)


@pytest.mark.parametrize("caller", CALLERS)
def test_no_caller_refuses_without_a_reason(caller):
    setup, call = CALLERS[caller]
    table = {
        "": "stopped",
        "members m1 m2 m3 m4 m5; down m5": "stopped",
        "stub report_disk_space 'warn_check low remedy'": "stopped",
        "stub report_data_dir 'warn_about_next_start unmounted remedy'": "stopped",
        "stub check_kubelet_host 'warn_about_next_start transient remedy'": "stopped",
        "broken report_disk_space; without probe_local_member request_kubelet_restart": "stopped",
        "broken report_disk_space; is_local_member_healthy; without probe_local_member list_etcd_pids": "stopped",
        "given describe_data_loss; without request_kubelet_restart": "stopped",
        "given has_diverged_data; without request_kubelet_restart": "stopped",
        "POD_MANIFEST=missing; without request_kubelet_restart": "stopped",
        "broken report_containers; given has_managed_binaries; without has_installed_runtime_binaries": "stopped",
    }
    if caller != "reboot":
        table["broken report_disk_space; without request_kubelet_restart; IGNORED_CHECKS=(restart)"] = "stopped"
    if caller not in ("rejoin", "removal"):
        table["members m1; DOWNTIME=yes"] = "stopped"
    assert_decisions(call, f"{HEALTHY}{setup}", table)


def test_kubelet_is_tried_last_and_under_the_lock():
    setup = f"{HEALTHY}spy take_restart_lock hand_over_leadership reload_systemd request_kubelet_restart"
    steps = "take_restart_lock hand_over_leadership"
    table = {
        "ask can_stop_member small": f"{steps} request_kubelet_restart yes",
        "given has_unloaded_unit_files; can_stop_member small": f"{steps} reload_systemd request_kubelet_restart",
        "can_stop_member small kubelet": steps,
        "can_stop_member outage": "request_kubelet_restart",
        "down m2; can_stop_member any": "take_restart_lock request_kubelet_restart",
        "down m2; IGNORED_CHECKS=(restart); ask can_stop_member small": "take_restart_lock no",
        "broken report_disk_space; ask can_stop_member small": "take_restart_lock no",
    }
    assert_decisions("", setup, table)


def test_gate_keeps_the_verdicts_of_the_preflight():
    call = (
        'record_verdict disk ok roomy; ask find_stop_obstacle outage; show "${CHECK_TEXT[@]}" "${FAILED_CHECK_COUNT}"'
    )
    assert_decisions(call, HEALTHY, {"broken report_disk_space": "yes roomy 0"})


@pytest.mark.parametrize(
    ("caller", "table"),
    [
        (
            "restart",
            {
                "without is_etcd_restart_needed; broken report_disk_space": "stopped",
                "RUNTIME_CHANGES=yes; without request_kubelet_restart": "stopped",
                "TASK=trust_now; down m2 m3": "stopped",
                "TASK=trust_now; without request_kubelet_restart": "failed",
            },
        ),
        (
            "rollback",
            {
                "given is_expected_etcd_running; broken report_disk_space": "stopped",
                "given has_restart_effect; broken check_kubelet_host; without request_kubelet_restart": "stopped",
                "JOURNALED_CHANGES=(2-restore); broken health_data; down m2 m3": "stopped",
                "JOURNALED_CHANGES=(2-restore); broken report_disk_space": "refused",
                "VERB=install; broken check_drop_ins": "stopped",
                "VERB=install; broken check_kept_images": "refused",
                "broken check_kept_images; given has_managed_binaries; "
                "without has_installed_runtime_binaries": "refused",
                "VERB=install; broken report_new_peer_connections": "refused",
            },
        ),
        (
            "stop",
            {
                "EXPECTED_DATA=none; broken health_data; without request_kubelet_restart": "stopped",
                "EXPECTED_DATA=none; down m2": "refused",
                "DOWNTIME=yes; broken report_disk_space": "refused",
                "CONF[OPERATION]=restore; broken health_data": "refused",
            },
        ),
    ],
    ids=["restart", "rollback", "stop"],
)
def test_caller_waives_only_what_it_replaces(caller, table):
    setup, call = CALLERS[caller]
    assert_decisions(call, f"{HEALTHY}{setup}", table)


def test_preflight_asks_the_gate_if_the_run_stops_a_healthy_member():
    table = {
        "": "ok",
        "broken report_disk_space": "refused",
        "broken health_data": "refused",
        "broken report_new_peer_connections": "refused",
        "broken report_disk_space; IGNORED_CHECKS=(restart)": "warning",
        "broken report_new_peer_connections; VERB=stop CONF[OPERATION]=restore": "ok",
        "broken health_data; VERB=stop CONF[OPERATION]=restore": "ok",
        "broken report_disk_space; without probe_local_member": "ok",
        "broken report_disk_space; without is_etcd_restart_needed": "ok",
        "broken report_disk_space; without is_etcd_restart_needed; VERB=stop": "refused",
        "spy take_restart_lock request_kubelet_restart": "ok",
    }
    assert_decisions("check restart", HEALTHY, table)


def test_file_of_etcd_is_missing_unless_the_rollback_restores_it():
    setup = "files pki/etcd/{ca,server,peer}.crt pki/etcd/{server,peer}.key; CONF[PKI_DIR]=pki CA_FILE=pki/etcd/ca.crt"
    table = {
        "": "no",
        "CA_FILE=missing": "yes",
        "CA_FILE=missing ORIGINAL_FILES[missing]=absent": "yes",
        "CA_FILE=missing ORIGINAL_FILES[missing]=pki/etcd/ca.crt": "no",
    }
    assert_decisions("CURRENT_CHECK=files report_missing_etcd_files; ask has_check_problem files", setup, table)


def test_rollback_needs_the_sandbox_image_of_the_configuration_that_it_restores():
    setup = """
    real_programs sed; given has_runtime_settings manifest_image import_command print_other_sandbox_image_hint
    prints sandbox_image pause:new; echo '  sandbox_image = "pause:old"' > previous.toml
    rolling_back() { ORIGINAL_FILES[${CONTAINERD_CONFIG}]=previous.toml; }
    """
    table = {
        "only_for pause:new confirm_runtime_image": "no",
        "only_for pause:old confirm_runtime_image": "yes",
        "only_for pause:new confirm_runtime_image; rolling_back": "yes",
        "only_for pause:old confirm_runtime_image; rolling_back": "no",
    }
    assert_decisions("check_next_images; ask has_check_problem boot", setup, table)


def test_remedy_for_a_missing_image_names_the_bundle_only_if_that_would_import_it():
    setup = """
    given import_command; prints manifest_image etcd:1; without confirm_runtime_image has_runtime_settings
    given record_unknown_runtime_settings
    """
    table = {"": "yes", "ORIGINAL_FILES[file]=backup": "no", "given has_unfinished_rollback": "no"}
    assert_decisions('check_kept_images; ask test -z "${CHECK_HINT[0]##*.run again*}"', setup, table)


def test_restart_lock_is_released_through_another_member_if_the_run_has_stopped_this_one():
    setup = """
    RESTART_LEASE_ID=1; stub etcd_write_json 'show $1; HTTP_STATUS=200; [[ ${silent} != *$1* ]] || HTTP_STATUS='
    """
    table = {
        "silent=": "10.0.0.1",
        "silent=10.0.0.1": "10.0.0.1 10.0.0.2",
        "silent='10.0.0.1 10.0.0.2'": "10.0.0.1 10.0.0.2 10.0.0.3",
        "RESTART_LEASE_ID=": "ok",
    }
    assert_decisions("release_restart_lock_anywhere", setup, table, real_effects=True)
