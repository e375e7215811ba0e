"""The snapshot of a restore travels sealed, or else the steps delete it from the drive."""

from __future__ import annotations

import hashlib
import json
import shutil
import zipfile
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import find_unlock_code, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.etcd_database import make_snapshot_with_writes
from tests.support.sealed_snapshots import unseal
from tests.support.site_choices import FULL_SITE
from tests.support.sites import PKI, Site

SECRET = b"password-of-the-shop"
SNAPSHOT = make_snapshot_with_writes([(b"/registry/secrets/default/db", SECRET)])
BY_FILE = ("restore", "cluster.yaml", "--snapshot", "night.db")
BY_CHECKSUM = ("restore", "cluster.yaml", "--snapshot", f"sha256:{hashlib.sha256(SNAPSHOT).hexdigest()}")
CHANGE = "out/prod/2-restore"


def succeed(directory: Path, *arguments: str) -> str:
    result = run(directory, *arguments)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def start_site(directory: Path, *, is_new: bool = False, **pki: Any) -> Path:
    spec = make_spec_data(2)
    write_spec(directory, spec | {"pki": spec.get("pki", {}) | pki})
    (directory / "night.db").write_bytes(SNAPSHOT)
    if not is_new:
        succeed(directory, "build")
    return directory


def unseal_as(site: Path, host: str, change: str = "2-restore") -> bytes | None:
    return unseal(site / "out/prod" / change, host, find_unlock_code(site / "pki/prod", host, change))


@pytest.mark.parametrize("change", ["1-restore", "2-restore"])
def test_each_member_opens_the_snapshot_with_its_own_code_and_no_step_copies_the_plain_one(
    tmp_path: Path, change: str
) -> None:
    site = start_site(tmp_path, is_new=change == "1-restore")
    steps = succeed(site, *BY_FILE)
    directory = site / "out/prod" / change
    assert ("cp night.db" in steps, "-delete" in steps) == (False, False)
    assert not any(SECRET in content for content in read_tree(directory).values())
    assert [unseal_as(site, host, change) for host in ("infra0", "infra1")] == [SNAPSHOT, SNAPSHOT]
    assert unseal(directory, "infra0", find_unlock_code(site / "pki/prod", "infra1", change)) is None
    succeed(site, "audit", str(directory))


def test_members_with_host_keys_get_codes_for_the_snapshot(tmp_path: Path) -> None:
    site = Site(tmp_path, FULL_SITE)
    site.create()
    (tmp_path / "night.db").write_bytes(SNAPSHOT)
    output = site.run("restore", "--snapshot", "night.db")
    hosts = output["change"]["hosts"]
    assert all((host["unlockCode"] == "needed") == host["name"].startswith("infra") for host in hosts)
    code = find_unlock_code(tmp_path / PKI / "prod", "infra1", "2-restore")
    assert unseal(tmp_path / output["folder"], "infra1", code) == SNAPSHOT
    succeed(tmp_path, "verify", output["folder"])


def test_rebuild_reproduces_the_sealed_file_and_also_works_without_the_snapshot(tmp_path: Path) -> None:
    site = start_site(tmp_path)
    succeed(site, *BY_FILE)
    before = read_tree(site / CHANGE)
    (site / CHANGE / "infra0.run").unlink()
    succeed(site, "build", "--change", "2-restore", "--replace")
    assert read_tree(site / CHANGE) == before

    shutil.rmtree(site / CHANGE)
    assert "snapshot.sealed was not written" in succeed(site, "build", "--change", "2-restore")
    assert len(before.items() - read_tree(site / CHANGE).items()) == 1
    succeed(site, "verify", CHANGE)
    succeed(site, *BY_FILE)
    assert read_tree(site / CHANGE) == before


def test_amended_restore_is_sealed_for_its_new_member_without_the_snapshot(tmp_path: Path) -> None:
    site = start_site(tmp_path)
    succeed(site, *BY_FILE)
    write_spec(site, make_spec_data(3))
    succeed(site, "restore", "cluster.yaml", "--amend", "2-restore")
    assert unseal_as(site, "infra2", "3-restore") == SNAPSHOT


def test_verify_rejects_a_sealed_snapshot_that_was_altered_or_added(tmp_path: Path) -> None:
    site = start_site(tmp_path)
    succeed(site, *BY_FILE)
    content = (site / CHANGE / "snapshot.sealed").read_bytes()
    for change in (CHANGE, "out/prod/create"):
        (site / change / "snapshot.sealed").write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        result = run(site, "verify", change)
        assert (result.returncode, "snapshot.sealed" in result.stdout + result.stderr) == (6, True)


@pytest.mark.parametrize(
    ("fields", "command"),
    [({"seal": False}, BY_FILE), ({}, BY_CHECKSUM), ({"is_new": True}, BY_FILE[:2])],
    ids=["not sealed", "checksum", "move-in"],
)
def test_steps_and_rollback_end_by_deleting_a_plain_snapshot_from_the_drive(
    tmp_path: Path, fields: dict[str, bool], command: tuple[str, ...]
) -> None:
    site = start_site(tmp_path, **fields)
    assert "-name '*.db' -delete" in succeed(site, *command)
    [directory] = site.glob("out/prod/*-restore")
    procedure = json.loads((directory / "change.json").read_text())["procedure"]
    assert all("delete-snapshot" in [step["kind"] for step in procedure[part]] for part in ("completion", "rollback"))
    assert not (directory / "snapshot.sealed").exists()


def test_withdrawn_restore_is_built_again_from_the_sealed_snapshot_on_the_drive(tmp_path: Path) -> None:
    site = start_site(tmp_path)
    first = json.loads(run(site, *BY_FILE, "--json").stdout)["change"]
    sealed = (site / CHANGE / "snapshot.sealed").rename(site / "drive.sealed")
    (site / "night.db").unlink()
    succeed(site, "withdraw", "cluster.yaml")
    start_site(site, is_new=True, seal=False)
    second = json.loads(run(site, *BY_FILE[:3], sealed.name, "--json").stdout)["change"]
    assert [second[key] for key in ("snapshot", "snapshotSummary")] == [first["snapshot"], first["snapshotSummary"]]
    assert unseal_as(site, "infra1", "3-restore") == SNAPSHOT
    succeed(site, *BY_FILE[:3], sealed.name, "--test-on", "10.0.0.50")
    assert not list(site.glob("out/**/*.db"))


@pytest.mark.parametrize("fault", ["another store", "altered", "cut in the header", "cut in the data"])
def test_sealed_snapshot_that_the_store_cannot_open_intact_is_refused(tmp_path: Path, fault: str) -> None:
    site = start_site(tmp_path)
    succeed(site, *BY_FILE)
    content = (site / CHANGE / "snapshot.sealed").read_bytes()
    damaged = {
        "altered": content[:-99] + bytes(99),
        "cut in the header": content[:99],
        "cut in the data": content[:-99],
    }
    if fault == "another store":
        (site := tmp_path / "far/away").mkdir(parents=True)
        start_site(site)
    (site / "drive.sealed").write_bytes(damaged.get(fault, content))
    result = run(site, *BY_FILE[:3], "drive.sealed", "--new")
    cause = "not an intact snapshot" if fault in ("altered", "cut in the data") else "is a sealed snapshot"
    assert (result.returncode, cause in result.stderr) == (2, True)


def test_ticket_file_leaves_out_the_sealed_snapshot_and_still_verifies(tmp_path: Path) -> None:
    site = start_site(tmp_path)
    succeed(site, *BY_FILE, "--ticket", "CHG-1")
    with zipfile.ZipFile(site / "out/prod-2-restore.zip") as archive:
        assert not [name for name in archive.namelist() if name.endswith(".sealed")]
    succeed(site, "verify", "out/prod-2-restore.zip")
