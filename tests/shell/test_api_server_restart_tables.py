"""Decision tables for the restart of an API server, and for the restarts of kubelet that shorten it."""

from __future__ import annotations

from functools import partial

from tests.support.shell.decision_tables import assert_decisions

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_previous_api_server_is_replaced_after_it_has_closed_its_port_and_killed_after_its_drain():
    setup = """
    given is_api_server_port_closed cache_api_server_flags can_restart_kubelet wait_for_component
    name=kube-apiserver pids=7
    stub list_host_processes 'echo ${pids}'; stub signal_host_processes 'show $1 $3; pids=8'
    spy_arguments control_unit; sleep() { show sleep $1; }; stub retry '"${@:3}"'
    """
    prepared = "HAS_RESTARTED_KUBELET=yes"
    table = {
        "": "sleep 2 KILL 7 yes",
        prepared: "kubelet.service restart sleep 2 KILL 7 yes",
        f"{prepared}; without control_unit": "warning sleep 2 KILL 7 yes",
        f"{prepared}; without is_api_server_port_closed": "no",
        f"{prepared} pids=8; without is_api_server_port_closed": "kubelet.service restart yes",
        f"{prepared} name=kube-scheduler": "no",
    }
    assert_control_plane("ask wait_for_new_pod ${name} 7 60", setup, table)


def test_signal_for_one_process_spares_its_successor():
    setup = "prints list_host_processes '7 77'; given log_effect require_effect; kill() { show $3; }"
    table = {"pid=7": "7", "pid=": "7 77", "pid=8": "ok"}
    assert_control_plane("signal_host_processes KILL kube-apiserver ${pid}", setup, table, real_effects=True)


def test_kubelet_of_the_only_control_plane_must_come_back_before_the_api_server_stops():
    setup = """
    VERB=link CONTROL_PLANES=(cp0); given can_restart_kubelet print_kubelet_start_mark wait_for_kubelet_return
    spy control_unit; sleep() { show "slept-$1"; }; prints print_kubelet_service_pid 7
    """
    table = {
        "": "control_unit slept-5 yes",
        "VERB=apply-config": "control_unit slept-5 yes",
        "sleep() { prints print_kubelet_service_pid 8; }": "control_unit unhealthy",
        "prints print_kubelet_service_pid 0": "control_unit slept-5 unhealthy",
        "VERB=rollback": "no",
        "CONTROL_PLANES=(cp0 cp1)": "no",
        "without can_restart_kubelet": "no",
        "without control_unit": "unhealthy",
        "without wait_for_kubelet_return": "control_unit unhealthy",
    }
    assert_control_plane("prepare_api_server_restart; show ${HAS_RESTARTED_KUBELET}", setup, table)


def test_manifest_of_a_running_api_server_stays_if_kubelet_does_not_come_back():
    setup = """
    isolate replace_manifest; given is_kubelet_running; prints print_component_pid 7; files new; real_programs sha256sum
    spy write_record overwrite_site_file; refusing prepare_api_server_restart; name=kube-apiserver
    """
    written = "write_record overwrite_site_file"
    table = {"": "refused", "name=kube-scheduler": written, "given print_component_pid": written}
    assert_control_plane("replace_manifest ${name} new", setup, table)


def test_kubelet_is_restarted_only_if_the_same_one_would_start_again():
    setup = """
    prints print_kubelet_service_pid $$; CONF[KUBELET_BINARY]=${BASH}; stub get_epoch_seconds 'printf -v $1 1000'
    prints print_kubernetes_cert_expiry 4600; given is_kubelet_healthy keeps_node_name
    without has_changed_kubelet_files has_lost_kubelet_argument is_swap_active is_swap_tolerated
    """
    table = {
        "": "yes",
        "prints print_kubelet_service_pid 0": "no",
        "given print_kubelet_service_pid": "no",
        "CONF[KUBELET_BINARY]=/dev/null": "no",
        "prints print_kubernetes_cert_expiry 4599": "no",
        "given print_kubernetes_cert_expiry": "no",
        "given has_changed_kubelet_files": "no",
        "given has_lost_kubelet_argument": "no",
        "without keeps_node_name": "no",
        "given is_swap_active": "no",
        "given is_swap_active is_swap_tolerated": "yes",
        "without is_kubelet_healthy": "no",
    }
    assert_control_plane("ask can_restart_kubelet", setup, table)


def test_change_of_any_file_that_kubelet_starts_with_is_noticed():
    setup = """
    files config.yaml conf.d/a.conf unit drop-in env; real_programs sed; prints print_process_start_time 100
    prints list_process_flags "--config=${PWD}/config.yaml"$'\\n'"--config-dir=${PWD}/conf.d"$'\\n'
    systemctl() { printf '%s\\n' "${PWD}"/{env,absent}' (ignore_errors=yes)' "${PWD}/unit ${PWD}/drop-in"; }
    stat() { [[ -e $5 ]] && if [[ $5 == "${PWD}/${changed-}" ]]; then echo 101; else echo 100; fi; }
    """
    table = {
        "": "no",
        **{f"changed={name}": "yes" for name in ("config.yaml", "conf.d", "conf.d/a.conf", "unit", "drop-in", "env")},
        "prints list_process_flags --config=deleted": "yes",
        "prints list_process_flags --kubeconfig=${PWD}/config.yaml; changed=config.yaml": "yes",
        "given print_process_start_time": "yes",
    }
    assert_control_plane("ask has_changed_kubelet_files 7", setup, table)


def test_argument_whose_source_was_deleted_is_noticed():
    """This shell stands in for kubelet, and its first argument for a flag."""
    setup = """
    real_programs sed; mapfile -t -d '' argv < /proc/$$/cmdline; rest=${argv[*]:2}
    echo "ARGS=${argv[1]}" > env; echo "# ARGS=${argv[1]}" > comment; unit='' file=absent
    systemctl() { if [[ $* == *EnvironmentFiles* ]]; then echo "${PWD}/${file}"; else echo "${unit} ${rest}"; fi; }
    """
    table = {
        "": "yes",
        "unit=${argv[1]}": "no",
        "file=env": "no",
        "file=comment": "yes",
        "file=env; systemctl() { false; }": "yes",
    }
    assert_control_plane("ask has_lost_kubelet_argument $$", setup, table)


def test_kubelet_keeps_its_node_only_if_its_name_is_that_of_its_certificate():
    setup = """
    real_programs openssl; prints host_name CP1; given list_process_flags
    key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /dev/null'
    prints print_kubeconfig_cert "$(openssl req -x509 ${key} -subj /O=system:nodes/CN=system:node:cp1 2> /dev/null)"
    """
    table = {
        "": "yes",
        "prints host_name cp": "no",
        "prints host_name cp1-new": "no",
        "prints host_name new; prints list_process_flags $'--hostname-override=cp1\\n'": "yes",
        "without print_kubeconfig_cert": "no",
    }
    assert_control_plane("ask keeps_node_name 7", setup, table)


def test_component_is_not_stopped_while_kubelet_keeps_failing():
    table = {"": "ok", "without is_kubelet_running": "refused", "returns is_kubelet_running 0 1": "refused"}
    assert_control_plane("require_running_kubelet kube-apiserver", "given is_kubelet_running", table)


def test_back_off_is_skipped_once_for_each_trial_restart():
    setup = "given can_restart_kubelet; HAS_RESTARTED_KUBELET=yes"
    assert_control_plane("skip_pod_back_off; skip_pod_back_off", setup, {"": "control_unit"})


def test_kubelet_is_not_restarted_again_after_its_files_have_changed():
    table = {"": "control_unit", "without can_restart_kubelet": "ok", "HAS_RESTARTED_KUBELET=no": "ok"}
    assert_control_plane("skip_pod_back_off", "given can_restart_kubelet; HAS_RESTARTED_KUBELET=yes", table)
