"""Changes that are taken back, receipts that the store takes in, and stores that have to be there."""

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
    HEARTBEAT_200,
    HEARTBEAT_300,
    edit_spec,
    import_fake_receipts,
    read_history_entries,
)

LATE = "2099-01-01T00:59:00Z"


def test_an_edit_taken_back_before_it_ran(refused: Callable[..., str], at: Path) -> None:
    edit_spec(at, **HEARTBEAT_200)
    said = refused(4, "build", "cluster.yaml")
    assert "the specification reverts 3-configure" in said
    assert "bundlegen withdraw" in said
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert sorted(path.name for path in (at / "out/prod").iterdir()) == ["2-configure", "create"]
    assert call_main(["build", "cluster.yaml"]) == 0
    edit_spec(at, **HEARTBEAT_300)
    assert call_main(["build", "cluster.yaml"]) == 0
    assert sorted(path.name for path in (at / "out/prod").iterdir()) == ["2-configure", "4-configure", "create"]
    assert read_host_bundle(at / "out/prod/4-configure").conf["AFTER_CHANGE"] == "2-configure"


def test_an_edit_taken_back_after_it_ran(here: Path) -> None:
    import_fake_receipts(here, "3-configure", 0)
    edit_spec(here, **HEARTBEAT_200)
    back = build(here)
    assert back.name == "4-configure"
    assert [path.name for path in back.glob("*.run")] == ["infra1.run"]
    made = json.loads((back / "change.json").read_text())
    assert made["hosts"][0]["afterRan"] is True
    # A receipt that comes later alters nothing of what was approved.
    expected = read_tree(back)
    import_fake_receipts(here, "2-configure", 0, 1, 2)
    shutil.rmtree(here / "out")
    assert read_tree(build(here, "--change", "4-configure")) == expected


def test_a_change_that_ran_is_not_withdrawn(refused: Callable[..., str], at: Path) -> None:
    import_fake_receipts(at, "3-configure", 0)
    assert "cannot withdraw 3-configure: receipts show that infra1 ran it" in refused(4, "withdraw", "cluster.yaml")
    # Undone on its host it has not happened.
    made = json.loads((at / "out/prod/3-configure/change.json").read_text())
    later: dict[str, Any] = {"startedAt": "2099-01-01T00:59:00Z", "endedAt": "2099-01-01T01:00:00Z"}
    undone = records.make_receipt_json(
        made, 0, verb="rollback", outcome="rolled-back", previousReceiptDigest="0" * 64, **later
    )
    (at / "undone.json").write_bytes(undone)
    assert call_main(["reconcile", "out/prod/3-configure", "undone.json", "--pki", "pki"]) == 6
    assert call_main(["withdraw", "cluster.yaml"]) == 0


def test_what_one_rollback_undid_may_be_withdrawn(at: Path) -> None:
    import_fake_receipts(at, "2-configure", 1)
    import_fake_receipts(at, "3-configure", 0)
    later = {"startedAt": "2099-01-01T00:59:00Z", "endedAt": "2099-01-01T01:00:00Z"}
    undone = ["3-configure", "2-configure"]
    import_fake_receipts(at, "3-configure", 0, verb="rollback", outcome="rolled-back", undone=undone, **later)
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure"]) == 0


def test_a_newer_bundle_undid_it(at: Path) -> None:
    """Its receipt is of that bundle's change, and the store takes it in where it tells of this one."""
    import_fake_receipts(at, "2-configure", 1)
    made = json.loads((at / "out/prod/3-configure/change.json").read_text())
    undone: dict[str, Any] = {"outcome": "rolled-back", "undone": ["3-configure", "2-configure"]}
    (at / "undone.json").write_bytes(
        records.make_receipt_json(made, 0, verb="rollback", startedAt=LATE, endedAt=LATE, **undone)
    )
    done = run(at, "reconcile", "out/prod/2-configure", "undone.json", "--pki", "pki")
    assert "imported 1 new receipt\n" in done.stderr
    assert "skipped" not in done.stderr
    assert read_history_entries(at, "receipt")[-1]["number"] == 3
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure"]) == 0


def test_undone_after_a_clock_was_ahead(at: Path) -> None:
    """The receipt that is dated earlier names the other one as the one before it."""
    import_fake_receipts(at, "3-configure", 0, startedAt=LATE, endedAt=LATE)
    before = hashlib.sha256((at / "0.json").read_bytes()).hexdigest()
    import_fake_receipts(at, "3-configure", 0, verb="rollback", outcome="rolled-back", previousReceiptDigest=before)
    assert call_main(["withdraw", "cluster.yaml"]) == 0


def test_withdrawing_twice_takes_back_one(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for said in ("3-configure is withdrawn.", "3-configure was already withdrawn."):
        assert call_main(["withdraw", "cluster.yaml"]) == 0
        assert re.match(rf"{said}\n(.*\n)?The latest change is 2-configure\.\n", capsys.readouterr().out)
    assert len(read_history_entries(at, "withdrawn")) == 1
    assert call_main(["withdraw", "cluster.yaml", "--change", "create"]) == 2
    assert "--change create: the latest change is 2-configure" in capsys.readouterr().err
    assert call_main(["withdraw", "cluster.yaml", "--change", "2-configure", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {
        "format": 1, "withdrawn": "2-configure", "already": False, "newest": "create",
        "folder": "out/prod/2-configure", "folderLeft": False,
    }  # fmt: skip
    assert call_main(["build", "cluster.yaml", "--change", "2-configure"]) == 2
    assert "--change 2-configure: the change was withdrawn (choose one of: create)" in capsys.readouterr().err


def test_a_host_ran_what_was_withdrawn(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    approved = read_tree(at / "out/prod/3-configure")
    shutil.copytree(at / "out/prod/3-configure", at / "ticket")
    import_fake_receipts(at, "2-configure", 0, 1, 2)
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    made = json.loads((at / "ticket/change.json").read_text())
    kinds: dict[str, dict[str, Any]] = {"failed": {"outcome": "rolled-back", "exitCode": 13}, "ran": {}}
    for name, more in kinds.items():
        (at / f"{name}.json").write_bytes(records.make_receipt_json(made, 0, startedAt=LATE, endedAt=LATE, **more))
    capsys.readouterr()
    # One that failed changes nothing, and is no reason to withdraw one more.
    assert call_main(["reconcile", "ticket", "failed.json", "--pki", "pki"]) == 6
    assert "withdrawn" not in capsys.readouterr().err
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert "3-configure was already withdrawn." in capsys.readouterr().out
    assert call_main(["reconcile", "ticket", "ran.json", "--pki", "pki"]) == 0
    assert "warning: infra1 ran 3-configure, which was withdrawn; the change has been reinstated." in capsys.readouterr().err
    assert call_main(["withdraw", "cluster.yaml"]) == 4
    assert read_tree(build(at)) == approved


def test_a_host_ran_what_was_withdrawn_and_another_was_made(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    shutil.copytree(at / "out/prod/3-configure", at / "ticket")
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    edit_spec(at, **HEARTBEAT_300)
    build(at)
    made = json.loads((at / "ticket/change.json").read_text())
    (at / "ran.json").write_bytes(records.make_receipt_json(made, 0, startedAt=LATE, endedAt=LATE))
    assert call_main(["reconcile", "ticket", "ran.json", "--pki", "pki"]) == 0
    said = capsys.readouterr().err
    assert "infra1 ran 3-configure, which was withdrawn, and 4-configure was built without it: roll it back" in said


def test_a_folder_that_is_not_as_it_was_made_is_left(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (at / "out/prod/3-configure/infra1.run").write_bytes(b"other")
    assert call_main(["withdraw", "cluster.yaml"]) == 0
    assert "out/prod/3-configure was modified after the build, so it was not deleted" in capsys.readouterr().err
    assert (at / "out/prod/3-configure/infra1.run").read_bytes() == b"other"


def test_receipts_are_taken_in_once_and_only_those_of_the_store(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    import_fake_receipts(at, "2-configure", 0, 1)
    assert [(each["number"], each["host"]) for each in read_history_entries(at, "receipt")] == [
        (2, "infra0"),
        (2, "infra1"),
    ]
    words = ["reconcile", "out/prod/2-configure", "0.json", "1.json"]
    assert call_main([*words, "--pki", "pki"]) == 6
    assert "imported 0 new receipts; the store already had 2" in capsys.readouterr().err
    # Without --pki nothing is looked at but what is named.
    assert call_main(words) == 6
    assert "store" not in capsys.readouterr().err
    assert call_main([*words, "--pki", "elsewhere"]) == 4
    assert "there is no store in elsewhere/prod" in capsys.readouterr().err
    clear_history(at / "pki/prod")
    assert call_main([*words, "--pki", "pki"]) == 4
    assert "pki/prod has no record of the 2-configure bundle that infra0 ran" in capsys.readouterr().err
    assert read_history_entries(at, "receipt") == []


def test_a_build_may_demand_that_the_store_is_there(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    done = run(tmp_path, "build", "cluster.yaml", "--existing")
    assert done.returncode == 4
    assert "there is no store in pki/prod (use --pki to select this cluster's store" in done.stderr
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cluster.yaml"]
    build(tmp_path)
    build(tmp_path, "--existing")


def test_a_pinned_ca_has_to_be_there(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    build(tmp_path)
    pin = json.loads((tmp_path / "out/prod/create/change.json").read_text())["ca"]["sha256Fingerprint"]
    data: Mapping[str, Any] = make_spec_data(hosts=1)
    write_spec(tmp_path, {**data, "pki": {**data["pki"], "ca": {"fingerprint": pin}}})
    assert build(tmp_path).name == "create"
    done = run(tmp_path, "build", "cluster.yaml", "--pki", "elsewhere")
    assert done.returncode == 4
    assert (
        f"elsewhere/prod contains no CA, but pki.ca.fingerprint requires {pin}" in done.stderr
    )
    assert not (tmp_path / "elsewhere").exists()
