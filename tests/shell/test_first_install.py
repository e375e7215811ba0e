"""A first install: its output on a terminal, the health timer, and a first change that was corrected too late."""

import json
import os
import pty
import re
import subprocess
from contextlib import suppress

import pytest

from bundlegen.system.jinja import get_jinja_environment
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

SECOND_CREATE = {"CHANGE": "2-create", "CHANGE_NUMBER": "2"}


def run_on_terminal(host, payload, *arguments):
    """Run the installer with a terminal as its standard output, and return what that shows."""
    terminal, installer_end = pty.openpty()
    argv = ["/bin/bash", "-p", f"{host.unpack(payload)}/install.sh", *arguments]
    output = b""
    with host.start(argv, stdin=subprocess.DEVNULL, stdout=installer_end):
        os.close(installer_end)
        # Linux reports the end of a terminal's output as an error.
        with suppress(OSError):
            while chunk := os.read(terminal, 4096):
                output += chunk
    os.close(terminal)
    return output.decode()


def test_terminal_shows_only_checks_that_need_attention(host):
    host.set_stub("fstype", "nfs")
    output = host.expect_exit(0, Payload(), "preflight")
    piped = re.findall(r"^  (ok|warning) +(\S+) ++(?!does not apply)", output, re.MULTILINE)
    problems = [verdict for verdict in piped if verdict[0] != "ok"]
    shown = run_on_terminal(host, Payload(), "preflight")
    assert ("warning", "data-dir") in problems
    assert re.findall(r"^  (ok|warning) +(\S+)", shown, re.MULTILINE) == problems
    assert f"{len(piped) - len(problems)} of {len(piped)} checks passed" in shown


def test_install_on_a_terminal_lists_its_files_only_in_the_receipt(host):
    shown = run_on_terminal(host, Payload())
    (receipt,) = host.path(f"{CLUSTER_STATE_DIR}/receipts").iterdir()
    assert "Installed." in shown
    assert "placed " not in shown
    assert "placed /etc/kubernetes/pki/etcd/ca.crt" in json.dumps(json.loads(receipt.read_text()))


@pytest.mark.parametrize(
    ("setting", "action"),
    [(True, "enable"), pytest.param(False, "disable", marks=LONG), pytest.param(None, "untouched", marks=LONG)],
)
def test_health_timer_follows_the_specification(host, setting, action):
    unit = (
        get_jinja_environment().get_template("bundlegen-health.timer.j2").render(timer=setting, often=False, subject="")
    )
    payload = Payload()
    payload.files["/etc/systemd/system/bundlegen-health.timer"] = ("0644", unit.encode())
    host.set_stub("health-timer", "untouched")
    host.expect_exit(0, payload)
    assert host.read_stub("health-timer").strip() == action


@pytest.mark.parametrize("state", ["disable", pytest.param("enable", marks=LONG)])
def test_rollback_returns_the_health_timer_to_the_state_that_the_operator_chose(host, state):
    host.ensure_installed(Payload())
    host.set_stub("health-timer", state)
    renewal = renew_payload()
    unit = b"# Enabled by health.timer in the specification.\n"
    renewal.files["/etc/systemd/system/bundlegen-health.timer"] = ("0644", unit)
    host.expect_exit(0, renewal)
    assert re.search(r"ok +timers .*bundlegen-health.timer", host.execute(HEALTH).stdout)
    host.set_stub("health-timer", "disable")
    remedy = re.search(r"warning +timers .*\n.*Start them: (.*)", host.execute(HEALTH).stdout)[1]
    assert host.execute("/bin/sh", "-c", f"/usr/local/sbin/{remedy}").returncode == 0
    assert host.read_stub("health-timer").strip() == "enable"
    host.expect_exit(0, renewal, "rollback")
    assert host.read_stub("health-timer").strip() == state


def test_member_refuses_a_corrected_first_change_with_other_members(host):
    host.ensure_installed(Payload())
    corrected = Payload(members={"infra0": "10.0.0.6", "infra1": "10.0.0.7"}, conf=SECOND_CREATE)
    assert "history" in host.expect_refusal(corrected)
    # The refusal advises reverting the edit and building again, which gives this bundle.
    host.expect_exit(0, Payload(conf={"CHANGE": "3-create", "CHANGE_NUMBER": "3"}))


def test_bare_host_is_told_once_that_bundles_can_carry_the_binaries(host):
    payload = Payload()
    payload.conf.update(KUBELET_BINARY="/opt/kubelet", RUNTIME_ENDPOINT="unix:///run/missing.sock")
    assert host.expect_exit(11, payload, "preflight").count("then withdraw this change and build again") == 1


def test_restore_test_never_advises_withdrawing_a_change_of_the_real_cluster(host):
    payload = Payload()
    payload.conf.update(CLUSTER="prod-restore-test", KUBELET_BINARY="/opt/kubelet")
    payload.conf.update(RUNTIME_ENDPOINT="unix:///run/missing.sock")
    output = host.expect_exit(11, payload, "preflight")
    assert ("--test-on" in output, "bundlegen withdraw" in output) == (True, False)
