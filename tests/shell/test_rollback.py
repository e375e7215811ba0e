"""Rollback undoes what this very bundle did, and nothing else."""

import json
import subprocess

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, restore_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, POD_MANIFEST, Payload

COPY = f"{CLUSTER_STATE_DIR}/bundle"
AN_EARLIER_ONE = ("rollback", "--to", "create")


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def untouched(host, code, payload, *words):
    """The run ends with this code, and the host is as it was."""
    before, pid = host.tree(times=True, receipts=True), host.read_stub("etcd-pid")
    host.expect_exit(code, payload, *words)
    assert (host.tree(times=True, receipts=True), host.read_stub("etcd-pid")) == (before, pid)


@pytest.mark.parametrize("change", [pytest.param(configure_payload(), marks=LONG), restore_payload(b"")])
def test_on_a_host_that_did_not_run_it(member, change):
    """The way back of a second change, followed on a host that only ran the first: this destroyed the member."""
    untouched(member, 0, change, "rollback")


@pytest.mark.parametrize(
    "payload",
    [
        Payload(host="infra1", members=THREE_MEMBERS),
        Payload(members=THREE_MEMBERS, token="token-2", ca="two"),
        restore_payload(b"", token="token-2-2-abcdef01", ca="two"),
    ],
    ids=["another host", "another cluster", "another cluster restored"],
)
def test_on_a_host_that_is_not_the_bundles(member, payload):
    """Another member's, or that of a cluster with the same name and addresses."""
    for words in (("uninstall",), (*AN_EARLIER_ONE, "--yes")):
        untouched(member, 10, payload, *words)


def test_a_newer_change_stands_on_it(member):
    member.ensure_installed(configure_payload())
    member.expect_refusal(Payload(), "rollback")


@pytest.mark.long("test_it_asks_on_a_terminal goes back to an earlier one")
def test_the_newest_or_to_an_earlier_one(member):
    """With the copy that is left on the host."""
    trees = [member.tree()]
    for name in ("2-configure", "3-configure"):
        member.ensure_installed(configure_payload(name))
        trees.append(member.tree())
    assert member.run(COPY, *AN_EARLIER_ONE).returncode == 2  # nobody says yes
    assert member.tree() == trees[2]
    assert member.run(COPY, "rollback").returncode == 0
    assert member.tree() == trees[1]
    assert member.run(COPY, *AN_EARLIER_ONE, "--yes").returncode == 0
    assert member.tree() == trees[0]
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["undone"]) == ("rolled-back", ["2-configure"])


@pytest.mark.long("test_killed.py kills rollbacks")
def test_killed_between_two_changes_it_goes_on_to_the_one_that_was_asked_for(member):
    first = member.tree()
    member.ensure_installed(configure_payload("2-configure"))
    folder = member.unpack(configure_payload("3-configure"))
    assert member.run(folder, "install").returncode == 0
    member.run_with_fault(folder, *AN_EARLIER_ONE, "--yes", at=12)
    # both say that they are being undone, and neither is forgotten yet
    journals = member.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal")
    assert sum("\nundo\n" in journal.read_text() for journal in journals) == 2
    assert member.run(folder, "rollback").returncode == 0
    assert member.tree() == first


@pytest.mark.parametrize(("answer", "code"), [("yes", 0), ("", 2)])
def test_it_asks_on_a_terminal(member, answer, code):
    member.ensure_installed(configure_payload())
    script = f"/bin/bash -p {COPY}/install.sh {' '.join(AN_EARLIER_ONE)}"
    words = member.command(["/usr/bin/script", "-qec", script, "/dev/null"])
    done = subprocess.run(words, input=f"{answer}\n", capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == code, done.stdout
    assert (b"--snapshot-count=2000" in member.path(POD_MANIFEST).read_bytes()) is (code != 0)


@pytest.mark.parametrize("words", [("rollback", "--to", "9-configure"), ("rollback", "--to", "../etc")], ids=" ".join)
def test_to_what_is_none(member, words):
    untouched(member, 2, Payload(), *words)


@pytest.mark.long("few look at the receipt of a repair")
def test_a_repair_is_undone_alone(member):
    """A member is not taken away where only a mode was put right, and the receipt does not say so either."""
    member.path(POD_MANIFEST).chmod(0o644)
    before = member.tree()
    member.ensure_installed(Payload())
    member.expect_exit(0, Payload(), "rollback")
    assert member.tree() == before
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["undone"]) == ("repair-undone", [])


def test_a_change_is_undone_with_its_repair(member):
    """Whoever rolls back once is rid of the change, also if its bundle has run twice."""
    pod = member.path(POD_MANIFEST).read_bytes()
    member.ensure_installed(configure_payload())
    member.path(HEALTH).chmod(0o700)
    member.expect_exit(0, configure_payload())
    member.expect_exit(0, configure_payload(), "rollback")
    assert member.path(POD_MANIFEST).read_bytes() == pod
    receipt = json.loads(member.receipts()[-1].read_text())
    assert (receipt["outcome"], set(receipt["undone"])) == ("rolled-back", {configure_payload().conf["CHANGE"]})


@pytest.mark.long("preflight_cases.py: unfinished")
def test_an_interrupted_run_of_another_bundle(member):
    folder = member.unpack(configure_payload("2-configure"), "/run/stopped")
    assert member.run_with_fault(folder, "install", at=40).returncode == -9
    untouched(member, 0, configure_payload("3-configure"), "rollback")
    member.expect_refusal(configure_payload("3-configure"))
    assert member.run(folder, "rollback").returncode == 0
    assert b"--snapshot-count=10000" in member.path(POD_MANIFEST).read_bytes()


@pytest.mark.long("test_killed.py: the bundle is still there")
def test_killed_before_it_has_left_a_copy(host):
    """Its bundle was made anew and is no more."""
    place = host.write("/usr/local/sbin/chmod", "#!/bin/sh\nkill -9 $PPID\n")
    place.chmod(0o755)
    host.expect_exit(-9, Payload())
    place.unlink()
    another = Payload(token="token-2", ca="two")
    host.expect_refusal(another)
    host.expect_exit(0, another, "uninstall")
    host.expect_exit(0, another)
