"""Commands delete or replace only those files in the output directory that a build has written."""

from __future__ import annotations

import json
import os
import shutil
import zipfile
from hashlib import sha256
from pathlib import Path

import pytest

from bundlegen.record.visit import name_drive_directory
from bundlegen.store.unlock_codes import read_unlock_codes
from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.etcd_database import make_snapshot
from tests.support.killed_runs import run_until_killed

TICKET = ("--ticket", "CHG1")
FOREIGN = (
    "prod/create/snapshot.db",
    "prod/create/infra0.run.bak",
    "prod/create/infra9.run",
    "prod/create/payload.tar.gz",
    "prod/create/SHA256SUMS.sig",
    "prod/create/receipts/infra0.json",
    "prod/.unfinished-create-abcdefgh/notes",
    "prod-create.zip.approval.pdf",
    "prod-create.zip.001",
    "prod-create.zip.txt",
    ".prod-create.zip.swp",
)


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("template")
    write_spec(directory, make_spec_data(1))
    run_bundlegen(directory, "build", *TICKET)
    return directory


@pytest.fixture
def site(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path / "site")


def plant(site: Path, *names: str) -> dict[str, bytes]:
    for name in names:
        (site / "out" / name).parent.mkdir(parents=True, exist_ok=True)
        (site / "out" / name).write_text(f"the user's {name}")
    return {name: f"the user's {name}".encode() for name in names}


@pytest.mark.parametrize(
    "command",
    [
        ("build",),
        ("build", "--replace", "--ticket", "CHG2"),
        ("build", "--amend", "create"),
        ("withdraw", "cluster.yaml"),
    ],
    ids=" ".join,
)
def test_foreign_files_are_kept_and_named(site: Path, command: tuple[str, ...]) -> None:
    planted = plant(site, *FOREIGN)
    assert "infra0.run.bak" in run_bundlegen(site, *command).stderr
    files = read_tree(site / "out")
    assert planted.items() <= files.items()
    is_withdrawn = command[0] == "withdraw" or "--amend" in command
    assert ("prod/create/infra0.run" in files, "prod-create.zip" in files) == (not is_withdrawn, not is_withdrawn)
    assert ("import them: bundlegen reconcile" in run_bundlegen(site, *command).stderr) == is_withdrawn


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("prod/create/CHANGE.md", ("build", "--replace")),
        ("prod/create/base.run", ("build", "--replace", "--base")),
        ("prod-create.zip", ("build",)),
        ("prod-create.zip.txt", ("build", "--replace", "--extension", "txt")),
        ("prod-create.zip.002", ("build", "--replace", "--split", "100K")),
        ("prod/report/report.run", ("report", "cluster.yaml")),
        ("prod/packer/base/SHA256SUMS", ("packer", "--base")),
    ],
)
def test_file_in_the_way_is_kept_and_nothing_is_recorded(site: Path, name: str, words: tuple[str, ...]) -> None:
    plant(site, name)
    before = read_tree(site)
    assert f"out/{name}" in run_bundlegen(site, *words, expect=4).stderr
    assert before.items() <= read_tree(site).items()
    (site / "out" / name).rename(site / "elsewhere")
    run_bundlegen(site, *words)


def test_replacement_next_to_a_foreign_file_removes_what_it_no_longer_has(site: Path) -> None:
    plant(site, "prod/create/notes.txt")
    before = read_tree(site / "out").keys()
    run_bundlegen(site, "build", "--replace", "--base")
    run_bundlegen(site, "build", "--replace")
    assert read_tree(site / "out").keys() == before


def test_withdraw_keeps_an_archive_to_which_a_file_was_added(site: Path) -> None:
    with zipfile.ZipFile(site / "out/prod-create.zip", "a") as archive:
        archive.writestr("approval.pdf", "approved")
    run_bundlegen(site, "withdraw", "cluster.yaml")
    assert (site / "out/prod-create.zip").exists()


def test_withdraw_keeps_a_file_that_the_user_has_added_to_the_checksums(site: Path) -> None:
    planted = plant(site, "prod/create/snapshot.db")
    with (site / "out/prod/create/SHA256SUMS").open("a") as checksums:
        checksums.write(f"{sha256(planted['prod/create/snapshot.db']).hexdigest()}  snapshot.db\n")
    run_bundlegen(site, "withdraw", "cluster.yaml")
    assert planted.items() <= read_tree(site / "out").items()
    assert not (site / "out/prod/create/infra0.run").exists()


@pytest.mark.parametrize("order", [("prod", "prod-2"), ("prod-2", "prod")], ids=" ".join)
def test_two_clusters_never_share_an_archive(site: Path, order: tuple[str, str]) -> None:
    write_spec(site, make_spec_data(1, name="prod-2"), "prod-2.yaml")
    commands = {"prod": ("cluster.yaml", "--amend", "create"), "prod-2": ("prod-2.yaml", *TICKET)}
    for _ in range(2):
        outputs = [json.loads(run_bundlegen(site, "build", *commands[name], "--json").stdout) for name in order]
        assert outputs[0]["attachments"] == ["out/prod-2-create.zip"]
        for name, output in zip(order, outputs, strict=True):
            assert json.loads(zipfile.ZipFile(site / output["attachments"][0]).read("change.json"))["cluster"] == name
    run_bundlegen(site, "withdraw", commands[order[1]][0])
    assert [path.name for path in site.glob("out/*.zip")] == ["prod-2-create.zip"]
    assert name_drive_directory("prod", "2-create") != name_drive_directory("prod-2", "create")


def test_repeated_restore_test_keeps_its_code_and_the_receipts(site: Path) -> None:
    (site / "backup.db").write_bytes(make_snapshot("3.5.0"))
    command = ("restore", "cluster.yaml", "--snapshot", "backup.db", "--test-on", "10.0.0.50")
    run_bundlegen(site, *command)
    codes = read_unlock_codes(site / "pki/prod-restore-test", {"spare": 0})
    planted = plant(site, "prod-restore-test/1-restore/receipts/spare.json")
    run_bundlegen(site, *command)
    assert read_unlock_codes(site / "pki/prod-restore-test", {"spare": 0}) == codes != {}
    assert planted.items() <= read_tree(site / "out").items()


@pytest.mark.parametrize("step", [1, 2, 4])
def test_killed_replacement_next_to_a_foreign_file_can_be_repeated(site: Path, step: int) -> None:
    planted = plant(site, "prod/create/notes.txt")
    command = ("build", "--replace", "--ticket", "CHG2")
    assert run_until_killed(lambda: run_bundlegen(site, *command), {os: ["replace"]}, step)
    run_bundlegen(site, *command)
    assert planted.items() <= read_tree(site / "out").items()
    (site / "out/prod/create/notes.txt").unlink()
    run_bundlegen(site, "verify", "cluster.yaml")


def test_build_that_was_killed_between_two_parts_of_its_archive_can_be_repeated(site: Path) -> None:
    command = ("renew", *TICKET, "--split", "100K")
    assert run_until_killed(lambda: run_bundlegen(site, *command), {shutil: ["move"]}, 2)
    run_bundlegen(site, *command)
    run_bundlegen(site, "verify", "out/prod-2-renew.zip.001")


def test_receipts_in_a_withdrawn_change_are_imported_by_the_suggested_command(site: Path) -> None:
    run_bundlegen(site, "renew")
    write_receipt(site / "out/prod/2-renew/receipts/infra0.json", site / "out/prod/2-renew", "infra0")
    _, _, command = run_bundlegen(site, "withdraw", "cluster.yaml").stderr.partition("import them: bundlegen ")
    assert "has been reinstated" in run_bundlegen(site, *command.splitlines()[0].split(), expect=6).stderr
