"""The suspension and the thresholds of `bundlegen-maintain`. tests/e2e/test_maintain.py runs it on real members."""

import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from bundlegen.bundle import install_script
from tests.support.shell.functions import run_with_functions

# Each of etcd's roles is a file in the current directory, which the child that renews a claim must therefore not leave.
HARNESS = r"""
source <(sed '$d' install.sh)
CONF=([HOST]=infra0 [ADDRESS]=192.0.2.1 [HEALTH_COMMAND]=health)
sleep() { command sleep 0.02; }
cd() { :; }
print_tool_command() { echo "$*"; }
etcd_write_json() {
  local role count=0
  HTTP_STATUS=200 JSON_FIELDS=()
  role=${3#*:\"}
  case $2 in
    */add) : > "${role%\"*}" ;;
    */delete) rm -f "${role%\"*}" ;;
    */defragment) HTTP_STATUS='' && return 1 ;;
    */list)
      for role in bundlegen-*; do
        JSON_FIELDS[roles.$((count++))]=${role}
      done
      sleep
      ;;
  esac
}
etcd_post_json() { etcd_write_json "$@"; }
print_defragmentation_note_path() { echo note; }
print_kubelet_pid() { cat kubelet.pid 2> /dev/null; }
is_defragmenting() { [[ -e defragmenting ]]; }
kubelet_state() { cat kubelet.state 2> /dev/null; }
print_database_file_identity() { cat database 2> /dev/null; }
require_defragmentation_space() { :; }
measure_write_speed() { echo 100000; }
shopt -s nullglob
"""
MIB = 1 << 20
MEMBER = f"""
    CONF+=([CLUSTER]=test) HOST_STATE_DIR=. POD_MANIFEST=manifests/etcd.yaml
    MEASURED_QUOTA_BYTES={2048 * MIB}
    require_maintainable_member() {{ :; }}
    can_spare_member() {{ take_cluster_lock "$1"; }}
    take_snapshot() {{ echo saving; touch "$1"; }}
    defragment_local_member() {{ echo defragmenting; }}
"""


@pytest.fixture
def start(tmp_path):
    (tmp_path / "install.sh").write_bytes(install_script.build_install_script())
    return lambda script: subprocess.Popen(
        ["/bin/bash", "-c", HARNESS + script], cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


def finish(process):
    output, _ = process.communicate(timeout=60)
    return process.returncode, output


@pytest.mark.parametrize("options", ["SCHEDULED=yes", "SCHEDULED=no"])
def test_etcd_that_can_corrupt_its_database_is_saved_first_and_only_the_newest_copy_is_kept(start, tmp_path, options):
    (tmp_path / "snapshots").mkdir()
    earlier, manual = (tmp_path / f"snapshots/test-infra0-2020{end}.db" for end in ("-before-defragmentation", ""))
    earlier.touch()
    manual.touch()
    script = f"{MEMBER} {options} MEASURED_VERSION=3.5.22 MEASURED_FILE_BYTES={400 * MIB}\n"
    status, output = finish(start(script + "take_snapshot() { exit 11; }; do_maintain"))
    assert (status, "defragmenting" in output, earlier.exists()) == (11, False, True)
    status, output = finish(start(script + "do_maintain"))
    assert (status, re.findall(r"^(saving|defragmenting|warning)", output, re.MULTILINE)) == (
        0,
        ["saving", "defragmenting"],
    )
    assert (earlier.exists(), manual.exists(), len(list(tmp_path.glob("snapshots/*")))) == (False, True, 2)


@pytest.fixture
def is_kubelet_suspended(tmp_path):
    """Start a process that stands for kubelet, and yield a function that tests whether it is suspended."""
    # In a session of its own, it gets no SIGCONT that is meant for the tests' process group.
    with subprocess.Popen(["sleep", "100"], start_new_session=True) as kubelet:
        (tmp_path / "kubelet.pid").write_text(str(kubelet.pid))
        yield lambda: "State:\tT" in Path(f"/proc/{kubelet.pid}/status").read_text()
        kubelet.kill()


def wait_until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.mark.parametrize("ending", ["finished", signal.SIGTERM, signal.SIGKILL])
def test_kubelet_is_suspended_and_the_lock_is_held_until_etcd_has_finished_however_the_run_ends(
    start, tmp_path, is_kubelet_suspended, ending
):
    script = f"""{MEMBER} install_traps
        defragment_local_member() {{ : > note; : > defragmenting; while is_defragmenting; do sleep; done; }}
        do_maintain"""
    process = start(script)
    wait_until(lambda: (tmp_path / "defragmenting").exists() and is_kubelet_suspended())
    ignored = re.search(r"SigIgn:\t(.*)", Path(f"/proc/{process.pid}/status").read_text())[1]
    assert int(ignored, 16) >> (signal.SIGTSTP - 1) & 1
    if ending != "finished":
        process.send_signal(ending)
        finish(process)
        time.sleep(0.3)
        assert (is_kubelet_suspended(), any(tmp_path.glob("bundlegen-lock-*"))) == (True, True)
        (tmp_path / "kubelet.state").write_text("deactivating")
        wait_until(lambda: not is_kubelet_suspended())
        (tmp_path / "kubelet.state").unlink()
        wait_until(is_kubelet_suspended)
    (tmp_path / "defragmenting").unlink()
    if ending == "finished":
        assert (finish(process)[0], is_kubelet_suspended()) == (0, False)
    wait_until(lambda: not is_kubelet_suspended())
    assert any(tmp_path.glob("bundlegen-lock-*")) == (ending != "finished")


def test_timer_does_not_repeat_a_defragmentation_that_did_not_finish(start):
    script = f"{MEMBER} MEASURED_FILE_BYTES={400 * MIB} SCHEDULED=yes; "
    assert finish(start(script + "defragment_database 1"))[0] == 1
    status, output = finish(start(script + "do_maintain"))
    assert (status, "defragmenting" in output) == (11, False)
    assert finish(start(script + "etcd_write_json() { :; }; CONF[DATA_DIR]=/; defragment_database 1"))[0] == 0
    assert "defragmenting" in finish(start(script + "do_maintain"))[1]


def test_defragmentation_that_finished_without_a_response_does_not_block_the_timer(start, tmp_path):
    script = f"{MEMBER} MEASURED_FILE_BYTES={400 * MIB} SCHEDULED=yes; "
    (tmp_path / "database").write_text("1")
    assert finish(start(script + "defragment_database 1"))[0] == 1
    assert finish(start(script + "do_maintain"))[0] == 11
    (tmp_path / "database").write_text("2")
    assert "defragmenting" in finish(start(script + "do_maintain"))[1]


def test_snapshot_from_before_an_unfinished_defragmentation_is_kept(start, tmp_path):
    (tmp_path / "snapshots").mkdir()
    earlier = tmp_path / "snapshots/test-infra0-2020-before-defragmentation.db"
    earlier.touch()
    status, output = finish(start(f"{MEMBER} MEASURED_VERSION=3.5.22; defragment_database 1 || true; do_maintain"))
    assert (status, "saving" in output, earlier.exists()) == (0, True, True)


def test_write_speed_is_measured_without_leaving_a_file(tmp_path):
    script = 'CONF[DATA_DIR]=$1; echo "$(measure_write_speed 1),$(CONF[DATA_DIR]=$1/missing; measure_write_speed 1)"'
    (output,) = run_with_functions(install_script.build_install_script(), script, tmp_path)
    assert (bool(re.fullmatch(r"[1-9]\d*,", output)), list(tmp_path.iterdir())) == (True, [])


def test_nospace_stays_active_while_a_member_does_not_respond(start):
    script = f"""{MEMBER}
        VOTERS=(a b) MEMBER_NAME=([a]=a [b]=infra1) MEMBER_ADDRESS=([a]=up [b]=$1)
        measure_database() {{ [[ $1 == up ]]; }}
        fetch_alarms() {{ ACTIVE_ALARMS=(1:NOSPACE); }}
        disarm_alarm() {{ echo disarming; }}
        clear_nospace_if_room
    """
    assert finish(start(f"set -- up; {script}")) == (0, "disarming\n")
    status, output = finish(start(f"set -- down; {script}"))
    assert (status, "infra1" in output, "disarming" in output) == (14, True, False)


@pytest.mark.parametrize(
    ("metric", "flag", "quota"),
    [
        ("8.589934592e+09", "1000", 8 << 30),
        ("-1", "1000", 10**18 - 1),
        ("", "1073741824", 1 << 30),
        ("", "0x309", 777),
        ("", "-1", 10**18 - 1),
        ("", "0", 2 << 30),
        ("", "", 777),
    ],
)
def test_quota_comes_from_etcd_then_the_manifest_then_the_bundle(start, tmp_path, metric, flag, quota):
    if flag:
        (tmp_path / "etcd.yaml").write_text(f"    - command:\n    - etcd\n    - --quota-backend-bytes={flag}\n")
    script = f"""
        CONF+=([CLIENT_PORT]=2379 [QUOTA_BYTES]=777) POD_MANIFEST=etcd.yaml
        send_tls_request() {{ [[ -n "{metric}" ]] && echo etcd_server_quota_backend_bytes {metric}; }}
        read_quota 192.0.2.1
    """
    assert finish(start(script)) == (0, str(quota))


def test_leadership_goes_to_the_voter_with_the_longest_log(start):
    script = """
        CONF[CLIENT_PORT]=2379 OTHER_MEMBERS=(silent learner lagging best other-leader)
        fetch_etcd_status() { JSON_FIELDS=([leader]=1 [header.member_id]=${OWN_ID}); }
        status() { printf '{"header":{"member_id":"%s"},"raftIndex":"%s","leader":"%s","isLearner":%s}' "$@"; }
        etcd_request_all() {
          HTTP_BODY_BY_MEMBER=([silent]='' [learner]=$(status 2 900 1 true) [lagging]=$(status 3 99 1 false)
            [best]=$(status 4 100 1 false) [other-leader]=$(status 5 900 7 false))
        }
        transfer_leadership() { echo "$1"; }
        OWN_ID=1 hand_over_leadership
        ! OWN_ID=6 hand_over_leadership
    """
    assert finish(start(script)) == (0, "4\n")


def test_lock_is_released_although_the_defragmentation_gets_no_response(start, tmp_path):
    script = "trap on_exit EXIT; take_cluster_lock maintenance; ls bundlegen-*; defragment_database 1"
    status, output = finish(start(f"TRANSACTION_STATE=none; {script} && exit 1 || exit 14"))
    assert (status, "bundlegen-lock-maintenance" in output, [*tmp_path.glob("bundlegen-*")]) == (14, True, [])


@pytest.mark.parametrize("is_defragmenting", [False, True])
def test_claim_is_renewed_while_its_run_lives_or_etcd_defragments(start, tmp_path, is_defragmenting):
    def list_claims():
        return sorted(tmp_path.glob("bundlegen-lock-*"))

    def is_renewed():
        before = list_claims()
        time.sleep(1)
        return list_claims() != before

    if is_defragmenting:
        (tmp_path / "defragmenting").touch()
    clock = 't=0; get_uptime_seconds() { printf -v "$1" $((t += CLAIM_RENEWAL_SECONDS)); }'
    with start(f"{clock}; take_cluster_lock maintenance; echo $LOCK_KEEPER_PID; exec sleep 60") as run:
        keeper = Path("/proc", run.stdout.readline().strip(), "cwd")
        wait_until(is_renewed)
        assert len(list_claims()) <= 3
        run.kill()
    if is_defragmenting:
        wait_until(is_renewed)
        (tmp_path / "defragmenting").unlink()
    wait_until(lambda: not keeper.exists())


@pytest.mark.parametrize(
    ("purpose", "wait", "age", "waits"),
    [("reboot", "", 0, False), ("reboot", "9", 0, True), ("reboot", "", 3600, True), ("restart", "", 0, True)],
)
def test_only_a_check_before_a_reboot_refuses_at_once_if_it_loses_the_race(start, purpose, wait, age, waits):
    """The other host's claim appears together with this one's."""
    script = f"""
    add_claim() {{ : > "${{CLAIM_PREFIX}}reboot-{int(time.time()) - age}.1.1-infra1"; printf -v "$1" own; }}
    WAIT={wait} LOCK_WAIT_SECONDS=1; take_cluster_lock {purpose}"""
    status, output = finish(start(script))
    assert (status, "Waiting" in output) == (1, waits)


@pytest.mark.parametrize(("outage_seconds", "status"), [(0, 0), (100, 1)])
def test_claim_does_not_expire_while_its_holder_cannot_renew_it(start, outage_seconds, status):
    script = f"""
    : > "${{CLAIM_PREFIX}}restart-1.1.1-infra1"
    t=0; get_uptime_seconds() {{ printf -v "$1" "$t"; }}; sleep() {{ t=$((t + 10)); }}; start_lock_keeper() {{ :; }}
    etcd_post_json() {{ ((t < 50 || t >= 50 + {outage_seconds})) && etcd_write_json "$@"; }}
    LOCK_WAIT_SECONDS=200; take_cluster_lock restart"""
    assert finish(start(script))[0] == status


def test_timer_acts_only_when_there_is_enough_to_gain(start):
    """The sizes are in MiB, and the quota is 2048 MiB."""
    expected = {
        (90, 1): "",
        (400, 300): "",
        (400, 200): "defragment",
        (1700, 1400): "defragment",
        (1700, 1690): "compact",
    }
    script = f"MEASURED_QUOTA_BYTES={2048 * MIB}\n"
    for size, used in expected:
        script += f"""MEASURED_FILE_BYTES={size * MIB} MEASURED_USED_BYTES={used * MIB}
            needs_compaction && printf compact; is_defragmentation_worthwhile && printf defragment; echo\n"""
    assert finish(start(script))[1].splitlines() == list(expected.values())
