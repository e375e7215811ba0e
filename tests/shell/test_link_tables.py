"""Decision tables for `link`, which must never cut a working API server off from etcd."""

from functools import partial

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions, each_refuses

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_working_api_server_is_linked_only_to_reachable_members_after_a_complete_install():
    setup = """
    isolate do_link require_{complete_install,usable_members} link_files journal_link replace_{api_server,idle}_manifest
    given is_same_host_installed is_same_setting_installed is_control_plane is_api_server_ready has_cluster_access
    given check_static_pods check_proxy; without find_pending_rollback; prints list_generations journal
    VERB=link MEMBERS=(m1 m2); spy replace_site_file replace_manifest link_running_api_server link_stored_config
    stub finish_step 'show $1'; given passes_probes; real_programs sed
    """
    rest = "link_running_api_server link_stored_config linked"
    refuses_urls = "stub require_current_members '[[ -z $1 ]] || refuse stub'"
    sources = ("list_configured_etcd_urls", "list_config_endpoints")
    failing_with_link = "without is_api_server_ready; given has_link_flags; spy remove_outdated_api_server_pod"
    table = {
        "": f"replace_manifest {rest}",
        "without is_same_host_installed": "refused",
        "without is_same_setting_installed": f"warning replace_manifest {rest}",
        **{f"given {fact}": "refused" for fact in ("has_interrupted_transaction", "find_pending_rollback")},
        "given is_switch_unfinished": "refused",
        "without is_control_plane": "unconfirmed",
        "MEMBER_ERRORS=([m1]=timeout)": f"replace_manifest {rest}",
        "MEMBER_ERRORS=([m1]=timeout [m2]=timeout)": "refused",
        "MEMBER_ERRORS=([m1]=timeout [m2]=timeout); without is_api_server_ready": f"replace_site_file {rest}",
        "MEMBER_ERRORS=([m1]=timeout [m2]=timeout); given is_link_in_effect has_link_flags": rest,
        failing_with_link: rest,
        f"{failing_with_link}; given has_ignored_manifest_edit": f"remove_outdated_api_server_pod {rest}",
        "stub check_proxy 'fail_check problem'": "refused",
        "given is_api_server_parked": "replace_site_file parked",
        "without write_private_file": "refused",
        "refusing write_record": "refused",
        "without passes_probes": f"warning replace_site_file {rest}",
        **each_refuses("require_current_members"),
        **{f"{refuses_urls}; prints {source} url": "refused" for source in sources},
        f"{refuses_urls}; prints list_config_endpoints url; without load_stored_config": f"replace_manifest {rest}",
    }
    assert_control_plane("do_link", setup, table)


def test_link_restarts_an_api_server_that_has_not_loaded_the_ca_and_waits_for_the_new_one():
    setup = """
    isolate link_running_api_server is_linked_api_server_ready; given is_api_server_ready has_outdated_ca
    spy prepare_api_server_restart journal_link end_closed_api_server; spy_arguments signal_host_processes
    """
    restart = "prepare_api_server_restart journal_link TERM kube-apiserver end_closed_api_server"
    table = {
        "": restart,
        "without has_outdated_ca": "ok",
        **each_refuses("require_running_kubelet prepare_api_server_restart"),
        "without wait_for_api_server_to_close": restart.removesuffix(" end_closed_api_server"),
        "prints get_api_server_pid $$": f"{restart} unhealthy",
        "without is_api_server_ready": f"{restart} unhealthy",
        "given has_unlinked_process": "unhealthy",
        "returns has_unlinked_process 0 1": "ok",
    }
    assert_control_plane("link_running_api_server", setup, table)


def test_interrupted_run_ends_the_api_server_only_if_that_has_closed_its_port():
    setup = """
    prints print_api_server_port 6443; given read_sockets cache_api_server_flags; without has_process_ended
    spy_arguments signal_host_processes; SOCKETS=('* 10250 5'); without has_api_server_closed
    stub retry '[[ $1 == 0 || $3 != has_stopped_listening ]] || SOCKETS=(other); "${@:3}"'
    """
    table = {
        "": "KILL kube-apiserver 7",
        "SOCKETS+=('* 6443 8')": "KILL kube-apiserver 7",
        "SOCKETS+=('* 6443 7')": "ok",
        "SOCKETS+=('* 6443 7'); HAS_SIGNALED_API_SERVER=yes": "KILL kube-apiserver 7",
        "SOCKETS=()": "ok",
        "given has_process_ended": "ok",
    }
    assert_control_plane('wait_for_api_server_to_close 7 || "${EXIT_HANDLERS[-1]}"', setup, table)


def test_ca_is_outdated_if_its_file_is_newer_than_the_process():
    setup = """
    prints get_api_server_pid $$; given is_api_server_parked has_link_flags print_api_server_manifest_path
    without has_unlinked_process; stat() { echo $((EPOCHSECONDS + offset)); }; offset=5; CA_FILE=ca.crt
    echo '-----BEGIN ' > ca.crt; echo '-----BEGIN -----BEGIN ' > both.crt
    """
    table = {
        "": "yes yes no",
        "offset=-600": "no no yes",
        "given get_api_server_pid": "no no yes",
        "prints get_api_server_pid 0": "no no yes",
        "stat() { echo unknown; }": "no no yes",
        "CA_FILE=missing.crt": "no no yes",
        "CA_FILE=both.crt": "yes no no",
        "offset=-600; without has_link_flags": "no no no",
        "offset=-600; given has_unlinked_process": "no no no",
    }
    call = "ask has_outdated_ca; ask is_api_server_restart_needed; ask is_link_in_effect"
    assert_control_plane(call, setup, table)


def test_rollback_makes_the_api_server_use_the_previous_members():
    setup = """
    isolate roll_back_link_files has_link_marker finish_link_rollback; given is_control_plane
    spy restore_site_link link_files link_running_api_server link_stored_config report_rollback_error
    files linked/${LINK_MARKER}; MEMBERS=(m1) dir=linked
    """
    relink = "link_files link_running_api_server link_stored_config"
    table = {
        "": relink,
        "without installed_conf_value": "restore_site_link",
        "dir=other": "ok",
        "dir='other linked'": relink,
        "without is_control_plane": "ok",
        "given is_api_server_parked": "link_files",
        "MEMBER_ERRORS=([m1]=timeout)": "link_files warning",
        "without link_files": "report_rollback_error link_running_api_server link_stored_config",
        "without link_running_api_server": "link_files error",
    }
    call = "roll_back_link_files ${dir}; finish_link_rollback; show ${ROLLBACK_HEALTH_ERROR:+error}"
    assert_control_plane(call, setup, table)


def test_restored_ca_file_counts_as_new_if_the_api_server_may_have_loaded_the_other_one():
    setup = """
    given load_rollback_state keep_edits_since_switch roll_back_link_files reload_systemd remove_unpacked_binaries
    given is_allowed_site_file has_outdated_ca; without is_runtime_removed_by_rollback has_api_server_ended
    real_programs touch stat; files linked/${LINK_MARKER} old.crt; stub restore_original_file 'touch -d 2001-01-01 $1'
    CA_FILE=ca.crt UNDO_LINES=('file 1 ca.crt') ORIGINAL_FILES[ca.crt]=old.crt dir=other
    """
    table = {
        "": "no",
        "dir=linked": "yes",
        "without has_outdated_ca": "yes",
        "without has_outdated_ca; given has_api_server_ended": "no",
        "dir=linked ORIGINAL_FILES=()": "no",
    }
    call = "roll_back_journals ${dir}; ask was_modified_within ca.crt 60"
    assert_control_plane(call, setup, table, real_effects=True)


def test_link_of_the_site_is_restored_from_its_oldest_copy_and_only_with_the_first_bundle():
    setup = """
    files {new,old}/${UNLINKED_FLAGS} none/; real_programs cat; ORIGINAL_FILES[${PWD}/state/bundle/bundle.conf]=absent
    dirs='new old none'
    """
    table = {
        "": "old/unlinked-flags",
        "dirs=none": "ok",
        "ORIGINAL_FILES=()": "ok",
        "given has_switch_journal": "ok",
    }
    assert_control_plane("show $(print_site_link ${UNLINKED_FLAGS} ${dirs} || true)", setup, table)


def test_config_map_of_the_site_is_restored_only_if_nobody_else_has_edited_it():
    setup = """
    given has_cluster_access load_stored_config; stub print_linked_config 'read -r _ rest; echo ${rest}'
    STORED_CONFIG='linked settings'
    """
    table = {
        "": "replace_stored_config yes",
        "STORED_CONFIG='site settings'": "yes",
        "STORED_CONFIG='linked edited'": "no",
        "without load_stored_config": "no",
    }
    assert_control_plane("ask restore_site_config 'site settings'", setup, table)


def test_link_fails_if_kubeadm_would_still_use_the_previous_members():
    setup = """
    isolate link_stored_config try_linking_stored_config; given has_cluster_access; STORED_CONFIG=config VERB=link
    """
    steps = ("has_cluster_access", "load_stored_config", "print_linked_config", "replace_stored_config")
    table = {
        "": "ok",
        **each_refuses("require_current_members"),
        **{f"without {step}": "unhealthy" for step in steps},
        "without replace_stored_config; given is_config_linked": "ok",
        "without replace_stored_config; STORED_CONFIG=''": "ok",
    }
    assert_control_plane("link_stored_config", setup, table)


def test_endpoints_move_only_toward_the_live_member_list():
    setup = r"""
    given etcd_request_all is_api_server_ready list_addresses_before_removal; real_programs tr sort
    members m1 m2; HTTP_STATUS_BY_MEMBER=([m1]=200 [m2]='')
    live() { lists "$@"; HTTP_BODY_BY_MEMBER=([m1]=${MEMBER_LIST//'"x"'/'"https://name:2379"'}); }
    current() { urls=$(printf 'https://10.0.0.%s:2379\n' "$@"); }
    MEMBER_LIST=''
    """
    only_last_answers = "HTTP_STATUS_BY_MEMBER=([m1]='' [m2]=200) HTTP_BODY_BY_MEMBER[m2]=${HTTP_BODY_BY_MEMBER[m1]}"
    table = {
        "live m1 m2; current 1": "ok",
        "live m1 m2+unstarted; current 1": "ok",
        "live m1 m2; current 1 2 3": "ok",
        "live m1; current 1": "refused",
        "live m1; current 1 2 3": "ok",
        "live m1 m2 m3; current 1": "ok",
        "live m1 m2 m3; current 1 2 3": "refused",
        "live m1 m2 m3+unstarted; current 1 2 3": "ok",
        "live m1 m2 m3; current 1 2 3; prints list_addresses_before_removal 10.0.0.3": "ok",
        "live m1 m2 m3; current 1 2 3; prints list_addresses_before_removal 10.0.0.33": "refused",
        "live m1 m2; current 1; HTTP_STATUS_BY_MEMBER[m1]=503": "refused",
        f"live m1 m2; current 1; {only_last_answers}": "ok",
        "live m3; current 1 3; members m1 m2": "refused",
        "live m1; current 1; HTTP_STATUS_BY_MEMBER[m2]=200": "ok",
        "live m1 m2; current 1 2 3; HTTP_BODY_BY_MEMBER[m1]={}": "refused",
        "live m1 m2; current 1; HTTP_BODY_BY_MEMBER[m1]={}": "refused",
        "live m1 m2; current 1 2; HTTP_STATUS_BY_MEMBER[m1]=503": "ok",
        "live m1 m2; current 1; HTTP_STATUS_BY_MEMBER[m1]=503; without is_api_server_ready": "ok",
    }
    assert_control_plane('require_current_members "${urls}"', setup, table)


def test_no_proxy_is_read_as_go_reads_it():
    exceptions = {
        "10.0.0.41": {"yes": "* 10.0.0.41 a,10.0.0.41:2379 10.0.0.40/31 0.0.0.0/0", "no": "10.0.0.4 10.0.0.41:80"},
        "10.0.0.42": {"no": "10.0.0.40/31 10.0.0.* ::/0 10.0.0.42/33 10.0.0.42/x .42"},
        "fd00::a": {"yes": "FD00:0::A [fd00::a]:2379 fd00::/8 fd00::8/126", "no": "fd00::a0 fd00::/125 0.0.0.0/0"},
    }
    table = {
        f"set -- {address} '{entry}'": answer
        for address, answers in exceptions.items()
        for answer, entries in answers.items()
        for entry in entries.split()
    }
    assert_control_plane('ask is_proxy_exception "$@"', "real_programs awk", table)


@NEEDS_ROOT
def test_proxy_stops_a_change_only_if_it_would_end_the_api_server():
    setup = r"""
    load_members 'm1=10.0.0.1 m2=10.0.0.2'; real_programs awk tr sort
    given get_payload_path print_api_server_manifest_path
    without can_reach_through_proxy is_switch_needed; prints list_configured_etcd_urls https://10.0.0.9:2379
    environment() { prints list_api_server_environment "$(printf '%s\n' "$@")"$'\n'; }
    environment https_proxy=proxy
    """
    table = {
        "": "refused",
        "environment http_proxy=proxy": "ok",
        "given can_reach_through_proxy": "ok",
        "environment HTTPS_PROXY=proxy no_proxy=10.0.0.0/8": "ok",
        "environment HTTPS_PROXY=proxy no_proxy=10.0.0.0/8 NO_PROXY=localhost": "refused",
        "environment https_proxy=proxy NO_PROXY=10.0.0.1": "warning",
        "environment https_proxy=proxy NO_PROXY=10.0.0.1; given is_switch_needed": "refused",
        "stub list_configured_etcd_urls list_member_client_urls": "warning",
        "VERB=health": "warning",
    }
    assert_control_plane("check proxy", setup, table)


def test_nothing_but_the_etcd_section_names_the_members_in_a_linked_configuration():
    setup = r"""
    load_members m1=10.0.0.1; real_programs awk sed sort cat
    with() { config=$(printf '%s\n' 'kind: ClusterConfiguration' "$(print_etcd_section)" "$@"); }
    """
    server = "'apiServer:' '  extraArgs:'"
    table = {
        "with": "yes yes",
        "with '    httpEndpoints:' '    - https://10.0.0.1:2379'": "yes yes",
        "with '    httpEndpoints:' '    - https://10.0.0.2:2379'": "no yes",
        "with; config=${config/endpoints/httpEndpoints}": "no yes",
        f"with {server} '    etcd-servers: url' '    v: kept'": "no yes kept",
        f"with {server} '  - name: etcd-cafile' '    value: url' '  - name: v' '    value: kept'": "no yes kept",
        f"with {server} '    etcd-servers-overrides: kept'": "yes yes kept",
        "with 'apiServer:' '  extraVolumes:' '  - name: etcd-cafile' '    hostPath: kept'": "yes yes kept",
    }
    call = """
    ask is_config_linked <<< "${config}"; config=$(print_linked_config <<< "${config}")
    ask is_config_linked <<< "${config}"; [[ ${config} != *url* ]]; [[ ${config} != *kept* ]] || show kept
    """
    assert_control_plane(call, setup, table)


def test_only_the_link_verb_marks_the_newest_change_for_a_rollback_of_the_link():
    setup = "prints list_generations newest; spy_arguments write_record; VERB=link"
    table = {"": "newest/linked", "VERB=rollback": "ok", "given list_generations": "ok"}
    assert_control_plane("journal_link", setup, table)


def test_flags_are_read_again_after_the_manifest_has_changed():
    setup = """
    files manifest; CACHED_API_SERVER_FLAGS=--cached CACHED_API_SERVER_MANIFEST=$'manifest\\n'
    prints list_api_server_arguments $'1\\t--read\\n'; real_programs awk
    """
    table = {"": "--cached", "CACHED_API_SERVER_MANIFEST=older": "--read", "CACHED_API_SERVER_FLAGS=''": "--read"}
    assert_control_plane("show $(list_api_server_flags manifest)", setup, table)


def test_file_that_was_edited_since_it_was_read_is_not_replaced():
    setup = """
    real_programs readlink cp cat mv rm; given require_site_file flush_paths; stub sha256 'cat "$1"'
    replace() { echo linked > new; overwrite_site_file site new; }; echo original > site
    """
    table = {
        "note_site_file site; echo edited > site; (replace) || show $?": "11 edited",
        "note_site_file site; replace; replace": "linked",
    }
    assert_decisions("show $(< site)", setup, table, control_plane=True, real_effects=True)
