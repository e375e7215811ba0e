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

from bundlegen.sealing.unlock_codes import find_unlock_code
from bundlegen.store.entries import StolenKeysEntry
from bundlegen.store.history_file import append_history
from bundlegen.system import clock
from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import import_fake_receipts

ALL = ["infra0", "infra1", "infra2"]
SNAPSHOT = ("--snapshot", f"sha256:{'a' * 64}")


class Site:
    """A workstation with a cluster of three members."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.store = directory, directory / "pki/prod"

    def edit(self, hosts: int = 3, *, seal: bool = True, **last_host: Any) -> None:
        spec = make_spec_data(hosts)
        spec["pki"]["seal"] = seal
        spec["hosts"][-1] |= last_host
        write_spec(self.directory, spec)

    def run(self, command: str, *args: str) -> str:
        spec = ["cluster.yaml"] * (command != "unlock-codes")
        result = run(self.directory, command, *spec, *args)
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    def list_codes(self, *args: str) -> dict[str, str]:
        file = self.directory / "codes"
        file.unlink(missing_ok=True)
        self.run("unlock-codes", "--file", "codes", *args)
        return dict(line.split() for line in file.read_text().splitlines()[1:])

    def list_asking_hosts(self, change: str) -> list[str]:
        record = json.loads((self.directory / "out/prod" / change / "change.json").read_text())
        return sorted(host["name"] for host in record["hosts"] if host["unlockCode"] == "needed")

    def list_new_codes(self, *command: str) -> list[str]:
        """Run a command, and return the hosts whose current code it has changed."""
        before = self.list_codes()
        self.run(*command)
        return [host for host, code in self.list_codes().items() if before.get(host) != code]


@pytest.fixture
def site(tmp_path: Path) -> Site:
    site = Site(tmp_path)
    site.edit()
    site.run("build")
    return site


def test_new_codes_come_with_a_new_machine_or_ca_key_and_earlier_changes_still_rebuild(site: Site) -> None:
    first = site.list_codes()
    assert first == {host: (site.store / "unlock" / host).read_text().strip() for host in ALL}
    assert site.list_new_codes("renew") == []
    assert site.list_new_codes("replace", "infra1") == ["infra1"]
    assert site.list_new_codes("rotate-ca") == ALL
    assert site.list_new_codes("rotate-ca", "--new") == []
    import_fake_receipts(site.directory, "5-rotate-ca", 0, 1, 2)
    site.edit(2)
    assert site.list_new_codes("build") == []
    import_fake_receipts(site.directory, "6-remove", 0)
    site.edit(3)
    assert site.list_new_codes("build") == ["infra2"]
    site.edit(address="10.0.0.99")
    assert site.list_new_codes("restore", *SNAPSHOT) == ["infra2"]
    assert site.list_new_codes("rotate-ca", "--now") == ALL

    expected = {"create": ALL, "3-replace": ["infra1"], "4-rotate-ca": ALL, "7-add": ["infra2"]}
    expected |= {"8-restore": ["infra2"], "9-rotate-ca": ALL}
    for change in (site.directory / "out/prod").glob("*/"):
        assert site.list_asking_hosts(change.name) == expected.get(change.name, [])
        site.run("build", "--change", change.name, "--output", "again")
        assert read_tree(site.directory / "again/prod" / change.name) == read_tree(change)
    assert site.list_codes("--change", "create") == first
    assert site.list_codes("--change", "3-replace") == {"infra1": find_unlock_code(site.store, "infra1", "3-replace")}


def test_withdrawal_brings_back_the_earlier_code_and_keeps_the_withdrawn_one(site: Site) -> None:
    first = site.list_codes()
    site.run("replace", "infra1")
    withdrawn = site.list_codes()["infra1"]
    assert site.list_new_codes("replace", "infra1", "--replace") == []
    site.run("withdraw", "--change", "2-replace")
    assert site.list_codes() == first
    assert site.list_codes("--change", "2-replace") == {"infra1": withdrawn}
    site.run("replace", "infra1")
    assert site.list_codes()["infra1"] not in (withdrawn, first["infra1"])


def test_replacement_without_sealing_still_ends_the_code(site: Site) -> None:
    site.edit(seal=False)
    site.run("replace", "infra1")
    site.edit()
    assert site.list_new_codes("renew") == ["infra1"]


def test_reported_theft_brings_one_new_code_and_alters_no_earlier_change(site: Site) -> None:
    append_history(site.store, [StolenKeysEntry(host="infra2", time=clock.now())])
    assert "up to date" in site.run("build")
    assert site.list_new_codes("renew") == ["infra2"]
    assert site.list_new_codes("renew", "--new") == []


@pytest.mark.parametrize("command", [("renew",), ("restore", *SNAPSHOT)])
@pytest.mark.parametrize("content", [None, "damaged\n"])
def test_lost_code_is_replaced_without_taking_its_file(site: Site, command: tuple[str], content: str | None) -> None:
    file = site.store / "unlock/infra1"
    backup = shutil.copy(file, site.directory)
    file.unlink() if content is None else file.write_text(content)
    assert "new unlock codes for infra1" in site.run(*command)
    assert site.list_asking_hosts(f"2-{command[0]}") == ["infra1"]
    shutil.copy(backup, file)
    for change in ("create", f"2-{command[0]}"):
        assert "up to date" in site.run("build", "--change", change)


def test_host_that_skipped_or_rolled_back_the_change_with_its_code_is_asked_again(tmp_path: Path) -> None:
    site = Site(tmp_path)
    site.edit(seal=False)
    site.run("build")
    site.edit()
    site.run("renew")
    import_fake_receipts(tmp_path, "2-renew", 0)
    import_fake_receipts(tmp_path, "2-renew", 1, verb="rollback", outcome="rolled-back")
    site.run("renew", "--new")
    assert site.list_asking_hosts("3-renew") == ["infra1", "infra2"]


def test_missing_receipt_of_a_required_change_asks_for_no_code(site: Site) -> None:
    import_fake_receipts(site.directory, "create", 0)
    site.run("renew")
    assert site.list_asking_hosts("2-renew") == []


def test_damaged_history_lists_every_code_and_an_unknown_change_is_refused(site: Site) -> None:
    site.run("replace", "infra1")
    result = run(site.directory, "unlock-codes", "--change", "3-renew", "--file", "codes")
    assert (result.returncode, "create, 2-replace" in result.stderr) == (2, True)
    (site.store / "changes.jsonl").write_text("damaged\n")
    site.run("unlock-codes", "--file", "codes")
    assert (site.directory / "codes").read_text().count("infra1") == 2


def test_steps_name_the_hosts_that_need_a_code_and_are_absent_if_none_does(site: Site) -> None:
    assert "unlock-codes" not in site.run("renew")
    assert "unlock-codes" not in (site.directory / "out/prod/2-renew/CHANGE.md").read_text()
    step = r"\d\. Get the unlock code that infra1 will ask for.*\n+.*bundlegen unlock-codes prod"
    assert re.search(step, site.run("replace", "infra1"))
    assert re.search(f"{step} --change 3-replace", (site.directory / "out/prod/3-replace/CHANGE.md").read_text())
    import_fake_receipts(site.directory, "3-replace", 0)
    assert "wiped asks for its unlock code" in site.run("restore", *SNAPSHOT)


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
