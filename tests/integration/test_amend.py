"""The correction of a change that no host has run, by following the hints as they are printed."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from bundlegen.change import amendment
from bundlegen.errors import OutputError
from bundlegen.store import history_file
from bundlegen.store.entries import HistoryEntry
from tests.support.builds import make_spec_data, read_tree, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.hints import FAILURE_POINTS, full_disk_at, write_external_ca
from tests.support.spec_changes import import_fake_receipts
from tests.support.team import Host

BUILD = ("build", "cluster.yaml")
CORRECTIONS: dict[str, dict[str, Any]] = {
    "address": {"hosts": [{"name": "infra0", "address": "10.9.9.9"}]},
    "name": {"hosts": [{"name": "renamed", "address": "10.0.0.6"}]},
    "every host": {"hosts": [{"name": "other", "address": "10.9.9.9"}]},
    "version": {"kubernetesVersion": "v1.33.4"},
    "fixed field": {"etcd": {"dataDir": "/srv/etcd"}},
    "setting": {"backup": {"keep": 3}},
}


def edit(directory: Path, **fields: Any) -> None:
    write_spec(directory, make_spec_data(1) | fields)


def run_any(directory: Path, *words: str) -> str:
    """Run a command whatever its exit status is, and return its messages."""
    return run_cli_in_process(directory, *words).stderr


def follow_correction_hint(directory: Path, messages: str) -> None:
    """Run the withdrawals that ``messages`` suggest, and then the command that the last of them prints."""
    [commands] = re.findall(r"and build again: (bundlegen withdraw .*?)\)?$", messages, re.MULTILINE)
    outputs = [run_bundlegen(directory, *shlex.split(command)[1:]).stdout for command in commands.split(" && ")]
    run_bundlegen(directory, *shlex.split(outputs[-1].splitlines()[-1])[1:])


def list_changes(directory: Path) -> list[str]:
    return sorted(path.name for path in (directory / "out/prod").iterdir() if path.is_dir())


def read_record(directory: Path, change: str) -> Any:
    return json.loads((directory / "out/prod" / change / "change.json").read_text())


def read_keys(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in (directory / "pki").rglob("*.key")}


@pytest.fixture
def site(tmp_path: Path) -> Path:
    edit(tmp_path)
    run_bundlegen(tmp_path, *BUILD, "--ticket", "CHG-1", "--seal")
    return tmp_path


@pytest.mark.parametrize("correction", CORRECTIONS)
def test_printed_command_gives_the_corrected_first_change(site: Path, correction: str) -> None:
    keys = read_keys(site)
    edit(site, **CORRECTIONS[correction])
    follow_correction_hint(site, run_any(site, *BUILD))
    [name] = list_changes(site)
    record = read_record(site, name)
    assert (record["operation"], record["ticket"]["id"], record["sealed"]) == ("create", "CHG-1", True)
    assert keys.items() <= read_keys(site).items()
    assert "No changes" in run_bundlegen(site, "plan").stdout


def test_amend_keeps_the_options_and_can_be_repeated(site: Path) -> None:
    edit(site, **CORRECTIONS["address"])
    notes = run_bundlegen(site, *BUILD, "--amend", "create").stderr
    assert "create contain sealed private keys that remain valid\n" in notes
    assert (list_changes(site), read_record(site, "2-create")["ticket"]["id"]) == (["2-create"], "CHG-1")
    tree = read_tree(site / "out")
    run_bundlegen(site, *BUILD, "--amend", "create")
    assert read_tree(site / "out") == tree


def test_withdrawn_renewal_is_not_taken_for_a_repetition_of_the_one_before(site: Path) -> None:
    run_bundlegen(site, "renew")
    run_bundlegen(site, "renew", "--new", "--ticket", "CHG 2")
    follow_correction_hint(site, run_any(site, "renew", "--ticket", "CHG 3"))
    assert read_record(site, "4-renew")["ticket"]["id"] == "CHG 2"


def test_withdrawal_of_an_earlier_change_names_the_later_ones(site: Path) -> None:
    run_bundlegen(site, "renew")
    follow_correction_hint(site, run_any(site, "withdraw", "cluster.yaml", "--change", "create"))
    assert list_changes(site) == ["3-create"]


def test_full_disk_at_the_history_withdraws_nothing(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    append_history = history_file.append_history

    def refuse_changes(store: Path, entries: Any) -> None:
        if any(isinstance(entry, HistoryEntry) for entry in entries):
            raise OutputError("the disk is full")
        append_history(store, entries)

    edit(site, **CORRECTIONS["address"])
    monkeypatch.setattr(history_file, "append_history", refuse_changes)
    run_bundlegen(site, *BUILD, "--amend", "create", expect=7)
    assert [change.name for change in history_file.load_history(site / "pki/prod").changes] == ["create"]


def test_later_change_is_corrected_without_touching_the_one_that_ran(site: Path) -> None:
    import_fake_receipts(site, "create", 0)
    hosts = make_spec_data(1)["hosts"]
    edit(site, hosts=[*hosts, {"name": "typo", "address": "10.9.9.9"}])
    assert "build again" not in run_bundlegen(site, *BUILD).stderr
    edit(site, hosts=[*hosts, {"name": "right", "address": "10.9.9.9"}])
    follow_correction_hint(site, run_any(site, "plan"))
    assert list_changes(site) == ["3-add", "create"]


def test_change_with_a_receipt_is_neither_amended_nor_suggested(site: Path) -> None:
    import_fake_receipts(site, "create", 0)
    edit(site, **CORRECTIONS["address"])
    assert "build again" not in run_bundlegen(site, *BUILD, expect=4).stderr
    assert "infra0 ran it" in run_bundlegen(site, *BUILD, "--amend", "create", expect=4).stderr


def test_revert_of_a_change_that_was_rolled_back_is_sent_to_withdraw(site: Path) -> None:
    edit(site, **CORRECTIONS["setting"])
    run_bundlegen(site, *BUILD)
    host = Host(site / "hosts")
    host.install(site / "out/prod/2-configure")
    host.roll_back()
    host.copy_receipts(site)
    run_any(site, "reconcile", "cluster.yaml", "receipts")
    edit(site)
    refusal = run_bundlegen(site, *BUILD, expect=4).stderr
    assert ("without receipts" in refusal, "withdraw cluster.yaml --change 2-configure" in refusal) == (False, True)


def test_old_change_is_not_amended(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(amendment, "REPLACE_PERIOD", timedelta(days=-1))
    edit(site, **CORRECTIONS["address"])
    assert "has probably run it" in run_bundlegen(site, *BUILD, "--amend", "create", expect=4).stderr


def test_stale_command_does_not_withdraw_the_corrected_change(site: Path) -> None:
    for keep, options in ((1, ()), (2, ("--amend", "2-configure"))):
        edit(site, backup={"keep": keep})
        run_bundlegen(site, *BUILD, *options)
    edit(site, backup={"keep": 3})
    refusal = run_bundlegen(site, *BUILD, "--amend", "2-configure", expect=4).stderr
    assert (list_changes(site), "--change 3-configure" in refusal) == (["3-configure", "create"], True)


@pytest.mark.parametrize("point", FAILURE_POINTS)
def test_failed_correction_keeps_the_bundles_and_can_be_repeated(site: Path, point: str) -> None:
    edit(site, **CORRECTIONS["address"])
    with full_disk_at(point):
        run_bundlegen(site, *BUILD, "--amend", "create", expect=7)
    assert list_changes(site) == ["create"]
    run_bundlegen(site, *BUILD, "--amend", "create")
    assert list_changes(site) == ["2-create"]


def test_plan_previews_the_correction_and_writes_nothing(site: Path) -> None:
    edit(site, **CORRECTIONS["address"])
    before = read_tree(site)
    assert json.loads(run_bundlegen(site, "plan", "--amend", "create", "--json").stdout)["change"] == "2-create"
    assert read_tree(site) == before


def test_no_hint_turns_a_move_into_an_empty_cluster(tmp_path: Path) -> None:
    edit(tmp_path)
    run_bundlegen(tmp_path, "restore", "cluster.yaml", "--snapshot", f"sha256:{'a' * 64}")
    edit(tmp_path, **CORRECTIONS["address"])
    assert "bundlegen restore" in run_bundlegen(tmp_path, *BUILD, "--amend", "1-restore", expect=2).stderr
    follow_correction_hint(tmp_path, run_any(tmp_path, *BUILD))
    assert read_record(tmp_path, "2-restore")["snapshot"] == "a" * 64
    for command in ("withdraw", "status"):
        output = run_bundlegen(tmp_path, command, "cluster.yaml").stdout
        assert re.findall(r"bundlegen (\w+) cluster.yaml", output) == ["restore"]


def test_corrected_ca_gets_a_new_store_and_the_first_one_is_kept(site: Path) -> None:
    keys = set(read_keys(site).values())
    edit(site, pki={**make_spec_data(1)["pki"], "ca": write_external_ca(site, "company")})
    [line] = re.findall(r"another CA: (.*)\)$", run_bundlegen(site, *BUILD, expect=4).stderr, re.MULTILINE)
    for command in line.split(" && "):
        if command.startswith("bundlegen "):
            run_bundlegen(site, *shlex.split(command)[1:])
        else:
            subprocess.run(["sh", "-c", command], cwd=site, check=True)
    assert list_changes(site) == ["create"]
    assert {path.read_bytes() for path in site.glob("pki.unused-*/**/*.key")} == keys


def test_renamed_cluster_has_nothing_to_amend_and_gets_no_store(site: Path) -> None:
    edit(site, name="renamed")
    assert "remove --amend" in run_bundlegen(site, *BUILD, "--amend", "create", expect=2).stderr
    assert [path.name for path in (site / "pki").iterdir()] == ["prod"]
