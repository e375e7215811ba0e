"""Decision tables for the guards of a control plane's install and rollback."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions, each_refuses


@NEEDS_ROOT
def test_verb_runs_only_with_an_intact_bundle_on_the_right_host():
    setup = "isolate main enforce_verb_requirements verb_requires; given begin_run; "
    setup += "spy do_install do_stop do_snapshot do_rollback cancel_stop"
    table = {
        "": "do_install",
        **each_refuses("require_basic_tools verify_payload require_secure_state_dir require_target_host"),
        **{f"VERB={verb}; refusing require_target_host": "refused" for verb in ("stop", "snapshot", "enroll")},
        **{
            f"VERB={verb}; refusing take_lock": "refused"
            for verb in ("install", "link", "apply-config", "stop", "rollback", "uninstall")
        },
        "spy settle_pending_edits": "settle_pending_edits do_install",
        "given is_installed_copy": "usage",
        "given has_only_stopped": "do_install",
        "VERB=rollback": "do_rollback",
        "VERB=rollback; given has_only_stopped": "cancel_stop",
    }
    assert_decisions("main", setup, table, control_plane=True)


def test_mandatory_checks_cannot_be_ignored():
    names = ("member", "api-server", "static-pods", "binaries", "host-keys", "unknown")
    table = {f"set -- --ignore {name}": "usage" for name in names}
    table |= {"set -- --ignore swap": "ok", "set -- install --discard-writes": "usage"}
    assert_decisions('parse_arguments "$@"', "", table, control_plane=True)


def test_failed_check_stops_the_run():
    setup = """
    given gather_payload has_bundle_keys is_control_plane is_switch_needed $(compgen -A function check_)
    without was_checked_by_stop
    failing() { stub "check_$1" 'fail_check problem'; }
    """
    checks = "clock member history api_server static_pods kubernetes_certs trust host_keys etcd edits"
    table = {
        "": "ok",
        **{f"failing {check}": "refused" for check in f"{checks} settings old_etcd etcd_settings snapshot".split()},
        "failing snapshot; given was_checked_by_stop": "refused",
        "failing settings; given was_checked_by_stop": "ok",
        "failing settings; given was_checked_by_stop; VERB=stop": "refused",
        "failing snapshot; without is_switch_needed": "ok",
        "failing etcd; without is_switch_needed": "refused",
        "failing proxy": "refused",
        "failing kubelet_files": "warning",
        "failing kubelet_files; without is_control_plane": "refused",
        **{f"failing {check}; without is_switch_needed": "warning" for check in ("link", "settings")},
        **{f"failing {check}; without is_switch_needed; VERB=preflight": "refused" for check in ("link", "settings")},
    }
    assert_decisions("select_task; require_preflight_pass", setup, table, control_plane=True)


def test_install_changes_files_only_after_the_preflight():
    setup = """
    isolate do_install select_task recover_interrupted_run; given has_missing_files; without find_pending_rollback
    spy install_images_and_files switch_api_server finish_switch finish_first_install
    """
    interrupted = "given has_interrupted_transaction; without roll_back_and_discard_journals"
    table = {
        "": "install_images_and_files",
        **each_refuses("require_preflight_pass"),
        "given is_switch_needed": "switch_api_server",
        "given is_moving_in is_switch_unfinished is_move_in_installed": "finish_switch",
        "given is_moving_in is_switch_unfinished": "install_images_and_files",
        "given is_moving_in is_move_in_installed": "install_images_and_files",
        interrupted: "failed",
        f"{interrupted}; given is_runtime_removed_by_rollback has_api_server_manifest": (
            "finish_first_install install_images_and_files"
        ),
        "given has_interrupted_transaction has_api_server_manifest": "install_images_and_files",
        "given has_interrupted_transaction is_runtime_removed_by_rollback": "install_images_and_files",
    }
    assert_decisions("do_install", setup, table, control_plane=True)


def test_keys_of_a_member_another_cluster_or_a_newer_change_are_not_replaced():
    setup = """
    isolate check_member check_history check_api_server report_other_etcd report_forked_change
    given has_api_server_manifest; real_programs sed tr
    prints installed_conf_value 2; CONF[CHANGE_NUMBER]=2; files member
    """
    table = {
        "": "ok",
        "CONF[STATIC_POD_MANIFEST]=member": "refused",
        "CONF[KUBELET_DROPIN]=member": "refused",
        "given is_control_plane; CONF[STATIC_POD_MANIFEST]=member": "ok",
        "given is_control_plane; CONF[KUBELET_DROPIN]=member": "refused",
        "CONF[CHANGE_NUMBER]=1": "refused",
        "HOST_STATE_DIR=${PWD}/other": "refused",
        "given has_forked_change": "refused",
        "given is_switch_unfinished": "refused",
        "given uses_other_etcd": "refused",
        "given uses_other_etcd is_moving_in; CONF[STATIC_POD_MANIFEST]=member": "ok",
        "given uses_other_etcd is_moving_in; CONF[KUBELET_DROPIN]=member": "refused",
        "given uses_other_etcd is_moving_in; refusing report_unswitchable_api_server": "refused",
        "without has_api_server_manifest; HOST_STATE_DIR=new/state": "refused",
        "without has_api_server_manifest; HOST_STATE_DIR=new/state; given has_api_server_ended": "ok",
    }
    assert_decisions("check member history api-server", setup, table, control_plane=True)


def test_client_certificate_is_installed_only_if_the_members_accept_it():
    setup = """
    MEMBERS=(m1 m2) HTTP_BODY_BY_MEMBER=([m1]='{"etcdserver":"3.5.21"}' [m2]={}) CONF[LEAST_ETCD]=3.5.21
    files key; stub get_pki_file 'printf -v $2 key'; given query_member_versions is_control_plane
    """
    table = {
        "": "ok",
        "MEMBER_ERRORS[m2]=alert": "refused",
        "MEMBER_ERRORS[m2]=verify": "refused",
        "MEMBER_ERRORS[m2]=timeout": "warning",
        "MEMBER_ERRORS[m2]=timeout; without is_control_plane": "refused",
        "MEMBER_ERRORS[m2]=timeout; given is_switch_needed": "refused",
        "MEMBER_ERRORS=([m1]=timeout [m2]=timeout)": "refused",
        "CONF[LEAST_ETCD]=3.5.22": "refused",
    }
    assert_decisions("check etcd", setup, table, control_plane=True)


def test_config_map_is_patched_only_after_a_backup_and_a_rejection_is_not_a_success():
    setup = """
    given log_effect print_previous_versions_dir; spy save_previous_version; PRIVATE_TMP_DIR=private
    stub write_private_file '[[ $1 != "${failing-}" ]] && { [[ $1 != kubectl.out ]] || show "$5"; }'
    """
    table = {
        "": "save_previous_version patch yes",
        "failing=ClusterConfiguration.yaml": "no",
        "failing=patch.json": "save_previous_version no",
        "failing=kubectl.out": "save_previous_version no",
        "failing=kubectl.out; ask load_stored_config; exit": "no",
    }
    assert_decisions("ask replace_stored_config config", setup, table, control_plane=True, real_effects=True)


def test_file_of_the_site_is_replaced_only_by_a_complete_copy_and_after_a_backup():
    setup = """
    RUN_STARTED_AT=0; given flush_paths log_effect is_allowed_site_file; given_programs mkdir cp cat rm; spy_programs mv
    readlink() { echo ./file; }
    """
    failures = (
        "mkdir() { false; }",
        "cp() { [[ $1 == --archive ]]; }",
        "cp() { [[ $1 != --archive ]]; }",
        "cat() { false; }",
        "returns flush_paths 1 0",
        "returns flush_paths 0 1",
    )
    table = {"": "mv"} | dict.fromkeys(failures, "unhealthy")
    assert_decisions("replace_site_file file new", setup, table, control_plane=True, real_effects=True)


def test_rollback_leaves_the_api_server_a_valid_key_pair():
    setup = """
    given is_same_host_installed has_api_server_manifest load_rollback_state installed_conf_value
    given_programs openssl; client=${ETCD_CLIENT_CERT_PREFIX} ORIGINAL_FILES[${client}.crt]=previous
    files previous; without has_unfinished_rollback has_interrupted_transaction
    """
    table = {
        "": "ok",
        "without is_same_host_installed": "wrong-host",
        "ORIGINAL_FILES[${client}.key]=absent": "refused",
        "ORIGINAL_FILES[${client}.crt]=absent": "refused",
        "ORIGINAL_FILES[/etcd/ca.crt]=absent": "refused",
        "ORIGINAL_FILES[/etcd/ca.crt]=absent; without has_api_server_manifest": "ok",
        "given is_runtime_removed_by_rollback": "refused",
        "openssl() { false; }": "refused",
        "journal switched commit; refusing require_safe_switch_rollback": "refused",
        "journal switched; refusing require_safe_switch_rollback": "ok",
        "journal commit; refusing require_safe_switch_rollback": "ok",
    }
    assert_decisions("require_matching_installation; require_safe_uninstall journal", setup, table, control_plane=True)


def test_certificates_are_uploaded_only_for_a_listed_host_and_without_the_etcd_key():
    setup = """
    isolate do_join upload_certificates create_join_token; given has_api_server_manifest
    real_programs sed; kubeadm() { show $1; }
    echo 'keyFile: /etcd.key' > config; stub write_private_file 'show $("${@:2}")'
    CONF[KUBEADM_CONFIG]=config CONTROL_PLANE_ADDRESS[cp2]=10.0.0.22 JOINING_HOST=cp2
    """
    table = {
        "": "keyFile: /not/handed/on init token",
        "JOINING_HOST=other": "usage",
        "without has_api_server_manifest": "refused",
    }
    assert_decisions("do_join", setup, table, control_plane=True, real_effects=True)


def test_verbs_that_only_report_run_their_guards():
    setup = "isolate do_preflight do_identify do_health"
    table = {
        "stub run_preflight 'record_verdict etcd failed problem'; do_preflight": "refused",
        "refusing require_target_host; do_identify": "refused",
        "REPORT_FILE=file; refusing require_usable_report_file; do_health": "refused",
    }
    assert_decisions("", setup, table, control_plane=True)


def test_rollback_undoes_every_entry_and_restarts_a_stacked_etcd_unless_it_is_an_uninstall():
    setup = """
    isolate roll_back_journals; UNDO_LINES=('file 1 a' 'absent b'); VERB=rollback
    spy_arguments restore_original_file; spy keep_stacked_etcd_stopped
    """
    table = {
        "": "a b",
        "given has_switch_journal": "a b",
        "VERB=uninstall": "a b",
        "VERB=uninstall; given has_switch_journal": "keep_stacked_etcd_stopped a b",
    }
    assert_decisions("roll_back_journals journal", setup, table, control_plane=True)


def test_interrupted_first_install_is_finished_if_kubeadm_has_run_since():
    setup = """
    isolate recover_interrupted_run finish_first_install; without find_pending_rollback
    given has_interrupted_transaction is_runtime_removed_by_rollback has_api_server_manifest
    spy roll_back_and_discard_journals write_journal close_transaction
    """
    table = {
        "": "write_journal close_transaction",
        "without write_journal": "failed",
        "without has_api_server_manifest": "roll_back_and_discard_journals",
        "without is_runtime_removed_by_rollback": "roll_back_and_discard_journals",
    }
    assert_decisions("recover_interrupted_run", setup, table, control_plane=True)


def test_parked_api_server_keeps_its_host_a_control_plane():
    setup = "without has_api_server_manifest is_switch_needed; given is_api_server_parked"
    table = {
        "": "yes",
        "without is_api_server_parked": "no",
        "without is_api_server_parked; given has_api_server_manifest": "yes",
        "HOST_STATE_DIR=new": "no",
        "HOST_STATE_DIR=new; given is_switch_needed": "yes",
    }
    assert_decisions("ask is_control_plane", setup, table, control_plane=True)


def test_health_fails_if_a_check_does():
    setup = "isolate do_health; METRIC_VALUES[api_server_ready]=0"
    table = {"": "ok", "stub run_host_health_checks FAILED_CHECK_COUNT=1": "unhealthy"}
    assert_decisions("do_health", setup, table, control_plane=True)
