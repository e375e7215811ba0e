"""Builds whose store has gained a receipt or lost a key since the change was first built."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from bundlegen.change import build
from bundlegen.change.inputs import Inputs, read_inputs
from tests.support.builds import read_tree
from tests.support.cli import run_bundlegen
from tests.support.spec_changes import import_fake_receipts


def test_replace_refuses_when_a_receipt_is_imported_just_before_the_lock(
    workdir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read_and_import(*arguments: Any) -> Inputs:
        inputs = read_inputs(*arguments)
        import_fake_receipts(workdir, "3-configure", 0)
        return inputs

    approved = read_tree(workdir / "out")
    command = ("build", "--replace", "--ticket", "CHG2")
    with monkeypatch.context() as patch:
        patch.setattr(build, "read_inputs", read_and_import)
        assert "run this command again" in run_bundlegen(workdir, *command, expect=4).stderr
    assert "infra1" in run_bundlegen(workdir, *command, expect=4).stderr
    assert read_tree(workdir / "out") == approved


@pytest.mark.parametrize(
    ("operation", "options", "status"),
    [("", (), 4), ("", ("--replace", "--ticket", "CHG2"), 4), ("", ("--change", "create"), 4), ("renew", (), 0)],
    ids=str,
)
def test_plan_and_build_agree_when_the_signing_key_is_lost(
    workdir: Path, operation: str, options: tuple[str, ...], status: int
) -> None:
    shutil.rmtree(workdir / "pki/prod/signing")
    plan = run_bundlegen(workdir, "plan", *operation.split(), *options, expect=status)
    result = run_bundlegen(workdir, operation or "build", *options, expect=status)
    assert ["lacks a key that has signed" in run.stderr for run in (plan, result)] == [bool(status)] * 2
