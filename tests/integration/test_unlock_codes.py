"""Which unlock code each change uses, and which hosts it expects to ask for theirs."""

from __future__ import annotations

import json
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from bundlegen.store.entries import StolenKeysEntry
from bundlegen.store.history_file import append_history
from bundlegen.system import clock
from tests.support.builds import find_unlock_code, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.operator import Operator
from tests.support.spec_changes import import_fake_receipts

ALL = ["infra0", "infra1", "infra2"]
SNAPSHOT = ("--snapshot", f"sha256:{'a' * 64}")


def edit(operator: Operator, hosts: int = 3, *, seal: bool = True, **last_host: Any) -> None:
    spec = make_spec_data(hosts)
    spec["pki"]["seal"] = seal
    spec["hosts"][-1] |= last_host
    write_spec(operator.directory, spec)


def list_codes(operator: Operator, *options: str) -> dict[str, str]:
    file = operator.directory / "codes"
    file.unlink(missing_ok=True)
    operator.run("unlock-codes", "--file", "codes", *options)
    return dict(line.split() for line in file.read_text().splitlines()[1:])


def list_asking_hosts(operator: Operator, change: str) -> list[str]:
    record = json.loads(operator.locate(change, "change.json").read_text())
    return sorted(host["name"] for host in record["hosts"] if host["unlockCode"] == "needed")


def list_new_codes(operator: Operator, *command: str) -> list[str]:
    """Run a command, and return the hosts whose current code it has changed."""
    before = list_codes(operator)
    operator.run(*command)
    return [host for host, code in list_codes(operator).items() if before.get(host) != code]


@pytest.fixture
def operator(tmp_path: Path) -> Operator:
    """The operator of a cluster with three members."""
    operator = Operator(tmp_path)
    edit(operator)
    operator.build()
    return operator


def test_new_codes_come_with_a_new_machine_or_ca_key_and_earlier_changes_still_rebuild(operator: Operator) -> None:
    first = list_codes(operator)
    assert first == {host: (operator.directory / "pki/prod/unlock" / host).read_text().strip() for host in ALL}
    assert list_new_codes(operator, "renew") == []
    assert list_new_codes(operator, "replace", "infra1") == ["infra1"]
    assert list_new_codes(operator, "rotate-ca") == ALL
    assert list_new_codes(operator, "rotate-ca", "--new") == []
    import_fake_receipts(operator.directory, "5-rotate-ca", 0, 1, 2)
    edit(operator, 2)
    assert list_new_codes(operator, "build") == []
    import_fake_receipts(operator.directory, "6-remove", 0)
    edit(operator, 3)
    assert list_new_codes(operator, "build") == ["infra2"]
    edit(operator, address="10.0.0.99")
    assert list_new_codes(operator, "restore", *SNAPSHOT) == ["infra2"]
    assert list_new_codes(operator, "rotate-ca", "--now") == ALL

    expected = {"create": ALL, "3-replace": ["infra1"], "4-rotate-ca": ALL, "7-add": ["infra2"]}
    expected |= {"8-restore": ["infra2"], "9-rotate-ca": ALL}
    for change in (operator.directory / "out/prod").glob("*/"):
        assert list_asking_hosts(operator, change.name) == expected.get(change.name, [])
        operator.run("build", "--change", change.name, "--output", "again")
        assert read_tree(operator.directory / "again/prod" / change.name) == read_tree(change)
    assert list_codes(operator, "--change", "create") == first
    assert list_codes(operator, "--change", "3-replace") == {
        "infra1": find_unlock_code(operator.directory / "pki/prod", "infra1", "3-replace")
    }


@pytest.mark.parametrize("command", [("renew",), ("restore", *SNAPSHOT)], ids=lambda command: command[0])
def test_new_machine_id_brings_a_new_code(operator: Operator, command: tuple[str, ...]) -> None:
    edit(operator, machineID="a" * 32)
    assert list_new_codes(operator, *command) == []  # This only pins the machine that the host already is.
    edit(operator, machineID="b" * 32)
    assert list_new_codes(operator, *command, "--new") == ["infra2"]


def test_withdrawal_brings_back_the_earlier_code_and_keeps_the_withdrawn_one(operator: Operator) -> None:
    first = list_codes(operator)
    operator.run("replace", "infra1")
    withdrawn = list_codes(operator)["infra1"]
    assert list_new_codes(operator, "replace", "infra1", "--replace") == []
    operator.run("withdraw", "--change", "2-replace")
    assert list_codes(operator) == first
    assert list_codes(operator, "--change", "2-replace") == {"infra1": withdrawn}
    operator.run("replace", "infra1")
    assert list_codes(operator)["infra1"] not in (withdrawn, first["infra1"])


def test_replacement_without_sealing_still_ends_the_code(operator: Operator) -> None:
    edit(operator, seal=False)
    operator.run("replace", "infra1")
    edit(operator)
    assert list_new_codes(operator, "renew") == ["infra1"]


def test_reported_theft_brings_one_new_code_and_alters_no_earlier_change(operator: Operator) -> None:
    append_history(operator.directory / "pki/prod", [StolenKeysEntry(host="infra2", time=clock.now())])
    assert "up to date" in operator.run("build").stderr
    assert list_new_codes(operator, "renew") == ["infra2"]
    assert list_new_codes(operator, "renew", "--new") == []


@pytest.mark.parametrize("command", [("renew",), ("restore", *SNAPSHOT)])
@pytest.mark.parametrize("content", [None, "damaged\n"])
def test_lost_code_is_replaced_without_taking_its_file(
    operator: Operator, command: tuple[str], content: str | None
) -> None:
    file = operator.directory / "pki/prod/unlock/infra1"
    backup = shutil.copy(file, operator.directory)
    file.unlink() if content is None else file.write_text(content)
    assert "new unlock codes for infra1" in operator.run(*command).stderr
    assert list_asking_hosts(operator, f"2-{command[0]}") == ["infra1"]
    shutil.copy(backup, file)
    for change in ("create", f"2-{command[0]}"):
        assert "up to date" in operator.run("build", "--change", change).stderr


def test_host_that_skipped_or_rolled_back_the_change_with_its_code_is_asked_again(tmp_path: Path) -> None:
    operator = Operator(tmp_path)
    edit(operator, seal=False)
    operator.run("build")
    edit(operator)
    operator.run("renew")
    import_fake_receipts(tmp_path, "2-renew", 0)
    import_fake_receipts(tmp_path, "2-renew", 1, verb="rollback", outcome="rolled-back")
    operator.run("renew", "--new")
    assert list_asking_hosts(operator, "3-renew") == ["infra1", "infra2"]


def test_missing_receipt_of_a_required_change_asks_for_no_code(operator: Operator) -> None:
    import_fake_receipts(operator.directory, "create", 0)
    operator.run("renew")
    assert list_asking_hosts(operator, "2-renew") == []


def test_damaged_history_lists_every_code_and_an_unknown_change_is_refused(operator: Operator) -> None:
    operator.run("replace", "infra1")
    result = run(operator.directory, "unlock-codes", "--change", "3-renew", "--file", "codes")
    assert (result.returncode, "create, 2-replace" in result.stderr) == (2, True)
    (operator.directory / "pki/prod/changes.jsonl").write_text("damaged\n")
    operator.run("unlock-codes", "--file", "codes")
    assert (operator.directory / "codes").read_text().count("infra1") == 2


def test_steps_name_the_hosts_that_need_a_code_and_are_absent_if_none_does(operator: Operator) -> None:
    assert "unlock-codes" not in operator.run("renew").stdout
    assert "unlock-codes" not in (operator.directory / "out/prod/2-renew/CHANGE.md").read_text()
    step = r"\d\. Get the unlock code that infra1 will ask for.*\n+.*bundlegen unlock-codes prod"
    assert re.search(step, operator.run("replace", "infra1").stdout)
    assert re.search(f"{step} --change 3-replace", (operator.directory / "out/prod/3-replace/CHANGE.md").read_text())
    import_fake_receipts(operator.directory, "3-replace", 0)
    assert "wiped asks for its unlock code" in operator.run("restore", *SNAPSHOT).stdout


def test_command_that_is_killed_while_it_writes_the_file_can_be_repeated(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    assert run(tmp_path, "build").returncode == 0
    command = ("unlock-codes", "prod", "--file", "codes")
    # At a size limit of 0, the first write ends the process, because SIGXFSZ has its default action again.
    script = (
        "import resource, signal; from bundlegen.cli import main; signal.signal(signal.SIGXFSZ, signal.SIG_DFL); "
        "resource.setrlimit(resource.RLIMIT_CORE, (0, 0)); resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0)); "
        f"main({command})"
    )
    assert subprocess.run([sys.executable, "-B", "-c", script], cwd=tmp_path, check=False).returncode == -signal.SIGXFSZ
    assert run(tmp_path, *command).returncode == 0
    assert "infra0" in (tmp_path / "codes").read_text()
