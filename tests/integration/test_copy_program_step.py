"""The site's ``backup.afterSnapshot`` program in the steps that prepare a new member."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.spec.sections import Backup
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import type_bundlegen
from tests.support.recovery.broken_sites import break_site
from tests.support.recovery.model import Model

PROGRAM = "/usr/local/sbin/copy-snapshot"


@pytest.mark.parametrize("options", ["", "--base"])
def test_new_machines_get_the_program_and_existing_ones_need_no_step(tmp_path: Path, options: str) -> None:
    write_spec(tmp_path, make_spec_data(backup={"afterSnapshot": PROGRAM}))
    assert PROGRAM in type_bundlegen(tmp_path, f"build {options}")
    assert PROGRAM in type_bundlegen(tmp_path, "replace cluster.yaml infra2")
    assert f"installed as `{PROGRAM}`" in (tmp_path / "out/prod/2-replace/CHANGE.md").read_text()
    assert PROGRAM not in type_bundlegen(tmp_path, "renew")


@pytest.mark.parametrize(
    ("fault", "lost"), [("host_replaced_by_blank_machine db2", ()), ("host_switched_off db2", ("db2",))]
)
def test_diagnosis_names_the_program_once_for_a_blank_or_new_machine(
    fault: str, lost: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    describe, backup = Model.describe_cluster, Backup.model_validate({"afterSnapshot": PROGRAM})
    monkeypatch.setattr(Model, "describe_cluster", lambda model: describe(model).model_copy(update={"backup": backup}))
    steps = break_site(fault, lost=lost).diagnose().steps
    assert [step.target and step.target.name for step in steps if PROGRAM in step.description] == ["db2"]
