"""A sealed snapshot is opened before the downtime, and no plain copy outlasts its purpose."""

import os

import pytest

from tests.support.etcd_database import make_snapshot
from tests.support.fault_injection import kill_run
from tests.support.shell.change_payloads import restore_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.members import PEER_NAMES, kill_peers
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI
from tests.support.shell.restore import MEMBER_DIR, put_sealed_snapshot, put_snapshot, run_restore
from tests.support.shell.sealed_keys import seal_keys

MOVE_IN = {"before": {}, "name": "1-restore"}


def list_plain_copies(host):
    return sorted(path.name for path in host.path(CLUSTER_STATE_DIR).glob("unsealed*"))


def test_prepared_member_is_restored_without_the_drive_and_the_code(three):
    run_restore(three, "prepare", *put_sealed_snapshot(three))
    assert three.path(f"{CLUSTER_STATE_DIR}/unsealed.db").stat().st_mode & 0o777 == 0o600
    three.path("/media/stick/snapshot.sealed").unlink()
    run_restore(three, "stop")
    kill_peers(three, *PEER_NAMES)
    assert "Unsealing" not in run_restore(three)
    assert (three.path(f"{MEMBER_DIR}/snap/db").read_bytes(), list_plain_copies(three)) == (DATABASE, [])


def test_install_unseals_the_snapshot_if_the_prepared_copy_is_damaged(host):
    options = put_sealed_snapshot(host)
    run_restore(host, "prepare", *options, **MOVE_IN)
    copy = host.path(f"{CLUSTER_STATE_DIR}/unsealed.db")
    copy.write_bytes(VALID_SNAPSHOT[:-100] + b"x" * 68 + VALID_SNAPSHOT[-32:])
    run_restore(host, *options[:2], **MOVE_IN)
    assert (host.path(f"{MEMBER_DIR}/snap/db").read_bytes(), list_plain_copies(host)) == (DATABASE, [])


def test_plain_snapshot_next_to_the_sealed_one_needs_no_code(host):
    put_sealed_snapshot(host)
    environment = {"BUNDLEGEN_FILE": "/media/stick/infra0.run"}
    payload = restore_payload(VALID_SNAPSHOT, **MOVE_IN)
    result = host.install(payload, env=environment)
    assert (result.returncode, "put the plain snapshot next to" in result.stderr) == (2, True), result.stderr
    put_snapshot(host)
    assert host.install(payload, env=environment).returncode == 0


@pytest.mark.parametrize("fault", ["altered", "truncated", "other snapshot", "no space"])
def test_snapshot_that_cannot_be_unsealed_is_refused_and_leaves_nothing(host, fault):
    options = put_sealed_snapshot(host, make_snapshot("3.5.0") if fault == "other snapshot" else VALID_SNAPSHOT)
    file = host.path(options[1])
    content = file.read_bytes()
    file.write_bytes(
        {"altered": content[:-1] + bytes([content[-1] ^ 1]), "truncated": content[:-512]}.get(fault, content)
    )
    if fault == "no space":
        os.truncate(file, 1 << 42)
    before = host.tree()
    output = run_restore(host, *options, expect=11, **MOVE_IN)
    assert ("error: snapshot: " in output, "restoring it needs" in output, host.tree()) == (
        True,
        fault == "no space",
        before,
    )


def test_prepare_refuses_a_sealed_snapshot_that_ends_in_its_header(host):
    os.truncate(host.path(put_sealed_snapshot(host)[1]), 100)
    payload = restore_payload(VALID_SNAPSHOT, **MOVE_IN)
    result = host.install(payload, "prepare", env={"BUNDLEGEN_FILE": "/media/stick/infra0.run"})
    assert (result.returncode, "Copy snapshot.sealed again" in result.stderr) == (11, True), result.stderr


def test_serving_member_is_not_stopped_without_the_code_of_its_snapshot(three):
    options = put_sealed_snapshot(three)
    pid = three.read_stub("etcd-pid")
    output = run_restore(three, "stop", *options[:2], expect=2)
    assert ("delete it from the drive" in output, three.read_stub("etcd-pid")) == (True, pid)
    run_restore(three, "stop", *options)
    kill_peers(three, *PEER_NAMES)
    run_restore(three, *options[:2])


def test_repeated_restore_test_starts_from_the_snapshot_again(host):
    options = put_sealed_snapshot(host)
    run_restore(host, *options, **MOVE_IN)
    run_restore(host, "uninstall", "--yes", **MOVE_IN)
    os.truncate(host.path(options[1]), host.path(options[1]).stat().st_size - 512)
    test = restore_payload(VALID_SNAPSHOT, conf={"RESTORE_TEST": "1 1"}, **MOVE_IN)
    assert "the sealed snapshot is damaged" in host.expect_exit(11, test, *options)


def test_prepared_host_reuses_its_keys_only_if_they_are_the_bundles(host):
    payload, *unlock = seal_keys(host, restore_payload(VALID_SNAPSHOT, conf={"SEALED": "yes"}, **MOVE_IN))
    options = ("--snapshot", put_snapshot(host))
    host.expect_exit(0, payload, "prepare", *options, *unlock)
    host.write(f"{CLUSTER_STATE_DIR}/unlock-codes", "")
    key = host.path(f"{PKI}/etcd/server.key")
    content = key.read_bytes()
    key.write_bytes(host.path(f"{PKI}/etcd/peer.key").read_bytes() + b"\n")
    assert host.install(payload, *options).returncode in (2, 11)
    key.write_bytes(content)
    host.expect_exit(0, payload, *options)


def test_failed_install_deletes_its_own_copy_and_rollback_deletes_the_prepared_one(host):
    options = put_sealed_snapshot(host)
    host.set_stub("restore-fails", "broken")
    run_restore(host, *options, expect=13, **MOVE_IN)
    assert list_plain_copies(host) == []
    run_restore(host, "prepare", *options, **MOVE_IN)
    assert list_plain_copies(host) == ["unsealed.db"]
    run_restore(host, "rollback", "--yes", **MOVE_IN)
    assert list_plain_copies(host) == []


def test_copy_is_deleted_when_the_run_is_killed(host):
    def kill_and_wait(host):
        assert list_plain_copies(host) == ["unsealed.tmp"]
        kill_run(host)
        host.wait_until(lambda: not list_plain_copies(host))

    directory = host.unpack(restore_payload(VALID_SNAPSHOT, **MOVE_IN))
    result = host.run_with_fault(
        directory, "prepare", *put_sealed_snapshot(host), at="daemon-reload", strike=kill_and_wait
    )
    assert result.fault_injected, result.output
