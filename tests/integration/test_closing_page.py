"""The page that ``reconcile`` writes to close a ticket."""

from __future__ import annotations

import json
import re
from pathlib import Path

from bundlegen.system.files import file_sha256
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.enrollment import write_receipt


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
    assert page[page.index("Still open:") + 1] == "* infra1: failed (install: rollback-incomplete: disk full)"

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
    [install] = re.findall(r"sudo sh \S+/infra1.run.*", printed)
    [backup] = re.findall(r"\(umask 077; tar .*", printed)
    assert backup in (change / "change-plans.txt").read_text()

    status, page = reconcile("infra0")
    assert status == 6
    assert re.search(r"^Summary: This change creates the etcd cluster prod with 2 members for \S+ \S+\.$", page, re.M)
    assert f"* infra1: missing (no valid receipt). Its command in the procedure: {install}\n" in page

    status, page = reconcile("infra1")
    assert status == 0
    assert "Result: No receipt is missing. 2 of 2" in page
    assert re.findall("API servers|Back up the store", page.partition("Confirm by hand:")[2]) == [
        "API servers",
        "Back up the store",
    ]

    record = change / "change.json"
    record.write_text(json.dumps(json.loads(record.read_text()) | {"operation": "from-the-future"}))
    assert run_cli_in_process(tmp_path, "reconcile", str(change), "drive").returncode == 0
    assert "Summary:" not in (tmp_path / "out/prod-create.closing.txt").read_text()
