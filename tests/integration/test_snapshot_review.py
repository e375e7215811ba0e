"""What `inspect`, `diff` and a restore say about a snapshot."""

import gzip
import hashlib
import json
import shutil

import pytest

from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.etcd_database import make_snapshot_with_writes, read_real_snapshot

FOREIGN = "may be from another cluster"
EMPTY = "has no Kubernetes objects"
POD = [(b"/registry/pods/shop/private-name", b"private-value")]
CONTROL_PLANE = {
    "endpoint": "10.0.0.20:6443",
    "hosts": [{"name": name, "address": f"10.0.0.2{name[-1]}"} for name in ("cp0", "cp9")],
}


def succeed(directory, *args):
    result = run(directory, *args)
    assert result.returncode == 0, result.stderr
    return result


def create_site(directory, **fields):
    write_spec(directory, make_spec_data(1, **fields))
    succeed(directory, "build")
    return directory


@pytest.fixture
def site(tmp_path):
    return create_site(tmp_path)


def restore(directory, snapshot, *args):
    (directory / "night.db").write_bytes(snapshot)
    return succeed(directory, "restore", "cluster.yaml", "--snapshot", "night.db", *args)


def read_record(directory, name="change.txt", change="2-restore"):
    return (directory / "out/prod" / change / name).read_text()


def test_restore_describes_the_snapshot_and_records_only_counts(tmp_path):
    site = create_site(tmp_path, controlPlane=CONTROL_PLANE)
    output = restore(site, read_real_snapshot()).stderr
    for text in (output, read_record(site)):
        assert "Members: infra0 (10.0.0.6). etcd 3.5, revision 244" in text
        assert "nodes: 2" in text
        assert FOREIGN not in text
        assert EMPTY not in text
    assert "widgets.example.com: 1" in read_record(site, "CHANGE.md")
    assert json.loads(read_record(site, "change.json"))["snapshotSummary"]["unknownControlPlanes"] == ["cp9"]
    for name in ("CHANGE.md", "change.json", "change.html"):
        assert "recreated" not in read_record(site, name)
        assert "must-not-be-printed" not in read_record(site, name)
    succeed(site, "verify", "out/prod/2-restore")


def test_restore_warns_about_an_empty_snapshot_of_another_cluster_and_its_remedy_works(tmp_path):
    site = create_site(tmp_path, controlPlane=CONTROL_PLANE)
    output = restore(site, make_snapshot_with_writes([], [("<b>`staging7", "10.0.0.6")]), "--quiet").stderr
    for text in (output, read_record(site)):
        assert all(words in text for words in (FOREIGN, EMPTY, "<b>`staging7"))
    assert "<b>`" not in read_record(site, "change.html")
    assert "--amend 2-restore" in output
    assert FOREIGN not in restore(site, make_snapshot_with_writes(POD), "--amend", "2-restore").stderr
    assert "1 Kubernetes object" in read_record(site, change="3-restore")


def test_plan_warns_only_if_no_member_was_ever_in_the_history(site):
    write_spec(site, make_spec_data(hosts=0) | {"hosts": [{"name": "new0", "address": "10.0.1.6"}]})
    restore(site, make_snapshot_with_writes(POD))
    for members, is_foreign in (
        ([("infra0", "10.0.0.6"), ("other", "10.9.0.1")], False),
        ([("new0", "10.0.1.6")], False),
        ([("infra0", "10.9.0.6")], True),
        ([("infra0", "infra0.example.com")], False),
        # These are in the snapshots that the installer saves from the data of a member that is down.
        ([("bundlegen-copy-12", "10.0.0.6")], False),
        ([("bundlegen-copy-12", "127.0.0.1")], False),
        ([("bundlegen-copy-12", "10.9.0.6")], True),
        ([], False),
    ):
        (site / "other.db").write_bytes(make_snapshot_with_writes([], members))
        output = succeed(site, "plan", "restore", "--snapshot", "other.db", "--new").stderr
        assert (FOREIGN in output, EMPTY in output) == (is_foreign, False), members


def test_move_in_describes_the_snapshot_without_calling_it_foreign(tmp_path):
    write_spec(tmp_path, make_spec_data(1))
    output = restore(tmp_path, make_snapshot_with_writes(POD, [("stacked0", "10.9.0.6")])).stderr
    for text in (output, read_record(tmp_path, change="1-restore")):
        assert "stacked0" in text
        assert FOREIGN not in text


@pytest.mark.parametrize("has_file_first", [True, False])
def test_repeated_restore_writes_the_same_files_with_or_without_the_snapshot(site, has_file_first):
    snapshot, directory = make_snapshot_with_writes(POD, [("staging7", "10.9.0.6")]), site / "out/prod/2-restore"
    (site / "night.db").write_bytes(snapshot)
    arguments = [f"sha256:{hashlib.sha256(snapshot).hexdigest()}", "night.db"]
    succeed(site, "restore", "cluster.yaml", "--snapshot", arguments[has_file_first])
    before = read_tree(directory)
    assert ("Snapshot: Unknown" in read_record(site)) != has_file_first
    for command in (
        ("restore", "cluster.yaml", "--snapshot", arguments[not has_file_first]),
        ("build", "--change", "2-restore"),
    ):
        shutil.rmtree(directory)
        output = succeed(site, *command).stderr
        assert read_tree(directory) == before
        assert (FOREIGN in output) == (has_file_first or "night.db" in command)
    succeed(site, "restore", "cluster.yaml", "--snapshot", arguments[not has_file_first], "--replace")
    assert "staging7" in read_record(site)


def test_snapshot_that_cannot_be_described_is_restored(site):
    database = read_real_snapshot()[:8192]
    assert "cannot be described" in restore(site, database + hashlib.sha256(database).digest()).stderr
    assert "Snapshot: Unknown" in read_record(site)


def test_files_that_are_not_snapshots_get_a_clear_message(site):
    snapshot = read_real_snapshot()
    files = {"a.db": snapshot, "a.db.gz": gzip.compress(snapshot), "cut": snapshot[:-1000], "db": snapshot[:-32]}
    files["edited"] = snapshot.replace(b"must-not", b"must-NOT")
    for name, content in files.items():
        (site / name).write_bytes(content)
    for command, status, message in (
        ("inspect a.db.gz", 6, "gunzip a.db.gz"),
        ("inspect cut", 6, "cut is not an intact snapshot"),
        ("inspect db", 0, "a restore refuses it"),
        ("diff a.db cut", 6, "cut is not an intact snapshot"),
        ("diff a.db edited", 6, "the checksum at the end of the file is incorrect"),
        ("diff a.db missing", 6, "cannot read missing"),
        ("diff out/prod/create a.db", 2, "specify two snapshots"),
        ("diff a.db out/prod/create/infra0.run", 2, "specify two snapshots"),
        ("diff a.db a.db", 0, ""),
    ):
        result = run(site, *command.split())
        assert (result.returncode, message in result.stderr) == (status, True), result.stderr
