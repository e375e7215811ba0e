"""What keeps two histories of one cluster apart on a host: the start record, and the stop of a member that differs."""

import json
import shutil

import pytest

from tests.support.shell.change_payloads import THREE_MEMBERS, renew_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.payload import GUARD, HEALTH, Payload
from tests.support.shell.restore import DATA_MARKER, MEMBER_DIR, restore_local_member, run_restore


def test_member_that_differs_is_stopped_and_cannot_start_with_that_data_again(beside_two):
    host, payload = beside_two, Payload(members=THREE_MEMBERS)
    host.set_stub("hash", '{"header":{},"hash":222,"compact_revision":"5"}')
    output = host.expect_exit(14, payload)
    assert "THE MEMBERS HOLD DIFFERENT DATA" in output
    assert "rejoin" in output
    assert not host.is_listening("10.0.0.6", 2379)
    assert list(host.path(MEMBER_DIR).glob("wal/*.wal"))
    assert json.loads(host.receipts()[-1].read_text())["exitCode"] == 14
    assert host.execute("/bin/bash", "-p", GUARD).returncode == 1
    checks = json.loads(host.execute(HEALTH, "--json").stdout)["checks"]
    assert [check["verdict"] for check in checks if check["name"] == "data"] == ["failed"]
    assert "data-dir" in host.expect_refusal(renew_payload(members=THREE_MEMBERS))


def test_restore_is_spent_once_the_data_with_which_it_has_served_is_deleted(three):
    snapshot = restore_local_member(three)
    three.write(DATA_MARKER, "clientURLs")
    run_restore(three, "rollback")
    (restored_data,) = three.path("/var/lib/etcd").glob("member.bundlegen-*")
    shutil.rmtree(restored_data)
    assert three.expect_refusal(restore_payload(VALID_SNAPSHOT), "stop") == {"data-dir"}
    assert "withdraw cluster.yaml --change 2-restore" in run_restore(three, "--snapshot", snapshot, expect=11)


@pytest.mark.long("test_restore_interleavings.py covers the decision every day")
def test_restore_that_never_served_can_start_from_the_snapshot_again(three):
    run_restore(three, "stop")
    three.set_stub("etcd-mode", "waiting")
    snapshot = restore_local_member(three)
    run_restore(three, "rollback")
    (restored_data,) = three.path("/var/lib/etcd").glob("member.bundlegen-*")
    shutil.rmtree(restored_data)
    run_restore(three, "stop")
    assert "was restored from the snapshot" in run_restore(three, "--snapshot", snapshot)
