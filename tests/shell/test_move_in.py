"""A restore as a cluster's first change: the snapshot is chosen at run time, and members never mix snapshots."""

import hashlib
import re

import pytest

from tests.support.etcd_database import SNAPSHOT_REVISION, make_database, make_snapshot
from tests.support.shell.bare_host import BINARY_DIR, describe_host, make_bare, with_binaries
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, restore_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.members import compute_cluster_id, compute_member_id
from tests.support.shell.payload import PKI, POD_MANIFEST
from tests.support.shell.restore import DATA_MARKER, MEMBER_DIR, put_snapshot, snapshot_host_files

OTHER_SNAPSHOT = make_snapshot("3.5.0")


def move_in_payload(name="1-restore", **conf):
    return restore_payload(b"", name, before={}, token="token-1", conf={"SNAPSHOT_SHA256": "", **conf})


def compute_token(snapshot):
    return f"token-1-{snapshot[-32:].hex()}-0"


def start_restored_peer(host, name, snapshot):
    token = compute_token(snapshot)
    host.start_peer(name, THREE_MEMBERS[name])
    host.set_stub(f"{name}/cluster", f"{int(compute_cluster_id(*THREE_MEMBERS.values(), token=token)):x}")


def test_member_joins_only_peers_with_the_same_snapshot(host):
    start_restored_peer(host, "infra1", OTHER_SNAPSHOT)
    snapshot = put_snapshot(host)
    output = host.expect_exit(11, move_in_payload(), "--snapshot", snapshot)
    assert "restored from a different snapshot than infra0" in output
    assert not host.path(MEMBER_DIR).exists()
    host.expect_exit(0, move_in_payload(), "--snapshot", put_snapshot(host, OTHER_SNAPSHOT))


def test_final_snapshot_is_refused_until_the_rehearsal_is_rolled_back(host):
    host.expect_exit(0, move_in_payload(), "prepare")
    prepared_files = snapshot_host_files(host)
    assert host.path(f"{PKI}/etcd/server.key").exists()
    # kubelet notices the manifest at once only if it is already watching the directory.
    assert list(host.path(POD_MANIFEST).parent.iterdir()) == []
    host.expect_exit(0, move_in_payload(), "--snapshot", put_snapshot(host, OTHER_SNAPSHOT))
    host.write(DATA_MARKER)
    final = put_snapshot(host)
    assert host.expect_refusal(move_in_payload(), "--snapshot", final) == {"snapshot"}
    host.expect_exit(0, move_in_payload(), "rollback", "--yes")
    assert snapshot_host_files(host) == prepared_files
    host.expect_exit(0, move_in_payload(), "--snapshot", final)
    assert host.path(f"{MEMBER_DIR}/snap/db").read_bytes() == DATABASE
    assert not host.path(DATA_MARKER).exists()


@pytest.mark.long("it shows that a real change to the file is noticed; test_data_tables.py stubs that")
def test_snapshot_that_changes_during_the_restore_is_refused(host):
    before, snapshot = host.tree(), put_snapshot(host)
    result = host.run_with_fault(
        host.unpack(move_in_payload()),
        *("--snapshot", snapshot),
        at=" snapshot restore ",
        strike=lambda host: put_snapshot(host, OTHER_SNAPSHOT),
    )
    assert (result.fault_injected, result.returncode) == (True, 11), result.output
    assert host.tree() == before


def test_amended_move_refuses_the_data_of_the_earlier_build_until_it_is_rolled_back(host):
    snapshot, amended = put_snapshot(host), move_in_payload("2-restore", RESTORE_REVISION=str(4 * 10**9))
    host.expect_exit(0, move_in_payload(RESTORE_REVISION=str(2 * 10**9)), "--snapshot", snapshot)
    host.write(DATA_MARKER)
    assert host.expect_refusal(amended, "--snapshot", snapshot) == {"snapshot"}
    remedy = re.search("deletes nothing: (.*)", host.expect_exit(11, amended))[1]
    assert host.execute("/bin/bash", "-c", remedy).returncode == 0
    host.expect_exit(0, amended, "--snapshot", snapshot)
    assert host.path(f"{MEMBER_DIR}/bump").read_text() == str(4 * 10**9 - SNAPSHOT_REVISION)
    assert list(host.path("/var/lib").glob("etcd*/**/snap/mine"))


@pytest.mark.long("a regression would cause a refusal, or fail without a change to the host")
def test_only_the_install_needs_an_intact_snapshot(host):
    host.expect_exit(0, move_in_payload(), "preflight")
    assert host.expect_refusal(move_in_payload()) == {"snapshot"}
    for content in (DATABASE, VALID_SNAPSHOT[:-1], make_snapshot("3.9.0"), make_snapshot("3.5.0", key={b"x": b""})):
        assert host.expect_refusal(move_in_payload(), "--snapshot", put_snapshot(host, content)) == {"snapshot"}
    assert "quota" in host.expect_exit(11, move_in_payload(QUOTA_BYTES="512"), "--snapshot", put_snapshot(host))
    host.expect_exit(2, move_in_payload(), "stop")


@pytest.mark.long("test_restore.py covers a wrong checksum every day")
def test_bundle_built_for_a_snapshot_accepts_only_that_one(host):
    payload = move_in_payload(SNAPSHOT_SHA256=hashlib.sha256(VALID_SNAPSHOT).hexdigest())
    assert host.expect_refusal(payload, "--snapshot", put_snapshot(host, OTHER_SNAPSHOT)) == {"snapshot"}
    host.expect_exit(0, payload, "--snapshot", put_snapshot(host))


@pytest.mark.long("test_final_snapshot_is_refused_until_the_rehearsal_is_rolled_back covers a host with packages")
def test_bare_host_stays_prepared_after_a_failed_restore_until_it_is_uninstalled(host):
    make_bare(host)
    snapshot = put_snapshot(host)
    payload, before = with_binaries(move_in_payload()), describe_host(host)
    host.expect_exit(0, payload, "prepare")
    prepared_files = snapshot_host_files(host)
    assert host.path(f"{BINARY_DIR}/containerd").exists()
    host.set_stub("restore-fails", "no space left on device")
    host.expect_exit(13, payload, "--snapshot", snapshot)
    host.expect_exit(0, payload, "prepare")
    assert snapshot_host_files(host) == prepared_files
    host.expect_exit(0, payload, "uninstall")
    assert describe_host(host) == before


@pytest.mark.long("a regression would cause a refusal before the downtime")
def test_killed_preparation_is_completed_by_the_restore(host):
    assert host.run_with_fault(host.unpack(move_in_payload()), "prepare", at="systemctl restart").fault_injected
    host.expect_exit(0, move_in_payload(), "--snapshot", put_snapshot(host))
    host.expect_exit(0, move_in_payload(), "rollback", "--yes")
    assert not host.path(f"{PKI}/etcd/server.key").exists()


def test_preparation_leaves_a_running_member_alone(three):
    before, pid = three.tree(times=True), three.read_stub("etcd-pid")
    assert "cannot find the snapshot" in three.expect_exit(0, restore_payload(VALID_SNAPSHOT), "prepare")
    assert (three.tree(times=True), three.read_stub("etcd-pid")) == (before, pid)


def test_move_refuses_a_host_that_has_a_member(three):
    assert "data-dir" in three.expect_refusal(move_in_payload(), "--snapshot", put_snapshot(three))


@pytest.mark.long("the rollback of a failed first install has daily tests")
def test_failed_move_rolls_back_its_host(host):
    before = snapshot_host_files(host)
    host.set_stub("restore-fails", "no space left on device")
    host.expect_exit(13, move_in_payload(), "--snapshot", put_snapshot(host))
    assert snapshot_host_files(host) == before


@pytest.mark.long("test_uninstall.py covers the return of set-aside data every day")
@pytest.mark.parametrize("next_bundle", ["same", "later"])
def test_uninstalled_member_returns_with_its_data_and_needs_no_snapshot(host, next_bundle):
    host.expect_exit(0, move_in_payload(), "--snapshot", put_snapshot(host))
    host.write(DATA_MARKER)
    # The stub of the restore tool does not list the new member in the database.
    member_id = int(compute_member_id("https://10.0.0.6:2380", compute_token(VALID_SNAPSHOT)))
    entry = b'{"peerURLs":["https://10.0.0.6:2380"],"name":"infra0","clientURLs":[]}'
    host.path(f"{MEMBER_DIR}/snap/db").write_bytes(make_database(members={b"%x" % member_id: entry}))
    later = configure_payload("2-configure", after="1-restore", required="1-restore", members=THREE_MEMBERS)
    assert "Already installed" in host.expect_exit(0, move_in_payload())
    host.expect_exit(0, move_in_payload(), "uninstall")
    assert host.expect_refusal(move_in_payload(), "--snapshot", put_snapshot(host, OTHER_SNAPSHOT)) == {"snapshot"}
    host.expect_exit(0, move_in_payload() if next_bundle == "same" else later)
    assert host.path(DATA_MARKER).exists()
    assert host.path(POD_MANIFEST).exists()
