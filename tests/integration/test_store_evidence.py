"""A store's own files as evidence against its history, and the receipts of another cluster with the same name."""

import json
import shutil

import pytest

from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.frozen import thaw_case
from tests.support.spec_changes import HEARTBEAT_200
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


@pytest.mark.parametrize("command", ["renew", "rotate-ca", "build"])
def test_backup_unpacked_over_the_store_stops_builds_until_the_lines_are_restored(created, mine, command):
    mine.edit(**(HEARTBEAT_200 if command == "build" else {}))
    mine.run(command)
    history, approved = mine.read_history(), read_tree(mine.output)
    shutil.rmtree(mine.output)
    shutil.copytree(created.store, mine.store, dirs_exist_ok=True)
    before = read_tree(mine.path)
    for attempt in ("plan", "build", "renew --new", "withdraw"):
        message = mine.run(attempt, 4)
        assert f"has lost {history[-1]['name']}" in message
        assert "backup was unpacked" in message
    assert read_tree(mine.path) == before
    mine.follow(mine.run("status", 6), "To restore the lost lines")
    assert mine.read_history() == history
    mine.run("build")
    assert read_tree(mine.output).items() <= approved.items()


def test_lost_withdrawal_does_not_bring_its_change_back(mine):
    mine.run("renew")
    history = (mine.store / "changes.jsonl").read_bytes()
    mine.run("withdraw")
    (mine.store / "changes.jsonl").write_bytes(history)
    assert "has lost the withdrawal of change 2" in mine.run("build", 4)


def test_lost_receipts_alone_stop_nothing(created, mine, tmp_path):
    host = Host(tmp_path)
    host.install(mine.output / "create")
    host.copy_receipts(mine.path)
    mine.run("reconcile receipts")
    shutil.copytree(created.store, mine.store, dirs_exist_ok=True)
    mine.run("renew")


def test_certificates_of_a_failed_build_raise_no_alarm(mine, tmp_path):
    (tmp_path / "file").touch()
    for command in ("rotate-ca --now", "renew"):
        mine.run(f"{command} --output {tmp_path}/file/out", 4)
    assert (mine.store / "ca-2").is_dir()
    assert "history" not in mine.run("status") + mine.run("renew --quiet")


def test_ca_that_is_too_late_for_a_failed_build_shows_that_a_merge_has_dropped_changes(created, mine):
    mine.run("renew")
    mine.run("rotate-ca --now")
    # Releases 0.7 and earlier kept no copies of the history. The merge has kept the ledger, which lists the CA.
    for directory in (mine.output, mine.store / "history-copies"):
        shutil.rmtree(directory)
    shutil.copy(created.store / "changes.jsonl", mine.store)
    assert "it contains ca-3" in mine.run("renew", 4)


def test_rotation_by_a_release_without_copies_is_missed_by_means_of_its_ca_and_ledger(tmp_path):
    case = thaw_case("0.7.0", "rotated", tmp_path)
    created, mine = Workstation(case / "before"), Workstation(case / "after")
    assert "warning" not in mine.run("status")
    shutil.rmtree(mine.output)

    # A failed build of that release leaves the same files as this merge, and must not be refused.
    merged = mine.clone(tmp_path / "merged/site")
    shutil.copy(created.store / "changes.jsonl", merged.store)
    for command in ("status", "plan", "renew --quiet"):
        assert "a newer CA that no change in its history uses" in merged.run(command)

    shutil.copytree(created.store, mine.store, dirs_exist_ok=True)
    message = mine.run("renew", 4)
    assert "it contains ca-2, hosts/infra0/" in message
    mine.follow(message, "If no host has run a change")
    mine.run("renew")


@pytest.mark.parametrize(("name", "address"), [("test0", "10.9.0.6"), ("infra0", "10.9.0.6"), ("test0", "10.0.0.6")])
def test_receipts_of_another_cluster_with_the_same_name_are_refused_without_a_trace(mine, tmp_path, name, address):
    other, host = Workstation(tmp_path / "other/site"), Host(tmp_path, name)
    write_spec(other.path, make_spec_data() | {"hosts": [{"name": name, "address": address}]})
    for command, change in (("build", "create"), ("renew", "2-renew")):
        other.run(command)
        host.install(other.output / change)
    host.copy_receipts(mine.path)
    before = read_tree(mine.store)
    refused = json.loads(mine.attempt("reconcile receipts --json").stdout)["refused"]
    assert ["another cluster named prod" in item["why"] for item in refused] == [True, True]
    assert read_tree(mine.store) == before


def test_receipt_of_a_host_that_a_colleague_has_added_is_evidence(mine, tmp_path):
    theirs, host = mine.clone(tmp_path / "theirs/site"), Host(tmp_path, "infra1")
    theirs.host_count = 2
    theirs.edit()
    theirs.run("build")
    host.install(theirs.output / "2-add")
    host.copy_receipts(mine.path)
    mine.run("reconcile receipts", 6)
    assert "infra1 ran 2-add" in mine.run("renew", 4)
