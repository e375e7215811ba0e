"""Decision tables for the replacement of a control plane's manifests, and for `apply-config`."""

from functools import partial

from tests.support.shell.decision_tables import assert_decisions, each_refuses

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_manifest_is_recorded_before_it_is_written_and_stays_only_if_its_pod_works():
    setup = """
    isolate replace_manifest; given is_kubelet_running; prints print_component_pid 7; files new; real_programs sha256sum
    spy save_previous_version write_state_file at_exit overwrite_site_file discard_pending_edit revert_edit_and_wait
    spy warn_unconfirmed; stub overwrite_site_file 'show overwrite ${COMPONENT_IN_PROGRESS}'
    """
    written = "save_previous_version write_state_file at_exit overwrite pod"
    table = {
        "": f"{written} discard_pending_edit",
        "without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
        "without write_state_file": "save_previous_version unhealthy",
        "without is_kubelet_running": "refused",
        "without is_kubelet_running; given print_component_pid": f"{written} warn_unconfirmed",
        "given print_component_pid; without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
        "returns is_kubelet_running 0 1; without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
    }
    assert_control_plane("replace_manifest pod new; show ${COMPONENT_IN_PROGRESS}", setup, table)


def test_new_pod_works_only_if_the_previous_process_has_ended_and_the_new_one_lasts():
    setup = """
    given is_component_healthy; without has_crashed_twice_since; prints print_component_pid 8; name=kube-scheduler
    prints list_host_processes 8; files state/pending-kube-scheduler; stub retry '"${@:3}" || { show $?; return 1; }'
    """
    table = {
        "": "yes",
        "prints list_host_processes 7": "1 no",
        "prints list_host_processes 77; prints print_component_pid 77": "yes",
        "without is_component_healthy": "1 no",
        "prints list_host_processes 9": "1 no",
        "prints list_host_processes 9; name=kube-apiserver": "yes",
        "without is_component_healthy; given has_crashed_twice_since": "2 no",
    }
    assert_control_plane("ask wait_for_new_pod ${name} 7 60", setup, table)


def test_component_is_healthy_only_if_it_runs_and_answers():
    setup = """
    prints print_component_pid 7; given list_process_flags connect_with_credentials; without is_api_server_ready
    stub read_http_response 'HTTP_STATUS=${answer}'; answer=200 name=kube-scheduler
    """
    table = {
        "": "yes",
        "answer=500": "no",
        "answer=403": "yes",
        "without read_http_response; HTTP_STATUS=200": "no",
        "without read_http_response; prints list_process_flags --secure-port=0": "yes",
        "given print_component_pid": "no",
        "name=kube-apiserver": "no",
        "name=kube-apiserver; given is_api_server_ready": "yes",
    }
    assert_control_plane("ask is_component_healthy ${name}", setup, table)


def test_pod_is_given_up_early_only_after_two_crashes_of_its_own():
    setup = """
    real_programs tail grep touch; files record new/ old/; touch -d yesterday record
    log() { echo "now stderr F $2" > $1; logs+=($1); }
    stub find_container_logs 'printf -v $2 "${logs[1]}"; printf -v $3 "${logs[0]}"'; flag='Error: unknown flag'
    """
    table = {
        'log new/0 "${flag}"; log new/1 "${flag}"': "yes",
        'log old/0 "${flag}"; log new/1 "${flag}"': "no",
        'log new/0 "${flag}"; log new/1 serving': "no",
        'log new/0 "Error: context deadline exceeded"; log new/1 "${flag}"': "no",
        'log new/0 "${flag}"; log new/1 "${flag}"; touch -d 2000-01-01 new/0': "no",
    }
    assert_control_plane("ask has_crashed_twice_since pod record", setup, table)


def test_next_run_puts_back_only_its_own_edit_and_only_if_the_pod_does_not_work():
    setup = """
    given is_kubelet_running log_effect describe_component_failure
    without wait_for_new_pod; real_programs sha256sum
    files state/previous/1/kube-apiserver.yaml edited other; spy overwrite_site_file discard_pending_edit
    prints print_api_server_manifest_path edited; prints print_component_pid 8; checksum=$(sha256sum < edited)
    record() { echo "$*" > state/pending-kube-apiserver; }
    """
    valid = "record 7 ${checksum%% *} 1"
    parked = f"{valid}; prints print_api_server_manifest_path $PARKED_API_SERVER_MANIFEST"
    parked += "; given is_pending_edit_in_place"
    table = {
        valid: "overwrite_site_file discard_pending_edit warning",
        f"{valid}; returns wait_for_new_pod 1 0": "overwrite_site_file discard_pending_edit",
        f"{valid}; given wait_for_new_pod": "discard_pending_edit",
        f"{valid}; without is_kubelet_running": "ok",
        f"{valid}; prints print_api_server_manifest_path other": "warning discard_pending_edit",
        f"{valid}; prints print_api_server_manifest_path state/previous/1/kube-apiserver.yaml": "discard_pending_edit",
        f"{valid}; given wait_for_new_pod; prints print_api_server_manifest_path other": "warning discard_pending_edit",
        f"{parked}; given wait_for_new_pod": "overwrite_site_file discard_pending_edit",
        parked: "overwrite_site_file discard_pending_edit",
        "record 7 ${checksum%% *} 2": "warning discard_pending_edit",
        "record 7 ${checksum%% *} ../previous/1": "warning discard_pending_edit",
    }
    assert_control_plane("settle_pending_edits", setup, table)


def test_next_run_settles_the_edit_of_every_component():
    setup = """
    given is_kubelet_running; without load_pending_edit; spy_arguments revert_edit_and_wait
    files state/pending-kube-{controller-manager,scheduler}
    """
    assert_control_plane("settle_pending_edits", setup, {"": "kube-controller-manager kube-scheduler"})


def test_record_of_a_working_manifest_is_gone_for_good_or_the_run_fails():
    table = {"": "rm flush_paths", "rm() { false; }": "unhealthy", "without flush_paths": "rm unhealthy"}
    assert_control_plane("discard_pending_edit pod", "spy_programs rm; spy flush_paths", table, real_effects=True)


def test_component_is_asked_at_the_address_on_which_it_listens():
    setup = """
    prints print_component_pid 7; stub connect_with_credentials 'echo $1:$2'; real_programs awk sed tail
    stub read_http_response 'read -r; show ${REPLY}; HTTP_STATUS=200'
    """
    table = {
        "prints list_process_flags --bind-address=10.0.0.1": "10.0.0.1:10259",
        "prints list_process_flags --bind-address=0.0.0.0": "127.0.0.1:10259",
        "prints list_process_flags --secure-port=1": "127.0.0.1:1",
    }
    assert_control_plane("is_component_healthy kube-scheduler", setup, table)


def test_exit_puts_back_only_a_manifest_whose_pod_has_not_worked_yet():
    table = {"": "ok", "COMPONENT_IN_PROGRESS=pod": "revert pod"}
    assert_control_plane("revert_edit_in_progress", "stub revert_edit 'show revert $1'", table)


def test_settings_are_applied_only_to_a_ready_control_plane_and_dropped_only_with_consent():
    setup = """
    isolate do_apply_config require_configurable_control_plane require_accepted_loss; stub finish_step 'show $1'
    given has_api_server_manifest is_api_server_ready has_cluster_access; prints print_stored_version v1.34.0
    spy replace_manifests store_settings upgrade_kubernetes require_working_components; given_programs cat
    files state/${WANTED_CONFIG} state/${APPLIED_CONFIG}
    """
    facts = ("has_api_server_manifest", "is_api_server_ready", "has_cluster_access", "load_stored_config")
    applied = "replace_manifests store_settings require_working_components"
    upgraded = "store_settings upgrade_kubernetes require_working_components upgraded"
    upgrade = "UPGRADES_KUBERNETES=yes; given is_behind_version"
    refuses_urls = "stub require_current_members '[[ -z $1 ]] || refuse stub'"
    sources = ("list_configured_etcd_urls", "list_config_endpoints")
    table = {
        "": f"{applied} applied",
        **each_refuses("require_complete_install require_current_members"),
        **{f"without {fact}": "refused" for fact in (*facts, "print_stored_version", "collect_settings")},
        **{f"{refuses_urls}; prints {source} url": "refused" for source in sources},
        "HOST_STATE_DIR=older": "refused",
        "prints list_lost_setting_names flag": "refused",
        "prints list_lost_setting_names flag; ACCEPTS_LOSS=yes": f"warning {applied} applied",
        upgrade: upgraded,
        f"{upgrade} has_unapplied_settings": f"replace_manifests {upgraded}",
        f"{upgrade}; prints list_lost_setting_names flag": "refused",
        "UPGRADES_KUBERNETES=yes": "require_working_components upgraded",
        "UPGRADES_KUBERNETES=yes; given has_unapplied_settings": f"{applied} upgraded",
    }
    assert_control_plane("do_apply_config", setup, table)


def test_settings_are_not_compared_unless_the_live_and_the_wanted_ones_are_known():
    setup = """
    given list_live_settings collect_written_settings; stub generate_settings '[[ $1 != "${failing-}" ]]'
    PRIVATE_TMP_DIR=private; spy_programs rm
    """
    table = {"": "yes", "without list_live_settings": "no", "failing=wanted": "no", "failing=applied": "rm yes"}
    assert_control_plane("ask collect_settings file", setup, table)


def test_config_map_is_not_replaced_after_someone_else_has_changed_it():
    setup = """
    isolate store_settings try_storing_settings; given has_other_settings is_config_linked; STORED_CONFIG=old
    files wanted/stored.yaml state/${WANTED_CONFIG}; PRIVATE_TMP_DIR=.; spy replace_stored_config write_state_file
    """
    table = {
        "": "replace_stored_config write_state_file",
        "without has_other_settings": "write_state_file",
        "without has_other_settings is_config_linked": "replace_stored_config write_state_file",
        "stub load_stored_config STORED_CONFIG=other": "unhealthy",
        "stub load_stored_config STORED_CONFIG=wanted/stored.yaml": "write_state_file",
        **{f"without {step}": "unhealthy" for step in ("load_stored_config", "replace_stored_config")},
        "without write_state_file": "replace_stored_config unhealthy",
    }
    assert_control_plane("store_settings", setup, table)


def test_success_is_reported_only_for_components_that_were_seen_to_work():
    setup = """
    isolate upgrade_kubernetes require_working_components finish_step warn_unconfirmed; prints list_components 'a b'
    given is_kubelet_running is_component_healthy; prints print_component_version v1.34.0
    prints print_stored_version v1.33.0; spy_arguments run_kubeadm_upgrade
    """
    table = {
        "": "apply v1.34.0 --yes done",
        "prints print_stored_version v1.34.0": "node done",
        "without run_kubeadm_upgrade": "unhealthy",
        "given run_kubeadm_upgrade; only_for a is_component_healthy": "unhealthy",
        "given run_kubeadm_upgrade; without is_kubelet_running": "warning unconfirmed",
        "given run_kubeadm_upgrade; prints print_component_version v1.33.0": "warning warning unconfirmed",
    }
    call = "upgrade_kubernetes v1.34.0; require_working_components; finish_step done result; show ${STEP_OUTCOME}"
    assert_control_plane(call, setup, table)


def test_every_run_of_a_step_leaves_a_receipt_unless_it_was_refused_or_is_a_repetition():
    setup = """
    given is_same_host_installed; prints sha256 digest; prints installed_conf_value 2-add; given newest_receipt
    stub write_receipt 'show ${CONF[CHANGE]} $@'; VERB=link STEP_OUTCOME=linked
    echo '"digest" "verb": "link" "outcome": "linked"' > same; echo '"other" "verb": "link" "outcome": "linked"' > older
    """
    table = {
        "": "2-add 0 linked",
        "prints newest_receipt same": "ok",
        "prints newest_receipt same; EFFECTS_DONE=(restart)": "2-add 0 linked",
        "prints newest_receipt older": "2-add 0 linked",
        "prints newest_receipt same; STEP_OUTCOME=failed RUN_EXIT_STATUS=14": "2-add 14 failed",
        "STEP_OUTCOME=failed RUN_EXIT_STATUS=11": "ok",
        "without is_same_host_installed": "ok",
    }
    assert_control_plane("write_step_receipt", setup, table)


def test_every_manifest_with_other_settings_is_replaced():
    setup = """
    isolate replace_manifests; prints list_components 'a b c'; stub has_other_settings '[[ $1 != b ]]'
    stub replace_manifest 'show $1'
    """
    table = {"": "a c", "prints list_reordered_flags flag; spy warn_unconfirmed": "a c warn_unconfirmed"}
    assert_control_plane("replace_manifests", setup, table)


def test_serving_certificate_is_replaced_only_by_one_from_the_same_ca():
    setup = """
    isolate update_serving_certificate; prints list_configured_names DNS:new; given is_signed_by_ca write_private_file
    real_programs grep; spy replace_site_file; files pki/ca.key; CONF[PKI_DIR]=pki
    """
    table = {
        "": "replace_site_file",
        "given is_certificate_valid_for": "ok",
        "given list_configured_names": "ok",
        "CONF[PKI_DIR]=external": "warning",
        "without is_signed_by_ca": "warning",
        "without write_private_file": "unhealthy",
    }
    assert_control_plane("update_serving_certificate", setup, table)
