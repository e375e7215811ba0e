"""The installer's operations against the response formats of etcd 3.6 and 3.7, which the test hosts do not run."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    remove_payload,
    renew_payload,
    upgrade_payload,
)
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response
from tests.support.shell.members import PEER_NAMES, member_list_json, read_member_names, read_membership_requests
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

RELEASES = ["3.6.14", "3.7.1"]


def read_health_verdicts(host):
    report = json.loads(host.execute(HEALTH, "--cluster", "--json").stdout)
    return {check["name"]: check["verdict"] for check in report["checks"]}


@pytest.mark.parametrize("release", [RELEASES[0], pytest.param(RELEASES[1], marks=LONG)])
def test_health_gives_the_same_verdicts_as_for_etcd_3_5(three, release):
    expected = read_health_verdicts(three)
    assert expected["hash"] == "ok"
    three.set_stub("release", release)
    assert read_health_verdicts(three) == expected
    three.set_stub("infra2/hash", '{"header":{},"hash":222,"compact_revision":"5"}')
    assert read_health_verdicts(three)["hash"] == "failed"


@pytest.mark.long("the health test parses the same responses")
@pytest.mark.parametrize("release", RELEASES)
def test_create_snapshot_renew_and_rollback_succeed(beside_two, release):
    host = beside_two
    host.set_stub("release", release)
    host.set_stub("snapshot", snapshot_response(newer=True))
    host.expect_exit(0, Payload(members=THREE_MEMBERS))
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "snapshot", "--output", "/media/x.db").returncode == 0
    assert host.path("/media/x.db").read_bytes() == VALID_SNAPSHOT
    host.expect_exit(0, renew_payload(members=THREE_MEMBERS))
    host.expect_exit(0, renew_payload(members=THREE_MEMBERS), "rollback")


@pytest.mark.long("test_members.py covers these retries for etcd 3.5")
def test_add_retries_after_an_error_without_the_error_field(beside_two):
    host = beside_two
    host.set_stub("release", RELEASES[0])
    host.set_stub("members", member_list_json())
    host.set_stub("refuse-add", "14 etcdserver: unhealthy cluster\n")
    host.set_stub("refuse-promote", "9 etcdserver: can only promote a learner member which is in sync with leader\n")
    image = f"registry.k8s.io/etcd:{RELEASES[0]}-0"
    host.set_stub("images", f"{host.read_stub('images')}{image}\n")
    host.expect_exit(0, add_payload(conf={"ETCD_IMAGE": image, "ETCD_IMAGE_EXACT": "yes"}))
    assert read_member_names(host) == {*THREE_MEMBERS}
    host.expect_exit(0, remove_payload("infra0", name="3-remove"), "--no-snapshot")
    assert read_member_names(host) == {*PEER_NAMES}
    assert read_membership_requests(host) == ["add", "promote", "remove"]


@pytest.mark.long("test_upgrade.py covers the version rules")
@pytest.mark.parametrize(("release", "is_refused"), [("3.6.14", False), ("3.6.6", True)])
def test_upgrade_to_3_7_depends_on_the_reported_patch_release(three, release, is_refused):
    three.set_stub("release", release)
    payload = upgrade_payload(image="registry.k8s.io/etcd:3.7.1-0", members=THREE_MEMBERS)
    report = json.loads(three.install(payload, "preflight", "--json").stdout)
    verdicts = {check["name"]: check["verdict"] for check in report["checks"]}
    assert verdicts["versions"] == ("failed" if is_refused else "ok")
