"""The host's classification of problems, from the check that finds each one to the reader on the workstation."""

import json
import re
import subprocess

import pytest

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.values import quote_host_word
from tests.support.recovery.broken_sites import break_site, list_commands
from tests.support.recovery.observations import PEER_KEY
from tests.support.recovery.workstation import describe_blank_machine
from tests.support.shell.functions import run_with_functions

PROLOGUE = r"""
    LC_ALL=C VERB=health DIR=$1 HOST_STATE_DIR=$1 LOCAL_WAL_DIR=$1/wal POD_MANIFEST=$1/etcd.yaml
    for key in HOST CLUSTER CHANGE ADDRESS CLIENT_PORT PEER_PORT KUBELET_{BINARY,CONFIG} HEALTH_COMMAND PKI_DIR; do
      CONF[${key}]=x
    done
    CONF[DATA_DIR]=$1 CONF[WAL_DIR]='' CONF[RUNTIME_ENDPOINT]=unix://$1/socket
    pass() { for name; do eval "${name}() { true; }"; done; }
    deny() { for name; do eval "${name}() { false; }"; done; }
    say() { eval "$1() { echo ${2@Q}; }"; }
    entry() { ENTRY_PATH+=("${DIR}/$1") ENTRY_MODE+=(0644) ENTRY_OWNER+=(root) ENTRY_SHA+=(0); touch "${DIR}/$1"; }
    check() {
      local row handler
      while read -r row handler _; do
        if [[ ${row} != "$1" && ${handler} == [a-z]* ]]; then pass "${handler}"; fi
      done <<< "${CHECK_TABLE}"
      run_host_health_checks
    }
    pass find_etcd_processes print_verb_command print_rejoin_hint print_runtime_unit sleep
    deny has_managed_binaries has_missing_mount is_stopped_for_restore is_saved_host_key is_reissued_key_pair
    say print_failed_runs_path "${DIR}/runs"
"""
RUNTIME = "pass is_runtime has_command find_runtime_fault print_store_repair_hint; RUNTIME_FAULT=x"
EXPIRY = 'entry a.crt; say openssl "notAfter=$(date -u -d "{} days" "+%b %e %T %Y GMT")"; check expiry'
MEMBER = "FAILED_PROBE={} HEALTH_REASON='{}'; report_member_health"
CAUSES = {
    "swap obstacle": "check_swap() { fail_check on; }; check swap",
    "containers obstacle": f"{RUNTIME}; check containers",
    "diagnosis obstacle": "report_crash 'open /wal: permission denied'",
    "disk-full obstacle": "pass database_kib read_quota; say image_store_dir /\n"
    "df() { yes 9 0 0 0 | head -7; }; check disk",
    "expiry obstacle": EXPIRY.format(-1),
    "noexec obstacle": "entry a; say findmnt '/opt noexec'; CURRENT_CHECK=kubelet; report_noexec_mount $DIR/a",
    "runtime-error obstacle": "deny probe_runtime; say find_runtime_start_error x; check runtime",
    "slow-start obstacle": "mkdir -p $DIR/member/snap; exec 7> $DIR/member/snap/db; flock 7; ETCD_PIDS=($$)\n"
    "report_stalled_start 'db file is flocked by another process, or taking too long'",
    "unreached obstacle": "pass stays_unreached_by_peers; HEALTH_LEVEL=cluster; report_reachability",
    "unusable-data-dir obstacle": "ln -s / $DIR/member; check data-dir",
    "damaged-binaries repairable": "entry a; pass is_binary_path; check files",
    "damaged-image-store repairable": f"{RUNTIME}; pass has_managed_binaries; IS_STORE_DAMAGED=yes; check containers",
    "files repairable": "entry edited; entry gone; rm $DIR/gone; check files",
    "runtime repairable": "deny probe_runtime find_runtime_start_error; check runtime",
    "data data": "deny describe_data_loss has_wal; check data",
    "data-error data": "report_crash 'walpb: crc mismatch'",
    "data-mount data": "pass has_check_problem find_relocated_data_dir print_relocated_data_hint; check data-mount",
    "must-not-vote data": "pass is_vote_withheld print_forbidden_vote_hint; say judge_vote served; report_vote",
    "diverged data": "pass fetch_local_status read_member_record; MEMBER_RECORD[REVISION]=9 STATUS_REVISION=1\n"
    "report_revision_regression",
    "replaced-data data": "deny describe_data_loss; pass has_wal has_open_database find_replaced_data_file; check data",
    "alarms symptom": "pass has_no_alarm print_tool_command; ALARM=NOSPACE; report_alarms",
    "api-server symptom": "pass is_switch_unfinished; report_api_server_readiness",
    "container symptom": "check container",
    "etcd symptom": "pass query_member_versions; MEMBERS=(a) MEMBER_ERRORS[a]=refused; report_etcd_connectivity",
    "kubelet symptom": "pass kubelet_version; say kubelet_state inactive; check kubelet",
    "member symptom": MEMBER.format("client", "Connection refused"),
    "members symptom": "pass describe_unhealthy_members; HEALTH_LEVEL=member MEMBERS=(a); report_member_health",
    "network symptom": "HEALTH_LEVEL=outage HEALTHY_MEMBER_COUNT=2; report_reachability",
    "not-responding symptom": "deny request_metrics_port\n"
    "get_metrics_url() { url=x; }; probe_local_member || report_member_health",
    "peer-error symptom": "HEALTH_LEVEL=waiting; say find_peer_connection_error x; report_diagnosis",
    "tls-error symptom": MEMBER.format("client", "verify error:num=20"),
    "unexplained symptom": r"""report_crash 'lookup "backend1" \n: no such host'""",
    "expires-soon note": EXPIRY.format(3),
    "missing-find note": "list_missing_tools() { [[ $* != find ]] || echo find; }; check tools",
    "profile note": "report_profile() { fail_check x; }; check profile",
    "reissued-certificates note": "entry a.crt; pass is_reissued_key_pair; check files",
    "unfinished-install note": "mkdir $DIR/transaction; echo 'begin install 0 0 x' > $DIR/transaction/journal\n"
    "pass print_other_bundle_command; check unfinished",
    "unfinished-rollback note": "mkdir -p $DIR/generations/0001; echo undo > $DIR/generations/0001/journal\n"
    "INSTALLED_COMMAND=x; check unfinished",
}


def run(directory, script, *arguments, build=build_install_script):
    # The check of the containers is skipped for other users than root.
    installer = build().replace(b"((EUID != 0)) || ! is_runtime", b"! is_runtime")
    return run_with_functions(installer, PROLOGUE + script, directory, *arguments)


def read_report(**facts):
    return Report.model_validate_json(json.dumps(describe_blank_machine("a", "10.0.0.1") | facts))


def test_every_code_has_a_cause():
    script = (build_install_script() + build_control_plane_script()).decode()
    table = re.search(r"PROBLEM_KINDS=\((.*?)\)", script, re.DOTALL)[1]
    assert {" ".join(row) for row in re.findall(r"\['(.+)'\]=(\w+)", table)} == CAUSES.keys() - {"swap obstacle"}
    used = set(re.findall(r"PROBLEM_CODE=([a-z-]+)", script))
    assert used - {case.split()[0] for case in CAUSES} == {"interrupted", "snapshot", "unreadable-data"}


@pytest.mark.parametrize("case", CAUSES)
def test_problem_reaches_the_reader_with_its_code_and_kind(tmp_path, case):
    build = build_control_plane_script if case.split()[0] in ("etcd", "api-server") else build_install_script
    script = CAUSES[case] + '\nverdicts_json; echo; load_verdicts "{\\"checks\\": $(verdicts_json)}"; list_check_facts'
    verdicts, facts = map(json.loads, run(tmp_path, script, build=build))
    (check,) = read_report(checks=[facts]).checks
    assert f"{check.code} {check.kind}" == case
    assert facts["text"] in [verdict["text"] for verdict in verdicts]
    if check.code == "files":
        assert (check.paths, check.edited_paths) == (
            (f"{tmp_path}/gone", f"{tmp_path}/edited"),
            (f"{tmp_path}/edited",),
        )


ERRORS = {
    "write NAME: no space left on device": "full-disk",
    "failed to open database: open NAME: read-only file system": "disk",
    "failed to open WAL: open NAME: permission denied": "access",
    "open NAME: is a directory": "path",
    "open NAME: too many open files": "limit",
    "listen tcp NAME:2380: bind: address already in use": "port",
    "failed to open WAL: fileutil: file already locked": "lock",
    "flag provided but not defined: -NAME": "flag",
    "listen tcp NAME:2380: bind: cannot assign requested address": "address",
    "the member has been permanently removed from the cluster": "removed",
    "cluster ID mismatch": "foreign",
    "NAME found data inconsistency with peers": "inconsistent",
    "tocommit(95) is out of range [lastIndex(12)]": "outdated",
    "member NAME has already been bootstrapped": "bootstrapped",
    "cannot fetch cluster info from peer urls": "no-peers",
    "discovery failed: walpb: crc mismatch": "wal",
    "cannot open database at /srv/NAME/member/snap/db": "database",
    "lookup NAME: no such host": "unknown",
}


@pytest.mark.parametrize("name", ["infra1", "backend1", "wal", "database-snap-page-crc-flag-x509-downgrade"])
def test_class_of_an_error_does_not_depend_on_names(tmp_path, name):
    script = """
        probe_local_member() { return 3; }
        for message in "${@:2}"; do
          say find_fatal_etcd_error "${message}"
          print_etcd_facts | tr -d '\n'; echo
        done"""
    lines = run(tmp_path, script, *(error.replace("NAME", name) for error in ERRORS))
    for facts, expected in zip(map(json.loads, lines), ERRORS.values(), strict=True):
        etcd = read_report(etcd=facts).etcd
        assert (etcd.error_class, etcd.is_data_damaged) == (expected, facts["isDataDamaged"])


FAILURES = {
    "configuration": "record_verdict configuration failed x; print_check_problems; refuse x",
    "etcd-crashed": "pass count_etcd_exits last_etcd_error; ETCD_EXIT_COUNT=2 ETCD_LOG_FILES=(a)\n"
    "has_fatal_etcd_error; fail x",
    "unreadable-data": "pass require_own_or_named_data find_snapshot_source print_snapshot_source_kib\n"
    "prepare_data_snapshot() { file=x; }; pass print_snapshot_command; deny save_snapshot_from_data\n"
    "IS_SOURCE_UNREADABLE=yes; take_snapshot_without_etcd",
    "unknown": "fail 'configuration: etcd keeps crashing: x' 'Add --without-wal.'",
}


def list_failures(directory):
    return read_report(failedRuns=[*map(json.loads, run(directory, "list_failed_run_facts"))]).current_failures


def finish_run(directory, script):
    run(directory, f"watch_run install; trap 'RUN_EXIT_STATUS=$?; note_run_outcome; exit 0' EXIT; {script}")


@pytest.mark.parametrize("code", FAILURES)
def test_failed_run_reaches_the_reader_with_its_code(tmp_path, code):
    finish_run(tmp_path, "on_signal 2")
    finish_run(tmp_path, FAILURES[code])
    assert [failure.code for failure in list_failures(tmp_path)] == [code]


@pytest.mark.parametrize("event", ["rerun", "service"])
def test_failure_in_a_receipt_no_longer_counts_after_a_success(tmp_path, event):
    (tmp_path / "receipts").mkdir()
    receipt = {"change": "create", "verb": "install", "exitCode": 13, "error": "x", "errorCode": "etcd-crashed"}
    (tmp_path / "receipts/1.json").write_text(json.dumps(receipt))
    assert [failure.code for failure in list_failures(tmp_path)] == ["etcd-crashed"]
    if event == "rerun":
        finish_run(tmp_path, "true")
    else:
        run(tmp_path, "write_member_record 0 0")
        assert len(list_failures(tmp_path)) == 1
        run(tmp_path, "write_member_record 5 9")
    assert list_failures(tmp_path) == []


@pytest.mark.parametrize("name", ["etcd.17:00:00", 'Jürgen\'s "$(id)"', "a\nb\\x41'\x1b", "latin\udcfc"], ids=ascii)
def test_any_path_survives_a_report_and_the_command_that_names_it(tmp_path, name):
    member = tmp_path / name / "member"
    for directory in ("wal", "snap"):
        (member / directory).mkdir(parents=True)
    (member / "snap/db").write_text("found")
    script = """
        # The search skips /dev, where the temporary directory may be.
        list_search_roots() { printf '%s\\0' "/.${DIR}"; }
        pass first_wal_file read_wal_identity print_wal_summary read_quota
        list_other_data_facts"""
    (data,) = read_report(otherData=[*map(json.loads, run(tmp_path, script))]).other_data
    assert data.path.isprintable()
    assert subprocess.check_output(["bash", "-c", f"cat {quote_host_word(data.path)}/snap/db"]) == b"found"


@pytest.mark.parametrize(
    ("verdict", "is_confirmed"),
    [
        ("PROBLEM_EDITED_PATHS=$2 record_verdict files failed x", True),
        ('PROBLEM_PATHS=$2 record_verdict files failed "missing files: $2; modified since the install: /a"', False),
    ],
    ids=["code", "other-file"],
)
def test_key_is_moved_aside_only_if_the_host_confirms_its_edit(tmp_path, verdict, is_confirmed):
    (command,) = (item for item in list_commands(break_site("key_overwritten db2").diagnose()) if " && mv " in item)
    filters = command.partition(" | ")[2].partition(" && ")[0]
    assert bool(run(tmp_path, f"{verdict}; verdicts_json | {filters} || true", PEER_KEY)) == is_confirmed
