"""The page that ``reconcile`` writes to close a ticket."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

from bundlegen.store.history_file import load_history
from bundlegen.system.files import file_sha256
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.frozen import thaw_site


def test_page_has_every_run_of_its_change_and_what_is_open(tmp_path: Path) -> None:
    def reconcile(name: str, host: str, **fields: object) -> tuple[int, list[str]]:
        write_receipt(tmp_path / name / "receipt.json", change, host, **fields)
        result = run_cli_in_process(tmp_path, "reconcile", name, "--json")
        return result.returncode, (tmp_path / json.loads(result.stdout)["closingPage"]).read_text().splitlines()

    write_spec(tmp_path, make_spec_data(2))
    run_cli_in_process(tmp_path, "build")
    run_cli_in_process(tmp_path, "renew", "--ticket", "CHG7")
    change = tmp_path / "out/prod/2-renew"
    write_receipt(tmp_path / "first/old.json", change.with_name("create"), "infra0")
    reconcile("first", "infra0", endedAt="2097-01-01T00:00:00Z")
    failure = {"outcome": "rollback-incomplete", "exitCode": 13, "error": "disk full"}
    status, page = reconcile("second", "infra1", endedAt="2098-01-01T00:00:00Z", **failure)
    assert status == 6
    assert "Ticket: CHG7" in page
    assert any(line.endswith(file_sha256(change / "SHA256SUMS")) for line in page)
    assert page[2].startswith("Result: The change is NOT complete. 1 of 2")
    assert page[page.index("Still open:") + 1].startswith("* infra1: failed (install: rollback-incomplete). Correct")

    status, page = reconcile("third", "infra1", endedAt="2099-01-01T00:00:00Z")
    assert status == 0
    assert [line.split()[:6] for line in page if line.startswith("infra")] == [
        ["infra0", "2097-01-01", "00:00:00", "install", "installed", "0"],
        ["infra1", "2098-01-01", "00:00:00", "install", "rollback-incomplete", "13"],
        ["infra1", "2099-01-01", "00:00:00", "install", "installed", "0"],
    ]
    assert "Still open:" not in page
    assert run_cli_in_process(tmp_path, "verify").returncode == 0


def test_page_has_the_summary_the_missing_command_and_the_steps_without_receipts(tmp_path: Path) -> None:
    def reconcile(host: str) -> tuple[int, str]:
        write_receipt(tmp_path / "drive" / f"{host}.json", change, host)
        status = run_cli_in_process(tmp_path, "reconcile", "drive").returncode
        return status, (tmp_path / "out/prod-create.closing.txt").read_text()

    write_spec(tmp_path, make_spec_data(2))
    printed = run_cli_in_process(tmp_path, "build", "--ticket", "CHG7").stdout
    change = tmp_path / "out/prod/create"
    [install] = re.findall(r"sudo sha256sum \S+/infra1.run.*", printed)
    [backup] = re.findall("bundlegen backup .*", printed)
    assert backup in (change / "change-plans.txt").read_text()

    status, page = reconcile("infra0")
    assert status == 6
    assert re.search(r"^Summary: This change creates the etcd cluster prod with 2 members for \S+ \S+\.$", page, re.M)
    assert f"* infra1: missing (no valid receipt). Run there: {install}\n" in page

    status, page = reconcile("infra1")
    assert status == 0
    assert "Result: No receipt is missing. 2 of 2" in page
    assert re.findall("API servers|Back up the store", page.partition("Confirm by hand:")[2]) == [
        "API servers",
        "Back up the store",
    ]


def build_ticketed_cluster(directory: Path, *commands: str) -> None:
    write_spec(directory, make_spec_data(2))
    for number, command in enumerate(("build", *commands), start=1):
        assert run_cli_in_process(directory, command, "cluster.yaml", "--ticket", f"CHG{number}").returncode == 0


def write_receipts(directory: Path, change: Path, **fields: object) -> None:
    for host in ("infra0", "infra1"):
        write_receipt(directory / f"{change.name}-{host}.json", change, host, **fields)


def test_each_change_with_new_receipts_gets_its_page_and_a_look_alters_none(tmp_path: Path) -> None:
    build_ticketed_cluster(tmp_path, "rotate-ca", "rotate-ca")
    change = tmp_path / "out/prod/2-rotate-ca"
    write_receipts(tmp_path / "usb", change.with_name("create"))
    write_receipts(tmp_path / "usb", change, operator="ann\x1b[2J", health="cluster")
    run_cli_in_process(tmp_path, "reconcile", "usb")
    pages = {path.name: path.read_text() for path in (tmp_path / "out").glob("*.closing.txt")}
    assert pages.keys() == {"prod-create.closing.txt", "prod-2-rotate-ca.closing.txt"}
    page = pages["prod-2-rotate-ca.closing.txt"]
    assert re.search(r"^infra1 .* installed +0 +healthy +ann\S+ ", page, re.M)
    assert "\x1b" not in page
    assert json.loads((change / "change.json").read_text())["hosts"][0]["firstExpiry"][:10] in page
    for words in ((str(change),), (str(change), "--pki", "pki"), ("cluster.yaml",), ("out/prod-2-rotate-ca.zip",)):
        result = run_cli_in_process(tmp_path, "reconcile", words[0], "usb/2-rotate-ca-infra0.json", *words[1:])
        assert "infra0" in result.stdout
        assert {path.name: path.read_text() for path in (tmp_path / "out").glob("*.closing.txt")} == pages


def test_page_names_the_build_that_the_hosts_ran_after_a_regeneration(tmp_path: Path) -> None:
    site = thaw_site("0.10.0", "protected", tmp_path)
    approved = {entry.name: entry.checksums_digest for entry in load_history(site / "pki/prod").changes}["2-configure"]
    options = ("--sign-key", "id", "--ca-passphrase-file", "passphrase")
    assert run_cli_in_process(site, "build", "cluster.yaml", "--change", "2-configure", *options).returncode == 0
    receipts = map(str, site.glob("receipts/2-configure-*"))
    run_cli_in_process(site, "reconcile", "out/prod/2-configure", *receipts, "--pki", "pki")
    page = (site / "out/prod-2-configure.closing.txt").read_text()
    assert re.findall("[0-9a-f]{64}", page) == [approved]
    assert "bundlegen 0.10.0" in page


def test_clones_complete_a_change_on_a_drive_with_unrelated_files(tmp_path: Path) -> None:
    build_ticketed_cluster(tmp_path)
    change, receipts = tmp_path / "out/prod/create", tmp_path / "usb/receipts"
    # infra0 was reverted to a snapshot after a failed install, so both of its receipts follow the same one.
    failure = {"outcome": "rollback-incomplete", "exitCode": 13, "error": "disk full"}
    times = dict.fromkeys(("startedAt", "endedAt"), "2001-01-01T00:00:00Z")
    write_receipt(receipts / "failed.json", change, "infra0", machineId="5c" * 16, **failure, **times)
    write_receipts(receipts, change, machineId="5c" * 16)
    for name, content in {"empty": b"", "comment": b'{\n // a\n "a": 1\n}', "large": bytes(17 << 20)}.items():
        (tmp_path / f"usb/{name}.json").write_bytes(content)
    assert run_cli_in_process(tmp_path, "reconcile", "usb").returncode == 0
    for path in (receipts / "empty.json", tmp_path / "usb/20270101T000000Z-infra0-install.json"):
        path.touch()
        assert run_cli_in_process(tmp_path, "reconcile", "usb").returncode == 6
        assert "Result: No receipt is missing. 2 of 2" in (tmp_path / "out/prod-create.closing.txt").read_text()
        path.unlink()


def test_status_lists_each_change_for_an_auditor_who_has_only_the_store(tmp_path: Path) -> None:
    build_ticketed_cluster(tmp_path, "renew", "rotate-ca")
    checksum = file_sha256(tmp_path / "out/prod/create/SHA256SUMS")
    write_receipts(tmp_path / "usb", tmp_path / "out/prod/create", operator="ann")
    write_receipt(tmp_path / "usb/a.json", tmp_path / "out/prod/2-renew", "infra1", outcome="rolled-back", exitCode=13)
    run_cli_in_process(tmp_path, "reconcile", "usb")
    assert run_cli_in_process(tmp_path, "withdraw", "cluster.yaml").returncode == 0
    shutil.rmtree(tmp_path / "out")
    text = run_cli_in_process(tmp_path, "status", "prod").stdout
    assert re.search(r"^create +\d{4}-\d\d-\d\d +CHG1 +\S+ +ann +installed: all 2$", text, re.M)
    assert re.search(r"^2-renew .* CHG2 .* failed: infra1; no receipt: infra0$", text, re.M)
    assert re.search(r"^3-rotate-ca .* CHG3 .* withdrawn$", text, re.M)
    [cluster] = json.loads(run_cli_in_process(tmp_path, "status", "prod", "--json").stdout)["clusters"]
    assert [(change["operation"], change["ticket"]["id"], change["withdrawn"]) for change in cluster["changes"]] == [
        ("create", "CHG1", False),
        ("renew", "CHG2", False),
        ("rotate-ca", "CHG3", True),
    ]
    host = cluster["changes"][0]["hosts"][0]
    assert (host["state"], host["operator"], host["checksums"]) == ("installed", "ann", [checksum])


def test_reconcile_imports_the_receipts_of_several_clusters_from_one_drive(tmp_path: Path) -> None:
    for name in ("a", "b"):
        write_spec(tmp_path, make_spec_data(2) | {"name": name}, f"{name}.yaml")
    assert run_cli_in_process(tmp_path, "build", "a.yaml", "b.yaml", "--ticket", "CHG1").returncode == 0
    write_receipts(tmp_path / "usb/a", tmp_path / "out/a/create")
    write_receipt(tmp_path / "usb/b.json", tmp_path / "out/b/create", "infra0")
    result = run_bundlegen(tmp_path, "reconcile", "a.yaml", "b.yaml", "usb", expect=6)
    assert re.search(
        r"^a.yaml +a +create +complete: 2 of 2 hosts; attach out/a-create.closing.txt$", result.stdout, re.M
    )
    assert re.search(r"^b.yaml +b +create +NOT complete: 1 of 2 hosts", result.stdout, re.M)
    write_receipt(tmp_path / "usb/b1.json", tmp_path / "out/b/create", "infra1")
    result = run_cli_in_process(tmp_path, "reconcile", "a.yaml", "b.yaml", "usb", "--json")
    assert [site["exitCode"] for site in json.loads(result.stdout)["sites"]] == [0, 0]


def test_page_replaces_no_other_file_with_its_name(tmp_path: Path) -> None:
    build_ticketed_cluster(tmp_path)
    write_receipts(tmp_path / "usb", tmp_path / "out/prod/create")
    (tmp_path / "out/prod-create.closing.txt").write_text("Closing report for change 2-create of cluster other\n")
    assert "attach out/prod_create.closing.txt" in run_cli_in_process(tmp_path, "reconcile", "usb").stderr
    assert (tmp_path / "out/prod-create.closing.txt").read_text().endswith("other\n")
