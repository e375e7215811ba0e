"""The release gate and the scheduled run: which tests they run, and which results they keep."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests import suites
from tests.lint.tree import ROOT
from tests.support.packaging import run_git

RUNS_PYTEST = pytest.mark.long("only the runs of the long tests use this code")
# Each test logs its name, and then runs the shell script of that name next to the checkout, if there is one.
MODULE = """
import os, pytest

def act(name):
    assert os.system(f'test "$CI" = true && echo {name} >> ../ran && if test -e ../{name}; then . ../{name}; fi') == 0

def test_quick():
    act("NAME-quick")

@pytest.mark.long
def test_slow():
    act("NAME-slow")
"""
STAGES = {
    "tests": suites.Stage("release", ["-n1", "--suite=release"]),
    "journeys": suites.Stage("release", ["-n1", "--dist=loadfile", "--suite=release"]),
    "variants": suites.Stage("scheduled", ["-n1", "--suite=scheduled"]),
    "host-variants": suites.Stage("scheduled", ["-n1", "--dist=loadfile", "--suite=scheduled"]),
}


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a repository with the modules a and b. Only the long test of a is part of the gate."""
    checkout = tmp_path / "checkout"
    (checkout / "tests").mkdir(parents=True)
    (checkout / ".gitignore").write_text((ROOT / ".gitignore").read_text())
    (checkout / "pytest.ini").write_text("[pytest]\nmarkers = long\n")
    (checkout / "tests/release-paths.txt").write_text("# A comment.\n\ntest_a.py\n")
    for name in "ab":
        (checkout / f"tests/test_{name}.py").write_text(MODULE.replace("NAME", name))
    for command in ("init -q", "add .", "commit -qm Import"):
        run_git(checkout, *command.split())
    monkeypatch.setattr(suites, "PYTEST", ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "pytest"])
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    return checkout


def run_suites(checkout: Path, command: str) -> tuple[int, str]:
    """Return the exit status, and the tests that have run."""
    log = checkout.parent / "ran"
    log.write_text("")
    return suites.main(command.split(), checkout, STAGES), " ".join(log.read_text().split())


def test_workflow_runs_every_stage_that_ci_does_not() -> None:
    job = yaml.safe_load((ROOT / ".github/workflows/long-tests.yml").read_text())["jobs"]["stage"]
    assert ["ci", *job["strategy"]["matrix"]["stage"]] == list(suites.list_stages())


@RUNS_PYTEST
def test_failed_run_repeats_only_the_failed_test_or_its_journey(
    checkout: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (checkout.parent / "a-slow").write_text("false")
    assert run_suites(checkout, "run release") == (1, "a-quick a-slow b-quick a-quick a-slow b-quick")
    assert run_suites(checkout, "status release") == (1, "")
    (checkout.parent / "a-slow").unlink()
    assert run_suites(checkout, "run tests") == (0, "a-slow")
    assert run_suites(checkout, "run release") == (0, "a-quick a-slow")
    capsys.readouterr()
    assert run_suites(checkout, "status release") == (0, "")
    assert "failed earlier: tests/test_a.py::test_slow\n" in capsys.readouterr().out
    assert run_suites(checkout, "run release") == (0, "")
    run_git(checkout, "commit", "-q", "--allow-empty", "-m", "Next")
    assert run_suites(checkout, "status release") == (1, "")


@RUNS_PYTEST
def test_scheduled_run_has_the_other_long_tests_and_resumes_after_a_kill(checkout: Path) -> None:
    assert run_suites(checkout, "run scheduled") == (0, "b-slow b-quick b-slow")
    # The shell's parent is the worker, whose parent is pytest's main process.
    wait = "until grep -qs test_a .test-results/*/journeys.tsv; do sleep 0.1; done"
    (checkout.parent / "b-quick").write_text(f"{wait}; kill -9 $(cut -d ' ' -f 4 /proc/$PPID/stat) $PPID")
    assert run_suites(checkout, "run journeys") == (1, "a-quick a-slow b-quick")
    (checkout.parent / "b-quick").unlink()
    assert run_suites(checkout, "run journeys") == (0, "b-quick")


@RUNS_PYTEST
def test_result_does_not_count_if_the_checkout_has_changed(checkout: Path) -> None:
    (checkout.parent / "a-quick").write_text("touch edited")
    assert run_suites(checkout, "run release")[0] == 1
    assert run_suites(checkout, "run release") == (2, "")
    for file in (checkout / "edited", checkout.parent / "a-quick"):
        file.unlink()
    assert run_suites(checkout, "run tests") == (0, "a-quick a-slow b-quick")


def test_unknown_stage_and_ordinary_user_are_refused(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert run_suites(checkout, "run tests other") == (2, "")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert run_suites(checkout, "run tests") == (2, "")


@pytest.mark.parametrize(
    ("gate_status", "setting", "is_released"), [(0, "", True), (1, "", False), (1, "no", False), (1, "yes", True)]
)
def test_release_needs_the_gate_unless_told_otherwise(
    tmp_path: Path, gate_status: int, setting: str, is_released: bool
) -> None:
    python = f'if [ "$*" = "-m tests.suites status release" ]; then exit {gate_status}; fi; touch released'
    for name, script in {".ci/setup": "", ".venv/bin/python": python}.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    argv = ["make", f"--file={ROOT}/Makefile", "release", "NEXT=1.0.0", f"UNTESTED={setting}"]
    result = subprocess.run(argv, cwd=tmp_path, capture_output=True, check=False)
    assert (result.returncode == 0, (tmp_path / "released").exists()) == (is_released, is_released)
