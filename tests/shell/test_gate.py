"""The gate before a planned stop: each obstacle against each caller. e2e/test_restart_obstacles.py causes real ones."""

import pytest

from tests.support.shell.decision_tables import assert_decisions

HEALTHY = """
given probe_local_member probe_installed_member is_kubelet_active is_etcd_restart_needed foresee_next_pod
given take_cluster_lock release_cluster_lock hand_over_leadership describe_connection_failure describe_serving_member
given load_rollback_state detect_expected_restart prepare_rollback_wait keep_open_database watch_run kubelet_log
given report_disk_space report_stalled_dir report_duplicate_manifests check_drop_ins check_runtime
given check_kept_images report_data_dir check_kubelet_host check_kubelet_files report_containers health_data
given report_missing_kubelet check_kubelet_flags check_source report_new_peer_connections
given try_kubelet_restart wait_for_admission try_next_pod does_kubelet_delay_new_pod
without has_managed_binaries describe_data_loss has_diverged_data is_expected_etcd_running has_address
without would_swap_stop_kubelet would_kubelet_restart_stop_etcd has_etcd_restarted_recently
files etcd.yaml; EXPECTED_RESTART=pod
broken() { stub "$1" 'fail_check broken remedy'; }
stops() { stub "$1" 'show stopped; exit 0'; }
trial_blames() { stub try_next_pod "TRIAL_FAULT=$1 TRIAL_ERROR='${2-}'; false"; }
"""
CALLERS = {
    "restart": ("TASK=configure; stops install_pod_manifest", "require_safe_restart; install_pod_manifest"),
    "kubelet": (
        "TASK=configure; without is_etcd_restart_needed; given has_journaled_kubelet_file; stops start_kubelet",
        "require_safe_restart; start_kubelet",
    ),
    "rollback": (
        "VERB=rollback EXPECTED_RESTART=pod; stops run_rollback",
        "require_safe_stop_for_rollback journal; run_rollback",
    ),
    "stop": (
        """
        VERB=stop; given is_same_host_installed control_unit kubelet_state; stops stop_kubelet_and_etcd
        clock=0; stub get_uptime_seconds 'printf -v $1 ${clock}'; slow_kubelet() { stub control_unit "clock=9; $1"; }
        """,
        "stop_locally",
    ),
    "restore": (
        """
        VERB=stop CONF[OPERATION]=restore; given take_lock finish_interrupted_run run_preflight run_checks
        without has_restored_data; stub warn :; stops begin_transaction
        """,
        "stop_for_restore",
    ),
    "rejoin": (
        """
        VERB=rejoin DATA_POSITION[term]=1; given require_capable_peers require_admission require_peers_up_to_date
        given require_rejoin_space survey_peers choose_retired_suffix begin_rejoin; stops remove_own_member
        without stays_unreached_by_peers are_new_peer_connections_blocked
        """,
        "recreate_member",
    ),
    "removal": (
        "TASK=leave; stub find_etcd_processes 'ETCD_PIDS=(100)'; stops end_etcd_processes",
        "pass_gate_for_removal; fetch_member_list; send_clients_away",
    ),
    "reboot": (
        """
        VERB=health; without is_run_in_progress fetch_lock_claims; declare -gA states=()
        down() { states[$1]=silent; }
        stub probe_members_after_election 'for name; do MEMBER_STATE[${name}]=${states[${name}]-healthy}; done'
        """,
        "report_stop_for_reboot; ((FAILED_CHECK_COUNT == 0)) || refuse stub; show stopped",
    ),
}
REFUSALS = {"restart": "failed", "kubelet": "failed", "removal": "warning"}

# The callers that an obstacle does not hold back, because they replace what it concerns, or have judged it themselves.
OBSTACLES = {
    "broken report_disk_space": "",
    "broken report_containers": "",
    "broken report_stalled_dir": "",
    "trial_blames kubelet": "",
    "trial_blames kubelet 'cannot pull the image'": "restore",
    "trial_blames etcd": "restore",
    "trial_blames etcd; returns probe_local_member 2": "restore",
    "given would_swap_stop_kubelet": "removal",
    "broken report_duplicate_manifests": "restart kubelet restore",
    "broken check_drop_ins": "restart kubelet restore",
    "broken check_runtime": "restart kubelet restore",
    "broken check_kept_images": "restart kubelet restore",
    "broken check_kubelet_host": "restart kubelet restore removal",
    "broken check_kubelet_files": "restart kubelet restore removal",
    "broken report_missing_kubelet": "restart kubelet restore removal",
    "broken check_kubelet_flags": "restart kubelet restore removal",
    "broken report_data_dir": "restart kubelet restore rejoin",
    "broken health_data": "restart kubelet restore rejoin",
    "broken check_source": "kubelet restore",
    "broken report_new_peer_connections": "kubelet restore",
    "broken report_disk_space; returns is_local_member_serving 0 1 0": "",
    "broken report_disk_space; is_local_member_in_service; returns is_local_member_serving 0 1": "",
    "stub try_next_pod 'down m2'": "restore",
    "stub try_next_pod 'broken report_new_peer_connections'": "kubelet restore",
    "down m2": "restore",
    "stub hand_over_leadership 'down m2'": "kubelet restore reboot",
}


@pytest.mark.parametrize("caller", CALLERS)
def test_no_caller_stops_a_healthy_member_that_meets_an_obstacle(caller):
    setup, call = CALLERS[caller]
    refusal = REFUSALS.get(caller, "refused")
    table = {obstacle: "stopped" if caller in passing.split() else refusal for obstacle, passing in OBSTACLES.items()}
    if caller == "removal":
        # leave_cluster refuses for the quorum.
        table |= {obstacle: "ok" for obstacle in table if "down m2" in obstacle}
    if caller != "restore":
        table["without take_cluster_lock"] = {"restart": "failed", "kubelet": "failed", "reboot": "refused"}.get(
            caller, "locked"
        )
    table["members m1 m2 m3 m4 m5; down m5"] = refusal if caller in ("restart", "reboot") else "stopped"
    # Only a restart of kubelet shows this, which a removal and the check before a reboot do not need.
    after_trial = "stopped" if caller in ("reboot", "removal") else "failed"
    table["without try_kubelet_restart"] = after_trial
    assert_decisions(call, f"{HEALTHY}{setup}", table)


@pytest.mark.parametrize("caller", CALLERS)
def test_no_caller_refuses_without_a_reason(caller):
    setup, call = CALLERS[caller]
    table = {
        "": "stopped",
        "members m1 m2 m3 m4 m5; down m5; IGNORED_CHECKS=(other-members members)": "stopped",
        "stub report_disk_space 'warn_check low remedy'": "stopped",
        "stub report_data_dir 'warn_about_next_start unmounted remedy'": "stopped",
        "stub check_kubelet_host 'warn_about_next_start transient remedy'": "stopped",
        "broken report_disk_space; trial_blames etcd; without is_local_member_in_service": "stopped",
        "broken report_disk_space; is_local_member_in_service; without list_etcd_pids": "stopped",
        "given would_kubelet_restart_stop_etcd stop_outgoing_kubelet; without try_kubelet_restart": "stopped",
        "given describe_data_loss; without try_kubelet_restart": "stopped",
        "given has_diverged_data; without try_kubelet_restart": "stopped",
        "POD_MANIFEST=missing; without try_kubelet_restart": "stopped",
        "trial_blames trial; given warn": "stopped",
        "broken report_containers; given has_managed_binaries; without has_installed_runtime_binaries": "stopped",
    }
    if caller != "reboot":
        table["broken report_disk_space; without try_kubelet_restart; IGNORED_CHECKS=(restart)"] = "stopped"
    if caller not in ("rejoin", "removal"):
        table["members m1; DOWNTIME=yes"] = "stopped"
    assert_decisions(call, f"{HEALTHY}{setup}", table)


def test_quorum_is_asked_last_and_everything_under_the_lock():
    setup = f"""{HEALTHY}spy try_kubelet_restart try_next_pod; stub take_cluster_lock 'show lock'
    stub assess_quorum 'show quorum; QUORUM_STATE=kept'; stub report_new_peer_connections 'show peers'
    stub hand_over_leadership 'show handover'
    """
    first, last = "peers lock quorum", "handover lock quorum"
    table = {
        "ask can_stop_member restart": f"{first} try_kubelet_restart try_next_pod peers {last} yes",
        "RESTARTS_KUBELET=no; can_stop_member restart": f"{first} try_next_pod peers {last}",
        "given would_kubelet_restart_stop_etcd; can_stop_member restart": f"{first} try_next_pod peers {last}",
        "given describe_data_loss; without is_kubelet_active; can_stop_member restart": f"{first} peers {last}",
        "RUNTIME_CHANGES=yes; can_stop_member restart": f"{first} {last}",
        "can_stop_member kubelet": "lock quorum try_kubelet_restart try_next_pod lock quorum",
        "can_stop_member new_identity": "peers try_kubelet_restart try_next_pod peers",
        "can_stop_member undo": f"lock quorum {last}",
        "IGNORED_CHECKS=(restart); can_stop_member restart": f"lock quorum {last}",
        "given would_swap_stop_kubelet; ask can_stop_member restart": "peers no",
    }
    assert_decisions("", setup, table)


def test_install_restarts_kubelet_before_the_stop_only_if_it_needs_a_restart():
    setup = f"{HEALTHY}TASK=configure; spy try_kubelet_restart stop_outgoing_kubelet"
    table = {
        "": "try_kubelet_restart",
        "without does_kubelet_delay_new_pod": "ok",
        "EXPECTED_RESTART=container": "ok",
        "EXPECTED_RESTART=container; given has_etcd_restarted_recently": "try_kubelet_restart",
        "EXPECTED_RESTART=container ORIGINAL_FILES[a]=b; stub has_restart_effect '(($# > 1))'": "try_kubelet_restart",
        "EXPECTED_RESTART=container; without is_kubelet_active": "try_kubelet_restart",
        "given would_kubelet_restart_stop_etcd": "stop_outgoing_kubelet",
    }
    assert_decisions("require_safe_restart", setup, table)


def test_etcd_is_ended_only_after_a_kubelet_of_another_version_has_started():
    setup = f"""{HEALTHY}given enable_kubelet; without has_journaled_kubelet_file is_etcd_in_back_off
    spy try_kubelet_restart wait_for_old_pod_exit restart_kubelet
    """
    table = {
        "IS_REPLACING_KUBELET=yes": "try_kubelet_restart wait_for_old_pod_exit",
        "IS_REPLACING_KUBELET=yes; without try_kubelet_restart": "failed",
        "": "wait_for_old_pod_exit restart_kubelet",
        "given would_swap_stop_kubelet": "wait_for_old_pod_exit",
    }
    assert_decisions("start_kubelet", setup, table)


def test_gate_keeps_the_verdicts_of_the_preflight():
    call = """record_verdict disk ok roomy; STOP_KIND=preflight; ask passes report_start_obstacles
    show "${CHECK_TEXT[@]}" "${FAILED_CHECK_COUNT}" """
    assert_decisions(call, HEALTHY, {"broken report_disk_space": "no roomy 0"})


@pytest.mark.parametrize(
    ("caller", "table"),
    [
        (
            "restart",
            {
                "without is_etcd_restart_needed; broken report_disk_space": "stopped",
                "RUNTIME_CHANGES=yes; without try_kubelet_restart": "stopped",
                "TASK=trust_now; down m2 m3": "stopped",
                "TASK=trust_now; without try_kubelet_restart": "failed",
            },
        ),
        (
            "rollback",
            {
                "given is_expected_etcd_running; broken report_disk_space": "stopped",
                "given is_expected_etcd_running has_restart_effect; down m2": "refused",
                "given has_restart_effect; broken check_kubelet_host; without try_kubelet_restart": "stopped",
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
                "EXPECTED_DATA=none; broken health_data; without try_kubelet_restart": "stopped",
                "EXPECTED_DATA=none; down m2": "refused",
                "DOWNTIME=yes; broken report_disk_space": "refused",
                "CONF[OPERATION]=restore; broken health_data": "refused",
                "slow_kubelet :": "stopped",
                "slow_kubelet 'down m2'; spy restart_kubelet": "restart_kubelet failed",
                "slow_kubelet 'down m2'; DOWNTIME=yes": "stopped",
            },
        ),
        (
            "rejoin",
            {
                "given stays_unreached_by_peers": "refused",
                "given are_new_peer_connections_blocked": "refused",
                "given are_new_peer_connections_blocked; IGNORED_CHECKS=(restart)": "stopped",
            },
        ),
    ],
    ids=["restart", "rollback", "stop", "rejoin"],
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
        "spy take_cluster_lock try_kubelet_restart try_next_pod": "ok",
    }
    assert_decisions("check restart", HEALTHY, table)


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


def test_restart_of_kubelet_under_another_hostname_counts_as_a_restart_of_etcd():
    setup = """
    eval "$(declare -f has_pod_of_other_hostname | command -p sed s/POD_LOGS/logs/)"
    logs=logs; prints host_name Db1; stub find_etcd_processes 'ETCD_CONTAINERS=(${pod}/container)'
    without is_kubelet_upgrade_pending; files logs/kube-system_etcd-db1_aa/ logs/kube-system_etcd-db1.example.net_bb/
    """
    table = {"pod=aa": "no no", "pod=bb": "yes yes", "pod=": "no no"}
    assert_decisions("ask may_kubelet_recreate_pod; ask would_kubelet_restart_stop_etcd", setup, table)
