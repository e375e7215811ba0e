"""No etcd is restarted where the cluster would lose its quorum by that; see test_refused.py as well."""

import json

import pytest

from tests.support.shell.change_payloads import THREE, configure
from tests.support.shell.payload import KUBELET_CONFIG, STATE, Payload

CONFIGURE = configure(members=THREE)


@pytest.mark.long("it would refuse too much")
def test_what_restarts_no_etcd_needs_no_quorum(three):
    three.stub("infra1/mode", "waiting")
    payload = configure(members=THREE, etcd_argument="--snapshot-count=10000")
    payload.files[KUBELET_CONFIG] = ("0644", b"kind: KubeletConfiguration\nmaxPods: 10\n")
    three.expect(0, payload)


@pytest.mark.long("it would refuse too much")
@pytest.mark.parametrize("waiting", [["etcd-mode", "infra1/mode", "infra2/mode"], ["etcd-mode", "infra1/mode"]])
def test_no_quorum_anyway_has_nothing_to_lose(three, waiting):
    for name in waiting:
        three.stub(name, "waiting")
    done = three.install(CONFIGURE, "preflight", "--json")
    assert {check["name"]: check["verdict"] for check in json.loads(done.stdout)["checks"]}["quorum"] == "ok"


@pytest.mark.long("it would refuse too much")
def test_a_full_database_gets_a_larger_quota(three):
    """No member is healthy before that, nor after it, until somebody ends the alarm; and back again."""
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.stub(name, "alarm")
    three.expect(0, CONFIGURE)
    three.expect(0, CONFIGURE, "rollback")


@pytest.mark.long("most clusters have three members")
def test_five_members_and_one_down(host):
    five = {f"infra{number}": f"10.0.0.{6 + number}" for number in range(5)}
    for name, address in list(five.items())[1:]:
        host.neighbour(name, address)
    host.has_run(Payload(members=five))
    host.stub("infra4/mode", "waiting")
    assert "other-members" in host.refuses(configure(members=five))
    host.expect(0, configure(members=five), "--ignore", "other-members")
    assert json.loads(host.receipts()[-1].read_text())["ignored"] == ["other-members"]


@pytest.mark.parametrize("runtime", ["containerd", "another"])
def test_a_member_lost_since_the_preflight(three, runtime):
    """Asked again right before the restart: nothing has been restarted yet, and the files go back."""
    three.path("/run/another").mkdir()
    three.socket("/run/another/containerd.sock")
    change = configure(members=THREE, conf={"RUNTIME_ENDPOINT": f"unix:///run/{runtime}/containerd.sock"})
    before, pid = three.tree(), three.stubbed("etcd-pid")
    three.stub("bin/systemctl.real", three.stubbed("bin/systemctl"))
    three.path("/var/stub/bin/systemctl.real").chmod(0o755)
    lose = f"[[ ! -s {STATE}/transaction/journal ]] || echo waiting > /var/stub/infra1/mode"
    three.stub("bin/systemctl", f'#!/bin/bash\n{lose}\nexec systemctl.real "$@"\n')
    three.expect(13, change)
    assert (three.stubbed("etcd-pid"), three.tree()) == (pid, before)


def test_two_hosts_do_not_restart_etcd_at_once(three):
    """What a killed run has left goes first, and the lock is there for the next host at the end."""
    three.stub("keys", "{}\n{}\n{}\n{}")
    three.expect(0, CONFIGURE)
    asked = [line.split(" ", 1) for line in three.stubbed("keys-asked").splitlines()]
    assert [path for path, _ in asked] == ["/v3/lease/revoke", "/v3/lease/grant", "/v3/lock/lock", "/v3/lease/revoke"]
    assert len({json.loads(body).get("ID") or json.loads(body)["lease"] for _, body in asked}) == 1


@pytest.mark.long("test_a_member_lost_since_the_preflight asks the same")
def test_a_rollback_keeps_the_quorum_too(three):
    three.expect(0, CONFIGURE)
    three.stub("infra1/mode", "waiting")
    three.refuses(CONFIGURE, "rollback")
    three.stub("infra1/mode", "healthy")
    three.expect(0, CONFIGURE, "rollback")
