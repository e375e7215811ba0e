"""The explanations that health gives for a member that crashes, is cut off or refuses requests."""

import hashlib

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.parametrization import LONG
from tests.support.shell.functions import run_with_functions
from tests.support.shell.health_report import read_health_report, stop_etcd, write_etcd_log
from tests.support.shell.payload import PKI, Payload

DIAGNOSE = "bundlegen diagnose"
DAMAGED = "panic: freepages: failed to get all reachable pages (page 2: invalid type: unknown<7878>)"


def set_member_list(host):
    """Make the fake etcd list three members that have all started, with the IDs 1 to 3."""
    members = ", ".join(
        f'{{"ID": "{n + 1}", "name": "infra{n}", "peerURLs": ["https://10.0.0.{n + 6}:2380"], "clientURLs": ["x"]}}'
        for n in range(3)
    )
    host.set_stub("members", f'{{"header": {{"cluster_id": "77"}}, "members": [{members}]}}')


@pytest.mark.long("test_etcd_log_errors.py covers the quoted line")
@pytest.mark.parametrize(
    ("line", "quote", "remedy"),
    [
        (DAMAGED, DAMAGED, DIAGNOSE),
        pytest.param(
            '{"level":"panic","msg":"tocommit(95) is out of range [lastIndex(12)]."}',
            "tocommit(95) is out of range", DIAGNOSE, marks=LONG,
        ),
        pytest.param(
            '{"level":"fatal","msg":"failed to create WAL","error":"no space left on device"}',
            "failed to create WAL: no space left", "Free up space", marks=LONG,
        ),
        pytest.param("flag provided but not defined: -x", "not defined: -x", "undo that edit", marks=LONG),
        pytest.param(
            '{"level":"warn","msg":"server error","error":"the member has been permanently removed from the cluster"}',
            "permanently removed", DIAGNOSE, marks=LONG,
        ),
    ],
)  # fmt: skip
def test_crash_is_quoted_with_its_remedy(three, line, quote, remedy):
    stop_etcd(three)
    write_etcd_log(three, '{"level":"info","msg":"starting"}', line, *["\t/go/src/bbolt/db.go:1 +0x1"] * 2000)
    report = read_health_report(three, "--cluster")
    assert (report.exit_code, report.problems["diagnosis"]) == (14, "failed")
    assert quote in report.messages["diagnosis"]
    assert remedy in report.messages["diagnosis"]
    assert (DIAGNOSE in report.messages["diagnosis"]) == (remedy == DIAGNOSE)
    assert "Wait a moment" not in "".join(report.messages.values())


@pytest.mark.long("a variation of test_crash_is_quoted_with_its_remedy")
def test_log_is_quoted_only_after_a_fatal_error(host):
    host.ensure_installed(Payload())
    write_etcd_log(host, DAMAGED)
    assert read_health_report(host).problems == {}
    stop_etcd(host)
    assert DAMAGED in read_health_report(host).messages["diagnosis"]
    write_etcd_log(host, '{"level":"error","msg":"not fatal"}')
    assert "diagnosis" not in read_health_report(host).problems


def test_member_without_leader_is_told_from_dead_member(three):
    three.set_stub("infra1/mode", "waiting")
    three.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/infra2/pid)")
    three.wait_until(lambda: not three.is_listening("10.0.0.8", 2380))
    network = read_health_report(three).messages["network"]
    assert "infra1 is running, but has no leader" in network
    assert "infra2 refuses connections" in network


def test_member_whose_reads_time_out_is_cut_off_and_not_dead(three):
    three.set_stub("infra1/mode", "lagging")
    assert "infra1 is running, but its reads time out" in read_health_report(three).messages["network"]
    three.set_stub("etcd-mode", "lagging")
    report = read_health_report(three)
    assert (report.exit_code, report.problems["network"]) == (14, "failed")
    assert "MTU" in report.messages["network"]
    assert "etcd is running" in report.messages["member"]


@pytest.mark.long("it needs the same fake cluster as test_member_without_leader_is_told_from_dead_member")
def test_cut_off_member_is_not_told_to_restore(three):
    set_member_list(three)
    three.set_stub("etcd-mode", "waiting")
    report = read_health_report(three)
    assert (report.exit_code, report.problems["network"]) == (14, "failed")
    assert "Do not restore" in report.messages["member"]


@pytest.mark.long("it waits for the second sample of the metrics")
def test_member_that_only_other_members_can_reach_is_cut_off(three):
    set_member_list(three)
    three.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/infra2/pid)")
    three.wait_until(lambda: not three.is_listening("10.0.0.8", 2380))
    counter = 'etcd_network_peer_received_bytes_total{From="3"}'
    three.set_stub("infra1/metrics", f"{counter} 100")
    assert "infra2 refuses connections" in read_health_report(three).messages["network"]
    three.set_stub("infra1/metrics", f"{counter} INCREASING")
    assert "infra2 is running and connected" in read_health_report(three).messages["network"]


@pytest.mark.long("the refusal is only reported")
def test_authentication_is_named_as_reason_for_refused_requests(host):
    host.ensure_installed(Payload())
    host.set_stub("auth", "enabled")
    host.set_stub("metrics", "etcd_mvcc_db_total_size_in_bytes 2.1e+09")
    report = read_health_report(host, "--cluster")
    assert report.exit_code == 0
    for name in ("requests", "alarms", "leader", "member-list"):
        assert "authentication is enabled" in report.messages[name]
    assert report.problems["one-leader"] == report.problems["database"] == "warning"


def test_stalled_start_link_and_cut_off_state_file_are_named(host):
    host.ensure_installed(Payload())
    host.execute("/bin/bash", "-c", "kill -STOP $(< /var/stub/etcd-pid)")
    write_etcd_log(host, '{"msg":"starting an etcd server"}', '{"msg":"db file is flocked by another process"}')
    host.execute("/bin/bash", "-c", "cd /var/lib/etcd/member && mv wal /root/wal && ln -s /root/wal wal")
    host.write("/var/lib/kubelet/cpu_manager_state", '{"policyNa')
    messages = read_health_report(host).messages
    assert "last logged: db file is flocked" in messages["diagnosis"]
    assert "lslocks" in messages["diagnosis"]
    assert "/var/lib/etcd/member/wal is a symbolic link" in messages["data-dir"]
    assert "cpu_manager_state is damaged" in messages["kubelet-host"]


def test_queued_start_of_kubelet_is_named(host):
    host.ensure_installed(Payload())
    host.set_stub("active", "inactive\n")
    host.set_stub("Job", "73\n")
    assert "systemctl list-jobs" in read_health_report(host).messages["kubelet-host"]


@pytest.mark.parametrize(("later_lines", "is_damaged"), [([], "yes"), (['msg="starting containerd"'], "no")])
def test_containerd_that_has_booted_without_its_database_is_damaged_until_its_next_start(later_lines, is_damaged):
    failure = 'msg="failed to load plugin io.containerd.metadata.v1.bolt" error="invalid database"'
    script = """
        LOG=$1
        journalctl() { echo "${LOG}"; }
        image_store_dir() { echo /var/lib/containerd; }
        find_database_damage
        echo "${IS_STORE_DAMAGED}"
    """
    log = "\n".join([failure, 'msg="containerd successfully booted in 0.1s"', *later_lines])
    assert run_with_functions(build_install_script(), script, log) == [is_damaged]


def search_kubelet_log(function, lines):
    script = f'LOG=$1; kubelet_log() {{ echo "${{LOG}}"; }}; {function} || true'
    return run_with_functions(build_install_script(), script, "\n".join(lines))


SYNC_ERROR = 'E1228 pod_workers.go:1324] "Error syncing pod, skipping" err="{}" pod="kube-system/etcd-infra0"'
NO_SANDBOX = SYNC_ERROR.format(r"failed to \"CreatePodSandbox\": rpc error: code = Unknown desc = no \"runc\"")
BACK_OFF = SYNC_ERROR.format("CrashLoopBackOff: back-off 10s")


@pytest.mark.parametrize(
    ("lines", "quote"),
    [([NO_SANDBOX, BACK_OFF], ["no runc"]), ([BACK_OFF], []), ([NO_SANDBOX, 'I1228 "Started kubelet"'], [])],
)
def test_only_the_cause_that_the_running_kubelet_has_logged_is_quoted(lines, quote):
    assert search_kubelet_log("find_pod_start_error etcd 40", lines) == quote


def test_denied_admission_is_quoted():
    line = 'I1230 "Pod admission denied" pod="kube-system/etcd-infra0" reason="OutOfcpu" message="not enough cpu"'
    assert search_kubelet_log("find_pod_start_error etcd 40", [line]) == ["the Pod was not admitted: not enough cpu"]


def test_long_pod_start_error_is_shortened_by_whole_clauses():
    line = SYNC_ERROR.format(f"{'context ' * 40}pause:3.6: failed to pull pause:3.6: refused")
    assert search_kubelet_log("find_pod_start_error etcd 40", [line]) == ["failed to pull pause:3.6: refused"]


@pytest.mark.parametrize(("error", "is_about_image"), [("failed to pull pause:3.6", True), ("no runc", False)])
def test_remedy_for_a_pod_start_error_names_a_missing_sandbox_image(error, is_about_image):
    stubs = "sandbox_image() { echo pause:3.6; }; import_command() { echo ctr; }"
    remedy = search_kubelet_log(f"{stubs}; print_pod_start_remedy '{error}'", [])
    assert ("needs the sandbox image pause:3.6" in remedy[0]) == is_about_image


@pytest.mark.parametrize(
    ("delay", "later_line", "quote"),
    [("40s", "", ["last"]), ("1m20s", "", ["last"]), ("10s", "", []), ("40s", 'I1228 "Started kubelet"', [])],
)
def test_last_message_is_quoted_after_repeated_exits_without_an_error(tmp_path, delay, later_line, quote):
    log = tmp_path / "1.log"
    log.write_text("first\nlast\n")
    function = f"find_container_logs() {{ newest={log}; }}; find_message_before_repeated_exits"
    line = SYNC_ERROR.format(f"CrashLoopBackOff: back-off {delay} restarting failed container=etcd pod=etcd-infra0")
    assert search_kubelet_log(function, [line, later_line]) == quote


EXIT = ["kubelet.service: Main process exited, status=1/FAILURE", "kubelet.service: Failed with result 'exit-code'."]


@pytest.mark.parametrize(
    ("lines", "quote"),
    [
        (["E1228 harmless", "E1228 unknown cause", *EXIT, "E1228 harmless"], ["E1228 unknown cause"]),
        (["F1228 fatal", "E1228 harmless", *EXIT], ["F1228 fatal"]),
        (EXIT, EXIT[:1]),
        (["F1228 earlier", "Starting kubelet.service", *EXIT, "Starting kubelet.service"], EXIT[:1]),
        (["E1228 earlier", "Failed at step EXEC", *EXIT], ["Failed at step EXEC"]),
        (["E1228 harmless"], []),
    ],
)
def test_last_error_before_the_exit_of_kubelet_is_quoted(lines, quote):
    assert search_kubelet_log("find_kubelet_exit_cause", lines) == quote


CRI_FAILURE = 'level=warning msg="failed to load plugin io.containerd.grpc.v1.cri" error="no snapshotter \\"zfs\\""'
UNUSED_PLUGIN = (
    'level=warning msg="failed to load plugin io.containerd.snapshotter.v1.devmapper" error="not configured"'
)


STARTING = 'msg="starting containerd"'
RUNTIME_EXIT = "containerd: no snapshotter zfs"


@pytest.mark.parametrize(
    ("lines", "is_quoted"),
    [
        ([CRI_FAILURE, UNUSED_PLUGIN], True),
        ([UNUSED_PLUGIN], False),
        ([CRI_FAILURE, STARTING], False),
        ([RUNTIME_EXIT, STARTING], True),
        (["Dependency failed for containerd.service: no snapshotter zfs"], True),
        (["panic: no snapshotter zfs", STARTING], True),
        ([RUNTIME_EXIT, STARTING, "containerd successfully booted"], False),
    ],
)
def test_only_the_error_that_has_disabled_the_runtime_since_its_last_start_is_quoted(lines, is_quoted):
    script = """
        LOG=$1
        journalctl() { echo "${LOG}"; }
        is_runtime() { false; }
        find_runtime_start_error || true
    """
    quotes = run_with_functions(build_install_script(), script, "\n".join(lines))
    assert ["no snapshotter zfs" in quote for quote in quotes] == [True] * is_quoted


def test_member_without_leader_quotes_the_rejected_connection_but_not_the_probes(three):
    three.set_stub("etcd-mode", "waiting")
    rejection = '{{"level":"warn","msg":"rejected connection on peer endpoint","error":"{}"}}'
    write_etcd_log(three, rejection.format("remote error: tls: bad certificate"), rejection.format("EOF"))
    report = read_health_report(three)
    assert report.problems["diagnosis"] == "warning"
    assert "tls: bad certificate" in report.messages["diagnosis"]


@pytest.mark.parametrize(
    "error", ["file descriptor limit of etcd process is too low", "open member/snap/db: too many open files"]
)
def test_resource_limit_is_not_blamed_on_the_data(error):
    assert run_with_functions(build_install_script(), 'classify_etcd_error "$1"', error) == ["limit"]


@pytest.mark.parametrize(("cause", "expected"), [("no locks available", "disk"), ("mmap too large", "unknown")])
def test_failed_system_call_is_not_blamed_on_the_data(cause, expected):
    error = f"failed to open database: {cause}"
    assert run_with_functions(build_install_script(), 'classify_etcd_error "$1"', error) == [expected]


@pytest.mark.parametrize("error", ["panic: cannot use none as id", "[wal] max entry size limit exceeded"])
def test_wal_with_a_damaged_start_or_record_size_is_recognized(error):
    assert run_with_functions(build_install_script(), 'classify_etcd_error "$1"', error) == ["wal"]


@pytest.mark.parametrize("cause", ["directory not empty", "is a directory", "too many levels of symbolic links"])
def test_obstructed_path_in_the_data_directory_is_not_blamed_on_the_data(cause):
    error = f"failed to remove orphaned .snap.db file: remove /var/lib/etcd/member/snap/db.tmp: {cause}"
    assert run_with_functions(build_install_script(), 'classify_etcd_error "$1"', error) == ["path"]


def test_certificate_with_another_mode_is_not_called_modified_or_reissued(host):
    host.ensure_installed(Payload())
    host.path(f"{PKI}/etcd/server.crt").chmod(0o600)
    message = read_health_report(host).messages["files"]
    assert f"another mode or owner than the bundle's: {PKI}/etcd/server.crt" in message


def test_killed_container_is_named_if_etcd_has_logged_no_error(host):
    host.ensure_installed(Payload())
    stop_etcd(host)
    host.set_stub("active", "active")
    host.write("/var/lib/containerd/io.containerd.grpc.v1.cri/containers/1/status", '{"Reason":"OOMKilled"}')
    assert "ran out of memory" in read_health_report(host).messages["diagnosis"]


def test_predicate_that_exits_leaves_no_gap_in_a_report():
    assert run_with_functions(build_install_script(), "print_json_boolean exit 1") == ["false"]


@pytest.mark.parametrize(("verb", "is_fatal"), [("install", True), ("rollback", True), ("health", False)])
def test_run_stops_waiting_when_the_manifest_is_deleted(tmp_path, verb, is_fatal):
    script = """
        VERB=$1 POD_MANIFEST=$2
        count_etcd_exits() { :; }
        is_kubelet_crash_looping() { false; }
        if has_fatal_etcd_error; then echo "${HEALTH_REASON}"; fi
    """
    lines = run_with_functions(build_install_script(), script, verb, tmp_path / "etcd.yaml")
    assert ["etcd.yaml is missing" in line for line in lines] == [True] * is_fatal


@pytest.mark.parametrize(("pids", "expected"), [("", ["restart"]), ("7", [])], ids=["down", "running"])
def test_repair_restarts_kubelet_to_end_the_back_off_of_a_crashed_etcd(pids, expected):
    script = """
        PIDS=$1
        for name in is_live_system enable_kubelet load_rollback_state detect_expected_restart is_kubelet_active; do
          eval "${name}() { :; }"
        done
        is_kubelet_upgrade_pending() { false; }
        would_swap_stop_kubelet() { false; }
        list_etcd_pids() { printf %s "${PIDS}"; }
        kubelet_log() { echo 'back-off 5m0s restarting failed container=etcd pod=etcd-infra0'; }
        restart_kubelet() { echo restart; }
        start_kubelet
    """
    assert run_with_functions(build_install_script(), script, pids) == expected


@pytest.mark.parametrize(("error", "verdict"), [("request is too large", "failed"), ("permission denied", "warning")])
def test_member_that_rejects_a_raft_request_is_healthy_only_if_authentication_explains_it(error, verdict):
    script = """
        ERROR=$1 CONF[ADDRESS]=10.0.0.6
        has_no_alarm() { ALARM=unknown HTTP_STATUS=400 HTTP_BODY="etcdserver: ${ERROR}"; }
        report_alarms
        echo "${CHECK_VERDICT[@]}"
    """
    assert run_with_functions(build_install_script(), script, error) == [verdict]


@pytest.mark.parametrize(("index", "expected"), [(70, ["outage"]), (0, ["waiting"])])
def test_outage_is_recognized_by_the_member_record_if_the_member_list_cannot_be_read(index, expected):
    script = """
        INDEX=$1 VERB=health HEALTH_LEVEL=waiting
        read_member_record() { MEMBER_RECORD[RAFT_INDEX]=${INDEX}; }
        print_outage_hint() { :; }
        detect_outage || true
        echo "${HEALTH_LEVEL}"
    """
    assert run_with_functions(build_install_script(), script, index) == expected


@pytest.mark.parametrize(("pids", "expected"), [("", ["yes"]), ("7", ["no"])], ids=["down", "running"])
def test_repair_of_a_stopped_member_counts_as_ending_an_outage(pids, expected):
    script = """
        PIDS=$1 ETCD_RESTART_NEEDED=yes CONF[CA_ROUND]=''
        assess_quorum() { QUORUM_STATE=none; }
        list_etcd_pids() { printf %s "${PIDS}"; }
        check_quorum
        echo "${IS_ENDING_OUTAGE}"
    """
    assert run_with_functions(build_install_script(), script, pids) == expected


@pytest.mark.parametrize(("later_lines", "is_quoted"), [([], True), (["Started kubelet.service."], False)])
def test_skipped_start_of_kubelet_is_quoted_despite_the_complaints_of_a_reload(later_lines, is_quoted):
    skipped = "kubelet.service was skipped because of an unmet condition check (ConditionPathExists=/a)."
    complaint = "/etc/systemd/system/kubelet.service.d/kubelet.conf:1: Assignment outside of section. Ignoring."
    script = """
        LOG=$1
        has_command() { true; }
        journalctl() { echo "${LOG}"; }
        find_skipped_kubelet_start || true
    """
    log = "\n".join([skipped, *later_lines, *[complaint] * 50])
    assert run_with_functions(build_install_script(), script, log) == [skipped] * is_quoted


@pytest.mark.parametrize(("line", "expected"), [("starting", [DAMAGED]), ("ready to serve client requests", [])])
def test_error_of_the_previous_container_is_not_quoted_once_etcd_has_served(tmp_path, line, expected):
    (tmp_path / "0.log").write_text(f"{DAMAGED}\n")
    (tmp_path / "1.log").write_text(f"{line}\n")
    script = """
        DIR=$1 ETCD_PIDS=(7)
        find_container_logs() { newest=${DIR}/1.log previous=${DIR}/0.log; }
        find_fatal_etcd_error || true
    """
    assert run_with_functions(build_install_script(), script, tmp_path) == expected


def test_checksum_is_correct_if_openssl_is_broken():
    script = "openssl() { false; }; printf a | print_stream_checksum"
    assert run_with_functions(build_install_script(), script) == [hashlib.sha256(b"a").hexdigest()]


@pytest.mark.parametrize("check", ["report_alarms", "report_member_health"])
def test_running_member_whose_requests_fail_gets_advice_on_the_network(check):
    script = r"""
        CONF[ADDRESS]=10.0.0.6 CONF[CLIENT_PORT]=2379 MEMBERS=() HEALTHY_MEMBER_COUNT=0 HEALTH_LEVEL=down
        FAILED_PROBE=client
        for name in has_no_alarm has_alarm_request_timed_out print_diagnose_hint; do eval "${name}() { :; }"; done
        record_verdict() { [[ $2 != failed ]] || echo "$4"; }
        "$1"
    """
    advice = " ".join(run_with_functions(build_install_script(), script, check))
    assert "redirects" in advice
    assert "MTU" in advice
