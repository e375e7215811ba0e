"""The text that commands print: the plan summary, and steps and hints that can be pasted into bash and zsh."""

from __future__ import annotations

import hashlib
import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.commands.drive import MOUNT_POINT
from bundlegen.system import clock
from bundlegen.system.text import format_timestamp
from tests.support import records
from tests.support.builds import BUNDLEGEN_ARGV, TIMEOUT, make_environment, make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.prerequisites import require_command

# The spaces, brackets and colon would break a command that is not quoted properly.
DIRECTORIES = ("--output", "site:1 [out]", "--pki", "my pki")
INTERACTIVE_SHELLS = {"bash": ["bash", "--norc", "-i"], "zsh": ["zsh", "-f", "-i"]}
STUBBED_COMMANDS = ("bash", "packer", "bundlegen", "ssh")


def paste_steps(shell: str, directory: Path, output: str) -> list[list[str]]:
    """Paste the indented lines after the first step into an interactive shell, and return the stubs' argument lists."""
    require_command(shell)
    commands = [line for line in output[output.index("\n1. ") :].splitlines() if line.startswith("  ")]
    commands = [line.replace(MOUNT_POINT, "drive") for line in commands]
    (directory / "drive").mkdir(exist_ok=True)
    log = directory / "calls"
    log.write_text("")
    record_call = f"printf '%s\\037' \"$@\" >> {shlex.quote(str(log))}; echo >> {shlex.quote(str(log))}"
    script = [
        f"record_call() {{ {record_call}; }}",
        *(f'{name}() {{ record_call {name} "$@"; }}' for name in STUBBED_COMMANDS),
        'sudo() { if [ "$1" = sha256sum ]; then "$@"; else record_call sudo "$@"; fi; }',
        *(line for command in commands for line in (command, "record_call status $?")),
    ]
    subprocess.run(
        INTERACTIVE_SHELLS[shell],
        input="\n".join([*script, "exit", ""]),
        cwd=directory,
        env=make_environment(HOME=str(directory)),
        start_new_session=True,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    calls = [line.split("\x1f")[:-1] for line in log.read_text().splitlines()]
    assert [call[1] for call in calls if call[0] == "status"] == ["0"] * len(commands)
    assert not [word for call in calls for word in call if word.startswith("#")]
    return [call for call in calls if call[0] != "status"]


def run_suggested_command(directory: Path, text: str, command: str) -> subprocess.CompletedProcess[str]:
    """Run the ``bundlegen COMMAND`` that ends a line of ``text``, and require it to succeed."""
    [suggestion] = re.findall(rf"bundlegen ({command} .*?)\)?$", text, re.MULTILINE)
    return run_bundlegen(directory, *shlex.split(suggestion.replace(" ~/", f" {directory}/")))


def write_receipts(directory: Path, change_dir: Path) -> None:
    record = json.loads((change_dir / "change.json").read_text())
    (directory / "receipts").mkdir(exist_ok=True)
    now = format_timestamp(clock.now())
    (directory / "receipts/infra0.json").write_bytes(records.make_receipt_json(record, startedAt=now, endedAt=now))


def assert_fits_one_screen(text: str) -> None:
    lines = text.splitlines()
    assert len(lines) <= 24
    assert max(map(len, lines)) <= 100


def test_plan_prints_a_summary_and_lists_files_only_on_request(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data())
    summary = run_bundlegen(tmp_path, "plan", "cluster.yaml").stdout
    assert_fits_one_screen(summary)
    assert re.search(r"^infra2 +10\.0\.0\.8 +\d+ +starts kubelet and etcd$", summary, re.MULTILINE)

    detailed = run_bundlegen(tmp_path, "plan", "cluster.yaml", "--files").stdout
    as_json = run_bundlegen(tmp_path, "plan", "cluster.yaml", "--json").stdout
    assert run_bundlegen(tmp_path, "plan", "cluster.yaml", "--json", "--files").stdout == as_json
    plan = json.loads(as_json)
    details = [*(file["path"] for host in plan["hosts"] for file in host["files"]), *plan["issue"]]
    assert [detail for detail in details if detail not in detailed] == []
    assert [detail for detail in details if detail in summary] == []


def test_plan_summary_fits_with_long_names_and_many_edits(tmp_path: Path) -> None:
    hosts = [{"name": f"{'h' * 60}{index}", "address": f"fd00:1111:2222:3333:4444::{index}"} for index in (1, 2, 3)]
    write_spec(tmp_path, make_spec_data(hosts=3) | {"hosts": hosts})
    run_bundlegen(tmp_path, "build", "cluster.yaml")
    edits = {
        "backup": {"keep": 2},
        "etcd": {"extraArgs": {"snapshot-count": "5000", "max-wals": "7", "max-snapshots": "7", "log-level": "warn"}},
        "hosts": [host | {"extraSANs": [f"{'a' * 60}.{'b' * 60}.{host['name']}.example"]} for host in hosts],
    }
    edits["etcd"]["extraArgs"] |= {"max-txn-ops": "256", "max-request-bytes": "2000000"}
    write_spec(tmp_path, make_spec_data() | edits)
    summary = run_bundlegen(tmp_path, "plan", "cluster.yaml", "--base").stdout
    assert_fits_one_screen(summary.partition("Steps:")[0])
    assert re.search(r"^  and \d+ more$", summary, re.MULTILINE)
    detailed = run_bundlegen(tmp_path, "plan", "cluster.yaml", "--files").stdout
    differences = json.loads(run_bundlegen(tmp_path, "plan", "cluster.yaml", "--json").stdout)["differences"]
    assert all(f"  {edit['field']}: " in detailed and edit["new"] in detailed for edit in differences)


@pytest.mark.parametrize("options", [(), ("--files",)])
def test_plan_prints_one_line_if_nothing_changes(tmp_path: Path, options: tuple[str, ...]) -> None:
    write_spec(tmp_path, make_spec_data(1))
    run_bundlegen(tmp_path, "build", "cluster.yaml")
    output = run_bundlegen(tmp_path, "plan", "cluster.yaml", *options).stdout
    assert output == "No changes: nothing differs from the latest change, create.\n"


@pytest.mark.parametrize("shell", INTERACTIVE_SHELLS)
def test_build_steps_visit_each_host_once_and_end_with_the_receipts_and_the_backup(tmp_path: Path, shell: str) -> None:
    hosts = [{"name": f"infra{index}", "address": f"fd00::{index}"} for index in range(1, 10)]
    write_spec(tmp_path, make_spec_data() | {"hosts": hosts})
    calls = paste_steps(shell, tmp_path, run_bundlegen(tmp_path, "build", "cluster.yaml", *DIRECTORIES).stdout)
    assert calls == [
        ["bundlegen", "unlock-codes", "prod", "--pki", "my pki"],
        *(["sudo", "sh", f"drive/prod-create/{host['name']}.run", "--", "--write-back"] for host in hosts),
        [
            "bundlegen",
            "reconcile",
            "cluster.yaml",
            "drive/prod-create",
            "--output",
            "./site:1 [out]",
            "--pki",
            "my pki",
        ],
        ["bundlegen", "backup", "cluster.yaml", str(tmp_path / "prod.backup"), "--pki", "my pki"],
    ]
    assert (tmp_path / "drive/prod-create/infra9.run").is_file()


def test_build_and_renewal_print_about_30_lines_and_then_their_warnings(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data())
    for command in ("build", "renew"):
        argv = [*BUNDLEGEN_ARGV, command]
        output = subprocess.check_output(
            argv, cwd=tmp_path, env=make_environment(), stderr=subprocess.STDOUT, text=True
        )
        before, _, warnings = output.partition("bundlegen: warning: ")
        assert len(before.splitlines()) <= 33
        assert ("CHANGE.md" in before, "end of life" in warnings) == (True, True)


@pytest.mark.parametrize(("command", "pki"), [("renew", {}), ("rotate-ca", {}), ("rotate-ca", {"seal": False})])
def test_unlisted_control_plane_gets_its_files_without_ssh_as_root(
    tmp_path: Path, command: str, pki: dict[str, bool]
) -> None:
    write_spec(tmp_path, make_spec_data(1, pki=make_spec_data()["pki"] | pki))
    run_bundlegen(tmp_path, "build")
    *sends, install = re.findall(
        r"^  (.* etcd-\w+\.tar.*)$", run_bundlegen(tmp_path, command, "cluster.yaml").stdout, re.MULTILINE
    )
    script = [
        "mkdir -p member plane/etcd; touch member/apiserver-etcd-client.{crt,key}; home=$PWD CONTROL_PLANE=me@cp0",
        "printf '#!/bin/sh\\n\"$@\" | tee -a %s/recording\\n' $PWD > sudo; chmod +x sudo; PATH=$PWD:$PATH",
        'ssh() { [[ $1 == me@cp0 ]] && cd "$home" && sh -c "$2"; }',
        *(send.replace(layout.PKI_DIR, "member") for send in sends),
        install.replace(layout.PKI_DIR, "plane"),
    ]
    assert all(send.startswith(("sh -c 'sudo tar ", "(cd ")) for send in sends)
    subprocess.run(["bash", "-ec", "\n".join(script)], cwd=tmp_path, check=True)
    assert len(list(tmp_path.glob("plane/apiserver-etcd-client.*"))) == 2
    assert (tmp_path / "plane/etcd/ca.crt").exists() == (command == "rotate-ca")
    assert list(tmp_path.glob("*.tar")) == []
    assert (tmp_path / "recording").read_bytes() == b""


@pytest.mark.parametrize("options", [(), ("--seal",)])
def test_approval_summary_names_the_etcd_version_and_warns_of_plain_keys(
    tmp_path: Path, options: tuple[str, ...]
) -> None:
    write_spec(
        tmp_path, make_spec_data(1, etcd={"imageTag": "3.6.17-0"}, pki=make_spec_data()["pki"] | {"seal": False})
    )
    run_bundlegen(tmp_path, "build", *options)
    for name, mark in (("change.txt", "\nWARNING"), ("CHANGE.md", "**WARNING"), ("change.html", '<p class="warning">')):
        assert (mark in (tmp_path / "out/prod/create" / name).read_text()) == (not options)
    assert "etcd 3.6.17" in (tmp_path / "out/prod/create/change.txt").read_text()


@pytest.mark.parametrize("shell", INTERACTIVE_SHELLS)
def test_restore_steps_copy_the_snapshot_and_stop_all_members_first(tmp_path: Path, shell: str) -> None:
    write_spec(tmp_path, make_spec_data())
    run_bundlegen(tmp_path, "build", "cluster.yaml")
    database = bytes(4096)
    snapshot = database + hashlib.sha256(database).digest()
    (tmp_path / "last night.bak").write_bytes(snapshot)
    write_spec(tmp_path, make_spec_data(2))
    output = run_bundlegen(tmp_path, "restore", "cluster.yaml", "--snapshot", "last night.bak").stdout
    calls = paste_steps(shell, tmp_path, output)
    drive = "drive/prod-2-restore"
    assert [path.name for path in (tmp_path / drive).iterdir() if path.suffix in (".db", ".sealed")] == [
        "snapshot.sealed"
    ]
    runs = [call[2:] for call in calls if call[-1].endswith(("--no-etcd", "--write-back")) and "prepare" not in call]
    assert runs[:2] == [[f"{drive}/infra{index}.run", "--", "stop", "--write-back"] for index in (0, 1)]
    assert runs[2][-1].endswith(" uninstall --no-etcd")
    assert runs[3:] == [[f"{drive}/infra{index}.run", "--", "--write-back"] for index in (0, 1)]
    assert calls[-3] == ["sudo", "systemctl", "restart", "kubelet"]


def test_restore_steps_name_a_snapshot_that_is_already_on_the_hosts(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    run_bundlegen(tmp_path, "build", "cluster.yaml")
    output = run_bundlegen(tmp_path, "restore", "cluster.yaml", "--snapshot", f"sha256:{'5' * 64}").stdout
    assert output.index("5" * 64) < output.index("infra0.run -- stop") < output.index("infra0.run -- --write-back\n")


@pytest.mark.parametrize("shell", INTERACTIVE_SHELLS)
def test_packer_steps_include_the_seed_script(tmp_path: Path, shell: str) -> None:
    write_spec(tmp_path, make_spec_data(1))
    (tmp_path / "unlock-codes.txt").write_text("HOST code\n")  # The stub of bundlegen does not write it.
    calls = paste_steps(shell, tmp_path, run_bundlegen(tmp_path, "packer", "cluster.yaml", *DIRECTORIES).stdout)
    templates = tmp_path / "site:1 [out]/prod/packer/qemu"
    assert calls[1] == ["bash", "scripts/seed.sh", "seed"]
    assert (templates / "scripts/seed.sh").is_file()
    assert calls[3][:3] == ["packer", "build", "-var-file=mine.pkrvars.hcl"]
    assert calls[-1][:4] == ["bundlegen", "reconcile", "cluster.yaml", "receipts"]
    assert (templates / "mine.pkrvars.hcl").is_file()
    run_bundlegen(tmp_path, *calls[0][1:])
    assert (tmp_path / "site:1 [out]/prod/packer/base/base.run").is_file()
    run_bundlegen(tmp_path, *calls[4][1:])
    assert (tmp_path / "my pki/prod").is_dir()


def test_hints_run_as_printed_with_custom_directories(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1), "my site.yaml")
    built = run_bundlegen(tmp_path, "build", "my site.yaml", "--seal", *DIRECTORIES)
    assert "  bundlegen unlock-codes prod --pki 'my pki'\n" in built.stdout
    refused = run_bundlegen(tmp_path, "unlock-codes", "prod", "--pki", "my pki", expect=2)
    run_suggested_command(tmp_path, refused.stderr, "unlock-codes")
    refused = run_bundlegen(tmp_path, "plan", "my site.yaml", "--within", "400d", *DIRECTORIES, expect=2)
    assert "2-renew" in run_suggested_command(tmp_path, refused.stderr, "plan").stdout
    withdrawn = run_bundlegen(tmp_path, "withdraw", "my site.yaml", *DIRECTORIES)
    run_suggested_command(tmp_path, withdrawn.stdout, "build")
    assert not (tmp_path / "pki").exists()
    assert not (tmp_path / "out").exists()


def test_placeholders_in_error_hints_are_replaced(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1), "my site.yaml")
    run_bundlegen(tmp_path, "build", "my site.yaml", *DIRECTORIES)
    refused = run_bundlegen(tmp_path, "replace", "my site.yaml", "infra0", *DIRECTORIES, expect=2)
    assert "bundlegen diagnose 'my site.yaml' --output './site:1 [out]' --pki 'my pki'" in refused.stderr


def test_users_without_receipts_are_never_advised_to_withdraw(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    run_bundlegen(tmp_path, "build", "cluster.yaml", *DIRECTORIES)
    first, repeated = (run_bundlegen(tmp_path, "renew", "cluster.yaml", *DIRECTORIES) for _ in range(2))
    assert "previous change (create)" in first.stderr
    assert "withdraw" not in first.stdout + first.stderr + repeated.stdout + repeated.stderr

    write_receipts(tmp_path, tmp_path / "site:1 [out]/prod/2-renew")
    run_suggested_command(tmp_path, repeated.stderr, "reconcile")
    assert "3-renew" in run_bundlegen(tmp_path, "renew", "cluster.yaml", *DIRECTORIES).stdout
    # Now that the store has receipts, a missing one is evidence, and withdrawing becomes an option.
    repeated = run_bundlegen(tmp_path, "renew", "cluster.yaml", *DIRECTORIES)
    assert "3-renew is withdrawn" in run_suggested_command(tmp_path, repeated.stderr, "withdraw").stdout
