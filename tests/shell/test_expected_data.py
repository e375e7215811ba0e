"""``--expect-data`` and ``stop --local``, with which a recovery step checks its reason on the host."""

import shlex
import subprocess

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, replace_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.member_data import DATA_DIR, IDENTITY, POSITION, write_member_data
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    kill_peers,
    lose_address,
    member_list_json,
    stop_local_member,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, POD_MANIFEST, Payload
from tests.support.shell.restore import put_snapshot, run_restore

CREATE = Payload(members=THREE_MEMBERS)
RESTORE = restore_payload(VALID_SNAPSHOT)


@pytest.fixture
def member(three):
    write_member_data(three)
    return three


def is_running(host):
    return host.is_listening(host.address, 2380)


@pytest.mark.parametrize("state", ["", "None", "a", "a:b:1", "A:B", "a:b:01:2", "a:b:$(x):2", f"{'a' * 17}:b"])
def test_malformed_state_is_a_usage_error(state, tmp_path):
    CREATE.write(tmp_path / "payload")
    command = ["bash", tmp_path / "payload/install.sh", "stop", "--local", "--expect-data", state]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, "CLUSTERID:MEMBERID" in result.stderr) == (2, True)


def test_every_verb_refuses_a_serving_member_that_was_expected_to_be_down(member):
    for payload, verb, state in (
        (RESTORE, "install", POSITION),
        (RESTORE, "stop", "none"),
        (CREATE, "stop --local", POSITION),
        (CREATE, "uninstall", "5:6"),
        (CREATE, "uninstall --local", POSITION),
        (CREATE, "uninstall --local", IDENTITY),
        (CREATE, "rejoin", "none"),
        (CREATE, "snapshot", POSITION),
    ):
        before = member.tree(times=True, receipts=True)
        output = member.expect_exit(11, payload, *verb.split(), "--expect-data", state)
        assert "at term 2, index 50, and etcd is serving" in output
        assert member.tree(times=True, receipts=True) == before
    assert is_running(member)


def test_member_without_a_leader_must_have_the_expected_identity_and_position(member):
    member.set_stub("etcd-mode", "waiting")
    for state in ("none", IDENTITY[:-1], f"{IDENTITY}:3:50"):
        member.expect_refusal(CREATE, "uninstall", "--local", "--expect-data", state)
    assert "stop --local" in member.expect_exit(11, CREATE, "uninstall", "--local", "--expect-data", f"{IDENTITY}:2:5")
    for _ in range(2):
        member.expect_exit(0, CREATE, "uninstall", "--local", "--expect-data", POSITION)
    assert not member.path(DATA_DIR).exists()


def test_serving_member_whose_data_directory_is_gone_is_protected(member):
    member.path(DATA_DIR).rename(member.path("/var/lib/elsewhere"))
    member.expect_refusal(CREATE, "uninstall", "--local", "--expect-data", "none")
    stop_local_member(member)
    member.expect_refusal(CREATE, "snapshot", "--expect-data", POSITION)


def test_restore_compares_after_stop_but_not_when_it_is_resumed(member):
    snapshot = put_snapshot(member)
    output = run_restore(member, "stop", "--expect-data", IDENTITY)
    assert "is serving" in output
    assert "will lose all writes" in output
    kill_peers(member, *PEER_NAMES)
    member.set_stub("etcd-mode", "waiting")
    run_restore(member, "--snapshot", snapshot, "--expect-data", f"{IDENTITY}:2:49", expect=11)
    arguments = ("--snapshot", snapshot, "--expect-data", POSITION)
    assert member.run_with_fault(member.unpack(RESTORE), *arguments, at=f"{POD_MANIFEST}").fault_injected
    member.expect_exit(0, RESTORE, *arguments)


@pytest.mark.long("the restore covers a resumed install")
def test_killed_replacement_is_resumed_with_the_same_command(member):
    member.set_stub("members", member_list_json(LOCAL_MEMBER))
    stop_local_member(member)
    directory, arguments = member.unpack(replace_payload()), ("--expect-data", POSITION)
    assert member.run_with_fault(directory, *arguments, at=f".etcd.yaml.bundlegen {POD_MANIFEST}").fault_injected
    for _ in range(2):
        assert member.run(directory, *arguments).returncode == 0


def test_local_stop_refuses_a_member_that_might_not_start_again(member):
    member.write(f"{POD_MANIFEST}.old", "metadata:\n  name: etcd\n")
    assert "etcd.yaml.old" in member.expect_exit(11, CREATE, "stop", "--local")
    assert is_running(member)


def test_local_stop_changes_no_file_and_keeps_the_quorum(member):
    kill_peers(member, "infra1")
    assert "--accept-downtime" in member.expect_exit(11, CREATE, "stop", "--local")
    assert is_running(member)
    before = member.tree()
    assert member.run(f"{CLUSTER_STATE_DIR}/bundle", "stop", "--local", "--accept-downtime").returncode == 0
    assert (is_running(member), member.tree()) == (False, before)
    member.execute("/usr/local/sbin/systemctl", "start", "kubelet.service")
    member.wait_until(lambda: is_running(member))


def test_local_stop_kills_an_etcd_that_ignores_sigterm_and_notes_that_until_it_serves(member):
    member.execute("/bin/sh", "-c", "kill -STOP $(cat /var/stub/etcd-pid)")
    assert "SIGKILL" in member.expect_exit(0, CREATE, "stop", "--local")
    assert not is_running(member)
    assert member.install(CREATE, "report", env={"USER_PWD": "/root"}).returncode == 0
    (report,) = member.path("/root").glob("*.report.txt")
    assert '"wasRestartTried": true' in report.read_text()
    member.execute("/usr/local/sbin/systemctl", "start", "kubelet.service")
    member.expect_exit(0, CREATE, "health", "--wait", "60")
    assert not list(member.path("/run").glob("*.restart"))


@pytest.mark.long("only affects cloned machines")
def test_local_stop_works_without_the_address(member):
    lose_address(member, member.address)
    member.expect_exit(0, CREATE, "stop", "--local", "--expect-data", POSITION)


def decline_on_terminal(member, payload, verb):
    """Run a verb on a terminal, answer its question with "no", and return what it has printed before it."""
    command = shlex.join(member.command(["/bin/bash", "-p", f"{member.unpack(payload)}/install.sh", *verb.split()]))
    result = subprocess.run(
        ["script", "--quiet", "--return", "--command", command, "/dev/null"],
        input="no\n", capture_output=True, text=True, timeout=200, check=False,
    )  # fmt: skip
    assert result.returncode == 2, result.stdout
    return result.stdout.partition("Type yes")[0]


def test_terminal_is_asked_before_a_restore_is_rolled_back(member):
    snapshot = put_snapshot(member)
    run_restore(member, "stop")
    kill_peers(member, *PEER_NAMES)
    run_restore(member, "--snapshot", snapshot)
    assert "rolls back a restore" in decline_on_terminal(member, RESTORE, "rollback")
    assert is_running(member)


@pytest.mark.parametrize(
    ("payload", "verb"),
    [
        (CREATE, "uninstall"),
        (RESTORE, "stop"),
        pytest.param(CREATE, "rollback", marks=LONG),
        pytest.param(CREATE, "stop --local", marks=LONG),
        pytest.param(CREATE, "uninstall --local", marks=LONG),
    ],
)
def test_terminal_is_told_what_a_serving_member_holds_before_the_question(member, payload, verb):
    output = decline_on_terminal(member, payload, verb)
    assert "member 1 of cluster 4d at revision 42, with a database of 20 KiB" in " ".join(output.split())
    assert is_running(member)
