"""The shards of the long tests, and the record of their results."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import yaml

from tests import shards
from tests.lint.tree import ROOT
from tests.support.packaging import run_git

FAKE_SHARDS = {name: ["sh", "-c", f"echo {name} >> ../ran; . ../{name}"] for name in ("first", "second")}


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """Create a repository. The file of each fake shard's name, next to it, holds what that shard does."""
    checkout = tmp_path / "checkout"
    checkout.mkdir()
    (checkout / ".gitignore").write_text((ROOT / ".gitignore").read_text())
    for command in ("init -q", "add .", "commit -qm Import"):
        run_git(checkout, *command.split())
    for name in FAKE_SHARDS:
        (tmp_path / name).write_text('test "$CI" = true')
    return checkout


def run_shards(checkout: Path, *argv: str) -> tuple[int, list[str]]:
    """Return the exit status, and the shards that have run."""
    log = checkout.parent / "ran"
    log.write_text("")
    return shards.main(argv, checkout, FAKE_SHARDS), log.read_text().split()


def test_every_module_of_the_sandbox_and_the_hosts_is_in_one_shard() -> None:
    modules = [word for command in shards.list_shards().values() for word in command if word.endswith(".py")]
    expected = [path for tier in ("shell", "e2e") for path in (ROOT / "tests" / tier).rglob("test_*.py")]
    assert sorted(ROOT / module for module in modules) == sorted(expected)


def test_workflow_runs_every_shard() -> None:
    job = yaml.safe_load((ROOT / ".github/workflows/long-tests.yml").read_text())["jobs"]["shard"]
    assert job["strategy"] == {"fail-fast": False, "matrix": {"shard": list(shards.list_shards())}}


def test_run_resumes_with_the_shards_that_have_not_passed(checkout: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (checkout.parent / "first").write_text("false")
    assert run_shards(checkout, "run") == (1, ["first", "second"])
    capsys.readouterr()
    assert run_shards(checkout, "status") == (1, [])
    assert capsys.readouterr().out.split()[:6] == ["first", "FAILED", "(0", "min)", "second", "passed"]
    (checkout.parent / "first").write_text("true")
    assert run_shards(checkout, "run") == (0, ["first"])
    assert run_shards(checkout, "run") == run_shards(checkout, "status") == (0, [])


def test_named_shard_runs_alone_even_if_it_has_passed(checkout: Path) -> None:
    assert run_shards(checkout, "run", "second") == run_shards(checkout, "run", "second") == (0, ["second"])
    assert run_shards(checkout, "run", "second", "third") == (2, [])


def test_result_counts_only_for_the_files_that_were_tested(checkout: Path) -> None:
    run_shards(checkout, "run")
    run_git(checkout, "commit", "-q", "--allow-empty", "-m", "Next")
    assert run_shards(checkout, "status") == (1, [])
    (checkout.parent / "first").write_text("touch edited")
    assert run_shards(checkout, "run") == (1, ["first"])
    assert run_shards(checkout, "run") == (2, [])
    (checkout / "edited").unlink()
    assert run_shards(checkout, "run", "second") == (0, ["second"])
    assert run_shards(checkout, "status") == (1, [])


def test_release_lists_the_missing_shards_before_it_changes_the_checkout() -> None:
    recipe = subprocess.check_output(["make", "--dry-run", "release"], cwd=ROOT, text=True)
    assert recipe.index("tests.shards status") < recipe.index(".ci/release.py")
