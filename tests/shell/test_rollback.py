"""Scope of a rollback: it reverts the changes of its own bundle and nothing else."""

import json
import subprocess

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, renew_payload, restore_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, PKI, POD_MANIFEST, Payload

INSTALLED_COPY = f"{CLUSTER_STATE_DIR}/bundle"
ROLLBACK_TO_CREATE = ("rollback", "--to", "create")


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def assert_exits_without_changes(host, code, payload, *arguments):
    """Run the bundle, and assert its exit code and that it did not change the host."""
    before, pid = host.tree(times=True, receipts=True), host.read_stub("etcd-pid")
    host.expect_exit(code, payload, *arguments)
    assert (host.tree(times=True, receipts=True), host.read_stub("etcd-pid")) == (before, pid)


def test_rollback_refuses_before_it_would_pair_the_previous_certificate_with_a_locked_key(member):
    renewal, key = renew_payload(), f"{PKI}/etcd/server.key"
    member.expect_exit(0, renewal)
    assert member.execute("/usr/bin/mount", "--bind", "-o", "ro", key, key).returncode == 0
    assert_exits_without_changes(member, 11, renewal, "rollback")
    member.execute("/usr/bin/umount", key)
    member.expect_exit(0, renewal, "rollback")


def test_health_names_an_unfinished_rollback_whatever_it_has_changed_so_far(member):
    def assert_reported(exit_code):
        result = member.execute(HEALTH, "--json")
        check = next(check for check in json.loads(result.stdout)["checks"] if check["name"] == "unfinished")
        assert "an unfinished rollback" in check["text"]
        assert f"{INSTALLED_COPY}/install.sh rollback" in check["hint"]
        assert result.returncode == exit_code

    member.expect_exit(0, renew_payload())
    journal = max(member.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal"))
    journal.write_text(f"{journal.read_text()}undo\n")
    assert_reported(0)
    member.path(POD_MANIFEST).write_text(f"{member.path(POD_MANIFEST).read_text()}# The previous version.\n")
    assert_reported(0)
    member.path(f"{PKI}/etcd/server.key").unlink()
    assert_reported(14)


@pytest.mark.parametrize("change", [pytest.param(configure_payload(), marks=LONG), restore_payload(b"")])
def test_rollback_of_change_that_never_ran_does_nothing(member, change):
    """Regression test: on a host that had run only the first change, this used to destroy the member."""
    assert_exits_without_changes(member, 0, change, "rollback")


@pytest.mark.parametrize(
    "payload",
    [
        Payload(host="infra1", members=THREE_MEMBERS),
        Payload(members=THREE_MEMBERS, token="token-2", ca="two"),
        restore_payload(b"", token="token-2-2-abcdef01", ca="two"),
    ],
    ids=["another host", "another cluster", "another cluster restored"],
)
def test_rollback_and_uninstall_refuse_bundle_of_another_host_or_cluster(member, payload):
    for arguments in (("uninstall",), (*ROLLBACK_TO_CREATE, "--yes")):
        assert_exits_without_changes(member, 10, payload, *arguments)


def test_uninstall_with_bundle_of_another_cluster_name_makes_no_claim_about_the_host(member):
    payload = Payload(conf={"CLUSTER": "other", "STATE_DIR": "/var/lib/bundlegen/other"})
    assert "no changes for the cluster other on this host" in member.expect_exit(0, payload, "uninstall")


def test_rollback_refuses_when_a_newer_change_is_installed(member):
    member.ensure_installed(configure_payload())
    member.expect_refusal(Payload(), "rollback")


@pytest.mark.long("the terminal test also rolls back to an earlier change")
def test_installed_copy_rolls_back_latest_change_or_to_an_earlier_one(member):
    trees = [member.tree()]
    for name in ("2-configure", "3-configure"):
        member.ensure_installed(configure_payload(name))
        trees.append(member.tree())
    assert member.run(INSTALLED_COPY, *ROLLBACK_TO_CREATE).returncode == 2  # Not confirmed.
    assert member.tree() == trees[2]
    assert member.run(INSTALLED_COPY, "rollback").returncode == 0
    assert member.tree() == trees[1]
    assert member.run(INSTALLED_COPY, *ROLLBACK_TO_CREATE, "--yes").returncode == 0
    assert member.tree() == trees[0]
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["undone"]) == ("rolled-back", ["2-configure"])


def test_killed_rollback_of_two_changes_resumes_to_its_original_target(member):
    first = member.tree()
    member.ensure_installed(configure_payload("2-configure"))
    directory = member.unpack(configure_payload("3-configure"))
    assert member.run(directory, "install").returncode == 0
    member.run_with_fault(directory, *ROLLBACK_TO_CREATE, "--yes", at="mv ")
    # Both journals record that their rollback has begun, and neither has been discarded yet.
    journals = member.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal")
    assert sum("\nundo\n" in journal.read_text() for journal in journals) == 2
    assert member.run(directory, "rollback", "--yes").returncode == 0
    assert member.tree() == first


@pytest.mark.long("only interactive rollbacks ask for confirmation")
@pytest.mark.parametrize(("answer", "code"), [("yes", 0), ("", 2)])
def test_rollback_to_earlier_change_asks_for_confirmation_on_a_terminal(member, answer, code):
    member.ensure_installed(configure_payload())
    script = f"/bin/bash -p {INSTALLED_COPY}/install.sh {' '.join(ROLLBACK_TO_CREATE)}"
    arguments = member.command(["/usr/bin/script", "-qec", script, "/dev/null"])
    result = subprocess.run(arguments, input=f"{answer}\n", capture_output=True, text=True, timeout=100, check=False)
    assert result.returncode == code, result.stdout
    assert (b"--snapshot-count=2000" in member.path(POD_MANIFEST).read_bytes()) is (code != 0)


@pytest.mark.parametrize(
    "arguments", [("rollback", "--to", "9-configure"), ("rollback", "--to", "../etc")], ids=" ".join
)
def test_rollback_to_unknown_change_is_a_usage_error(member, arguments):
    assert_exits_without_changes(member, 2, Payload(), *arguments)


@pytest.mark.long("repairs are rarely rolled back")
def test_rollback_of_a_repair_keeps_the_member_installed(member):
    member.path(POD_MANIFEST).chmod(0o644)
    before = member.tree()
    member.ensure_installed(Payload())
    member.expect_exit(0, Payload(), "rollback", "--yes")
    assert member.tree() == before
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["undone"]) == ("repair-undone", [])


@pytest.mark.long("a regression would only make a second rollback necessary")
def test_rollback_reverts_a_change_together_with_its_repair(member):
    """One rollback is enough, even if the bundle has run twice."""
    pod = member.path(POD_MANIFEST).read_bytes()
    member.ensure_installed(configure_payload())
    member.path(HEALTH).chmod(0o700)
    member.expect_exit(0, configure_payload())
    member.expect_exit(0, configure_payload(), "rollback")
    assert member.path(POD_MANIFEST).read_bytes() == pod
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], set(receipt["undone"])) == ("rolled-back", {configure_payload().conf["CHANGE"]})


@pytest.mark.long("preflight_cases.py covers the `unfinished` check")
def test_interrupted_run_is_rolled_back_only_by_its_own_bundle(member):
    directory = member.unpack(configure_payload("2-configure"), "/run/stopped")
    assert member.run_with_fault(directory, "install", at=40).returncode == -9
    assert_exits_without_changes(member, 0, configure_payload("3-configure"), "rollback")
    member.expect_refusal(configure_payload("3-configure"))
    assert member.run(directory, "rollback").returncode == 0
    assert b"--snapshot-count=10000" in member.path(POD_MANIFEST).read_bytes()


@pytest.mark.long("test_killed.py covers the usual case, in which the bundle still exists")
def test_another_bundle_can_uninstall_run_that_was_killed_before_copying_itself(host):
    """The original bundle may have been rebuilt, and no longer exist."""
    chmod_stub = host.write("/usr/local/sbin/chmod", "#!/bin/sh\nkill -9 $PPID\n")
    chmod_stub.chmod(0o755)
    host.expect_exit(-9, Payload())
    chmod_stub.unlink()
    other_payload = Payload(token="token-2", ca="two")
    host.expect_refusal(other_payload)
    host.expect_exit(0, other_payload, "uninstall")
    host.expect_exit(0, other_payload)
