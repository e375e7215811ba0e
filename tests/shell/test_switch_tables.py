"""Decision tables for a control plane's move from another etcd, which must not lose or split any writes."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions, each_refuses


def test_api_server_is_stopped_only_with_consent_and_if_the_move_can_follow():
    setup = """
    isolate do_stop require_last_api_server; given is_moving_in is_switch_needed has_api_server_manifest
    ACCEPTS_DOWNTIME=yes; spy stop_api_server save_old_etcd_snapshot
    switched() { without is_switch_needed; given is_switched is_move_in_installed; }
    """
    table = {
        "": "stop_api_server",
        **each_refuses("require_preflight_pass"),
        "ACCEPTS_DOWNTIME=no": "refused",
        "without is_moving_in": "refused",
        "without is_switch_needed": "refused",
        "without has_api_server_manifest; refusing require_known_static_pods": "refused",
        "SNAPSHOT_FILE=new.db": "stop_api_server save_old_etcd_snapshot",
        "SNAPSHOT_FILE=new.db; prints list_running_control_planes cp2": "refused",
        "SNAPSHOT_FILE=new.db; refusing require_possible_snapshot": "refused",
        "switched": "stop_api_server",
        "switched; without is_move_in_installed": "refused",
        "switched; without write_state_file": "refused",
        "switched; refusing require_known_static_pods": "refused",
    }
    assert_decisions("do_stop", setup, table, control_plane=True)


def test_stop_fails_unless_the_api_server_has_ended():
    setup = """
    isolate stop_api_server move_api_server_manifest; spy_programs mv
    given has_api_server_manifest is_api_server_port_closed has_api_server_ended
    """
    table = {
        "": "mv",
        "mv() { false; }": "unhealthy",
        "without flush_paths": "mv unhealthy",
        "without is_api_server_port_closed": "mv unhealthy",
        "without has_api_server_ended": "mv unhealthy",
    }
    assert_decisions("stop_api_server", setup, table, control_plane=True, real_effects=True)


def test_snapshot_of_the_previous_etcd_needs_its_quorum_a_new_file_and_space():
    setup = """
    isolate do_snapshot require_possible_snapshot {save,write}_old_etcd_snapshot
    given is_switch_needed has_command; spy write_snapshot write_snapshot_with_etcdctl
    large_and_stacked() { POD_MANIFEST=old.db; stub parse_json JSON_FIELDS[dbsize]=8388608; }
    files old.db; command -p ln -s missing link.db; SNAPSHOT_FILE=./new.db
    """
    table = {
        "": "write_snapshot",
        "without is_switch_needed": "refused",
        **{f"SNAPSHOT_FILE={file}": "refused" for file in ("./old.db", "./link.db", "missing/new.db")},
        "prints describe_space_shortage full": "refused",
        "spy_arguments find_old_etcd": "false false write_snapshot",
        "returns find_old_etcd 1 0": "unhealthy",
        "returns find_old_etcd 0 1": "unhealthy",
        "without write_snapshot": "unhealthy",
        "prints list_running_control_planes cp2": "write_snapshot warning",
        "large_and_stacked": "write_snapshot_with_etcdctl",
        "large_and_stacked; without write_snapshot_with_etcdctl": "write_snapshot",
    }
    assert_decisions("do_snapshot", setup, table, control_plane=True)


def test_nothing_is_written_to_the_previous_etcd():
    setup = "OLD_ETCD_URL=https://10.0.0.9:2379; given locate_api_server_file; spy connect_with_credentials"
    table = {"path=range": "connect_with_credentials", "path=put": "failed"}
    assert_decisions("send_old_etcd_request POST /v3/kv/${path} {}", setup, table, control_plane=True)


def test_only_a_stopped_api_server_is_switched_and_it_starts_after_the_commit():
    setup = """
    isolate switch_api_server finish_switch remove_stacked_etcd_manifest; given has_api_server_ended
    spy commit_transaction start_api_server; files etcd.yaml; CONF[STATIC_POD_MANIFEST]=etcd.yaml; spy_programs rm
    """
    table = {
        "": "commit_transaction rm start_api_server",
        "given has_api_server_manifest": "refused",
        "without has_api_server_ended": "refused",
        **each_refuses("require_preflight_pass back_up_files"),
        "rm() { false; }": "commit_transaction unhealthy",
        "without wait_for_api_server": "commit_transaction rm start_api_server unhealthy",
        "without write_state_file": "commit_transaction rm start_api_server unhealthy",
        "without flush_paths": "commit_transaction rm unhealthy",
    }
    assert_decisions("switch_api_server", setup, table, control_plane=True, real_effects=True)


def test_members_must_answer_as_one_cluster():
    setup = """
    MEMBERS=(m1 m2); given etcd_request_all
    answers() { HTTP_STATUS_BY_MEMBER[$1]=${2-} HTTP_BODY_BY_MEMBER[$1]='{"header":{"cluster_id":"'${3-}'"}}'; }
    answers m1 200 77
    """
    table = {
        "answers m2 200 77": "yes",
        "answers m2": "yes",
        "answers m2 200 78": "no",
        "answers m2 503 77": "no",
        "answers m1 200; answers m2 200 77": "no",
        "answers m1; answers m2": "no",
    }
    assert_decisions("ask read_key_from_members key", setup, table, control_plane=True)


def test_lease_from_the_snapshot_does_not_prove_that_a_peer_has_switched():
    setup = r"""
    given etcd_request_all print_api_server_lease_request; real_programs base64 tr grep
    CONTROL_PLANE_ADDRESS[cp2]=10.0.0.2 HTTP_BODY_BY_MEMBER[m1]=body
    lease() { prints list_response_keys "$(printf /masterleases/$1 | base64) $2 leased"$'\n'; }
    """
    table = {"lease 10.0.0.2 51": "yes", "lease 10.0.0.2 50": "no", "lease 10.0.0.22 51": "no"}
    assert_decisions("ask is_announced_in_new_etcd cp2 50", setup, table, control_plane=True)


@NEEDS_ROOT
def test_move_is_refused_for_an_unlisted_api_server_or_a_lower_limit():
    setup = r"""
    given has_api_server_manifest find_old_etcd read_api_server_flag is_stop_ahead; real_programs sort
    CONTROL_PLANE_ADDRESS[cp1]=10.0.0.21; prints list_old_etcd_api_servers $'10.0.0.21\n'
    prints list_old_etcd_flags --max-txn-ops=128
    """
    table = {
        "": "ok",
        r"prints list_old_etcd_api_servers $'10.0.0.2\n'": "refused",
        "prints list_old_etcd_flags --max-txn-ops=129": "refused",
        "prints list_old_etcd_flags --quota-backend-bytes=-1": "refused",
        "prints list_old_etcd_flags --auto-compaction-retention=1h": "refused",
    }
    assert_decisions("check old-etcd etcd-settings", setup, table, control_plane=True)


@NEEDS_ROOT
def test_move_is_refused_if_kubelet_could_start_the_api_server_from_another_file():
    setup = "given read_kubelet_setting is_control_plane is_moving_in; without defines_pod; HOST_STATE_DIR=new"
    table = {
        "": "ok",
        "given defines_pod": "refused refused",
        "stub defines_pod '[[ $2 == etcd ]]'": "refused refused",
        "given defines_pod; without is_moving_in": "warning refused",
        "given defines_pod; HOST_STATE_DIR=state": "warning refused",
        "prints read_kubelet_setting /elsewhere": "refused refused",
        "prints read_kubelet_setting /elsewhere; without is_control_plane has_api_server_ended": "refused refused",
    }
    assert_decisions("check static-pods; require_known_static_pods", setup, table, control_plane=True)


def test_api_server_returns_to_the_previous_etcd_only_if_no_peer_uses_the_new_one():
    setup = """
    isolate cancel_stop {wait_for_etcd,start_api_server}_after_rollback; given is_switch_needed is_api_server_parked
    spy start_api_server; VERB=rollback CONTROL_PLANES=(cp1); files etcd.yaml
    """
    stacked = "CONF[STATIC_POD_MANIFEST]=etcd.yaml; without wait_for_api_server find_old_etcd"
    table = {
        "": "start_api_server",
        **each_refuses("require_target_host require_no_switched_peer"),
        "VERB=uninstall": "ok",
        "without is_switch_needed": "ok",
        "without is_api_server_parked": "ok",
        "without wait_for_api_server": "start_api_server unhealthy",
        f"{stacked}; CONTROL_PLANES=(m1 m2)": "start_api_server",
        f"{stacked}; CONTROL_PLANES=(m2 m1)": "start_api_server unhealthy",
        f"{stacked}; CONTROL_PLANES=(m1 m2); given find_old_etcd": "start_api_server unhealthy",
        f"{stacked}; CONTROL_PLANES=(m1 m2) CONF[STATIC_POD_MANIFEST]=missing": "start_api_server unhealthy",
    }
    assert_decisions("cancel_stop", setup, table, control_plane=True)


def test_uninstall_does_not_restart_the_previous_etcd():
    setup = """
    isolate roll_back_journals keep_stacked_etcd_stopped; given has_switch_journal; without report_rollback_error
    files previous; CONF[STATIC_POD_MANIFEST]=pod ORIGINAL_FILES[pod]=previous UNDO_LINES=('file 0 pod')
    stub restore_original_file 'show ${ORIGINAL_FILES[$1]}'
    """
    table = {
        "VERB=rollback": "previous yes",
        "VERB=uninstall": "absent yes",
        "VERB=uninstall; without save_edited_copy": "no",
        "DAMAGED_JOURNAL=journal": "no",
        "given is_runtime_removed_by_rollback; without shut_down_runtime": "no",
    }
    assert_decisions("ask roll_back_journals journal", setup, table, control_plane=True)


def test_switch_is_needed_only_for_the_first_bundle_of_an_api_server_on_another_etcd():
    setup = """
    CONF[MOVES_IN]=yes HOST_STATE_DIR=new; given has_api_server_manifest; without is_api_server_parked
    stub list_member_client_urls 'echo https://m1:2379'; prints read_api_server_flag https://old:2379
    """
    table = {
        "": "yes",
        "CONF[MOVES_IN]=no": "no",
        "HOST_STATE_DIR=state": "no",
        "prints read_api_server_flag https://m1:2379": "no",
        "prints read_api_server_flag https://m1:23790": "yes",
        "without has_api_server_manifest": "no",
        "without has_api_server_manifest; given is_api_server_parked": "yes",
    }
    assert_decisions("ask is_switch_needed", setup, table, control_plane=True)


def test_last_write_of_the_previous_etcd_is_unknown_without_an_answer():
    setup = r"""
    prints list_configured_etcd_urls url; given query_old_etcd; real_programs grep
    prints list_response_keys $'lease 51 leased\nkey 50 permanent'
    """
    table = {"": "yes key 50", "without query_old_etcd": "no unknown", "given list_response_keys": "yes unknown"}
    call = "ask find_old_etcd true; show $(print_newest_old_key || echo unknown)"
    assert_decisions(call, setup, table, control_plane=True)


@NEEDS_ROOT
def test_api_server_is_not_stopped_if_it_could_not_start_again_or_be_linked():
    setup = """
    isolate check_settings report_stored_config_problems check_kubernetes_certs; STORED_CONFIG=config
    stub get_epoch_seconds 'printf -v $1 100'; given is_switch_needed
    given has_api_server_manifest is_api_server_ready has_cluster_access is_control_plane is_stop_ahead
    stub list_kubernetes_certs 'echo apiserver file'; prints print_kubernetes_cert_expiry 999999999
    """
    table = {
        "": "ok",
        "prints print_kubernetes_cert_expiry 100": "refused",
        "prints print_kubernetes_cert_expiry 101": "warning",
        **{
            f"without {fact}": "refused" for fact in ("has_cluster_access", "load_stored_config", "print_linked_config")
        },
    }
    assert_decisions("check settings kubernetes-certs", setup, table, control_plane=True)


def test_rollback_needs_no_consent_only_if_nothing_but_the_stop_has_happened():
    others = (
        "ROLLBACK_TARGET=create",
        "without is_switch_needed",
        "without is_api_server_parked",
        "prints list_undoable_journals journal",
    )
    table = {"": "yes"} | dict.fromkeys(others, "no")
    assert_decisions("ask has_only_stopped", "given is_switch_needed is_api_server_parked", table, control_plane=True)


def test_without_a_client_key_a_running_peer_must_be_listed_in_the_previous_etcd():
    setup = """
    prints list_running_control_planes cp2; CONTROL_PLANE_ADDRESS[cp2]=10.0.0.2
    without has_bundle_keys is_switch_needed; given find_old_etcd; real_programs grep
    """
    table = {"prints list_old_etcd_api_servers 10.0.0.2": "ok", "prints list_old_etcd_api_servers 10.0.0.22": "refused"}
    assert_decisions("require_no_switched_peer", setup, table, control_plane=True)


def test_peer_that_the_members_do_not_list_yet_may_still_use_them():
    setup = """
    prints list_running_control_planes cp2; CONTROL_PLANE_ADDRESS[cp2]=10.0.0.2
    given has_bundle_keys is_switch_needed find_old_etcd print_old_revision list_old_etcd_api_servers
    given has_api_server_announcements; without is_announced_in_new_etcd; real_programs grep
    stub retry '"${@:3}" || { (($1 > 0)) && "${@:3}"; }'; HTTP_STATUS_BY_MEMBER=([m1]=200)
    """
    table = {
        "": "refused",
        "only_for true find_old_etcd; HTTP_STATUS_BY_MEMBER[m1]=": "refused",
        "prints list_old_etcd_api_servers 10.0.0.2": "ok",
        "returns is_announced_in_old_etcd 1 0": "ok",
        "prints list_old_etcd_api_servers 10.0.0.2; given is_announced_in_new_etcd": "refused",
        "without has_api_server_announcements": "warning",
        "only_for true find_old_etcd": "warning",
        "only_for true find_old_etcd; returns is_announced_in_new_etcd 1 0": "refused",
        # A switched host can ask the previous etcd only after its files have been rolled back.
        "without is_switch_needed": "ok",
        "without is_switch_needed; returns is_announced_in_new_etcd 1 0": "refused",
        "without is_switch_needed; require_no_switched_peer; given is_switch_needed": "refused",
        "without is_switch_needed; require_no_switched_peer; given is_switch_needed; without find_old_etcd": "warning",
    }
    assert_decisions("require_no_switched_peer", setup, table, control_plane=True)


def test_kubernetes_is_not_connected_to_restored_members_whose_revisions_differ():
    setup = """
    given etcd_request_all; without is_stop_ahead; CONF[OPERATION]=restore MEMBERS=(m1 m2)
    status() {
      printf -v "HTTP_BODY_BY_MEMBER[$1]" '{"header":{"cluster_id":"77","revision":"%s"},"raftAppliedIndex":"9"}' $2
    }
    status m1 5000; status m2 5000
    """
    table = {
        "": "ok",
        "status m2 2000005000": "refused",
        "HTTP_BODY_BY_MEMBER[m2]=": "warning",
        "status m2 2000005000; given is_stop_ahead": "ok",
        "status m2 2000005000; CONF[OPERATION]=renew": "ok",
    }
    for task in ("install", "switch"):
        call = f"check $(compgen -W '${{CHECKS[{task}]}}' revisions)"
        assert_decisions(call, setup, table, control_plane=True)


def test_switch_is_unfinished_until_its_marker_is_written():
    table = {"": "no", "HOST_STATE_DIR=unmarked": "yes", "HOST_STATE_DIR=unmarked; without is_switched": "no"}
    setup = "given is_switched; files state/${SWITCH_FINISHED_FILE}"
    assert_decisions("ask is_switch_unfinished", setup, table, control_plane=True)


def test_announcement_of_a_peer_counts_on_any_member():
    setup = """
    given etcd_request_all print_api_server_lease_request; stub list_announced_addresses 'echo $1'; real_programs grep
    CONTROL_PLANE_ADDRESS[cp2]=10.0.0.22
    """
    table = {
        "HTTP_BODY_BY_MEMBER=([m1]=10.0.0.22 [m2]='')": "yes",
        "HTTP_BODY_BY_MEMBER=([m1]='' [m2]=10.0.0.22)": "yes",
        "HTTP_BODY_BY_MEMBER=([m1]='' [m2]=10.0.0.2)": "no",
    }
    assert_decisions("ask is_announced_in_new_etcd cp2", setup, table, control_plane=True)


def test_every_process_of_the_api_server_gets_the_signal():
    setup = "prints list_host_processes '7 8'; given log_effect; kill() { show $3; }"
    table = {"": "7 8"}
    assert_decisions("signal_host_processes KILL kube-apiserver", setup, table, control_plane=True, real_effects=True)


@NEEDS_ROOT
def test_certificates_of_kubernetes_get_the_same_warning_and_metric_as_those_of_etcd():
    setup = """
    isolate check_kubernetes_certs; VERB=health; given is_control_plane; prints iso_time date
    stub get_epoch_seconds 'printf -v $1 0'; stub list_kubernetes_certs 'echo ${certificate} file'
    certificate=admin.conf METRIC_VALUES[certificate_not_after_seconds]=31536000
    stub print_kubernetes_cert_expiry 'echo $((days * 86400 + 1))'
    """
    call = "check kubernetes-certs; show $((METRIC_VALUES[certificate_not_after_seconds] / 86400))"
    table = {"days=400": "365", "days=30": "30", "days=29": "warning 29", "days=5 certificate=ca": "warning 5"}
    assert_decisions(call, setup, table, control_plane=True)
