"""Decision tables for the restart of an API server, and for the restarts of kubelet that shorten it."""

from __future__ import annotations

from functools import partial

from tests.support.shell.decision_tables import assert_decisions

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_previous_api_server_is_replaced_after_it_has_closed_its_port_and_killed_after_its_drain():
    setup = """
    given is_api_server_port_closed cache_api_server_flags wait_for_component; name=kube-apiserver pids=7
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
    VERB=link CONTROL_PLANES=(cp0); given can_restart_kubelet is_kubelet_healthy; spy control_unit
    main_pid=7; stub print_kubelet_service_pid 'echo ${main_pid}'
    """
    table = {
        "": "control_unit yes",
        "VERB=apply-config": "control_unit yes",
        "VERB=rollback": "no",
        "CONTROL_PLANES=(cp0 cp1)": "no",
        "without can_restart_kubelet": "no",
        "without control_unit": "unhealthy",
        "without is_kubelet_healthy": "control_unit unhealthy",
        "sleep() { main_pid=8; }": "control_unit unhealthy",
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
    prints print_kubernetes_cert_expiry 4600; given is_kubelet_healthy
    without has_changed_kubelet_files is_swap_active is_swap_tolerated
    """
    table = {
        "": "yes",
        "prints print_kubelet_service_pid 0": "no",
        "given print_kubelet_service_pid": "no",
        "CONF[KUBELET_BINARY]=/dev/null": "no",
        "prints print_kubernetes_cert_expiry 4599": "no",
        "given print_kubernetes_cert_expiry": "no",
        "given has_changed_kubelet_files": "no",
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
        "given print_process_start_time": "yes",
    }
    assert_control_plane("ask has_changed_kubelet_files 7", setup, table)
