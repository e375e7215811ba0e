"""A check that could not run never counts as passed, and the summary names it."""

import json
import re

import pytest

from bundlegen.bundle.install_script import CALL, build_control_plane_script, build_install_script
from tests.lint.test_effects import NOTHING, OPTIONAL_COMMANDS
from tests.support.parametrization import LONG
from tests.support.shell.functions import run_with_functions
from tests.support.shell.linked_control_plane import LinkedControlPlane, make_change
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

BEFORE_REBOOT = ("--before-reboot", "--accept-downtime")
# The tool fails, and notes the check that has called it.
BROKEN_TOOL = '#!/bin/bash\necho "${CURRENT_CHECK-}" >> /var/stub/callers\nexit 127\n'
TRACING = """
verify_payload() { :; }
eval "original_$(declare -f clear_verdicts)"
clear_verdicts() { export CURRENT_CHECK; original_clear_verdicts; }
eval "original_$(declare -f withdraw_unfounded_passes)"
withdraw_unfounded_passes() { CURRENT_CHECK=; original_withdraw_unfounded_passes; }
"""
OPTIONAL_TOOLS = [name for name, arguments in OPTIONAL_COMMANDS.items() if arguments != NOTHING and "/" not in name]
TOOLS = (*OPTIONAL_TOOLS, "df", "kubelet", "openssl", "ss")
TOOLS_IN_CI = ("crio", "ctr", "findmnt")
# The runtime is asked only once, so these checks depend on it without calling it.
USERS_OF_RUNTIME_SETTINGS = {"cri", "cgroup-driver", "sandbox-image", "containers"}


def list_passed(host, directory, *arguments):
    installer = host.path(f"{directory}/install.sh")
    installer.write_text(installer.read_text().removesuffix(CALL).removesuffix(TRACING) + TRACING + CALL)
    host.set_stub("callers", "")
    checks = json.loads(host.run(directory, *arguments, "--json").stdout)["checks"]
    assert all(check["hint"] for check in checks if (check["verdict"], check["state"]) == ("ok", "not-checked"))
    not_passed = {check["name"] for check in checks if (check["verdict"], check["state"]) != ("ok", "checked")}
    return {check["name"] for check in checks} - not_passed


@pytest.mark.parametrize("tool", [pytest.param(tool, marks=() if tool in TOOLS_IN_CI else LONG) for tool in TOOLS])
def test_no_check_passes_without_a_tool_that_it_asks(request, host, tool):
    conf = {"BACKUP_SCHEDULE": "daily", "BACKUP_DIR": "/var/lib/backups", "BACKUP_KEEP": "3"}
    if tool in ("crio", "podman"):
        conf["RUNTIME_ENDPOINT"] = request.getfixturevalue("cri_o")
    payload = Payload(mode="kubeadm", conf=conf)
    host.ensure_installed(payload)
    host.write(f"/usr/local/sbin/{tool}", BROKEN_TOOL).chmod(0o755)
    all_callers = set()
    for directory, arguments in (
        (host.unpack(payload), ["preflight"]),
        (f"{CLUSTER_STATE_DIR}/bundle", ["health", *BEFORE_REBOOT]),
    ):
        passed = list_passed(host, directory, *arguments)
        callers = set(host.read_stub("callers").split())
        if tool in ("containerd", "crio"):
            callers |= USERS_OF_RUNTIME_SETTINGS
        elif tool in ("journalctl", "systemctl") and "health" in arguments:
            # The answer of the trial Pod's etcd is the evidence. These tools could only explain its failure.
            callers.discard("restart")
        assert "swap" in passed
        assert callers & passed == set(), arguments
        all_callers |= callers
    assert all_callers or tool not in TOOLS_IN_CI


@pytest.mark.long("it starts a control plane, and runs its checks once for each tool")
def test_no_check_of_a_control_plane_passes_without_a_tool_that_it_asks(host):
    LinkedControlPlane(host)
    wrong_passes, all_callers = {}, set()
    for tool in ("containerd", "ctr", "findmnt", "getent", "journalctl", "kubeadm", "kubectl", "kubelet", "openssl"):
        stub = host.path(f"/usr/local/sbin/{tool}")
        original = stub.rename(f"{stub}.original") if stub.exists() else None
        host.write(f"/usr/local/sbin/{tool}", BROKEN_TOOL).chmod(0o755)
        for directory, verb in (
            (host.unpack(make_change(2, "renew")), "preflight"),
            (f"{CLUSTER_STATE_DIR}/bundle", "health"),
        ):
            passed = list_passed(host, directory, verb)
            callers = set(host.read_stub("callers").split())
            all_callers |= callers
            if callers & passed:
                wrong_passes[tool, verb] = callers & passed
        stub.unlink()
        if original:
            original.rename(stub)
    assert {"cri", "kubeadm", "etcd"} <= all_callers
    assert wrong_passes == {}


def test_summary_names_what_could_not_be_checked_and_the_exit_status_stays(host):
    host.ensure_installed(Payload())
    host.path("/usr/local/sbin/ctr").unlink()
    host.execute("/bin/sh", "-c", "! test -e /usr/bin/ctr || mount --bind /dev/null /usr/bin/ctr")
    result = host.execute(HEALTH, *BEFORE_REBOOT)
    assert result.returncode == 0, result.stdout
    assert re.search(r"^  unknown  containers ", result.stdout, re.MULTILINE)
    assert "\nNot checked: containers, cri, boot. Install or repair ctr.\n" in result.stdout
    assert "could not run: runtime, containers, cri, boot" in result.stdout.splitlines()[-1]
    assert "is ready" not in result.stdout


def test_user_other_than_root_passes_no_check_of_files_that_only_root_can_read(host):
    host.ensure_installed(Payload())
    directory = host.unpack(Payload())
    host.execute("/bin/chmod", "-R", "a+rX", directory)
    as_nobody = ("/usr/bin/setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    result = host.execute(*as_nobody, "/bin/bash", "-p", f"{directory}/install.sh", "preflight", "--json")
    checks = json.loads(result.stdout)["checks"]
    passed = {check["name"] for check in checks if (check["verdict"], check["state"]) == ("ok", "checked")}
    assert "swap" in passed
    assert passed.isdisjoint({"history", "unfinished", "edits", "destinations", "data-dir", "ca", "ports"})


def test_no_check_words_a_pass_as_skipped():
    script = (build_install_script() + build_control_plane_script()).decode().replace("\\\n", "")
    assert re.findall(r'(?:pass_check_by_default \S+|record_verdict \S+ ok) +"(?:skipped|deferred).*', script) == []


def show_on_terminal(verdicts):
    script = f"{verdicts}; print_folded_verdicts; print_unchecked_summary"
    return run_with_functions(build_install_script(), script)


def test_terminal_shows_the_worst_verdicts_last_and_counts_only_real_passes():
    lines = show_on_terminal(
        "record_verdict a failed broken Repair.; record_verdict b warning old; pass_check_by_default c fine; "
        "record_not_applicable d why; record_needs_root e look; pass_check_by_default e fine; record_needs_root f look"
    )
    assert lines[0].startswith("1 of 5 checks passed.")
    assert [" ".join(line.split()[:2]) for line in lines[1:-1]] == [
        *("unknown e", "unknown f", "warning b", "failed a", "Repair."),
    ]
    assert lines[-1] == "Not checked: e, f. Run the same command with sudo."


def test_problems_that_scroll_off_a_console_are_named_again():
    lines = show_on_terminal(
        'record_verdict expiry warning soon; for name in a b c; do record_verdict $name failed "$(printf %700s)"; done'
    )
    assert lines[-1].startswith("Warnings: expiry. Failed: a, b, c.")
