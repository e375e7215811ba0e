"""The changes that the Ansible playbook refuses. tests/e2e/test_playbook.py runs it against real hosts."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.support import records
from tests.support.ansible import make_playbook_argv, write_inventory

RECORD = records.make_record_data(records.make_record_cluster())
CONTROL_PLANE = {**RECORD["hosts"][0], "name": "cp0", "role": "control-plane", "after": "create"}
NEW_KUBERNETES = [{"field": "kubernetesVersion", "old": "v1.33.1", "new": "v1.34.3"}]
RARE = pytest.mark.long("each run of Ansible takes seconds, and the other cases cover the same task")


def check_change(directory: Path, fields: dict[str, Any], *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the playbook on a record with these fields. No host can be contacted, so an accepted change fails later."""
    (directory / "change.json").write_text(json.dumps(RECORD | fields))
    ssh = directory / "unreachable-ssh"
    ssh.write_text("#!/bin/sh\nexit 255\n")
    ssh.chmod(0o755)
    names = ("cp0", "infra2", "infra1", "infra0")
    write_inventory(directory, dict.fromkeys(names, f"ansible_ssh_executable={ssh}"))
    argv = make_playbook_argv(directory, "-e", "change=.", *arguments)
    result = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert result.returncode != 0
    return result


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"operation": "restore"}, "The operation restore needs steps"),
        pytest.param({"operation": "rotate-ca"}, "The operation rotate-ca needs steps", marks=RARE),
        pytest.param({"operation": "remove"}, "The operation remove needs steps", marks=RARE),
        pytest.param({"sealed": True}, "unlock code", marks=RARE),
        pytest.param({"operation": "upgrade", "differences": NEW_KUBERNETES}, "packages", marks=RARE),
        pytest.param({"operation": "configure", "hosts": [CONTROL_PLANE]}, "kubeadm commands", marks=RARE),
        pytest.param({"operation": "renew", "hosts": [CONTROL_PLANE | {"after": None}]}, "kubeadm", marks=RARE),
    ],
)
def test_change_that_needs_other_steps_is_refused(tmp_path: Path, fields: dict[str, Any], reason: str) -> None:
    output = check_change(tmp_path, fields).stdout
    assert reason in output
    assert "Roll out the change" not in output


@RARE
def test_limit_cannot_skip_a_host_of_the_change(tmp_path: Path) -> None:
    output = check_change(tmp_path, {}, "--limit", "infra1,infra2").stdout
    assert "excluded by --limit: infra0" in output
    assert "Roll out the change" not in output


def test_rollout_starts_in_the_order_of_the_record_and_stops_at_an_unreachable_host(tmp_path: Path) -> None:
    """The reason would fail the first play if Ansible treated text from the record as a template."""
    hosts = [RECORD["hosts"][1], RECORD["hosts"][0], CONTROL_PLANE]
    output = check_change(tmp_path, {"operation": "renew", "hosts": hosts, "ticket": {"reason": "{{ 1 / 0 }}"}}).stdout
    rollout = output.partition("Roll out the change")[2].partition("PLAY RECAP")[0]
    assert "[infra1]: UNREACHABLE" in rollout
    assert rollout.count("TASK [Create a private directory]") == 1
