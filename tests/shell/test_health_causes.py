"""Health names a refused certificate, a stopped runtime or a duplicate address, instead of blaming the network."""

import json
import re
import time

import pytest

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.decision_tables import assert_decisions, extract_function
from tests.support.shell.functions import run_with_functions
from tests.support.shell.health_report import read_health_report
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, kill_peers, member_list_json
from tests.support.shell.payload import HEALTH, Payload, encode_cert_pem, get_test_ca

NETWORK_ADVICE = re.compile(r"firewall|nft list|[Oo]pen TCP|MTU")
UNKNOWN_CA = "alert unknown ca:../ssl/record/rec_layer_s3.c:1605:SSL alert number 48"
CAUSES = {
    "refused": "refuses this host's certificate",
    "untrusted": "does not accept etcd's certificate",
    "runtime": "systemctl restart containerd",
    "duplicate": "Another machine has this host's address",
}
SETUP = f"""
    VERB=health HEALTH_LEVEL=down ALERT='{UNKNOWN_CA}' MEMBERS=(a b c) OTHER_MEMBERS=(b c) VOTERS=(a b c)
    CONF+=([HOST]=a [CLUSTER]=prod [ADDRESS]=fd00::6 [CLIENT_PORT]=2379 [PEER_PORT]=2380 [HEALTH_COMMAND]=health)
    CONF[RUNTIME_ENDPOINT]=unix:///nonexistent/containerd.sock MEMBER_ADDRESS=([a]=fd00::6 [b]=fd00::7 [c]=fd00::8)
    record_verdict() {{ printf '%s\\n' "$3" "${{4-}}"; }}
    say() {{ eval "$1() {{ echo ${{2@Q}}; }}"; }}
    for name in print_diagnose_hint query_member_versions probe_runtime describe_unhealthy_members; do
      eval "${{name}}() {{ :; }}"
    done
    for name in stays_unreached_by_peers has_managed_binaries find_runtime_start_error; do
      eval "${{name}}() {{ false; }}"
    done
    say ip 'inet6 fd00::6/64 scope global'
    say describe_connection_failure 'no response within 2 seconds'
    duplicate() {{ say ip 'inet6 fd00::6/64 scope global dadfailed tentative'; }}
    stopped_runtime() {{ CHECKS_WITH_PROBLEMS=' runtime ' ETCD_PIDS=(100); }}
    cut_off() {{ HEALTH_LEVEL=outage HEALTHY_MEMBER_COUNT=2; }}
    member() {{ report_member_health; report_reachability; }}
"""


def name_causes(script, build):
    """Return the causes that the verdicts name, with `network` for advice on the network."""
    text = " ".join(run_with_functions(build(), SETUP + script))
    causes = [name for name, words in CAUSES.items() if words in text]
    return " ".join([*causes, "network"] if NETWORK_ADVICE.search(text) else causes)


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("cut_off; member", "network"),
        ('cut_off; say describe_connection_failure "${ALERT}"; member', "refused"),
        ("cut_off; say describe_connection_failure 'alert protocol version:SSL alert number 70'; member", "network"),
        ("cut_off; stopped_runtime; member", "runtime"),
        ("FAILED_PROBE=client HEALTH_REASON='verify error:num=10:certificate has expired'; member", "untrusted"),
        ("FAILED_PROBE=client; duplicate; member", "duplicate"),
        ("FAILED_PROBE=metrics; stopped_runtime; member", "runtime"),
        ("ETCD_REPORTED_FAULT=${READ_TIMEOUT_FAULT}; stopped_runtime; member", "runtime"),
        ("duplicate; print_crash_remedy address", "duplicate"),
        ("check_runtime", "runtime"),
    ],
)
def test_member_names_the_cause_that_it_can_observe(script, expected):
    assert name_causes(script, build_install_script) == expected


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("MEMBER_ERRORS=([a]=timeout [b]=timeout [c]=timeout); report_etcd_connectivity", "network"),
        ("MEMBER_ERRORS=([a]=${ALERT} [b]=${ALERT} [c]=${ALERT}); report_etcd_connectivity", "refused"),
        ("MEMBER_ERRORS=([a]=${ALERT} [b]=timeout [c]=timeout); report_etcd_connectivity", "refused network"),
        ("MEMBER_ERRORS=([a]='verify error:num=20'); report_etcd_connectivity", "untrusted"),
        ("MEMBER_ERRORS=([a]=timeout [b]=timeout [c]=timeout); duplicate; report_etcd_connectivity", "duplicate"),
        ("report_runtime_failure", "runtime"),
    ],
)
def test_control_plane_names_the_cause_that_it_can_observe(script, expected):
    assert name_causes(script, build_control_plane_script) == expected


@pytest.mark.parametrize(
    ("answer", "expected"), [(f"echo '{UNKNOWN_CA}' >&2; exit 1", UNKNOWN_CA), ("exit 124", "write:errno=32")]
)
def test_alert_is_reported_if_the_server_closes_the_connection_before_the_request_is_sent(answer, expected):
    script = f"""
    connect_tls() {{ if read -r; then echo write:errno=32 >&2; exit 1; fi; {answer}; }}
    describe_connection_failure 10.0.0.7 2379
    """
    assert run_with_functions(build_install_script(), script) == [expected]


def test_member_whose_peers_trust_another_ca_is_not_sent_to_the_firewall(three):
    for name in PEER_NAMES:
        three.path(f"/var/stub/{name}/ca.crt").write_bytes(encode_cert_pem(get_test_ca("two").certificate))
    three.set_stub("etcd-mode", "waiting")
    messages = read_health_report(three).messages
    for check in ("member", "network"):
        assert CAUSES["refused"] in messages[check]
        assert not NETWORK_ADVICE.search(messages[check])


def test_dead_member_gets_its_likely_cause_and_replace_before_the_network_and_only_once(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    kill_peers(three, "infra2")
    lines = three.execute(HEALTH, "--cluster").stdout.splitlines()
    advice = ("Most likely, infra2", "bundlegen replace cluster.yaml infra2", "check the firewalls", "MTU")
    positions = [[number for number, line in enumerate(lines) if words in line] for words in advice]
    assert [len(numbers) for numbers in positions] == [1] * len(advice), lines
    assert positions == sorted(positions)
    assert sum(HEALTH in line for line in lines) == 1


def test_member_that_pauses_under_the_maintenance_lock_is_not_sent_to_the_firewall(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.set_stub("roles", f"bundlegen-lock-maintenance-{int(time.time())}.1.1-infra2")
    three.set_stub("infra2/mode", "waiting")
    messages = read_health_report(three).messages
    assert "infra2 holds the lock for maintenance" in messages["members"]
    assert not NETWORK_ADVICE.search("".join(messages.values()))


def test_advice_names_the_work_on_another_member_without_hiding_a_dead_one():
    setup = """
    VERB=health HEALTH_LEVEL=member; down m2; only_for 10.0.0.2 is_peer_port_open
    stub fetch_lock_claims 'LOCK_HOLDER=${claims:+m${claims}} LOCK_PURPOSE=${claims:+maintenance}'
    claims=2; given is_claim_recent
    stub fetch_member_list 'parse_member_list "${MEMBER_LIST}"'; stub print_silent_learner_hint 'show learner $1'
    stub print_pausing_member_hint 'show pausing $1'; stub print_silent_member_hint 'show dead $1'
    spy print_diagnose_hint print_full_database_hint
    """
    table = {
        "print_next_step m1 m2 m3": "pausing m2",
        "down m3; print_next_step m1 m2 m3": "pausing m2 dead m3",
        "lists m1 m2 m3+learner+unstarted; down m3; print_next_step m1 m2 m3": "pausing m2 learner m3",
        "claims=; print_next_step m1 m2 m3": "print_diagnose_hint",
        "HEALTH_LEVEL=down ETCD_REPORTED_FAULT='ALARM NOSPACE'; print_next_step m1 m2 m3": "print_full_database_hint",
        "print_unhealthy_members_hint": "pausing m2 print_diagnose_hint",
    }
    setup += extract_function("print_next_step") + extract_function("print_unhealthy_members_hint")
    assert_decisions("", setup, table)


def test_cluster_with_a_learner_is_not_called_healthy(three):
    members = json.loads(member_list_json(LOCAL_MEMBER))
    members["members"][1]["isLearner"] = True
    three.set_stub("members", json.dumps(members, separators=(", ", ":")))
    output = three.execute(HEALTH).stdout
    assert re.search(r"warning +voters .*infra2", output)
    assert "healthy" not in output.splitlines()[-1]
    assert "learners" in three.expect_exit(0, Payload(members=THREE_MEMBERS))


def test_member_that_the_guard_holds_back_gets_the_remedy_of_the_guard():
    setup = """
    PATH=/usr/bin:/bin HEALTH_LEVEL=down FAILED_PROBE=client; prints kubelet_state activating
    stub record_verdict 'show "$4"'
    without has_outdated_certificate_mount is_stopped_for_restore find_runtime_start_error
    prints find_kubelet_exit_cause 'etcd must not start: a reason'
    kubelet_log() { printf '%s\\n' 'etcd must not start: a' earlier 'etcd must not start: b' remedy Failed; }
    """
    assert_decisions("report_diagnosis", setup, {"": "remedy"})


def test_control_plane_fails_if_kubelet_would_not_restart_the_api_server():
    setup = """
    given has_api_server_manifest is_kubelet_running; prints print_kubelet_service_pid 7
    without is_api_server_parked was_modified_within find_kubelet_exit_cause
    sleep() { without is_kubelet_running; }
    """
    table = {
        "": "ok",
        "without is_kubelet_running": "failed",
        "given was_modified_within": "failed",
        "without is_kubelet_running has_api_server_manifest": "ok",
    }
    assert_decisions("report_kubelet; show ${CHECK_VERDICT[*]}", setup, table, control_plane=True)
