"""Alarms during a replacement or a restore, which must not block the operation that cures them."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, remove_payload, replace_payload
from tests.support.shell.members import (
    LOCAL_MEMBER,
    LOCAL_MEMBER_ID,
    kill_peers,
    member_list_json,
    read_membership_requests,
)
from tests.support.shell.restore import put_snapshot, run_restore

FORMER_MEMBER_ID = "18446744073709551615"
ALONE = {"members": {"infra0": "10.0.0.6"}, "before": {"infra0": "10.0.0.6"}}
RESTORED_MEMBER_ID = "1"


@pytest.mark.long("alarms are rare, and the restore test covers clearing one")
@pytest.mark.parametrize("alarms", [f"{LOCAL_MEMBER_ID} CORRUPT\n", f"{FORMER_MEMBER_ID} CORRUPT\n"])
def test_replace_clears_alarm_of_replaced_or_former_member(beside_two, alarms):
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    beside_two.set_stub("alarms", alarms)
    beside_two.expect_exit(0, replace_payload())
    assert (read_membership_requests(beside_two), beside_two.read_stub("alarms")) == (["remove", "add", "promote"], "")


@pytest.mark.parametrize("member_id", ["2", pytest.param("0", marks=LONG)], ids=["other member", "unattributed"])
def test_replace_refuses_while_another_member_may_be_corrupt(beside_two, member_id):
    alarms = f"{LOCAL_MEMBER_ID} CORRUPT\n{member_id} CORRUPT\n"
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    beside_two.set_stub("alarms", alarms)
    output = beside_two.expect_exit(11, replace_payload())
    assert "on infra1: /usr/local/sbin/bundlegen-etcdctl alarm disarm" in output
    assert (read_membership_requests(beside_two), beside_two.read_stub("alarms")) == ([], alarms)


@pytest.mark.long("tests only a hint")
def test_add_refuses_with_the_command_that_clears_the_alarm(beside_two):
    beside_two.set_stub("members", member_list_json())
    beside_two.set_stub("alarms", f"{FORMER_MEMBER_ID} NOSPACE\n")
    assert "alarm disarm" in beside_two.expect_exit(11, add_payload())


@pytest.mark.long("tests only a hint")
def test_remove_by_another_member_refuses_with_the_command_that_clears_the_alarm(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    kill_peers(three, "infra2")
    three.set_stub("alarms", "2 CORRUPT\n")
    output = three.expect_exit(11, remove_payload("infra2"))
    assert "CORRUPT on infra2" in output
    assert "alarm disarm" in output
    three.set_stub("alarms", "")
    three.expect_exit(0, remove_payload("infra2"))
    assert f"{THREE_MEMBERS['infra2']}:" not in three.read_stub("members")


def test_restore_clears_the_alarms_in_the_snapshot(host):
    host.set_stub("alarms", f"{FORMER_MEMBER_ID} NOSPACE\n77 CORRUPT\n")
    output = run_restore(host, "--snapshot", put_snapshot(host), **ALONE)
    assert host.read_stub("alarms") == ""
    assert "warning: the snapshot was taken while the members' data was inconsistent" in output


@pytest.mark.long("the quota is rarely too small for the snapshot")
def test_restore_finishes_and_keeps_the_alarm_if_the_restored_database_is_full(host):
    host.set_stub("alarms", f"{FORMER_MEMBER_ID} NOSPACE\n{RESTORED_MEMBER_ID} NOSPACE\n")
    assert "ALARM NOSPACE" in run_restore(host, "--snapshot", put_snapshot(host), **ALONE)
    assert host.read_stub("alarms") == f"{RESTORED_MEMBER_ID} NOSPACE\n"


@pytest.mark.long("waits for a timeout")
def test_restore_resumes_after_an_unattributed_alarm_is_cleared_manually(host):
    host.set_stub("alarms", "0 CORRUPT\n")
    assert "alarm disarm" in run_restore(host, "--snapshot", put_snapshot(host), "--wait", "5", expect=13, **ALONE)
    host.set_stub("alarms", "")
    run_restore(host, **ALONE)
