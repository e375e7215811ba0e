"""Every preflight check reports what it found, including the checks that pass."""

import json
import re

import pytest

from bundlegen.bundle import install_script
from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    adopt_payload,
    remove_payload,
    renew_payload,
    replace_payload,
    restore_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.payload import Payload

SCENARIOS = {
    # Each scenario is the name of a host fixture, a function that builds the payload, and options for `preflight`.
    "create": ("host", Payload, ()),
    "create with kubeadm": ("host", lambda: Payload(mode="kubeadm"), ()),
    "already installed": ("three", lambda: Payload(members=THREE_MEMBERS), ()),
    "renew": ("three", lambda: renew_payload(members=THREE_MEMBERS), ()),
    "upgrade": ("three", lambda: upgrade_payload(members=THREE_MEMBERS), ()),
    "add": ("beside_two", add_payload, ()),
    "replace": ("beside_two", replace_payload, ()),
    "remove": ("three", lambda: remove_payload("infra0"), ()),
    "restore": ("host", lambda: restore_payload(b"snapshot"), ()),
    "adopt": ("by_hand", adopt_payload, ()),
    "rotate-ca round 2": ("three", lambda: rotate_ca_payload("2"), ("--control-planes-ready",)),
    "rotate-ca in one round": ("three", lambda: rotate_ca_payload("now"), ("--accept-downtime",)),
}

RECORDS_VERDICT = re.compile(
    r"\b(?:pass_check\w*|fail_check|warn_check|check_image|warn_about_unsafe_data_dir"
    r"|fail_adoption_check|report_version_timeout|report_rejected_key_algorithm"
    r"|report_data_from_other_snapshot|report_crio_configuration|record_\w+|warn_not_checked)(?:[ ;]|$)"
)
RECORDS_ON_SUCCESS = re.compile(r"\bif (?:has_check_problem|report_noexec_mount) ")


@pytest.mark.parametrize("scenario", mark_long_except_sample(SCENARIOS, 1))
def test_preflight_prints_no_empty_verdict(request, scenario):
    fixture, build_payload, options = SCENARIOS[scenario]
    result = request.getfixturevalue(fixture).install(build_payload(), "preflight", "--json", *options)
    checks = json.loads(result.stdout)["checks"]
    assert any(check["verdict"] == "ok" for check in checks)
    assert [check["name"] for check in checks if not check["text"].strip()] == []


def test_no_check_returns_early_without_a_verdict():
    """Cover the early returns that the scenarios above do not reach."""
    script = install_script.build_install_script().decode().replace("\\\n", "")
    checks = re.findall(r"^(check_\w+)\(\) \{\n(.*?)^\}$", script, re.MULTILINE | re.DOTALL)
    assert len(checks) > 50
    silent_returns = []
    for name, body in checks:
        for previous_line, line in zip(["", *body.splitlines()], body.splitlines(), strict=False):
            has_verdict = RECORDS_VERDICT.search(previous_line) or RECORDS_ON_SUCCESS.search(previous_line)
            if re.search(r"(?:^ *|[|&;] )return\b", line) and not (has_verdict and line.strip() == "return 0"):
                silent_returns.append(f"{name}: {line.strip()}")
    assert silent_returns == []
