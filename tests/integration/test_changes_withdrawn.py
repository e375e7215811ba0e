"""Withdrawal of changes, import of receipts, and options that require an existing store."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support import records
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import call_main, clear_history, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import (
    HEARTBEAT_150,
    HEARTBEAT_200,
    edit_spec,
    import_fake_receipts,
    read_history_entries,
)

VERIFIED_ROLLBACK = "(sudo /usr/local/sbin/bundlegen-apply /mnt/usb/prod-3-configure rollback)"
LATE = "2099-01-01T00:59:00Z"


def test_reverting_unconfirmed_change_requires_withdrawal(run_refused: Callable[..., str], cwd: Path) -> None:
    edit_spec(cwd, **HEARTBEAT_200)
    message = run_refused(4, "build", "cluster.yaml")
    assert "the specification reverts 3-configure" in message
    assert "bundlegen withdraw" in message
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert sorted(path.name for path in (cwd / "out/prod").iterdir()) == ["2-configure", "create"]
    assert call_main(["build", "cluster.yaml"]) == 0
    edit_spec(cwd, **HEARTBEAT_150)
    assert call_main(["build", "cluster.yaml"]) == 0
    assert sorted(path.name for path in (cwd / "out/prod").iterdir()) == ["2-configure", "4-configure", "create"]
    assert read_host_bundle(cwd / "out/prod/4-configure").conf["AFTER_CHANGE"] == "2-configure"


def test_reverting_confirmed_change_builds_new_change(workdir: Path) -> None:
    import_fake_receipts(workdir, "3-configure", 0)
    edit_spec(workdir, **HEARTBEAT_200)
    revert = build(workdir)
    assert revert.name == "4-configure"
    assert [path.name for path in revert.glob("*.run")] == ["infra1.run"]
    record = json.loads((revert / "change.json").read_text())
    assert record["hosts"][0]["afterRan"] is True
    # Importing a receipt later must not alter a change that was already approved.
    expected = read_tree(revert)
    import_fake_receipts(workdir, "2-configure", 0, 1, 2)
    shutil.rmtree(workdir / "out")
    assert read_tree(build(workdir, "--change", "4-configure")) == expected


def test_withdraw_refuses_until_host_has_rolled_back(run_refused: Callable[..., str], cwd: Path) -> None:
    import_fake_receipts(cwd, "3-configure", 0)
    refusal = run_refused(4, "withdraw", "cluster.yaml")
    assert "cannot withdraw 3-configure: receipts show that infra1 ran it" in refusal
    assert VERIFIED_ROLLBACK in refusal
    # After a rollback, the host no longer counts as having run the change.
    record = json.loads((cwd / "out/prod/3-configure/change.json").read_text())
    later: dict[str, Any] = {"startedAt": "2099-01-01T00:59:00Z", "endedAt": "2099-01-01T01:00:00Z"}
    undone = records.make_receipt_json(
        record, 0, verb="rollback", outcome="rolled-back", previousReceiptDigest="0" * 64, **later
    )
    (cwd / "undone.json").write_bytes(undone)
    assert call_main(["reconcile", "out/prod/3-configure", "undone.json", "--pki", "pki"]) == 6
    assert call_main(["withdraw", "cluster.yaml"]) == 0


def test_all_changes_undone_by_one_rollback_can_be_withdrawn(cwd: Path) -> None:
    import_fake_receipts(cwd, "2-configure", 1)
    import_fake_receipts(cwd, "3-configure", 0)
    later = {"startedAt": "2099-01-01T00:59:00Z", "endedAt": "2099-01-01T01:00:00Z"}
    undone = ["3-configure", "2-configure"]
    import_fake_receipts(cwd, "3-configure", 0, verb="rollback", outcome="rolled-back", undone=undone, **later)
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure"]) == 0


def test_rollback_receipt_of_later_change_is_imported_for_earlier_one(cwd: Path) -> None:
    import_fake_receipts(cwd, "2-configure", 1)
    record = json.loads((cwd / "out/prod/3-configure/change.json").read_text())
    undone: dict[str, Any] = {"outcome": "rolled-back", "undone": ["3-configure", "2-configure"]}
    (cwd / "undone.json").write_bytes(
        records.make_receipt_json(record, 0, verb="rollback", startedAt=LATE, endedAt=LATE, **undone)
    )
    result = run(cwd, "reconcile", "out/prod/2-configure", "undone.json", "--pki", "pki")
    assert "imported 1 new receipt\n" in result.stderr
    assert "skipped" not in result.stderr
    assert read_history_entries(cwd, "receipt")[-1]["number"] == 3
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure"]) == 0


def test_receipt_chain_overrides_timestamps(cwd: Path) -> None:
    """The rollback receipt has the earlier date, but names the install receipt as its predecessor."""
    import_fake_receipts(cwd, "3-configure", 0, startedAt=LATE, endedAt=LATE)
    before = hashlib.sha256((cwd / "0.json").read_bytes()).hexdigest()
    import_fake_receipts(cwd, "3-configure", 0, verb="rollback", outcome="rolled-back", previousReceiptDigest=before)
    assert call_main(["withdraw", "cluster.yaml"]) == 0


def test_repeated_withdraw_removes_only_one_change(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for message in ("3-configure is withdrawn.", "3-configure was already withdrawn."):
        assert call_main(["withdraw", "cluster.yaml"]) == 0
        assert re.match(rf"{message}\n(.*\n)?The latest change is 2-configure\.\n", capsys.readouterr().out)
    assert len(read_history_entries(cwd, "withdrawn")) == 1
    assert call_main(["withdraw", "cluster.yaml", "--change", "create"]) == 2
    assert "--change create: the latest change is 2-configure" in capsys.readouterr().err
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {
        "format": 1, "withdrawn": "2-configure", "already": False, "newest": "create",
        "folder": "out/prod/2-configure", "folderLeft": False,
    }  # fmt: skip
    assert call_main(["build", "cluster.yaml", "--change", "2-configure"]) == 2
    assert "--change 2-configure: the change was withdrawn (choose one of: create)" in capsys.readouterr().err


def test_receipt_reinstates_withdrawn_change(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    approved = read_tree(cwd / "out/prod/3-configure")
    shutil.copytree(cwd / "out/prod/3-configure", cwd / "ticket")
    import_fake_receipts(cwd, "2-configure", 0, 1, 2)
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    record = json.loads((cwd / "ticket/change.json").read_text())
    receipts: dict[str, dict[str, Any]] = {"failed": {"outcome": "rolled-back", "exitCode": 13}, "ran": {}}
    for name, fields in receipts.items():
        (cwd / f"{name}.json").write_bytes(records.make_receipt_json(record, 0, startedAt=LATE, endedAt=LATE, **fields))
    capsys.readouterr()
    # A failed run neither reinstates the change nor lets the next withdrawal remove another one.
    assert call_main(["reconcile", "ticket", "failed.json", "--pki", "pki"]) == 6
    assert "reinstated" not in capsys.readouterr().err
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert "3-configure was already withdrawn." in capsys.readouterr().out
    assert call_main(["reconcile", "ticket", "ran.json", "--pki", "pki"]) == 6
    warning = capsys.readouterr().err
    assert "warning: infra1 ran 3-configure, which was withdrawn; the change has been reinstated." in warning
    assert VERIFIED_ROLLBACK in warning
    assert call_main(["withdraw", "cluster.yaml"]) == 4
    assert read_tree(build(cwd)) == approved


def test_receipt_for_superseded_withdrawn_change_advises_rollback(
    cwd: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(cwd / "out/prod/3-configure", cwd / "ticket")
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    edit_spec(cwd, **HEARTBEAT_150)
    build(cwd)
    record = json.loads((cwd / "ticket/change.json").read_text())
    (cwd / "ran.json").write_bytes(records.make_receipt_json(record, 0, startedAt=LATE, endedAt=LATE))
    assert call_main(["reconcile", "ticket", "ran.json", "--pki", "pki"]) == 6
    message = capsys.readouterr().err
    assert "infra1 ran 3-configure, which was withdrawn, and 4-configure was built without it" in message
    assert "roll it back" in message


def test_withdraw_keeps_modified_change_directory(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (cwd / "out/prod/3-configure/infra1.run").write_bytes(b"other")
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert "out/prod/3-configure still has bundles" in capsys.readouterr().err
    assert (cwd / "out/prod/3-configure/infra1.run").read_bytes() == b"other"


def test_receipts_are_imported_once_and_only_for_known_bundles(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    import_fake_receipts(cwd, "2-configure", 0, 1)
    assert [(entry["number"], entry["host"]) for entry in read_history_entries(cwd, "receipt")] == [
        (2, "infra0"),
        (2, "infra1"),
    ]
    args = ["reconcile", "out/prod/2-configure", "0.json", "1.json"]
    assert call_main([*args, "--pki", "pki"]) == 6
    assert "imported 0 new receipts; the store already had 2" in capsys.readouterr().err
    # Without --pki, reconcile does not open the store.
    assert call_main(args) == 6
    assert "store" not in capsys.readouterr().err
    assert call_main([*args, "--pki", "elsewhere"]) == 4
    assert "there is no store in elsewhere/prod" in capsys.readouterr().err
    clear_history(cwd / "pki/prod")
    assert call_main([*args, "--pki", "pki"]) == 4
    assert "pki/prod has no record of the 2-configure bundle that infra0 ran" in capsys.readouterr().err
    assert read_history_entries(cwd, "receipt") == []


def test_existing_option_refuses_when_store_is_missing(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    result = run(tmp_path, "build", "cluster.yaml", "--existing")
    assert result.returncode == 4
    assert "there is no store in pki/prod (use --pki to select this cluster's store" in result.stderr
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cluster.yaml"]
    build(tmp_path)
    build(tmp_path, "--existing")


def test_pinned_fingerprint_refuses_when_store_has_no_ca(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    build(tmp_path)
    fingerprint = json.loads((tmp_path / "out/prod/create/change.json").read_text())["ca"]["sha256Fingerprint"]
    data: Mapping[str, Any] = make_spec_data(hosts=1)
    write_spec(tmp_path, {**data, "pki": {**data["pki"], "ca": {"fingerprint": fingerprint}}})
    assert build(tmp_path).name == "create"
    result = run(tmp_path, "build", "cluster.yaml", "--pki", "elsewhere")
    assert result.returncode == 4
    assert f"elsewhere/prod contains no CA, but pki.ca.fingerprint requires {fingerprint}" in result.stderr
    assert not (tmp_path / "elsewhere").exists()
