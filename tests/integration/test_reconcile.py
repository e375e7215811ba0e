"""The ``reconcile`` command, which compares the hosts' receipts with a change record."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest

from tests.support import records
from tests.support.cli import run_bundlegen
from tests.support.spec_changes import HEARTBEAT_150, HEARTBEAT_200, edit_spec, read_history_entries


@pytest.fixture
def ticket(tmp_path: Path) -> tuple[Path, dict[str, Any]]:
    """Create a directory with a change record and a receipt for every host."""
    record = records.make_record_data(records.make_record_cluster())
    (tmp_path / "change.json").write_text(json.dumps(record))
    (tmp_path / "receipts").mkdir()
    for index, host in enumerate(record["hosts"]):
        (tmp_path / "receipts" / f"{host['name']}.json").write_bytes(records.make_receipt_json(record, index))
    return tmp_path, record


def test_complete_change_exits_0_and_writes_metrics(ticket: tuple[Path, dict[str, Any]]) -> None:
    directory, _ = ticket
    run_bundlegen(directory, "reconcile", ".", "receipts", "--metrics", "bundlegen.prom")
    text = (directory / "bundlegen.prom").read_text()
    assert 'bundlegen_change_complete{cluster="prod-etcd",change="create"}' in text
    assert (directory / "bundlegen.prom").stat().st_mode & 0o777 == 0o644
    assert sorted(path.name for path in directory.iterdir()) == ["bundlegen.prom", "change.json", "receipts"]


def test_altered_receipt_is_reported_in_table_and_json(ticket: tuple[Path, dict[str, Any]]) -> None:
    directory, _ = ticket
    path = directory / "receipts/infra1.json"
    path.write_bytes(path.read_bytes().replace(b'"installed"', b'"perfect!!"'))
    result = run_bundlegen(directory, "reconcile", "change.json", "receipts", expect=6)
    assert re.search(r"^infra1 +missing ", result.stdout, re.MULTILINE)
    assert "receipts/infra1.json" in result.stdout
    report = json.loads(run_bundlegen(directory, "reconcile", ".", "receipts", "--json", expect=6).stdout)
    assert report["complete"] is False
    assert [host["state"] for host in report["hosts"]] == ["installed", "missing", "installed"]
    assert [receipt["fault"] for receipt in report["refused"]] == ["altered"]


def test_control_characters_in_receipt_are_not_printed(ticket: tuple[Path, dict[str, Any]]) -> None:
    directory, record = ticket
    path = directory / "receipts/infra1.json"
    path.write_bytes(records.make_receipt_json(record, 1, exitCode=13, error="\x1b[2J\u202e\x07"))
    output = run_bundlegen(directory, "reconcile", ".", "receipts", expect=6).stdout
    assert "failed" in output
    assert not {"\x1b", "\x07", "\u202e"} & set(output)


@pytest.mark.parametrize(
    "path_pattern",
    [
        "{host}/var/lib/bundlegen/prod-etcd/receipts/20261122T130000Z-{host}-install.json",
        "{host}/var/lib/bundlegen/prod-etcd/receipts/20261122T130000Z-install.json",
        "{host}.json",
        "{host}/20261122T130000Z-install.json",
        "site a/rack 1/{host}/\u96c6\u7fa4/receipt.json",
    ],
    ids=["ansible fetch", "0.1 names", "flat", "directory per host", "deep"],
)
def test_receipts_are_found_in_subdirectories(ticket: tuple[Path, dict[str, Any]], path_pattern: str) -> None:
    directory, record = ticket
    for host in record["hosts"]:
        file = directory / "got" / path_pattern.format(host=host["name"])
        file.parent.mkdir(parents=True, exist_ok=True)
        (directory / "receipts" / f"{host['name']}.json").rename(file)
        # Add the AppleDouble file that macOS creates, and a file with another extension.
        file.with_name(f"._{file.name}").write_bytes(b"\0\5\x16\7")
        file.with_name("notes.txt").write_text("x")
    (directory / "got/again").symlink_to(directory / "got")
    run_bundlegen(directory, "reconcile", ".", "got")
    hosts = json.loads(run_bundlegen(directory, "reconcile", ".", "got", "--json").stdout)["hosts"]
    assert [host["receipt"] for host in hosts] == [f"got/{path_pattern.format(host=host['host'])}" for host in hosts]


@pytest.mark.parametrize(
    ("args", "code", "message"),
    [
        (("nowhere", "receipts"), 2, "cannot read nowhere: No such file or directory"),
        ((".", "nowhere"), 2, "cannot read nowhere: No such file or directory"),
        ((".", "empty"), 2, "no receipts found in empty or its subdirectories"),
        ((".", "pipe.json"), 2, "cannot read pipe.json: not a file"),
        (("receipts/infra0.json", "receipts"), 6, "is not a valid change record"),
        ((".", "receipts", "--metrics", "nowhere/x.prom"), 7, "cannot write nowhere/x.prom: No such file or directory"),
    ],
)
def test_unusable_path_is_reported_with_exit_status(
    args: tuple[str, ...], code: int, message: str, ticket: tuple[Path, dict[str, Any]]
) -> None:
    directory, _ = ticket
    (directory / "empty/below").mkdir(parents=True)
    os.mkfifo(directory / "pipe.json")
    assert message in run_bundlegen(directory, "reconcile", *args, expect=code).stderr


def test_receipts_of_many_changes_are_checked_and_imported_in_one_call(tmp_path: Path) -> None:
    (tmp_path / "receipts").mkdir()
    edits = {"create": {}, "2-configure": HEARTBEAT_200, "3-configure": HEARTBEAT_150}
    for day, (name, fields) in enumerate(edits.items(), start=1):
        edit_spec(tmp_path, **fields)
        run_bundlegen(tmp_path, "build", "cluster.yaml")
        record = json.loads((tmp_path / "out/prod" / name / "change.json").read_text())
        times = dict.fromkeys(("startedAt", "endedAt"), f"2099-01-0{day}T00:00:00Z")
        for index in range(2 if name == "2-configure" else 3):
            (tmp_path / f"receipts/{name}-{index}.json").write_bytes(records.make_receipt_json(record, index, **times))
    assert "specify out/prod instead" in run_bundlegen(tmp_path, "reconcile", "out/prod/create", "receipts").stderr

    # A host may skip a change, if a later one includes it.
    report = json.loads(run_bundlegen(tmp_path, "reconcile", "out/prod", "receipts", "--pki", "pki", "--json").stdout)
    assert (report["change"], list(report["earlierChanges"])) == ("3-configure", ["create", "2-configure"])
    assert [host["state"] for host in report["earlierChanges"]["2-configure"]] == [
        "installed",
        "installed",
        "superseded",
    ]
    assert [entry["number"] for entry in read_history_entries(tmp_path, "receipt")] == [1, 1, 1, 2, 2, 3, 3, 3]

    path = tmp_path / "receipts/create-0.json"
    path.write_bytes(records.make_receipt_json(record | {"change": "create"}, 0))
    report = json.loads(run_bundlegen(tmp_path, "reconcile", "out/prod", "receipts", "--json", expect=6).stdout)
    assert [(item["receipt"], item["fault"]) for item in report["refused"]] == [("receipts/create-0.json", "foreign")]
