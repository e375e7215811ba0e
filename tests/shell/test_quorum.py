"""Quorum protection: etcd is not restarted if that would cost the quorum. See also test_unsafe_changes.py."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload

CONFIGURE = configure_payload(members=THREE_MEMBERS)


@pytest.mark.long("a regression would only cause a needless refusal")
def test_change_that_restarts_nothing_succeeds_with_a_member_down(three):
    three.set_stub("infra1/mode", "waiting")
    three.expect_exit(0, configure_payload(members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000"))


@pytest.mark.long("a regression would only cause a needless refusal")
@pytest.mark.parametrize("waiting", [["etcd-mode", "infra1/mode", "infra2/mode"], ["etcd-mode", "infra1/mode"]])
def test_quorum_check_passes_when_quorum_is_already_lost(three, waiting):
    for name in waiting:
        three.set_stub(name, "waiting")
    result = three.install(CONFIGURE, "preflight", "--json")
    assert {check["name"]: check["verdict"] for check in json.loads(result.stdout)["checks"]}["quorum"] == "ok"


@pytest.mark.long("a regression would only cause a needless refusal")
def test_configure_and_rollback_succeed_during_nospace_alarm(three):
    """Raising the quota must be possible, although no member is healthy until the alarm is disarmed."""
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.set_stub(name, "alarm")
    three.expect_exit(0, CONFIGURE)
    three.expect_exit(0, CONFIGURE, "rollback")


@pytest.mark.long("most clusters have three members")
def test_restart_with_one_of_five_members_down_requires_ignore(host):
    five = {f"infra{number}": f"10.0.0.{6 + number}" for number in range(5)}
    for name, address in list(five.items())[1:]:
        host.start_peer(name, address)
    host.ensure_installed(Payload(members=five))
    host.set_stub("infra4/mode", "waiting")
    assert "other-members" in host.expect_refusal(configure_payload(members=five))
    host.expect_exit(0, configure_payload(members=five), "--ignore", "other-members")
    assert json.loads(host.receipts()[-1].read_text())["ignored"] == ["other-members"]


@pytest.mark.parametrize("runtime", ["containerd", pytest.param("another", marks=LONG)])
def test_install_rolls_back_without_restart_when_member_fails_after_preflight(three, runtime):
    """The quorum is checked again immediately before the restart."""
    three.path("/run/another").mkdir()
    three.socket("/run/another/containerd.sock")
    change = configure_payload(
        members=THREE_MEMBERS, conf={"RUNTIME_ENDPOINT": f"unix:///run/{runtime}/containerd.sock"}
    )
    before, pid = three.tree(), three.read_stub("etcd-pid")
    three.set_stub("bin/systemctl.real", three.read_stub("bin/systemctl"))
    three.path("/var/stub/bin/systemctl.real").chmod(0o755)
    fail_peer = f"[[ ! -s {CLUSTER_STATE_DIR}/transaction/journal ]] || echo waiting > /var/stub/infra1/mode"
    three.set_stub("bin/systemctl", f'#!/bin/bash\n{fail_peer}\nexec systemctl.real "$@"\n')
    three.expect_exit(13, change)
    assert (three.read_stub("etcd-pid"), three.tree()) == (pid, before)


def test_restart_waits_for_another_hosts_lock_and_releases_its_own(three):
    """The claim that a killed run has left on this host holds nothing back."""
    three.set_stub("roles", "bundlegen-lock-restart-1.1.1-infra0 bundlegen-lock-restart-1.1.1-infra2 site")
    before = three.tree()
    output = three.expect_exit(15, CONFIGURE)
    assert ("infra2 holds the cluster lock" in output, three.tree()) == (True, before)
    three.set_stub("roles", "bundlegen-lock-restart-1.1.1-infra0 site")
    three.expect_exit(0, CONFIGURE)
    assert three.read_stub("roles") == "site"


def test_authentication_denies_the_lock_until_it_is_ignored_by_name(three):
    for name in ("auth", "infra1/auth", "infra2/auth"):
        three.set_stub(name, "enabled")
    assert "--ignore lock" in three.expect_exit(15, CONFIGURE, "stop", "--local", "--ignore", "restart")
    three.expect_exit(0, CONFIGURE, "stop", "--local", "--ignore", "restart", "--ignore", "lock")


def test_rollback_refuses_when_restart_would_lose_quorum(three):
    three.ensure_installed(CONFIGURE)
    three.set_stub("infra1/mode", "waiting")
    three.expect_refusal(CONFIGURE, "rollback")
