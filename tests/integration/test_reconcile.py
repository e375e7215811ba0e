"""reconcile's command line: the receipts of the hosts beside the record of their change."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest

from tests.support import records
from tests.support.cli import run_bundlegen


@pytest.fixture
def ticket(tmp_path: Path) -> tuple[Path, dict[str, Any]]:
    """A folder with the record of a change and the receipts of all hosts."""
    made = records.make_record_data(records.make_record_cluster())
    (tmp_path / "change.json").write_text(json.dumps(made))
    (tmp_path / "receipts").mkdir()
    for index, host in enumerate(made["hosts"]):
        (tmp_path / "receipts" / f"{host['name']}.json").write_bytes(records.make_receipt_json(made, index))
    return tmp_path, made


def test_reconcile_says_that_all_is_well(ticket: tuple[Path, dict[str, Any]]) -> None:
    folder, _ = ticket
    run_bundlegen(folder, "reconcile", ".", "receipts", "--metrics", "bundlegen.prom")
    text = (folder / "bundlegen.prom").read_text()
    assert 'bundlegen_change_complete{cluster="prod-etcd",change="create"}' in text
    assert (folder / "bundlegen.prom").stat().st_mode & 0o777 == 0o644
    assert sorted(path.name for path in folder.iterdir()) == ["bundlegen.prom", "change.json", "receipts"]


def test_reconcile_names_what_is_wrong_in_a_table_and_as_json(ticket: tuple[Path, dict[str, Any]]) -> None:
    folder, _ = ticket
    path = folder / "receipts/infra1.json"
    path.write_bytes(path.read_bytes().replace(b'"installed"', b'"perfect!!"'))
    done = run_bundlegen(folder, "reconcile", "change.json", "receipts", expect=6)
    assert re.search(r"^infra1 +missing ", done.stdout, re.MULTILINE)
    assert "receipts/infra1.json" in done.stdout
    found = json.loads(run_bundlegen(folder, "reconcile", ".", "receipts", "--json", expect=6).stdout)
    assert found["complete"] is False
    assert [each["state"] for each in found["hosts"]] == ["installed", "missing", "installed"]
    assert [each["fault"] for each in found["refused"]] == ["altered"]


def test_a_receipt_cannot_steer_the_terminal(ticket: tuple[Path, dict[str, Any]]) -> None:
    folder, made = ticket
    path = folder / "receipts/infra1.json"
    path.write_bytes(records.make_receipt_json(made, 1, exitCode=13, error="\x1b[2J\u202e\x07"))
    said = run_bundlegen(folder, "reconcile", ".", "receipts", expect=6).stdout
    assert "failed" in said
    assert not {"\x1b", "\x07", "\u202e"} & set(said)


@pytest.mark.parametrize(
    "place",
    [
        "{host}/var/lib/bundlegen/prod-etcd/receipts/20261122T130000Z-{host}-install.json",
        "{host}/var/lib/bundlegen/prod-etcd/receipts/20261122T130000Z-install.json",
        "{host}.json",
        "{host}/20261122T130000Z-install.json",
        "site a/rack 1/{host}/\u96c6\u7fa4/receipt.json",
    ],
    ids=["as Ansible fetches", "names of 0.1", "flat", "a folder each", "deep"],
)
def test_receipts_are_found_in_a_tree(ticket: tuple[Path, dict[str, Any]], place: str) -> None:
    folder, made = ticket
    for host in made["hosts"]:
        file = folder / "got" / place.format(host=host["name"])
        file.parent.mkdir(parents=True, exist_ok=True)
        (folder / "receipts" / f"{host['name']}.json").rename(file)
        # beside each file as macOS does, and what is no receipt by its name
        file.with_name(f"._{file.name}").write_bytes(b"\0\5\x16\7")
        file.with_name("notes.txt").write_text("x")
    (folder / "got/again").symlink_to(folder / "got")
    run_bundlegen(folder, "reconcile", ".", "got")
    named = json.loads(run_bundlegen(folder, "reconcile", ".", "got", "--json").stdout)["hosts"]
    assert [each["receipt"] for each in named] == [f"got/{place.format(host=each['host'])}" for each in named]


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (("nowhere", "receipts"), 2, "cannot read nowhere: No such file or directory"),
        ((".", "nowhere"), 2, "cannot read nowhere: No such file or directory"),
        ((".", "empty"), 2, "no receipts found in empty or its subdirectories"),
        ((".", "pipe.json"), 2, "cannot read pipe.json: not a file"),
        (("receipts/infra0.json", "receipts"), 6, "is not a valid change record"),
        ((".", "receipts", "--metrics", "nowhere/x.prom"), 7, "cannot write nowhere/x.prom: No such file or directory"),
    ],
)
def test_reconcile_says_what_it_cannot_do(
    words: tuple[str, ...], code: int, message: str, ticket: tuple[Path, dict[str, Any]]
) -> None:
    folder, _ = ticket
    (folder / "empty/below").mkdir(parents=True)
    os.mkfifo(folder / "pipe.json")
    assert message in run_bundlegen(folder, "reconcile", *words, expect=code).stderr
