"""Copies of one store that diverge, receipts as evidence, and the ways in which teams keep a store."""

import json
import re
import shutil
import subprocess
import sys
import time

import pytest

from bundlegen.output.directory import _make_temporary_sibling
from tests.older import PREVIOUS_RELEASE, OldRelease
from tests.support.builds import load_unlock_codes, read_tree
from tests.support.frozen import FROZEN_RELEASES, thaw_case
from tests.support.parametrization import LONG
from tests.support.spec_changes import HEARTBEAT_150, HEARTBEAT_200
from tests.support.team import Host, Workstation


@pytest.fixture(scope="module")
def created(tmp_path_factory):
    station = Workstation(tmp_path_factory.mktemp("created") / "site")
    station.edit()
    station.run("build")
    return station


@pytest.fixture
def mine(created, tmp_path):
    return created.clone(tmp_path / "mine/site")


@pytest.fixture
def theirs(created, tmp_path):
    return created.clone(tmp_path / "theirs/site")


@pytest.fixture
def host(created, tmp_path):
    host = Host(tmp_path)
    host.install(created.output / "create")
    return host


def reconcile(station, host, expect=0):
    host.copy_receipts(station.path)
    return station.run("reconcile receipts", expect)


def test_merge_of_two_renewals_is_refused_and_names_the_side_that_ran(mine, theirs, host):
    for station in (mine, theirs):
        station.run("renew")
    host.install(theirs.output / "2-renew")
    assert host.judge(mine.output / "2-renew") == "failed"
    mine.merge_store(theirs.store)
    assert "Receipts show that infra0 ran the second" in reconcile(mine, host, 4)
    for command in ("plan", "build", "build --change create", "renew --new", "withdraw"):
        message = mine.run(command, 4)
        assert all(station.read_record("2-renew")["changeId"] in message for station in (mine, theirs))
    assert re.search(r"^prod +create ", mine.run("status", 6), re.MULTILINE)
    mine.run("report")
    mine.follow(message, "With that copy", theirs.store)
    mine.follow(mine.run("renew --new", 4), "If no host has run one")
    reconcile(mine, host)


def test_change_built_on_one_that_a_colleague_withdrew_is_a_fork(mine, theirs):
    mine.run("renew")
    theirs.take_store(mine.store)
    theirs.run("withdraw")
    mine.run("renew --new")
    mine.merge_store(theirs.store)
    assert "withdrew 2-renew" in mine.run("renew --new", 4)


def test_receipt_whose_change_a_merge_dropped_confirms_no_other_change(mine, theirs, host):
    for station in (mine, theirs):
        station.run("renew")
    host.install(theirs.output / "2-renew")
    reconcile(theirs, host)
    with (mine.store / "changes.jsonl").open("a") as file:
        print(json.dumps(theirs.read_history()[-1]), file=file)
    assert "for a change 2 that it lacks" in mine.run("renew", 4)


def test_same_edit_on_both_sides_and_imported_receipts_merge_without_a_fork(mine, theirs, host):
    reconcile(theirs, host)
    mine.edit(**HEARTBEAT_200)
    mine.run("build")
    approved = read_tree(mine.output)
    twin = theirs.clone(theirs.path.with_name("twin"))
    theirs.merge_store(mine.store)
    theirs.run("build --change 2-configure")
    assert read_tree(theirs.output) == approved
    twin.edit(**HEARTBEAT_200)
    twin.run("build")
    mine.merge_store(twin.store)
    mine.run("renew")


def test_unknown_receipt_stops_builds_until_the_store_has_its_change(mine, theirs, host):
    theirs.run("renew")
    host.install(theirs.output / "2-renew")
    assert "is out of date: receipts show that infra0 ran 2-renew" in reconcile(mine, host, 6)
    assert "infra0 ran 2-renew" in mine.run("reconcile out/prod receipts", 6)
    message = mine.run("renew", 4)
    mistaken = mine.clone(mine.path.with_name("mistaken"))
    mistaken.follow(message, "If those receipts are from another cluster")
    mistaken.run("plan")
    mine.merge_store(theirs.store)
    assert "1 of 1 hosts have run change 2-renew" in reconcile(mine, host)


@pytest.mark.parametrize("way", ["To keep", "To discard", "next bundle"])
def test_receipt_of_amended_change_stops_builds_until_one_side_is_chosen(mine, host, way):
    mine.edit(**HEARTBEAT_200)
    mine.run("build")
    host.install(mine.output / "2-configure")
    mine.edit(**HEARTBEAT_150)
    mine.run("build --amend 2-configure")
    assert "infra0 ran 2-configure, which was withdrawn" in reconcile(mine, host, 6)
    message = mine.run("renew", 4)
    if way == "next bundle":
        assert host.judge(mine.output / "3-configure") == "warning"
        host.install(mine.output / "3-configure")
        reconcile(mine, host)
    elif way == "To keep":
        mine.edit(**HEARTBEAT_200)
        mine.follow(message, way)
    else:
        host.roll_back()
        host.copy_receipts(mine.path)
        mine.follow(message, way)
    mine.run("plan cluster.yaml renew")


def test_receipt_reinstates_the_only_change_although_its_directory_is_gone(mine, host):
    mine.run("withdraw")
    assert "has been reinstated" in reconcile(mine, host, 6)
    reconcile(mine, host)


def test_receipt_of_replaced_build_is_evidence_but_does_not_complete_the_change(mine, host):
    mine.edit(pki={"seal": False})
    mine.run("renew")
    host.install(mine.output / "2-renew")
    mine.edit()
    mine.run("renew --replace")
    assert "ran another build" in reconcile(mine, host, 6)
    mine.run("withdraw", 4)
    assert host.judge(mine.output / "2-renew") == "ok"
    host.install(mine.output / "2-renew")
    reconcile(mine, host)


def test_store_adopted_by_hand_is_no_fork_but_the_lost_one_is_outdated(mine, theirs, host, monkeypatch):
    mine.run("renew")
    host.install(mine.output / "2-renew")
    mine.store.rename(f"{mine.store}.outdated-20270101T000000Z")
    shutil.rmtree(mine.output)
    mine.store.mkdir(mode=0o700)
    shutil.copytree(theirs.store / "ca", mine.store / "ca")
    later = time.time() + 60
    monkeypatch.setattr(time, "time", lambda: later)
    mine.run("adopt")
    mine.run("renew")
    assert host.judge(mine.output / "2-renew") == "ok"
    host.install(mine.output / "2-renew")
    assert "from an earlier store" in reconcile(mine, host)
    mine.run("status")
    theirs.run("renew")
    assert host.judge(theirs.output / "2-renew") == "failed"


def make_fork(version, directory):
    """Return two workstations on which a release has built different second changes."""
    if version != PREVIOUS_RELEASE:
        case = thaw_case(version, "fork", directory)
        return Workstation(case / "mine"), Workstation(case / "theirs")
    release, mine = OldRelease(directory / "release"), Workstation(directory / "a/site")
    mine.edit()
    release.run(["build", "cluster.yaml"], mine.path)
    theirs = mine.clone(directory / "b/site")
    for station, fields in ((mine, HEARTBEAT_200), (theirs, HEARTBEAT_150)):
        station.edit(**fields)
        release.run(["build", "cluster.yaml"], station.path)
    return mine, theirs


@pytest.mark.parametrize(
    "version", [*(pytest.param(version, marks=LONG) for version in FROZEN_RELEASES[1:10]), PREVIOUS_RELEASE]
)
def test_changes_of_a_release_are_recognized_also_after_regeneration(version, tmp_path):
    (mine, theirs), host = make_fork(version, tmp_path), Host(tmp_path)
    merged = mine.clone(tmp_path / "c/site")
    merged.merge_store(theirs.store)
    assert "has forked" in merged.run("plan", 4)

    host.install(mine.output / "2-configure")
    for station, verdict in ((mine, "ok"), (theirs, "failed")):
        station.run("renew")
        assert host.judge(station.output / "3-renew") == verdict
    assert "has forked" in reconcile(theirs, host, 6)
    shutil.rmtree(mine.output / "2-configure")
    mine.run("build --change 2-configure")
    for change in ("2-configure", "3-renew"):
        assert host.judge(mine.output / change) == "ok"
        host.install(mine.output / change)
    # An older bundle of the same history is refused for its age, and not as a fork.
    assert host.judge(mine.output / "2-configure") == "ok"
    reconcile(mine, host)


def test_drive_with_changes_and_repeated_receipts_shows_whether_the_change_is_complete(mine, host, tmp_path):
    mine.run("renew")
    drive = shutil.copytree(mine.output, tmp_path / "usb")
    assert "onto the drive" in mine.run(f"reconcile {drive}/2-renew", 6)
    host.copy_receipts(drive / "create")
    early = dict.fromkeys(("startedAt", "endedAt"), "2001-01-01T00:00:00Z")
    host.write_receipt(mine.read_record("2-renew"), outcome="refused", exitCode=11, error="wrong clock", **early)
    host.copy_receipts(drive / "2-renew")
    assert re.search(r"failed .*wrong clock.*NOT complete", mine.run(f"reconcile {drive}", 6), re.DOTALL)
    host.install(mine.output / "2-renew")
    host.copy_receipts(drive / "2-renew")
    # The last directory has only the earlier receipt, but the store remembers the other.
    for path in (drive, drive / "2-renew", drive / "2-renew/receipts", drive / "create"):
        output = mine.run(f"reconcile {path}")
        assert "1 of 1 hosts have run change 2-renew" in output
        assert "NOT complete" not in output
        assert "skipped" not in output


def test_archive_of_tickets_with_records_and_copies_of_receipts_completes_the_change(mine, host, tmp_path):
    mine.run("renew --reason 'the \u201cyearly\u201d renewal'")
    host.install(mine.output / "2-renew")
    for ticket, change in (("CHG1", "create"), ("CHG2", "2-renew")):
        attachments = shutil.ignore_patterns("*.run", "SHA256SUMS")
        host.copy_receipts(shutil.copytree(mine.output / change, tmp_path / "tickets" / ticket, ignore=attachments))
    output = mine.run(f"reconcile cluster.yaml {tmp_path}/tickets {tmp_path}/tickets/CHG2/receipts/infra0-001.json")
    assert "imported 2 new receipts\n" in output


def test_repeated_build_keeps_its_checksums_after_an_update_of_python(mine, host, monkeypatch):
    reconcile(mine, host)
    approved = read_tree(mine.output)
    monkeypatch.setattr(sys, "version", "3.99.1 (main)")
    mine.run("build")
    shutil.rmtree(mine.output)
    mine.run("build")
    assert read_tree(mine.output) == approved
    mine.run("renew")
    assert mine.read_record("2-renew")["versions"]["python"] == "3.99.1"


def test_windows_text_and_stray_files_give_the_same_bundles(mine):
    expected, codes = read_tree(mine.output), load_unlock_codes(mine.store)
    shutil.rmtree(mine.output)
    for name, content in read_tree(mine.store).items():
        blank_line = b"\n" if name.endswith(".jsonl") else b""
        (mine.store / name).write_bytes(b"\xef\xbb\xbf" + (content + blank_line).replace(b"\n", b"\r\n"))
    (mine.store / "unlock/.DS_Store").write_bytes(b"\0")
    stored = read_tree(mine.store)
    mine.run("build")
    assert (read_tree(mine.output), load_unlock_codes(mine.store)) == (expected, codes)
    assert read_tree(mine.store) == stored
    mine.run("renew")
    mine.run("status")


@pytest.mark.parametrize(
    ("pattern", "content", "cause"),
    [
        ("*", b"\0GITCRYPT\0\x81\xfe", "git-crypt unlock"),
        ("*.key", b"$ANSIBLE_VAULT;1.1;AES256\n6162\n", "Ansible Vault"),
        ("ca.key", b'{\n\t"data": "ENC[AES256_GCM,data:YQ==]"}', "SOPS"),
        ("*.jsonl", b"version https://git-lfs.github.com/spec/v1\n", "git lfs pull"),
        ("ca.crt", b"-----BEGIN\n<<<<<<< HEAD\n", "merge conflict"),
        ("*", None, "still encrypted, as"),
    ],
)
def test_store_that_a_tool_has_not_restored_is_named_and_left_alone(mine, pattern, content, cause):
    shutil.rmtree(mine.output)
    for path in [path for path in mine.store.rglob(pattern) if path.is_file()]:
        if content is None:
            path.rename(f"{path}.gpg")
        else:
            path.write_bytes(content)
    before = read_tree(mine.path)
    for command in ("build", "renew", "status"):
        message = mine.run(command, 4)
        assert cause in message
        assert not re.search("backup|damaged", message)
    assert read_tree(mine.path) == before


def test_remedy_for_conflict_markers_keeps_both_sides(created, mine, theirs, host):
    mine.run("renew")
    reconcile(theirs, host)
    files = [station.store / "changes.jsonl" for station in (mine, created, theirs)]
    assert subprocess.run(["git", "merge-file", "--diff3", *files], check=False).returncode == 1
    subprocess.run(["sh", "-c", re.search(r"(sed .*)\)", mine.run("plan", 4))[1]], cwd=mine.path, check=True)
    assert re.search(r"infra0 +2-renew +create", mine.run("status prod"))


def test_conflict_copy_of_the_history_is_evidence(mine, theirs):
    theirs.run("renew")
    shutil.copy(theirs.store / "changes.jsonl", mine.store / "changes (conflicted copy).jsonl")
    mine.follow(mine.run("plan", 4), "If no host has run one")
    mine.run("plan")


def test_clock_behind_the_history_is_named_even_if_nothing_is_due(mine, monkeypatch):
    later = time.time() + 86400
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: later)
        mine.run("renew")
    for command in ("renew --within 1d --quiet", "renew --new --quiet", "plan", "status"):
        assert "the clock shows" in mine.run(command)


def test_build_removes_what_a_killed_build_of_another_change_left(mine):
    change, report = (_make_temporary_sibling(mine.output / name) for name in ("2-rotate-ca", "report"))
    shutil.copytree(mine.output / "create", change, dirs_exist_ok=True)
    mine.run("build")
    # The store's lock does not show whether a report is still being written.
    assert [*mine.output.glob(".*")] == [report]


def test_control_plane_refuses_a_bundle_from_the_other_copy(tmp_path):
    mine, host = Workstation(tmp_path / "a/site"), Host(tmp_path, "cp0")
    mine.edit(controlPlane={"hosts": [{"name": "cp0", "address": "10.0.0.20"}]})
    mine.run("build")
    theirs = mine.clone(tmp_path / "b/site")
    host.install(mine.output / "create")
    for station in (mine, theirs):
        station.run("renew")
    assert host.judge(mine.output / "2-renew") == "ok"
    host.install(mine.output / "2-renew")
    assert host.judge(theirs.output / "2-renew") == "failed"
