"""The checkout's entry points: make targets, the console script and `python -m`."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

import bundlegen
from tests.lint.tree import ROOT
from tests.support import manual
from tests.support.packaging import copy_project, run_make_recipe

TARGETS = ("setup", "demo", "test", "e2e", "bench", "lint", "fmt", "wheel", "dist", "dist-oldest", "clean")


def run(*argv: str | Path, cwd: Path = ROOT, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        argv,
        cwd=cwd,
        capture_output=True,
        text=True,
        check=False,
        stdin=subprocess.DEVNULL,
        env={**os.environ, **environment},
    )


def test_make_without_target_lists_the_targets() -> None:
    result = run("make")
    listed = [line.split()[1] for line in result.stdout.splitlines()]
    assert set(TARGETS) <= set(listed)
    assert result.returncode == 0


@pytest.mark.long("collects the whole suite; the make targets have their own tests")
def test_documented_developer_commands_pass_a_dry_run() -> None:
    blocks = [
        block.text for name in manual.PAGES for block in manual.read_code_blocks(name) if block.kind == "sh checkout"
    ]
    lines = [line.partition(" #")[0] for line in "".join(blocks).splitlines()]
    for line in [*lines, *manual.inline_commands_for("checkout")]:
        if line.startswith("pipx"):
            continue  # It has no dry run. test_install_page.py runs it.
        dry_run_options = "--collect-only --quiet -p no:cacheprovider" if "pytest" in line else "--dry-run"
        result = run("bash", "-c", f"{line} {dry_run_options}")
        assert result.returncode == 0, f"{line}\n{result.stdout}{result.stderr}"


def test_parsing_the_makefile_runs_no_command() -> None:
    text = (ROOT / "Makefile").read_text(encoding="utf-8")
    assert "$(shell" not in text
    assert "!=" not in text


@pytest.mark.parametrize("command", [[Path(sys.prefix) / "bin/bundlegen"], [sys.executable, "-m", "bundlegen"]])
def test_both_entry_points_print_the_version(command: list[str | Path]) -> None:
    result = run(*command, "--version")
    assert (result.returncode, result.stdout, result.stderr) == (0, f"bundlegen {bundlegen.__version__}\n", "")


def test_version_imports_no_slow_package() -> None:
    result = run(sys.executable, "-X", "importtime", "-m", "bundlegen", "--version")
    imported = {line.rpartition("|")[2].strip().split(".")[0] for line in result.stderr.splitlines()}
    assert result.returncode == 0
    assert "bundlegen" in imported
    assert imported & {"cryptography", "pydantic", "jinja2", "yaml", "rich", "multiprocessing", "asyncio"} == set()


def test_clean_never_removes_keys_or_bundles(tmp_path: Path) -> None:
    project = copy_project(tmp_path)
    user_files = [
        "pki/prod/ca.key",
        "pki/build/ca.key",
        "build.key",
        "out/prod/create/infra0.run",
        "out/pki/prod/etcd/ca.key",
        "out/.pki/ca.key",
        "examples/pki/ca.key",
        "tests/fixtures/own.key",
        "my-store/__pycache__/ca.key",
    ]
    generated = ["build/lib/x.py", "out/dist/x.whl", "bundlegen.egg-info/PKG-INFO", ".mypy_cache/x", ".pytest_cache/x",
            ".ruff_cache/x", ".hypothesis/x", "bundlegen/pki/__pycache__/x.pyc", "tests/__pycache__/x.pyc"]  # fmt: skip
    before = {path.relative_to(project) for path in project.rglob("*") if path.is_file()}
    for name in user_files + generated:
        path = project / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(name, encoding="utf-8")
    run_make_recipe(project, "clean")
    after = {path.relative_to(project) for path in project.rglob("*") if path.is_file()}
    assert after == before | {Path(name) for name in user_files}
