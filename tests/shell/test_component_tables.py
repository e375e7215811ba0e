"""Decision tables for the evidence that a control plane works: probes, leases, clients, peers and cluster IDs."""

import json
from functools import partial

import yaml

from tests.support.shell.decision_tables import assert_decisions

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_probes_are_sent_as_the_manifest_describes_them():
    def describe(**probes):
        ports = [{"containerPort": 6443, "name": "probe-port"}]
        manifest = yaml.safe_dump({"spec": {"containers": [{"name": "pod", "ports": ports, **probes}]}})
        return f"prints print_block_manifest $'{json.dumps(manifest)[1:-1]}'"

    setup = r"""
    real_programs awk; stub is_port_open 'show tcp $@; ((${status} == 200))'; status=200
    answer() {
      local IFS=$'\r\n'; read -r -d '' -a lines || true
      show "$@" "${lines[@]}"; echo "HTTP/1.0 ${status}"
    }
    stub connect_anonymously 'answer https $@'; stub connect_without_tls 'answer http $@'
    """
    https = {"httpGet": {"scheme": "HTTPS", "host": "127.0.0.1", "port": "probe-port", "path": "/livez"}}
    headers = [{"name": "Authorization", "value": "Bearer x"}, {"name": "Host", "value": "api"}]
    kubeadm = describe(livenessProbe=https, startupProbe=json.loads(json.dumps(https)))
    sent = "https 127.0.0.1 6443 GET /livez HTTP/1.0 Host: 127.0.0.1:6443"
    tcp = describe(livenessProbe={"tcpSocket": {"port": 1}}, readinessProbe={"tcpSocket": {"host": "::1", "port": 2}})
    table = {
        kubeadm: f"{sent} yes",
        f"{kubeadm}; status=302": f"{sent} yes",
        **{f"{kubeadm}; status={status}": f"{sent} no" for status in (401, 403, 500, "")},
        describe(readinessProbe={"httpGet": {"port": 80, "httpHeaders": headers}}): (
            "http 10.0.0.1 80 GET / HTTP/1.0 Authorization: Bearer x Host: api yes"
        ),
        tcp: "tcp 10.0.0.1 1 tcp ::1 2 yes",
        f"{tcp}; status=0": "tcp 10.0.0.1 1 no",
        describe(livenessProbe={"tcpSocket": {"port": "unnamed"}}): "no",
        describe(livenessProbe={"exec": {"command": ["check"]}}): "yes",
    }
    assert_control_plane("ask passes_probes pod", setup, table)


def test_refusal_of_every_credential_is_no_proof_of_readiness():
    setup = "stub api_server_request 'HTTP_STATUS=${status}'; without passes_probes"
    table = {
        "status=200": "yes",
        "status=401": "no",
        "status=403": "no",
        "status=401; given passes_probes": "yes",
        "status=500; given passes_probes": "no",
        "without api_server_request; given passes_probes": "no",
    }
    assert_control_plane("ask is_api_server_ready", setup, table)


def test_component_works_only_if_it_runs_passes_its_probes_and_follows_a_lease_that_is_renewed():
    setup = """
    prints print_component_pid 7; given passes_probes has_command; without is_api_server_ready; real_programs date
    stub list_component_flags 'printf "%s\\n" --kubeconfig=/file ${flag-}'; stub print_host_path 'echo $2'
    stub read_lease 'printf -v $1 "%(%FT%T.000000Z)T 15" $((2000000000 - age)); age=$((age - renewal))'
    age=1 renewal=0 name=kube-scheduler; stub get_epoch_seconds 'printf -v $1 2000000000'; export TZ=UTC0
    """
    table = {
        "": "yes",
        "given print_component_pid": "no process",
        "without passes_probes": "no probe",
        "without read_lease": "no access",
        "without read_lease has_command": "yes",
        "age=16": "no work",
        "age=600 renewal=2": "yes",
        "age=16 flag=--leader-elect=false": "yes",
        "age=16 flag=--config=/scheduler.yaml": "yes",
        "stub read_lease 'printf -v $1 \"\"'": "no work",
        "name=kube-apiserver": "no work",
        "name=kube-apiserver; given is_api_server_ready; without read_lease": "yes",
    }
    call = "if is_component_working ${name}; then show yes; else show no ${COMPONENT_FAULT_KIND}; fi"
    assert_control_plane(call, setup, table)


def test_new_pod_works_only_if_the_previous_process_has_ended_and_the_new_one_lasts():
    setup = """
    given is_component_working; without has_crashed_twice_since is_component_up is_admin_locked_out
    prints print_component_pid 8; prints list_host_processes 8; files state/pending-kube-scheduler; name=kube-scheduler
    stub retry 'RETRY_ELAPSED_SECONDS=${elapsed-0}; "${@:3}" || { show $?; return 1; }'; given cache_api_server_flags
    """
    failing = "without is_component_working"
    table = {
        "": "yes",
        "prints list_host_processes 7": "1 no",
        "prints list_host_processes 77; prints print_component_pid 77": "yes",
        failing: "1 no",
        "prints list_host_processes 9": "1 no",
        "prints list_host_processes 9; name=kube-apiserver": "yes",
        f"{failing}; given has_crashed_twice_since": "2 no",
        f"{failing}; COMPONENT_FAULT_KIND=probe HTTP_STATUS=401": "2 no",
        f"{failing}; COMPONENT_FAULT_KIND=probe HTTP_STATUS=403": "1 no",
        f"{failing}; given is_component_up; elapsed=59": "1 no",
        f"{failing}; given is_component_up; elapsed=60": "2 no",
        f"{failing}; elapsed=300": "1 no",
        "given is_admin_locked_out": "yes",
        "given is_admin_locked_out; name=kube-apiserver": "1 no",
        "given is_admin_locked_out; name=kube-apiserver WAS_ADMIN_LOCKED_OUT=yes": "yes",
    }
    assert_control_plane("ask wait_for_new_pod ${name} 7 60", setup, table)


def test_another_control_plane_does_not_hide_that_the_administrator_is_locked_out():
    setup = """
    given has_cluster_access; without explain_refused_certificate; files kubectl.out; PRIVATE_TMP_DIR=. error=''
    stub run_kubectl 'HEALTH_REASON=${error}; [[ -z ${error} || $1 == ${ADMIN_KUBECONFIG} ]]'; STORED_CONFIG=compared
    """
    table = {
        "": "no compared",
        "error='Error from server (Forbidden)'": "yes compared",
        "error='You must be logged in to the server (Unauthorized)'": "yes compared",
        "error='x509: certificate is not valid for 10.0.0.1'": "no compared",
        "given explain_refused_certificate": "yes compared",
        "error=Forbidden; without has_cluster_access": "no compared",
    }
    assert_control_plane("ask is_admin_locked_out; show ${STORED_CONFIG}", setup, table)


def test_faulty_component_fails_the_health_check_unless_a_restart_explains_it():
    setup = """
    given has_api_server_manifest has_command describe_component_failure; prints list_components kube-scheduler
    without is_component_working has_had_time_to_start find_component_exit_cause; given print_kubeconfig_endpoint
    METRIC_VALUES[api_server_ready]=1 CURRENT_CHECK=components COMPONENT_FAULT_KIND=work
    """
    table = {
        "": "warning",
        "given is_component_working": "ok",
        "given has_had_time_to_start": "failed",
        "given find_component_exit_cause": "failed",
        "COMPONENT_FAULT_KIND=access": "failed",
        "COMPONENT_FAULT_KIND=probe": "warning",
        "COMPONENT_FAULT_KIND=probe; prints list_components kube-apiserver": "failed",
    }
    assert_control_plane("report_components; show ${CHECK_VERDICT[*]}", setup, table)


def test_api_server_is_recognized_by_its_answer():
    setup = "given is_port_open; real_programs head tr"
    table = {
        """prints connect_anonymously 'HTTP/1.0 200 OK {"gitVersion": "v1.34.3"}'""": "api-server",
        """prints connect_anonymously 'HTTP/1.0 401 {"kind":"Status"}'""": "api-server",
        "prints connect_anonymously 'HTTP/1.0 503 No server is available'": "none",
        "without connect_anonymously": "none",
        "stub connect_anonymously 'return 124'": "silent",
        "stub connect_anonymously 'return 124'; without is_port_open": "none",
    }
    assert_control_plane("show $(identify_listener host 6443)", setup, table)


def test_endpoints_belong_to_the_cluster_whose_id_they_report():
    setup = """
    load_members m1=10.0.0.1; prints print_member_cluster_id 77; member=https://10.0.0.1:2379
    stub read_api_server_flag 'echo ${urls// /,}'; stub list_configured_etcd_urls 'echo ${urls}'
    stub print_cluster_id_at '[[ $1 == id-* ]] && echo ${1#id-}'
    """
    table = {
        "urls=id-77": "same",
        "urls='silent id-77'": "same",
        "urls=${member}": "same",
        "urls=id-78": "other",
        'urls="${member} id-77 id-78"': "other",
        "urls=silent": "unknown",
        "urls=id-77; without print_member_cluster_id": "unknown",
    }
    assert_control_plane("show $(classify_configured_etcd)", setup, table)
