"""The restore test (``restore --test-on``), which must neither change nor reach the cluster whose snapshot it uses."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import zipfile
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml

from bundlegen import layout
from bundlegen.record.schema import ChangeRecord
from tests.support.builds import read_host_bundle, read_tree
from tests.support.builds import run_cli_in_process as run
from tests.support.enrollment import write_receipt
from tests.support.etcd_database import make_snapshot, make_snapshot_with_writes, read_real_snapshot
from tests.support.sealed_snapshots import unseal
from tests.support.site_choices import FULL_SITE
from tests.support.sites import OUTPUT, PKI, Site
from tests.support.spec_changes import edit_spec, import_fake_receipts

SPARE = "10.0.0.50"
TEST = ("restore", "cluster.yaml", "--snapshot", "night.db", "--test-on")
PLAN = ("plan", "cluster.yaml", "restore", *TEST[2:])
ARCHIVE = "out/prod-restore-test-1-restore.zip"
DIRECTORY = "out/prod-restore-test/1-restore"
SNAPSHOT = make_snapshot_with_writes([])
DRIVE = "drive/prod-restore-test-1-restore"


@pytest.fixture
def cluster(workdir: Path) -> Path:
    (workdir / "night.db").write_bytes(SNAPSHOT)
    return workdir


def read_code(directory: Path) -> str:
    assert run(directory, "unlock-codes", "prod-restore-test", "--file", "code.txt").returncode == 0
    return (directory / "code.txt").read_text().split()[-1]


def test_test_of_a_production_site_shares_nothing_with_it(tmp_path: Path) -> None:
    site = Site(tmp_path, FULL_SITE)
    site.spec["backup"] = {"directory": "/mnt/offsite", "afterSnapshot": "/usr/local/sbin/ship"}
    site.spec["health"] = {"metricsDirectory": "/var/lib/exporter", "timer": True}
    flags = {"quota-backend-bytes": "4294967296", "experimental-distributed-tracing-address": "tracing.example:4317"}
    site.spec["etcd"] = {"metricsOn": "address", "extraArgs": flags}
    production = site.create()["change"]
    (tmp_path / "night.db").write_bytes(read_real_snapshot())
    # The test needs neither the passphrase nor the key of the CA.
    (tmp_path / "passphrase").unlink()
    store, changes = read_tree(tmp_path / PKI / "prod"), read_tree(tmp_path / OUTPUT / "prod")

    output = site.run("restore", "--snapshot", "night.db", "--test-on", SPARE)
    record, directory = output["change"], tmp_path / output["folder"]

    assert (read_tree(tmp_path / PKI / "prod"), read_tree(tmp_path / OUTPUT / "prod")) == (store, changes)
    assert run(tmp_path, "verify", str(directory), "--full").returncode == 0
    assert record["ca"]["sha256Fingerprint"] != production["ca"]["sha256Fingerprint"]
    assert not (directory / layout.SIGNATURE_FILE).exists()
    bundle = read_host_bundle(directory, "spare")
    spec = json.loads(bundle.files[layout.SPEC_FILE])
    assert (spec["profile"], spec["etcd"]["extraArgs"]) == ("cis", {"quota-backend-bytes": "4294967296"})
    assert not {"backup", "trust", "controlPlane"} & spec.keys()
    assert "enabled" not in [unit["state"] for unit in record["units"] if unit["name"].endswith(".timer")]
    assert spec["etcd"]["metricsOn"] == "loopback"
    assert {item["place"] for item in record["hosts"][0]["items"]} == {"bundle"}
    for host in (*site.spec["hosts"], *site.spec["controlPlane"]["hosts"]):
        assert f'"{host["address"]}"' not in json.dumps(spec)
        assert host["address"] not in str(dict(bundle.conf))


def test_steps_and_record_concern_only_the_spare_machine(cluster: Path) -> None:
    result = run(cluster, *TEST, SPARE)
    assert result.returncode == 0, result.stderr
    procedure = json.loads((cluster / DIRECTORY / "change.json").read_text())["procedure"]
    steps = [step for phase in procedure.values() for step in phase]
    assert {step["place"] for step in steps} == {"host", "workstation"}
    assert {action["address"] for step in steps for action in step["actions"]} == {SPARE, ""}
    assert [step["kind"] for step in procedure["completion"]] == ["bundle", "import-receipts", "delete-test"]
    documents = [(cluster / DIRECTORY / name).read_text() for name in ("CHANGE.md", "change.txt")]
    for text in (result.stdout + result.stderr, *documents):
        for words in (
            "API server",
            "bundlegen withdraw",
            "bundlegen renew",
            "old etcd",
            "Control planes",
        ):
            assert words not in text
    assert not (cluster / DIRECTORY / layout.RECORD_CALENDAR).exists()


def test_repeated_test_replaces_the_last_one_and_leaves_no_trace_in_the_cluster(cluster: Path) -> None:
    assert run(cluster, *TEST, SPARE).returncode == 0
    (cluster / "night.db").write_bytes(make_snapshot("3.4.0"))
    assert run(cluster, *TEST, "10.0.0.51").returncode == 0
    assert unseal(cluster / DIRECTORY, "spare", read_code(cluster)) == make_snapshot("3.4.0")
    assert read_host_bundle(cluster / DIRECTORY, "spare").conf["ADDRESS"] == "10.0.0.51"
    status = run(cluster, "status")
    assert (status.returncode, "restore" in status.stdout + status.stderr) == (0, False)
    assert run(cluster, "plan", "--exit-code").returncode == 0


def test_test_needs_no_store(cluster: Path) -> None:
    shutil.rmtree(cluster / "pki")
    assert run(cluster, *TEST, SPARE).returncode == 0
    assert not (cluster / "pki/prod").exists()


@pytest.mark.parametrize(("seal", "options"), [(None, ()), (False, ("--seal",)), (False, ())])
def test_keys_and_snapshot_are_sealed_unless_the_specification_says_otherwise(
    cluster: Path, seal: bool | None, options: tuple[str, ...]
) -> None:
    if seal is not None:
        document = yaml.safe_load((cluster / "cluster.yaml").read_text())
        (cluster / "cluster.yaml").write_text(yaml.safe_dump(document | {"pki": document["pki"] | {"seal": seal}}))
    steps = run(cluster, *TEST, SPARE, *options).stdout
    result = run(cluster, *TEST, SPARE, *options, "--json")
    is_sealed, files = seal is None or bool(options), read_tree(cluster / DIRECTORY)
    assert bool(read_host_bundle(cluster / DIRECTORY, "spare").sealed) == is_sealed
    assert ((cluster / DIRECTORY / "snapshot.db").exists(), "unlock-codes" in steps) == (not is_sealed, is_sealed)
    assert run(cluster, "verify", DIRECTORY).returncode == 0
    if is_sealed:
        code = read_code(cluster)
        assert unseal(cluster / DIRECTORY, "spare", code) == SNAPSHOT
        assert not any(code.encode() in text for text in (*files.values(), (result.stdout + result.stderr).encode()))


@pytest.mark.parametrize("address", ["10.0.0.6", "10.0.0.8", "10.0.0.20", "10.0.0.21", "spare.example", "127.0.0.1"])
def test_address_that_is_invalid_or_belongs_to_the_cluster_is_refused(cluster: Path, address: str) -> None:
    # Only the history still knows the third member.
    hosts = yaml.safe_load((cluster / "cluster.yaml").read_text())["hosts"][:2]
    control_plane = {"endpoint": "10.0.0.21:6443", "hosts": [{"name": "cp0", "address": "10.0.0.20"}]}
    edit_spec(cluster, hosts=hosts, controlPlane=control_plane)
    for command in (PLAN, TEST):
        result = run(cluster, *command, address)
        assert (result.returncode, result.stderr.count("--test-on:")) == (2, 1)
    assert not (cluster / DIRECTORY).parent.exists()


def test_address_of_a_removed_member_is_refused_until_a_receipt_shows_that_it_has_left(cluster: Path) -> None:
    spec = yaml.safe_load((cluster / "cluster.yaml").read_text())
    edit_spec(cluster, hosts=spec["hosts"][:2], etcd=spec["etcd"])
    record = json.loads(run(cluster, "build", "cluster.yaml", "--json").stdout)["change"]
    result = run(cluster, *TEST, "10.0.0.8")
    assert (result.returncode, "belongs to infra2" in result.stderr) == (2, True)
    import_fake_receipts(cluster, record["change"], 0, outcome="removed")
    assert run(cluster, *TEST, "10.0.0.8").returncode == 0


@pytest.mark.parametrize(
    "options",
    [
        (),
        ("--snapshot", f"sha256:{'5c' * 32}"),
        *(("--snapshot", "night.db", option) for option in ("--amend=create", "--new", "--replace", "--accept-loss")),
    ],
    ids=str,
)
def test_options_that_a_test_cannot_honor_are_refused(cluster: Path, options: tuple[str, ...]) -> None:
    result = run(cluster, "restore", "cluster.yaml", "--test-on", SPARE, *options)
    assert (result.returncode, "--test-on" in result.stderr) == (2, True)


def test_snapshot_in_a_pipe_is_refused_with_the_reason(cluster: Path) -> None:
    os.mkfifo(cluster / "pipe")
    result = run(cluster, "restore", "cluster.yaml", "--test-on", SPARE, "--snapshot", "pipe")
    assert (result.returncode, "this is a pipe" in result.stderr) == (2, True)


def test_ca_key_of_a_killed_test_stays_among_the_stores_until_the_next_test(cluster: Path) -> None:
    killed = cluster.parent / "killed"
    with mock.patch("bundlegen.change.contents._verify_staged_change") as verify:
        verify.side_effect = lambda *_: shutil.copytree(cluster, killed)
        assert run(cluster, *TEST, SPARE).returncode == 0
    keys = [path for path in killed.rglob("ca.key") if "prod-restore-test" in path.parts]
    assert {path.relative_to(killed).parts[0] for path in keys} == {"pki"}
    assert run(killed, *TEST, SPARE).returncode == 0
    assert not any(path.exists() for path in keys)


def test_change_of_a_real_cluster_with_the_name_of_the_test_is_kept(cluster: Path) -> None:
    shutil.copytree(cluster / "out/prod/create", cluster / DIRECTORY)
    before = read_tree(cluster / DIRECTORY)
    assert "is not a restore test" in run(cluster, *TEST, SPARE).stderr
    assert read_tree(cluster / DIRECTORY) == before


@pytest.mark.parametrize("is_sealed", [True, False])
def test_ticket_gets_a_zip_file_without_secrets(cluster: Path, is_sealed: bool) -> None:
    document = yaml.safe_load((cluster / "cluster.yaml").read_text())
    (cluster / "cluster.yaml").write_text(yaml.safe_dump(document | {"pki": document["pki"] | {"seal": is_sealed}}))
    assert f"Attach {ARCHIVE}" in run(cluster, *TEST, SPARE, "--ticket", "CHG7").stdout
    with zipfile.ZipFile(cluster / ARCHIVE) as archive:
        assert archive.read("SHA256SUMS") == (cluster / DIRECTORY / "SHA256SUMS").read_bytes()
        assert {name for name in archive.namelist() if name.startswith(("snapshot", "spare"))} == (
            {"spare.run"} if is_sealed else set()
        )
    if is_sealed:
        result = run(cluster, "verify", ARCHIVE, "--json")
        assert (result.returncode, json.loads(result.stdout)["results"][0]["attachable"]) == (0, True), result.stdout


def test_later_test_replaces_only_an_unmodified_zip_file(cluster: Path) -> None:
    parts = run(cluster, *TEST, SPARE, "--ticket", "CHG7", "--split", "1M", "--extension", "txt", "--json")
    assert all((cluster / name).exists() for name in json.loads(parts.stdout)["attachments"] or ["none"])
    shutil.rmtree(cluster / DIRECTORY)
    assert run(cluster, *TEST, SPARE, "--ticket", "CHG8").returncode == 0
    assert list(cluster.glob("out/*.zip*")) == [cluster / ARCHIVE]
    assert "replaces the one for the ticket CHG8" in run(cluster, *TEST, SPARE, "--ticket", "CHG9").stderr
    (cluster / ARCHIVE).write_text("the user's file")
    before = read_tree(cluster)
    for command in (TEST, PLAN):
        assert run(cluster, *command, SPARE, "--ticket", "CHG10").returncode == 4
    assert read_tree(cluster) == before


@pytest.mark.parametrize("options", [(), ("--ticket", "CHG7", "--extension", "txt")], ids=str)
def test_plan_previews_the_test_and_writes_nothing(cluster: Path, options: tuple[str, ...]) -> None:
    before = sorted(cluster.rglob("*"))
    text = run(cluster, *PLAN, SPARE, *options, "--exit-code")
    assert (text.returncode, text.stdout.startswith("Restore test for prod")) == (8, True), text.stderr
    plan = json.loads(run(cluster, *PLAN, SPARE, *options, "--json").stdout)
    assert sorted(cluster.rglob("*")) == before
    build = json.loads(run(cluster, *TEST, SPARE, *options, "--json").stdout)
    assert (plan["folder"], plan["warnings"]) == (build["folder"], build["warnings"])
    assert plan["procedure"] == build["change"]["procedure"]
    assert not any("NEW cluster" in warning for warning in build["warnings"])


@pytest.mark.parametrize("operation", [(), ("renew",)], ids=str)
def test_plan_refuses_a_spare_machine_for_other_operations(cluster: Path, operation: tuple[str, ...]) -> None:
    result = run(cluster, "plan", "cluster.yaml", *operation, "--test-on", SPARE)
    assert (result.returncode, "does not accept --test-on" in result.stderr) == (2, True)


def run_on_spare(cluster: Path, **fields: Any) -> None:
    """Copy the test to the drive, and add the receipts of its install and of the uninstall that follows."""
    copy = shutil.copytree(cluster / DIRECTORY, cluster / DRIVE, dirs_exist_ok=True)
    number = len(list(copy.glob("receipts/*")))
    write_receipt(copy / f"receipts/{number}-install.json", copy, "spare", **fields)
    uninstall = {"verb": "uninstall", "outcome": "uninstalled", "previousReceiptDigest": "5c" * 32}
    write_receipt(copy / f"receipts/{number}-uninstall.json", copy, "spare", **uninstall)


def read_proof(cluster: Path) -> Any:
    return json.loads(run(cluster, "status", "--json").stdout)["clusters"][0]["lastProvenRestore"]


def test_imported_receipt_shows_in_status_when_a_restore_was_last_proven(cluster: Path) -> None:
    assert read_proof(cluster) is None
    store = read_tree(cluster / "pki/prod")
    for count in (2, 3):
        snapshot = make_snapshot_with_writes([(b"key%d" % number, b"value") for number in range(count)])
        (cluster / "night.db").write_bytes(snapshot)
        assert f"bundlegen reconcile cluster.yaml /mnt/usb/{Path(DRIVE).name}" in run(cluster, *TEST, SPARE).stdout
        assert read_host_bundle(cluster / DIRECTORY, "spare").conf["RESTORE_TEST"] == f"{count} {count + 1}"
        run_on_spare(cluster)
        for _ in range(2):
            result = run(cluster, "reconcile", "cluster.yaml", DRIVE)
            assert result.returncode == 0, result.stdout + result.stderr
        proof = read_proof(cluster)
        assert (proof["snapshot"], proof["keyCount"]) == (hashlib.sha256(snapshot).hexdigest(), count)
    assert proof["snapshot"][:12] in run(cluster, "status", "--metrics", "status.prom").stdout
    sample = f'restore_proven_seconds{{cluster="prod",snapshot="{proof["snapshot"]}"}}'
    seconds = int(datetime.fromisoformat(proof["provenAt"]).timestamp())
    assert f"{sample} {seconds}\n" in (cluster / "status.prom").read_text()
    added = dict(read_tree(cluster / "pki/prod").items() - store.items())
    assert [str(Path(name).parent) for name in added] == ["restore-tests"] * 2


@pytest.mark.parametrize(
    ("case", "status"),
    [("failed", 6), ("future", 0), ("foreign", 0), ("unreadable", 0), ("unknown", 2)],
)
def test_restore_is_not_proven_by_any_other_receipt(cluster: Path, case: str, status: int) -> None:
    snapshots = {
        "foreign": make_snapshot_with_writes([], ids=[7]),
        "unreadable": bytes(512) + hashlib.sha256(bytes(512)).digest(),
    }
    (cluster / "night.db").write_bytes(snapshots.get(case, SNAPSHOT))
    assert ("--count-only" in run(cluster, *TEST, SPARE).stdout) == (case == "unreadable")
    fields = {"failed": {"exitCode": 13, "outcome": "rolled-back"}, "future": {"endedAt": "2099-01-01T00:00:00Z"}}
    run_on_spare(cluster, **fields.get(case, {}))
    if case == "unknown":
        shutil.rmtree(cluster / DIRECTORY)
        shutil.rmtree(cluster / "pki/prod-restore-test")
        assert run(cluster, *TEST, SPARE).returncode == 0
    result = run(cluster, "reconcile", "cluster.yaml", DRIVE)
    assert (result.returncode, read_proof(cluster)) == (status, None), result.stdout + result.stderr


@pytest.mark.parametrize("fate", ["replaced", "deleted", "replaced without a kept record"])
def test_receipt_counts_after_its_test_has_left_the_output(cluster: Path, fate: str) -> None:
    assert run(cluster, *TEST, SPARE).returncode == 0
    run_on_spare(cluster)
    if fate == "replaced without a kept record":
        shutil.rmtree(cluster / "pki/prod-restore-test/tests")  # As after a build by 0.12.
    if fate == "deleted":
        shutil.rmtree(cluster / DIRECTORY)
    else:
        (cluster / "night.db").write_bytes(make_snapshot_with_writes([(b"key", b"value")]))
        assert run(cluster, *TEST, "10.0.0.51").returncode == 0
    result = run(cluster, "reconcile", "cluster.yaml", DRIVE)
    assert result.returncode == 0, result.stdout + result.stderr
    assert read_proof(cluster)["snapshot"] == hashlib.sha256(SNAPSHOT).hexdigest()


@pytest.mark.parametrize("failing", [0, 1])
def test_drive_with_two_tests_proves_the_one_that_passed_and_reports_the_last(cluster: Path, failing: int) -> None:
    for count in (0, 1):
        (cluster / "night.db").write_bytes(make_snapshot_with_writes([(b"key", b"value")] * count))
        assert run(cluster, *TEST, SPARE).returncode == 0
        run_on_spare(cluster, **({"exitCode": 13, "outcome": "rolled-back"} if count == failing else {}))
    result = run(cluster, "reconcile", "cluster.yaml", DRIVE)
    assert (result.returncode, read_proof(cluster)["keyCount"]) == ((0, 1), (6, 0))[failing], result.stderr
    assert "has not passed" in result.stderr


def test_drive_with_a_change_and_a_test_is_imported_at_once(cluster: Path) -> None:
    assert run(cluster, *TEST, SPARE).returncode == 0
    change = cluster / "out/prod/3-configure"
    for host in json.loads((change / "change.json").read_text())["hosts"]:
        write_receipt(cluster / f"drive/prod-3-configure/receipts/{host['name']}.json", change, host["name"])
    run_on_spare(cluster)
    result = run(cluster, "reconcile", "cluster.yaml", "drive", "--json")
    assert (result.returncode, json.loads(result.stdout)["change"]) == (0, "3-configure"), result.stderr
    assert read_proof(cluster)["keyCount"] == 0


def test_damaged_proof_is_named_and_blocks_nothing(cluster: Path) -> None:
    (cluster / "pki/prod/restore-tests").mkdir(mode=0o700)
    (cluster / "pki/prod/restore-tests/a.json").touch(mode=0o600)
    result = run(cluster, "status")
    assert (result.returncode, "a.json is damaged" in result.stderr) == (0, True)


def test_record_of_a_real_change_cannot_pass_as_a_test(cluster: Path) -> None:
    record = json.loads((cluster / "out/prod/create/change.json").read_text())
    with pytest.raises(ValueError, match="is not a restore test"):
        ChangeRecord.model_validate_json(json.dumps(record | {"restoreTestOf": "prod"}))
