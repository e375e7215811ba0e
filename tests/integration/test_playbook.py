"""How the Ansible playbook follows a procedure, and what it refuses. tests/e2e/test_playbook.py uses real hosts."""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from bundlegen.record.procedure import Action, Procedure, Step
from tests.support import records
from tests.support.ansible import make_playbook_argv, write_inventory

RECORD = records.make_record_data(records.make_record_cluster())
CONTROL_PLANE = {**RECORD["hosts"][0], "name": "cp0", "role": "control-plane", "after": "create"}
NEW_KUBERNETES = [{"field": "kubernetesVersion", "old": "v1.33.1", "new": "v1.34.3"}]
OWN_KINDS = ("back-up-store", "unlock-codes")
RARE = pytest.mark.long("each run of Ansible takes seconds, and the other cases cover the same task")


def make_step(description: str, *hosts: str, command: str | None = None, **fields: Any) -> Step:
    """Return a step on ``hosts``. ``fields`` are those of the step or of its actions."""
    action = {name: fields.pop(name) for name in ("copy_files", "copy_snapshot", "fetch_files") if name in fields}
    actions = tuple(Action(host=host, command=command, **action) for host in hosts)
    return Step(place="host", description=description, actions=actions, **fields)


def with_steps(*steps: Step) -> dict[str, Any]:
    """Return the field of a record whose implementation consists of ``steps``."""
    return {"procedure": Procedure(implementation=steps).to_json_data()}


INSTALL = make_step("Install.", "infra2", "infra0", kind="bundle", bundle_verb="install")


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
        (with_steps(make_step("Call.", "infra0"), INSTALL), "cannot do these steps: 1. Call."),
        pytest.param({"operation": "rotate-ca"}, "The operation rotate-ca needs steps", marks=RARE),
        pytest.param({"operation": "remove"}, "The operation remove needs steps", marks=RARE),
        pytest.param(
            {"sealed": True, "hosts": [RECORD["hosts"][0] | {"unlockCode": "needed"}]}, "unlock code", marks=RARE
        ),
        pytest.param({"operation": "upgrade", "differences": NEW_KUBERNETES}, "packages", marks=RARE),
        pytest.param({"operation": "configure", "hosts": [CONTROL_PLANE]}, "further commands", marks=RARE),
        pytest.param({"operation": "renew", "hosts": [CONTROL_PLANE | {"after": None}]}, "further", marks=RARE),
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


def test_rollout_starts_in_the_order_of_the_steps_and_stops_at_an_unreachable_host(tmp_path: Path) -> None:
    """The reason would fail the first play if Ansible treated text from the record as a template."""
    hosts = [RECORD["hosts"][1], RECORD["hosts"][0], RECORD["hosts"][2], CONTROL_PLANE]
    fields = {"operation": "renew", "hosts": hosts, "ticket": {"reason": "{{ 1 / 0 }}"}, **with_steps(INSTALL)}
    output = check_change(tmp_path, fields).stdout
    rollout = output.partition("Roll out the change")[2].partition("PLAY RECAP")[0]
    assert "[infra2]: UNREACHABLE" in rollout
    assert rollout.count("TASK [Create a private directory]") == 1


def run_locally(directory: Path, fields: dict[str, Any], *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the playbook with one subdirectory in place of each host."""
    # The last play checks the health of the members, so none of these hosts is one.
    (directory / "change.json").write_text(json.dumps(RECORD | {"members": [{"name": "other"}]} | fields))
    variables = "ansible_connection=local ansible_become=false"
    write_inventory(directory, dict.fromkeys(("infra0", "infra1", "infra2"), variables))
    work_dir = json.dumps({"work_dir": f"{directory}/{{{{ inventory_hostname }}}}"})
    argv = make_playbook_argv(directory, "-e", "change=.", "-e", work_dir, *arguments)
    return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("source", ["store", pytest.param("file", marks=RARE)])
def test_each_host_gets_only_its_code_on_standard_input_and_no_log_has_it(tmp_path: Path, source: str) -> None:
    script = b"cat > ../$0.input; echo the reason; [ $0 != infra1.run ]"
    hosts = [
        host | {"sha256": hashlib.sha256(script).hexdigest(), "unlockCode": "needed", "unlockCodeNumber": number}
        for host, number in zip(RECORD["hosts"], (0, 3), strict=False)
    ]
    for name in ("infra0.run", "infra1.run", "SHA256SUMS"):
        (tmp_path / name).write_bytes(script)
    store = tmp_path / "pki" / RECORD["cluster"]
    (store / "unlock").mkdir(parents=True)
    (store / "store.json").touch()
    files = {"infra0": "SECRET-A", "infra1": "SECRET-OLD", "infra1@3": "SECRET-B"}
    for name, code in files.items() if source == "store" else ():
        (store / "unlock" / name).write_text(f"{code}\n")
    (tmp_path / "codes").write_bytes(
        b"HOST UNLOCK CODE\r\ninfra0  SECRET-A\r\ninfra1  SECRET-B\r\ninfra10  SECRET-C\r\n"
    )
    install = make_step("Install.", "infra0", "infra1", kind="bundle", bundle_verb="install")
    first = [Step(place="workstation", kind=kind, description=kind, actions=(Action(),)) for kind in OWN_KINDS]
    fields = {"operation": "renew", "sealed": True, "hosts": hosts, "caKeyLeaves": "infra0"} | with_steps(
        *first, install
    )
    result = run_locally(tmp_path, fields, "-vvv", *(("-e", "unlock_codes=codes") if source == "file" else ()))
    inputs = [re.findall(r"SECRET-\w+", (tmp_path / f"infra{number}.run.input").read_text()) for number in (0, 1)]
    assert inputs == [["SECRET-A"], ["SECRET-B"]]
    assert "SECRET" not in result.stdout + result.stderr
    assert (result.returncode, result.stdout.count('"the reason"')) == (2, 2)
    assert [path.stat().st_mode & 0o777 for path in tmp_path.glob("*-backup.tar.gz")] == [0o600]


def test_check_mode_lists_the_steps_and_reports_the_pending_hosts(tmp_path: Path) -> None:
    result = run_locally(tmp_path, {}, "--check")
    assert result.returncode == 0, result.stdout
    steps = Procedure.model_validate(RECORD["procedure"]).steps
    assert all(f"{number}. {step.description}" in result.stdout for number, step in enumerate(steps, start=1))
    assert result.stdout.partition("PLAY RECAP")[2].count("changed=1") == 3
    assert not list(tmp_path.glob("infra?"))


@pytest.mark.long("runs Ansible four times, and the bundles refuse steps in an unsafe order by themselves")
def test_restore_follows_the_steps_and_stops_before_the_point_of_no_return(tmp_path: Path) -> None:
    def log(text: str) -> str:
        return f"echo ${{PWD##*/}} {text} >> ../log"

    # Each member waits for the other, so this step ends only if they run at the same time.
    meet = "touch here; timeout 60 sh -c 'until ls ../infra0/here ../infra1/here; do sleep 0.1; done'"
    fields = {"operation": "restore"} | with_steps(
        make_step("Stop.", "infra2", "infra1", command=log("stop")),
        make_step("Save.", "infra2", command="echo data > final.db; echo warning >&2", fetch_files=("final.db",)),
        make_step("Restore.", "infra0", "infra1", command=meet, copy_snapshot="final.db", parallel=True),
        make_step("Switch.", "infra0", command=log("$(cat final.db)"), point_of_no_return=True),
        make_step("Celebrate.", "infra0"),
    )
    assert "add -e accept_downtime=true" in run_locally(tmp_path, fields).stdout
    accept = ("-e", "accept_downtime=true")
    output = run_locally(tmp_path, fields, *accept).stdout
    assert '"warning"' in output
    assert "add -e start_at_step=4 -e confirm_switch=true" in output
    assert "An earlier run began this change" in run_locally(tmp_path, fields, *accept).stdout
    assert (tmp_path / "log").read_text() == "infra2 stop\ninfra1 stop\n"
    result = run_locally(tmp_path, fields, *accept, "-e", "start_at_step=4", "-e", "confirm_switch=true")
    assert result.returncode == 0, result.stdout
    assert (tmp_path / "log").read_text() == "infra2 stop\ninfra1 stop\ninfra0 data\n"
    assert "See CHANGE.md: Celebrate." in result.stdout
    assert "Back up the store" in result.stdout.partition("Import the receipts: ")[2]
    assert not list(tmp_path.glob("infra?"))


@RARE
def test_restore_stops_on_all_hosts_at_the_first_failure(tmp_path: Path) -> None:
    fields = {"operation": "restore"} | with_steps(
        make_step("Fail.", "infra0", command="touch ../failed; false"),
        make_step("Go on.", "infra1", command="touch ../reached"),
    )
    assert run_locally(tmp_path, fields, "-e", "accept_downtime=true").returncode != 0
    assert (tmp_path / "failed").exists()
    assert not (tmp_path / "reached").exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="become needs root")
def test_snapshot_is_streamed_even_if_the_inventory_asks_for_become(tmp_path: Path) -> None:
    """Ansible would otherwise read it with the slurp module, which holds it in memory."""
    save = make_step("Save.", "infra0", command="echo data > final.db", fetch_files=("final.db",))
    fields = {"operation": "restore", "members": [{"name": "other"}]} | with_steps(save)
    (tmp_path / "change.json").write_text(json.dumps(RECORD | fields))
    write_inventory(tmp_path, {"infra0": f"ansible_connection=local ansible_become=true ansible_remote_tmp={tmp_path}"})
    variables = f"change=. accept_downtime=true work_dir={tmp_path}/host transfer_dir={tmp_path}"
    argv = make_playbook_argv(tmp_path, "-vvv", "-e", variables)
    output = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout
    assert (f"FETCH {tmp_path}/bundlegen-fetch." in output, "slurp.py" in output) == (True, False)
    assert [file.read_text() for file in tmp_path.rglob("final.db")] == ["data\n"]
