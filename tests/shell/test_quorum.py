"""No etcd is restarted where the cluster would lose its quorum by that; see test_refused.py as well."""

import json

import pytest

from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBELET_CONFIG, Payload

CONFIGURE = configure_payload(members=THREE_MEMBERS)


@pytest.mark.long("it would refuse too much")
def test_what_restarts_no_etcd_needs_no_quorum(three):
    three.set_stub("infra1/mode", "waiting")
    payload = configure_payload(members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000")
    payload.files[KUBELET_CONFIG] = ("0644", b"kind: KubeletConfiguration\nmaxPods: 10\n")
    three.expect_exit(0, payload)


@pytest.mark.long("it would refuse too much")
@pytest.mark.parametrize("waiting", [["etcd-mode", "infra1/mode", "infra2/mode"], ["etcd-mode", "infra1/mode"]])
def test_no_quorum_anyway_has_nothing_to_lose(three, waiting):
    for name in waiting:
        three.set_stub(name, "waiting")
    done = three.install(CONFIGURE, "preflight", "--json")
    assert {check["name"]: check["verdict"] for check in json.loads(done.stdout)["checks"]}["quorum"] == "ok"


@pytest.mark.long("it would refuse too much")
def test_a_full_database_gets_a_larger_quota(three):
    """No member is healthy before that, nor after it, until somebody ends the alarm; and back again."""
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.set_stub(name, "alarm")
    three.expect_exit(0, CONFIGURE)
    three.expect_exit(0, CONFIGURE, "rollback")


@pytest.mark.long("most clusters have three members")
def test_five_members_and_one_down(host):
    five = {f"infra{number}": f"10.0.0.{6 + number}" for number in range(5)}
    for name, address in list(five.items())[1:]:
        host.start_peer(name, address)
    host.ensure_installed(Payload(members=five))
    host.set_stub("infra4/mode", "waiting")
    assert "other-members" in host.expect_refusal(configure_payload(members=five))
    host.expect_exit(0, configure_payload(members=five), "--ignore", "other-members")
    assert json.loads(host.receipts()[-1].read_text())["ignored"] == ["other-members"]


@pytest.mark.parametrize("runtime", ["containerd", "another"])
def test_a_member_lost_since_the_preflight(three, runtime):
    """Asked again right before the restart: nothing has been restarted yet, and the files go back."""
    three.path("/run/another").mkdir()
    three.socket("/run/another/containerd.sock")
    change = configure_payload(
        members=THREE_MEMBERS, conf={"RUNTIME_ENDPOINT": f"unix:///run/{runtime}/containerd.sock"}
    )
    before, pid = three.tree(), three.read_stub("etcd-pid")
    three.set_stub("bin/systemctl.real", three.read_stub("bin/systemctl"))
    three.path("/var/stub/bin/systemctl.real").chmod(0o755)
    lose = f"[[ ! -s {CLUSTER_STATE_DIR}/transaction/journal ]] || echo waiting > /var/stub/infra1/mode"
    three.set_stub("bin/systemctl", f'#!/bin/bash\n{lose}\nexec systemctl.real "$@"\n')
    three.expect_exit(13, change)
    assert (three.read_stub("etcd-pid"), three.tree()) == (pid, before)


def test_two_hosts_do_not_restart_etcd_at_once(three):
    """What a killed run has left goes first, and the lock is there for the next host at the end."""
    three.set_stub("keys", "{}\n{}\n{}\n{}")
    three.expect_exit(0, CONFIGURE)
    asked = [line.split(" ", 1) for line in three.read_stub("keys-asked").splitlines()]
    assert [path for path, _ in asked] == ["/v3/lease/revoke", "/v3/lease/grant", "/v3/lock/lock", "/v3/lease/revoke"]
    assert len({json.loads(body).get("ID") or json.loads(body)["lease"] for _, body in asked}) == 1


@pytest.mark.long("test_a_member_lost_since_the_preflight asks the same")
def test_a_rollback_keeps_the_quorum_too(three):
    three.expect_exit(0, CONFIGURE)
    three.set_stub("infra1/mode", "waiting")
    three.expect_refusal(CONFIGURE, "rollback")
    three.set_stub("infra1/mode", "healthy")
    three.expect_exit(0, CONFIGURE, "rollback")
