"""Decision tables for the checks and steps that each task of an install must run."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions, each_refuses

INSTALLS = "create configure upgrade trust trust_now join replace move restore"
# Each check that protects data, the quorum or keys, with the tasks that it must stop.
MANDATORY_CHECKS = {
    "adoptable": "adopt",
    "binaries": f"{INSTALLS} adopt",
    "ca": "create configure upgrade renew",
    "chains": "trust",
    "control-planes": "trust",
    "data-dir": f"{INSTALLS} renew",
    "data-mount": INSTALLS,
    "downtime": "trust_now",
    "gone": "renew",
    "host-keys": f"{INSTALLS} adopt renew",
    "joining": "join",
    "leaving": "leave",
    "member-data": "configure upgrade trust trust_now renew",
    "newcomer": "create restore",
    "node": f"{INSTALLS} adopt",
    "quorum": "create configure upgrade trust restore",
    "quota": f"{INSTALLS} renew",
    "replaceable": "replace move",
    "snapshot": "restore",
    "stopped": "restore",
    "unfinished": f"{INSTALLS} adopt renew leave",
}
IGNORABLE_CHECKS = {
    "alarms": "upgrade",
    "certificate-names": f"{INSTALLS} adopt renew",
    "clock": f"{INSTALLS} adopt renew",
    "configuration": "renew",
    "disk": f"{INSTALLS} renew",
    "edits": f"{INSTALLS} adopt renew",
    "history": f"{INSTALLS} adopt renew leave",
    "images": INSTALLS,
    "leftovers": f"{INSTALLS} adopt renew",
    "other-members": "create configure upgrade trust",
    "peers": "create configure upgrade trust trust_now join replace move",
    "restart": "create configure upgrade trust trust_now join move",
    "restorer": "create join replace move restore",
    "trust": f"{INSTALLS} renew",
    "v2-requests": "upgrade",
    "versions": "upgrade",
}


def test_each_task_runs_its_protective_checks():
    checks = MANDATORY_CHECKS | IGNORABLE_CHECKS
    setup = "given gather_payload; without has_unusable_binaries; declare -A has_run; stub run_checks 'has_run[$1]=yes'"
    call = f"run_preflight; for name in {' '.join(checks)}; do [[ ! -v has_run[$name] ]] || show $name; done"
    table = {
        f"TASK={task}": " ".join(check for check, tasks in checks.items() if task in tasks.split())
        for task in f"{INSTALLS} adopt renew leave".split()
    }
    assert_decisions(call, setup, table)


def test_mandatory_checks_cannot_be_ignored():
    table = {f"name={name}": "usage" for name in (*MANDATORY_CHECKS, "data_dir", "unknown")}
    assert_decisions("require_ignorable_check ${name}", "", table | {"name=history": "ok"})


def test_failed_check_stops_the_run_also_after_the_keys_are_unsealed():
    setup = """
    TASK=create; given gather_payload $(compgen -A function check_); without has_unusable_binaries
    stub unseal_keys 'show unsealed; given has_bundle_keys'
    failing() { stub "check_$1" 'fail_check problem'; }
    """
    table = {
        "": "ok",
        "failing quorum": "refused",
        "failing quorum; given has_unusable_binaries": "refused",
        "failing quorum; without has_bundle_keys": "refused",
        "failing newcomer; without has_bundle_keys": "unsealed refused",
        "failing data_dir; without is_live_system": "refused",
        "failing ca; without is_live_system": "refused",
        "failing quorum; without is_live_system": "ok",
        "failing disk; IGNORED_CHECKS=(disk)": "warning",
        "failing disk; IGNORED_CHECKS=(disk-sync)": "refused",
    }
    assert_decisions("require_preflight_pass", setup, table)


def test_each_task_runs_its_guards_before_the_steps_that_they_protect():
    setup = """
    given ${TASK_STEPS[*]} begin_phase
    stub require_safe_restart 'show gate'
    stub require_old_cluster_stopped 'show stopped'
    stub take_pre_change_snapshot 'show snapshot'; stub record_previous_etcd_version 'show version'
    stub place_files 'show files'; stub install_pod_manifest 'show manifest'
    spy move_data_back restore_data retire_replaced_member_data remove_lost_member join_cluster promote_to_voter
    """
    joining = "join_cluster manifest promote_to_voter"
    table = {
        "TASK=create": "files move_data_back gate manifest",
        "TASK=configure": "files gate manifest",
        "TASK=upgrade": "snapshot files gate version manifest",
        "TASK=trust": "snapshot files gate manifest",
        "TASK=trust_now": "files gate manifest",
        "TASK=move": "files gate manifest",
        "TASK=join": f"files gate {joining}",
        "TASK=replace": f"files retire_replaced_member_data remove_lost_member {joining}",
        "TASK=replace; without is_live_system": "files retire_replaced_member_data manifest",
        "TASK=restore": "stopped files restore_data gate manifest",
        "TASK=renew": "files",
    }
    assert_decisions("run_task_steps", setup, table)


def test_install_starts_after_the_preflight_and_commits_only_a_healthy_member():
    setup = """
    isolate do_install report_new_install report_existing_install; given run_checks
    spy run_task_steps commit_transaction; spy_arguments wait_for_task_health
    """
    table = {
        "": "run_task_steps member commit_transaction",
        "without probe_installed_member": "run_task_steps waiting commit_transaction",
        **each_refuses("take_lock finish_interrupted_run require_preflight_pass"),
        **each_refuses("begin_install_transaction save_discarded_edits"),
        "refusing wait_for_task_health": "run_task_steps refused",
        "refusing require_no_revision_regression": "run_task_steps member commit_transaction refused",
        "TASK=leave": "ok",
        "given is_already_installed": "ok",
        "given is_already_installed; refusing require_no_revision_regression": "refused",
        "given is_already_installed; refusing require_healthy_installed_member": "refused",
    }
    assert_decisions("do_install", setup, table)


def test_interrupted_run_is_continued_only_with_a_quorum_and_an_intact_journal():
    setup = """
    isolate finish_interrupted_run begin_transaction; spy finish_pending_rollback record_install create_journal
    RUN_STARTED_AT=0
    committed() { without find_pending_rollback; journal commit; given is_journal_of_this_bundle; }
    """
    table = {
        "": "finish_pending_rollback",
        "refusing require_quorum_after_pending_rollback": "refused",
        "committed": "record_install",
        "committed; journal": "ok",
        "committed; without is_journal_of_this_bundle": "ok",
        "committed; refusing require_intact_journals": "refused",
    }
    assert_decisions("finish_interrupted_run", setup, table)
    table = {
        "": "create_journal",
        "given has_interrupted_transaction": "ok",
        "given has_interrupted_transaction; refusing require_intact_journals": "refused",
    }
    assert_decisions("begin_transaction handler", setup, table)


def test_only_the_named_host_is_replaced_or_removed_and_only_once():
    setup = """
    without can_reinstate_member needs_revival has_managed_binaries is_change_complete can_move_member
    CONF+=([OPERATION]=replace [REPLACED]=m1 [INITIAL_STATE]=existing)
    """
    table = {
        "": "replace",
        "CONF[REPLACED]=m2": "renew",
        "CONF[INITIAL_STATE]=new": "renew",
        "given is_change_complete": "configure",
        "given is_change_complete; without has_wal": "replace",
        "given can_move_member": "move",
        "given can_reinstate_member": "create",
        "CONF+=([OPERATION]=remove [REMOVES]='m2 m1')": "leave",
        "CONF+=([OPERATION]=remove [REMOVES]=m10)": "renew",
        "CONF+=([OPERATION]=rotate-ca [CA_ROUND]=2); DOWNTIME=yes": "trust",
        "CONF+=([OPERATION]=rotate-ca [CA_ROUND]=renewal)": "trust",
        "CONF+=([OPERATION]=rotate-ca [CA_ROUND]=renewal); DOWNTIME=yes": "trust_now",
        "CONF[OPERATION]=configure; given needs_revival has_skipped_minor_upgrade": "upgrade",
        "CONF[OPERATION]=unknown": "damaged",
        "CONF[OPERATION]=restore; given is_change_complete has_managed_binaries has_runtime_to_restore": "restore",
        "CONF[OPERATION]=upgrade; given can_move_member": "upgrade",
        "CONF[OPERATION]=renew; given needs_revival; without has_skipped_minor_upgrade": "configure",
    }
    assert_decisions("select_task; show ${TASK}", setup, table)


def test_unhealthy_member_fails_the_install_so_that_the_next_host_is_not_restarted():
    setup = """
    TASK=configure level=member HEALTH_REASON=''; given probe_served_certificates kubelet_log
    isolate fail_unhealthy; spy_arguments wait_for_etcd_health
    """
    table = {
        "": "member",
        "TASK=join level=waiting": "member",
        "TASK=restore": "waiting",
        "without wait_for_etcd_health": "failed",
        "without wait_for_etcd_health; level=waiting": "failed",
        "without wait_for_etcd_health; TASK=renew": "failed",
        "without wait_for_etcd_health; TASK=renew level=waiting": "warning",
        "without probe_served_certificates; TASK=renew": "failed",
        "without has_no_alarm; HTTP_BODY='request is too large'": "member failed",
        "given is_moving_in; refusing require_old_cluster_stopped": "member refused",
    }
    assert_decisions("wait_for_task_health ${level}", setup, table)
    setup = """
    given is_expected_etcd_running; without has_fatal_etcd_error; prints count_other_members_where 2
    stub probe_cluster_health 'HEALTH_LEVEL=${level}'; VOTERS=(m1 m2 m3) AVAILABLE_VOTER_COUNT=1 minimum=member
    """
    table = {
        "level=cluster": "yes",
        "level=cluster; without is_expected_etcd_running": "no",
        "level=member": "yes",
        "level=waiting": "no",
        "level=waiting minimum=waiting": "yes",
        "level=waiting minimum=waiting AVAILABLE_VOTER_COUNT=2": "no",
        "level=down minimum=waiting": "no",
        "level=down DATABASE_WAS_FULL=yes": "no",
    }
    assert_decisions("ask wait_for_etcd_health ${minimum}", setup, table)


def test_rerun_does_not_report_success_for_an_unhealthy_member():
    setup = "isolate require_healthy_installed_member; without detect_outage"
    table = {
        "": "ok",
        "without wait_for_etcd_health": "unhealthy",
        "given detect_outage": "unhealthy",
        "stub report_certificate_expiry 'record_verdict expiry failed expired'": "unhealthy",
    }
    assert_decisions("require_healthy_installed_member", setup, table)


def test_container_runtime_is_replaced_or_repaired_only_with_a_quorum():
    setup = "given is_etcd_restart_needed; without can_spare_member would_install_restart_kubelet"
    table = {f"TASK={task}": "refused" for task in ("create", "configure", "upgrade", "trust", "adopt")}
    table |= {
        "TASK=upgrade STOP_CHECK=lock": "locked",
        "TASK=upgrade; given can_spare_member": "ok",
        "TASK=renew": "ok",
        "TASK=configure; without is_etcd_restart_needed": "ok",
        "TASK=configure; without is_etcd_restart_needed; given would_install_restart_kubelet": "refused",
    }
    assert_decisions("require_turn_for_install", setup, table)
    setup = "isolate replace_image_store stop_pods_for_repair refuse_stop; spy stop_kubelet_and_etcd reset_image_store"
    setup += "; given can_stop_member"
    table = {
        "": "stop_kubelet_and_etcd reset_image_store",
        "without can_stop_member": "refused",
        "refusing require_images_for_new_store": "refused",
        "without mark_store_reset": "refused",
        "without stop_kubelet_and_etcd": "failed",
        "without reset_image_store": "stop_kubelet_and_etcd failed",
    }
    assert_decisions("replace_image_store active", setup, table)


def test_pod_manifest_is_installed_only_if_it_cannot_start_another_cluster():
    setup = """
    isolate install_pod_manifest prepare_pod_manifest bootstrap_wal; spy create_wal install_with_manifest_record
    without manifest_is_current; given has_bootstrapped_wal
    echo "--initial-cluster=${CONF[INITIAL_CLUSTER]}" > generated; prints generated_manifest_path generated
    """
    table = {
        "": "install_with_manifest_record",
        "without has_bootstrapped_wal": "create_wal install_with_manifest_record",
        "returns has_bootstrapped_wal 1 0": "install_with_manifest_record",
        "given manifest_is_current": "ok",
        "CONF[INITIAL_CLUSTER]=other": "failed",
        "without generate_pod_manifest": "failed",
        "without write_private_file": "failed",
        "given manifest_is_current has_missing_files": "install_with_manifest_record",
        "given manifest_is_current; without has_wal has_bootstrapped_wal": "create_wal install_with_manifest_record",
        "CONF[MANIFEST_MODE]=kubeadm": "install_with_manifest_record",
    }
    assert_decisions("install_pod_manifest", setup, table)


def test_upgrade_moves_up_by_at_most_one_minor_version_from_a_recent_patch():
    setup = """
    given is_etcd_restart_needed; without get_installed_etcd_version
    versions=([1]=3.5.26 3.5.26 3.5.26) CONF[ETCD_IMAGE]=etcd:3.6.5-0
    stub query_etcd_version 'ETCD_CLUSTER_VERSION=3.5.0; printf -v "$2" %s "${versions[${1##*.}]}"; [[ -n ${!2} ]]'
    """
    table = {
        "": "ok",
        "versions[3]=3.5.25": "refused",
        "versions[3]=3.5.25; given has_interrupted_transaction": "refused",
        "versions[3]=3.5.25; given has_interrupted_transaction; journal 'version 3.5.26'": "ok",
        "versions[3]=3.6.5": "ok",
        "versions[3]=": "refused",
        "versions[3]=; given has_interrupted_transaction": "refused",
        "versions[3]=; prints get_installed_etcd_version 3.5.26": "refused",
        "QUORUM_STATE=none": "refused",
        "CONF[ETCD_IMAGE]=etcd:3.5.27-0": "ok",
        "CONF[ETCD_IMAGE]=etcd:3.4.30-0": "refused",
        "CONF[ETCD_IMAGE]=etcd:3.7.0-0": "refused",
        "QUORUM_STATE=none; prints get_installed_etcd_version 3.5.26; prints print_database_version 3.5.0": "refused",
    }
    assert_decisions("check versions", setup, table)


def test_upgrade_waits_for_alarms_downgrades_and_v2_requests():
    setup = """
    given is_etcd_restart_needed; without is_downgrade_enabled; prints find_last_v2_request 16
    files data/member/snap/0000000000000002-0000000000000010.snap
    ETCD_CLUSTER_VERSION=3.5.0 CONF[ETCD_IMAGE]=etcd:3.6.5-0
    """
    table = {
        "": "ok",
        "without has_no_alarm": "refused",
        "down m1 m2; only_for 10.0.0.3 has_no_alarm": "ok",
        "given is_downgrade_enabled": "refused",
        "prints find_last_v2_request 17": "refused",
        "prints find_last_v2_request 17; ETCD_CLUSTER_VERSION=3.6.0": "ok",
    }
    assert_decisions("check alarms v2-requests", setup, table)


def test_install_is_refused_on_a_host_whose_data_or_role_it_would_break():
    setup = """
    files node/etc/kubernetes/kubelet.conf; ROOT=${PWD} TASK=configure CONF[QUOTA_BYTES]=10240
    prints database_kib 10; prints read_quota 20480
    given is_same_host_installed read_journal_header; without find_relocated_data_dir
    """
    table = {
        "": "ok",
        "ROOT=node": "refused",
        "prints database_kib 11": "refused",
        "prints database_kib 11; prints read_quota 10240": "ok",
        "prints database_kib 11; CONF[OPERATION]=restore": "ok",
        "prints find_relocated_data_dir /new": "refused",
        "prints find_relocated_data_dir /new; TASK=restore": "ok",
        "given has_interrupted_transaction": "refused",
        "given has_interrupted_transaction is_journal_of_this_bundle": "ok",
    }
    assert_decisions("check node quota data-mount unfinished", setup, table)


def test_bundle_from_a_forked_store_is_refused():
    setup = """
    declare -A on_host=([CHANGE]=2-renew [CHANGE_NUMBER]=2 [CHANGE_ID]=b [HISTORY_STARTED_AT]=5)
    stub get_installed_conf_value '[[ -v on_host[$1] ]] && printf -v "$2" %s "${on_host[$1]}"'
    CONF+=([CHANGE]=3-renew [CHANGE_NUMBER]=3 [CHANGE_ID]=c [KNOWN_CHANGE_IDS]='a b' [HISTORY_STARTED_AT]=5)
    given is_same_host_installed
    """
    table = {
        "": "ok",
        "on_host[CHANGE_ID]=x": "refused",
        "on_host+=([CHANGE_ID]=x [CHANGE]=3-renew [CHANGE_NUMBER]=3)": "refused",
        "on_host[CHANGE_ID]=x CONF[WITHDRAWN_CHANGE_IDS]=x": "warning",
        "on_host[CHANGE_ID]=x on_host[HISTORY_STARTED_AT]=4": "ok",
        "on_host[CHANGE_ID]=x CONF[OPERATION]=adopt": "ok",
    }
    assert_decisions("check history", setup, table)


@NEEDS_ROOT
def test_etcd_is_adopted_only_if_its_data_ca_and_members_match():
    setup = """
    files data/member/ etcd.yaml; prints find_serving_etcd_pid self
    given create_private_dir generated_manifest_path generate_pod_manifest has_bundle_ca_installed manifest_image
    without has_managed_binaries; stub compare_etcd_flags 'printf -v "$3" %s "${CONF[DATA_DIR]}"'
    """
    refusals = (
        "without find_serving_etcd_pid",
        "CONF[DATA_DIR]=missing",
        "prints find_serving_etcd_pid elsewhere",
        "without generate_pod_manifest",
        "POD_MANIFEST=missing",
        "stub manifest_image 'echo $1'",
        "without has_bundle_ca_installed",
        "down m2",
        "down m2; given has_interrupted_transaction",
        "lists m1 m2+renamed m3",
        "given has_managed_binaries find_outdated_binaries; OUTDATED_BINARIES=(kubelet)",
    )
    assert_decisions("check adoptable", setup, {"": "ok"} | dict.fromkeys(refusals, "refused"))


def test_adoption_compares_every_flag_that_outlasts_the_bootstrap():
    setup = r"""
    files process/; : > process/environ; printf '%s\0' etcd --data-dir=/a --initial-cluster=a > process/cmdline
    real_programs sort; stub fail_adoption_check 'refuse difference'
    """
    table = {"stub manifest_flags 'echo --data-dir=/a'": "ok", "stub manifest_flags 'echo --data-dir=/b'": "refused"}
    assert_decisions("compare_etcd_flags self/cwd/process manifest _", setup, table)
