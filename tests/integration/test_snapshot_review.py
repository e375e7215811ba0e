"""What `inspect`, `diff` and a restore say about a snapshot."""

import gzip
import hashlib
import json
import os
import shutil
import subprocess
import sys
from unittest.mock import Mock

import pytest

from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.etcd_database import compute_member_id, make_snapshot_with_writes, read_real_snapshot

FOREIGN = "may be from another cluster"
EMPTY = "has no Kubernetes objects"
POD = [(b"/registry/pods/shop/private-name", b"private-value")]
TWIN = make_snapshot_with_writes(POD, ids=[compute_member_id("10.0.0.6", "twin")])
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
    output = restore(site, read_real_snapshot(), "--accept-loss").stderr
    for text in (output, read_record(site)):
        assert "Members: infra0 (10.0.0.6). etcd 3.5, revision 244" in text
        assert "nodes: 2" in text
        assert FOREIGN in text, "another store has started that cluster"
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
    assert "withdraw cluster.yaml --change 2-restore" in output
    succeed(site, "withdraw", "cluster.yaml", "--change", "2-restore")
    assert FOREIGN not in restore(site, make_snapshot_with_writes(POD)).stderr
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
    (directory / "snapshot.sealed").unlink(missing_ok=True)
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
        ("inspect db", 6, "a restore refuses it"),
        ("diff a.db cut", 6, "cut is not an intact snapshot"),
        ("diff a.db edited", 6, "the checksum at the end of the file is incorrect"),
        ("diff a.db missing", 6, "cannot read missing"),
        ("diff out/prod/create a.db", 2, "specify two snapshots"),
        ("diff a.db out/prod/create/infra0.run", 2, "specify two snapshots"),
        ("diff a.db a.db", 0, ""),
    ):
        result = run(site, *command.split())
        assert (result.returncode, message in result.stderr) == (status, True), result.stderr


def compute_founder_id(site, change=0):
    """Return the ID that etcd gives to infra0 when the change with this index starts the cluster."""
    lines = map(json.loads, (site / "pki/prod/changes.jsonl").read_text().splitlines())
    token = [line["token"] for line in lines if line["entry"] == "change"][change]
    token = token or json.loads((site / "pki/prod/store.json").read_text())["initialClusterToken"]
    return compute_member_id("10.0.0.6", token)


def preview(site, snapshot):
    (site / "other.db").write_bytes(snapshot)
    return succeed(site, "plan", "restore", "--snapshot", "other.db", "--new", "--accept-loss").stderr


def test_cluster_of_a_snapshot_follows_from_its_member_ids_and_not_from_names(site):
    founder = compute_founder_id(site)
    restore(site, make_snapshot_with_writes(POD, ids=[founder]))
    assert "Cluster: this one" in read_record(site)
    for members, ids, removed, answer in (
        ([("infra0", "10.0.0.6")], [founder], [], "this one"),
        ([("infra0", "10.0.0.6")], [compute_founder_id(site, 1)], [], "this one"),
        ([("renamed", "10.9.0.6")], [7], [founder], "this one"),
        ([("infra0", "10.0.0.6")], [compute_member_id("10.0.0.6", "twin")], [], "another"),
        ([("infra0", "10.0.0.6")], [7], [8], "another"),
        ([("bundlegen-copy-12", "127.0.0.1")], [7], [], "unknown"),
        ([], [], [], "unknown"),
    ):
        output = preview(site, make_snapshot_with_writes(POD, members, ids=ids, removed_ids=removed))
        assert (f"Cluster: {answer}" in output, FOREIGN in output) == (True, answer == "another"), output


def test_snapshot_of_a_twin_site_is_restored_only_with_consent_and_can_then_be_rebuilt(site):
    (site / "night.db").write_bytes(TWIN)
    before = read_tree(site)
    for command in (("restore", "cluster.yaml"), ("plan", "restore")):
        result = run(site, *command, "--snapshot", "night.db")
        assert (result.returncode, "add --accept-loss" in result.stderr, read_tree(site) == before) == (4, True, True)
    restore(site, TWIN, "--accept-loss")
    for command in (("restore", "cluster.yaml", "--snapshot", "night.db"), ("build", "--change", "2-restore")):
        shutil.rmtree(site / "out/prod/2-restore")
        succeed(site, *command)
    summary = json.loads(read_record(site, "change.json"))["snapshotSummary"]
    assert (summary["origin"], summary["hasForeignMembers"], FOREIGN in read_record(site)) == ("foreign", True, True)


@pytest.mark.parametrize("operation", ["restore", "adopt"])
def test_withdrawn_creation_does_not_make_the_snapshot_of_an_existing_cluster_foreign(site, operation):
    succeed(site, "withdraw", "cluster.yaml")
    if operation == "adopt":
        succeed(site, "adopt", "cluster.yaml")
    restore(site, TWIN)


def test_restore_by_checksum_does_not_take_the_summary_of_another_snapshot(site):
    restore(site, make_snapshot_with_writes(POD, ids=[compute_founder_id(site)]))
    succeed(site, "restore", "cluster.yaml", "--snapshot", f"sha256:{hashlib.sha256(TWIN).hexdigest()}", "--new")
    assert json.loads(read_record(site, "change.json", "3-restore"))["snapshotSummary"] is None


@pytest.mark.parametrize("start", ["adopt", "move in", "fixed token"])
def test_cluster_is_unknown_if_the_store_cannot_derive_ids_that_only_it_has(tmp_path, start):
    if start == "adopt":
        create_site(tmp_path)
        (tmp_path / "pki").rename(tmp_path / "lost")
        shutil.rmtree(tmp_path / "out")
        for directory in ("pki", "pki/prod"):
            (tmp_path / directory).mkdir(mode=0o700)
        (tmp_path / "lost/prod/ca").rename(tmp_path / "pki/prod/ca")
    write_spec(tmp_path, make_spec_data(1, etcd={"initialClusterToken": "shared"} if start == "fixed token" else {}))
    succeed(tmp_path, {"adopt": "adopt", "move in": "restore", "fixed token": "build"}[start], "cluster.yaml")
    write_spec(tmp_path, make_spec_data(1))
    ids = [compute_member_id("10.0.0.6", "shared")]
    output = preview(tmp_path, make_snapshot_with_writes(POD, ids=ids))
    assert ("Cluster: unknown" in output, FOREIGN in output) == (True, False), output
    assert FOREIGN in preview(tmp_path, make_snapshot_with_writes(POD, [("staging7", "10.9.0.6")], ids=[7]))


@pytest.mark.parametrize(
    ("name", "packer", "description"),
    [
        ("night.gz", "gzip -c night", "gzip"),
        ("no suffix", "gzip -c night", "gzip"),
        ("night.db", "xz -c night", "xz"),
        ("night.tgz", "tar -cz night", "tar archive"),
        ("night.tar", "tar -c night", "tar archive"),
    ],
)
def test_every_command_prints_the_command_that_unpacks_a_snapshot(site, name, packer, description):
    snapshot = make_snapshot_with_writes(POD)
    (site / "night").write_bytes(snapshot)
    (site / name).write_bytes(subprocess.run(packer.split(), cwd=site, capture_output=True, check=True).stdout)
    (site / "night").unlink()
    hints = set()
    for command in (
        ["inspect"],
        ["diff", name],
        ["diff", "out/prod/create"],
        ["restore", "cluster.yaml", "--snapshot"],
    ):
        error = json.loads(run(site, *command, name, "--json").stdout)["errors"][0]
        assert description in error["message"]
        hints.add(error["hint"])
    (hint,) = hints
    subprocess.run(["sh", "-c", hint.partition(": ")[2]], cwd=site, check=True)
    assert snapshot in [path.read_bytes() for path in site.iterdir() if path.is_file()]


@pytest.mark.parametrize(
    ("head", "command"),
    [
        (b"age-encryption.org/v1\n-> X25519 ", "age --decrypt --identity KEY_FILE --output night.db night.db.age"),
        (b"-----BEGIN AGE ENCRYPTED FILE-----\n", "age --decrypt"),
        (b"-----BEGIN PGP MESSAGE-----\n", "gpg --output night.db"),
        (b"\x8c\x0d\x04\x09\x03", "gpg --output night.db"),
        (b"\x85\x01\x8c\x03", "gpg --output night.db"),
        (b"Salted__", "openssl enc -d"),
    ],
)
def test_every_command_names_an_encrypted_snapshot(site, head, command):
    (site / "night.db.age").write_bytes(head + bytes(range(256)) * 4)
    for words in (["inspect"], ["diff", "night.db.age"], ["restore", "cluster.yaml", "--snapshot"]):
        output = run(site, *words, "night.db.age").stderr
        assert ("is encrypted with" in output, command in output) == (True, True), output


def test_diff_escapes_a_name_that_the_output_cannot_encode(tmp_path):
    (tmp_path / "a.db").write_bytes(make_snapshot_with_writes([]))
    (tmp_path / "b.db").write_bytes(make_snapshot_with_writes([("/registry/roles/x/\u65e5".encode(), b"1")]))
    result = subprocess.run(
        [sys.executable, "-m", "bundlegen", "diff", "a.db", "b.db"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONIOENCODING": "latin-1"},
        capture_output=True,
        check=False,
    )
    assert (b"\\u65e5" in result.stdout, b"Traceback" in result.stderr) == (True, False)


@pytest.mark.parametrize("target", ["contents.Keyspace", "comparison._group_keys", "report.format_comparison"])
def test_diff_that_runs_out_of_memory_does_not_exit_as_for_differences(tmp_path, monkeypatch, target):
    (tmp_path / "a.db").write_bytes(make_snapshot_with_writes(POD))
    monkeypatch.setattr(f"bundlegen.snapshot.{target}", Mock(side_effect=MemoryError))
    result = run(tmp_path, "diff", "a.db", "a.db")
    assert (result.returncode, "memory" in result.stderr, "Traceback" in result.stderr) == (6, True, False)
