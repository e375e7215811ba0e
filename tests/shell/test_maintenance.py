"""The lock and the thresholds of `bundlegen-maintain`. tests/e2e/test_maintain.py runs it against real members."""

import subprocess

import pytest

from bundlegen.bundle import install_script

# Each of etcd's roles is a file in the current directory.
HARNESS = r"""
source <(sed '$d' install.sh)
CONF=([ADDRESS]=192.0.2.1 [HEALTH_COMMAND]=health)
MEMBER_ROLE_BY_ID=([1]=voter [2]=voter [3]=voter)
sleep() { command sleep 0.02; }
print_tool_command() { echo "$*"; }
etcd_write_json() {
  local role count=0
  HTTP_STATUS=200 JSON_FIELDS=()
  role=${3#*:\"}
  case $2 in
    */add) : > "${role%\"*}" ;;
    */delete) rm -f "${role%\"*}" ;;
    */defragment) HTTP_STATUS='' ;;
    */list)
      for role in bundlegen-*; do
        JSON_FIELDS[roles.$((count++))]=${role}
      done
      sleep
      ;;
  esac
}
"""
MIB = 1 << 20


@pytest.fixture
def start(tmp_path):
    (tmp_path / "install.sh").write_bytes(install_script.build_install_script())
    return lambda script: subprocess.Popen(
        ["/bin/bash", "-c", HARNESS + script], cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


def finish(process):
    output, _ = process.communicate(timeout=60)
    return process.returncode, output


def test_members_that_claim_the_lock_at_once_take_turns(start, tmp_path):
    for member_id in (1, 2, 3):
        (tmp_path / f"bundlegen-maintain-{member_id}").touch()
    script = (
        "wait_for_maintenance_lock {}; echo in >> log; command sleep 0.1; echo out >> log; release_maintenance_lock"
    )
    processes = [start(script.format(member_id)) for member_id in (1, 2, 3)]
    assert [finish(process)[0] for process in processes] == [0, 0, 0]
    assert (tmp_path / "log").read_text().split() == ["in", "out"] * 3
    assert list(tmp_path.glob("bundlegen-*")) == []


@pytest.mark.parametrize(("holder", "status"), [(1, 15), (3, 15), (99, 0)])
def test_claim_blocks_only_if_it_belongs_to_a_current_member(start, tmp_path, holder, status):
    (tmp_path / f"bundlegen-maintain-{holder}").touch()
    actual, output = finish(start("WAIT=0; wait_for_maintenance_lock 2"))
    assert (actual, f"role delete bundlegen-maintain-{holder}" in output) == (status, status != 0)


def test_lock_is_kept_while_a_defragmentation_may_still_run(start, tmp_path):
    assert finish(start("wait_for_maintenance_lock 2; defragment_database; release_maintenance_lock"))[0] == 0
    assert (tmp_path / "bundlegen-maintain-2").exists()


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


def test_lock_and_quorum_are_confirmed_again_after_a_compaction(start):
    """A compaction can outlast the lease of the restart lock, and another member can fail meanwhile."""
    script = f"""
        CONF[HOST]=infra0 SCHEDULED=no DOWNTIME=no
        MEASURED_QUOTA_BYTES={100 * MIB} MEASURED_FILE_BYTES={90 * MIB} MEASURED_USED_BYTES={90 * MIB}
        require_maintainable_member() {{ printf -v "$1" 1; }}
        wait_for_maintenance_lock() {{ :; }}
        require_defragmentation_space() {{ :; }}
        assess_quorum() {{ :; }}
        measure_database() {{ MEASURED_USED_BYTES={MIB}; }}
        request_restart_lock() {{ echo locked; }}
        compact_history() {{ QUORUM_STATE=lost QUORUM_MESSAGE='a member has failed'; }}
        defragment_database() {{ echo defragmenting; exit; }}
        do_maintain
    """
    status, output = finish(start(script))
    assert "defragmenting" not in output
    assert (status, output.count("locked")) == (11, 2)
    assert "a member has failed" in output
