"""How the Ansible playbook follows a procedure, and what it refuses. tests/e2e/test_playbook.py uses real hosts."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from bundlegen.record.procedure import Action, Procedure, Step
from tests.support import records
from tests.support.ansible import make_playbook_argv, write_inventory, write_record
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen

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
    return run_without_hosts(directory, *write_record(directory, RECORD | fields), *arguments)


def run_without_hosts(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the playbook with an ssh that reaches no host."""
    ssh = directory / "unreachable-ssh"
    ssh.write_text("#!/bin/sh\nexit 255\n")
    ssh.chmod(0o755)
    names = ("cp0", "infra2", "infra1", "infra0")
    write_inventory(directory, dict.fromkeys(names, f"ansible_ssh_executable={ssh}"))
    argv = make_playbook_argv(directory, *arguments)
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
    change = write_record(directory, RECORD | {"members": [{"name": "other"}]} | fields)
    variables = "ansible_connection=local ansible_become=false"
    write_inventory(directory, dict.fromkeys(("infra0", "infra1", "infra2"), variables))
    work_dir = json.dumps({"work_dir": f"{directory}/{{{{ inventory_hostname }}}}"})
    argv = make_playbook_argv(directory, *change, "-e", work_dir, *arguments)
    return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    "source", ["store", *(pytest.param(name, marks=RARE) for name in ("file", "file of several clusters"))]
)
def test_each_host_gets_only_its_code_on_standard_input_and_no_log_has_it(tmp_path: Path, source: str) -> None:
    script = b"cat > ../$0.input; echo the reason; [ $0 != infra1.run ]"
    hosts = [
        host | {"sha256": hashlib.sha256(script).hexdigest(), "unlockCode": "needed", "unlockCodeNumber": number}
        for host, number in zip(RECORD["hosts"], (0, 3), strict=False)
    ]
    for name in ("infra0.run", "infra1.run"):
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
    if source == "file of several clusters":
        rows = ["\ufeffCLUSTER  HOST  UNLOCK CODE", "infra0  infra1  SECRET-C", "pre-prod-etcd  infra0  SECRET-D"]
        rows += [
            "prod-etcd  infra0  SECRET-A",
            "prod-etcd  infra1  SECRET-B",
            "prod-etcd  infra10  SECRET-E",
            "prod-etcd2  infra1  SECRET-F",
        ]
        (tmp_path / "codes").write_text("\r\n".join(rows))
    install = make_step("Install.", "infra0", "infra1", kind="bundle", bundle_verb="install")
    first = [Step(place="workstation", kind=kind, description=kind, actions=(Action(),)) for kind in OWN_KINDS]
    fields = {"operation": "renew", "sealed": True, "hosts": hosts} | with_steps(*first, install)
    result = run_locally(tmp_path, fields, "-vvv", *(("-e", "unlock_codes=codes") if source != "store" else ()))
    inputs = [re.findall(r"SECRET-\w+", (tmp_path / f"infra{number}.run.input").read_text()) for number in (0, 1)]
    assert inputs == [["SECRET-A"], ["SECRET-B"]]
    assert "SECRET" not in result.stdout + result.stderr
    assert (result.returncode, result.stdout.count('"the reason"')) == (2, 2)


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
    change = write_record(tmp_path, RECORD | fields)
    write_inventory(tmp_path, {"infra0": f"ansible_connection=local ansible_become=true ansible_remote_tmp={tmp_path}"})
    variables = f"accept_downtime=true work_dir={tmp_path}/host transfer_dir={tmp_path}"
    argv = make_playbook_argv(tmp_path, *change, "-vvv", "-e", variables)
    output = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout
    assert (f"FETCH {tmp_path}/bundlegen-fetch." in output, "slurp.py" in output) == (True, False)
    assert [file.read_text() for file in tmp_path.rglob("final.db")] == ["data\n"]


@pytest.mark.parametrize("operation", ["restore", pytest.param("renew", marks=RARE)])
def test_bundle_that_is_swapped_after_the_verification_does_not_run(tmp_path: Path, operation: str) -> None:
    (tmp_path / "infra0.run").write_text("touch ../has-run")
    install = {"kind": "bundle", "bundle_verb": "install", "copy_files": ("infra0.run",)}
    fields = {"operation": operation} | with_steps(make_step("Run.", "infra0", command="sh infra0.run", **install))
    output = run_locally(tmp_path, fields, "-e", "accept_downtime=true").stdout
    assert ("infra0.run: FAILED" in output, (tmp_path / "has-run").exists()) == (True, False)


@pytest.fixture(scope="module")
def built_site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a workstation with ``create``, and with ``2-configure``, which has a ticket and removes a CA key."""
    directory = tmp_path_factory.mktemp("site")
    for key_host, options in (("infra0", ()), ("none", ("--ticket", "CHG2"))):
        write_spec(directory, make_spec_data(pki={"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": key_host}))
        run_bundlegen(directory, "build", *options)
    return directory


@pytest.fixture
def site(built_site: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(built_site, tmp_path / "site"))


def roll_out(site: Path, variables: str, change: str = "out/prod/create") -> str:
    """Return the reason for which the playbook refuses a change, or "accepted" if it goes on to the hosts."""
    output = run_without_hosts(site, "-e", f"change={change} {variables}").stdout
    return "accepted" if "UNREACHABLE" in output else output.rpartition("fatal: ")[2]


def compute_checksum(change: Path) -> str:
    return hashlib.sha256((change / "SHA256SUMS").read_bytes()).hexdigest()


def alter_bundle(change: Path, *listings: str) -> None:
    """Replace a bundle, and correct its checksum and that of the record in the files ``listings``."""
    before = {name: (change / name).read_bytes() for name in ("infra0.run", "change.json")}
    (change / "infra0.run").write_text("exit 1\n")
    for listing in listings:
        for name, content in before.items():
            old, new = (hashlib.sha256(data).hexdigest() for data in (content, (change / name).read_bytes()))
            (change / listing).write_text((change / listing).read_text().replace(old, new))


@pytest.mark.parametrize(
    ("listings", "reason"),
    [
        pytest.param((), "has failed verification: infra0.run: ", marks=RARE),
        pytest.param(("change.json",), "change.json does not match SHA256SUMS", marks=RARE),
        (("change.json", "SHA256SUMS"), "is not part of a current change"),
    ],
)
def test_altered_change_is_refused(site: Path, listings: tuple[str, ...], reason: str) -> None:
    alter_bundle(site / "out/prod/create", *listings)
    assert reason in roll_out(site, "")


@RARE
def test_store_that_has_come_with_the_change_does_not_vouch_for_it(site: Path, tmp_path: Path) -> None:
    assert "No store in" in roll_out(tmp_path, "", "site/out/prod/create")


@RARE
def test_store_its_public_key_or_the_checksum_vouches_for_a_change(site: Path, tmp_path: Path) -> None:
    run_bundlegen(site, "unlock-codes", "--change", "create", "--file", "../codes")
    (tmp_path / "other").mkdir()
    write_spec(tmp_path / "other", make_spec_data())
    run_bundlegen(tmp_path / "other", "build")
    checksum = compute_checksum(site / "out/prod/create")
    results = {
        "pki=site/pki": "accepted",
        "store_key=site/pki/prod/store.pub": "accepted",
        f"checksum={checksum[:32].upper()} bundlegen=/absent": "accepted",
        "pki=other/pki": "is not part of a current change",
        "store_key=other/pki/prod/store.pub": "from another store",
        "store_key=absent": "cannot read",
        f"checksum={checksum[:31]}": "at least 32 digits",
        "checksum=": "at least 32 digits",
        "pki=site/pki bundlegen=/absent": "Cannot run bundlegen",
    }
    for variables, result in results.items():
        assert result in roll_out(tmp_path, f"unlock_codes=codes {variables}", "site/out/prod/create"), variables


def test_change_needs_its_approved_checksum_and_a_current_backup_before_a_ca_key_is_deleted(site: Path) -> None:
    change = "out/prod/2-configure"
    approval = f"checksum={compute_checksum(site / change)}"
    assert "has the ticket CHG2" in roll_out(site, "", change)
    assert "has no current backup" in roll_out(site, approval, change)
    (site / "passphrase").touch(0o600)
    (site / "passphrase").write_text("correct horse")
    run_bundlegen(site, "backup", "../prod.backup", "--passphrase-file", "passphrase")
    assert roll_out(site, approval, change) == "accepted"
    assert not list(site.glob("*backup*"))


@RARE
def test_waivers_cover_neither_a_wrong_checksum_nor_a_withdrawn_change(site: Path) -> None:
    change, waivers = "out/prod/2-configure", "skip_approval=true confirm_backup=true"
    checksum = compute_checksum(site / change)
    assert roll_out(site, waivers, change) == "accepted"
    refusal = roll_out(site, f"{waivers} checksum={compute_checksum(site / 'out/prod/create')}", change)
    assert ("does not have the given checksum" in refusal, checksum in refusal) == (True, False)
    shutil.copytree(site / change, site / "kept/2-configure")
    run_bundlegen(site, "withdraw", "cluster.yaml")
    assert "withdrawn" in roll_out(site, f"{waivers} checksum={checksum}", "kept/2-configure")


@RARE
def test_restore_runs_only_with_the_signature_that_the_hosts_require(tmp_path: Path) -> None:
    fields = {"operation": "restore", "signer": "ops"} | with_steps(make_step("Run.", "infra0", command="touch ../ran"))
    write_record(tmp_path, RECORD | {"members": [{"name": "other"}]} | fields)
    for key in ("other-key", "key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], cwd=tmp_path, check=True)
    subprocess.run(["ssh-keygen", "-Y", "sign", "-n", "bundlegen", "-f", "key", "SHA256SUMS"], cwd=tmp_path, check=True)
    for key in ("other-key", "key"):
        (tmp_path / "signers").write_text(f"ops {(tmp_path / f'{key}.pub').read_text()}")
        run_locally(tmp_path, fields, "-e", "accept_downtime=true allowed_signers=signers")
        assert (tmp_path / "ran").exists() == (key == "key")
