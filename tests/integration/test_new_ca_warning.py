"""A wrong path to the store must not create a new CA unnoticed."""

from __future__ import annotations

import json
import os
import pty
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.builds import BUNDLEGEN_ARGV, TIMEOUT, make_environment, make_spec_data, write_spec
from tests.support.cli import run_bundlegen

RESTORE = ("restore", "cluster.yaml", "--snapshot", f"sha256:{'0' * 64}")


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """Return a directory with a specification, its store in vault/stores, and no output."""
    write_spec(tmp_path, make_spec_data(1))
    run_bundlegen(tmp_path, "build", "cluster.yaml", "--pki", "vault/stores")
    shutil.rmtree(tmp_path / "out")
    return tmp_path


def test_restore_in_a_new_store_warns_in_quiet_mode_in_json_and_in_the_record(site: Path) -> None:
    result = run_bundlegen(site, *RESTORE, "--quiet", "--json")
    output = json.loads(result.stdout)
    record = (site / output["folder"] / "CHANGE.md").read_text()
    for text in (result.stderr, " ".join(output["warnings"]), record):
        assert "new CA" in " ".join(text.split())
    assert run_bundlegen(site, *RESTORE, "--quiet", "--pki", "vault/stores", "--output", "other").stderr == ""


def test_first_build_names_a_store_of_the_cluster_at_a_similar_path(site: Path) -> None:
    for number, pki in enumerate(("vault/stores/prod", "vualt/stores", "vault/store")):
        result = run_bundlegen(site, "build", "cluster.yaml", "--quiet", "--pki", pki, "--output", f"out{number}")
        assert "new CA" in result.stderr
        assert result.stderr.endswith(f"--pki {site}/vault/stores\n")


def test_enrollment_names_a_store_of_the_cluster_at_a_similar_path(site: Path) -> None:
    write_spec(site, make_spec_data(1, pki={"keys": "host"}))
    assert "vault/stores" in run_bundlegen(site, "enroll", "cluster.yaml", "--quiet", "--pki", "vault/store").stderr


@pytest.mark.parametrize(("answer", "exit_code"), [(b"\n", 4), (b"y\n", 0)])
def test_restore_asks_on_a_terminal_before_it_creates_a_ca(site: Path, answer: bytes, exit_code: int) -> None:
    keyboard, terminal = pty.openpty()
    os.write(keyboard, answer)
    result = subprocess.run(
        [*BUNDLEGEN_ARGV, *RESTORE, "--quiet"],
        cwd=site, env=make_environment(), stdin=terminal, stderr=terminal, timeout=TIMEOUT, check=False,
    )  # fmt: skip
    os.close(terminal)
    os.close(keyboard)
    assert (result.returncode, (site / "pki").exists()) == (exit_code, exit_code == 0)
